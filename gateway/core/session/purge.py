"""The operator empties a queue: what waits is dropped and counted, session and subscriptions stay."""

from typing import Final

from mypy_extensions import i64

from gateway.core.base.counters import DISCARDED
from gateway.core.log.durable_queue import end, forget_inflight
from gateway.core.model.broker_state import Core
from gateway.core.model.inflight import SENT
from gateway.core.model.session import Backlog, Session

NO_QUEUE: Final = -1
PRESENT: Final = -2  # what is on its way to it cannot be taken back


def discard(core: Core, s: Session, now: i64) -> int:
    """Drop all that waits on disk for a session that is away, what it had not acknowledged included; how many.

    A QoS 2 message whose PUBREC came is no longer the broker's to drop: its PUBREL is sent as ever. Messages of a
    shared subscription belong to the group, and stay.
    """
    dropped = 0
    for b in s.backlogs():
        dropped += end(core, b, DISCARDED, now)
        begin_anew(core, b)
        core.moved_on(b, now)
    for d in list(s.inflight.by_id.values()):
        if d.state <= SENT and d.group is None:
            forget_inflight(core, s, d)
    core.dirty_session(s)
    core.commit.lazy_at = now  # a crash would bring them back
    if core.parked:
        core.retry = True
    return dropped


def begin_anew(core: Core, b: Backlog) -> None:
    """As after reading all that there is."""
    b.ended = False
    b.history = None
    b.ahead = set()
    b.loaded = core.log.next_seq - 1
    b.read_to = core.log.next_segment - 1
    b.live = True
    b.ordered = True
    b.ram_bytes = 0
