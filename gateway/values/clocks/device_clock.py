"""Decide how the messages of one clock are dated. Times are UTC ms.

``is_confirmed`` always says that the gateway's own clock is known to be right.
"""

from typing import Final, final

from mypy_extensions import mypyc_attr

from gateway.common.base.clock_steps import NO_STEPS, Steps, corrected
from gateway.values.clocks.offsets import DRIFT_MS, FEW_MS, Offsets
from gateway.values.clocks.pace import Pace

_TRANSIT_MS: Final = 500  # that even the fastest message of a run may have taken
_DELAY_MS: Final = 300_000  # for which a clock must keep pace, if a delay could explain its lag too
_HOUR_MS: Final = 3_600_000
REMEMBERED_MAX: Final = 64  # times of a clock that is off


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
        self.frozen_at: int = 0  # a time that has stood still while the values changed
        self.remembered: dict[int, Dating] = {}  # by time, so that a repeat gets the rows of its original

    def date_new(self, time: int, arrived: int, is_confirmed: bool) -> Dating:
        """Learn from a message that may be live, and date it. ``time`` is its newest one."""
        if time == self.frozen_at:
            return Dating(((0, arrived - time),), False)
        offsets, pace = self.offsets, self.pace
        known = self.remembered.get(time) if len(self.remembered) > 0 else None
        if known is not None and time != pace.time and self._is_repeat(time, arrived):
            return known
        runs_on = 0 < pace.time <= time
        pace.see(time, arrived, offsets.offset)
        if known is not None and pace.stood_ms:
            return known
        self._measure(arrived - time, arrived, runs_on, is_confirmed)
        is_live = abs(arrived - time - offsets.offset) <= FEW_MS
        dating = self._present() if is_live else self._date_stray(time, arrived, is_confirmed)
        if dating is not AS_GIVEN:
            self._remember(time, dating)
        return dating

    def date_old(self, time: int, arrived: int) -> Dating:
        """Date a message from a buffer, or one that is sent again."""
        known = self.remembered.get(time)
        if known is not None:
            return known
        candidates = self.offsets.candidates(time, arrived)
        if len(candidates) == 0:
            return self._present()
        is_unsure = len(candidates) > 1 or self.offsets.disputed != 0
        return Dating(candidates[0], is_unsure) if is_unsure or candidates[0] else AS_GIVEN

    def may_be_frozen(self, arrived: int) -> bool:
        """Tell whether the last time is too old to be believed, should the values have changed under it."""
        pace = self.pace
        if not pace.stood_ms or pace.time == self.frozen_at or pace.shows_present_block(arrived):
            return False
        return arrived - corrected(pace.time, self.offsets.steps) > FEW_MS

    def _is_repeat(self, time: int, arrived: int) -> bool:
        """A clock of whole seconds shows the same times again after it was set back, but then at its usual pace."""
        return time % 1000 != 0 or time > self.pace.time or abs(arrived - time) > FEW_MS

    def _measure(self, lag: int, arrived: int, runs_on: bool, is_confirmed: bool) -> None:
        offsets, pace = self.offsets, self.pace
        late = lag - offsets.offset
        if abs(late) <= FEW_MS:
            offsets.measure(lag, lag, arrived, is_confirmed)
        elif abs(lag) <= FEW_MS and (late < 0 or not runs_on) and not pace.is_backlog():  # it was set right
            offsets.measure(lag, lag, arrived, is_confirmed)
        elif pace.keeps_pace() and (pace.run_ms >= _DELAY_MS or not self._may_be_delayed()):
            least = 0 if pace.stamps_period() else pace.least_lag - _TRANSIT_MS
            offsets.measure(least, pace.least_lag, arrived, is_confirmed)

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
        if offsets.disputed or -DRIFT_MS <= late <= DRIFT_MS:
            return self._present()
        was_set_back = pace.has_gone_back and offsets.offset != 0 and not pace.is_backlog()
        seems_live = pace.is_sudden and pace.may_keep_pace() and not pace.stamps_period()
        is_in_future = late < 0 and (not pace.is_backlog() or len(offsets.candidates(time, arrived)) == 0)
        ends_summer_time = was_set_back and abs(late - _HOUR_MS) <= FEW_MS
        if is_confirmed and (is_in_future or ends_summer_time or (seems_live and not self._may_be_delayed())):
            return Dating(((0, arrived - time),), True)
        dating = self.date_old(time, arrived)
        return Dating(dating.steps, True) if seems_live or was_set_back else dating

    def _remember(self, time: int, dating: Dating) -> None:
        if len(self.remembered) >= REMEMBERED_MAX:
            del self.remembered[next(iter(self.remembered))]
        self.remembered[time] = dating
