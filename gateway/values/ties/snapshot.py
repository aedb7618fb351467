"""Turn the memory into bytes and back, so that a normal restart changes no decision.

The bytes are one line of JSON, followed by the recent readings of each source. The reservations are not among them,
since the store has those.
"""

import json
from struct import Struct
from typing import Any, Final

from gateway.values.ties.memory import NO_VISIT, Series, Source, TieMemory, Visit
from gateway.values.ties.recent import READING_BYTES

# A series in the file of 0.6.0: this header, its forgotten periods, and its readings, byte column by byte column.
_OLD_HEADER: Final = Struct("<8q")  # begins with the digest, and ends with the numbers of periods and readings
_OLD_PERIOD_BYTES: Final = 32
_OLD_READING: Final = Struct("<qqII")  # time, position, checksum, tie


def pack_memory(memory: TieMemory) -> bytes:
    sources = list(memory.sources.values())
    described = {
        "unknown_until": memory.unknown_until,
        "lost_until": memory.lost_until,
        "sources": [_describe(source) for source in sources],
    }
    return b"".join([json.dumps(described).encode(), b"\n", *[source.recent.pack() for source in sources]])


def _describe(source: Source) -> list[Any]:
    source.end_steady_run()
    all_series = [
        [name, _numbers_of(series.live), series.live_checksum, _numbers_of(series.late), series.late_checksum]
        for name, series in source.series.items()
    ]
    return [source.name, source.known_after, source.recent.count, all_series]


def _numbers_of(visit: Visit) -> list[int]:
    return [] if visit is NO_VISIT else [visit.time, visit.tie, visit.top, visit.doubtful_below]


def _visit_of(numbers: list[int]) -> Visit:
    return Visit(numbers[0], numbers[1], numbers[2], numbers[3]) if numbers else NO_VISIT


def restore_memory(memory: TieMemory, data: bytes) -> None:
    """Take the result of ``pack_memory``. A source that has sent since the start stays as it is."""
    at = data.index(b"\n") + 1
    described = json.loads(data[:at])
    memory.unknown_until = described["unknown_until"]
    memory.lost_until = described["lost_until"]
    for name, known_after, count, all_series in described["sources"]:
        start = at
        at += count * READING_BYTES
        if name in memory.sources:
            continue
        source = Source(name, known_after)
        source.recent.restore(data[start:at])
        memory.add_source(source)
        for series_name, live, live_checksum, late, late_checksum in all_series:
            series = memory.series_of(source, series_name)  # in the same order, so it gets the same bit
            series.live = _visit_of(live)
            series.live_checksum = live_checksum
            series.late = _visit_of(late)
            series.late_checksum = late_checksum


def inherit_series(memory: TieMemory, data: bytes) -> None:
    """Take the newest reading of each series that 0.6.0 saved at its stop. Raises struct.error for other data."""
    inherited: dict[int, Series] = {}
    at = 0
    while at < len(data):
        header = _OLD_HEADER.unpack_from(data, at)
        digest: int = header[0]
        count: int = header[7]
        start = at + _OLD_HEADER.size + header[6] * _OLD_PERIOD_BYTES
        at = start + count * _OLD_READING.size
        if count > 0:
            time, _position, checksum, tie = _OLD_READING.unpack(data[start + count - 1 : at : count])
            series = Series(digest, 0)
            series.note(Visit(time, tie, tie, 0), checksum, is_repeat=False)
            inherited[digest] = series
    memory.inherited = inherited
    memory.lost_until = 0
