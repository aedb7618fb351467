"""Status, diagnosis and safe mode of the running broker."""

from typing import Annotated, Any

from gateway.auth.tokens import OPERATOR, READ_ONLY
from gateway.manage.gateway import Gateway
from gateway.manage.operation import Range, operation

Seconds = Annotated[int, Range(1, 315_360_000)]


@operation("GET", "/status", READ_ONLY, control="status")
def status(gateway: Gateway) -> Any:
    """Return sessions, queues, storage, uplinks and dropped messages."""
    return gateway.ask("status")


@operation("GET", "/doctor/facts", READ_ONLY, control="doctor")
def facts(gateway: Gateway) -> Any:
    """Return the facts from which doctor's findings are derived."""
    return gateway.ask("doctor")


@operation("GET", "/doctor", READ_ONLY)
def doctor(gateway: Gateway, outage_s: Seconds = 28_800) -> Any:
    """Check that each flow is buffered for an outage of this length."""
    from gateway.doctor.answer import report
    from gateway.doctor.snapshot import Ask

    return report(gateway.ask("doctor"), Ask(outage_s=outage_s))


@operation("POST", "/safe-mode/leave", OPERATOR)
def leave_safe_mode(gateway: Gateway) -> Any:
    """Apply the current settings and reconnect the uplinks."""
    return gateway.ask("safe_mode_leave")
