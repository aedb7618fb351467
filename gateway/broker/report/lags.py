"""Find the times that the values of a gap may have, if they are dated long before their arrival.

A lost message often cannot be read any more, so its source's lags of that hour stand for it. Lags are
recorded as intervals that cover both the arrivals and the values' times, so that a report on either finds them.
``features/conversion/lags.py`` defines a lag.
"""

from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple, final

from gateway.broker.core.model.outcomes import CONFIRMED, HOUR_MS, JOIN_MS
from gateway.broker.machines import sources
from gateway.broker.report.records import INTERRUPTIONS, Gap, Interval, Key, Records, joined
from gateway.common.base.acl import covers
from gateway.common.status.report import CRASH, GATEWAY_DOWN, MISDATED
from gateway.common.util.filter_index import FilterIndex

# The causes of the intervals. Each is followed by the lag's ms.
_OF_HOUR: Final = "lag "
_FROM_ARRIVAL: Final = "behind "  # only in the records of 0.10.0, whose interruptions have times of arrival


class Measured(NamedTuple):
    """The values of a source that are dated from ``first`` to ``last``, in UTC ms."""

    source: str
    first: int
    last: int


def record_lag(records: Records, source: str, lag_ms: int, arrived: int) -> None:
    """With this id and kind, no release takes the intervals for gaps."""
    hour_start = arrived - arrived % HOUR_MS
    key = (INTERRUPTIONS, source, f"{_OF_HOUR}{lag_ms}", CONFIRMED)
    records.add(key, hour_start - lag_ms, hour_start + HOUR_MS - 1)


@final
class RecordedLags:
    def __init__(self, intervals: Mapping[Key, list[Interval]]) -> None:
        self._of_hour = _Lags(intervals, _OF_HOUR)
        self._from_arrival = _Lags(intervals, _FROM_ARRIVAL)

    def measured(self, gap: Gap) -> list[Measured]:
        """Return one period for each source that had a lag during a gap."""
        # For the first, the gateway's clock was off. The others come with interruptions in the values' own time.
        if gap.cause in (MISDATED, GATEWAY_DOWN, CRASH):
            return []
        if gap.id == INTERRUPTIONS:
            return self._of_interruption(gap)
        periods: dict[str, Measured] = {}
        for one in self._of_hour.parts(gap):
            known = periods.get(one.source, one)
            periods[one.source] = Measured(one.source, min(known.first, one.first), max(known.last, one.last))
        return sorted(periods.values())

    def _of_interruption(self, gap: Gap) -> list[Measured]:
        """A source's least lag at the beginning is that of its clock. The greater ones come from old values."""
        firsts: dict[str, int] = {}
        for source, first, _last in self._from_arrival.parts(gap._replace(last=gap.first)):
            firsts[source] = max(first, firsts.get(source, first))
        return sorted(Measured(source, first, gap.last) for source, first in firsts.items() if first < gap.first)


@final
class _Lags:
    """The recorded intervals whose cause has a prefix, by source."""

    def __init__(self, intervals: Mapping[Key, list[Interval]], prefix: str) -> None:
        self._by_source = FilterIndex[tuple[str, int, list[Interval]]]()
        self._is_empty = True
        for (_id, source, cause, _kind), found in intervals.items():
            if cause.startswith(prefix):
                self._by_source.add(source, (source, int(cause.removeprefix(prefix)), joined(found, JOIN_MS)))
                self._is_empty = False

    def parts(self, gap: Gap) -> Iterator[Measured]:
        if self._is_empty:
            return
        for source, lag_ms, intervals in self._by_source.overlapping(gap.source):
            narrower = gap.source if source == sources.ANY or covers(source, gap.source) else source
            for interval in intervals:
                first, last = max(gap.first, interval.first + lag_ms), min(gap.last, interval.last)  # of the arrivals
                if first <= last:
                    yield Measured(narrower, first - lag_ms, last)
