"""The history: the delivered messages that the gateway keeps for a resend."""

import time
from typing import Final

from gateway.common.auth.tokens import ADMIN, READ_ONLY
from gateway.common.control import commands
from gateway.common.errors import RefusedError
from gateway.common.status.history import RETAINED_LOG, HistoryStatus
from gateway.manage.gateway import Gateway
from gateway.manage.operation import operation

_POLL_S: Final = 0.1
_PATIENCE_S: Final = 60  # without any progress


@operation("GET", "/history", READ_ONLY)
def show(gateway: Gateway) -> HistoryStatus:
    """Tell how far the history of delivered messages reaches back, and where it has holes."""
    return gateway.ask(commands.history)


@operation("POST", "/history/erase", ADMIN, slow=True)
def erase(gateway: Gateway) -> HistoryStatus:
    """Delete the history, so that nothing delivered so far can be resent. Queued messages stay."""
    if gateway.ask(commands.history)["state"] == RETAINED_LOG:
        raise RefusedError("application_log.keep_bytes retains the log in place of the history: set it to 0 first")
    gateway.ask(commands.history_erase)
    least, deadline = None, time.monotonic() + _PATIENCE_S
    while (found := gateway.ask(commands.history))["erasing"]:
        if least is None or found["bytes"] < least:
            least, deadline = found["bytes"], time.monotonic() + _PATIENCE_S
        elif time.monotonic() > deadline:
            raise RefusedError("the disk does not take the deletes, so some history is left")
        time.sleep(_POLL_S)
    return found
