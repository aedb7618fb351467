"""Choose the time of each value, from its source time, its server time and the gateway's clock."""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Final, final

from asyncua import ua

from gateway.common.base.clock_steps import Steps, corrected
from gateway.common.settings.groups.input import FROM_SOURCE
from gateway.common.settings.plc.tag_table import Tag
from gateway.common.util.times import utc_ms
from gateway.connectors.inputs.model import Sample
from gateway.connectors.inputs.opcua.clocks import Clocks, LastTime
from gateway.connectors.inputs.opcua.nodes import ms_of, sample_of
from gateway.values.model import BAD, UNCERTAIN
from gateway.values.times import EARLIEST_MS

_TIES_MS: Final = 10_000  # how far ties can move a time ahead; a longer lead means that the clock was set back
_STEADY_MS: Final = 3_600_000  # an older first value might be refused: this is InfluxDB's shortest retention


@dataclass(slots=True)
class Published:
    """The last value of a tag."""

    sample: Sample
    source_time: int
    is_frozen: bool  # the value has changed, and its source time has not
    received: int  # its own server time
    given: int  # the time that was corrected
    steps: Steps  # that its time has followed
    is_unsure: bool  # of that time

    def marked(self) -> Sample:
        return self.sample._replace(quality=min(self.sample.quality, UNCERTAIN)) if self.is_unsure else self.sample


@final
class Dater:
    """Dates the values of one input. Times are UTC ms: 0 if unset, and before EARLIEST_MS (2023) if a clock was never
    set.

    ``time_from`` is "source", "server" or "gateway". ``complete_to`` is the server's time up to which earlier processes
    of this input have read its values, or 0.
    """

    def __init__(self, time_from: str, clocks: Clocks, frozen_times: Mapping[str, int], complete_to: int = 0) -> None:
        self.last: dict[str, Published] = {}  # by the tag's name
        self.frozen_times = dict(frozen_times)  # for the next process, whose first values have no last ones
        self._time_from, self._clocks, self._complete_to = time_from, clocks, complete_to

    def peek(self, tag: Tag, data: ua.DataValue, server_time: int) -> Published:
        """Date a value without recording it. An exact repeat of the last one returns that very record.

        The time is the first usable one of: its source time, if ``time_from`` asks for that; its own server time; and
        ``server_time``, which is the server's time of the notification or the read.
        """
        source_time, last = ms_of(data.SourceTimestamp), self.last.get(tag.name)
        received = ms_of(data.ServerTimestamp)
        is_frozen = source_time == self.frozen_times.get(tag.name)
        if last is not None and source_time and source_time == last.source_time:
            if _is_same(tag, data, last.sample):
                return last
            is_frozen = True
        if self._time_from == FROM_SOURCE and source_time >= EARLIEST_MS and not is_frozen:
            given, may_tie = source_time, False
            dating = self._clocks.date_source(
                tag.name, given, received or server_time, is_old=not received, is_first=last is None
            )
        elif self._is_usable(received, source_time if is_frozen else 0):
            if last is not None and received == last.received and _is_same(tag, data, last.sample):
                return replace(last, source_time=source_time)
            given = server_time if last is None and self._is_long_before_start(received, server_time) else received
            may_tie = last is not None and received >= last.received  # several can come in one tick of that clock
            dating = self._clocks.date_server(given)
        else:
            given, may_tie = server_time, True  # several values can come in one notification
            dating = self._clocks.date_server(given)
        time, steps, is_unsure = corrected(given, dating.steps), dating.steps, dating.is_unsure
        if last is None and (saved := self._clocks.last_times.get(tag.name)) and saved.given == given:
            time, is_unsure = saved.dated, saved.is_unsure
        elif time < EARLIEST_MS:  # the clock has been set since
            time = utc_ms()
        if last is not None and (may_tie or steps != last.steps) and 0 <= last.sample.time - time < _TIES_MS:
            time, steps = last.sample.time + 1, last.steps  # the errors of two offsets must not change the order
        return Published(sample_of(tag, data, time), source_time, is_frozen, received, given, steps, is_unsure)

    def _is_usable(self, received: int, frozen_time: int) -> bool:
        """Check a value's server time. Some servers just copy the source time, even if that is frozen or unset."""
        return received not in (0, frozen_time) and max(received, received + self._clocks.measured) >= EARLIEST_MS

    def _is_long_before_start(self, received: int, server_time: int) -> bool:
        """Some servers give a steady value the server time of its last change, which a database may no longer keep."""
        start = min(self._complete_to or server_time, server_time)
        return self._time_from != FROM_SOURCE and received < start - _STEADY_MS

    def take(self, tag: Tag, data: ua.DataValue, server_time: int) -> Sample:
        """Date a value that is about to be published."""
        published = self.last[tag.name] = self.peek(tag, data, server_time)
        if published.is_frozen:
            self.frozen_times[tag.name] = published.source_time
        self._clocks.last_times[tag.name] = LastTime(published.given, published.sample.time, published.is_unsure)
        return published.marked()

    def is_unchanged(self, tag: Tag, data: ua.DataValue) -> bool:
        """Tell whether a tag's current value proves that it has had no other since its last published one."""
        last = self.last.get(tag.name)
        if last is None or last.is_frozen or last.sample.quality == BAD:
            return False
        return 0 < last.source_time == ms_of(data.SourceTimestamp) and _is_same(tag, data, last.sample)


def _is_same(tag: Tag, data: ua.DataValue, earlier: Sample) -> bool:
    sample = sample_of(tag, data, earlier.time)
    return (sample.value, sample.quality) == (earlier.value, earlier.quality)
