"""Shared subscriptions: deliver each message to one member.

A group with a persistent member has its own durable queue, so a message that a non-persistent member never acknowledged
remains available to the others.

The fan-out calls ``dispatch`` for a new message, and ``send_from_group`` runs whenever a member may have room. A
delivery gets its QoS and options only from ``assign_to_member``, which also counts it as routed to that member; undo
the count if it cannot be sent. Drops count for the group. A session must have left ``group.members`` before
``hand_over``, or it could be picked again.
"""

from mypy_extensions import i64

from gateway.broker.core.log import drops
from gateway.broker.core.log.durable_queue import (
    add_to_backlog,
    new_delivery,
    online,
    pop,
    put_back,
    requeue,
    settle,
    take_loaded,
    unload,
)
from gateway.broker.core.log.priority_queues import in_memory
from gateway.broker.core.log.readahead import refill
from gateway.broker.core.model.backlog import SENT, WAITING, Backlog, Delivery
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.message import Message
from gateway.broker.core.model.session import Connection, Group, Session, Target
from gateway.broker.core.outbound.memory_queue import offer_qos0, offer_qos12
from gateway.broker.core.outbound.scheduler import send_queued
from gateway.broker.core.outbound.send import drop, has_expired, send_qos0, start_inflight
from gateway.broker.core.outbound.shared_strategies import next_pair, pick
from gateway.common.base.limits import HASH_TOPIC
from gateway.common.status.drop_reasons import EXPIRED, QOS0_OFFLINE, QUEUE_FULL, SHARED_QOS2


def assign_to_member(core: Core, group: Group, session: Session, delivery: Delivery) -> None:
    """Apply the QoS, retain flag and identifier of the member's own subscription."""
    options = group.options[session.sid]
    session.routed_count += 1
    message = delivery.message
    qos: i64 = options.qos
    delivery.qos = max(message.qos, qos) if core.limits.upgrade_qos else min(message.qos, qos)
    delivery.retain = message.retain and options.retain_as_published
    delivery.identifiers = [options.identifier] if options.identifier else None


def dispatch(core: Core, group: Group, message: Message, target: Target, now: i64) -> None:
    """Deliver to a group. For a durable group, QoS 1 and 2 messages are already in the log."""
    backlog = group.backlog
    if backlog is not None and message.offset:
        add_to_backlog(core, backlog, message, target)
        send_from_group(core, group, now)
        return
    session = pick(core, group, message, needs_room=message.qos > 0)
    if session is None:
        session = pick(core, group, message, needs_room=False)
    if session is None:
        drops.drop_message(core, group.sid, QOS0_OFFLINE if message.qos == 0 else QUEUE_FULL, message, queued=False)
        return
    delivery = new_delivery(core, message, qos=2, retain_as_published=False, ids=None, backlog=None)
    delivery.group = group
    assign_to_member(core, group, session, delivery)
    if delivery.qos == 0:
        offer_qos0(core, session, delivery, now)
    else:
        offer_qos12(core, session, delivery, now)


def send_from_group(core: Core, group: Group, now: i64) -> None:
    backlog = group.backlog
    if backlog is None or not online(backlog):
        return
    while True:
        while backlog.loaded_deliveries:
            delivery = backlog.loaded_deliveries.head()
            if delivery.message.expires_at and has_expired(core, delivery, now):
                pop(backlog)
                drops.drop_message(core, group.sid, EXPIRED, delivery.message)
                delivery.message.dropped = True
                settle(core, backlog, delivery, now)
                continue
            if delivery.message.awaits_commit:
                return
            pair = next_pair(core, group, backlog)
            connection: Connection | None = pair[1].connection if pair is not None else None
            if pair is None or connection is None:
                if (
                    core.limits.shared_strategy == HASH_TOPIC
                    and not backlog.at_end()
                    and refill(core, backlog, always=True)
                ):
                    continue  # later messages may be for members that have room
                return
            delivery, session = pair
            if core.converter.must_await_clock(connection, delivery.message):
                return
            assign_to_member(core, group, session, delivery)
            take_loaded(backlog, delivery)
            if delivery.qos == 0:
                send_qos0(core, session, connection, delivery, now)
            elif not start_inflight(core, session, connection, delivery, now):
                session.routed_count -= 1
                put_back(backlog, delivery)
                return
        if backlog.at_end():
            return
        if not refill(core, backlog):
            return


def send_from_groups(core: Core, session: Session, now: i64) -> None:
    for group in session.groups:
        if group.backlog is not None and group.backlog.count:
            send_from_group(core, group, now)


def redistribute(core: Core, group: Group, now: i64) -> None:
    """Redistribute queued messages after a member left or the strategy changed."""
    backlog = group.backlog
    if backlog is None:
        return
    if not online(backlog):
        unload(core, backlog)
    elif not core.stopping:
        send_from_group(core, group, now)


def hand_over(core: Core, session: Session, now: i64) -> None:
    """Pass an ending session's shared messages to other members, except QoS 2 already sent [MQTT-4.8.2-5]."""
    returned: list[Delivery] = []
    for delivery in list(session.inflight.by_id.values()):
        group = delivery.group
        if group is None:
            continue
        session.inflight.remove(delivery)
        if delivery.qos == 2 and delivery.state == SENT:
            drop(core, session, delivery, SHARED_QOS2, now)
        elif delivery.state <= SENT:
            returned.append(delivery)
    shared = [delivery for delivery in in_memory(session) if delivery.qos and delivery.group is not None]
    session.queue.remove(core.memory, session.priority_queues, shared)
    returned.extend(shared)
    for delivery in returned:
        group = delivery.group
        assert isinstance(group, Group)
        if delivery.backlog is not None:
            requeue(core, delivery.backlog, delivery)
        else:
            delivery.state = WAITING
            other = pick(core, group, delivery.message, needs_room=False) if group.members else None
            if other is None:
                drops.drop_message(core, group.sid, QUEUE_FULL, delivery.message, queued=False)
            else:
                assign_to_member(core, group, other, delivery)
                offer_qos12(core, other, delivery, now)
    for delivery in returned:
        group = delivery.group
        if isinstance(group, Group) and group.members:
            send_from_group(core, group, now)


def send_to_owner(core: Core, backlog: Backlog, now: i64) -> None:
    """Send this queue's pending messages to the session or shared group that owns the queue."""
    owner = backlog.owner
    if isinstance(owner, Session):
        send_queued(core, owner, now)
    elif isinstance(owner, Group):
        send_from_group(core, owner, now)
