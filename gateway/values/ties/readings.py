"""The remembered readings of one series, packed because a gateway holds so many.

Compiled code reads and writes a ``vec`` without making objects. ``append`` and ``extend`` return the longer one.
"""

from typing import Final, final

from librt.vecs import append, extend, vec
from mypy_extensions import i64

FIELDS: Final = 3  # numbers for each reading: its time, its position, and its tie together with its checksum
_CHECKSUM_RANGE: Final = 0x1_0000_0000
_SPARE: Final = 8  # readings


@final
class Readings:
    """Sorted by time (UTC ms), then by tie. A position orders readings by arrival; a checksum stands for the value."""

    def __init__(self) -> None:
        self.numbers: vec[i64] = vec[i64]()
        self.count: int = 0
        self.is_in_order: bool = True  # each has the tie 0, and a later time and position than the one before it
        self._last_position: int = 0
        # Most searches end at these two times, and then need not touch the numbers.
        self._first_time: int = 0
        self._last_time: int = 0

    def set_numbers(self, numbers: vec[i64]) -> None:
        self.numbers = numbers
        self.count = len(numbers) // FIELDS
        self.is_in_order = True
        self._last_time = 0
        self._last_position = 0
        for index in range(self.count):
            self._note_last(self.time(index), self.position(index), self.tie(index))
        if self.count:
            self._first_time = self.time(0)

    def _note_last(self, time: int, position: int, tie: int) -> None:
        if tie != 0 or time <= self._last_time or position <= self._last_position:
            self.is_in_order = False
        self._last_time = time
        self._last_position = position

    def time(self, index: int) -> int:
        return self.numbers[index * FIELDS]

    def position(self, index: int) -> int:
        return self.numbers[index * FIELDS + 1]

    def tie(self, index: int) -> int:
        return self.numbers[index * FIELDS + 2] // _CHECKSUM_RANGE

    def checksum(self, index: int) -> int:
        return self.numbers[index * FIELDS + 2] % _CHECKSUM_RANGE

    def end_of(self, time: int) -> int:
        """Return the index after the last reading that is dated up to this time."""
        low = 0
        high = self.count
        if high == 0 or self._last_time <= time:
            return high
        if self._first_time > time:
            return 0
        while low < high:
            middle = (low + high) // 2
            if self.time(middle) <= time:
                low = middle + 1
            else:
                high = middle
        return low

    def last_at(self, time: int) -> int:
        """Return the index of the reading with this time and the highest tie, or -1."""
        if time > self._last_time:
            return -1
        index = self.end_of(time) - 1
        return index if index >= 0 and self.time(index) == time else -1

    def first_beside(self, index: int) -> int:
        """Return the index of the first reading with the same time as this one."""
        time = self.time(index)
        if index == 0 or self.time(index - 1) != time:
            return index
        return self.end_of(time - 1)

    def first_from_tie(self, last: int, tie: int) -> int:
        """Return the index of the first reading with the time of ``last`` and at least this tie, or else ``last``."""
        low = self.first_beside(last)
        high = last
        while low < high:
            middle = (low + high) // 2
            if self.tie(middle) < tie:
                low = middle + 1
            else:
                high = middle
        return low

    def add(self, time: int, position: int, tie: int, checksum: int) -> None:
        """The tie must be the highest of its time, and below 2**31."""
        index = self.end_of(time)
        if index == 0:
            self._first_time = time
        if index == self.count:
            self._note_last(time, position, tie)
            self._append(time, position, tie, checksum)
        else:
            self.is_in_order = False
            earlier, later = self.numbers[: index * FIELDS], self.numbers[index * FIELDS :]
            # A vec cannot insert. Without spare room, the next reading would copy it again.
            self.numbers = extend(vec[i64](capacity=(self.count + _SPARE) * FIELDS), earlier)
            self._append(time, position, tie, checksum)
            self.numbers = extend(self.numbers, later)
        self.count += 1

    def _append(self, time: i64, position: i64, tie: i64, checksum: i64) -> None:
        numbers = append(self.numbers, time)
        numbers = append(numbers, position)
        self.numbers = append(numbers, tie * _CHECKSUM_RANGE + checksum)

    def remove_first(self, count: int) -> None:
        """At least one reading must stay."""
        self.numbers = self.numbers[count * FIELDS :]
        self.count -= count
        self._first_time = self.time(0)

    def keep_only(self, indexes: list[int]) -> None:
        """The indexes must be in ascending order."""
        kept = vec[i64]()
        for index in indexes:
            kept = extend(kept, self.numbers[index * FIELDS : (index + 1) * FIELDS])
        self.set_numbers(kept)
