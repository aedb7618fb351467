"""The rule that turns measurements of a clock into the offsets of its times. Times are UTC ms.

- An offset stays while it is within the error of a measurement, or of a few seconds. So a right clock keeps its times.
- A small change is drift, and adds a step. A large change is a new *setting* of the clock.
- Earlier settings are kept for buffers and repeats.
- While the gateway's own clock is unconfirmed, a new offset is only disputed.
"""

from typing import Any, Final, final

from gateway.common.base.clock_steps import NO_STEPS, Steps, corrected

FEW_MS: Final = 4000  # by which a clock may differ from its offset
DRIFT_MS: Final = 5000  # a larger change is a new setting
_ZONE_MS: Final = 900_000  # time zones differ by multiples of this
_NEAR_ZONE_MS: Final = 2000
_STEPS_MAX: Final = 4
_SETTINGS_MAX: Final = 4


@final
class Setting:
    """An earlier setting, which may have begun at ``since``. The clock was set between ``held_at`` and ``until``."""

    def __init__(self, steps: Steps, since: int, held_at: int, until: int) -> None:
        self.steps = steps
        self.since = since
        self.held_at = held_at
        self.until = until


@final
class Offsets:
    def __init__(self) -> None:
        self.offset: int = 0  # of the present setting, once its last step is complete
        self.steps: Steps = NO_STEPS  # of the present setting
        self.disputed: int = 0  # a measured offset that is not applied, since the gateway's clock may be the wrong one
        self.is_measured: bool = False
        self.held_at: int = 0  # when the offset was last found true
        self.disputed_at: int = 0
        self.is_unsaved: bool = False
        self._since: int = 0
        self._earlier: list[Setting] = []  # the newest first

    def measure(self, least: int, most: int, now: int, is_confirmed: bool) -> None:
        """Take a measurement that puts the offset between ``least`` and ``most``."""
        is_right = least - FEW_MS <= 0 <= most + FEW_MS
        is_right_again = self.offset != 0 and -_NEAR_ZONE_MS <= least <= most <= _NEAR_ZONE_MS
        if least - FEW_MS <= self.offset <= most + FEW_MS and not is_right_again:
            self._dispute(0)
            self.is_measured, self.held_at = True, now
        elif is_confirmed or is_right:
            self._dispute(0)
            self._change(0 if least <= _NEAR_ZONE_MS and most >= -_NEAR_ZONE_MS else _rounded(most), now)
        else:
            self._dispute(_rounded(most))
            self.disputed_at = now

    def candidates(self, time: int, arrived: int) -> list[Steps]:
        """Return the steps of each setting under which the clock can have shown a time, the newest first.

        A buffer is from a period in which the device was not heard. Only a repeat is from any other.
        """
        found = [self.steps] if _lies_in(corrected(time, self.steps), self._since, arrived) else []
        shown = [one for one in self._earlier if _lies_in(corrected(time, one.steps), one.since, one.until)]
        found += [one.steps for one in shown if corrected(time, one.steps) >= one.held_at]
        return found or [one.steps for one in shown]

    def follow_step(self, step_ms: int) -> None:
        """Keep an offset that is only relative to the gateway's clock, although that was set."""
        if self.is_measured:
            self.offset += step_ms
            self.steps, self._since, self._earlier = ((0, self.offset),), 0, []

    def _dispute(self, offset: int) -> None:
        if abs(offset - self.disputed) > FEW_MS:
            self.disputed, self.is_unsaved = offset, True

    def _change(self, offset: int, now: int) -> None:
        if self.is_measured and abs(offset - self.offset) <= DRIFT_MS:
            self.steps = (*(self.steps or ((0, 0),))[1 - _STEPS_MAX :], (now - offset, offset))
        else:
            if self.is_measured:
                self._earlier = [
                    Setting(self.steps, self._since, self.held_at, now),
                    *self._earlier[: _SETTINGS_MAX - 2],
                ]
                self._since = self.held_at
            self.steps = ((0, offset),) if offset else NO_STEPS
        self.offset, self.held_at = offset, now
        self.is_measured = self.is_unsaved = True

    def as_record(self) -> list[object]:
        """Return the stored form, for JSON."""
        self.is_unsaved = False
        earlier = [[setting.steps, setting.since, setting.held_at, setting.until] for setting in self._earlier]
        return [self.steps, self._since, earlier, self.disputed, self.is_measured, self.held_at]

    def load(self, record: Any) -> None:
        """Raises ValueError or TypeError if the record is damaged."""
        steps, since, earlier, disputed, is_measured, held_at = record
        self.steps, self._since = _steps_of(steps), int(since)
        self.offset = self.steps[-1][1] if self.steps else 0
        self._earlier = [Setting(_steps_of(entry[0]), int(entry[1]), int(entry[2]), int(entry[3])) for entry in earlier]
        self.disputed, self.is_measured, self.held_at = int(disputed), bool(is_measured), int(held_at)


def is_device_at_fault(lag: int, witness_error_ms: int) -> bool:
    """Tell whether another clock is so much nearer to the gateway's that the device's must be the wrong one."""
    return 0 < witness_error_ms < min(abs(lag) // 100, _ZONE_MS)


def _lies_in(time: int, first: int, last: int) -> bool:
    return first - FEW_MS <= time <= last + FEW_MS


def _rounded(offset: int) -> int:
    """Whole seconds stay whole, and a clock that shows another zone's time keeps its seconds."""
    zone = (offset + _ZONE_MS // 2) // _ZONE_MS * _ZONE_MS
    return zone if abs(offset - zone) <= _NEAR_ZONE_MS else (offset + 500) // 1000 * 1000


def _steps_of(record: Any) -> Steps:
    return tuple([(int(since), int(offset)) for since, offset in record])
