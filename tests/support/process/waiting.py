"""Poll for a condition: ``wait_for`` blocks, and ``until`` is the same for an event loop."""

import asyncio
import inspect
import time
from collections.abc import Callable
from typing import Final

TIMEOUT_S: Final = 120.0  # for something that must happen: a busy machine is no finding

Explanation = str | Callable[[], object]


def wait_for[T](condition: Callable[[], T], what: Explanation = "", timeout_s: float = TIMEOUT_S) -> T:
    """Return the first true result of ``condition``.

    Raises TimeoutError with the condition's source and ``what``: a text, or a function that returns one, such as a log.
    """
    began = asked_at = time.monotonic()
    while not (result := condition()):
        waited_s = time.monotonic() - began
        if waited_s > timeout_s:
            raise _timeout(condition, result, what, timeout_s)
        asking_s = min(time.monotonic() - asked_at, 1.0)  # a condition that runs a command must not keep a core busy
        time.sleep(0.02 + max(asking_s, _backoff_s(waited_s)))
        asked_at = time.monotonic()
    return result


async def until[T](condition: Callable[[], T], what: Explanation = "", timeout_s: float = TIMEOUT_S) -> T:
    """Like ``wait_for``, by the clock of the running loop."""
    loop = asyncio.get_running_loop()
    began = loop.time()
    while not (result := condition()):
        waited_s = loop.time() - began
        if waited_s > timeout_s:
            raise _timeout(condition, result, what, timeout_s)
        await asyncio.sleep(0.002 + _backoff_s(waited_s))
    return result


def _backoff_s(waited_s: float) -> float:
    """Poll less often in a long wait, since polling takes CPU time from the process that is awaited."""
    return min(waited_s / 20, 1.0)


def _timeout(condition: Callable[[], object], result: object, what: Explanation, timeout_s: float) -> TimeoutError:
    try:
        source = inspect.getsource(condition).strip()
    except OSError, TypeError:
        source = repr(condition)
    explanation = str(what() if callable(what) else what)
    return TimeoutError(f"still {result!r} after {timeout_s:g} s: {source}\n{explanation[-10_000:]}")
