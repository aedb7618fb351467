"""The life cycle of connections and sessions: CONNECT, takeover, disconnect and expiry.

``on_connect`` validates, the driver authenticates, ``on_authenticated`` authorizes, and ``admit`` attaches the
session. ``send_connack`` then starts delivery. Every end of a connection with a session leads to ``detach``, which
keeps the session offline or calls ``end_session``.

These rules must hold:
- A connection can close or be taken over while it waits for authentication or a commit, so each later step checks it
  again.
- Refuse a client before ``admit`` disconnects the previous one, so that a refused CONNECT leaves the session alone.
- A CONNACK that confirms a stored change waits for its commit. Nothing is delivered before the CONNACK.
- ``detach`` publishes buffered messages before the will, and tells the policy before it frees the window slots.
- ``end_session`` must remove the session from the core's tables, and count the messages that it discards.
"""

from mypy_extensions import i64

from gateway.broker.core.inbound import backpressure, repeats
from gateway.broker.core.inbound.delayed import OFFERS_DELAYED
from gateway.broker.core.log import drops, hearing, history_scope, outcomes, quota_shares
from gateway.broker.core.log.deferred_write import commit_for_session
from gateway.broker.core.log.durable_queue import end_backlog, unload
from gateway.broker.core.log.priority_queues import enable_priorities, has_queued_qos0, in_memory, priority_sids
from gateway.broker.core.model.backlog import RELEASED, SENT, STAGED, Backlog
from gateway.broker.core.model.broker_state import SESSION_END as SESSION_TIMER
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.client_history import ASSIGNED_PREFIX, ClientHistory, remember
from gateway.broker.core.model.commit import SEND_CONNACK
from gateway.broker.core.model.connection import CONNECTING
from gateway.broker.core.model.line_contacts import LineContacts
from gateway.broker.core.model.refused_logins import host_of
from gateway.broker.core.model.retained_replay import RetainedReplay
from gateway.broker.core.model.session import Connection, Session
from gateway.broker.core.outbound import flush_policy
from gateway.broker.core.outbound.permissions import permissions_for, rule_of
from gateway.broker.core.outbound.retained_delivery import send_pending_retained
from gateway.broker.core.outbound.scheduler import send_queued
from gateway.broker.core.outbound.send import reserve_ids
from gateway.broker.core.outbound.shared_subscriptions import hand_over, redistribute, send_from_groups
from gateway.broker.core.routing.authorize import SEE_REASSIGN, connect_refusal, is_bridge, may_change_realm
from gateway.broker.core.routing.route_cache import is_reserved_topic
from gateway.broker.core.session import by_login, failover, probe, stored_state
from gateway.broker.core.session.subscribe import leave, pause_until_suback, withdraw_from
from gateway.broker.core.session.wills import connection_ended, session_ended, store_will
from gateway.broker.core.sparkplug.ingest import connection_ended as nodes_left
from gateway.common.base.carried_decisions import KNOWS_LINES, SUPPORTS_DECISIONS
from gateway.common.base.identity import (
    CERTIFICATE,
    INPUT_USER_PREFIX,
    MONITOR_PREFIX,
    PASSWORD,
    UNVERIFIED,
    VOUCHED,
    describe,
    quoted,
)
from gateway.common.base.limits import NEVER, UNSET, users_of
from gateway.common.base.loop_prevention import ORIGIN, first_mark
from gateway.common.base.name_patterns import matches
from gateway.common.base.stamp import LINE_VALUES, REQUEST
from gateway.common.base.topics import check_name_levels
from gateway.common.base.uplink_config import HOST_TOPIC, STATE_TOPIC, VALUES_ASKED_AT
from gateway.common.status.drop_reasons import QOS0_OFFLINE, SESSION_END
from gateway.common.status.sessions import NOT_ADMITTED, WRONG_PASSWORD
from gateway.mqtt.encode import encode, fit
from gateway.mqtt.errors import PacketError, ProtocolError
from gateway.mqtt.fields import check_topic_name
from gateway.mqtt.packets import V5, V31, Connack, Connect, Disconnect, Properties
from gateway.mqtt.pings import ping_hold_ms
from gateway.mqtt.reasons import (
    BAD_AUTHENTICATION_METHOD,
    BAD_USER_NAME_OR_PASSWORD,
    CLIENT_IDENTIFIER_NOT_VALID,
    NOT_AUTHORIZED,
    PACKET_TOO_LARGE,
    QUOTA_EXCEEDED,
    SESSION_TAKEN_OVER,
    TOPIC_NAME_INVALID,
    connack_v3,
    reason_name,
    to_server,
)


def on_connect(core: Core, connection: Connection, connect: Connect) -> None:
    """Validate a CONNECT, then ask the driver to authenticate it."""
    if connection.connect is not None:
        raise ProtocolError("second CONNECT")  # [MQTT-3.1.0-2]
    connection.connect = connect
    connection.version = connect.version
    properties = connect.properties
    if properties is not None:
        connection.max_packet = max(properties.maximum_packet_size, 0)
        if properties.authentication_method is not None:
            refuse(core, connection, BAD_AUTHENTICATION_METHOD, "enhanced authentication is not supported")
            return
    why = client_id_refusal(core, connect) or keep_alive_refusal(core, connect)
    if why:
        refuse(core, connection, CLIENT_IDENTIFIER_NOT_VALID, why)
        return
    if connect.will is not None:
        try:
            name = check_topic_name(connect.will.topic)
        except PacketError as e:
            refuse(core, connection, e.reason, f"will topic: {e.text}")
            return
        if is_reserved_topic(core.limits, name):
            refuse(core, connection, TOPIC_NAME_INVALID, f"the will topic {quoted(name)} is reserved for the gateway")
            return
        if not check_name_levels(name, core.limits.max_topic_levels):
            refuse(core, connection, TOPIC_NAME_INVALID, "the will topic exceeds mqtt.max_topic_levels")
            return
    if core.watches and probe.refused(core, connect, connection.last_packet_at):
        connection.close()
        core.schedule_write(connection)
        return
    connection.gate.close(CONNECTING)
    core.admission.connect_count += 1
    connection.connect_number = core.admission.connect_count
    core.admission.pending.append(connection)


def client_id_refusal(core: Core, connect: Connect) -> str:
    """Return why the client id is not valid, "" if it is."""
    if core.kind_of(connect.client_id).reserved:
        return "the client id is reserved for the gateway"
    if len(connect.client_id) > core.limits.max_clientid_chars:
        return f"the client id is longer than {core.limits.max_clientid_chars} characters"
    if connect.version != V5 and any(kind.dials_as(core, connect.client_id) for kind in core.kinds):
        return "an uplink that leads to this gateway itself is refused"
    if not connect.client_id and connect.version == V31:
        return "MQTT 3.1 requires a client id"
    if not connect.client_id and not connect.clean_start and connect.version != V5:
        return "a persistent session requires a client id"  # [MQTT-3.1.3-8]
    return ""


def keep_alive_refusal(core: Core, connect: Connect) -> str:
    """Check whether the keep alive is too long, since a server cannot lower it before MQTT 5. mosquitto refuses it with
    the same code.
    """
    limit = core.limits.max_keep_alive_s
    if connect.version == V5 or limit == 0 or 0 < connect.keep_alive <= limit:
        return ""
    return f"its keep alive of {connect.keep_alive} s (0 = none) exceeds mqtt.max_keepalive"


def server_keep_alive(core: Core, connect: Connect) -> int:
    """Return the Server Keep Alive for an MQTT 5 client, in seconds; 0 = the client's own value applies."""
    forced = core.limits.server_keep_alive_s
    limit = core.limits.max_keep_alive_s
    if connect.version != V5:
        return 0
    return limit if limit and not 0 < (forced or connect.keep_alive) <= limit else forced


def refuse(core: Core, connection: Connection, reason: int, why: str) -> None:
    """Send a failing CONNACK and close the connection [MQTT-3.2.2-7]."""
    core.counters.connections_refused += 1
    connect = connection.connect
    if connect is not None:
        user = connect.username or ""
        is_known = connection.auth_method == CERTIFICATE or users_of(core.limits, connection.realm).knows(user)
        core.log_lines.append(f"refused {describe(connection.peer, connect.client_id, user, is_known)}: {why}")
        kind = WRONG_PASSWORD if reason == BAD_USER_NAME_OR_PASSWORD else NOT_ADMITTED
        core.refusals.add(connection.peer, connect.client_id, user, why, connection.last_packet_at, kind)
    code = reason if connection.version == V5 else connack_v3(reason)
    data = fit(Connack(False, code), connection.version, connection.max_packet)
    if data:  # empty where 3.1.1 has no code for the reason
        core.send(connection, data)
    connection.close()
    core.schedule_write(connection)


def turn_away(core: Core, connection: Connection, reason: int, why: str = "") -> None:
    """Refuse a connection that waits for its CONNACK. ``why`` is for the log."""
    if not connection.closed and not connection.closing:
        core.unblock(connection, CONNECTING)
        refuse(core, connection, reason, why or reason_name(reason))


def on_authenticated(core: Core, connection: Connection, ok: bool, now: i64) -> None:
    if connection.closed or connection.closing:
        return
    connect = connection.connect
    assert connect is not None
    if not connect.username:
        connection.auth_method = UNVERIFIED
    if ok:
        by_login.name_without_logins(core, connect)
        user = connect.username or ""
        connection.is_input = connection.auth_method != UNVERIFIED and user.startswith(INPUT_USER_PREFIX)
        own_id = connect.client_id
        collector = by_login.collector_of(core, connection, connect)
        failover.redirect(core, connection, connect)
        why = "" if collector is None else by_login.redirect(core, collector, connect)
        why = why or connect_refusal(core, connect, connection.auth_method, connection.realm)
        if why:
            note_refusal(core, connection, connect, NOT_ADMITTED, why, now)
            turn_away(core, connection, refusal_code(connect, why), why)
        elif not quota_shares.admits_connect(core, connect, gets_persistent_session(core, connect)):
            why = "its session or will exceeds their share of store.max_bytes"
            note_refusal(core, connection, connect, NOT_ADMITTED, why, now)
            turn_away(core, connection, QUOTA_EXCEEDED, why)
        else:
            core.refused_logins.admitted(user, connection.peer)
            if collector is not None:
                by_login.note_client(core, collector, connect, own_id, connection.peer, now)
            admit(core, connection, connect, now)
    elif connect.username is None:
        turn_away(core, connection, NOT_AUTHORIZED, "this listener does not allow anonymous clients")
    else:
        note_refusal(core, connection, connect, WRONG_PASSWORD, "wrong password", now)
        turn_away(core, connection, BAD_USER_NAME_OR_PASSWORD, "unknown user or wrong password")


def refusal_code(connect: Connect, why: str) -> int:
    """Another gateway would take "not authorized" for a wrong password, so it learns if its client id is the cause."""
    is_gateway = connect.properties is not None and ORIGIN in dict(connect.properties.user_properties)
    return CLIENT_IDENTIFIER_NOT_VALID if is_gateway and why.endswith(SEE_REASSIGN) else NOT_AUTHORIZED


def note_refusal(core: Core, connection: Connection, connect: Connect, code: str, why: str, now: i64) -> None:
    user = connect.username or ""
    users = users_of(core.limits, connection.realm)
    is_known_user = connection.auth_method != UNVERIFIED or users.proof_for(user) == PASSWORD
    if is_known_user and not users.is_removed(user, connection.auth_method):
        core.refused_logins.refused(user, connection.peer, code, why, now)


def expiry_of(core: Core, connect: Connect) -> tuple[int, int]:
    """Return the granted session expiry and the configured minimum for this client id, in seconds."""
    limits = core.limits
    min_expiry_s = 0
    if not connect.clean_start:
        for pattern, seconds in limits.min_session_expiry:
            if matches(connect.client_id, pattern):
                min_expiry_s = seconds
                break
    if connect.version != V5:
        asked = 0 if connect.clean_start else limits.session_expiry_s
    else:
        properties = connect.properties
        asked = 0 if properties is None else max(properties.session_expiry_interval, 0)
    return max(min(asked, limits.max_session_expiry_s), min_expiry_s), min_expiry_s


def gets_persistent_session(core: Core, connect: Connect) -> bool:
    expiry_s, _min_expiry_s = expiry_of(core, connect)
    return expiry_s > 0


def new_client_id(core: Core) -> str:
    """Make up a client id. A linear congruential generator stands in for randomness, which the core lacks."""
    core.seed = (core.seed * 6364136223846793005 + 1442695040888963407) % 2**64
    return f"{ASSIGNED_PREFIX}{core.seed:016x}-{core.next_sid}"


def admit(core: Core, connection: Connection, connect: Connect, now: i64) -> None:
    """Give an authorized client its session: a new one, a resumed one, or one that it takes over.

    If that changes anything on disk, the CONNACK waits for the commit.
    """
    assigned = "" if connect.client_id else new_client_id(core)
    client_id = connect.client_id or assigned
    expiry_s, min_expiry_s = expiry_of(core, connect)
    if not connack_fits(core, connection, connect, assigned, expiry_s):
        turn_away(core, connection, PACKET_TOO_LARGE, "its Maximum Packet Size is too small for a CONNACK")
        return
    session = core.sessions.get(client_id)
    if session is None and connection.auth_method != UNVERIFIED:
        session = claim(core, connection, client_id, connect.username or "", now)
    replaced_peer = ""
    if session is not None and session.connection is not None:
        # a later CONNECT was authenticated first [MQTT-3.1.4-3]
        if session.connection.connect_number > connection.connect_number:
            disconnect(core, connection, SESSION_TAKEN_OVER, now)
            return
        core.counters.takeovers += 1
        replaced_peer = session.connection.peer
        disconnect(core, session.connection, SESSION_TAKEN_OVER, now)
        session = core.sessions.get(client_id)
    changed = False  # the CONNACK depends on a durable change
    if session is not None and session.policy.keeps_queue:
        expiry_s = min_expiry_s = NEVER
        # some subscribe only after Session Present 0
        if connect.clean_start or session.must_resubscribe or not session.subscriptions:
            start_afresh(core, session, now)
    elif session is not None and connect.clean_start:
        changed = session.durable
        log_clean_start(core, connection, session, connect)
        end_session(core, session, now)
        session = None
    session_present = session is not None
    if session is None:
        session = new_session(core, client_id, durable=expiry_s > 0)
    session.attach(connection)
    stored_state.connecting(core, session, connect.version)
    session.expiry_s = expiry_s
    session.min_expiry_s = min_expiry_s
    session.expires_at = 0
    connection.rate_limit = backpressure.client_meter(core, now)
    core.store_session(session, deadline=0)
    if session.durable:
        reserve_ids(core, session, now)
    note_connect(core, connection, session, connect, replaced_peer, now)
    apply_properties(core, connection, connect)
    other_user = (
        session.user != (connect.username or "")
        or session.auth_method != connection.auth_method
        or session.realm != connection.realm
    )
    flush_policy.choose(core, connection, session, connect.username)
    store_will(core, session, connect.will)
    session.policy.on_connected(connect, session_present)
    if session_present and session.permissions is not None and other_user:
        withdraw_from(core, session, session.permissions, now)
    if core.watches:
        probe.admitted(core, connection, client_id, connect, now)
    answer = connack(core, connection, connect, session_present and not session.must_resubscribe, assigned, expiry_s)
    data = fit(answer, connection.version, connection.max_packet) or encode(answer, connection.version)
    if session.durable or changed or connect.will is not None or client_id in core.open_commit.wills:
        core.run_after_commit(SEND_CONNACK, connection, session, value=0, data=data)
    else:
        send_connack(core, connection, data, now)


def start_afresh(core: Core, session: Session, now: i64) -> None:
    """End everything of a session but its kept queue, so that its client can get Session Present 0."""
    session_ended(core, session, now)
    session.policy.start_afresh(now)
    stored_state.set_must_resubscribe(core, session, True, now)


def claim(core: Core, connection: Connection, client_id: str, user: str, now: i64) -> Session | None:
    """If this client is a declared collector, give it the session that is stored under the collector's client id
    pattern, or the kept queue that it has left under an earlier id.
    """
    for collector in core.limits.declared:
        if collector.user == user and matches(client_id, collector.client_id):
            if collector.failover and matches(client_id, collector.failover):
                continue  # it has a clean start, which would delete the shared queue
            session = core.sessions.get(failover.session_id(core, collector))
            if session is None or session.connection is not None or session.user != user:
                continue
            unused = session.must_resubscribe and session.client_id == collector.client_id
            if not (unused or is_left_behind(core, connection, session)):
                continue
            permissions = permissions_for(core, client_id, user, connection.auth_method, connection.realm)
            if session.realm == connection.realm or may_change_realm(
                core, session, connection.auth_method, connection.realm, permissions
            ):
                if not unused:
                    core.log_lines.append(f"{client_id} takes the queue of {session.client_id}")
                    start_afresh(core, session, now)
                del core.sessions[session.client_id]
                session.client_id = client_id
                core.sessions[client_id] = session
                core.subscriptions.generation += 1  # permissions can depend on the client id
                return session
    return None


def is_left_behind(core: Core, connection: Connection, session: Session) -> bool:
    """Tell whether an offline session can follow its collector to a new client id. An engine's queue cannot."""
    connect = connection.connect
    return (
        session.policy.keeps_queue
        and not core.has_engine
        and connect is not None
        and gets_persistent_session(core, connect)
    )


def log_clean_start(core: Core, connection: Connection, session: Session, connect: Connect) -> None:
    if session.backlog_length():
        who = describe(connection.peer, session.client_id, connect.username or "")
        core.log_lines.append(f"clean start of {who}: {session.backlog_length()} queued messages dropped")
        outcomes.cleaned(core, session)


def note_connect(
    core: Core, connection: Connection, session: Session, connect: Connect, replaced_peer: str, now: i64
) -> None:
    """Record the connection for the doctor. ``replaced_peer`` is the address of the one that it replaces, if any."""
    record = remember(core.client_records, session.client_id)
    if replaced_peer and session in core.collectors and failover.has_failover(core, session) and record.overlaps(now):
        core.log_lines.append(f"{session.client_id}: {connection.peer} takes over from {replaced_peer}")
    elif replaced_peer:
        taken_over(core, record, replaced_peer, connection.peer, now)
    record.came(connect, connection.peer, connect.client_id == "", session.routed_count, now)
    connection.client_record = record


def taken_over(core: Core, record: ClientHistory, replaced_peer: str, peer: str, now: i64) -> None:
    """Log a takeover. A few are normal reconnects; the 5th, 50th, 500th, ... raises an alarm."""
    before = record.takeovers
    # An uplink keeps its connection until the one with its new settings works. It reports a real rival itself.
    replaces_itself = record.is_gateway and host_of(replaced_peer) == host_of(peer)
    if not replaces_itself:
        record.taken(replaced_peer, now)
    core.log_lines.append(f"{record.client_id}: {peer} takes over from {replaced_peer}")
    if record.takeovers > before and str(record.takeovers).rstrip("0") == "5":
        core.alarms.append(
            f"two clients have the client id {record.client_id}: {replaced_peer} and {peer} "
            f"have disconnected each other {record.takeovers} times; give one of them another id"
        )


def new_session(core: Core, client_id: str, durable: bool) -> Session:
    session = core.add_session(core.next_sid, client_id)
    core.next_sid += 1
    core.admission.sessions_max = max(core.admission.sessions_max, len(core.by_sid))
    if durable:
        session.backlog = Backlog(session.sid, core.log.next_offset - 1, session)
        session.packet_ids.start_at(0)
        core.dirty_session(session)
    enable_priorities(core, session)
    return session


def apply_properties(core: Core, connection: Connection, connect: Connect) -> None:
    """Apply the CONNECT's options within the limits."""
    limits = core.limits
    properties = connect.properties if connect.properties is not None else Properties()
    receive_maximum = properties.receive_maximum if properties.receive_maximum > 0 else 65535
    rule = rule_of(limits, connect.client_id, connect.username)
    rule_window = rule.max_inflight if rule is not None else UNSET
    connection.window = min(receive_maximum, limits.max_inflight if rule_window == UNSET else rule_window)
    connection.aliases.outgoing_max = max(properties.topic_alias_maximum, 0)
    if core.origin.forwards and ORIGIN in dict(properties.user_properties):
        connection.hop_properties = first_mark(core.origin.id)
    connection.peer_is_broker = connection.peer_is_gateway or is_bridge(core, connect)
    if connection.peer_is_broker and not connection.peer_is_gateway:
        connection.retained_replay = RetainedReplay(connection.last_packet_at)
    connection.stamping.read_requests(properties.user_properties)
    connection.stamping.state_topics = [topic for key, topic in properties.user_properties if key == STATE_TOPIC][:2]
    connection.is_topic_browser = connection.peer == VOUCHED and connect.client_id.startswith(MONITOR_PREFIX)
    connection.sends_unmodified = (
        connection.max_packet == 0
        and connection.aliases.outgoing_max == 0
        and not connection.peer_is_gateway
        and not connection.is_topic_browser
    )
    keep_alive = server_keep_alive(core, connect) or connect.keep_alive
    connection.keep_alive_ms = keep_alive * 10 * limits.keepalive_percent  # s * 1000 / 100
    connection.pings.hold_ms = ping_hold_ms(keep_alive)


def connack(
    core: Core, connection: Connection, connect: Connect, session_present: bool, assigned: str, expiry_s: int
) -> Connack:
    if connection.version != V5:
        return Connack(session_present, 0)
    limits = core.limits
    asked = connect.properties.session_expiry_interval if connect.properties is not None else -1
    out = Properties()
    if expiry_s != max(asked, 0):
        out.session_expiry_interval = expiry_s
    out.receive_maximum = limits.receive_maximum
    out.maximum_packet_size = limits.max_packet_bytes
    out.topic_alias_maximum = limits.max_topic_alias
    if assigned:
        out.assigned_client_identifier = assigned
    keep_alive = server_keep_alive(core, connect)
    if keep_alive:
        out.server_keep_alive = keep_alive
    # The times of a gateway that is not admitted date nothing, but they tell its backlog from its live messages.
    wants_times = connection.stamping.trusted or connection.stamping.is_from_gateway
    out.user_properties = [OFFERS_DELAYED, REQUEST] if wants_times else [OFFERS_DELAYED]
    if connection.stamping.takes_rules:
        out.user_properties += [KNOWS_LINES, (VALUES_ASKED_AT, core.state(LineContacts).values_asked_at)]
        if limits.host_topics:
            out.user_properties.append((HOST_TOPIC, limits.host_topics[0]))
    if connection.stamping.takes_decisions or connection.stamping.sends_decisions:
        out.user_properties.append(SUPPORTS_DECISIONS)
    return Connack(session_present, 0, out)


def connack_fits(core: Core, connection: Connection, connect: Connect, assigned: str, expiry_s: int) -> bool:
    """Tell whether a CONNACK can be made within the client's Maximum Packet Size [MQTT-3.1.2-24]."""
    if not connection.max_packet:
        return True
    packet = connack(core, connection, connect, session_present=False, assigned=assigned, expiry_s=expiry_s)
    return fit(packet, connection.version, connection.max_packet) is not None


def send_connack(core: Core, connection: Connection, data: bytes, now: i64) -> None:
    """Send the CONNACK and resume the session."""
    session = connection.session
    if connection.closed or connection.closing or session is None or session.connection is not connection:
        return
    core.counters.connections += 1
    if core.limits.log_connections:
        note = " (not verified)" if session.user and session.auth_method == UNVERIFIED else ""
        core.log_lines.append(f"connected {describe(connection.peer, session.client_id, session.user)}{note}")
    core.send(connection, data)
    if session.must_resubscribe:
        pause_until_suback(connection, now)
    connect = connection.connect
    # A client that asks for no session does not come back for this one, so a kept queue stays free for the next.
    is_temporary = (
        session.policy.keeps_queue
        and connect is not None
        and connect.clean_start
        and not gets_persistent_session(core, connect)
    )
    stored_state.set_must_resubscribe(core, session, is_temporary, now)
    resume_session(core, connection, session, now)


def resume_session(core: Core, connection: Connection, session: Session, now: i64) -> None:
    """Retransmit the inflight messages on a new connection, then send the queued ones."""
    connection.connected = True
    connection.last_packet_at = now
    connection.set_qos0_queued(has_queued_qos0(session))
    core.unblock(connection, CONNECTING)
    for packet_id, delivery in session.inflight.by_id.items():
        backlog = delivery.backlog
        # retransmitted in queue order
        waits = backlog is not None and backlog.owner is session and not delivery.is_inflight
        if delivery.state in (STAGED, RELEASED) or (delivery.state == SENT and not waits):
            session.inflight.schedule_resend(packet_id)
    send_queued(core, session, now)
    send_from_groups(core, session, now)
    send_pending_retained(core, session, now)


def on_disconnect(core: Core, connection: Connection, session: Session, packet: Disconnect, now: i64) -> None:
    properties = packet.properties
    if properties is not None and properties.session_expiry_interval >= 0:
        asked = properties.session_expiry_interval
        if session.expiry_s == 0 and asked > 0:
            raise ProtocolError("session expiry cannot be raised from 0")  # [MQTT-3.1.2-23]
        session.expiry_s = max(min(asked, core.limits.max_session_expiry_s), session.min_expiry_s)
        if session.min_expiry_s == 0 and asked == 0:
            session.expiry_s = 0
    connection.close()
    core.schedule_write(connection)
    detach(core, connection, session, clean=packet.reason == 0, now=now, why="closed by the client")


def disconnect(core: Core, connection: Connection, reason: int, now: i64, why: str = "") -> None:
    """Close a connection; MQTT 5 peers get a DISCONNECT with the reason."""
    if connection.closing or connection.closed:
        return
    if connection.version == V5 and connection.connected:
        core.send(connection, encode(Disconnect(to_server(reason) if connection.policy.connects_out else reason), V5))
    connection.close()
    # flushing would copy the payloads that it shares
    connection.aborted = core.memory.tight and connection.congested and connection.unsent_bytes > 0
    core.schedule_write(connection)
    session = connection.session
    if session is not None:
        detach(core, connection, session, clean=False, now=now, why=why or reason_name(reason))


def detach(
    core: Core, connection: Connection, session: Session, clean: bool, now: i64, why: str = "connection lost"
) -> None:
    """Detach the session from its connection. A ``clean`` end discards the will; ``why`` is for the log."""
    backpressure.connection_ended(core, connection, session, now)
    repeats.connection_ended(core, connection, session, clean)
    hearing.disconnected(core, connection, clean)
    connection.session = None
    if core.flush is not None:
        core.flush.forget(connection)
    if session.connection is not connection:
        return
    session.connection = None
    session.left_at = now
    core.periodic.lagging.pop(session, 0)
    log_disconnect(core, connection, session, why)
    if connection.client_record is not None:
        connection.client_record.left(session.routed_count, now)
        oldest = session.inflight.oldest_sent()
        # The gateway writes line protocol itself, so no message can be the cause: the collector's database is down.
        if oldest is not None and oldest.uses_window_slot and connection.stamping.stamp.place != LINE_VALUES:
            connection.client_record.left_unacknowledged(oldest.message.offset)
    if connection.nodes:
        nodes_left(core, connection, clean, now)
    session.policy.on_disconnected(connection, now)
    session.inflight.disconnected()
    if session.backlog is not None:
        if core.log.deferred:
            commit_for_session(core, session.sid)
        for backlog in session.backlogs():
            unload(core, backlog)
    connection_ended(core, session, clean, now)
    if session.expiry_s == 0:
        end_session(core, session, now)
        return
    keep_offline(core, session, now)


def keep_offline(core: Core, session: Session, now: i64) -> None:
    for group in session.groups:
        redistribute(core, group, now)
    if session.expiry_s != NEVER:
        session.expires_at = now + session.expiry_s * 1000
        core.add_timer(session.expires_at, SESSION_TIMER, session.sid)
    core.store_session(session, session.expires_at)
    core.commit_lazily(now)


def log_disconnect(core: Core, connection: Connection, session: Session, why: str) -> None:
    if core.limits.log_connections and connection.connected and not session.policy.internal:
        core.log_lines.append(f"disconnected {describe(connection.peer, session.client_id, session.user)}: {why}")


def end_session(core: Core, session: Session, now: i64) -> None:
    """Delete a session and its subscriptions; drop and count its messages."""
    session_ended(core, session, now)
    session.policy.on_ended()
    session.retained.take_fresh()
    if core.paused_connections:
        core.may_resume_publishers = True  # its full queue may have paused publishers
    for filter in session.subscriptions:
        if filter not in core.groups:
            core.subscriptions.remove(filter, session.sid)
    groups = list(session.groups)
    for group in groups:
        group.members.remove(session)
        group.options.pop(session.sid, None)
    hand_over(core, session, now)
    for group in groups:
        leave(core, session, group, now)
    core.sessions.pop(session.client_id, None)
    core.by_sid.pop(session.sid, None)
    core.periodic.with_retention.pop(session, False)
    core.periodic.resume_at.pop(session, 0)
    core.periodic.drains.pop(session, None)
    backlog = session.backlog
    if backlog is not None:
        for queue in session.backlogs():
            end_backlog(core, queue, SESSION_END, now)
        history_scope.note_subscriptions(core, session)
        outcomes.ended(core, session.sid, session.client_id, list(session.subscriptions), now)
        core.open_commit.remove_session(session.sid, priority_sids(session))
        core.commit_lazily(now)
    else:
        count = len([delivery for delivery in session.inflight.by_id.values() if delivery.state <= SENT])
        for delivery in in_memory(session):
            if delivery.group is None or delivery.qos:
                count += 1
            else:
                drops.drop_message(core, delivery.group.sid, QOS0_OFFLINE, delivery.message, queued=False)
        if count:
            core.counters.drop(session.sid, SESSION_END, count)
    for sid in [session.sid, *priority_sids(session)]:
        core.counters.forget(sid)
    # Cached routes can keep the session alive for long; they must not keep its messages.
    session.queue.clear(core.memory, session.priority_queues)
    session.priority_queues = None
    session.inflight.clear()
    session.retained.cancel()


def session_due(core: Core, sid: int, now: i64) -> None:
    """End an offline session whose expiry timer has fired, unless that timer is out of date."""
    session = core.by_sid.get(sid)
    if session is None or session.connection is not None or session.expires_at == 0:
        return
    if session.expires_at > now:
        core.add_timer(session.expires_at, SESSION_TIMER, session.sid)
        return
    core.log_lines.append(f"session of {session.client_id} has expired")
    core.admission.sessions_expired += 1
    end_session(core, session, now)
