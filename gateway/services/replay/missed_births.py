"""Recover births that a replay's stream has lost, from the gateway's own store of births.

Without this, aliases in the data after a dropped birth would be resolved with the previous birth.
"""

from collections import deque
from collections.abc import Iterable
from typing import final

from gateway.core.model.sparkplug_nodes import Node
from sparkplug._cache.stored_message import Record
from sparkplug._replay.stream_replay import Replay


@final
class MissedBirths:
    def __init__(self, replay: Replay) -> None:
        self._replay = replay
        self._expected: deque[Record] = deque()

    def expect(self, nodes: Iterable[Node]) -> None:
        """Schedule the stored births after the live cursor for recovery. Call it when the stream may have lost
        messages.
        """
        found = [
            (birth.id, source.kind, Record(birth.id, source.topic, birth.payload, birth.received))
            for node in nodes
            for source in node.birth_sources.values()
            for birth in source.births
            if birth.id > self._replay.head
        ]
        self._expected = deque(record for _, _, record in sorted(found))

    def before(self, record: Record, now: int) -> None:
        """Pass the replay any missed births that should have preceded this message."""
        while self._expected and self._expected[0].offset <= record.offset:
            birth = self._expected.popleft()
            if birth[:2] != record[:2]:
                self._replay.missed(birth, now)


def birth_at(node: Node | None, device: str | None, offset: int) -> Record | None:
    """Return the stored birth of a source that was current at an offset."""
    source = None if node is None else node.birth_sources.get(device or "")
    birth = None if source is None else source.birth_at(offset)
    if source is None or birth is None or not birth.payload:
        return None
    return Record(birth.id, source.topic, birth.payload, birth.received)
