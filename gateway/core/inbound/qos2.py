"""Incoming QoS 2: recognize retransmissions, and release packet ids."""

from zlib import crc32

from mypy_extensions import i64

from gateway.core.base.identity import quoted
from gateway.core.model.broker_state import Core
from gateway.core.model.session import Channel, Route, Session
from gateway.mqtt.encode import encode_ack
from gateway.mqtt.packets import PUBCOMP, V5, Ack, Publish
from gateway.mqtt.reasons import (
    PACKET_IDENTIFIER_NOT_FOUND,
)


def crc_of(route: Route, p: Publish) -> int:
    return crc32(p.payload, crc32(route.topic))


def remember(core: Core, s: Session, route: Route, p: Publish, now: i64) -> None:
    """Record the content and arrival of an accepted message, until its PUBREL."""
    if p.packet_id in s.awaiting:
        s.awaiting.note_content(p.packet_id, crc_of(route, p))
        if core.limits.await_rel_ms:
            s.awaiting.age(p.packet_id, now)


def is_retransmission(core: Core, s: Session, route: Route, p: Publish) -> bool:
    """Tell whether a QoS 2 PUBLISH whose packet id is in use is a retransmission. It counts as new only if DUP is clear
    and its content differs.

    In all other cases it is a retransmission [MQTT-4.3.3-10], since gmqtt retransmits without the DUP flag. Ambiguous
    cases are counted.
    """
    known = s.awaiting.crcs.get(p.packet_id)
    if known == crc_of(route, p) or (known is None and p.dup):
        return True
    if known is not None and not p.dup:
        return False
    core.ledger.qos2_doubtful += 1
    core.log_lines.append(
        f"{quoted(s.client_id)} used the open packet id {p.packet_id} again: its QoS 2 message on {quoted(route.name)} "
        "was discarded as a retransmission, but may be new"
    )
    return True


def on_pubrel(core: Core, c: Channel, s: Session, p: Ack) -> None:
    """Send PUBCOMP after the commit that releases the packet id, even if the id is unknown [MQTT-4.3.3]."""
    core.ledger.pubrel_received += 1
    core.ledger.pubcomp_sent += 1
    if p.packet_id not in s.awaiting:
        reason = PACKET_IDENTIFIER_NOT_FOUND if c.version == V5 else 0
        unknown = encode_ack(PUBCOMP, p.packet_id, reason, c.version)
        if s.durable and (s.dirty or core.committing is not None):
            core.send_after_commit(c, unknown)  # an earlier connection's removal may be uncommitted
        else:
            core.send(c, unknown)
        return
    s.awaiting.release(p.packet_id)
    answer = encode_ack(PUBCOMP, p.packet_id, 0, c.version)
    if s.durable:
        core.dirty_session(s)
        core.send_after_commit(c, answer)
    else:
        core.send(c, answer)
