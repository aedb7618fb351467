"""Reduce any number of samples, in any order, to those that a chart needs. No peak and no bad period disappears."""

from dataclasses import dataclass
from typing import Final, NamedTuple, final

from gateway.manage.trend.samples import TrendSample
from gateway.values.model import GOOD

COLUMNS: Final = 1200  # about one for each pixel
type _Numbered = tuple[int, TrendSample]  # with its order of arrival; making a Point of every sample would be slower


class Point(NamedTuple):
    time: int
    order: int  # of arrival
    value: float | None
    is_good: bool


@dataclass(slots=True)
class _Column:
    last: _Numbered
    last_time: int
    lowest: _Numbered | None = None
    highest: _Numbered | None = None
    bad: _Numbered | None = None
    low: float = float("inf")
    high: float = float("-inf")


@final
class Thinning:
    def __init__(self, since: int, until: int) -> None:
        self.count = 0
        self.texts = 0  # samples that cannot be drawn
        self.last: TrendSample | None = None
        self._since = since
        self._duration = until - since + 1
        self._columns: dict[int, _Column] = {}

    def add(self, sample: TrendSample) -> None:
        """The sample must lie in the period."""
        self.count += 1
        if self.last is None or sample.time >= self.last.time:
            self.last = sample
        if isinstance(sample.value, str):
            self.texts += 1
            return
        numbered = (self.count, sample)
        index = (sample.time - self._since) * COLUMNS // self._duration
        column = self._columns.get(index)
        if column is None:
            column = self._columns[index] = _Column(numbered, sample.time)
        elif sample.time >= column.last_time:
            column.last, column.last_time = numbered, sample.time
        value = sample.value
        if value is None or sample.quality != GOOD:
            column.bad = column.bad or numbered
            return
        if value < column.low:
            column.low, column.lowest = value, numbered
        if value > column.high:
            column.high, column.highest = value, numbered

    def points(self) -> list[Point]:
        kept: set[_Numbered] = set()
        for column in self._columns.values():
            kept.update(filter(None, (column.lowest, column.highest, column.bad, column.last)))
        return sorted(_point_of(sample, order) for order, sample in kept)


def _point_of(sample: TrendSample, order: int) -> Point:
    if sample.value is None:
        return Point(sample.time, order, None, is_good=False)
    return Point(sample.time, order, float(sample.value), sample.quality == GOOD)
