"""Account for the values that a subscription was to bring. Times are monotonic ms.

A server sends only changes. So a tag delivers a good value in each interval in which the server samples it and its last
value is good. Failing tags, outages and overflows have their own problems and gaps, and are not counted here.
"""

from collections.abc import Iterable
from typing import final

from gateway.common.settings.groups.input import InputRow
from gateway.connectors.inputs import causes
from gateway.connectors.inputs.delivery import DeliveryMeter
from gateway.connectors.inputs.model import Sample
from gateway.connectors.inputs.opcua.items import Item
from gateway.values.model import BAD, UNCERTAIN


@final
class SubscriptionAccount:
    def __init__(self, row: InputRow, meter: DeliveryMeter) -> None:
        self._meter, self._tags = meter, len(row.tags)
        self._sampling_ms = row.interval if row.sampling is None else row.sampling
        self._interval_ms = self._sampling_ms or row.interval
        self._not_good: dict[str, int] = {}  # the last quality, by tag
        self._slow: dict[str, int] = {}  # the granted sampling interval, by tag, where it is longer than ordered
        self._counted_to = 0

    def resume(self, now: int) -> None:
        self._counted_to = now
        self._meter.resume()

    def note_grants(self, items: Iterable[Item]) -> None:
        slow = (item for item in items if 0 < self._sampling_ms < item.grant.sampling_ms)
        self._slow = {tag.name: item.grant.sampling_ms for item in slow for tag in item.tags}

    def note_samples(self, samples: Iterable[Sample]) -> None:
        for sample in samples:
            # An array is also uncertain if an element is NaN, which only means that the machine has no value there.
            if sample.quality == BAD or (sample.quality == UNCERTAIN and not _has_holes(sample.value)):
                self._not_good[sample.name] = sample.quality
            elif self._not_good:
                self._not_good.pop(sample.name, None)

    def add_round(self, now: int) -> None:
        """Count the time up to an answer of the server."""
        intervals, self._counted_to = (now - self._counted_to) / self._interval_ms, now
        uncertain = [name for name, quality in self._not_good.items() if quality == UNCERTAIN]
        slow = [granted_ms for name, granted_ms in self._slow.items() if name not in self._not_good]
        unsampled = sum(1 - self._sampling_ms / granted_ms for granted_ms in slow)
        lost = {}
        if uncertain:
            lost[causes.uncertain_values(uncertain[0])] = intervals * len(uncertain)
        if slow:
            lost[causes.slow_sampling(max(slow))] = intervals * unsampled
        self._meter.add_round(now, intervals * (self._tags - len(self._not_good) - unsampled), lost)


def _has_holes(value: object) -> bool:
    return isinstance(value, list) and None in value
