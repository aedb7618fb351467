"""A set of records: totals by destination and hour, and intervals by destination, source and cause.

The kind of an interval says what became of its messages; ``core.model.outcomes`` lists the kinds. Records only add up,
so any sets can be merged. A gap is closed by an interval of a kind that cancels it.
"""

import json
import zlib
from collections.abc import Container, Iterator
from typing import Final, NamedTuple, Self, final

from gateway.broker.core.model.outcomes import CONFIRMED, HOUR_MS, JOIN_MS, REQUEUED, UNCERTAIN
from gateway.broker.core.model.presence import FILLED, RESTATED
from gateway.broker.machines import sources
from gateway.common.errors import reraised
from gateway.common.status.report import CONNECTION, GATEWAY_DOWN, OFFLINE, POSSIBLE_DOUBLES, SILENCE, UNREADABLE

# These two stand in place of a destination's id.
ALL: Final = 0  # for a gap before any queue, which can concern every destination
INTERRUPTIONS: Final = -1  # for a time in which a source or the gateway was offline

_OF_DEVICE: Final = " of "  # in a stored cause, before the name of a device
_OF_PRESENCE: Final = (CONNECTION, OFFLINE, SILENCE, UNREADABLE, RESTATED)
_MARGINS_MS: Final = 2000  # the margins of two such interruptions leave no shorter time between them

type Key = tuple[int, str, str, int]  # destination id, source, cause, kind
type Period = tuple[int, int, int]  # destination id, first hour since the epoch, number of hours


class Interval(NamedTuple):
    """The messages that arrived from ``first`` to ``last``, in UTC ms."""

    first: int
    last: int
    messages: int
    merged: int = 0  # 1 if it was merged with others to save room, and so may be wider than the loss


class Gap(NamedTuple):
    """An interval with its key."""

    id: int
    source: str
    cause: str
    kind: int
    first: int
    last: int
    messages: int
    merged: int
    device: str | None = None  # of an interruption: as in a ``Note``

    def within(self, period: tuple[int, int]) -> Gap:
        return self._replace(first=period[0], last=period[1])


class Detail(NamedTuple):
    """How precise a set of records is."""

    join_ms: int  # intervals this close together become one
    levels: int  # topic levels of a source that remain
    hours: int  # that one total covers
    destinations: bool = True  # False if all destinations count as ALL


_ALL_LEVELS: Final = 1000
_ANY_DISTANCE_MS: Final = 10**15

# Old records step down this list when room runs out. A stored row has its index.
DETAILS: Final = (
    Detail(JOIN_MS, levels=_ALL_LEVELS, hours=1),
    Detail(HOUR_MS, levels=_ALL_LEVELS, hours=1),
    Detail(HOUR_MS, levels=2, hours=1),
    Detail(24 * HOUR_MS, levels=1, hours=24),
    Detail(720 * HOUR_MS, levels=0, hours=720),
    Detail(_ANY_DISTANCE_MS, levels=0, hours=720, destinations=False),
)
BY_DAY: Final = 3
BY_MONTH: Final = 4
WITHOUT_DESTINATIONS: Final = 5


@final
class Records:
    def __init__(self) -> None:
        self.totals: dict[Period, list[int]] = {}  # acknowledged, sent, dropped, dead-lettered
        self.intervals: dict[Key, list[Interval]] = {}
        self.drops: dict[str, int] = {}  # the broker's drop counters when the newest of these records was made

    def __bool__(self) -> bool:
        return bool(self.totals or self.intervals)

    def add_totals(self, period: Period, counts: list[int]) -> None:
        known = self.totals.get(period)
        self.totals[period] = counts if known is None else [a + b for a, b in zip(known, counts, strict=True)]

    def add(self, key: Key, first: int, last: int, messages: int = 0) -> None:
        new = Interval(min(first, last), max(first, last), messages)
        known = self.intervals.get(key)
        if known is not None and new.first >= known[-1].first:  # the usual case, which needs no sorting
            known[-1:] = joined([known[-1], new], join_distance(key, JOIN_MS))  # one interval or two
        else:
            self._add(key, [new], JOIN_MS)

    def _add(self, key: Key, intervals: list[Interval], join_ms: int) -> None:
        known = self.intervals.get(key)
        self.intervals[key] = joined([*(known or ()), *intervals], join_distance(key, join_ms))

    def update(self, newer: Records) -> None:
        for period, counts in newer.totals.items():
            self.add_totals(period, counts)
        for key, intervals in newer.intervals.items():
            self._add(key, intervals, JOIN_MS)
        self.drops = newer.drops or self.drops

    def interval_count(self) -> int:
        return sum(map(len, self.intervals.values()))

    def span(self) -> tuple[int, int]:
        """Return the first and the last time that the records refer to."""
        times = list(self._times())
        return min(times, default=0), max(times, default=0)

    def _times(self) -> Iterator[int]:
        for _, hour, hours in self.totals:
            yield from (hour * HOUR_MS, (hour + hours) * HOUR_MS - 1)
        for intervals in self.intervals.values():
            yield from (intervals[0].first, intervals[-1].last)

    def coarser(self, detail: Detail) -> Records:
        """Return these records with less detail. No range becomes narrower."""
        made = Records()
        made.drops = self.drops
        for (id, hour, hours), counts in self.totals.items():
            hours = max(hours, detail.hours)
            made.add_totals((id if detail.destinations else ALL, hour - hour % hours, hours), counts)
        wider: dict[Key, list[Interval]] = {}
        for (id, source, cause, kind), intervals in self.intervals.items():
            if kind in (REQUEUED, CONFIRMED):  # widened, these could cancel other gaps than their own
                if detail.hours == 1:
                    made.intervals[id, source, cause, kind] = intervals
                continue
            wider_id = id if detail.destinations else min(id, ALL)  # INTERRUPTIONS stays
            wider_source = sources.prefix(source, detail.levels)
            if (wider_id, wider_source) != (id, source):
                intervals = [Interval(first, last, messages, merged=1) for first, last, messages, _ in intervals]
            wider_cause = cause if detail.hours == 1 else cause_and_device(cause)[0]
            wider.setdefault((wider_id, wider_source, wider_cause, kind), []).extend(intervals)
        for key, intervals in wider.items():
            made._add(key, intervals, detail.join_ms)
        return made

    def thinned(self, ids: Container[int], levels: int) -> Records:
        """Return these records with less detail for some destinations only."""
        made, selected = Records(), Records()
        made.totals, made.drops = self.totals, self.drops
        for key, intervals in self.intervals.items():
            id, _source, _cause, _kind = key
            if id in ids:
                selected.intervals[key] = intervals
            else:
                made.intervals[key] = intervals
        made.intervals |= selected.coarser(Detail(HOUR_MS, levels, 1)).intervals
        return made

    def stepped(self, step: RecordedStep) -> Records:
        """Return these records with their times corrected for a step of the clock."""
        made = Records()
        made.drops = self.drops
        for (id, hour, hours), counts in self.totals.items():
            is_earlier = step.earlier_first <= (hour + 1) * HOUR_MS <= step.earlier_last
            if hours == 1 and step.first // HOUR_MS <= hour <= step.last // HOUR_MS and not is_earlier:
                middle = (max(hour * HOUR_MS, step.first) + min((hour + 1) * HOUR_MS, step.last)) // 2
                hour = (middle + step.ms) // HOUR_MS
            made.add_totals((id, hour, hours), counts)
        for key, intervals in self.intervals.items():
            moved = [
                Interval(*step.range(first, last), messages, merged) for first, last, messages, merged in intervals
            ]
            made._add(key, moved, JOIN_MS)
        return made

    def encode(self) -> bytes:
        totals = [[*period, *counts] for period, counts in self.totals.items() if any(counts)]
        intervals = [[*key, found] for key, found in sorted(self.intervals.items())]
        return zlib.compress(json.dumps([totals, intervals, self.drops], separators=(",", ":")).encode(), 3)

    @classmethod
    def decode(cls, data: bytes) -> Self:
        """Restore what ``encode`` returned. Raises ValueError."""
        made = cls()
        with reraised((zlib.error, TypeError, LookupError), as_=ValueError):
            totals, intervals, made.drops = json.loads(zlib.decompress(data))
            made.totals = {(id, hour, hours): counts for id, hour, hours, *counts in totals}
            for id, source, cause, kind, found in intervals:
                made.intervals[id, source, cause, kind] = list(map(Interval._make, found))
        return made


class RecordedStep(NamedTuple):
    """A step by ``ms`` of the unsynchronised clock, which had shown the times from ``first`` to ``last``.

    The times from ``earlier_first`` to ``earlier_last`` were recorded before that clock was in use. If it was behind,
    it has shown some of them again.
    """

    ms: int
    first: int
    last: int
    earlier_first: int
    earlier_last: int

    def time(self, utc_ms: int) -> int:
        """Move a time, if this clock has shown it."""
        return utc_ms + self.ms if self.first <= utc_ms <= self.last else utc_ms

    def range(self, first: int, last: int) -> tuple[int, int]:
        """Move a range. It is widened instead if the step is small, or if the range may be from an earlier clock."""
        padded = self.first - JOIN_MS <= first < self.first <= last  # it only seems to begin before this clock
        times = [first + self.ms if padded else self.time(first), self.time(last)]
        if abs(self.ms) <= JOIN_MS:
            times += [first, last]
        elif first <= self.earlier_last and last >= self.earlier_first:
            times += [first, min(last, self.earlier_last)]
        times += [edge + self.ms for edge in (self.first, self.last) if first < edge < last]
        return min(times), max(times)


def key_of_doubles(source: str) -> Key:
    """Return the key for values that may have doubled a row. With its kind, no release takes them for a gap."""
    return INTERRUPTIONS, source, POSSIBLE_DOUBLES, CONFIRMED


def key_of_note(source: str, device: str | None, cause: str) -> Key:
    """A release that knows no devices takes the key for the whole source, and skips what is no interruption."""
    kind = CONFIRMED if cause in (FILLED, RESTATED) else UNCERTAIN
    return INTERRUPTIONS, source, cause if device is None else cause + _OF_DEVICE + device, kind


def cause_and_device(stored_cause: str) -> tuple[str, str | None]:
    cause, separator, device = stored_cause.partition(_OF_DEVICE)
    return cause, device if separator else None


def join_distance(key: Key, join_ms: int) -> int:
    """Keep downtimes and interruptions apart as long as possible: the time between them is known."""
    id, _source, stored_cause, _kind = key
    cause = cause_and_device(stored_cause)[0]
    if cause in (GATEWAY_DOWN, FILLED) and join_ms <= HOUR_MS:
        return 0
    return _MARGINS_MS if id == INTERRUPTIONS and cause in _OF_PRESENCE and join_ms <= JOIN_MS else join_ms


def joined(intervals: list[Interval], join_ms: int) -> list[Interval]:
    """Sort intervals, and join those that are close together. The given ones are not changed."""
    if len(intervals) < 2:
        return intervals
    ordered = sorted(intervals)
    found = ordered[:1]
    for interval in ordered[1:]:
        before = found[-1]
        distance = interval.first - before.last
        if distance <= join_ms:
            merged = 1 if before.merged or interval.merged or distance > JOIN_MS else 0
            last = max(before.last, interval.last)
            found[-1] = Interval(before.first, last, before.messages + interval.messages, merged)
        else:
            found.append(interval)
    return found
