"""The client side of an uplink connection: handshake, keep alive and periodic checks.

After the CONNACK, the connection carries the uplink's session like any client connection.

``dial`` sends CONNECT, ``on_connack`` applies the limits, and ``accept`` and ``start`` attach the session. Two things
can delay that: ``session_probe``, which tests whether the remote session is the one that was used before, and
``handover``, which ends the connection that is being replaced. Packets are buffered meanwhile, since only one
connection may have the session.

``closed`` reports each end as a LOST event, unless it was reported as REFUSED; the uplink service chooses its next
attempt by that event. An uplink's session has no user, so ``session.user`` stores the last remote broker.
"""

from typing import Final

from mypy_extensions import i64

from gateway.broker.core.inbound.delayed import OFFERS_DELAYED
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.connection import APPLICATION
from gateway.broker.core.model.session import Connection, Session
from gateway.broker.core.outbound import flush_policy, retained_delivery
from gateway.broker.core.outbound.send import reserve_ids
from gateway.broker.core.session import stored_state
from gateway.broker.core.session.lifecycle import detach, disconnect, resume_session
from gateway.broker.features.conversion.ties import note_remote
from gateway.broker.features.uplink import (
    ack_timeout,
    adaptive_rate,
    catch_up,
    handover,
    isolation,
    remote_commands,
    remote_session,
    session_probe,
    side_traffic,
    subscriptions,
)
from gateway.broker.features.uplink.copies import overlapping
from gateway.broker.features.uplink.peer import Remote, remote_of
from gateway.broker.features.uplink.progress import SILENT
from gateway.broker.features.uplink.state import uplinks_of
from gateway.broker.features.uplink.verdict import kind_of_disconnect
from gateway.common.base.carried_decisions import KNOWS_LINES, SUPPORTS_DECISIONS
from gateway.common.base.commands import COMMANDS
from gateway.common.base.destinations import uplink_id
from gateway.common.base.limits import Limits
from gateway.common.base.loop_prevention import ORIGIN
from gateway.common.base.stamp import REQUEST
from gateway.common.base.topics import overlap
from gateway.common.base.uplink_config import (
    AUTO_WINDOW,
    CONNECTED,
    DENIED,
    FORGOTTEN,
    HEARTBEAT_PREFIX,
    HOST_TOPIC,
    LOST,
    REFUSED,
    STATE_TOPIC,
    VALUES_ASKED_AT,
    Admission,
    Event,
    Login,
    Uplink,
)
from gateway.mqtt.decode import Decoder
from gateway.mqtt.encode import encode
from gateway.mqtt.errors import ProtocolError
from gateway.mqtt.packets import (
    CONNACK,
    DISCONNECT,
    PINGRESP,
    SUBACK,
    UNSUBACK,
    V5,
    Connack,
    Connect,
    Disconnect,
    Packet,
    Properties,
    Suback,
    Unsuback,
    Will,
)
from gateway.mqtt.reasons import (
    ADMINISTRATIVE_ACTION,
    KEEP_ALIVE_TIMEOUT,
    QOS_NOT_SUPPORTED,
    SESSION_TAKEN_OVER,
    reason_name,
)

RETURN_CODES: Final = [
    "accepted",
    "unacceptable protocol version",
    "identifier rejected",
    "server unavailable",
    "bad user name or password",
    "not authorized",
]  # CONNACK return codes of MQTT 3.1.1
REPLACED: Final = "replaced by a new connection"
PING_SHARE: Final = 500  # PINGREQ interval in thousandths of the keep alive
# 3.1.1 has no Receive Maximum. Above 20 open QoS 2 messages, a default mosquitto acknowledges and discards them.
QOS2_WINDOW_V3: Final = 20
# A whole window can be retransmitted at once, and must then fit into a subscriber's queue at the remote broker.
AUTO_WINDOW_MAX: Final = 500


def dial(core: Core, link: object, peer: str, session: Session, login: Login, now: i64) -> Connection:
    """Send CONNECT on an open transport. The previous connection is closed now, or with ``login.replaces`` later."""
    uplink = uplinks_of(core).configured[session.sid]
    uplinks = uplinks_of(core)
    close_standby(core, uplink.name, now)
    previous = uplinks.connections.get(uplink.name)
    stands_by = login.replaces and previous is not None and previous.session is not None
    if previous is not None and not stands_by:
        close(core, previous, REPLACED, SESSION_TAKEN_OVER, now)
    opened: int = now
    connection = Connection(link, peer, core.limits.max_packet_bytes, opened)
    connection.decoder = Decoder(core.limits.max_packet_bytes, login.version)
    connection.decoder.passes_over = login.version != V5  # 3.1.1 cannot learn the limit and would retransmit
    connection.decoder.any_failure_code = True
    connection.version = login.version
    connection.policy = session.policy
    remote = Remote(login, uplink.rules, core.origin.id, core.origin.hops_max)
    connection.remote = remote
    remote.progress = uplinks.progress_of(session)
    remote.topic_limits = uplink.topic_limits
    connection.sends_unmodified = False
    connection.connect = connect_packet(uplink, login, core.limits, core.origin.id, login.clean)
    core.connections[connection] = True
    (uplinks.standby if stands_by else uplinks.connections)[uplink.name] = connection
    data = encode(connection.connect, login.version)
    if remote_session.connecting(core, session, remote, now):
        core.send_after_commit(connection, data)
    else:
        core.send(connection, data)
    return connection


def connect_packet(uplink: Uplink, login: Login, limits: Limits, origin: str, clean: bool) -> Connect:
    properties: Properties | None = None
    if login.version == V5:
        properties = Properties()
        properties.session_expiry_interval = login.session_expiry_s
        properties.receive_maximum = limits.receive_maximum
        properties.maximum_packet_size = limits.max_packet_bytes
        properties.topic_alias_maximum = limits.max_topic_alias
        if login.announces:
            properties.user_properties = [(ORIGIN, origin), SUPPORTS_DECISIONS, KNOWS_LINES]
            own_topics = [login.beat_topic, login.status_topic]
            unusual = [topic for topic in own_topics if topic and not topic.startswith(("$", HEARTBEAT_PREFIX))]
            properties.user_properties += [(STATE_TOPIC, topic) for topic in unusual]
        if uplink.trusts_time:
            properties.user_properties = [*properties.user_properties, REQUEST]
    will = Will(login.status_topic.encode(), b"0", 1, uplink.retain) if login.status_topic else None
    connect = Connect(
        login.version, login.client_id, clean, login.keep_alive_s, login.username, login.password, will, properties
    )
    connect.bridge = login.bridge
    return connect


def on_connack(core: Core, connection: Connection, remote: Remote, packet: Packet, now: i64) -> None:
    """Handle a packet on a connection that is not attached to the session yet. Raises PacketError."""
    if remote.connack_awaiting_handover is not None:
        handover.on_early(core, connection, remote, packet, now)
        return
    session = core.sessions.get(uplink_id(remote.login.uplink))
    if remote.connack_awaiting_probe is not None and session is not None:
        remote.buffered_packets.append(packet)
        if session_probe.is_over(remote):
            accept(
                core, connection, session, remote, remote.connack_awaiting_probe, session_probe.is_proven(remote), now
            )
        return
    if packet.type != CONNACK:
        raise ProtocolError("the first packet from the server is not CONNACK")
    assert isinstance(packet, Connack)
    if packet.reason:
        if session is not None:
            remote_session.note_outcome(core, session, remote.login, now)
            remote_session.set_doubted(core, session, remote.doubted_before, now)
        text = reason_name(packet.reason) if connection.version == V5 else RETURN_CODES[packet.reason]
        refuse(core, connection, packet.reason, text)
        return
    if session is None or uplinks_of(core).of(session) is None:
        close(core, connection, "the uplink was removed", 0, now)
        return
    if not apply_limits(core, connection, session, remote, packet):
        refuse(core, connection, QOS_NOT_SUPPORTED, "the remote supports only QoS 0")
        return
    remote.connack_at = now
    if packet.session_present and session_probe.is_needed(core, session, remote):
        session_probe.begin(core, connection, remote, packet, now)
    else:
        accept(core, connection, session, remote, packet, proven=False, now=now)


def accept(
    core: Core, connection: Connection, session: Session, remote: Remote, connack: Connack, proven: bool, now: i64
) -> None:
    """Attach the session to this connection, at once or when the previous one has ended."""
    remote.connack_awaiting_probe = None
    remote_session.answered(core, session, remote, connack.session_present, proven, now)
    old = session.connection
    if old is None or old.remote is None:
        start(core, connection, session, remote, connack, now)
        return
    remote.connack_awaiting_handover = connack
    if remote.login.ends_filters:  # so that one of the two sessions is subscribed at all times
        subscriptions.subscribe_rules(core, connection, session, remote, heartbeat=False)
    ack_timeout.ping(core, connection, remote, now)


def start(core: Core, connection: Connection, session: Session, remote: Remote, connack: Connack, now: i64) -> None:
    """Start using an accepted connection for the uplink's session."""
    name = remote.login.uplink
    uplinks = uplinks_of(core)
    if uplinks.standby.get(name) is connection:
        uplinks.connections[name] = uplinks.standby.pop(name)
    attach(core, connection, session, remote, connack.session_present, now)
    event = Event(remote.login, CONNECTED)
    event.present = connack.session_present
    event.expiry_s = connack.properties.session_expiry_interval if connack.properties is not None else -1
    event.is_gateway = remote.is_gateway
    if connection.stamping.sends_rules and connack.properties is not None:
        told = dict(connack.properties.user_properties)
        event.admission = Admission(told.get(VALUES_ASKED_AT, ""), told.get(HOST_TOPIC, ""))
    uplinks.events.append(event)
    side_traffic.begin(core, connection, session, remote, now)
    resume_session(core, connection, session, now)
    isolation.attached(session, remote.progress)
    isolation.advance(core, session, connection, remote, now)
    resend_retained(core, session, remote, now)


def apply_limits(core: Core, connection: Connection, session: Session, remote: Remote, connack: Connack) -> bool:
    """Apply the remote broker's limits; return False if it supports only QoS 0 and a rule needs more."""
    uplink = uplinks_of(core).configured[session.sid]
    properties = connack.properties if connack.properties is not None else Properties()
    receive_maximum = properties.receive_maximum if properties.receive_maximum > 0 else 65_535
    if uplink.max_qos < 2 or remote.login.contested or not [rule for rule in uplink.out_rules() if rule.qos == 2]:
        remote.qos_max = 1  # also for messages that were queued under an earlier rule
    elif connection.version != V5:
        receive_maximum = QOS2_WINDOW_V3
    remote.catch_up.has_auto_window = uplink.window == AUTO_WINDOW
    window = AUTO_WINDOW_MAX if remote.catch_up.has_auto_window else uplink.window or core.limits.max_inflight
    # A visit only collects what the remote session has queued, and sends nothing.
    remote.window = 0 if remote.login.visits else min(receive_maximum, window)
    remote.has_identifiers = connection.version == V5 and properties.subscription_identifier_available != 0
    remote.is_gateway = OFFERS_DELAYED in properties.user_properties
    remote.catch_up.has_session = connack.session_present
    expiry_s = properties.session_expiry_interval
    if expiry_s < 0:
        expiry_s = remote.login.session_expiry_s
    remote.catch_up.keeps_session = not remote.login.clean and (connection.version != V5 or expiry_s > 0)
    connection.stamping.read_requests(properties.user_properties)
    note_remote(core, session.client_id, connection.stamping.sends_decisions, connack.session_present)
    connection.window = remote.window
    connection.max_packet = max(properties.maximum_packet_size, 0)
    remote.max_payload = uplink.max_payload
    remote.ack_timeout_ms = uplink.ack_timeout_ms
    remote.retains = uplink.retain and properties.retain_available != 0
    if properties.maximum_qos >= 0:
        remote.qos_max = min(remote.qos_max, properties.maximum_qos)
    remote.knows_qos2 = uplink.max_qos == 2 and properties.maximum_qos < 0
    keep_alive = remote.login.keep_alive_s
    if properties.server_keep_alive >= 0:
        keep_alive = properties.server_keep_alive
    remote.keep_alive_ms = keep_alive * 1000
    connection.keep_alive_ms = keep_alive * 1500
    return remote.qos_max > 0 or not [rule for rule in uplink.out_rules() if rule.qos]


def attach(
    core: Core, connection: Connection, session: Session, remote: Remote, session_present: bool, now: i64
) -> None:
    """Attach the session to this connection; reset its protocol state if the remote broker has no session."""
    uplink = uplinks_of(core).configured[session.sid]
    remote.takes_commands = any(overlap(rule.here, filter) for rule in uplink.in_rules() for filter in COMMANDS)
    remote.progress.copies.filters = overlapping([rule.there for rule in uplink.in_rules()])
    remote.fresh_at = 0 if session_present else remote.connack_at
    remote_session.resume(core, session, remote, session_present, now)
    if not remote.session_present:
        remote.progress.resend_retained = session.user != ""  # the first connection finds them queued
    if session.user != remote.login.remote:
        session.user = remote.login.remote
        core.dirty_session(session)
        core.commit_lazily(now)
    session.attach(connection)
    stored_state.connecting(core, session, connection.version)
    connection.set_stamping(uplink.stamp, uplink.trusts_time)
    if remote.progress.isolating:
        connection.window = 0
    remote.accepted_before = remote.progress.accepted
    session.limits.throttle(remote.progress.rate.limit)
    set_live_first(core, session, session.backlog_length() > 0 and any(rule.live_first for rule in uplink.rules))
    catch_up.connected(core, session, uplink, remote, now)
    if remote.login.id_offset:
        session.packet_ids.start_at(session.packet_ids.wanted + remote.login.id_offset)
    reserve_ids(core, session, now)
    flush_policy.set_path(core, connection, APPLICATION)
    remote.last_ping_at = now


def on_other(core: Core, connection: Connection, session: Session, remote: Remote, packet: Packet, now: i64) -> None:
    """Handle a packet that only servers send. Raises PacketError for any other."""
    if packet.type == PINGRESP:
        remote.pongs += 1
        remote_commands.on_pingresp(remote)
        if remote.leaving is not None and handover.is_done(connection, session, remote, remote.leaving):
            close(core, connection, REPLACED, ADMINISTRATIVE_ACTION, now)
        return
    uplinks = uplinks_of(core)
    if packet.type == UNSUBACK:
        assert isinstance(packet, Unsuback)
        if remote.unsubscribing.pop(packet.packet_id, False) and not remote.unsubscribing:
            uplinks.events.append(Event(remote.login, FORGOTTEN))
        return
    if packet.type == SUBACK:
        assert isinstance(packet, Suback)
        filters = remote.pending_subscribes.pop(packet.packet_id, [])
        if len(packet.reasons) != len(filters):
            raise ProtocolError("SUBACK does not match the SUBSCRIBE")
        for filter, reason in zip(filters, packet.reasons, strict=True):
            if reason >= 0x80:
                uplinks.events.append(Event(remote.login, DENIED, reason, filter))
        isolation.advance(core, session, connection, remote, now)
    elif packet.type == DISCONNECT and connection.version == V5:
        assert isinstance(packet, Disconnect)
        remote.disconnect_code = packet.reason
        remote.close_reason = reason_name(packet.reason)
        if packet.reason != SESSION_TAKEN_OVER:
            remote.failure = kind_of_disconnect(packet.reason)
        elif remote.login.uplink not in uplinks.standby:
            remote_session.set_doubted(core, session, doubted=True, now=now)
        connection.close()
        core.schedule_write(connection)
        detach(core, connection, session, clean=False, now=now)
    else:
        raise ProtocolError("a server must not send this packet")


def refuse(core: Core, connection: Connection, code: int, text: str) -> None:
    remote = remote_of(connection)
    assert remote is not None
    remote.refused = True
    uplinks_of(core).events.append(Event(remote.login, REFUSED, code, text))
    connection.close()
    core.schedule_write(connection)


def close(core: Core, connection: Connection, text: str, reason: int, now: i64) -> None:
    """Close an uplink connection; ``text`` is the reason to report."""
    remote = remote_of(connection)
    assert remote is not None
    if not remote.close_reason:
        remote.close_reason = text
    disconnect(core, connection, reason, now)


def close_standby(core: Core, name: str, now: i64) -> None:
    connection = uplinks_of(core).standby.pop(name, None)
    if connection is not None:
        close(core, connection, "closed by this gateway", ADMINISTRATIVE_ACTION, now)


def close_all(core: Core, name: str, text: str, now: i64) -> None:
    close_standby(core, name, now)
    connection = uplinks_of(core).connections.get(name)
    if connection is not None:
        close(core, connection, text, ADMINISTRATIVE_ACTION, now)


def closed(core: Core, connection: Connection, remote: Remote, now: i64) -> Connection | None:
    """Report the end of a connection. Return the replacement connection if one takes over; its buffered packets must
    then be handled.
    """
    uplinks = uplinks_of(core)
    name = remote.login.uplink
    session = core.sessions.get(uplink_id(name))
    if session is not None and not connection.connected and remote.connack_awaiting_handover is None:
        remote_session.unanswered(core, session, remote, now)
    successor: Connection | None = None
    if uplinks.standby.get(name) is connection:
        del uplinks.standby[name]
    elif uplinks.connections.get(name) is connection:
        del uplinks.connections[name]
        successor = uplinks.standby.pop(name, None)
    if not remote.refused:
        text = remote.close_reason or "the remote has closed the connection"
        side_traffic.connection_ended(core, remote)
        event = Event(remote.login, LOST, remote.disconnect_code, text)
        event.blamed = remote.blamed
        # Another Forebay reports a takeover by its reason code.
        event.unprovoked = remote.unprovoked and not remote.is_gateway
        event.replaced = successor is not None
        next_remote = remote_of(successor) if successor is not None else None
        same_client_id = next_remote is not None and next_remote.login.client_id == remote.login.client_id
        taken_over = same_client_id and (remote.disconnect_code == SESSION_TAKEN_OVER or not remote.close_reason)
        event.vacated = taken_over or (remote.leaving is not None and remote.leaving.done)
        event.moved = connection.connected and remote.progress.accepted > remote.accepted_before
        event.unanswered = [filter for filters in remote.pending_subscribes.values() for filter in filters]
        uplinks.events.append(event)
    if successor is not None:
        uplinks.connections[name] = successor
        new = remote_of(successor)
        if session is None or uplinks_of(core).of(session) is None or core.stopping:
            close(core, successor, "the uplink was removed", 0, now)
        elif new is not None and new.connack_awaiting_handover is not None and not successor.closing:
            start(core, successor, session, new, new.connack_awaiting_handover, now)
            return successor
    return None


def check(core: Core, now: i64) -> None:
    """Send PINGREQs, run the timeouts and end pauses; runs once a second."""
    uplinks = uplinks_of(core)
    for connection in [*uplinks.connections.values(), *uplinks.standby.values()]:
        remote = remote_of(connection)
        session = connection.session
        if remote is None or connection.closing:
            continue
        if session is None:
            limit_ms = remote.login.connack_timeout_ms
            if remote.connack_awaiting_probe is not None:
                session_probe.tick(core, connection, remote, now)
            if not connection.blocked and now - max(connection.opened_at, remote.last_ping_at) > limit_ms:
                step = "PINGREQ" if remote.pings else "CONNECT"
                close(core, connection, f"{step}: no answer within {limit_ms // 1000} s", KEEP_ALIVE_TIMEOUT, now)
            continue
        if remote.leaving is not None:
            if handover.tick(core, connection, session, remote, remote.leaving, now):
                close(core, connection, REPLACED, ADMINISTRATIVE_ACTION, now)
            continue
        if remote_commands.begin_freshness_ping(core, connection, remote, now) or (
            remote.keep_alive_ms and (now - remote.last_ping_at) * 1000 >= remote.keep_alive_ms * PING_SHARE
        ):
            ack_timeout.ping(core, connection, remote, now)
        if ack_timeout.is_overdue(core, session, connection, remote, now):
            remote.failure = SILENT
            close(core, connection, f"no acknowledgement within {(now - remote.oldest_since) // 1000} s", 0, now)
            continue
        progress = remote.progress
        adaptive_rate.tick(session, progress.rate, progress.stuck_since != 0 or remote.timeout_ping != 0)
        catch_up.tick(core, session, remote, now)
        remote_session.check(core, connection, session, remote, now)
        side_traffic.tick(core, connection, session, remote, now)
        isolation.tick(core, session, connection, remote, now)
        resend_retained(core, session, remote, now)


def resend_retained(core: Core, session: Session, remote: Remote, now: i64) -> None:
    """Queue the retained messages again for a remote broker that has lost its state, once no poison message is
    suspected.
    """
    progress = remote.progress
    if progress.resend_retained and not progress.isolating and remote.window:
        progress.resend_retained = False
        if remote.retains:
            filters_in_progress = {
                cursor.subscription.filter for cursor in session.retained.cursors if not cursor.resend
            }
            subscriptions = [
                subscription
                for subscription in session.subscriptions.values()
                if subscription.filter not in filters_in_progress
            ]
            retained_delivery.start_retained(core, session, subscriptions, now, resend=True)


def set_live_first(core: Core, session: Session, on: bool) -> None:
    """Give the live_first topics a queue of their own while a connection drains a backlog."""
    if session.policy.prioritizes != on:
        session.policy.prioritizes = on
        core.subscriptions.generation += 1  # cached routes refer to the queue
