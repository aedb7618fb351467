"""Read one tag's period from the history. The results are generators, so a caller that stops also ends the reading.

A value holds until it changes or its source goes offline, so a period begins with the last value before it.
"""

import difflib
import json
from collections.abc import Callable, Generator, Iterator, Sequence
from typing import Final, final

from gateway.broker.history.own_times import OwnTimes
from gateway.broker.history.reader import Reading, Selection
from gateway.broker_access import history_flush
from gateway.broker_access.stored_revisions import stored_revisions
from gateway.common.status.history import CAUSES
from gateway.common.util.safe_csv import TimeText, csv_line
from gateway.common.util.times import utc_ms
from gateway.manage.gateway import Gateway
from gateway.manage.trend.samples import TagReader, TrendSample, origin_of
from gateway.manage.trend.thinning import Thinning
from gateway.values.model import GOOD

LOOK_BACK_MS: Final = 60_000  # at first, for the value with which a period begins
LOOK_BACK_FACTOR: Final = 16  # for each further attempt
_WAS_DOWN: Final = "the gateway was not running, so it has only the values that were sent later"
_MESSAGES_PER_STEP: Final = 2000


@final
class Query:
    def __init__(
        self,
        gateway: Gateway,
        topics: Callable[[str], bool],
        series: str,
        tag: str,
        since: int,
        until: int,
        downtimes: Sequence[tuple[int, int]],
        absences: Sequence[tuple[int, int]] = (),
    ) -> None:
        """``downtimes`` are periods in which the gateway was down, and ``absences`` those in which the source was."""
        if warning := history_flush.flush(gateway.ask):  # even an old period may have values that have just arrived
            gateway.warn(warning)
        self._data_dir = gateway.data_dir
        self._revisions = stored_revisions(gateway.data_dir, gateway.settings, gateway.warn)
        rules_of = self._revisions.as_stored()
        self._own_times = OwnTimes(rules_of=rules_of)
        self._reader = TagReader(tag, rules_of)
        self._topics = topics
        self._series = series
        self._tag = tag
        self._since = since
        self._until = until
        self._downtimes = downtimes
        self._absences = absences

    def chart_lines(self) -> Iterator[bytes]:
        # This comes first, so that the reader knows whose tag it is when the node dies in the period.
        earlier = (yield from self._last_before(_json_line({"percent": 0}))) if self._tag else {}
        reading, thinning = self._reading(self._since, self._until), Thinning(self._since, self._until)
        series = self._series
        for count, stored in enumerate(reading):
            for sample in self._reader.samples_in(stored):
                series = series or sample.series
                if sample.series == series and self._since <= sample.time <= self._until:
                    thinning.add(sample)
            if count % _MESSAGES_PER_STEP == 0:
                yield _json_line({"percent": reading.percent})
        before = earlier.get(series) if series else _latest(earlier)
        last = thinning.last or before
        yield _json_line(
            {
                "since": self._since,
                "until": self._until,
                "series": series or (before.series if before else ""),
                "count": thinning.count,
                "texts": thinning.texts,
                "unread": self._reader.unread,
                "last": last and last._asdict(),
                "points": [(point.time, point.value, point.is_good) for point in thinning.points()],
                "before": self._held_point(before),
                "holds_until": min(self._until, utc_ms()),
                "offline": self._offline(last),
                "holes": self._holes(reading),
                "tags": sorted(self._reader.seen),
            }
        )

    def csv_lines(self, time_text: TimeText) -> Iterator[bytes]:
        yield csv_line(("time", "source", "name", "value", "unit", "quality", "note"))
        reading, has_samples = self._reading(self._since, self._until), False
        for stored in reading:
            for sample in self._reader.samples_in(stored):
                if self._since <= sample.time <= self._until:
                    has_samples = True
                    yield self._row(sample, time_text)
        if not has_samples:
            last = _latest((yield from self._last_before(b"")))
            if last is None:
                yield _note(self._why_none())
            else:
                yield self._row(last, time_text, "the last value before the period")
        if self._reader.unread:
            yield _note(f"{self._reader.unread} messages could not be read")
        for first, end, cause in self._holes(reading):
            yield _note(f"the history has a hole until {time_text(end)}: {cause}", time_text(first))

    def _reading(self, since: int, until: int) -> Reading:
        selection = Selection(since, until, self._is_wanted, by_own_time=True, is_quick=True)
        return Reading(self._data_dir, selection, self._own_times)

    def _is_wanted(self, topic: str) -> bool:
        """The topic of a replaced device belongs to the series that it has continued."""
        stored_as = self._revisions.stored_topics(topic)
        is_of_series = not self._series or any(origin_of(stored).concerns(self._series) for stored in stored_as)
        return is_of_series and self._topics(topic)

    def _last_before(self, progress_line: bytes) -> Generator[bytes, None, dict[str, TrendSample]]:
        """Return the last sample before the period, by series. The search widens until it has the whole history."""
        last: dict[str, TrendSample] = {}
        unread_in_period = self._reader.unread
        first, reach_ms = self._since, LOOK_BACK_MS
        while first and not last:
            first, reach_ms = max(self._since - reach_ms, 0), reach_ms * LOOK_BACK_FACTOR
            for count, stored in enumerate(self._reading(first, self._since)):
                for sample in self._reader.samples_in(stored):
                    is_wanted = sample.time < self._since and self._series in ("", sample.series)
                    if is_wanted and sample.time >= last.get(sample.series, sample).time:
                        last[sample.series] = sample
                if count % _MESSAGES_PER_STEP == 0:
                    yield progress_line
        self._reader.unread = unread_in_period
        return last

    def _held_point(self, before: TrendSample | None) -> tuple[int, float | None, bool] | None:
        """Return the point with which the line begins, if a value from before the period still holds."""
        if before is None or isinstance(before.value, str):
            return None
        if before.value is None:
            return self._since, None, False
        if any(before.time <= first <= self._since < end for first, end in self._absences):
            return None
        return self._since, float(before.value), before.quality == GOOD

    def _offline(self, last: TrendSample | None) -> list[tuple[int, int]]:
        """An absence that still lasts begins after the last value, also if the device's clock is a little ahead."""
        newest = last.time if last else 0
        periods = [(max(first, newest) if end >= self._until else first, end) for first, end in self._absences]
        return [period for period in periods if period[1] > self._since]

    def _holes(self, reading: Reading) -> list[tuple[int, int, str]]:
        holes = [(hole.first, hole.last, CAUSES.get(hole.cause, hole.cause)) for hole in reading.missing()]
        holes += [(first, last, _WAS_DOWN) for first, last in self._downtimes]
        return sorted(holes)

    def _row(self, sample: TrendSample, time_text: TimeText, note: str = "") -> bytes:
        time = time_text(sample.time)
        return csv_line((time, sample.series, self._tag, sample.value, sample.unit, sample.quality, note))

    def _why_none(self) -> str:
        names = difflib.get_close_matches(self._tag, {name for _, name in self._reader.seen}, n=10, cutoff=0)
        if not names:
            return "the history has no values of this source in the period"
        return f"no values of this tag; the source has {', '.join(names)}"


def _latest(by_series: dict[str, TrendSample]) -> TrendSample | None:
    return max(by_series.values(), key=lambda sample: sample.time, default=None)


def _note(text: str, time: str = "") -> bytes:
    return csv_line((time, "", "", "", "", "", text))


def _json_line(content: object) -> bytes:
    return json.dumps(content).encode() + b"\n"
