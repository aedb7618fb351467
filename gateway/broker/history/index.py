"""What a file or a block has, so that a reader can skip it. These records are stored as JSON arrays.

Arrival times are stored as the clock gave them. A later correction of that clock applies when they are read.
"""

import json
from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final, NamedTuple

from gateway.broker.core.model.arrival_clock import ArrivalClock
from gateway.broker.core.model.history_record import NEAR_MS
from gateway.broker.core.model.message import Message
from gateway.broker.history.frames import DamageError
from gateway.common.errors import reraised
from gateway.common.util import periods

type TimeSpan = tuple[int, int]  # the first and the last UTC ms

NUMBER_MAX: Final = 1 << 62
ANY_TIME: Final = (0, NUMBER_MAX)
ANY_BEGINNING: Final = ("",)
SPANS_MAX: Final = 16
_BEGINNINGS_SEARCHED_MAX: Final = 16
_JOIN_MS: Final = 60_000


class Period(NamedTuple):
    """UTC ms, including both ends."""

    first: int
    last: int


class Moment(NamedTuple):
    """When a message arrived."""

    offset: int
    utc_ms: int
    clock_state: int

    def corrected(self, clock: ArrivalClock) -> int:
        message = Message(b"", b"", 0, False)
        message.offset, message.arrived_utc, message.clock_state = self
        return int(clock.time_of(message, 0)[0])


class Extent(NamedTuple):
    """A block or a file. It has all the history's messages from the offset ``first`` up to, but without, ``end``."""

    first: int
    end: int
    bounds: list[Moment]  # of the first, the last, the earliest and the latest message
    arrivals: list[TimeSpan]
    own_times: list[TimeSpan]
    queues: Sequence[int] = ()  # of a block: the stored ids of the sessions and groups that every message was for

    def lacks_own_times(self) -> bool:
        return ANY_TIME in self.own_times


class ChunkEntry(NamedTuple):
    frame_bytes: int
    topics: list[str]
    own_times: list[TimeSpan]


class BlockIndex(NamedTuple):
    extent: Extent
    chunks: list[ChunkEntry]  # their frames follow that of the index


class BlockEntry(NamedTuple):
    position: int  # of the index; for a lost block, of the damage
    extent: Extent


def joined(spans: Iterable[TimeSpan]) -> list[TimeSpan]:
    """Cover these spans with a few. The longest pauses stay, so one wrong clock does not cover the time between."""
    return periods.joined(spans, _JOIN_MS, SPANS_MAX)


def spans_of(times: Sequence[int]) -> list[TimeSpan]:
    if not times:
        return []
    if max(times) - min(times) <= _JOIN_MS:
        return [(min(times), max(times))]
    return joined((time, time) for time in times)


def touches(spans: Iterable[TimeSpan], since: int, until: int) -> bool:
    return any(first <= until and last >= since for first, last in spans)


def bounds_of(moments: Sequence[Moment]) -> list[Moment]:
    by_time = sorted(moments, key=lambda moment: moment.utc_ms)
    return sorted({min(moments), max(moments), by_time[0], by_time[-1]}) if moments else []


def period_of(bounds: Iterable[Moment], clock: ArrivalClock) -> Period:
    """Return the corrected arrival times between which the messages lie. Without bounds, they may have any."""
    times = [moment.corrected(clock) for moment in bounds]
    return Period(min(times), max(times)) if times else Period(*ANY_TIME)


def latest_until(utc_ms: int, bounds: Iterable[Moment], clock: ArrivalClock) -> int:
    """Return the latest of these corrected times that is not after ``utc_ms``, or 0."""
    times = [moment.corrected(clock) for moment in bounds]
    return max([time for time in times if time <= utc_ms], default=0)


def combined(extents: Sequence[Extent]) -> Extent:
    return Extent(
        extents[0].first,
        extents[-1].end,
        bounds_of([moment for extent in extents for moment in extent.bounds]),
        joined(span for extent in extents for span in extent.arrivals),
        joined(span for extent in extents for span in extent.own_times),
    )


def may_have_arrivals(extent: Extent, clock: ArrivalClock, since: int, until: int, near_ms: int = NEAR_MS) -> bool:
    """Tell whether messages may have arrived in or near a period, with or without each correction of the clock."""
    steps = {0}
    totals: dict[int, int] = {}  # by the offset at which the clock lost its synchronisation
    for correction in reversed(clock.corrections):
        if correction.first < extent.end and correction.end > extent.first:
            totals[correction.first] = totals.get(correction.first, 0) + correction.step_ms
            steps.add(totals[correction.first])
    return any(touches(extent.arrivals, since - step - near_ms, until - step + near_ms) for step in steps)


def to_json(record: object) -> bytes:
    return json.dumps(record, separators=(",", ":")).encode()


def from_json[T](data: bytes, build: Callable[[Any], T]) -> T:
    """Raises DamageError."""
    with reraised((ValueError, TypeError, LookupError, RecursionError), as_=DamageError, about="an index is invalid"):
        return build(json.loads(data))


def extent_in(index_content: bytes) -> Extent:
    """Return the extent with which a block's index begins, without parsing its topics. Raises DamageError."""
    with reraised((ValueError, TypeError, LookupError, RecursionError), as_=DamageError, about="an index is invalid"):
        row, _end = json.JSONDecoder().raw_decode(index_content.decode(), 1)
        return extent_from(row)


def may_list(index_content: bytes, beginnings: tuple[str, ...]) -> bool:
    """Tell, without parsing it, whether a block's index may list a topic with one of these beginnings."""
    if len(beginnings) > _BEGINNINGS_SEARCHED_MAX or "" in beginnings:
        return True
    return any(to_json(beginning).removesuffix(b'"') in index_content for beginning in beginnings)


def number(value: object) -> int:
    if type(value) is not int or not 0 <= value <= NUMBER_MAX:
        raise ValueError("expected a whole number")
    return value


def pairs_from(rows: Any) -> list[tuple[int, int]]:
    return [(number(first), number(last)) for first, last in rows]


def bounds_from(rows: Any) -> list[Moment]:
    return [Moment(*map(number, row)) for row in rows]


def extent_from(row: Any) -> Extent:
    queues = [number(sid) for sid in row[5]] if len(row) > 5 else []
    return Extent(number(row[0]), number(row[1]), bounds_from(row[2]), pairs_from(row[3]), pairs_from(row[4]), queues)


def block_index_from(row: Any) -> BlockIndex:
    chunks = [ChunkEntry(number(chunk[0]), list(map(str, chunk[1])), pairs_from(chunk[2])) for chunk in row[1]]
    return BlockIndex(extent_from(row[0]), chunks)


def table_from(rows: Any) -> list[BlockEntry]:
    return [BlockEntry(number(row[0]), extent_from(row[1])) for row in rows]
