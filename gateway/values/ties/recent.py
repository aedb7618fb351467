"""The recent readings of one source, sorted by time, in 28 bytes each."""

from array import array
from bisect import bisect_left, bisect_right
from typing import Final, final

from gateway.values.ties.members import UNLISTED, MemberLists, Members

NONE: Final = -1  # in place of a tie
READING_BYTES: Final = 24  # in the result of ``pack``
LIST_ID_BYTES: Final = 4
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
    """The mask and the list id of a reading say which series it had; see ``members``."""

    def __init__(self) -> None:
        self.count: int = 0
        self.newest: int = 0  # time
        self._times: array[int] = array("q")
        self._masks: array[int] = array("q")
        self._fingerprints: array[int] = array("I")
        self._ties: array[int] = array("I")
        self._list_ids: array[int] = array("I")

    def add(self, time: int, mask: int, list_id: int, fingerprint: int, tie: int) -> None:
        if time >= self.newest:
            self.newest = time
            self._times.append(time)
            self._masks.append(mask)
            self._fingerprints.append(fingerprint)
            self._ties.append(tie)
            self._list_ids.append(list_id)
        else:
            index = bisect_right(self._times, time)
            self._times.insert(index, time)
            self._masks.insert(index, mask)
            self._fingerprints.insert(index, fingerprint)
            self._ties.insert(index, tie)
            self._list_ids.insert(index, list_id)
        self.count += 1

    def under(self, time: int, members: Members, lists: MemberLists, fingerprint: int) -> Earlier:
        earlier = Earlier()
        start = bisect_left(self._times, time)
        end = bisect_right(self._times, time, start)
        earlier.is_complete = end - start <= SEARCHED_MAX
        for index in range(max(start, end - SEARCHED_MAX), end):
            if lists.may_share_series(members, self._masks[index], self._list_ids[index]):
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
        del self._list_ids[:count]
        self.count -= count
        return time

    def pack(self) -> bytes:
        return b"".join([column.tobytes() for column in self._columns()])

    def pack_list_ids(self) -> bytes:
        return self._list_ids.tobytes()

    def restore(self, data: bytes, list_ids: bytes) -> None:
        """Fill an empty record with the results of ``pack`` and ``pack_list_ids``. The ids may be missing."""
        self.count = len(data) // READING_BYTES
        start = 0
        for column in self._columns():
            end = start + self.count * column.itemsize
            column.frombytes(data[start:end])
            start = end
        self._list_ids = array("I", list_ids) if list_ids else array("I", [UNLISTED]) * self.count
        self.newest = self._times[-1] if self.count else 0

    def _columns(self) -> list[array[int]]:
        return [self._times, self._masks, self._fingerprints, self._ties]
