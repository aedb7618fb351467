"""The last hour of a few tags, for the small charts of a machine's page. The history is read once for all of them."""

from collections.abc import Callable, Sequence
from typing import Final, TypedDict

from gateway.broker.history.own_times import OwnTimes
from gateway.broker.history.reader import Reading, Selection
from gateway.broker_access import history_flush
from gateway.broker_access.stored_revisions import stored_revisions
from gateway.common.base.source_tags import SPARKPLUG
from gateway.common.util.times import utc_ms
from gateway.manage.gateway import Gateway
from gateway.manage.trend.samples import TagReader, TrendSample, origin_of
from gateway.values.model import GOOD

HOUR_MS: Final = 3_600_000
STEP_MS: Final = 15_000  # each step keeps its lowest, its highest and its last value
_FLUSH_S: Final = 1.0
# About 16,000 messages of all machines. Once the queue has displaced the history, the charts are shorter.
_LOGGED_BYTES_MAX: Final = 8 << 20


class TagTrend(TypedDict):
    series: str
    tag: str
    points: list[tuple[int, float]]  # the good values, by time


def last_hour(gateway: Gateway, is_readable: Callable[[str], bool], tags: Sequence[tuple[str, str]]) -> list[TagTrend]:
    """``tags`` are series and names. ``is_readable`` tells whether the caller may read a topic."""
    history_flush.flush(gateway.ask, _FLUSH_S)
    revisions = stored_revisions(gateway.data_dir, gateway.settings, gateway.warn)
    rules_of = revisions.as_stored()
    wanted_series = {series for series, _ in tags}

    def is_wanted(topic: str) -> bool:
        is_of_series = any(origin_of(stored).series in wanted_series for stored in revisions.stored_topics(topic))
        return is_of_series and is_readable(topic)

    until = utc_ms()
    readers = {name: TagReader(name, rules_of) for _, name in tags}
    steps: dict[tuple[str, str], dict[int, list[tuple[int, float]]]] = {tag: {} for tag in tags}
    # A series is a topic, or the GROUP/NODE of a Sparkplug node.
    sparkplug_groups = {f"{SPARKPLUG}{series.partition('/')[0]}/#" for series in wanted_series}
    beginnings = revisions.beginnings_of(wanted_series | sparkplug_groups)
    selection = Selection(
        until - HOUR_MS,
        until,
        is_wanted,
        by_own_time=True,
        beginnings=beginnings,
        is_quick=True,
        logged_bytes_max=_LOGGED_BYTES_MAX,
    )
    for stored in Reading(gateway.data_dir, selection, OwnTimes(rules_of=rules_of)):
        for name, reader in readers.items():
            for sample in reader.samples_in(stored):
                if (sample.series, name) in steps and until - HOUR_MS <= sample.time <= until:
                    _add(steps[sample.series, name], sample)
    return [
        {"series": series, "tag": name, "points": sorted({point for kept in own.values() for point in kept})}
        for (series, name), own in steps.items()
    ]


def _add(steps: dict[int, list[tuple[int, float]]], sample: TrendSample) -> None:
    is_number = isinstance(sample.value, int | float) and abs(sample.value) < 1e300  # not NaN, which JSON lacks
    if sample.value is None or not is_number or sample.quality != GOOD:
        return
    points = [*steps.get(sample.time // STEP_MS, ()), (sample.time, float(sample.value))]
    lowest, highest = min(points, key=lambda point: point[1]), max(points, key=lambda point: point[1])
    steps[sample.time // STEP_MS] = [lowest, highest, max(points)]
