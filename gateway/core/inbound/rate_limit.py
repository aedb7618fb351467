"""Publish rate limits. They apply backpressure, so no message is refused or lost, even at QoS 0."""

from mypy_extensions import i64

from gateway.core.base.token_bucket import Meter
from gateway.core.model.broker_state import PACED, Core
from gateway.core.model.connection import RATE
from gateway.core.model.session import Channel, Session


def shared_meter(core: Core, now: int) -> Meter | None:
    limits = core.limits
    return Meter(limits.total_rate, None, now) if limits.total_rate_on and limits.total_rate else None


def meter(core: Core, now: int) -> Meter | None:
    """Create one client's rate limiter; None = no limit."""
    limits = core.limits
    if limits.client_rate_on and limits.client_rate:
        return Meter(limits.client_rate, core.admission.meter, now)
    return core.admission.meter


def reload(core: Core, now: int) -> None:
    """Apply new limits; clients that are already paused resume at their old deadline."""
    core.admission.meter = shared_meter(core, now)
    for c in core.clients:
        if c.session is not None and not c.policy.internal:
            c.meter = meter(core, now)


def take_token(core: Core, c: Channel, s: Session, m: Meter, now: i64) -> bool:
    """Take a token for one PUBLISH, or pause the client until one is available."""
    wait = m.wait(now)
    if wait == 0:
        m.spend()
        return True
    if not c.slowed:
        c.slowed = True
        core.log_lines.append(f"{s.client_id}: publish rate limit exceeded: throttled")
    core.pause(c, RATE).due = now + wait
    core.timer(now + wait, PACED, s.sid)
    return False
