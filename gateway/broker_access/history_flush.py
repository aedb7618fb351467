"""Have a running broker write the history that waits in its RAM, before another process reads the files."""

import time
from collections.abc import Callable
from typing import Any, Final

from gateway.common.control import commands
from gateway.common.control.declaration import Command
from gateway.common.errors import NoAnswerError, NoBrokerError, RefusedError

PATIENCE_S: Final = 30.0
_POLL_S: Final = 0.02


def flush(ask: Callable[[Command[[], Any]], object], seconds: float = PATIENCE_S) -> str:
    """Return a warning if that fails, or "". ``ask`` sends a control command."""
    deadline = time.monotonic() + seconds
    try:
        ask(commands.history_flush)
        while not ask(commands.history_is_flushed):
            if time.monotonic() > deadline:
                raise RefusedError("the disk does not answer")
            time.sleep(_POLL_S)
    except (NoAnswerError, RefusedError) as error:
        return f"the last minute may be missing: {error}"
    except NoBrokerError:
        return ""
    return ""
