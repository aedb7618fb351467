"""Turn the remembered series into bytes and back, so that a restart still tells a replay from a clock set back.

A series is its header, its forgotten periods and its readings, all as little-endian 64-bit numbers. The readings are
stored byte column by byte column. The series of one device share most columns, so little but their checksums remains
after compression.
"""

from array import array
from struct import Struct
from typing import Final

from librt.vecs import vec
from mypy_extensions import i64

from gateway.values.ties.memory import PAUSE_MS, ForgottenPeriod, Series, TieMemory
from gateway.values.ties.readings import FIELDS, Readings

_HEADER: Final = Struct("<8q")
_PERIOD: Final = Struct("<4q")
_READING_BYTES: Final = 8 * FIELDS
_DRIFT_MS: Final = 10_000  # keeps a device's present readings out of an assumed period
_ASSUMED_TIES: Final = 100  # that a coarse clock may have used under each time of such a period


def pack_series(series: Series) -> bytes:
    header = _HEADER.pack(
        series.digest,
        series.previous_time,
        series.previous_tie,
        series.previous_position,
        series.previous_arrival,
        series.batch_tie,
        len(series.forgotten),
        series.readings.count,
    )
    periods = [
        _PERIOD.pack(period.first, period.last, period.free_tie, period.is_assumed) for period in series.forgotten
    ]
    rows = bytes(series.readings.numbers)
    return b"".join([header, *periods, *[rows[column::_READING_BYTES] for column in range(_READING_BYTES)]])


def _rows_of(columns: bytes) -> bytes:
    count = len(columns) // _READING_BYTES
    rows = bytearray(len(columns))
    for column in range(_READING_BYTES):
        rows[column::_READING_BYTES] = columns[column * count : (column + 1) * count]
    return bytes(rows)


def restore_series(memory: TieMemory, data: bytes) -> None:
    """Replace what the memory has of the packed series. Raises struct.error or ValueError for other data."""
    at = 0
    while at < len(data):
        digest, time, tie, position, arrival, batch_tie, period_count, count = _HEADER.unpack_from(data, at)
        at += _HEADER.size
        series = memory.series_of(digest, 0)
        if series is None:
            return
        series.previous_time = time
        series.previous_tie = tie
        series.previous_position = position
        series.previous_arrival = arrival
        series.batch_tie = batch_tie
        for _ in range(period_count):
            first, last, free_tie, is_assumed = _PERIOD.unpack_from(data, at)
            series.add_period(ForgottenPeriod(first, last, free_tie, bool(is_assumed)))
            at += _PERIOD.size
        readings = Readings()
        rows = _rows_of(data[at : at + count * _READING_BYTES])
        readings.set_numbers(vec[i64](array("q", rows)))
        at += readings.count * _READING_BYTES
        memory.count += readings.count - series.readings.count
        series.readings = readings


def assume_readings(memory: TieMemory, saved_at: int, now: int) -> None:
    """After a crash, assume that the series which were sending at the snapshot went on until now. Times are UTC ms."""
    lost_ms = now - saved_at - _DRIFT_MS
    for series in memory.by_digest.values():
        if lost_ms > 0 and saved_at - series.previous_arrival < PAUSE_MS:
            time = series.previous_time
            series.add_period(ForgottenPeriod(time + 1, time + lost_ms, _ASSUMED_TIES, is_assumed=True))
