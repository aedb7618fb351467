"""Learn the problems whose checks are too costly for the event loop: doctor's errors and the report's gaps.

Whoever computes the health sends them to the broker (``gateway.manage.doctor.examination``). If nobody has for a while,
the broker starts a process that does. It ends at once, so it holds no RAM in between. Times are monotonic ms.
"""

import dataclasses
import subprocess
from collections.abc import Iterable, Mapping
from typing import Final, final

from gateway.common.problems import catalogue
from gateway.common.problems.problem import Found, Key
from gateway.common.settings.table import Settings
from gateway.common.util.python_command import python_command
from gateway.common.util.threads import in_thread

MODULE: Final = "gateway.manage.doctor.survey"
PERIOD_MS: Final = 300_000
SOON_MS: Final = 5000  # after a change that may have ended a problem
PATIENCE_MS: Final = 60_000  # for the survey that should confirm a problem after its delay
TIMEOUT_S: Final = 240


@final
class Survey:
    """The result of the last survey. Alarms that were active at the last shutdown last until the first one."""

    def __init__(self, active: Mapping[Key, Found], now: int) -> None:
        self._found = [found for found in active.values() if found.problem.surveyed]
        self._since: dict[Key, int] = {}
        self._next_at = now + PERIOD_MS
        self._error = ""
        self._is_outdated = False  # somebody may have ended a problem since

    def found(self, now: int) -> list[Found]:
        problems = [self._overdue(found, now) for found in self._found]
        if self._error:
            problems.append(catalogue.SURVEY_FAILS.found(cause=self._error).harmless_if(True))
        return problems

    def _overdue(self, found: Found, now: int) -> Found:
        """On a busy machine the next survey is slow or fails, and the alarm of a known problem must not wait for it."""
        lasted_ms = now - self._since.get(found.key, now)
        if self._is_outdated or lasted_ms < 1000 * found.problem.delay_s + PATIENCE_MS:
            return found
        return found.lasting(lasted_ms)

    def is_due(self, now: int) -> bool:
        return now >= self._next_at

    def hasten(self, now: int) -> None:
        """Look again soon if there are problems, since somebody may have ended one."""
        if self._found:
            self._next_at = min(self._next_at, now + SOON_MS)
            self._is_outdated = True

    def take(self, problems: Iterable[Found], active: Mapping[Key, Found], now: int) -> None:
        """A survey that finds a problem again after its delay raises the alarm."""
        before, self._since, self._found = self._since, {}, []
        self._next_at, self._error = now + PERIOD_MS, ""
        self._is_outdated = False
        for found in problems:
            delay_ms = 1000 * found.problem.delay_s
            since = self._since[found.key] = before.get(found.key, now)
            lasted_ms = max(now - since, delay_ms if found.key in active else 0)
            self._found.append(found.lasting(lasted_ms))
            if lasted_ms < delay_ms:
                self._next_at = min(self._next_at, since + delay_ms)

    def failed(self, error: str, now: int) -> None:
        self._error, self._next_at = error, now + PERIOD_MS
        self._is_outdated = False


async def run_process(settings: Settings) -> str:
    """Run one survey, which sends its result through the control socket. Return why it has failed, or ""."""
    sources = settings.sources
    options = (*sources.options, ("data_dir", str(settings.data_dir.absolute())))  # the file may name another by now
    encoded_sources = dataclasses.replace(sources, options=options).encoded()
    try:
        process = _start()
    except OSError as error:
        return f"its process cannot be started: {error.strerror or error}"
    try:
        return await in_thread(lambda: _outcome(process, encoded_sources.encode()))
    except RuntimeError as error:  # no thread can be started
        return str(error)
    finally:
        process.kill()  # at a shutdown; otherwise it has ended


def _start() -> subprocess.Popen[bytes]:
    """Popen uses vfork. The event loop's own subprocesses fork, which copies the page tables and holds up traffic."""
    command = python_command(MODULE)
    return subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE)


def _outcome(process: subprocess.Popen[bytes], request: bytes) -> str:
    try:
        _, output = process.communicate(request, TIMEOUT_S)
    except subprocess.TimeoutExpired:
        process.kill()
        process.communicate()
        return f"no result within {TIMEOUT_S} s"
    if not process.returncode:
        return ""
    lines = output.decode(errors="replace").strip().splitlines()
    return lines[-1] if lines else f"exit status {process.returncode}"
