"""Purge a session's queue; the session and its subscriptions stay."""

from typing import Final

from mypy_extensions import i64

from gateway.core.log.durable_queue import end, forget_inflight, reopen
from gateway.core.model.broker_state import Core
from gateway.core.model.session import Session
from gateway.status.drop_reasons import DISCARDED

NO_QUEUE: Final = -1
PRESENT: Final = -2  # the client is connected, and sent messages cannot be recalled


def discard(core: Core, s: Session, now: i64) -> int:
    """Drop an offline session's queued and unacknowledged messages; return their number.

    A QoS 2 message past its PUBREC still gets its PUBREL. Shared-subscription messages belong to the group and stay.
    """
    dropped = 0
    sent = [d for d in s.inflight.by_id.values() if d.is_unsettled() and d.group is None]
    for b in s.backlogs():
        dropped += end(core, b, DISCARDED, now)
        reopen(core, b)
        core.cursor_advanced(b, now)
    for d in sent:
        forget_inflight(core, s, d)
    core.dirty_session(s)
    core.commit.schedule(now)  # a crash would bring them back
    if core.paused_clients:
        core.retry = True
    return dropped
