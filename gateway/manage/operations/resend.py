"""Queue a period again for a destination, from the messages that the log keeps."""

import time
from typing import Final

from gateway.auth.tokens import OPERATOR
from gateway.manage import audit
from gateway.manage.errors import NoBrokerError, RefusedError
from gateway.manage.gateway import Gateway
from gateway.manage.operation import operation
from gateway.manage.operations.report import report
from gateway.services.report.sources import ANY
from gateway.status.drop_reasons import ACL, CONGESTED, DISK, QOS0_OFFLINE
from gateway.status.report import CRASH, NO_SESSION, RESTORE, GapRow
from gateway.status.resend import Resend

_POLL_S: Final = 0.05
_GAPS_MAX: Final = 100
_OUTSIDE_LOG: Final = (QOS0_OFFLINE, CONGESTED, DISK, ACL, NO_SESSION, CRASH, RESTORE)  # causes of gaps


@operation("POST", "/resend", OPERATOR, slow=True)
def resend(gateway: Gateway, destination: str, since: str, until: str = "") -> Resend:
    """Queue the messages of a period again, with their original times and Sparkplug as history.

    `since` and `until` are durations before now (7d), ISO 8601 times or UTC milliseconds. The data is incomplete if
    the result has `not_stored`, `expired`, `unnamed` or an `error`. `gaps` has the gaps of the report whose messages
    may never have entered the log.
    """
    state: Resend = gateway.ask("resend", destination=destination, since=since, until=until)
    try:
        return _result(gateway, state)
    except BaseException:  # copies may have been queued, and after Ctrl-C the broker continues
        given = {"destination": destination, "since": since, "until": until, "interrupted": True}
        audit.record(gateway, "resend.resend", given)
        raise


def _result(gateway: Gateway, state: Resend) -> Resend:
    while not state["done"]:  # the broker bounds each of its waits
        gateway.progress(state["percent"], "")
        time.sleep(_POLL_S)
        try:
            state = gateway.ask("resend_progress", id=state["id"])
        except (NoBrokerError, RefusedError) as error:
            raise RefusedError(f"the resend was interrupted, so run it again: {error}") from None
    state["gaps"] = _unfilled_gaps(gateway, state)
    return state


def _unfilled_gaps(gateway: Gateway, state: Resend) -> list[GapRow]:
    """Ask the report, since the log has no trace of a message that it never took."""
    gaps = report.function(gateway, f"{state['from']:011d}", f"{state['to']:011d}")["gaps"]
    return [
        gap
        for gap in gaps
        if gap["cause"] in _OUTSIDE_LOG
        and (gap["destination"] in state["queues"] or (gap["destination"] is None and gap["source"] == ANY))
    ][-_GAPS_MAX:]
