"""Compact snapshot rows: up to a million segments are packed into arrays, and large rows are read on demand."""

import sqlite3
from array import array
from collections.abc import Iterator, Sequence
from functools import partial
from typing import final, overload

from gateway.broker.store.db.connection import StoreError
from gateway.broker.store.db.damage.read_errors import retrying
from gateway.common.base.store_batch import SegmentRow
from gateway.common.errors import reraised


@final
class SegmentRows(Sequence[SegmentRow]):
    """Packed (segment_id, segment_last, targets) rows. As tuples, each row would add 200 bytes to the heap."""

    def __init__(self) -> None:
        self._numbers = array("Q")  # three per row: id, last offset, and end position in _targets
        self._targets = bytearray()
        self.stored = array("Q")  # bytes on disk, 0 = unknown

    def add(self, id: int, last: int, targets: bytes, stored: int = 0) -> None:
        self.stored.append(stored)
        self._targets += targets
        self._numbers.extend((id, last, len(self._targets)))

    def __len__(self) -> int:
        return len(self._numbers) // 3

    @overload
    def __getitem__(self, at: int) -> SegmentRow: ...
    @overload
    def __getitem__(self, at: slice) -> Sequence[SegmentRow]: ...
    def __getitem__(self, at: int | slice) -> SegmentRow | Sequence[SegmentRow]:
        if isinstance(at, slice):
            return [self[index] for index in range(*at.indices(len(self)))]
        index = range(len(self))[at]
        id, last, end = self._numbers[3 * index : 3 * index + 3]
        begin = self._numbers[3 * index - 1] if index else 0
        return id, last, bytes(self._targets[begin:end])

    def __iter__(self) -> Iterator[SegmentRow]:
        numbers, begin = iter(self._numbers), 0
        for id, last, end in zip(numbers, numbers, numbers, strict=True):
            yield id, last, bytes(self._targets[begin:end])
            begin = end

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Sequence) and list(self) == list(other)


@final
class BridgeRows:
    """The rows of the state table that have these keys. Usable only until the store starts."""

    def __init__(self, connection: sqlite3.Connection, keys: list[str]) -> None:
        self._connection = connection
        self._keys = keys

    def __iter__(self) -> Iterator[tuple[str, bytes]]:
        """Yield the rows. Raises StoreError."""
        with reraised(sqlite3.Error, as_=StoreError, about="the stored Sparkplug records cannot be read"):
            for key in self._keys:
                yield from retrying(partial(self._read, key))

    def _read(self, key: str) -> list[tuple[str, bytes]]:
        return self._connection.execute("SELECT key, CAST(data AS BLOB) FROM bridge WHERE key = ?", (key,)).fetchall()
