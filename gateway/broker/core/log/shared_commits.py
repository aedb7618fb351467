"""With ``store.share_commits``, give a QoS 1 message a deadline instead of a commit of its own.

Until that deadline its receivers can acknowledge it, which saves the write, and other messages can join its commit.
The PUBACK follows whichever comes first, so it means the same as without sharing.
"""

from typing import Final

from mypy_extensions import i64

from gateway.broker.core.model.ack_hold import AckHold
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.commit import Commit
from gateway.broker.core.model.message import Message
from gateway.broker.core.model.session import Connection, Session, Target, full_connection, targets_of
from gateway.common.status.store import (
    LATE_RECEIVER,
    OFFLINE_RECEIVER,
    RETAINED,
    SERVICE,
    SHARED_SUBSCRIPTION,
    WAITING_PUBLISHER,
)

AWAITED_MS: Final = 100  # a publisher with a shorter hold counts as waiting
STALLED_MS: Final = 120_000  # a receiver that acknowledges nothing for so long counts as offline


def holds_acks(core: Core) -> bool:
    """An external log engine has its own rule for deferred writes."""
    return core.limits.shares_commits and not core.has_engine


def set_deadline(core: Core, connection: Connection, message: Message, now: i64) -> None:
    """Set ``commit_due_at`` if the publisher's PUBACK may be held. Call before that PUBACK is queued."""
    hold = connection.ack_hold
    if hold is None:
        session = connection.session
        hold = AckHold(now, 0 if session is None else core.limits.poll_intervals_ms.get(session.client_id, 0))
        connection.ack_hold = hold
    hold_ms = hold.on_publish(connection.unacked, core.commit_ms, now)
    if 2 * connection.unacked >= core.limits.receive_maximum:
        hold_ms = 0
    message.commit_due_at = core.due_after(hold_ms, now)
    message.is_awaited = hold_ms < AWAITED_MS


def wait_for_quick_receivers(core: Core, message: Message, targets: list[Target], now: i64) -> None:
    """Leave time for receivers that are faster than the disk, even if the publisher waits."""
    for target in targets:
        session = target.session
        if session is None or not session.ack_pace.is_quick():
            return
    message.commit_due_at = max(message.commit_due_at, now + min(2 * core.commit_ms + 2, AWAITED_MS))


def is_away(session: Session, now: i64) -> bool:
    """An output or a collector stays connected while its database is away, but acknowledges nothing."""
    if session.connection is None:
        return True
    if now - session.ack_pace.measured_at <= STALLED_MS:
        return False
    oldest = next(iter(session.inflight.by_id.values()), None)
    return oldest is not None and now - oldest.sent_at > STALLED_MS


def cause_of(commit: Commit, now: i64) -> tuple[str, str]:
    """Return why a closed commit is needed, and the client id of the publisher or receiver that causes it."""
    publisher = ""
    is_waiting = False
    for ack in commit.acks:
        session = full_connection(ack.connection).session
        if not ack.done and session is not None:
            hold = ack.connection.ack_hold
            publisher = session.client_id
            is_waiting = hold is None or hold.hold_ms < AWAITED_MS
            if is_waiting:
                break
    if publisher and commit.retained:
        return RETAINED, publisher
    cause = ("", "")
    if commit.messages:
        for target in targets_of(commit.messages[0]):
            if target.group is not None:
                return SHARED_SUBSCRIPTION, target.group.share
            session = target.session
            if session is None:
                continue
            if not session.policy.reads_log and is_away(session, now):
                return OFFLINE_RECEIVER, session.client_id
            cause = (SERVICE if session.policy.reads_log else LATE_RECEIVER, session.client_id)
    return (WAITING_PUBLISHER, publisher) if is_waiting else cause
