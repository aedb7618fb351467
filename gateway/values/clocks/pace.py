"""Measure a clock by the arrivals of its times. A clock that keeps pace with them is live, whatever it shows.

A message's *lag* is its arrival less its time: the clock's offset, and a delay. A *run* is messages with the same lag.
"""

from typing import Final, final

from mypy_extensions import mypyc_attr

from gateway.values.clocks.offsets import FEW_MS

_JITTER_MS: Final = 400
_GAIN_MS: Final = 50
_SLOW_LINK_MS: Final = 10_000  # the most by which the transit of rare messages may vary
_BURST_MS: Final = 5000  # the messages of a backlog follow each other faster
_INTERLEAVED_MS: Final = 300_000  # likewise if they take turns with live ones
_BACKLOG_LEAPS: Final = 2  # one leap may be a clock that was set
_RUN_MESSAGES: Final = 3  # that prove a lag, and as many again for each stray
_RUN_MS: Final = 2000  # in which even a slow backlog gains more than the jitter
_STEADY_MS: Final = 30_000  # and so many messages prove a lag that varies by seconds
_STEADY_MESSAGES: Final = 10
_STRAYS_MAX: Final = 10
_VOTES_MAX: Final = 8
_MINUTE_MS: Final = 60_000
_BLOCKS_MS: Final = (60_000, 300_000, 600_000, 900_000, 1_800_000, 3_600_000)


@mypyc_attr(acyclic=True)
@final
class Pace:
    def __init__(self) -> None:
        self.time: int = 0  # of the last message
        self.stood_ms: int = 0  # for which the clock has shown that time, if that is longer than its resolution
        self.strays: int = 0  # jumps that were no part of a backlog, since it last kept pace
        self.least_lag: int = 0  # of the run
        self.steady_ms: int = 0  # for which the lag has changed by no more than a few seconds
        self.has_gone_back: bool = False  # at that last change
        self.is_sudden: bool = False  # that change was one jump, which no growing queue makes
        self._steady_lag: int = 0
        self._steady_messages: int = 0
        self._arrived: int = 0  # of the first message with that time
        self._pause: int = 0  # before that message
        self._period: int = 0  # likewise, by the device's clock
        self._period_votes: int = 0  # so that a lost message or a stop changes nothing
        self._run_lag: int = 0
        self._run_ms: int = 0
        self._gains: int = 0  # messages in a row that are late, but less so than the last
        self._run_messages: int = 0
        self._leaps: int = 0  # messages in a row whose time ran much faster than the arrivals
        self._late_time: int = 0  # of the last message that was not live
        self._late_arrived: int = 0
        self._has_returned: bool = False  # a live message has followed it

    def see(self, time: int, arrived: int, offset: int) -> None:
        """``offset`` is the one in force."""
        pause = arrived - self._arrived
        if time == self.time:
            self.stood_ms = pause if pause > self._slack() else 0
            return
        is_first = not self.time
        comes_as_usual = abs(pause - self._pause) <= self._slack()
        has_turned = self._period * (time - self.time) < 0 and self.is_backlog()  # a backlog runs in one direction
        self.strays = min(self.strays + (has_turned and not self._has_returned), _STRAYS_MAX)
        self._pause, self._period = (0, 0) if is_first else (pause, time - self.time)
        self.time, self._arrived, self.stood_ms = time, arrived, 0
        lag = arrived - time
        shows_minutes = time % _MINUTE_MS == 0 and self._period % _MINUTE_MS == 0
        link_ms = min(self._pause // 10, abs(lag - offset) // 20, _SLOW_LINK_MS)
        allowed = self._slack() + (_MINUTE_MS if shows_minutes else link_ms)
        self._follow_run(lag, is_first or abs(lag - self._run_lag) > allowed)
        has_gained = lag > offset and self._period - self._pause > max(self._pause // 30, _GAIN_MS)
        self._gains = self._gains + 1 if has_gained else 0
        self.steady_ms += self._pause
        self._steady_messages += 1
        if is_first or abs(lag - self._steady_lag) > allowed + FEW_MS // 2:
            self._steady_lag, self.steady_ms, self._steady_messages = lag, 0, 1
            self.has_gone_back = self._period < (self._pause - FEW_MS if comes_as_usual else 0)
            self.is_sudden = is_first or abs(self._pause - self._period) > FEW_MS
        self._period_votes = min(max(self._period_votes + (1 if self._fits_period(lag) else -1), 0), _VOTES_MAX)
        if self.keeps_pace():
            self.strays = self._leaps = 0
        if abs(lag - offset) <= FEW_MS:
            self._leaps, self._has_returned = 0, True
        else:
            self._note_late(lag - offset)

    def keeps_pace(self) -> bool:
        """Delays that vary can be equal by chance, so after strays it takes a longer run."""
        has_enough = self._run_messages >= _RUN_MESSAGES * max(self.strays, 1)
        if self._catches_up():
            return False
        if has_enough and self._run_ms >= max(_RUN_MS, 2 * self._slack()):
            return True
        return self.steady_ms >= _STEADY_MS and self._steady_messages >= _STEADY_MESSAGES

    def may_keep_pace(self) -> bool:
        return not self._catches_up() and self.strays <= 1 and self._run_ms > _JITTER_MS

    def is_backlog(self) -> bool:
        return self._leaps >= _BACKLOG_LEAPS

    def stamps_period(self) -> bool:
        """Tell whether a right clock explains the lag, since each message has the beginning of its period."""
        return self._period_votes > 0

    def shows_present_block(self, arrived: int) -> bool:
        """Tell whether its time is the start of the present minute or quarter of an hour, or of a similar block."""
        return any(self.time % block == 0 and 0 <= arrived - self.time <= block + FEW_MS for block in _BLOCKS_MS)

    def follow_step(self, step_ms: int) -> None:
        """Keep the run, although the gateway's clock was set."""
        self._arrived += step_ms
        self._steady_lag += step_ms
        self._run_lag += step_ms
        self.least_lag += step_ms

    def _catches_up(self) -> bool:
        """Tell whether the lag shrinks with each message, as that of a backlog which drains slowly."""
        return self._gains >= 2

    def _fits_period(self, lag: int) -> bool:
        period = self._period
        if self.time % _MINUTE_MS == 0 and period % _MINUTE_MS == 0:
            return 0 <= lag <= 2 * period + FEW_MS
        return period > FEW_MS and -FEW_MS <= lag - period <= FEW_MS + period // 10

    def _slack(self) -> int:
        return _JITTER_MS + (1000 if self.time % 1000 == 0 and self._period % 1000 == 0 else 0)

    def _follow_run(self, lag: int, is_new: bool) -> None:
        if abs(self._period) > 2 * self._pause + self._slack():
            self._leaps += 1
        elif is_new and self._pause > _BURST_MS:
            self._leaps = 0
            self.strays = min(self.strays + 1, _STRAYS_MAX)
        if is_new:
            self.least_lag = self._run_lag = lag
            self._run_ms, self._run_messages = 0, 1
            return
        self.least_lag = min(self.least_lag + self._pause // 1000, lag)  # the clock may drift by so much
        self._run_ms += self._pause
        self._run_messages += 1

    def _note_late(self, late: int) -> None:
        """If old times go on between live messages, the clock was not set."""
        goes_on = abs(self.time - self._late_time) < late // 2 and self._arrived - self._late_arrived < _INTERLEAVED_MS
        if self._has_returned and goes_on:
            self._leaps = _BACKLOG_LEAPS
        self._late_time, self._late_arrived, self._has_returned = self.time, self._arrived, False
