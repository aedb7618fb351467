"""Send queued messages as far as the window and the connection allow, after an acknowledgement, write or commit.

``send_queued`` is the entry point, and does nothing if nothing can be sent. Retransmissions go first, then QoS 0 in
memory, the queue on disk (``backlog``), and QoS 1 and 2 in memory. With priorities, that order applies within each.
Sparkplug data that has waited for its birth comes last.

These rules must hold:
- A function that sends one message returns True only if it made progress, since its callers loop on that.
- A message that must wait stays at the head of its queue, and something must call ``send_queued`` again: an
  acknowledgement, a commit, a completed read or write, or an entry in ``core.periodic.resume_at``.
- A queued message with a packet id was sent before a restart. One without may have been sent too, if it was requeued.
- Any send can congest the connection, so loops ask ``must_pause_sending`` each time.
- ``send.send_directly`` bypasses this module for an empty queue. A new reason to wait must be checked there too.
"""

from mypy_extensions import i64

from gateway.broker.core.log.durable_queue import pop, put_back
from gateway.broker.core.log.priority_queues import barrier, has_messages, has_queued_qos0, next_in_round
from gateway.broker.core.log.readahead import refill
from gateway.broker.core.model.backlog import RELEASED, SENT, STAGED, Backlog, Delivery, PriorityQueue
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.connection import APPLICATION, DEVICE, FILL_MAX
from gateway.broker.core.model.policy import PASS, SET_ASIDE
from gateway.broker.core.model.session import Connection, Session
from gateway.broker.core.outbound import birth_queue
from gateway.broker.core.outbound.flush_policy import add_to_batch, device_drop_reason
from gateway.broker.core.outbound.send import (
    drop,
    expire_inflight,
    has_expired,
    is_late_command,
    retransmit_restored,
    send_qos0,
    start_inflight,
    write,
)
from gateway.common.base.fifo import Fifo
from gateway.common.status.drop_reasons import ACL, EXPIRED, TOO_LARGE
from gateway.mqtt.encode import encode_ack
from gateway.mqtt.packets import PUBREL


def send_staged(core: Core, session: Session, packet_id: int, now: i64) -> None:
    """Send a QoS 2 delivery whose message and packet id are now on disk."""
    delivery = session.inflight.by_id.get(packet_id)
    if delivery is None or delivery.state != STAGED:
        return
    session.inflight.unstage(delivery)
    connection = session.connection
    if connection is None or not delivery.uses_window_slot:
        send_queued(core, session, now)  # staged on an earlier connection: it goes with the retransmissions
        return
    write(core, connection, delivery, dup=False, now=now)
    if session.inflight.staged == 0:
        send_queued(core, session, now)


def has_queued(session: Session) -> bool:
    """Tell cheaply whether send_queued() might have work; after most acknowledgements it has none."""
    backlog = session.backlog
    if backlog is not None and (backlog.loaded_deliveries or not backlog.is_fully_loaded):
        return True
    return (
        bool(session.queue.qos12)
        or bool(session.queue.qos0)
        or bool(session.inflight.resend)
        or session.priority_queues is not None
        or (session.birth_queue is not None and session.birth_queue.backlog.count > 0)
    )


def send_queued(core: Core, session: Session, now: i64) -> None:
    """Send as many queued messages as the inflight window and the connection allow."""
    connection = session.connection
    if connection is None or not connection.connected:
        return
    if connection.must_pause_sending():
        if connection.congested and not connection.closing:
            send_while_congested(core, session, connection, now)
    elif connection.flush.path == APPLICATION and not connection.flush.in_batch:
        send_queued_batch(core, session, connection, now)
    else:
        send_from_all_queues(core, session, connection, now)


def send_while_congested(core: Core, session: Session, connection: Connection, now: i64) -> None:
    """Send one message of any QoS per free inflight slot to a congested connection, while it is below its high
    watermark.
    """
    free_slots: i64 = connection.window - session.inflight.used
    high = core.high_watermark()
    while (
        free_slots > 0
        and not session.inflight.resend
        and connection.unsent_bytes + connection.out.size <= high
        and send_next(core, session, connection, now)
    ):
        free_slots -= 1


def send_next(core: Core, session: Session, connection: Connection, now: i64) -> bool:
    """Send or drop the next queued message; return False if none can be."""
    priority_queues = session.priority_queues
    if priority_queues is not None:
        return send_by_priority(core, session, connection, priority_queues, now)
    if session.queue.qos0:
        return send_memory_qos0(core, session, connection, session.queue.qos0, now)
    backlog = session.backlog
    if backlog is not None:
        if not backlog.loaded_deliveries and not backlog.is_fully_loaded:
            refill(core, backlog)
        if backlog.loaded_deliveries:
            return send_backlog_head(core, session, connection, backlog, now)
    return (
        bool(session.queue.qos12)
        and not session.inflight.is_full(connection.window)
        and send_memory_qos12(core, session, connection, session.queue.qos12, now)
    )


def send_queued_batch(core: Core, session: Session, connection: Connection, now: i64) -> None:
    """Send and flush at most BATCH_MAX packets per loop iteration, for fairness; on_writable() continues."""
    connection.flush.in_batch = True
    send_from_all_queues(core, session, connection, now)
    connection.flush.end_batch()
    if connection.out.size:
        core.schedule_write(connection)


def send_from_all_queues(core: Core, session: Session, connection: Connection, now: i64) -> None:
    if session.inflight.resend and not retransmit_inflight(core, session, connection, now):
        return
    send_from_usual_queues(core, session, connection, now)
    waited = session.birth_queue
    if waited is not None and waited.backlog.count > 0 and not birth_queue.is_resting(core, session, waited, now):
        send_from_backlog(core, session, connection, waited.backlog, now)


def send_from_usual_queues(core: Core, session: Session, connection: Connection, now: i64) -> None:
    priority_queues = session.priority_queues
    if priority_queues is not None:
        while not connection.must_pause_sending() and send_by_priority(core, session, connection, priority_queues, now):
            pass
        return
    while session.queue.qos0:
        if not send_memory_qos0(core, session, connection, session.queue.qos0, now) or connection.must_pause_sending():
            return
    backlog = session.backlog
    if backlog is not None:
        send_from_backlog(core, session, connection, backlog, now)
    while (
        session.queue.qos12 and not session.inflight.is_full(connection.window) and not connection.must_pause_sending()
    ):
        if not send_memory_qos12(core, session, connection, session.queue.qos12, now):
            break


def send_memory_qos0(
    core: Core, session: Session, connection: Connection, qos0_queue: Fifo[Delivery], now: i64
) -> bool:
    """Send the head of a queue of QoS 0; return False if it must wait."""
    if core.converter.is_converting(session, connection, qos0_queue.head(), now):
        return False
    delivery = session.queue.pop(core.memory, qos0_queue)
    if delivery.message.expires_at and delivery.message.expires_at < now:
        drop(core, session, delivery, EXPIRED, now)
    else:
        send_qos0(core, session, connection, delivery, now)
    return True


def send_memory_qos12(core: Core, session: Session, connection: Connection, queue: Fifo[Delivery], now: i64) -> bool:
    """Send the head of an in-memory queue into a free slot; return False if it must wait."""
    if core.converter.is_converting(session, connection, queue.head(), now):
        return False
    delivery = session.queue.pop(core.memory, queue)
    if delivery.message.expires_at and delivery.message.expires_at < now:
        drop(core, session, delivery, EXPIRED, now)
    elif not start_inflight(core, session, connection, delivery, now):
        session.queue.put_back(core.memory, queue, delivery)
        return False
    return True


def send_by_priority(
    core: Core, session: Session, connection: Connection, priority_queues: list[PriorityQueue], now: i64
) -> bool:
    """Send one message of the priority that is scheduled next, QoS 0 first because it needs no inflight slot.

    Return False if nothing is queued or loaded, or if that priority waits for a slot. QoS 0 messages of a lower
    priority do not overtake it.
    """
    unsubscribed = session.unsubscribed_backlog
    if (
        unsubscribed is not None
        and unsubscribed.count
        and has_messages(core, unsubscribed, session.policy.aside_before())
    ):
        return bool(unsubscribed.loaded_deliveries) and send_backlog_head(core, session, connection, unsubscribed, now)
    before = barrier(core, session)
    priority_queue = next_in_round(core, priority_queues, before)
    if priority_queue is None:
        resume_qos0(connection, session)
        return False
    qos0_backlog = priority_queue.qos0_backlog
    backlog = priority_queue.backlog
    if priority_queue.qos0:
        if not send_memory_qos0(core, session, connection, priority_queue.qos0, now):
            return False
    elif qos0_backlog is not None and has_loaded_before(qos0_backlog, before):
        if not send_backlog_head(core, session, connection, qos0_backlog, now):
            return False
        if not qos0_backlog.is_fully_loaded:
            refill(core, qos0_backlog)
    elif backlog is not None and has_loaded_before(backlog, before):
        if not send_backlog_head(core, session, connection, backlog, now):
            return False
        if not backlog.is_fully_loaded:
            refill(core, backlog)
    elif priority_queue.qos12 and not session.inflight.is_full(connection.window):
        if not send_memory_qos12(core, session, connection, priority_queue.qos12, now):
            return False
    else:
        return False
    priority_queue.credit -= 1
    resume_qos0(connection, session)
    return True


def has_loaded_before(backlog: Backlog, before: i64) -> bool:
    """Tell whether the queue's next message is in RAM, and below the offset ``before`` (0 = any)."""
    return bool(backlog.loaded_deliveries) and (before == 0 or backlog.loaded_deliveries.head().message.offset < before)


def resume_qos0(connection: Connection, session: Session) -> None:
    """Re-enable the QoS 0 fast path once no QoS 0 is queued."""
    if connection.qos0_queued and not has_queued_qos0(session):
        connection.set_qos0_queued(False)


def send_from_backlog(core: Core, session: Session, connection: Connection, backlog: Backlog, now: i64) -> None:
    """Fill the window from a durable queue. After FILL_MAX messages, the next write continues."""
    can_send = True
    handled: i64 = 0
    while can_send:
        while backlog.loaded_deliveries and not connection.must_pause_sending():
            if handled == FILL_MAX:
                connection.flush.more = True
                core.schedule_write(connection)
                return
            if not send_backlog_head(core, session, connection, backlog, now):
                can_send = False
                break
            handled += 1
            core.work += 1
        if backlog.at_end() or not refill(core, backlog):  # read ahead even if nothing can be sent now
            return
        if session.inflight.is_full(connection.window) or connection.must_pause_sending() or session.inflight.staged:
            return


def send_backlog_head(core: Core, session: Session, connection: Connection, backlog: Backlog, now: i64) -> bool:
    """Send or drop the first message of a durable queue; return False if it must wait. QoS 1 never overtakes a QoS 2
    message that awaits its commit.
    """
    delivery = backlog.loaded_deliveries.head()
    if delivery.packet_id:
        return send_restored(core, session, connection, backlog, now)
    if delivery.message.expires_at and not session.policy.ignores_expiry and has_expired(core, delivery, now):
        drop(core, session, pop(backlog), EXPIRED, now)
        return True
    if connection.flush.path == DEVICE and (drop_reason := device_drop_reason(session, backlog, delivery.message, now)):
        drop(core, session, pop(backlog), drop_reason, now)
        return True
    if is_held_back(core, session, connection, delivery, now):
        return False
    if session.policy.keeps_queue or session.policy.paces:
        verdict = session.policy.screen(backlog, delivery, now)
        if verdict != PASS:
            return verdict == SET_ASIDE
    checks_acl = session.checks_acl_at_delivery or backlog is session.unsubscribed_backlog
    if checks_acl and not session.policy.keeps_queue and is_denied(session, delivery):
        drop(core, session, pop(backlog), ACL, now)  # it can no longer wait for a permission
        return True
    if awaits_birth(core, session, connection, delivery, now):
        return birth_queue.set_aside(core, session, backlog, now)
    if core.converter.is_converting(session, connection, delivery, now):
        return False
    return start_durable(core, session, connection, backlog, now)


def send_restored(core: Core, session: Session, connection: Connection, backlog: Backlog, now: i64) -> bool:
    """Take a first message that has its packet id from before a restart; return False if it must wait."""
    delivery = backlog.loaded_deliveries.head()
    if delivery.state != SENT:
        pop(backlog)
        return True
    if session.inflight.is_full(connection.window) or core.converter.is_converting(session, connection, delivery, now):
        return False
    pop(backlog)
    retransmit_restored(core, session, connection, delivery, now)
    if session.inflight.resend:  # the PUBREL of an expired command
        return retransmit_inflight(core, session, connection, now)
    return True


def is_held_back(core: Core, session: Session, connection: Connection, delivery: Delivery, now: i64) -> bool:
    """Tell whether a message waits for the window, a commit, the rate limit or the clock."""
    if delivery.qos and (session.inflight.is_full(connection.window) or session.packet_ids.awaits_commit()):
        return True
    if delivery.qos == 1 and (session.inflight.staged or delivery.message.awaits_commit):
        return True
    return throttled(core, session, now) or core.converter.must_await_clock(connection, delivery.message)


def awaits_birth(core: Core, session: Session, connection: Connection, delivery: Delivery, now: i64) -> bool:
    needs_names = session.policy.names_metrics or connection.stamping.sends_definitions
    return needs_names and core.converter.awaits_birth(delivery.message, now)


def start_durable(core: Core, session: Session, connection: Connection, backlog: Backlog, now: i64) -> bool:
    """Send the first message of a durable queue; return False if no packet id is available."""
    delivery = pop(backlog)
    if delivery.qos and not start_inflight(core, session, connection, delivery, now):
        put_back(backlog, delivery)
        return False
    if session.policy.paces:
        session.policy.on_dequeued()
    if session.limits.drain is not None:
        session.limits.drain.spend(delivery.message.size)
    if delivery.qos == 0:
        send_qos0(core, session, connection, delivery, now)
    return True


def is_denied(session: Session, delivery: Delivery) -> bool:
    return session.permissions is not None and session.permissions.withholds(delivery.message.topic.decode())


def throttled(core: Core, session: Session, now: i64) -> bool:
    """Check the drain rate limit; a session that has to wait is resumed by a later tick."""
    if session.limits.drain is None:
        return False
    wait = session.limits.drain.wait(now)
    if wait:
        core.periodic.resume_at[session] = now + wait
        core.wake(now + wait)
    return wait != 0


def retransmit_inflight(core: Core, session: Session, connection: Connection, now: i64) -> bool:
    """Retransmit after a reconnect, with the same ids and order [MQTT-4.4.0-1]; return True when finished."""
    while session.inflight.resend:
        packet_id = session.inflight.resend.head()
        delivery = session.inflight.by_id.get(packet_id)
        if delivery is None:
            session.inflight.resent()
        elif delivery.state == STAGED:
            return False  # nothing may overtake it while its commit is pending
        elif delivery.state == SENT and is_late_command(core, delivery, now):
            session.inflight.resent()
            expire_inflight(core, session, delivery, now)
        elif delivery.state == SENT:
            if (
                session.inflight.is_full(connection.window)
                or connection.must_pause_sending()
                or core.converter.is_converting(session, connection, delivery, now)
            ):
                return False
            session.inflight.resent()
            delivery.sent_at = now
            if write(core, connection, delivery, dup=True, now=now):
                session.inflight.occupy(delivery)
            else:
                session.inflight.remove(delivery)
                drop(core, session, delivery, TOO_LARGE, now)
        else:
            if connection.must_pause_sending():
                return False
            session.inflight.resent()
            if delivery.state == RELEASED:
                delivery.sent_at = now
                retransmit_pubrel(core, connection, packet_id)
    return True


def retransmit_pubrel(core: Core, connection: Connection, packet_id: int) -> None:
    data = encode_ack(PUBREL, packet_id, 0, connection.version)
    core.counters.pubrel_sent += 1
    if connection.flush.in_batch:
        connection.out.write(data)
        add_to_batch(core, connection)
    else:
        core.send(connection, data)
