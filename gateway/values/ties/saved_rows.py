"""Save the readings that share a time in the store's state table, so that no tie is given twice after a crash.

A row is committed together with its message. It has one line for each ``NumberedReading``, with the fields as decimal
numbers. The oldest rows are deleted, but a series whose clock still stands moves its count into a new row.
"""

from collections.abc import Iterable
from typing import Final, final

from gateway.values.checksum_ties import NS_PER_MS
from gateway.values.ties.memory import NumberedReading, TieMemory

ROW_PREFIX: Final = "numbered "  # followed by the row's number
BYTES_MAX: Final = 262_144
_ROW_OVERHEAD: Final = 100
_FIELD_LIMITS: Final = [2**56, 2**62, 2**62, 2**30, 2**32]


@final
class SavedRows:
    def __init__(self, memory: TieMemory) -> None:
        self._memory = memory
        self._rows: dict[int, bytes] = {}  # by number, the oldest first
        self._bytes: int = 0
        self._last_number: int = 0

    def take_changes(self) -> dict[str, bytes | None]:
        """Return the rows to write for the memory's unsaved readings. None deletes a row."""
        changes: dict[str, bytes | None] = {}
        moved: list[NumberedReading] = []
        for _ in range(2):  # more than the one row that is added
            if self._bytes > BYTES_MAX:
                moved += self._still_counting(self._delete_oldest(changes))
        while self._bytes > 4 * BYTES_MAX:  # so many clocks have stopped that the snapshot must do
            self._delete_oldest(changes)
        readings = moved + self._memory.unsaved
        self._memory.unsaved = []
        lines = [f"{digest} {time} {position} {tie} {checksum}" for digest, time, position, tie, checksum in readings]
        data = "\n".join(lines).encode()
        self._add(self._last_number + 1, data)
        changes[f"{ROW_PREFIX}{self._last_number}"] = data
        return changes

    def _add(self, number: int, data: bytes) -> None:
        self._rows[number] = data
        self._bytes += len(data) + _ROW_OVERHEAD
        self._last_number = number

    def _delete_oldest(self, changes: dict[str, bytes | None]) -> bytes:
        number = next(iter(self._rows))
        data = self._rows.pop(number)
        self._bytes -= len(data) + _ROW_OVERHEAD
        changes[f"{ROW_PREFIX}{number}"] = None
        return data

    def _still_counting(self, row: bytes) -> list[NumberedReading]:
        """Return the readings that are the first or last under their series' present time."""
        found: list[NumberedReading] = []
        for reading in _readings_in(row):
            series = self._memory.by_digest.get(reading.digest)
            if series is not None and series.previous_time == reading.time:
                if reading.tie == 0 or reading.tie >= series.previous_tie:
                    found.append(reading)
        return found

    def load(self, rows: Iterable[tuple[str, bytes]]) -> None:
        """Take the stored rows; those with other keys are skipped."""
        by_number: dict[int, bytes] = {}
        for key, data in rows:
            suffix = key.removeprefix(ROW_PREFIX)
            if key.startswith(ROW_PREFIX) and suffix.isdecimal():
                by_number[int(suffix)] = data
        for number in sorted(by_number):
            self._add(number, by_number[number])
        self.fill_memory()

    def fill_memory(self) -> None:
        """Give the memory the saved readings that it lacks."""
        for reading in sorted([saved for row in self._rows.values() for saved in _readings_in(row)], key=_tie_of):
            series = self._memory.series_of(reading.digest, 0)
            if series is None:
                continue
            last = series.readings.last_at(reading.time)
            if last < 0 or series.readings.tie(last) < reading.tie:
                self._memory.add(series, reading.time, reading.position, reading.tie, reading.checksum)
            if reading.position > series.previous_position:
                series.previous_time = reading.time
                series.previous_tie = reading.tie
                series.batch_tie = reading.tie
                series.previous_position = reading.position

    def skip_ahead(self) -> None:
        """After a restore, leave out half of each series' free ties: it may have used them since the backup.

        An unsaved placeholder holds the new count, so the known readings keep their ties.
        """
        for series in self._memory.by_digest.values():
            last = series.readings.last_at(series.previous_time)
            if last < 0:
                continue
            known = series.numbered(last)
            tie = (known.tie + NS_PER_MS) // 2
            if tie > known.tie:
                self._memory.add(series, known.time, known.position, tie, 0)
                self._memory.unsaved.append(NumberedReading(known.digest, known.time, known.position, tie, 0))


def _tie_of(reading: NumberedReading) -> int:
    return reading.tie


def _readings_in(row: bytes) -> list[NumberedReading]:
    """Skips damaged lines."""
    found: list[NumberedReading] = []
    for line in row.split(b"\n"):
        fields = [int(field) for field in line.split() if field.isdigit() and len(field) < 20]
        if len(fields) == len(_FIELD_LIMITS) and all(fields[at] < _FIELD_LIMITS[at] for at in range(len(fields))):
            found.append(NumberedReading(fields[0], fields[1], fields[2], fields[3], fields[4]))
    return found
