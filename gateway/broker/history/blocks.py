"""Gather records into the blocks that are to be written."""

from collections import deque
from collections.abc import Iterable
from typing import Final, final

from gateway.broker.core.model.history_record import BirthRecord, HistoryRecord
from gateway.broker.history.file_writer import Block

BLOCK_BYTES: Final = 2 << 20
RECORD_BYTES: Final = 160  # RAM of a record, without its message; it also keeps a block below RECORDS_MAX
BIRTH_BYTES_MAX: Final = 16 << 20  # that one block refers to, so that a reader can hold them
_REFERENCE_BYTES: Final = 100


@final
class Blocks:
    def __init__(self, first_offset: int) -> None:
        self.first = first_offset  # of the open block
        self.records: list[HistoryRecord] = []  # of the open block
        self.closed: deque[Block] = deque()
        self.closed_bytes = 0
        self._sizes: deque[int] = deque()  # of the closed blocks
        self._bytes = 0
        self._births: dict[tuple[BirthRecord, ...], tuple[BirthRecord, ...]] = {}
        self._birth_bytes = 0

    def add(self, records: Iterable[HistoryRecord], file_bytes: int) -> None:
        """Add records in the order of their offsets. A block is not larger than a file should be."""
        limit = min(BLOCK_BYTES, file_bytes)
        for record in records:
            self.records.append(record)
            self._bytes += RECORD_BYTES + len(record.message)
            if record.births:
                self._share_births(record)
            if self._bytes >= limit or self._birth_bytes >= BIRTH_BYTES_MAX:
                self.close(record.offset + 1)

    def _share_births(self, record: HistoryRecord) -> None:
        known = self._births.get(record.births)
        if known is None:
            self._births[record.births] = record.births
            self._birth_bytes += sum(len(birth.payload) for birth in record.births)
        else:
            record.births = known
        self._birth_bytes += _REFERENCE_BYTES * len(record.births)

    def close(self, end: int) -> None:
        """Close the open block, unless it is empty. No later record has an offset below ``end``."""
        if self.records:
            self.closed.append(Block(self.first, end, self.records))
            self._sizes.append(self._bytes)
            self.closed_bytes += self._bytes
            self.first, self.records, self._bytes = end, [], 0
            self._births, self._birth_bytes = {}, 0

    def oldest_record(self) -> HistoryRecord | None:
        records = self.closed[0].records if self.closed else self.records
        return records[0] if records else None

    def take_oldest(self) -> Block:
        self.closed_bytes -= self._sizes.popleft()
        return self.closed.popleft()

    def take_newest(self) -> Block:
        self.closed_bytes -= self._sizes.pop()
        return self.closed.pop()
