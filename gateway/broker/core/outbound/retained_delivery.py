"""Deliver retained messages to new subscriptions, at the subscriber's pace.

They can exceed any queue, so they are read from the retained store on demand. A persistent session queues them in small
batches. Until the last one is acknowledged, a flag in the subscription's row makes a restart begin again.

SUBSCRIBE stores that flag, RETAINED_PENDING, and sets ``subscription.flagged``. After the SUBACK it calls
``start_retained``. If all messages can be queued at once, ``on_queued`` clears the flag when they are on disk.
Otherwise the cursor takes the flag over (``cursor.stored``), and ``finish`` clears it when they are settled. Clearing
it earlier would let a crash lose them.

A cursor advances only after its message was queued, sent or deliberately skipped.
"""

from typing import Final

from mypy_extensions import i64

from gateway.broker.core.log.arrival import inherit_arrival
from gateway.broker.core.log.deferred_write import append_copy, may_defer
from gateway.broker.core.log.durable_queue import new_delivery
from gateway.broker.core.log.priority_queues import backlog_for
from gateway.broker.core.log.write_stall import no_room
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.commit import RETAINED_QUEUED
from gateway.broker.core.model.message import Message
from gateway.broker.core.model.retained import RetainedCursor
from gateway.broker.core.model.session import Session, Target
from gateway.broker.core.outbound.memory_queue import offer_qos0, offer_qos12, queue_full, queue_length
from gateway.broker.core.outbound.ownership import withholds_command
from gateway.broker.core.outbound.permissions import withholds, withholds_tag_topic
from gateway.broker.core.outbound.scheduler import send_queued
from gateway.common.base.fifo import Fifo
from gateway.common.base.store_batch import SubscriptionRow
from gateway.common.base.topics import Subscription

RETAINED_PENDING: Final = 0x40  # the flag in a subscription's row, in a reserved bit of the options
BATCH_MESSAGES: Final = 256
BATCH_BYTES: Final = 65_536
QUEUE_MESSAGES: Final = 500  # limit for an in-memory queue of unlimited length


def start_retained(
    core: Core, session: Session, subscriptions: list[Subscription], now: i64, resend: bool = False
) -> None:
    """Start retained-message delivery for new subscriptions; each replaces the pending delivery for the same filter."""
    filters = {subscription.filter for subscription in subscriptions}
    old = [
        cursor
        for cursor in session.retained.cursors
        if cursor.subscription.filter in session.subscriptions and cursor.subscription.filter not in filters
    ]
    session.retained.cursors = Fifo(
        old
        + [
            RetainedCursor(subscription, core.retained.scan(subscription.filter), resend)
            for subscription in subscriptions
        ]
    )
    send_pending_retained(core, session, now)
    if session.retained.cursors and session.durable:
        core.awaiting_retained[session] = True
        for cursor in session.retained.cursors:
            if not cursor.stored:
                cursor.stored = True
                store_row(core, session, cursor.subscription.filter, RETAINED_PENDING)
        core.open_commit.schedule(now)


def resume(core: Core, rows: list[SubscriptionRow]) -> None:
    """Resume pending deliveries at start-up, once the retained messages are loaded."""
    for sid, filter, options, _ in rows:
        session = core.by_sid.get(sid)
        if options & RETAINED_PENDING and session is not None and filter in session.subscriptions:
            cursor = RetainedCursor(session.subscriptions[filter], core.retained.scan(filter), resend=True)
            cursor.stored = True
            session.retained.cursors.append(cursor)
            core.awaiting_retained[session] = True


def store_row(core: Core, session: Session, filter: str, flag: int) -> None:
    subscription = session.subscriptions.get(filter)
    if subscription is not None:
        core.open_commit.put_subscription(session.sid, filter, subscription.options | flag, subscription.identifier)


def pending_flag(session: Session, filter: str) -> int:
    for cursor in session.retained.cursors:
        if cursor.stored and cursor.subscription.filter == filter:
            return RETAINED_PENDING
    return 0


def check(core: Core, now: i64) -> None:
    """Continue deliveries once a second: a batch may have ended without an acknowledgement, or the store may have room
    again.
    """
    for session in list(core.awaiting_retained):
        send_pending_retained(core, session, now)
        if not session.retained.cursors:
            del core.awaiting_retained[session]


def send_pending_retained(core: Core, session: Session, now: i64) -> None:
    """Send retained messages while the session has room; call again when it may have more room."""
    budget = batch_bytes(core, session) if session.retained.cursors and session.durable else 0
    queued_before = session.retained.last_queued_offset
    while session.retained.cursors:
        cursor = session.retained.cursors.head()
        subscription = cursor.subscription
        entry = core.retained.peek(cursor.scan) if subscription.filter in session.subscriptions else None
        if entry is None:
            if not finish(core, session, cursor, now):
                break
            continue
        message = entry.message
        goes_to_log = session.durable and delivery_qos(core, message, subscription) > 0
        # A replacement has gone out live, unless it was QoS 0 and the session was offline.
        replaced = entry.version > cursor.scan.version and (goes_to_log or not session.durable)
        if replaced or (message.expires_at and message.expires_at <= now) or withholds(session, entry.topic):
            pass
        elif withholds_tag_topic(core, session.sid, entry.topic) or withholds_command(core, session, entry.topic):
            pass
        elif cursor.resend and not session.policy.may_resend(entry.topic, message):
            pass
        elif goes_to_log and budget > 0:
            budget -= max(message.size, BATCH_BYTES // BATCH_MESSAGES)
            into_queue(core, session, cursor, message, now)
        elif not goes_to_log and has_room(core, session, message, subscription):
            deliver_one(core, session, subscription, message, now)
        else:
            break
        cursor.scan.after = entry.order
    if session.retained.last_queued_offset != queued_before:
        send_queued(core, session, now)


def batch_bytes(core: Core, session: Session) -> i64:
    """Return the bytes that a persistent session may queue now: 0 until the previous batch was sent."""
    if no_room(core):
        return 0
    last_queued = session.retained.last_queued_offset
    if last_queued:
        for backlog in session.priority_backlogs():
            if backlog.count > 0 and backlog.first_unsent_offset(core.log.next_offset) <= last_queued:
                return 0
    quota: i64 = core.limits.store_bytes_max
    if 0 < quota < 16 * BATCH_BYTES:
        return quota // 16 + 1  # a full batch would overrun a small store
    return BATCH_BYTES


def finish(core: Core, session: Session, cursor: RetainedCursor, now: i64) -> bool:
    """End a cursor that has no more topics. Return False while its queued messages are not all settled."""
    if cursor.stored:
        if session.retained.last_queued_offset and any(
            backlog.count > 0
            and backlog.first_pending_offset(core.log.next_offset) <= session.retained.last_queued_offset
            for backlog in session.priority_backlogs()
        ):
            return False
        store_row(core, session, cursor.subscription.filter, 0)
        core.commit_lazily(now)
    elif cursor.subscription.flagged:
        core.run_after_commit(RETAINED_QUEUED, None, session, value=0, data=cursor.subscription.filter.encode())
    session.retained.cursors.popleft()
    return True


def on_queued(core: Core, session: Session, filter: str, now: i64) -> None:
    """Clear a subscription's pending flag once its retained messages, which fit into one batch, are on disk."""
    if session.sid in core.by_sid and not any(
        subscription.filter == filter and subscription.flagged for subscription in session.retained.new_subscriptions
    ):
        store_row(core, session, filter, pending_flag(session, filter))
        core.open_commit.schedule(now)


def into_queue(core: Core, session: Session, cursor: RetainedCursor, retained: Message, now: i64) -> None:
    """Append a copy of a retained message, with its arrival time, to the session's queue on disk."""
    subscription = cursor.subscription
    message = inherit_arrival(
        core,
        Message(retained.topic, retained.payload, retained.qos, True, retained.props, retained.expires_at),
        retained,
    )
    session.routed_count += 1
    target = Target(
        session,
        None,
        subscription.qos,
        no_local=False,
        retain_as_published=True,
        identifiers=[subscription.identifier] if subscription.identifier else None,
    )
    if session.priority_queues is not None:
        target.backlog = backlog_for(core, session, message.topic, for_qos0=False)
    defer = cursor.stored and delivery_qos(core, message, subscription) == 1 and may_defer(core, [target])
    copy = append_copy(core, target, message, defer_from=now if defer else 0)
    copy.cannot_refuse = True  # it has no publisher, so a failing store keeps it
    session.retained.last_queued_offset = copy.offset


def delivery_qos(core: Core, message: Message, subscription: Subscription) -> int:
    """Return the delivery QoS."""
    return max(message.qos, subscription.qos) if core.limits.upgrade_qos else min(message.qos, subscription.qos)


def has_room(core: Core, session: Session, message: Message, subscription: Subscription) -> bool:
    """Tell whether the session can take a retained message now. QoS 0 is sent directly; QoS 1 and 2 leave half of the
    queue free for live messages.
    """
    connection = session.connection
    if connection is None or not connection.connected or connection.closing:
        return False
    if delivery_qos(core, message, subscription) == 0:
        return not connection.congested
    ahead = queue_length(core, session, message.topic)
    if ahead == 0:
        return True
    limits = core.limits
    limit: i64 = limits.max_mqueue_len
    bytes_max: i64 = limits.max_mqueue_bytes
    if ahead >= (limit // 2 if limit else QUEUE_MESSAGES) or queue_full(core, session, message.topic, message.size):
        return False
    return bytes_max == 0 or session.queue.bytes + message.size <= bytes_max // 2


def deliver_one(core: Core, session: Session, subscription: Subscription, retained: Message, now: i64) -> None:
    """Deliver with the RETAIN flag set [MQTT-3.3.1-8]."""
    message = inherit_arrival(
        core,
        Message(retained.topic, retained.payload, retained.qos, True, retained.props, retained.expires_at),
        retained,
    )
    ids = [subscription.identifier] if subscription.identifier else None
    session.routed_count += 1
    delivery = new_delivery(core, message, subscription.qos, retain_as_published=True, ids=ids, backlog=None)
    if delivery.qos == 0:
        offer_qos0(core, session, delivery, now)
    else:
        offer_qos12(core, session, delivery, now)
