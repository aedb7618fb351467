"""Find the times that the values of a gap or an interruption may have, if they are dated long before their arrival.

A lost message often cannot be read any more, so its source's lags of that hour stand for it. They are recorded as
intervals that cover both the arrivals and the values' times, so that a report on either finds them.
``features/conversion/lags.py`` defines a lag.
"""

from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple, final

from gateway.broker.core.model.outcomes import CONFIRMED, HOUR_MS, JOIN_MS
from gateway.broker.machines import sources
from gateway.broker.report.records import INTERRUPTIONS, Gap, Interval, Key, Records, joined
from gateway.common.base.acl import covers
from gateway.common.status.report import MISDATED
from gateway.common.util.filter_index import FilterIndex

_CAUSE: Final = "lag "  # and its ms


class Measured(NamedTuple):
    """The values of a source that are dated from ``first`` to ``last``, in UTC ms."""

    source: str
    first: int
    last: int


def record_lag(records: Records, source: str, lag_ms: int, hour: int) -> None:
    """With this id and kind, no release takes the interval for a gap."""
    key = (INTERRUPTIONS, source, f"{_CAUSE}{lag_ms}", CONFIRMED)
    records.add(key, hour * HOUR_MS - lag_ms, (hour + 1) * HOUR_MS - 1)


@final
class RecordedLags:
    def __init__(self, intervals: Mapping[Key, list[Interval]]) -> None:
        self._by_source = FilterIndex[tuple[str, int, list[Interval]]]()
        self._is_empty = True
        for (_id, source, cause, _kind), found in intervals.items():
            if cause.startswith(_CAUSE):
                self._by_source.add(source, (source, int(cause.removeprefix(_CAUSE)), joined(found, JOIN_MS)))
                self._is_empty = False

    def measured(self, gap: Gap) -> list[Measured]:
        """Return one period for each source that had a lag during a gap."""
        if self._is_empty or gap.cause == MISDATED:  # there, the gateway's clock was off
            return []
        if gap.id == INTERRUPTIONS:
            return self._of_interruption(gap)
        periods: dict[str, Measured] = {}
        for one in self._parts(gap):
            known = periods.get(one.source, one)
            periods[one.source] = Measured(one.source, min(known.first, one.first), max(known.last, one.last))
        return sorted(periods.values())

    def _of_interruption(self, gap: Gap) -> list[Measured]:
        """Only a source's least lag at the beginning counts, since the greater ones come from its buffer afterwards."""
        firsts: dict[str, int] = {}
        for source, first, _last in self._parts(gap._replace(last=gap.first)):
            firsts[source] = max(first, firsts.get(source, first))
        return sorted(Measured(source, first, gap.last) for source, first in firsts.items())

    def _parts(self, gap: Gap) -> Iterator[Measured]:
        for source, lag_ms, intervals in self._by_source.overlapping(gap.source):
            narrower = gap.source if source == sources.ANY or covers(source, gap.source) else source
            for interval in intervals:
                first, last = max(gap.first, interval.first + lag_ms), min(gap.last, interval.last)  # of the arrivals
                if first <= last:
                    yield Measured(narrower, first - lag_ms, last)
