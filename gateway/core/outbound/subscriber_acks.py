"""Handle PUBACK, PUBREC and PUBCOMP from subscribers."""

from mypy_extensions import i64

from gateway.core.base.identity import quoted
from gateway.core.log import outcomes
from gateway.core.log.deferred_write import record_ack
from gateway.core.log.durable_queue import settle
from gateway.core.model.broker_state import Core
from gateway.core.model.commit import RELEASE
from gateway.core.model.inflight import RELEASED, RELEASING, SENT, STAGED
from gateway.core.model.session import Channel, Delivery, Session
from gateway.core.outbound import uplink_isolation
from gateway.core.outbound.retained_delivery import pump_retained
from gateway.core.outbound.scheduler import has_queued, pump
from gateway.core.outbound.send import drop
from gateway.core.outbound.shared_subscriptions import pump_groups
from gateway.core.outbound.uplink_nack import refused
from gateway.mqtt.encode import encode_ack
from gateway.mqtt.errors import ProtocolError
from gateway.mqtt.packets import PUBREL, V5, Ack
from gateway.mqtt.reasons import PACKET_IDENTIFIER_NOT_FOUND, reason_name
from gateway.status.drop_reasons import REFUSED


def complete(core: Core, s: Session, d: Delivery, now: i64) -> None:
    s.settled += 1
    free_slot(core, s, d, now)


def free_slot(core: Core, s: Session, d: Delivery, now: i64) -> None:
    s.inflight.remove(d)
    c = s.client
    if c is not None and c.full_window and s.inflight.used < c.window:
        c.window = c.full_window  # the next large message narrows it again
        c.full_window = 0
    if d.qos == 2 and s.backlog is not None:
        core.dirty_session(s)
        core.commit_lazily(now)
    if has_queued(s):
        pump(core, s, now)
    if core.paused_clients:
        core.retry = True
    if s.groups:
        pump_groups(core, s, now)
    if s.feeds:
        pump_retained(core, s, now)


def settled(core: Core, s: Session, d: Delivery, now: i64) -> None:
    b = d.backlog
    if b is not None:
        outcomes.acknowledged(core, s, d)
        settle(core, b, d, now)


def on_refusal(core: Core, s: Session, d: Delivery, reason: int, now: i64) -> None:
    """Handle a failing PUBACK or PUBREC. A subscriber does not get the message again [MQTT-4.4.0-2]."""
    c = s.client
    if c is not None and c.remote is not None:
        refused(core, s, c, c.remote, d, reason, now)
        return
    topic = quoted(d.message.topic.decode())
    core.log_lines.append(
        f"subscriber {quoted(s.client_id)} refused a message on {topic} ({reason_name(reason)}): dropped"
    )
    drop(core, s, d, REFUSED, now)
    if d.qos == 2:
        d.state = RELEASED
    free_slot(core, s, d, now)


def on_puback(core: Core, s: Session, p: Ack, now: i64) -> None:
    """Complete the delivery, whatever the reason code [MQTT-4.3.2]; ignore an unknown packet id."""
    core.ledger.puback_received += 1
    d = s.inflight.by_id.get(p.packet_id)
    if d is None:
        return
    if d.qos != 1:
        raise ProtocolError("PUBACK for a QoS 2 message")
    if d.state != SENT:
        return
    if p.reason >= 0x80:
        on_refusal(core, s, d, p.reason, now)
        return
    if d.backlog is not None:
        record_ack(core, s, d, now)
    settled(core, s, d, now)
    if s.uplink is None:
        complete(core, s, d, now)
    else:
        note_accepted(core, s, d)
        complete_on_uplink(core, s, d, now)


def note_accepted(core: Core, s: Session, d: Delivery) -> None:
    c = s.client
    if c is not None and c.remote is not None:
        uplink_isolation.accepted(core, s, c, c.remote, d)


def complete_on_uplink(core: Core, s: Session, d: Delivery, now: i64) -> None:
    complete(core, s, d, now)
    c = s.client
    if c is not None and c.remote is not None:
        c.remote.progress.delivered += 1
        uplink_isolation.advance(core, s, c, c.remote, now)


def on_pubrec(core: Core, c: Channel, s: Session, p: Ack, now: i64) -> None:
    core.ledger.pubrec_received += 1
    d = s.inflight.by_id.get(p.packet_id)
    if p.reason >= 0x80 and (d is None or d.state != SENT):
        return  # no PUBREL follows a failing PUBREC (section 4.3.3)
    if d is None or d.state == STAGED:
        reason = PACKET_IDENTIFIER_NOT_FOUND if c.version == V5 else 0
        core.ledger.pubrel_sent += 1
        core.send(c, encode_ack(PUBREL, p.packet_id, reason, c.version))
        return
    if d.qos != 2:
        raise ProtocolError("PUBREC for a QoS 1 message")
    if d.state == SENT:
        if p.reason >= 0x80:
            on_refusal(core, s, d, p.reason, now)
            return
        if s.uplink is None:
            settled(core, s, d, now)
        elif not d.held and d.backlog is not None and not d.backlog.ended:
            return  # restored, and about to be retransmitted
        note_accepted(core, s, d)
        if s.backlog is not None or d.backlog is not None:
            d.state = RELEASING
            core.dirty_session(s)
            core.wait(RELEASE, None, s, p.packet_id, b"")
            return
        d.state = RELEASED
        d.sent_at = now
    if d.state == RELEASED:
        core.ledger.pubrel_sent += 1
        core.send(c, encode_ack(PUBREL, p.packet_id, 0, c.version))


def released(core: Core, s: Session, packet_id: int, now: i64) -> None:
    """Send PUBREL once the PUBREC is committed."""
    d = s.inflight.by_id.get(packet_id)
    if d is None or d.state != RELEASING:
        return
    d.state = RELEASED
    d.sent_at = now
    c = s.client
    if c is not None and c.connected and not c.closing:
        core.ledger.pubrel_sent += 1
        core.send(c, encode_ack(PUBREL, packet_id, 0, c.version))


def on_pubcomp(core: Core, s: Session, p: Ack, now: i64) -> None:
    core.ledger.pubcomp_received += 1
    d = s.inflight.by_id.get(p.packet_id)
    if d is None:
        return
    if d.qos != 2:
        raise ProtocolError("PUBCOMP for a QoS 1 message")
    if d.state == RELEASED and s.uplink is None:
        complete(core, s, d, now)
    elif d.state == RELEASED:
        on_uplink_pubcomp(core, s, d, p.reason, now)


def on_uplink_pubcomp(core: Core, s: Session, d: Delivery, reason: int, now: i64) -> None:
    """Complete an uplink's QoS 2 delivery. The message is kept until PUBCOMP, since the remote broker might forward it
    only at PUBREL.
    """
    b = d.backlog
    if b is not None and d.held and not (reason >= 0x80 and d.counted):
        settled(core, s, d, now)
        complete_on_uplink(core, s, d, now)
        return
    c = s.client
    if b is not None and d.held and c is not None and c.remote is not None:  # forgotten since its PUBREC
        core.uplinks.sessions[s.sid].duplicates += 1
        refused(core, s, c, c.remote, d, reason, now)
        return
    s.matched -= 1  # only the packet id was left
    free_slot(core, s, d, now)
