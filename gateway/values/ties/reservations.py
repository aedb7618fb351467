"""The only part of the memory that survives a crash: which series have ever had two readings under one time.

Such a series has a row in the store's state table, which is committed together with the message that has shown it.
The row also reserves a block of ties under one time, so that a stopped clock can count on after a crash.

A row's key ends in the series' digest. Its line has the digest, the time, the position in the log, the highest reserved
tie and a 0, as decimal numbers. An old row has a serial number as its key, and several such lines.
"""

from collections.abc import Iterable
from hashlib import blake2b
from typing import Final, NamedTuple, final

from gateway.values.checksum_ties import NS_PER_MS

ROW_PREFIX: Final = "numbered "
BLOCK: Final = 1024  # ties that one commit reserves
POSITIONS_PER_MESSAGE: Final = 65_536  # a position is the log offset times this
_OFFSET_RANGE: Final = 0x4000_0000_0000  # keeps a position within 62 bits
_FIELD_LIMITS: Final = [2**56, 2**62, 2**62, 2**30, 2**32]


class Reservation(NamedTuple):
    position: int
    time: int
    top: int  # no higher tie was given under that time


def digest_of(series: str) -> int:
    return int.from_bytes(blake2b(series.encode(), digest_size=7).digest(), "big")


@final
class Reservations:
    def __init__(self, count_max: int) -> None:
        self.by_digest: dict[int, Reservation] = {}  # the oldest first
        self.unsaved: dict[str, bytes | None] = {}  # rows by key; None deletes one
        self._count_max = count_max

    def reserve(self, digest: int, time: int, tie: int, offset: int) -> None:
        """Reserve a block that begins with this tie."""
        self._put(digest, Reservation(offset % _OFFSET_RANGE * POSITIONS_PER_MESSAGE, time, tie + BLOCK))

    def take_unsaved(self) -> dict[str, bytes | None]:
        rows = self.unsaved
        self.unsaved = {}
        return rows

    def load(self, rows: Iterable[tuple[str, bytes]]) -> None:
        """Take the stored rows, and skip those with other keys. Old rows are replaced."""
        stored = {key: data for key, data in rows if key.startswith(ROW_PREFIX)}
        lines = [line for data in stored.values() for line in _lines_in(data)]
        for reservation, digest in sorted(lines):
            self._put(digest, reservation)
        wanted = self.unsaved
        self.unsaved = {key: data for key, data in wanted.items() if data != stored.get(key)}
        for key in stored:
            if key not in wanted:
                self.unsaved[key] = None

    def skip_ahead(self) -> None:
        """After a restore, leave out half of the free ties: a stopped clock may have used them since the backup."""
        for digest, (position, time, top) in list(self.by_digest.items()):
            self._put(digest, Reservation(position, time, max(top, (top + NS_PER_MS) // 2)))

    def _put(self, digest: int, reservation: Reservation) -> None:
        self.by_digest.pop(digest, None)
        self.by_digest[digest] = reservation
        line = f"{digest} {reservation.time} {reservation.position} {reservation.top} 0"
        self.unsaved[f"{ROW_PREFIX}{digest}"] = line.encode()
        if len(self.by_digest) > self._count_max:
            oldest = next(iter(self.by_digest))
            del self.by_digest[oldest]
            self.unsaved[f"{ROW_PREFIX}{oldest}"] = None


def _lines_in(row: bytes) -> list[tuple[Reservation, int]]:
    """Return each line's reservation and digest. Skips damaged lines."""
    found: list[tuple[Reservation, int]] = []
    for line in row.split(b"\n"):
        fields = [int(field) for field in line.split() if field.isdigit() and len(field) < 20]
        if len(fields) == len(_FIELD_LIMITS) and all(fields[at] < _FIELD_LIMITS[at] for at in range(len(fields))):
            digest, time, position, top = fields[:4]
            found.append((Reservation(position, time, top), digest))
    return found
