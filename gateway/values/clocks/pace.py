"""Measure a clock by the arrivals of its times. A clock that keeps pace with them is live, whatever it shows.

A message's *lag* is its arrival less its time: the clock's offset, and a delay. A *run* is messages with the same lag.
"""

from typing import Final, final

from mypy_extensions import mypyc_attr

from gateway.values.clocks.offsets import FEW_MS

_JITTER_MS: Final = 400
_SLOW_LINK_MS: Final = 10_000  # the most by which the transit of rare messages may vary
_BURST_MS: Final = 5000  # the messages of a backlog follow each other faster
_INTERLEAVED_MS: Final = 300_000  # likewise if they take turns with live ones
_BACKLOG_LEAPS: Final = 2  # one leap may be a clock that was set
_RUN_MESSAGES: Final = 3  # that prove a lag, and as many again for each stray
_RUN_SLACKS: Final = 5  # likewise, the length of the run
_STRAYS_MAX: Final = 10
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
        self.run_ms: int = 0
        self.has_gone_back: bool = False  # at the beginning of the run
        self.is_sudden: bool = False  # the run has begun with a jump, which no growing queue makes
        self._arrived: int = 0  # of the first message with that time
        self._pause: int = 0  # before that message
        self._period: int = 0  # likewise, by the device's clock
        self._run_lag: int = 0
        self._run_start: int = 0
        self._run_messages: int = 0
        self._leaps: int = 0  # messages in a row whose time ran much faster than the arrivals
        self._late_arrived: int = 0  # of the last message that was not live
        self._has_returned: bool = False  # a live message has followed it

    def see(self, time: int, arrived: int, offset: int) -> None:
        """``offset`` is the one in force."""
        pause = arrived - self._arrived
        if time == self.time:
            self.stood_ms = pause if pause > self._slack() else 0
            return
        is_first = not self.time
        self._pause, self._period = (0, 0) if is_first else (pause, time - self.time)
        self.time, self._arrived, self.stood_ms = time, arrived, 0
        lag = arrived - time
        link_ms = min(self._pause // 10, abs(lag - offset) // 20, _SLOW_LINK_MS)
        if is_first or abs(lag - self._run_lag) > self._slack() + link_ms:
            self._begin_run(lag, is_first)
        else:
            self.least_lag = min(self.least_lag, lag)
            self.run_ms = arrived - self._run_start
            self._run_messages += 1
            if self.keeps_pace():
                self.strays = self._leaps = 0
        if abs(lag - offset) <= FEW_MS:
            self._leaps, self._has_returned = 0, True
        else:
            self._note_late(arrived)

    def keeps_pace(self) -> bool:
        """Delays that vary can be equal by chance, so after strays it takes a longer run."""
        has_enough = self._run_messages >= _RUN_MESSAGES * max(self.strays, 1)
        return has_enough and self.run_ms >= _RUN_SLACKS * self._slack()

    def may_keep_pace(self) -> bool:
        return self.strays <= 1 and self.run_ms > self._slack()

    def is_backlog(self) -> bool:
        return self._leaps >= _BACKLOG_LEAPS

    def stamps_period(self) -> bool:
        """Tell whether a right clock explains the lag, since each message has the beginning of its period."""
        period = self._period
        is_round = self.time % _MINUTE_MS == 0 and period % _MINUTE_MS == 0
        if is_round:
            return 0 <= self.least_lag <= 2 * period + FEW_MS
        return -FEW_MS <= self.least_lag - period <= FEW_MS + period // 10

    def shows_present_block(self, arrived: int) -> bool:
        """Tell whether its time is the start of the present minute or quarter of an hour, or of a similar block."""
        return any(self.time % block == 0 and 0 <= arrived - self.time <= block + FEW_MS for block in _BLOCKS_MS)

    def follow_step(self, step_ms: int) -> None:
        """Keep the run, although the gateway's clock was set."""
        self._arrived += step_ms
        self._run_start += step_ms
        self._run_lag += step_ms
        self.least_lag += step_ms

    def _slack(self) -> int:
        return _JITTER_MS + (1000 if self.time % 1000 == 0 and self._period % 1000 == 0 else 0)

    def _begin_run(self, lag: int, is_first: bool) -> None:
        self.has_gone_back = self._period < -FEW_MS
        self.is_sudden = is_first or abs(lag - self._run_lag) > FEW_MS
        self.least_lag = self._run_lag = lag
        self._run_start, self.run_ms, self._run_messages = self._arrived, 0, 1
        if abs(self._period) > 2 * self._pause + _JITTER_MS:
            self._leaps += 1
        elif self._pause > _BURST_MS:
            self._leaps = 0
            self.strays = min(self.strays + 1, _STRAYS_MAX)

    def _note_late(self, arrived: int) -> None:
        """If live messages come in between, the clock was not set."""
        if self._has_returned and arrived - self._late_arrived < _INTERLEAVED_MS:
            self._leaps = _BACKLOG_LEAPS
        self._late_arrived, self._has_returned = arrived, False
