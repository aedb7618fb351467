"""Queue a period again for a destination, from the messages that the log keeps."""

import time
from typing import Final

from gateway.auth.tokens import OPERATOR
from gateway.manage.gateway import Gateway
from gateway.manage.operation import operation
from gateway.status.resend import Resend

_POLL_S: Final = 0.05


@operation("POST", "/resend", OPERATOR, slow=True)
def resend(gateway: Gateway, destination: str, since: str, until: str = "") -> Resend:
    """Queue the messages of a period again, with their original times and Sparkplug as history.

    `since` and `until` are durations before now (7d), ISO 8601 times or UTC milliseconds. The data is incomplete if
    the result has `not_stored`, `expired`, `unnamed` or an `error`.
    """
    state: Resend = gateway.ask("resend", destination=destination, since=since, until=until)
    while not state["done"]:  # the broker bounds each of its waits
        gateway.progress(state["percent"], "")
        time.sleep(_POLL_S)
        state = gateway.ask("resend_progress", id=state["id"])
    return state
