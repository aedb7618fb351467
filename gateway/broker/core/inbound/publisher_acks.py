"""Acknowledgements to publishers, sent in order per connection once the message is durable, and the QoS 2 handshake.

MQTT requires PUBACKs, and likewise PUBRECs, in the order of their PUBLISHes. So an acknowledgement that cannot be sent
at once joins the connection's queue, and ``release_acks`` sends only the ``done`` ones at its head. A completed commit
sets ``done`` and calls ``release_acks``. ``connection.unacked`` counts the queued PUBACKs for flow control.

A persistent session's QoS 2 packet id is on disk before the PUBREC, and its removal before the PUBCOMP. Otherwise a
crash would deliver a message twice, or take a new one for a duplicate.

Commits are numbered in order: those up to ``core.log.durable_commit`` are on disk, ``core.committing`` is being
written, and ``core.open_commit`` collects new changes.
"""

from zlib import crc32

from mypy_extensions import i64

from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.connection import PendingAck
from gateway.broker.core.model.session import Connection, Route, Session
from gateway.common.base.identity import quoted
from gateway.mqtt.encode import encode_ack
from gateway.mqtt.packets import PUBACK, PUBCOMP, PUBREC, V5, Ack, Publish
from gateway.mqtt.reasons import PACKET_IDENTIFIER_NOT_FOUND


def release_acks(core: Core, connection: Connection) -> None:
    """Send the completed PUBACKs and PUBRECs at the head of their queues."""
    if connection.closed or connection.closing:
        return
    pubacks = connection.pending_pubacks
    while pubacks and pubacks.head().done:
        ack = pubacks.popleft()
        connection.unacked -= 1
        core.counters.puback_sent += 1
        if ack.reason == 0:
            connection.out.write_puback(ack.packet_id)
        else:
            connection.out.write(encode_ack(PUBACK, ack.packet_id, ack.reason, connection.version))
    pubrecs = connection.pending_pubrecs
    while pubrecs and pubrecs.head().done:
        ack = pubrecs.popleft()
        core.counters.pubrec_sent += 1
        connection.out.write(encode_ack(PUBREC, ack.packet_id, ack.reason, connection.version))
    core.schedule_write(connection)


def acknowledge(
    core: Core, connection: Connection, session: Session, packet: Publish, after_commit: bool, reason: int, due: i64 = 0
) -> None:
    """Send PUBACK or PUBREC in PUBLISH order; with ``after_commit``, after the open commit, which may wait until
    ``due``.
    """
    type = PUBACK
    queue = connection.pending_pubacks
    if packet.qos == 2:
        type = PUBREC
        queue = connection.pending_pubrecs
        if reason < 0x80:  # success; no PUBREL follows a failing PUBREC
            if session.durable:
                core.dirty_session(session)
                after_commit = True
            session.awaiting_pubrel.add(packet.packet_id, core.open_commit.number if after_commit else 0)
    if not after_commit and not queue:
        if type == PUBACK:
            core.counters.puback_sent += 1
        else:
            core.counters.pubrec_sent += 1
        if reason == 0 and type == PUBACK:
            connection.out.write_puback(packet.packet_id)
            core.schedule_write(connection)
        else:
            core.send(connection, encode_ack(type, packet.packet_id, reason, connection.version))
        return
    ack = PendingAck(connection, type, packet.packet_id)
    ack.reason = reason
    queue.append(ack)
    if type == PUBACK:
        connection.unacked += 1
    if after_commit:
        core.open_commit.add_ack(ack)
        core.commit_unless_idle_by(due)
    else:
        ack.done = True


def repeat_pubrec(core: Core, connection: Connection, session: Session, packet_id: int) -> None:
    """Repeat the PUBREC for a duplicate QoS 2 PUBLISH."""
    commit_number = session.awaiting_pubrel.commits[packet_id]
    ack = PendingAck(connection, PUBREC, packet_id)
    connection.pending_pubrecs.append(ack)
    committing = core.committing
    if commit_number > core.log.durable_commit:
        if committing is not None and commit_number == committing.number:
            committing.add_ack(ack)
        else:
            core.open_commit.add_ack(ack)
    else:
        ack.done = True
        release_acks(core, connection)


def count_received(core: Core, packet: Publish) -> None:
    counters = core.counters
    size = len(packet.frame) - packet.body
    if packet.qos == 0:
        counters.received_qos0 += 1
        counters.received_bytes_qos0 += size
    elif packet.qos == 1:
        counters.received_qos1 += 1
        counters.received_bytes_qos1 += size
    else:
        counters.received_qos2 += 1
        counters.received_bytes_qos2 += size


def crc_of(route: Route, packet: Publish) -> int:
    return crc32(packet.payload, route.topic_checksum())


def remember_qos2(core: Core, session: Session, route: Route, packet: Publish, now: i64) -> None:
    """Record the content and arrival of an accepted message, until its PUBREL."""
    if packet.packet_id in session.awaiting_pubrel:
        session.awaiting_pubrel.note_content(packet.packet_id, crc_of(route, packet))
        if core.limits.await_rel_ms:
            session.awaiting_pubrel.age(packet.packet_id, now)


def is_retransmission(core: Core, session: Session, route: Route, packet: Publish) -> bool:
    """Tell whether a QoS 2 PUBLISH whose packet id is in use is a retransmission. It counts as new only if DUP is clear
    and its content differs.

    In all other cases it is a retransmission [MQTT-4.3.3-10], since gmqtt retransmits without the DUP flag. Ambiguous
    cases are counted.
    """
    known_crc = session.awaiting_pubrel.crcs.get(packet.packet_id)
    if known_crc == crc_of(route, packet) or (known_crc is None and packet.dup):
        return True
    if known_crc is not None and not packet.dup:
        return False
    core.counters.qos2_doubtful += 1
    core.log_lines.append(
        f"{quoted(session.client_id)} used the open packet id {packet.packet_id} again: "
        f"its QoS 2 message on {quoted(route.name)} "
        "was discarded as a retransmission, but may be new"
    )
    return True


def on_pubrel(core: Core, connection: Connection, session: Session, ack: Ack) -> None:
    """Send PUBCOMP after the commit that releases the packet id, even if the id is unknown [MQTT-4.3.3]."""
    core.counters.pubrel_received += 1
    core.counters.pubcomp_sent += 1
    if ack.packet_id not in session.awaiting_pubrel:
        reason = PACKET_IDENTIFIER_NOT_FOUND if connection.version == V5 else 0
        unknown = encode_ack(PUBCOMP, ack.packet_id, reason, connection.version)
        if session.durable and (session.dirty or core.committing is not None):
            core.send_after_commit(connection, unknown)  # an earlier connection's removal may be uncommitted
        else:
            core.send(connection, unknown)
        return
    session.awaiting_pubrel.release(ack.packet_id)
    pubcomp = encode_ack(PUBCOMP, ack.packet_id, 0, connection.version)
    if session.durable:
        core.dirty_session(session)
        core.send_after_commit(connection, pubcomp)
    else:
        core.send(connection, pubcomp)
