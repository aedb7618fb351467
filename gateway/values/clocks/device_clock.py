"""Decide how the messages of one clock are dated. Times are UTC ms.

``is_confirmed`` always says that the gateway's own clock is known to be right.
"""

from array import array
from typing import Final, final

from mypy_extensions import mypyc_attr

from gateway.common.base.clock_steps import NO_STEPS, Steps, corrected
from gateway.values.clocks.offsets import DRIFT_MS, FEW_MS, Offsets
from gateway.values.clocks.pace import Pace

_BURST_MS: Final = 500  # in which the rest of a buffer arrives
_DELAY_MS: Final = 300_000  # for which a clock must keep pace, if a delay could explain its lag too
_HOUR_MS: Final = 3_600_000
_TIMES_MAX: Final = 64
_UNSURE_MAX: Final = 4


@mypyc_attr(acyclic=True)
@final
class Dating:
    """``corrected(time, steps)`` is the time to store."""

    def __init__(self, steps: Steps, is_unsure: bool) -> None:
        self.steps = steps
        self.is_unsure = is_unsure


AS_GIVEN: Final = Dating(NO_STEPS, False)


@mypyc_attr(acyclic=True)
@final
class DeviceClock:
    """A source that states its time calls ``offsets.measure``. Otherwise ``date_new`` measures the clock."""

    def __init__(self) -> None:
        self.offsets = Offsets()
        self.pace = Pace()
        self.is_relative: bool = False  # it has no zone, or was never set, so only its distances mean something
        self.shows_blocks: bool = False  # it is relative, and its times stand still while the values change
        self.frozen_at: int = 0  # the last time that has stood still while the values changed
        self._off_since: int = 0  # the first arrival of those in a row that the offset does not explain
        self._last_time: int = 0  # also of a repeat
        self._follows_same_time: bool = False
        self._stale_since: int = 0  # the first arrival of other values under the last time
        # A repeat must get the rows of its original. So a clock that is off keeps its last times, and its last guesses.
        self._times: array[int] | None = None
        self._guesses: dict[int, Dating] = {}

    def date_new(self, time: int, arrived: int, is_confirmed: bool) -> Dating:
        """Learn from a message that may be live, and date it. ``time`` is its newest one."""
        offsets, pace = self.offsets, self.pace
        if time == self.frozen_at:
            return _at_arrival(time, arrived, False)
        self._follows_same_time, self._last_time = time == self._last_time, time
        if time == pace.time or self._is_repeat(time, arrived):
            if time == pace.time:
                pace.see(time, arrived, offsets.offset)
            return self.date_old(time, arrived)
        has_stood = pace.stood_ms > 0
        was_frozen = 0 < self.frozen_at == pace.time
        runs_on = 0 < pace.time < time
        pace.see(time, arrived, offsets.offset)
        pace.has_gone_back = pace.has_gone_back or was_frozen  # it has lost the time for which it stood
        self._stale_since = 0
        self.shows_blocks = self.shows_blocks and (has_stood or not pace.keeps_pace())
        self._measure(arrived - time, arrived, runs_on, is_confirmed)
        is_live = abs(arrived - time - offsets.offset) <= DRIFT_MS
        dating = self._present() if is_live else self._date_stray(time, arrived, is_confirmed)
        if dating is not AS_GIVEN or self._times is not None:
            self._remember(time, dating)
        return dating

    def date_old(self, time: int, arrived: int) -> Dating:
        """Date a message from a buffer, or one that is sent again."""
        if time == self.frozen_at:
            return _at_arrival(time, arrived, True)
        if time in self._guesses:
            return self._guesses[time]
        if abs(arrived - time - self.offsets.offset) <= DRIFT_MS:
            return self._present()
        candidates = self.offsets.candidates(time, arrived)
        if len(candidates) == 0:
            return self._present()
        is_unsure = len(candidates) > 1 or self.offsets.disputed != 0
        return Dating(candidates[0], is_unsure) if is_unsure or candidates[0] else AS_GIVEN

    def stands(self) -> bool:
        """Tell whether the last two messages have the newest time, which is outdated."""
        return self.pace.stood_ms > 0 and self._follows_same_time and self.pace.time == self._last_time

    def may_be_frozen(self, arrived: int) -> bool:
        """Tell whether the last time is too old to be believed, should the values have changed under it."""
        pace = self.pace
        if not self.stands() or pace.time == self.frozen_at or pace.shows_present_block(arrived):
            return False
        return arrived - corrected(pace.time, self.offsets.steps) > FEW_MS

    def date_frozen(self, arrived: int) -> Dating:
        """Date other values under such a time. At first, they may be the rest of a buffer."""
        self._stale_since = self._stale_since or arrived
        if arrived - self._stale_since < _BURST_MS:
            return Dating(self.date_old(self.pace.time, arrived).steps, True)
        self.frozen_at = self.pace.time
        self.offsets.is_unsaved = True
        return _at_arrival(self.frozen_at, arrived, False)

    def ahead_ms(self) -> int:
        return -(self.offsets.disputed or self.offsets.offset)

    def follow_step(self, step_ms: int) -> None:
        """Take note that the gateway's clock was set."""
        self.pace.follow_step(step_ms)
        if self.is_relative:
            self.offsets.follow_step(step_ms)

    def _is_repeat(self, time: int, arrived: int) -> bool:
        """A clock that was set right may show the same times again."""
        is_known = time < self.pace.time and self._times is not None and time in self._times
        return is_known and abs(arrived - time) > FEW_MS

    def _measure(self, lag: int, arrived: int, runs_on: bool, is_confirmed: bool) -> None:
        """A clock falls behind at once, or drifts by up to 1 ms a second. A lag that grows faster is a queue's."""
        offsets, pace = self.offsets, self.pace
        late = lag - offsets.offset
        self._off_since = 0 if abs(late) <= FEW_MS else self._off_since or arrived
        may_be_clock = pace.is_sudden or pace.least_lag - offsets.offset - FEW_MS <= (arrived - offsets.held_at) // 1000
        has_lasted = may_be_clock and min(pace.steady_ms, arrived - self._off_since) >= _DELAY_MS
        if abs(late) <= FEW_MS:
            offsets.measure(lag, lag, arrived, is_confirmed)
        elif abs(lag) <= FEW_MS and (late < 0 or not runs_on) and not pace.is_backlog():  # it was set right
            offsets.measure(lag, lag, arrived, is_confirmed)
        elif offsets.disputed and abs(lag - offsets.disputed) <= FEW_MS:
            offsets.measure(offsets.disputed, offsets.disputed, arrived, is_confirmed)
        elif pace.keeps_pace() and (has_lasted or not self._may_be_delayed()):
            least = 0 if self._stamps_period() else pace.least_lag
            offsets.measure(least, pace.least_lag, arrived, is_confirmed)

    def _stamps_period(self) -> bool:
        return not self.is_relative and self.pace.stamps_period()

    def _may_be_delayed(self) -> bool:
        """A clock that was measured falls behind only by drift, or if it is set back or has stopped for a while."""
        offsets = self.offsets
        late = self.pace.least_lag - offsets.offset
        is_drift_or_right = offsets.offset != 0 and (late <= DRIFT_MS or abs(self.pace.least_lag) <= FEW_MS)
        return offsets.is_measured and late > 0 and not self.pace.has_gone_back and not is_drift_or_right

    def _present(self) -> Dating:
        offsets = self.offsets
        is_disputed = offsets.disputed != 0
        return Dating(offsets.steps, is_disputed) if is_disputed or offsets.steps else AS_GIVEN

    def _date_stray(self, time: int, arrived: int, is_confirmed: bool) -> Dating:
        """Date a message that the offset does not explain. Until the clock keeps pace, an old time is believed."""
        offsets, pace = self.offsets, self.pace
        late = arrived - time - offsets.offset
        if offsets.disputed:
            return self._present()
        was_set_back = pace.has_gone_back and offsets.offset != 0 and not pace.is_backlog()
        keeps_lag = pace.keeps_pace() if self._may_be_delayed() else pace.may_keep_pace()
        is_lone = arrived - self._off_since < _BURST_MS
        seems_live = pace.is_sudden and keeps_lag and not is_lone and not self._stamps_period()
        is_in_future = late < 0 and (not pace.is_backlog() or len(offsets.candidates(time, arrived)) == 0)
        ends_summer_time = was_set_back and abs(late - _HOUR_MS) <= FEW_MS
        if is_confirmed and (is_in_future or ends_summer_time or (seems_live and not self._may_be_delayed())):
            return _at_arrival(time, arrived, True)
        dating = self.date_old(time, arrived)
        return Dating(dating.steps, True) if seems_live or was_set_back else dating

    def _remember(self, time: int, dating: Dating) -> None:
        if self._times is None:
            self._times = array("q")
        self._times.append(time)
        if len(self._times) > _TIMES_MAX:
            self._times.pop(0)
        self._guesses.pop(time, None)
        if dating.is_unsure:
            self._guesses[time] = dating
            if len(self._guesses) > _UNSURE_MAX:
                del self._guesses[next(iter(self._guesses))]


def _at_arrival(time: int, arrived: int, is_unsure: bool) -> Dating:
    return Dating(((0, arrived - time),), is_unsure)
