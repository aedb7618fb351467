"""The recent readings of one source, sorted by time, in 24 bytes each."""

from array import array
from bisect import bisect_left, bisect_right
from typing import Final, final

NONE: Final = -1  # in place of a tie
READING_BYTES: Final = 24
SEARCHED_MAX: Final = 1024  # of the readings under one time; only a stopped clock has more


@final
class Earlier:
    """What a source has sent under the time of a reading."""

    def __init__(self) -> None:
        self.top: int = NONE  # the highest tie that any of the reading's series may have
        self.equal_ties: list[int] = []  # of the readings with its fingerprint, in order of arrival
        self.is_complete: bool = True  # there were not too many readings to search


@final
class RecentReadings:
    """A mask has the ``Series.bit`` of each series in a reading. Readings whose masks do not meet share no series."""

    def __init__(self) -> None:
        self.count: int = 0
        self.newest: int = 0  # time
        self._times: array[int] = array("q")
        self._masks: array[int] = array("q")
        self._fingerprints: array[int] = array("I")
        self._ties: array[int] = array("I")

    def add(self, time: int, mask: int, fingerprint: int, tie: int) -> None:
        if time >= self.newest:
            self.newest = time
            self._times.append(time)
            self._masks.append(mask)
            self._fingerprints.append(fingerprint)
            self._ties.append(tie)
        else:
            index = bisect_right(self._times, time)
            self._times.insert(index, time)
            self._masks.insert(index, mask)
            self._fingerprints.insert(index, fingerprint)
            self._ties.insert(index, tie)
        self.count += 1

    def under(self, time: int, mask: int, fingerprint: int) -> Earlier:
        earlier = Earlier()
        start = bisect_left(self._times, time)
        end = bisect_right(self._times, time, start)
        earlier.is_complete = end - start <= SEARCHED_MAX
        for index in range(max(start, end - SEARCHED_MAX), end):
            if self._masks[index] & mask:
                tie = self._ties[index]
                earlier.top = max(earlier.top, tie)
                if self._fingerprints[index] == fingerprint:
                    earlier.equal_ties.append(tie)
        return earlier

    def forget_oldest(self, count: int) -> int:
        """Forget so many readings, and return the time of the last."""
        time = self._times[count - 1]
        for column in self._columns():
            del column[:count]
        self.count -= count
        return time

    def pack(self) -> bytes:
        return b"".join([column.tobytes() for column in self._columns()])

    def restore(self, data: bytes) -> None:
        """Fill an empty record with the result of ``pack``."""
        self.count = len(data) // READING_BYTES
        start = 0
        for column in self._columns():
            end = start + self.count * column.itemsize
            column.frombytes(data[start:end])
            start = end
        self.newest = self._times[-1] if self.count else 0

    def _columns(self) -> "list[array[int]]":
        return [self._times, self._masks, self._fingerprints, self._ties]
