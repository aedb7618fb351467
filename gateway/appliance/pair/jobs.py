"""Run slow work in a child process, so that heartbeats continue. A thread could not act as another user."""

import contextlib
import multiprocessing
import os
import signal
import traceback
from collections.abc import Callable
from multiprocessing.connection import Connection
from typing import NamedTuple, final

from gateway.common.installation.pair import FAILURE_CHARS


class Result(NamedTuple):
    value: str = ""
    error: str = ""


@final
class Job:
    def __init__(self, work: Callable[[], str | None]) -> None:
        self.answer, sender = multiprocessing.Pipe(duplex=False)  # readable when the work has ended
        self._process = multiprocessing.get_context("fork").Process(target=_run, args=(work, sender))
        self._process.start()
        sender.close()

    def result(self) -> Result | None:
        """Return None while it runs. Do not call this again after a result."""
        if not self.answer.poll():
            return None
        with self.answer:
            try:
                result: Result = self.answer.recv()
            except EOFError:
                result = Result(error="it was interrupted")
        self._process.join()
        return result

    def interrupt(self) -> None:
        self._process.kill()
        if self._process.pid is not None:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self._process.pid, signal.SIGKILL)


def _run(work: Callable[[], str | None], sender: Connection) -> None:
    os.setpgid(0, 0)  # so that an interruption also ends its commands
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    os.nice(5)  # heartbeats are more urgent
    try:
        result = Result(work() or "")
    except Exception as error:
        if not isinstance(error, OSError):
            traceback.print_exc()
        result = Result(error=(str(error) or type(error).__name__)[:FAILURE_CHARS])
    with contextlib.suppress(OSError):
        sender.send(result)
