"""Find out whether a folder and its twin may have given the same ties to different readings.

Under a device's stopped clock, both count on from the same state, so their rows replace each other in a database.
The evidence is the state rows in which each has reserved ties, or saved checksums. Unlike that of
``shared_times``, it covers delivered messages that no history has.
"""

from pathlib import Path
from typing import Final, NamedTuple

from gateway.broker.store.admin.report_reader import read_rows
from gateway.broker.store.db.connection import DATABASE
from gateway.values import checksum_ties
from gateway.values.ties import reservations

_POSITIONS_BY_PREFIX: Final = {
    reservations.ROW_PREFIX: reservations.POSITIONS_PER_MESSAGE,
    checksum_ties.ROW_PREFIX: 1 << checksum_ties.VALUE_BITS,
}
_FIELDS: Final = 5  # of a line in either kind of row


class SeriesTime(NamedTuple):
    digest: int
    time: int


class TiedReading(NamedTuple):
    series_time: SeriesTime
    offset: int
    line: bytes


def read_tied(folder: Path, is_own: bool) -> set[TiedReading]:
    """It blocks, and raises StoreError."""
    found: set[TiedReading] = set()
    for prefix, positions in _POSITIONS_BY_PREFIX.items():
        for _key, row in read_rows(folder / DATABASE, prefix, is_own).bridge:
            for line in row.splitlines():
                fields = [int(field) for field in line.split() if field.isdigit()]
                if len(fields) == _FIELDS:
                    digest, time, position = fields[:3]
                    found.add(TiedReading(SeriesTime(digest, time), position // positions, line))
    return found


def ties_collide(own: set[TiedReading], twin: set[TiedReading], parted_at: int, has_histories: bool) -> bool:
    """``parted_at`` is the offset of the first message that only the twin has, or 0."""
    own_times, twin_times = _new_times(own, twin, parted_at), _new_times(twin, own, parted_at)
    if has_histories:
        return bool(own_times & twin_times)
    return bool(own_times or twin_times)  # a single reading on the other side would have left no trace


def _new_times(readings: set[TiedReading], others: set[TiedReading], parted_at: int) -> set[SeriesTime]:
    return {reading.series_time for reading in readings if reading not in others or 0 < parted_at <= reading.offset}
