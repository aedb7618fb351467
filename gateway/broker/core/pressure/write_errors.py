"""Failed and hanging commits: retry them, and refuse the clients that have waited too long.

The router calls ``failed`` for each failed commit; ``check_disk`` and ``check_hang`` run once a second. A failed commit
is retried without its messages, which move to the open commit while their publishers wait. After ``error_hold_ms``,
``abandon`` refuses those publishers, so that they know that the messages were not stored.

These rules must hold:
- Messages of ``core.committing`` are never abandoned, since that write may still succeed.
- A message without a publisher (``cannot_refuse``), such as a will, is kept, since nobody would send it again.
- A refused message must not be taken for a duplicate when it returns. So ``abandon`` releases its QoS 2 packet id, and
  resets the detection of Sparkplug duplicates.
"""

from typing import Final

from mypy_extensions import i64

from gateway.broker.core.inbound import delayed
from gateway.broker.core.inbound.pings import release_pingresps
from gateway.broker.core.inbound.publisher_acks import release_acks
from gateway.broker.core.log.durable_queue import drop_entry
from gateway.broker.core.log.group_commit import pending_targets
from gateway.broker.core.log.write_stall import RETRY_MS, can_postpone, clear_error, postpone_messages
from gateway.broker.core.model.backlog import STAGED
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.commit import SEND_CONNACK, Commit
from gateway.broker.core.model.connection import PendingAck
from gateway.broker.core.model.session import Session, full_connection
from gateway.broker.core.outbound.scheduler import send_queued
from gateway.broker.core.outbound.send import drop
from gateway.broker.core.outbound.shared_subscriptions import send_from_groups
from gateway.broker.core.pressure import compaction
from gateway.broker.core.session.lifecycle import disconnect, turn_away
from gateway.broker.core.sparkplug.ingest import reset_duplicates
from gateway.common.status.drop_reasons import DISK
from gateway.mqtt.packets import V5
from gateway.mqtt.reasons import QUOTA_EXCEEDED, SERVER_UNAVAILABLE

HANG_MS: Final = 5000  # a commit takes less on any working disk
COMPACTION_RETRY_MS: Final = 1000


def check_disk(core: Core, now: i64) -> None:
    """Give up on publishes that have waited too long for a failing disk."""
    if core.health.postponed_until and core.committing is None:
        clear_error(core, included_messages=False)
    if core.health.error_since:
        for commit in (core.committing, core.open_commit):
            if commit is not None and commit.acks:
                commit.note_wait(now)
        if core.store_timed_out(now):
            core.may_resume_publishers = True
            abandon_late(core, now)
            refuse_connects(core, now)


def check_hang(core: Core, now: i64) -> None:
    """Detect a commit that never returns, as on a removed SD card. Acknowledgements keep waiting; pings are still
    answered.
    """
    committing = core.committing
    if (
        committing is not None
        and committing.submitted
        and not committing.hangs
        and now - committing.submitted_at >= HANG_MS
    ):
        committing.note_hang()
        core.alarms.append("the disk is not responding")
    release_pingresps(core, now)


def failed(core: Core, text: str, now: i64) -> None:
    """Schedule the retry of a failed commit; the publishers of its messages keep waiting for their acknowledgements."""
    committing = core.committing
    assert committing is not None
    if not core.health.error_since:
        core.alarms.append(f"store write failed: {text}")
    core.health.failed(text, now)
    if committing.compacted:
        compaction.undo(core, committing)
        core.quota.retry_at = now + COMPACTION_RETRY_MS
    committing.note_failure(now)
    if can_postpone(committing):
        postpone_messages(core, committing, now)  # the rest is tried at once
    else:
        committing.retry(now + RETRY_MS)
    if core.store_timed_out(now):
        abandon_late(core, now)


def abandon_late(core: Core, now: i64) -> None:
    """Abandon overdue publishes, except those of the commit in progress, which may still succeed."""
    commit = core.open_commit
    if commit.acks and commit.waits_since and now - commit.waits_since >= core.limits.error_hold_ms:
        abandon(core, commit, now)


def refuse_connects(core: Core, now: i64) -> None:
    """Refuse the clients whose CONNACK cannot be committed, so that they can try another broker."""
    committing = core.committing
    if committing is None or not committing.retry_at or can_postpone(committing):
        return
    if not committing.waits_since or now - committing.waits_since < core.limits.error_hold_ms:
        return
    for commit in (committing, core.open_commit):
        waiting = [waiter for waiter in commit.waiters if waiter.kind == SEND_CONNACK]
        if waiting:
            commit.keep_waiters([waiter for waiter in commit.waiters if waiter.kind != SEND_CONNACK])
            for waiter in waiting:
                assert waiter.connection is not None
                turn_away(core, waiter.connection, SERVER_UNAVAILABLE)


def abandon(core: Core, commit: Commit, now: i64) -> None:
    """Refuse the commit's publishes (MQTT 5) or disconnect their clients (3.1.1); count them as ``disk`` drops."""
    core.alarms.append(f"{len(commit.acks)} publishes could not be stored and were refused")
    acks = commit.take_acks()
    refused: set[int] = set()
    kept = [message for message in commit.messages if message.cannot_refuse and message.pending_targets]
    for message in commit.messages:
        if not message.pending_targets or message.cannot_refuse:
            continue
        refused.add(message.offset)
        message.abandoned = True
        message.owes_puback = False  # it is refused below, not done
        for target in pending_targets(message):
            backlog = target.backlog
            if backlog is not None:
                drop_entry(core, backlog, message, DISK, now)
    staged = [
        session for session in core.by_sid.values() if session.inflight.staged and unstage(core, session, refused, now)
    ]
    commit.keep_messages(kept)
    for session in core.by_sid.values():
        forget_incoming(core, session, commit.number)
    for ack in acks:
        refuse(core, ack, now)
    reset_duplicates(core)
    delayed.abandon(core, commit)
    for session in staged:
        send_queued(core, session, now)
        send_from_groups(core, session, now)


def forget_incoming(core: Core, session: Session, number: int) -> None:
    """Release the inbound QoS 2 ids of an abandoned commit, also for offline sessions."""
    ids = session.awaiting_pubrel.in_commit(number)
    for packet_id in ids:
        session.awaiting_pubrel.release(packet_id)
    if ids:
        core.dirty_session(session)


def unstage(core: Core, session: Session, refused: set[int], now: i64) -> bool:
    """Drop the staged QoS 2 deliveries of refused messages; return True if there were any."""
    deliveries = [
        delivery
        for delivery in session.inflight.by_id.values()
        if delivery.state == STAGED and delivery.message.offset in refused
    ]
    for delivery in deliveries:
        session.inflight.remove(delivery)
        drop(core, session, delivery, DISK, now)
    return len(deliveries) > 0


def refuse(core: Core, ack: PendingAck, now: i64) -> None:
    connection = full_connection(ack.connection)
    if connection.version == V5:
        ack.reason = QUOTA_EXCEEDED
        ack.done = True
        if not connection.closed and not connection.closing:
            release_acks(core, connection)
    else:
        disconnect(core, connection, QUOTA_EXCEEDED, now)
