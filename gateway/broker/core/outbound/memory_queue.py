"""QoS 0 delivery, and the queue limits and drop policies of non-persistent sessions.

The fan-out calls ``offer_qos12`` or ``offer_qos0`` for a delivery that is not in the log. Each delivery must end up
sent, queued or counted by ``drop``. It is sent at once only if it overtakes no queued one; the scheduler sends the rest
later. Change the FIFOs only through ``session.queue``, which counts their bytes. A limit of 0 means none.
"""

from typing import Final

from mypy_extensions import i64

from gateway.broker.core.log.priority_queues import queue_for
from gateway.broker.core.model.backlog import Delivery
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.session import Connection, Session
from gateway.broker.core.outbound.send import drop, send_qos0, start_inflight
from gateway.common.base.fifo import Fifo
from gateway.common.base.limits import DROP_NEWEST, PUSH_BACK
from gateway.common.status.drop_reasons import CONGESTED, QOS0_OFFLINE, QUEUE_FULL

SHARE_BYTES: Final = 65_536  # every queue may use this much, even above the broker-wide limit


def offer_qos0(core: Core, session: Session, delivery: Delivery, now: i64) -> None:
    """Send QoS 0 regardless of the inflight window; queue or drop it under congestion."""
    connection = session.connection
    if connection is None:
        drop(core, session, delivery, QOS0_OFFLINE, now)
    elif (
        connection.stamping.enabled
        and connection.connected
        and not connection.congested
        and _follows_conversion(core, session, connection, delivery)
    ):
        enqueue(core, session, delivery, now)
        core.resume_soon(session, now)
    elif connection.congested or connection.qos0_queued or not connection.connected:
        if session.backlog is None and core.limits.mqueue_store_qos0:
            enqueue(core, session, delivery, now)
        else:
            drop(core, session, delivery, CONGESTED, now)
    else:
        send_qos0(core, session, connection, delivery, now)


def _follows_conversion(core: Core, session: Session, connection: Connection, delivery: Delivery) -> bool:
    """Tell whether QoS 0 must queue because it is converted to values in steps, or an earlier message is."""
    if connection.stamping.stamp.values is None:
        return False
    return (
        core.converter.is_large(connection, delivery.message)
        or bool(session.queue.qos0)
        or any(bool(priority_queue.qos0) for priority_queue in session.priority_queues or [])
    )


def offer_qos12(core: Core, session: Session, delivery: Delivery, now: i64) -> None:
    """Send a non-durable QoS 1 or 2 delivery, or queue it."""
    connection = session.connection
    if (
        connection is not None
        and not session.queue.qos12
        and connection.connected
        and not connection.must_pause_sending()
        and not session.inflight.is_full(connection.window)
        and not session.inflight.resend
    ):
        if core.converter.must_queue(connection, delivery.message, now):
            core.resume_soon(session, now)
        elif session.queue.prioritized == 0 and start_inflight(core, session, connection, delivery, now):
            return
    enqueue(core, session, delivery, now)


def enqueue(core: Core, session: Session, delivery: Delivery, now: i64) -> None:
    """Queue in memory. At the limits, drop the oldest QoS 0 message first, otherwise the oldest."""
    limits = core.limits
    size = delivery.message.size
    qos12_queue = session.queue.qos12
    qos0_queue = session.queue.qos0
    if session.priority_queues is not None:
        priority_queue = queue_for(core, session, delivery.message.topic)
        qos12_queue = priority_queue.qos12
        qos0_queue = priority_queue.qos0
    pushes_back = limits.mqueue_policy == PUSH_BACK
    if not pushes_back or delivery.qos == 0 or delivery.group is not None:  # otherwise backpressure enforced the limit
        while exceeds_limits(core, session, qos12_queue, qos0_queue, size):
            victims = queue_to_drop_from(session, qos12_queue, qos0_queue)
            if pushes_back and delivery.qos == 0 and not qos0_queue:
                victims = None  # QoS 0 must not displace QoS 1 or 2
            if limits.mqueue_policy == DROP_NEWEST or victims is None:
                drop(core, session, delivery, QUEUE_FULL, now)
                return
            old = session.queue.pop(core.memory, victims)
            drop(core, session, old, QUEUE_FULL, now)
    session.queue.push(core.memory, qos0_queue if delivery.qos == 0 else qos12_queue, delivery)
    if session.priority_queues is not None:
        connection = session.connection
        if delivery.qos == 0 and connection is not None:
            connection.set_qos0_queued(True)


def queue_to_drop_from(
    session: Session, qos12_queue: Fifo[Delivery], qos0_queue: Fifo[Delivery]
) -> Fifo[Delivery] | None:
    """Choose the queue to drop from: that of the same priority, else that of the lowest priority (the byte limit is
    shared).
    """
    if qos0_queue:
        return qos0_queue
    if qos12_queue:
        return qos12_queue
    for priority_queue in reversed(session.priority_queues or []):
        if priority_queue.qos0:
            return priority_queue.qos0
        if priority_queue.qos12:
            return priority_queue.qos12
    return None


def queue_full(core: Core, session: Session, topic: bytes, size: i64) -> bool:
    """Check the message limit of the topic's priority and the session's byte limit."""
    if session.priority_queues is None:
        return exceeds_limits(core, session, session.queue.qos12, session.queue.qos0, size)
    priority_queue = queue_for(core, session, topic)
    return exceeds_limits(core, session, priority_queue.qos12, priority_queue.qos0, size)


def exceeds_limits(
    core: Core, session: Session, qos12_queue: Fifo[Delivery], qos0_queue: Fifo[Delivery], size: i64
) -> bool:
    """Tell whether another message of ``size`` bytes would exceed the queue's, the session's or the broker's limit."""
    limits = core.limits
    length_max = limits.max_mqueue_len
    if length_max and len(qos12_queue) + len(qos0_queue) >= length_max:
        return True
    bytes_max = limits.max_mqueue_bytes
    if bytes_max and session.queue.bytes + size > bytes_max:
        return True
    broker_bytes_max = limits.waiting_bytes_max
    return (
        broker_bytes_max != 0
        and core.memory.queued_bytes + core.memory.inflight_bytes + size > broker_bytes_max
        and session.queue.bytes + size > SHARE_BYTES
    )


def queue_length(core: Core, session: Session, topic: bytes) -> int:
    """Return the length of the topic's queue."""
    if session.priority_queues is None:
        return len(session.queue.qos12) + len(session.queue.qos0)
    priority_queue = queue_for(core, session, topic)
    return len(priority_queue.qos12) + len(priority_queue.qos0)
