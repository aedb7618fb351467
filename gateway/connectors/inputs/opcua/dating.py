"""Choose the time of each value, from its source time, its server time and the gateway's clock."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final, final

from asyncua import ua

from gateway.common.settings.groups.input import FROM_GATEWAY, FROM_SOURCE
from gateway.common.settings.plc.tag_table import Tag
from gateway.common.util.times import utc_ms
from gateway.connectors.inputs.model import Sample
from gateway.connectors.inputs.opcua.nodes import ms_of, sample_of
from gateway.values.model import BAD
from gateway.values.times import EARLIEST_MS

# A smaller change of the clocks' offset is ignored, so that a value that arrives twice gets the same time twice.
_OFFSET_STEP_MS: Final = 1000
_TIES_MS: Final = 10_000  # how far ties can move a time ahead; a longer lead means that the clock was set back
_STEADY_MS: Final = 3_600_000  # an older first value might be refused: this is InfluxDB's shortest retention


@dataclass(slots=True)
class Published:
    """The last value of a tag."""

    sample: Sample
    source_time: int
    is_frozen: bool  # the value has changed, and its source time has not
    received: int  # its own server time


@final
class Dater:
    """Dates the values of one input. Times are UTC ms: 0 if unset, and before EARLIEST_MS (2023) if a clock was never
    set.

    ``time_from`` is "source", "server" or "gateway". ``complete_to`` is the server's time up to which earlier processes
    of this input have read its values, or 0.
    """

    def __init__(
        self, time_from: str, clock_offset: int, frozen_times: Mapping[str, int], complete_to: int = 0
    ) -> None:
        self.last: dict[str, Published] = {}  # by the tag's name
        self.frozen_times = dict(frozen_times)  # for the next process, whose first values have no last ones
        self._time_from = time_from
        self._clock_offset = clock_offset
        self._complete_to = complete_to

    def follow(self, clock_offset: int) -> None:
        """Take the gateway's time minus the server's."""
        if abs(clock_offset - self._clock_offset) > _OFFSET_STEP_MS:
            self._clock_offset = clock_offset

    def from_server(self, server_time: int) -> int:
        """Return the time of a value that the server has dated. A clock that was never set is corrected."""
        if self._time_from != FROM_GATEWAY and server_time >= EARLIEST_MS:
            return server_time
        corrected = server_time + self._clock_offset
        return corrected if corrected >= EARLIEST_MS else utc_ms()  # the clock has been set since

    def now(self) -> int:
        return self.from_server(utc_ms() - self._clock_offset)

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
            time = source_time
        elif self._is_usable(received, source_time if is_frozen else 0):
            is_steady = last is None and self._is_long_before_start(received, server_time)
            time = self.from_server(server_time if is_steady else received)
            if last is not None and received == last.received and _is_same(tag, data, last.sample):
                time = last.sample.time
            elif last is not None and received >= last.received:  # several values can come in one tick of that clock
                time = _after(last, time)
        else:
            time = self.from_server(server_time)
            if last is not None:  # several values can come in one notification
                time = _after(last, time)
        return Published(sample_of(tag, data, time), source_time, is_frozen, received)

    def _is_usable(self, received: int, frozen_time: int) -> bool:
        """Check a value's server time. Some servers just copy the source time, even if that is frozen or unset."""
        return received not in (0, frozen_time) and max(received, received + self._clock_offset) >= EARLIEST_MS

    def _is_long_before_start(self, received: int, server_time: int) -> bool:
        """Some servers give a steady value the server time of its last change, which a database may no longer keep."""
        start = min(self._complete_to or server_time, server_time)
        return self._time_from != FROM_SOURCE and received < start - _STEADY_MS

    def take(self, tag: Tag, data: ua.DataValue, server_time: int) -> Sample:
        """Date a value that is about to be published."""
        published = self.last[tag.name] = self.peek(tag, data, server_time)
        if published.is_frozen:
            self.frozen_times[tag.name] = published.source_time
        return published.sample

    def is_unchanged(self, tag: Tag, data: ua.DataValue) -> bool:
        """Tell whether a tag's current value proves that it has had no other since its last published one."""
        last = self.last.get(tag.name)
        if last is None or last.is_frozen or last.sample.quality == BAD:
            return False
        return self.peek(tag, data, 0) is last


def _after(last: Published, time: int) -> int:
    """Move a time behind that of the tag's last value, unless the clock was set back."""
    return last.sample.time + 1 if 0 <= last.sample.time - time < _TIES_MS else time


def _is_same(tag: Tag, data: ua.DataValue, earlier: Sample) -> bool:
    sample = sample_of(tag, data, earlier.time)
    return (sample.value, sample.quality) == (earlier.value, earlier.quality)
