"""Recognise a replayed reading long after its series has forgotten it.

The readings of one message and time share one fingerprint of four bytes, so these reach back much further than the
readings themselves. They use the ``hash`` of numbers, which is the same in each process. Should a later Python change
it, saved fingerprints merely match nothing.
"""

from array import array
from typing import Final, final
from zlib import crc32

from gateway.values.model import Value

GENERATION_SIZE: Final = 200_000  # fingerprints, in about 1 MB
_MARK_RANGE: Final = 0xFFFF_FFFF
_EMPTY: Final = 0


def group_by_time(values: list[Value]) -> dict[int, list[Value]]:
    """Leaves out the values that their device has not dated."""
    groups: dict[int, list[Value]] = {}
    group: list[Value] = []
    time = 0
    for value in values:
        if value.from_device:
            if value.time != time:
                time = value.time
                group = groups.setdefault(time, [])
            group.append(value)
    return groups


def fingerprint_of(group: list[Value]) -> int:
    """The values must have one time, and their ``series`` and ``fields``."""
    all_series = "\n".join([value.series for value in group])
    parts = [group[0].time, crc32(all_series.encode())]
    parts += [value.content_checksum() for value in group]
    return abs(hash(tuple(parts)) >> 2)  # stays a small integer in compiled code


def with_tie(fingerprint: int, tie: int) -> int:
    """Return the fingerprint that stands for the same readings under this tie."""
    return fingerprint if tie == 0 else abs(hash((fingerprint, tie)) >> 2)


@final
class Generation:
    """A set of a fixed size: a hash table with linear probing. A ``set`` would take over ten times the RAM."""

    def __init__(self, size: int) -> None:
        self.room = size
        self._slot_count: int = size * 4 // 3 + 1
        self._marks: array[int] = array("I", bytes(4 * self._slot_count))

    def pack(self) -> bytes:
        return self._marks.tobytes()

    def restore(self, data: bytes) -> None:
        """Take the result of ``pack``, in place of an empty table. Raises ValueError for other data."""
        marks = array("I", data)
        used = len(marks) - marks.count(_EMPTY)
        if len(marks) != self._slot_count or used > self.room:
            raise ValueError("its fingerprints do not fit")
        self._marks = marks
        self.room -= used

    def has(self, fingerprint: int) -> bool:
        return self._marks[self._slot_of(fingerprint)] != _EMPTY

    def add(self, fingerprint: int) -> None:
        """There must be ``room``."""
        slot = self._slot_of(fingerprint)
        if self._marks[slot] == _EMPTY:
            self._marks[slot] = _mark_of(fingerprint)
            self.room -= 1

    def _slot_of(self, fingerprint: int) -> int:
        """Return the slot that has the fingerprint, or else the empty one that it would get."""
        mark = _mark_of(fingerprint)
        slot = fingerprint // _MARK_RANGE % self._slot_count
        while True:
            found = self._marks[slot]
            if found == _EMPTY or found == mark:
                return slot
            slot = (slot + 1) % self._slot_count


def _mark_of(fingerprint: int) -> int:
    return fingerprint % _MARK_RANGE + 1
