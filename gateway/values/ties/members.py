"""Which series a remembered reading had.

A source numbers its series, and a reading has a mask with one bit for each of its series. Beyond the first 62, series
share bits. The numbers of such a reading are kept in ``MemberLists``, once for all readings of the same series. If a
list is forgotten, the mask decides alone. That may give a reading a needless tie, but replaces no row.
"""

from array import array
from collections import OrderedDict
from typing import Final, final

MASK_BITS: Final = 62
LIST_BYTES_MAX: Final = 4 << 20  # of all sources
_ENTRY_BYTES: Final = 250  # what a list takes beside its numbers

# In place of the id of a list
IN_MASK: Final = 0  # the reading has only series with bits of their own
UNLISTED: Final = 1  # it comes from a file without lists
_FIRST_ID: Final = 2
_LAST_ID: Final = 0xFFFF_FFFF


@final
class Members:
    """The series of one reading, by their ``Series.number``."""

    def __init__(self, numbers: list[int]) -> None:
        self.numbers = numbers
        self.mask: int = 0
        self.own_bits: int = 0  # of the series that are among the first 62
        self.needs_list: bool = False
        self._as_set: set[int] | None = None
        for number in numbers:
            bit = 1 << (number % MASK_BITS)
            self.mask |= bit
            if number < MASK_BITS:
                self.own_bits |= bit
            else:
                self.needs_list = True

    def packed(self) -> bytes:
        return array("H", self.numbers).tobytes()

    def has_any_of(self, packed: bytes) -> bool:
        if self._as_set is None:
            self._as_set = set(self.numbers)
        return not self._as_set.isdisjoint(array("H", packed))


@final
class MemberLists:
    def __init__(self, bytes_max: int = LIST_BYTES_MAX) -> None:
        self.by_id: dict[int, bytes] = {}
        self.next_id: int = _FIRST_ID
        self._ids: OrderedDict[bytes, int] = OrderedDict()  # the list that was used last comes last
        self._bytes: int = 0
        self._bytes_max = bytes_max

    def id_of(self, members: Members) -> int:
        """Return the id under which a reading's series are remembered. This may forget other lists."""
        if not members.needs_list:
            return IN_MASK
        packed = members.packed()
        list_id = self._ids.get(packed)
        if list_id is None:
            list_id = self.next_id
            self.next_id = _FIRST_ID if list_id == _LAST_ID else list_id + 1
            self.add(list_id, packed)
        else:
            self._ids.move_to_end(packed)
        return list_id

    def add(self, list_id: int, packed: bytes) -> None:
        self.by_id[list_id] = packed
        self._ids[packed] = list_id
        self._bytes += _ENTRY_BYTES + len(packed)
        while self._bytes > self._bytes_max:
            oldest, oldest_id = self._ids.popitem(last=False)
            self.by_id.pop(oldest_id, None)
            self._bytes -= _ENTRY_BYTES + len(oldest)

    def may_share_series(self, members: Members, mask: int, list_id: int) -> bool:
        """Compare an arriving reading with the mask and the list of a remembered reading."""
        if list_id == IN_MASK:
            return members.own_bits & mask != 0
        if members.mask & mask == 0:
            return False
        packed = self.by_id.get(list_id)
        return packed is None or members.has_any_of(packed)
