"""Find out when a message's readings were taken, if its own time cannot simply be believed.

That concerns a time without a zone, a date in a field such as "created_at", a clock that is ahead, and an uptime.
A past time with a zone is believed. ``clocks`` learns how a device's clock relates to the gateway's.
"""

from typing import Final, final

from gateway.common.base.hints import Hints
from gateway.common.base.stamp import DAY_MS
from gateway.common.base.value_options import DEFAULTS
from gateway.values.model import Result
from gateway.values.times import FUTURE_MS, PAST_MS, Clock
from gateway.values.watch.clocks import TOLERANCE_MS, DeviceClock
from gateway.values.watch.memory import NO_ROOM, Memory
from gateway.values.watch.view import View

_CLOCKS_MAX: Final = 256  # of one topic
_AGREES_MS: Final = 5000  # a live device that is so near confirms the gateway's clock
_EVENT_MS: Final = 10_000  # a date field that stands for so long is the date of an event
_STRAYS_MAX: Final = 2  # likewise one that jumps about
_UPTIME_SAVED_MS: Final = DAY_MS // 4


@final
class Dating:
    def __init__(self) -> None:
        self.site_offset: int = 0  # of the gateway's time zone, in ms
        self._is_confirmed: bool = False  # some live device agrees with the gateway's clock

    def follow(self, memory: Memory, view: View, hints: Hints, arrived: int, is_synchronised: bool) -> None:
        result = view.reading.result
        time = view.newest_time
        if result.uptime and not time:
            _note_uptime(memory, result.uptime)
        if time and time not in result.unplaced_times:
            self._follow_zoned(memory, view, hints, arrived, is_synchronised)
        elif len(result.unplaced_times) > 0:
            self._follow_unplaced(memory, view, hints, arrived)
        elif not memory.ignores_date_fields:
            self._follow_date_field(memory, view, hints, arrived)

    def _follow_zoned(self, memory: Memory, view: View, hints: Hints, arrived: int, is_synchronised: bool) -> None:
        time = view.newest_time
        if memory.uptime and 0 <= time // 1000 - memory.uptime < DAY_MS:  # its ms pass through the dates in seconds
            _note_uptime(memory, time // 1000)
            hints.late = 0
            return
        ahead = time - arrived
        clock = _clock_of(memory, view, False)
        clock.see(time, arrived)
        if abs(ahead) <= TOLERANCE_MS and not clock.is_backlog():  # that of a clock which is ahead passes the present
            clock.offset = 0
        if clock.is_steady and abs(ahead) <= _AGREES_MS:
            self._is_confirmed = True
        is_ahead = max(ahead, clock.offset or 0) > TOLERANCE_MS
        was_ahead = (clock.saved_offset or 0) > TOLERANCE_MS  # also before any device has confirmed this run's clock
        clock.is_ahead_unconfirmed = is_ahead and not (is_synchronised or self._is_confirmed or was_ahead)
        if clock.is_ahead_unconfirmed:
            return
        if is_ahead:
            _date_by(clock, hints)
        if is_ahead or was_ahead:
            memory.is_unsaved = memory.is_unsaved or clock.is_unsaved()

    def _follow_unplaced(self, memory: Memory, view: View, hints: Hints, arrived: int) -> None:
        """Without a hint, the reader gives these values the arrival time."""
        times = view.reading.result.unplaced_times
        time = max(times)
        is_unset = not -PAST_MS <= time - arrived <= FUTURE_MS  # as after a boot
        clock = self._seen_clock(memory, view, time, arrived, is_unset)
        late = clock.lateness()
        is_presumably_live = late == 0 or (late is None and is_unset and not clock.is_backlog())
        if not is_presumably_live:
            _date_by(clock, hints)
        elif len(times) > 1:
            hints.late = 0

    def _follow_date_field(self, memory: Memory, view: View, hints: Hints, arrived: int) -> None:
        time = _time_in_date_field(memory, view, arrived)
        if not time:
            return
        clock = self._seen_clock(memory, view, time, arrived, False)
        late = clock.lateness()
        if clock.stood_ms > _EVENT_MS or clock.strays > _STRAYS_MAX:
            memory.ignores_date_fields = memory.is_unsaved = True
        elif late or (late is None and clock.is_backlog()):
            _date_by(clock, hints)

    def _seen_clock(self, memory: Memory, view: View, time: int, arrived: int, is_unset: bool) -> DeviceClock:
        """A first time that fits UTC, the site's zone or another clock of the topic gives the offset."""
        clock = _clock_of(memory, view, is_unset)
        if clock.offset is None and not clock.is_backlog():
            for offset in [0, self.site_offset, *[other.offset for other in memory.clocks.values()]]:
                if offset is not None and abs(time - arrived - offset) <= TOLERANCE_MS:
                    clock.offset = offset
                    break
        had_stood = clock.has_stood
        clock.see(time, arrived)
        memory.is_unsaved = memory.is_unsaved or clock.is_unsaved() or (clock.has_stood and not had_stood)
        return clock


def _date_by(clock: DeviceClock, hints: Hints) -> None:
    late = clock.lateness()
    if late is None or late < 0:
        hints.late, hints.is_time_unsure = 0, True
    else:
        hints.late = late
        hints.is_time_unsure = late > TOLERANCE_MS and not clock.is_backlog()


def _clock_of(memory: Memory, view: View, is_unset: bool) -> DeviceClock:
    """The first level of the names may be a device, so each has a clock. One that is not set counts as another."""
    name = view.first_name
    key = name[: name.find("/") + 1]
    if is_unset:
        key += "?"
    clock = memory.clocks.get(key)
    if clock is None:
        has_room = len(memory.clocks) < _CLOCKS_MAX and memory.room != NO_ROOM
        clock = memory.clocks.setdefault(key if has_room else "", DeviceClock())
    return clock


def _note_uptime(memory: Memory, uptime: int) -> None:
    memory.uptime = uptime
    if abs(uptime - memory.saved_uptime) > _UPTIME_SAVED_MS:
        memory.is_unsaved = True


def _time_in_date_field(memory: Memory, view: View, arrived: int) -> int:
    """Return 0 if the message has no such date. The topic keeps the first field that has had one."""
    for value in view.notable:
        series = memory.series.get(value.name)
        if series is not None and series.traits.may_date and memory.date_field in ("", value.address()):
            clock = Clock(arrived, True, DEFAULTS, Result())
            clock.takes_unplaced = True
            time = clock.instant(value.value)
            if time > 0:
                memory.date_field = value.address()
                return time
    return 0
