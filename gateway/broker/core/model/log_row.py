"""One stored row of the log, decoded lazily.

A row is its first log offset, its target sets, and its records. A record is the distance from the previous offset, the
index of a target set, and the message.

Records are decoded on demand, so ``damaged`` is final only after ``intact`` or ``all``, and for one queue after
``entries_of``. Corrupt data never raises: the records before it stay usable. Several queues may share a row, so callers
must not change the lists that they get.
"""

from typing import Final, final

from mypy_extensions import i64

from gateway.broker.core.model.message import NO_TIME, ROW_TIME, Message, Segment
from gateway.broker.core.model.record_format import (
    Corrupt,
    Entry,
    RecordReader,
    StoredTarget,
    read_message,
    read_target,
    unpack_targets,
)
from gateway.broker.core.model.row_index import RecordPlace, RowIndex
from gateway.common.base.store_batch import PARTIAL

LARGE_BYTES: Final = 1024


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
        self.is_divided: bool = False  # its records are for different sets of queues
        self.keeps_entries: bool = True  # False while a cache counts only its encoded size
        self._data = data or b""
        self._start: i64 = 0  # the position of its first offset
        self._entries: list[Entry] = []
        self._sets: list[list[StoredTarget]] | None = None  # None until the first record is decoded
        self._offset: i64 = 0
        self._reader: RecordReader | None = None
        self._index: RowIndex | None = None
        self._large: dict[int, Message] = {}  # by their positions
        self._was_searched: bool = False
        if data is None:
            return
        if data.startswith(PARTIAL):  # the store has left out records with a wrong checksum
            self.damaged = True
            self._start = len(PARTIAL)
        reader = self._reader_at(self._start)
        try:
            reader.u64()
            self.is_divided = reader.number() > 1
        except Corrupt:
            self.damaged = True
        if not self.is_divided:
            self._read_header()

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
        entries = self._entries
        if not self.keeps_entries:
            self._entries, self._sets = [], None
        return entries

    def all(self) -> list[Entry] | None:
        """Return all records, or None if any is unreadable."""
        found = self.intact()
        return None if self.damaged or self.unreadable else found

    def entries_of(self, sid: int) -> list[Entry]:
        """Return a queue's records, each with only that queue's target. No other record is decoded."""
        if self.is_divided:
            return self._indexed_entries(sid)
        targets = self._sets[0] if self._sets else []
        own = target_of(targets, sid)
        if own is None:
            return []
        if len(targets) == 1:
            return self.intact()
        only_own = [own]
        return [Entry(entry.message, only_own) for entry in self.intact()]

    def _indexed_entries(self, sid: int) -> list[Entry]:
        index = self._index
        if index is None and self._was_searched:  # other queues are likely to follow
            index = self._index = RowIndex(self._data, self._start)
        elif index is None:
            index = RowIndex(self._data, self._start, sid)
        self._was_searched = True
        self.damaged = self.damaged or index.is_damaged
        entries: list[Entry] = []
        reader = self._reader_at(0)
        targets: list[StoredTarget] = []
        target_position: i64 = 0
        try:
            for place in index.places_of(sid):
                if place.target_position != target_position:
                    reader.at = target_position = place.target_position
                    reader.number()
                    targets = [read_target(reader, sid)]
                entries.append(Entry(self._message_at(reader, place), targets))
        except Corrupt:
            self.damaged = True
        return entries

    def _message_at(self, reader: RecordReader, place: RecordPlace) -> Message:
        """A large message is decoded once, since it may be for thousands of queues."""
        message = self._large.get(place.message_position)
        if message is None:
            reader.at = place.message_position
            message = self._read_message(reader, place.offset)
            if message.size >= LARGE_BYTES:
                self._large[place.message_position] = message
        return message

    def _reader_at(self, position: i64) -> RecordReader:
        reader = RecordReader(self._data)
        reader.at = position
        return reader

    def _read_header(self) -> list[list[StoredTarget]]:
        """Prepare to decode the records in turn, and return the target sets."""
        reader = self._reader_at(self._start)
        sets: list[list[StoredTarget]] = []
        try:
            self._offset = reader.u64()
            count = reader.number()
            while count > 0:
                sets.append(unpack_targets(reader.field()))
                count -= 1
            self._reader = reader
        except Corrupt:
            self.damaged = True
        self._sets = sets
        return sets

    def _next(self) -> bool:
        """Decode one more record; return False at the end, or at corrupt data."""
        if self.unreadable:
            return False
        sets = self._read_header() if self._sets is None else self._sets
        reader = self._reader
        if reader is None:
            return False
        if not reader.more():
            self._reader = None
            if not self.is_divided:
                self._data = b""
            return False
        try:
            self._offset += reader.number()
            index = reader.number()
            if index >= len(sets):
                raise Corrupt("unknown target set")
            self._entries.append(Entry(self._read_message(reader, self._offset), sets[index]))
            return True
        except Corrupt:
            self.damaged = True
            self._reader = None
            return False

    def _read_message(self, reader: RecordReader, offset: i64) -> Message:
        message = read_message(reader)
        message.offset = offset
        message.segment = self.segment
        message.committed_at = self.time
        if message.clock_state == NO_TIME and self.time:
            message.arrived_utc = self.time
            message.clock_state = ROW_TIME
        return message


def target_of(targets: list[StoredTarget], sid: int) -> StoredTarget | None:
    for target in targets:
        if target.sid == sid:
            return target
    return None
