"""Compare the values that devices published with those that the demo's own subscriber, the collector, received."""

from dataclasses import dataclass, field
from typing import Final, final

PLAIN: Final = "plain MQTT"
SPARKPLUG: Final = "Sparkplug"
ARRIVAL_TOLERANCE_MS: Final = 500  # between the demo's reading of the clock and the gateway's

type Key = tuple[str, int]  # a device, and the number of its value


@final
@dataclass(frozen=True, slots=True)
class Counts:
    """The result for one kind of device. ``lost`` are acknowledged values that were not collected."""

    published: int
    acknowledged: int
    collected: int
    lost: int
    duplicates: int
    out_of_order: int
    wrong_time: int
    never_published: int

    @property
    def passed(self) -> bool:
        """Tell whether the guarantee held. It permits duplicates."""
        return self.acknowledged > 0 and not (self.lost or self.out_of_order or self.wrong_time or self.never_published)


@final
@dataclass(slots=True)
class Tally:
    """Every value of one kind of device. Times are UTC in ms.

    A Sparkplug value must keep its device's time. A plain one gets its arrival time, which must lie between the
    publish and its acknowledgement.
    """

    has_own_time: bool  # true for Sparkplug
    is_open: bool = True  # a closed tally records nothing, so that it cannot grow for ever
    published: dict[Key, int] = field(default_factory=dict)
    acknowledged: dict[Key, int] = field(default_factory=dict)
    deliveries: list[tuple[Key, int | None]] = field(default_factory=list)

    def publish(self, key: Key, now: int) -> None:
        if self.is_open:
            self.published[key] = now

    def acknowledge(self, key: Key, now: int) -> None:
        if self.is_open:
            self.acknowledged[key] = now

    def collect(self, key: Key, time: int | None) -> None:
        if self.is_open:
            self.deliveries.append((key, time))

    def counts(self) -> Counts:
        first: dict[Key, int | None] = {}
        latest: dict[str, int] = {}
        out_of_order = 0
        for key, time in self.deliveries:
            if key not in first:
                first[key] = time
                device, number = key
                out_of_order += number < latest.get(device, 0)
                latest[device] = max(number, latest.get(device, 0))
        return Counts(
            published=len(self.published),
            acknowledged=len(self.acknowledged),
            collected=len(first),
            lost=len(self.acknowledged.keys() - first.keys()),
            duplicates=len(self.deliveries) - len(first),
            out_of_order=out_of_order,
            wrong_time=sum(not self._is_on_time(key, time) for key, time in first.items() if key in self.published),
            never_published=len(first.keys() - self.published.keys()),
        )

    def _is_on_time(self, key: Key, time: int | None) -> bool:
        if self.has_own_time or time is None:
            return time == self.published[key]
        latest = self.acknowledged.get(key, time)
        return self.published[key] - ARRIVAL_TOLERANCE_MS <= time <= latest + ARRIVAL_TOLERANCE_MS
