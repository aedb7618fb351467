"""Give the messages of the queue's log their births, which a file of the history has beside each message.

The store keeps the latest births of each source, without a gap. Earlier ones are known only as messages of the log.
Such a birth names nothing beyond a hole, in which the next one may have been lost.
"""

from bisect import insort
from collections import deque
from collections.abc import Iterable
from contextlib import closing
from pathlib import Path
from typing import Final, final

from gateway.broker.core.model.arrival_clock import ArrivalClock
from gateway.broker.core.model.history_coverage import Coverage
from gateway.broker.core.model.message import ROW_TIME, Message
from gateway.broker.core.model.record_format import Entry
from gateway.broker.core.model.sparkplug_nodes import DBIRTH, Birth, KnownBirth, Nodes, NodeTopic, birth_offset
from gateway.broker.core.model.unnamed import unnamed_of
from gateway.broker.features.conversion.sparkplug_births import candidates
from gateway.broker.history.file_reader import FileReader
from gateway.broker.history.index import TimeSpan, period_of, touches
from gateway.broker.history.manifest import Manifest, files_in, path_of
from gateway.broker.history.stored_message import StoredMessage, dated
from gateway.broker.store.admin.log_reader import StoredLog
from gateway.common.base.ingest_properties import is_late

SUPERSEDED_BYTES_MAX: Final = 8 << 20  # of logged births that only late messages can still need
CURRENT_BYTES_MAX: Final = 64 << 20
_BIRTH_BYTES: Final = 300  # RAM of a birth, without its payload


@final
class LoggedBirths:
    """Takes the log's messages in the order of their offsets. The caller may add to ``holes`` meanwhile."""

    def __init__(self, stored: Iterable[KnownBirth], clock: ArrivalClock, holes: Iterable[TimeSpan] = ()) -> None:
        self.holes = list(holes)
        self._clock = clock
        self._nodes = Nodes()
        self._logged_at: dict[Birth, int] = {}  # the arrival times of those that the store lacks
        self._superseded: deque[tuple[list[Birth], Birth]] = deque()  # each with the list that has it
        self._superseded_bytes = 0
        self._bytes = 0
        self.add_stored(stored)

    def add_stored(self, stored: Iterable[KnownBirth]) -> None:
        for known in stored:
            if (source := self._nodes.source_of(known.topic)) is not None:
                births = source.late_births if known.late else source.births
                birth = known.birth
                if not any(other.offset == birth.offset for other in births):
                    insort(births, Birth(birth.offset, birth.ingested_utc, birth.payload), key=birth_offset)

    def describe(self, entry: Entry) -> StoredMessage:
        message = entry.message
        queue_ids = [target.sid for target in entry.targets]
        if message.clock_state == ROW_TIME:  # only the log can tell that time
            message.arrived_utc, message.clock_state = self._clock.time_of(message, 0)
        stored = dated(message, self._clock, births=[], addressed=queue_ids, queued=queue_ids)
        return stored._replace(births=self.births_of(message, stored.arrived))

    def births_of(self, message: Message, arrived: int) -> list[KnownBirth]:
        source = self._source_of(message)
        if source is None:
            return []
        births = candidates(source.node, unnamed_of(message, arrived, []))
        for known in births:
            born_at = self._logged_at.get(known.birth)
            if born_at is not None and touches(self.holes, min(born_at, arrived) + 1, max(born_at, arrived)):
                return []
        return births

    def note(self, message: Message, arrived: int) -> None:
        """Remember a message if it is a birth."""
        source = self._source_of(message)
        if source is None or source.kind > DBIRTH or message.is_copy or not message.payload:
            return
        births = source.late_births if is_late(message.ingest_flags) else source.births
        payload = message.payload if self._bytes < CURRENT_BYTES_MAX else b""
        for stored in births:
            if stored.offset == message.offset:
                if not stored.payload:
                    stored.payload = payload
                    self._bytes += len(payload)
                return
        birth = Birth(message.offset, message.ingested_utc or arrived, payload)
        insort(births, birth, key=birth_offset)
        self._logged_at[birth] = arrived
        self._bytes += len(payload)
        if (at := births.index(birth)) and births[at - 1] in self._logged_at:
            self._supersede(births, births[at - 1])

    def _supersede(self, births: list[Birth], birth: Birth) -> None:
        self._superseded.append((births, birth))
        self._superseded_bytes += _BIRTH_BYTES + len(birth.payload)
        while self._superseded_bytes > SUPERSEDED_BYTES_MAX:
            births, oldest = self._superseded.popleft()
            self._superseded_bytes -= _BIRTH_BYTES + len(oldest.payload)
            if self._logged_at.pop(oldest, None) is not None:
                self._bytes -= len(oldest.payload)
                births.remove(oldest)

    def _source_of(self, message: Message) -> NodeTopic | None:
        if not message.topic.startswith(b"spBv1.0/"):
            return None
        return self._nodes.source_of(message.topic.decode(errors="replace"))


def births_before(folder: Path, offset: int, manifest: Manifest, coverage: Coverage, log: StoredLog) -> LoggedBirths:
    """Prepare to read the log from an offset. Births below ``legacy_end`` may be in the files already."""
    births = LoggedBirths(log.births, log.clock, [(hole.first, hole.last) for hole in coverage.holes])
    if offset >= manifest.legacy_end:
        return births
    for first in [first for first in files_in(folder) if first < offset]:
        with closing(FileReader(path_of(folder, first), first)) as file:
            for block in [block for block in file.blocks if block.extent.first < offset]:
                messages, fault = file.read(block, log.clock, lambda topic: "BIRTH/" in topic)
                if fault is not None:
                    births.holes.append(period_of(block.extent.bounds, log.clock))
                for stored in messages:
                    births.note(stored.message, stored.arrived)
    return births
