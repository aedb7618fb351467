"""Rate limits on what clients publish: who is too fast is read no further until there is room again.

So nothing is refused and nothing is lost, at QoS 0 neither: what is too much waits on the client's side.
"""

from mypy_extensions import i64

from gateway.core.base.token_bucket import Meter
from gateway.core.model.broker_state import PACED, Core
from gateway.core.model.session import RATE, Client, Session


def shared_meter(core: Core, now: int) -> Meter | None:
    """Of all clients together."""
    limits = core.limits
    return Meter(limits.total_rate, None, now) if limits.total_rate_on and limits.total_rate else None


def meter(core: Core, now: int) -> Meter | None:
    """Of one client; None = no limit."""
    limits = core.limits
    if limits.client_rate_on and limits.client_rate:
        return Meter(limits.client_rate, core.door.meter, now)
    return core.door.meter


def reload(core: Core, now: int) -> None:
    """New limits; who waits under the old ones goes on at the time that these gave."""
    core.door.meter = shared_meter(core, now)
    for c in core.clients:
        if c.session is not None and c.remote is None:
            c.meter = meter(core, now)


def may_go_on(core: Core, c: Client, s: Session, m: Meter, now: i64) -> bool:
    """Whether there is room for one more PUBLISH; else it is parked until there is."""
    wait = m.wait(now)
    if wait == 0:
        m.spend()
        return True
    if not c.slowed:
        c.slowed = True
        core.log_lines.append(f"{s.client_id}: publishes faster than its rate limit: read more slowly")
    core.pause(c, RATE).due = now + wait
    core.timer(now + wait, PACED, s.sid)
    return False
