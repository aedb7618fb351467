"""The stored records, as compressed rows within a size limit.

New records are appended as small rows. Rows of similar size are merged, so that each record is rewritten only a few
times. Beyond the limit, the oldest rows lose detail.
"""

import struct
from collections.abc import Callable, Mapping, Sequence
from typing import Final, NamedTuple, final

from gateway.broker.report.records import (
    BY_DAY,
    BY_MONTH,
    DETAILS,
    WITHOUT_DESTINATIONS,
    Interval,
    Key,
    RecordedStep,
    Records,
)

PREFIX: Final = "report "  # of all keys in the store's state table
ROW_PREFIX: Final = PREFIX + "records "
INTERVALS_MAX: Final = 40_000  # in all rows, which bounds the time that a report takes
MERGED_ENTRIES_MAX: Final = 12_000  # larger rows are not merged, since the broker pauses meanwhile
_HEAD: Final = struct.Struct(">qqqIIB")  # the fields of a Row from ``first`` to ``detail``
_SMALL_STEP_MS: Final = 60_000  # a step of the clock up to this size does not rewrite rows that have only totals
_ROW_BYTES: Final = 64  # that the store adds


class ArchiveRow(NamedTuple):
    number: int
    first: int  # UTC ms
    last: int
    written: int  # monotonic ms of its newest record
    totals: int  # how many it has
    intervals: int  # likewise
    detail: int  # index into DETAILS
    data: bytes

    @property
    def key(self) -> str:
        return f"{ROW_PREFIX}{self.number}"

    @property
    def entries(self) -> int:
        return self.totals + self.intervals

    def pack(self) -> bytes:
        return _HEAD.pack(self.first, self.last, self.written, self.totals, self.intervals, self.detail) + self.data

    def records(self) -> Records:
        return Records.decode(self.data)


def row_of(number: int, records: Records, written: int, detail: int = 0) -> ArchiveRow:
    first, last = records.span()
    return ArchiveRow(
        number, first, last, written, len(records.totals), records.interval_count(), detail, records.encode()
    )


def stored_rows(rows: Mapping[str, bytes]) -> list[ArchiveRow]:
    """Return the rows of records in the order in which they were written. No checksum covers their keys."""
    return sorted(
        ArchiveRow(int(key.removeprefix(ROW_PREFIX)), *_HEAD.unpack_from(data), data[_HEAD.size :])  # type: ignore[call-arg]
        for key, data in rows.items()
        if key.startswith(ROW_PREFIX) and key.removeprefix(ROW_PREFIX).isdecimal() and len(data) > _HEAD.size
    )


@final
class Archive:
    """``changes`` collects the rows that the owner must write; None deletes one."""

    def __init__(self, rows: list[ArchiveRow], next_number: int) -> None:
        self.rows = rows
        self.next_number = max([next_number, *(row.number + 1 for row in rows)])  # numbers are not used again
        self.changes: dict[str, bytes | None] = {}
        self.recent = Records()  # the sum of the rows in ``_appended``
        self._appended: list[str] = []
        self._thinned: dict[tuple[int, int], int] = {}  # by row number and levels: the hash of the destinations

    @property
    def appended(self) -> int:
        return len(self._appended)

    def append(self, records: Records, now: int) -> None:
        """Store records at once, at little cost. ``fold`` replaces these rows."""
        row = self._new(records, now)
        self._appended.append(row.key)
        self.changes[row.key] = row.pack()
        self.recent.update(records)

    def fold(self, records: Records, now: int) -> None:
        """Store these records and the appended ones as one row, and merge that with its predecessors.

        A predecessor is merged if it has full detail and is at most twice as large, within a limit on the work.
        """
        recent, self.recent = self.recent, Records()
        recent.update(records)
        self.changes.update(dict.fromkeys(self._appended))
        self._appended = []
        if not recent:
            return
        size, work = len(recent.totals) + recent.interval_count(), 0
        while self.rows and not self.rows[-1].detail and work <= MERGED_ENTRIES_MAX:
            if self.rows[-1].entries > min(2 * size, MERGED_ENTRIES_MAX) or size > MERGED_ENTRIES_MAX:
                break
            work += size + self.rows[-1].entries
            older = self.rows[-1].records()
            older.update(recent)
            recent, size = older, len(older.totals) + older.interval_count()
            self.changes[self.rows.pop().key] = None
        self.rows.append(self._new(recent, now))
        self.changes[self.rows[-1].key] = self.rows[-1].pack()

    def size(self) -> int:
        return sum(len(row.data) + _ROW_BYTES for row in self.rows)

    def _fits(self, most_bytes: int) -> bool:
        return self.size() <= most_bytes and sum(row.intervals for row in self.rows) <= INTERVALS_MAX

    def _thin(self, most_bytes: int, ids: frozenset[int], levels: int) -> None:
        """Take detail from the intervals of these destinations, oldest row first, until the rows fit."""
        for at, row in enumerate(self.rows if ids else ()):
            if row.intervals and self._thinned.get((row.number, levels)) != hash(ids) and not self._fits(most_bytes):
                self._thinned[row.number, levels] = hash(ids)
                if (records := row.records().thinned(ids, levels)).interval_count() < row.intervals:
                    self._replace(at, row_of(row.number, records, row.written, row.detail))

    def shrink(self, most_bytes: int, lesser: Callable[[], Sequence[tuple[frozenset[int], int]]] = tuple) -> None:
        """Take detail from the oldest rows until all fit.

        ``lesser`` returns the destinations that lose detail first, each set with the levels that its sources keep.
        """
        if self._fits(most_bytes):
            return
        numbers = {row.number for row in self.rows}
        self._thinned = {(number, levels): ids for (number, levels), ids in self._thinned.items() if number in numbers}
        for ids, levels in lesser():
            self._thin(most_bytes, ids, levels)
        while not self._fits(most_bytes):
            at = self._least_important()
            row = self.rows[at]
            detail = min(row.detail + 1, len(DETAILS) - 1)
            records = row.records()
            before = self.rows[at - 1] if at else None
            if before is not None and before.detail == detail and before.entries <= MERGED_ENTRIES_MAX // 4:
                records, newer = before.records(), records
                records.update(newer)
                at -= 1
                self.changes[self.rows.pop(at).key] = None
            elif detail == row.detail:  # nothing is left to give up
                return
            self._replace(at, row_of(row.number, records.coarser(DETAILS[detail]), row.written, detail))

    def _least_important(self) -> int:
        """Choose the row that loses detail next. Old rows give up their sources before new ones lose anything, but only
        the last resort gives up the destinations.
        """
        older = max(1, len(self.rows) - 1)
        stages = (
            (BY_DAY, self.rows[:older]),
            (BY_DAY, self.rows),
            (BY_MONTH, self.rows),
            (WITHOUT_DESTINATIONS, self.rows),
        )
        for detail, rows in stages:
            for at, row in enumerate(rows):
                if row.detail < detail:
                    return at
        return len(self.rows) - 1

    def expire(self, before: int) -> int:
        """Delete the rows that were last written before a monotonic time. Return the last UTC time in them, or 0."""
        gone = [row for row in self.rows if row.written < before]
        self.rows = [row for row in self.rows if row.written >= before]
        self.changes.update(dict.fromkeys([row.key for row in gone]))
        return max((row.last for row in gone), default=0)

    def step(self, step: RecordedStep) -> None:
        """Apply a step of the clock. Call after ``fold``."""
        for at, row in enumerate(self.rows):
            if row.first <= step.last and row.last >= step.first and (row.intervals or abs(step.ms) > _SMALL_STEP_MS):
                self._replace(at, row_of(row.number, row.records().stepped(step), row.written, row.detail))

    def intervals_of(self, is_wanted: Callable[[Key], bool]) -> list[Interval]:
        """Call after ``fold``. It decodes all rows."""
        by_key = (row.records().intervals for row in self.rows if row.intervals)
        return [one for found in by_key for key, own in found.items() if is_wanted(key) for one in own]

    def remove(self, is_removed: Callable[[Key], bool]) -> None:
        """Call after ``fold``. It decodes all rows."""
        for at, row in enumerate(self.rows):
            records = row.records()
            records.intervals = {key: own for key, own in records.intervals.items() if not is_removed(key)}
            if records.interval_count() < row.intervals:
                self._replace(at, row_of(row.number, records, row.written, row.detail))

    def _new(self, records: Records, now: int) -> ArchiveRow:
        self.next_number += 1
        return row_of(self.next_number - 1, records, now)

    def _replace(self, at: int, row: ArchiveRow) -> None:
        self.rows[at] = row
        self.changes[row.key] = row.pack()
