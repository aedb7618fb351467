"""Poll the broker once per second while a page is open, sharing the result among all viewers."""

import asyncio
import contextlib
from collections.abc import Callable
from typing import Final, final

from gateway.common.control import commands
from gateway.common.errors import NotStartedError
from gateway.common.status.broker import LogLine, Report
from gateway.common.util.log import RECENT_LINES
from gateway.web.control import ANSWER_S, Control, NoBrokerError, RefusedError
from gateway.web.views.history import RecentFigures

BUSY_S: Final = 1.0  # poll interval while a page is open
IDLE_S: Final = 5.0  # otherwise, to keep the charts filled
SHARE: Final = 50  # the broker's answer takes at most a fiftieth of its time
TIMED_OUT_S: Final = ANSWER_S / 2
SESSIONS: Final = 100


@final
class Poll:
    """The broker's latest report, history and log."""

    def __init__(self, control: Control, sessions: int = SESSIONS) -> None:
        self.report: Report | None = None
        self.error = "not polled yet"  # why there is no answer; empty while there is one
        self._cannot_start = False
        self.number = 0  # of answers, good or bad
        self.history = RecentFigures()
        self.log: list[LogLine] = []
        self.on_report: Callable[[Report], None] = lambda report: None
        self._control = control
        self._sessions = sessions
        self._viewers = 0
        self._pid = 0
        self._asked = 0.0
        self._took = 0.0
        self._is_expired = False
        self._silent_until = 0.0
        self._updated = asyncio.Condition()
        self._wanted = asyncio.Event()
        self._asking = asyncio.Lock()

    async def run(self) -> None:
        while True:
            await self.ask()
            pause = max(BUSY_S if self._viewers else IDLE_S, SHARE * self._took)
            self._wanted.clear()
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._wanted.wait(), pause)
                await asyncio.sleep(max(0.0, self._asked + max(BUSY_S, SHARE * self._took) - _now()))

    async def ask(self) -> None:
        """Poll now. Failures are stored in ``error``."""
        async with self._asking:
            if self.is_silent:
                return
            began, self._is_expired = _now(), False
            after = self.log[-1][0] if self.log else 0
            try:
                report = await self._control.ask(commands.report.call(sessions=self._sessions, log_after=after))
            except (NoBrokerError, RefusedError) as error:
                self.report, self.error = None, str(error)
                self._cannot_start = isinstance(error, NotStartedError)
                if _now() - began >= TIMED_OUT_S:
                    self._silent_until = _now() + IDLE_S
            else:
                self._take(report, began, after)
            self._asked = began
            self._took = min(_now() - began, 1.0)
        async with self._updated:
            self.number += 1
            self._updated.notify_all()

    async def fresh(self) -> Report:
        """Return a broker report that is at most one second old. Raises NoBrokerError."""
        if self.report is None or self._is_expired or _now() - self._asked >= BUSY_S:
            await self.ask()
        if self.report is None:
            raise self.failure()
        return self.report

    def failure(self) -> NoBrokerError:
        """Return why there is no report. The type decides who may read the cause."""
        return NotStartedError(self.error) if self._cannot_start else NoBrokerError(self.error)

    def expire(self) -> None:
        self._is_expired = True

    @property
    def is_silent(self) -> bool:
        """Tell whether a poll has just timed out. A page then waits once, and not for each of its requests."""
        return _now() < self._silent_until

    async def next(self, number: int) -> int:
        """Wait for a poll later than poll ``number``, and return the new poll's number."""
        async with self._updated:
            await self._updated.wait_for(lambda: self.number > number)
            return self.number

    def look(self) -> None:
        self._viewers += 1
        self._wanted.set()

    def leave(self) -> None:
        self._viewers -= 1

    @property
    def viewers(self) -> int:
        return self._viewers

    def _take(self, report: Report, at: float, after: int) -> None:
        if report["pid"] != self._pid:  # a restarted broker renumbers its log lines
            self.log, self._pid = [], report["pid"]
            if after:  # of these some may be missing, the next answer has them all
                report["log"] = []
        self.log = [*self.log, *report["log"]][-RECENT_LINES:]
        self.report, self.error = report, ""
        self.history.take(report, at)
        self.on_report(report)


def _now() -> float:
    return asyncio.get_running_loop().time()
