"""One stored row of the log, decoded lazily.

A row is its first log offset, its target sets, and its records. A record is the distance from the previous offset, the
index of a target set, and the message.

Records are decoded on demand, to keep event-loop iterations short, so ``damaged`` is final only after ``intact`` or
``all``. Corrupt data never raises: the records before it stay usable. Several queues may share a row, so callers must
not change the lists that they get.
"""

from typing import final

from mypy_extensions import i64

from gateway.broker.core.model.message import NO_TIME, ROW_TIME, Segment
from gateway.broker.core.model.record_format import Corrupt, Entry, Reader, StoredTarget, read_message, unpack_targets
from gateway.common.base.store_batch import PARTIAL


@final
class LogRow:
    """One commit's messages within their segment. ``damaged`` is set if some of them cannot be read."""

    def __init__(self, segment: Segment, data: bytes | None) -> None:
        """Wrap ``data``, the store's read result for the row; see ``ReadRow``."""
        self.unreadable: bool = data is None  # a read error, which may be temporary
        self.segment = segment
        self.size: int = 0 if data is None else len(data)
        self.damaged: bool = False
        # monotonic ms of its commit, which the store's reader attaches; a merged segment knows only a range
        self.time: int = max(
            segment.first_commit_at, min(getattr(data, "time", segment.last_commit_at), segment.last_commit_at)
        )
        self._entries: list[Entry] = []
        self._sets: list[list[StoredTarget]] = []
        self._offset: i64 = 0
        self._reader: Reader | None = None
        if data is None:
            return
        reader = Reader(data)
        if data.startswith(PARTIAL):  # the store has left out records with a wrong checksum
            self.damaged = True
            reader.take(len(PARTIAL))
        try:
            self._offset = reader.u64()
            count = reader.number()
            while count > 0:
                self._sets.append(unpack_targets(reader.field()))
                count -= 1
        except Corrupt:
            self.damaged = True
            return
        self._reader = reader

    def entry(self, at: i64) -> Entry | None:
        """Return the record at an index; None after the last readable one."""
        while at >= len(self._entries):
            if not self._next():
                return None
        return self._entries[at]

    def intact(self) -> list[Entry]:
        """Return every record that can be read."""
        while self._next():
            pass
        return self._entries

    def all(self) -> list[Entry] | None:
        """Return all records, or None if any is unreadable."""
        found = self.intact()
        return None if self.damaged or self.unreadable else found

    def _next(self) -> bool:
        """Decode one more record; return False at the end, or at corrupt data."""
        reader = self._reader
        if reader is None:
            return False
        if not reader.more():
            self._reader = None
            self._sets = []
            return False
        try:
            self._offset += reader.number()
            index = reader.number()
            if index >= len(self._sets):
                raise Corrupt("unknown target set")
            message = read_message(reader)
            message.offset = self._offset
            message.segment = self.segment
            message.committed_at = self.time
            if message.clock_state == NO_TIME and self.time:
                message.arrived_utc = self.time
                message.clock_state = ROW_TIME
            self._entries.append(Entry(message, self._sets[index]))
            return True
        except Corrupt:
            self.damaged = True
            self._reader = None
            return False
