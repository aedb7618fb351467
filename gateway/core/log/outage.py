"""Decide which queues are allowed to use the flash write allowance that is reserved for outages."""

from mypy_extensions import i64

from gateway.core.model.broker_state import Core
from gateway.core.model.session import Session, Target


def in_outage(core: Core, t: Target, now: i64) -> bool:
    s = t.owner
    if s is not None:
        return s.client is None and is_expected(core, s, now)
    g = t.group
    if g is None or any(member.client is not None for member in g.members):
        return False
    return any(is_expected(core, member, now) for member in g.members)


def is_expected(core: Core, s: Session, now: i64) -> bool:
    """Tell whether an offline subscriber is expected to reconnect."""
    if s.left_at == 0:  # offline since before the start: estimate the time from the oldest message
        s.left_at = now
        for b in s.backlogs():
            segment = core.log.segments.get(next(iter(b.owed), 0))
            if segment is not None:
                s.left_at = min(s.left_at, segment.since)
    return now - s.left_at < s.policy.outage_ms
