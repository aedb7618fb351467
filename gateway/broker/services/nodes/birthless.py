"""Follow the nodes that send data without an NBIRTH, so that they are absent only while they really are.

The core reports the comings and goings of a node only for the connection of its birth. Some libraries reconnect without
a new birth, or never send one. Their connections are polled instead.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import Final, final

from gateway.broker.core.model.connection import BaseConnection
from gateway.broker.core.model.sparkplug_nodes import BORN, EARLY, FORGOTTEN, Event, Node
from gateway.common.base.birth_limits import BIRTH_MISSED_MS, BIRTH_WAIT_MS_MAX
from gateway.common.base.ingest_properties import UNSEEN

NAMED_MAX: Final = 20  # nodes that the health names
RETURN_MS: Final = 300_000  # after the gateway's start, for a node to connect and send again
GRACE_MS: Final = 5000  # for a birth that follows a backlog, or answers a rebirth request


@dataclass(slots=True)
class _Sender:
    connections: set[BaseConnection] = field(default_factory=set)  # on which it has sent without a birth
    began_utc: int = 0  # on the newest of them
    heard_utc: int = 0  # as of the last tick
    due: int = 0  # the end of the grace, in monotonic ms
    is_back: bool = False


@final
class BirthlessNodes:
    """``on_back`` and ``on_away`` get a node, and the UTC ms at which its absence has ended or begun."""

    def __init__(self, on_back: Callable[[Node, int], None], on_away: Callable[[Node, int], None]) -> None:
        self._on_back = on_back
        self._on_away = on_away
        self._senders: dict[Node, _Sender] = {}

    def event(self, event: Event) -> None:
        """Call this before the observer gets the event."""
        if event.kind == EARLY:
            self._senders.setdefault(event.node, _Sender())
        elif event.kind in (BORN, FORGOTTEN) and (sender := self._senders.pop(event.node, None)) is not None:
            if sender.is_back and event.kind == BORN and event.connection not in sender.connections:
                self._on_away(event.node, sender.heard_utc)

    def tick(self, now: int) -> None:
        for node, sender in self._senders.items():
            connection = node.unborn_connection
            if connection is None or node.connection is not None:
                continue
            if connection.closed or connection not in sender.connections:  # the former link may be half open
                if sender.is_back:
                    self._on_away(node, sender.heard_utc)
                sender.connections = {known for known in sender.connections if not known.closed} | {connection}
                sender.began_utc, sender.due, sender.is_back = node.early_at, now + GRACE_MS, False
            elif not sender.is_back and now >= sender.due:
                sender.is_back = True
                self._on_back(node, sender.began_utc)
            sender.heard_utc = node.unborn_heard_utc


def owing_births(nodes: Iterable[Node], utc_ms: int) -> list[str]:
    """Name the first nodes whose data needs a birth, and which are not busy sending a buffer."""
    found = []
    for node in nodes:
        if node.needs_birth and utc_ms - node.buffer_heard_utc >= BIRTH_MISSED_MS:
            data_waits = node.late_sequence.origin == UNSEEN and utc_ms - node.unborn_heard_utc < BIRTH_WAIT_MS_MAX
            if data_waits or node.sends_without_birth():
                found.append(node.key)
    return sorted(found)[:NAMED_MAX]


def still_owes_births(node: Node | None, uptime_ms: int) -> bool:
    """Judge a node that the health has named. Neither its reconnection nor the gateway's restart is a recovery."""
    if node is not None and node.sends_without_birth():
        return True
    is_born = node is not None and node.born and node.connection is not None
    return not is_born and uptime_ms < RETURN_MS
