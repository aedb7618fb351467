"""Find the clock that dates a plain message, and turn its verdict into hints. values/clocks has the rule.

A time with a zone is corrected by its clock's steps. A time without one, a date in a field such as "created_at", and
the time of a clock that was never set mean something only beside the arrivals, so they are *relative*.
"""

from typing import Final, final

from gateway.common.base.clock_steps import corrected
from gateway.common.base.hints import Hints
from gateway.common.base.stamp import DAY_MS
from gateway.common.base.value_options import DEFAULTS
from gateway.values.clocks.device_clock import Dating, DeviceClock
from gateway.values.clocks.offsets import FEW_MS, Offsets, is_device_at_fault
from gateway.values.hinted import follows_clock
from gateway.values.model import Result
from gateway.values.times import FUTURE_MS, PAST_MS, Clock
from gateway.values.watch.arrival import Arrival
from gateway.values.watch.memory import NO_ROOM, Memory, traits_of
from gateway.values.watch.view import View

_CLOCKS_MAX: Final = 256  # of one topic
_ZONE_FIT_MS: Final = 60_000  # by which a clock may differ from the time of its zone
_EVENT_MS: Final = 10_000  # a date field that stands for so long is the date of an event
_STRAYS_MAX: Final = 2  # likewise one that jumps about
_UPTIME_SAVED_MS: Final = DAY_MS // 4


@final
class TopicDating:
    def __init__(self) -> None:
        self.site_offset: int = 0  # of the gateway's time zone, in ms
        self._has_witness: bool = False

    def follow(self, memory: Memory, view: View, arrival: Arrival, hints: Hints) -> None:
        result = view.reading.result
        time = view.newest_time
        if result.uptime and not time:
            _note_uptime(memory, result.uptime)
        if time and time not in result.unplaced_times:
            self._follow_zoned(memory, view, arrival, hints)
        elif arrival.awaits_clock or not follows_clock(arrival.options):
            return
        elif len(result.unplaced_times) > 0:
            self._follow_unplaced(memory, view, arrival, hints)
        elif not memory.ignores_date_fields:
            self._follow_date_field(memory, view, hints, arrival.arrived)

    def note_witness(self, clock: DeviceClock) -> None:
        if abs(clock.pace.least_lag) <= FEW_MS and clock.pace.keeps_pace():
            self._has_witness = True

    def take_witness(self) -> bool:
        """Tell whether a live device has agreed with the gateway's clock since the last call."""
        has_witness, self._has_witness = self._has_witness, False
        return has_witness

    def _follow_zoned(self, memory: Memory, view: View, arrival: Arrival, hints: Hints) -> None:
        time, arrived, options = view.newest_time, arrival.arrived, arrival.options
        if memory.uptime and 0 <= time // 1000 - memory.uptime < DAY_MS:  # its ms pass through the dates in seconds
            _note_uptime(memory, time // 1000)
            hints.late = 0
            return
        may_be_forecast = options.time_field != "" and time - arrived > FEW_MS
        if options.own_times or may_be_forecast or view.reading.result.has_relative_times:
            return
        clock = _clock_of(memory, view, hints, False)
        if clock.is_relative and clock.offsets.offset > 0:  # 0.10.0 has stored each steady delay as an offset
            clock.offsets = Offsets()
        clock.is_relative = False
        if not clock.offsets.is_measured:
            _take_known_offset(memory, clock, arrived - time, arrived)
        if arrival.is_retransmitted or arrival.awaits_clock:
            dating = clock.date_old(time, arrived)
        else:
            may_correct = arrival.is_confirmed or is_device_at_fault(arrived - time, arrival.witness_error_ms)
            dating = clock.date_new(time, arrived, may_correct)
            if clock.may_be_frozen(arrived) and _has_changed(memory, view, arrival):
                dating = clock.date_frozen(arrived)
            self.note_witness(clock)
        hints.clock_steps, hints.is_time_unsure = dating.steps, dating.is_unsure
        memory.note_clock(clock)

    def _follow_unplaced(self, memory: Memory, view: View, arrival: Arrival, hints: Hints) -> None:
        """Without a hint, the reader gives these values the arrival time."""
        times, arrived = view.reading.result.unplaced_times, arrival.arrived
        time = max(times)
        is_unset = not -PAST_MS <= time - arrived <= FUTURE_MS  # as after a boot
        clock = self._relative_clock(memory, view, hints, arrived - time, arrived, is_unset)
        dating = clock.date_new(time, arrived, True)
        if clock.stands() and arrival.payload != memory.last_payload:
            memory.is_unsaved = memory.is_unsaved or not clock.shows_blocks
            clock.shows_blocks = True
        is_presumably_live = clock.shows_blocks or (is_unset and not clock.offsets.is_measured)
        is_live = abs(arrived - corrected(time, dating.steps)) <= FEW_MS and not dating.is_unsure
        if is_presumably_live and not clock.pace.is_backlog():
            hints.late = 0 if len(times) > 1 else None
        elif not clock.offsets.is_measured:
            hints.late, hints.is_time_unsure = 0, True
        elif is_live and arrival.is_confirmed:  # otherwise its times must move when the gateway's clock is set
            hints.clock_steps, hints.is_clock_relative = dating.steps, True
        elif not _date_late(clock, dating, time, arrived, hints) and len(times) > 1:
            hints.late = 0
        memory.note_clock(clock)

    def _follow_date_field(self, memory: Memory, view: View, hints: Hints, arrived: int) -> None:
        time = _time_in_date_field(memory, view, arrived)
        if not time:
            return
        clock = self._relative_clock(memory, view, hints, arrived - time, arrived, False)
        dating = clock.date_new(time, arrived, True)
        if clock.pace.stood_ms > _EVENT_MS or clock.pace.strays > _STRAYS_MAX:
            memory.ignores_date_fields = memory.is_unsaved = True
        elif clock.offsets.is_measured and not clock.stands():
            _date_late(clock, dating, time, arrived, hints)
        elif clock.pace.is_backlog():
            hints.late, hints.is_time_unsure = 0, True
        memory.note_clock(clock)

    def _relative_clock(
        self, memory: Memory, view: View, hints: Hints, lag: int, arrived: int, is_unset: bool
    ) -> DeviceClock:
        """A first time that fits UTC, the site's zone or another clock of the topic gives the offset."""
        clock = _clock_of(memory, view, hints, is_unset)
        clock.is_relative = True
        if not clock.offsets.is_measured and not clock.pace.is_backlog():
            zones = [0, -self.site_offset, *[other.offsets.offset for other in memory.clocks.values()]]
            if any(abs(lag - offset) <= _ZONE_FIT_MS for offset in zones):
                clock.offsets.measure(lag, lag, arrived, True)
        return clock


def _date_late(clock: DeviceClock, dating: Dating, time: int, arrived: int, hints: Hints) -> bool:
    """Return False for a live message, which gets no hint, and so its arrival time."""
    if -FEW_MS <= time + clock.offsets.offset - arrived <= _ZONE_FIT_MS:
        return False
    hints.late, hints.is_time_unsure = max(arrived - corrected(time, dating.steps), 0), dating.is_unsure
    return True


def _has_changed(memory: Memory, view: View, arrival: Arrival) -> bool:
    """Tell whether a reading of the newest time differs from the last message's. A message's counter is none."""
    before = {value.name: value.value for value in arrival.values_before(memory)}
    readings = [value for value in view.values() if value.from_device and traits_of(value.name).is_measurement]
    newest = max([value.time for value in readings], default=0)
    return any(before.get(value.name, value.value) != value.value for value in readings if value.time == newest)


def _take_known_offset(memory: Memory, clock: DeviceClock, lag: int, arrived: int) -> None:
    """A device that gets a prefix has had another of the topic's clocks until then."""
    for other in memory.clocks.values():
        offset = other.offsets.offset
        if offset and not other.is_relative and abs(lag - offset) <= FEW_MS:
            clock.offsets.measure(offset, offset, arrived, True)


def _clock_of(memory: Memory, view: View, hints: Hints, is_unset: bool) -> DeviceClock:
    """The first level of the names may be a device, and so may a label in doubt, so each has a clock.

    A clock that is not set counts as another.
    """
    name, label = view.first_name, memory.labels.get(hints.unsure_label)
    key = name[: name.find("/") + 1] if label is None else f"{label.content}/"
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
