"""Handle PUBACK, PUBREC and PUBCOMP from subscribers, which include outputs and the remote brokers of uplinks.

The router calls the ``on_`` function of each packet. A delivery ends in two steps: ``settle_acknowledged`` removes the
message from its durable queue, and ``complete`` frees its packet id and window slot. The second step sends further
messages, so it comes last. A reason code from 0x80 on is a refusal.

QoS 1 takes both steps at the PUBACK. QoS 2 is settled at the PUBREC (on an uplink, at the PUBCOMP), and goes from SENT
through RELEASING to RELEASED. With a durable queue, the PUBREL waits in RELEASING until the PUBREC is on disk:
otherwise a crash would send the PUBLISH again after the client has forgotten its id.
"""

from mypy_extensions import i64

from gateway.broker.core.log import outcomes
from gateway.broker.core.log.durable_queue import settle
from gateway.broker.core.model.backlog import RELEASED, RELEASING, SENT, STAGED, Delivery
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.commit import SEND_PUBREL
from gateway.broker.core.model.session import Connection, Session
from gateway.broker.core.outbound.rejection import dead_letter, remove_inflight
from gateway.broker.core.outbound.retained_delivery import send_pending_retained
from gateway.broker.core.outbound.scheduler import has_queued, send_queued
from gateway.broker.core.outbound.send import drop, send_next_part
from gateway.broker.core.outbound.shared_subscriptions import send_from_groups
from gateway.common.base.identity import quoted
from gateway.common.status.drop_reasons import REFUSED
from gateway.mqtt.encode import encode_ack
from gateway.mqtt.errors import ProtocolError
from gateway.mqtt.packets import PUBREL, V5, Ack
from gateway.mqtt.reasons import NO_MATCHING_SUBSCRIBERS, PACKET_IDENTIFIER_NOT_FOUND, reason_name


def complete(core: Core, session: Session, delivery: Delivery, now: i64) -> None:
    session.delivered_count += 1
    free_slot(core, session, delivery, now)
    session.policy.on_completed(now)


def free_slot(core: Core, session: Session, delivery: Delivery, now: i64) -> None:
    """Free the delivery's packet id and window slot, and continue everything that may have waited for them."""
    session.inflight.remove(delivery)
    connection = session.connection
    if connection is not None and connection.full_window and session.inflight.used < connection.window:
        connection.restore_window()  # the next large message narrows it again
    if delivery.qos == 2 and session.backlog is not None:
        core.dirty_session(session)
        core.commit_lazily(now)
    if has_queued(session):
        send_queued(core, session, now)
    if core.paused_connections:
        core.may_resume_publishers = True
    if session.groups:
        send_from_groups(core, session, now)
    if session.retained.cursors:
        send_pending_retained(core, session, now)


def settle_acknowledged(core: Core, session: Session, delivery: Delivery, now: i64) -> None:
    backlog = delivery.backlog
    if backlog is not None:
        outcomes.acknowledged(core, session, delivery)
        settle(core, backlog, delivery, now)


def on_refusal(core: Core, session: Session, delivery: Delivery, reason: int, now: i64) -> None:
    """Handle a failing PUBACK or PUBREC. A subscriber does not get the message again [MQTT-4.4.0-2]."""
    if session.policy.on_refused(delivery, reason, now):
        return
    topic = quoted(delivery.message.topic.decode())
    core.log_lines.append(
        f"subscriber {quoted(session.client_id)} refused a message on {topic} ({reason_name(reason)}): dropped"
    )
    drop(core, session, delivery, REFUSED, now)
    if delivery.qos == 2:
        delivery.state = RELEASED
    free_slot(core, session, delivery, now)


def on_puback(core: Core, session: Session, ack: Ack, now: i64) -> None:
    """End the delivery, also if it is refused [MQTT-4.3.2]; ignore an unknown packet id.

    A message that is sent in parts gets a PUBACK for each, and ends with the last.
    """
    core.counters.puback_received += 1
    delivery = session.inflight.by_id.get(ack.packet_id)
    if delivery is None:
        return
    if delivery.qos != 1:
        raise ProtocolError("PUBACK for a QoS 2 message")
    if delivery.state != SENT:
        return
    if ack.reason >= 0x80:
        if not session.policy.is_output or delivery.backlog is None:
            on_refusal(core, session, delivery, ack.reason, now)
            return
        why = None if ack.properties is None else ack.properties.reason_string
        session.inflight.note_refusal(delivery, why or reason_name(ack.reason))  # its other parts are still sent
    if session.inflight.has_sent_parts and not delivery.uses_window_slot:
        return  # it may be for one part, sent on an earlier connection; the whole message is retransmitted
    if session.inflight.unsent_parts and send_next_part(core, session, delivery, now):
        send_queued(core, session, now)
        return
    if session.inflight.refusals and (refusal := session.inflight.refusals.get(int(delivery.packet_id), "")):
        remove_inflight(core, session, delivery)
        dead_letter(core, session, delivery, REFUSED, refusal)
        return
    if delivery.backlog is not None:
        # An upgraded message has until its commit is due; it may have spent the whole window in the buffer.
        in_time = now - delivery.sent_at <= core.limits.commit_window_ms or now < delivery.message.commit_due_at
        session.ack_pace.record(in_time, now)
        if delivery.message.is_awaited:
            session.ack_pace.record_awaited(now - delivery.sent_at <= core.commit_ms)
    delivery.is_unheard = ack.reason == NO_MATCHING_SUBSCRIBERS
    if delivery.is_unheard and session.policy.takes_back(delivery, now):
        return
    settle_acknowledged(core, session, delivery, now)
    session.policy.on_accepted(delivery, now)
    complete(core, session, delivery, now)


def on_pubrec(core: Core, connection: Connection, session: Session, ack: Ack, now: i64) -> None:
    core.counters.pubrec_received += 1
    delivery = session.inflight.by_id.get(ack.packet_id)
    if ack.reason >= 0x80 and (delivery is None or delivery.state != SENT):
        return  # no PUBREL follows a failing PUBREC (section 4.3.3)
    if delivery is None or delivery.state == STAGED:
        reason = PACKET_IDENTIFIER_NOT_FOUND if connection.version == V5 else 0
        core.counters.pubrel_sent += 1
        core.send(connection, encode_ack(PUBREL, ack.packet_id, reason, connection.version))
        return
    if delivery.qos != 2:
        raise ProtocolError("PUBREC for a QoS 1 message")
    if delivery.state == SENT:
        if ack.reason >= 0x80:
            on_refusal(core, session, delivery, ack.reason, now)
            return
        if not session.policy.keeps_until_pubcomp:
            settle_acknowledged(core, session, delivery, now)
        elif not delivery.is_inflight and delivery.backlog is not None and not delivery.backlog.ended:
            return  # restored, and about to be retransmitted
        delivery.is_unheard = ack.reason == NO_MATCHING_SUBSCRIBERS
        session.policy.on_accepted(delivery, now)
        if session.backlog is not None or delivery.backlog is not None:
            delivery.state = RELEASING
            core.dirty_session(session)
            core.run_after_commit(SEND_PUBREL, None, session, value=ack.packet_id, data=b"")
            return
        delivery.state = RELEASED
        delivery.sent_at = now
    if delivery.state == RELEASED:
        core.counters.pubrel_sent += 1
        core.send(connection, encode_ack(PUBREL, ack.packet_id, 0, connection.version))


def send_pubrel(core: Core, session: Session, packet_id: int, now: i64) -> None:
    """Send PUBREL once the PUBREC is committed."""
    delivery = session.inflight.by_id.get(packet_id)
    if delivery is None or delivery.state != RELEASING:
        return
    delivery.state = RELEASED
    delivery.sent_at = now
    connection = session.connection
    if connection is not None and connection.connected and not connection.closing:
        core.counters.pubrel_sent += 1
        core.send(connection, encode_ack(PUBREL, packet_id, 0, connection.version))


def on_pubcomp(core: Core, session: Session, ack: Ack, now: i64) -> None:
    core.counters.pubcomp_received += 1
    delivery = session.inflight.by_id.get(ack.packet_id)
    if delivery is None:
        return
    if delivery.qos != 2:
        raise ProtocolError("PUBCOMP for a QoS 1 message")
    if delivery.state != RELEASED:
        return
    if not session.policy.keeps_until_pubcomp:
        complete(core, session, delivery, now)
    elif not delivery.is_inflight:  # only the packet id was left
        session.routed_count -= 1
        free_slot(core, session, delivery, now)
    elif ack.reason >= 0x80 and delivery.uses_window_slot:  # the peer has forgotten the message since its PUBREC
        on_refusal(core, session, delivery, ack.reason, now)
    elif not (delivery.is_unheard and session.policy.takes_back(delivery, now)):
        settle_acknowledged(core, session, delivery, now)
        complete(core, session, delivery, now)
