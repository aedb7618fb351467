"""Decide after a CONNACK whether the remote session is the one that holds an uplink's open QoS 2 handshakes.

Session Present 0 proves that it is not. Session Present 1 is trusted unless there is a sign of another session: a new
address, a takeover, or an address that might lead to several sessions (it has answered with a new session or led to
another IP address). An unanswered CONNECT can hide such an answer; session_probe.py detects that. In doubt, the old
handshakes are finished and their messages are resent under new packet ids.

``handshake`` calls ``connecting`` before the CONNECT, then ``answered`` and ``resume``, or ``unanswered``. Wrong trust
loses messages, while wrong doubt only repeats them, so the state must survive a crash: ``save`` follows each change,
and the order of its fields is a stored format. Sessions are told apart by ``address_of``. An uplink has no user, so
``session.user`` stores its last remote broker.
"""

import json
from typing import Final

from mypy_extensions import i64

from gateway.broker.core.log.durable_queue import forget_id, requeue, restore_released
from gateway.broker.core.model.backlog import SENT, Delivery
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.session import Connection, Session
from gateway.broker.features.uplink.peer import Remote
from gateway.broker.features.uplink.progress import UplinkProgress
from gateway.broker.features.uplink.state import ADDRESSES_MAX, RemoteSessions, uplinks_of
from gateway.common.base.limits import NEVER
from gateway.common.base.uplink_config import Login, rule_for
from gateway.mqtt.packets import V5

META_KEY: Final = "uplink.sessions"


def address_of(login: Login) -> str:
    return f"{login.client_id} {login.remote}"


def sessions_of(core: Core, session: Session, login: Login) -> RemoteSessions:
    uplinks = uplinks_of(core)
    found = uplinks.sessions.get(session.sid)
    if found is None:
        found = RemoteSessions()
        uplinks.sessions[session.sid] = found
    is_last_connection_noted = found.last_address.rpartition(" ")[2] == session.user
    if session.user and not is_last_connection_noted:
        found.last_address = f"{login.client_id} {session.user}"
        found.leave_open(found.last_address, [])
    return found


def connecting(core: Core, session: Session, remote: Remote, now: i64) -> bool:
    """Treat the remote session as uncertain until the CONNACK. Return True if that must be on disk before the CONNECT
    is sent.
    """
    sessions = sessions_of(core, session, remote.login)
    login = remote.login
    address = address_of(login)
    ip_changed = address == sessions.last_address and sessions.last_ip not in ("", login.ip) and login.ip != ""
    crashed = address in sessions.pending_connects  # if so, any session may have been used without a record
    must_record = not login.clean and address not in sessions.ambiguous
    if must_record and (ip_changed or crashed):
        sessions.mark_ambiguous(address)
    elif must_record:
        sessions.pending_connects = [*sessions.pending_connects, address][-ADDRESSES_MAX:]
    remote.trusts_session_present = sessions.continues(address) and not login.contested
    remote.doubted_before = sessions.doubted
    set_doubted(core, session, doubted=True, now=now)
    if must_record:
        save(core)
        if uses_qos2(core, session):
            core.commit_by(now)
    hangs = core.committing is not None and core.committing.hangs
    must_store_first = must_record and login.records_first and uses_qos2(core, session) and not hangs
    return (must_store_first or (not remote.doubted_before and awaits_pubcomp(session))) and not core.health.error_since


def uses_qos2(core: Core, session: Session) -> bool:
    uplink = uplinks_of(core).of(session)
    return uplink is not None and uplink.max_qos == 2 and any(rule.qos == 2 for rule in uplink.out_rules())


def note_outcome(core: Core, session: Session, login: Login, now: i64) -> None:
    """Record that the CONNECT was accepted or refused, or that its connection has ended."""
    sessions = uplinks_of(core).sessions.get(session.sid)
    if sessions is not None and address_of(login) in sessions.pending_connects:
        sessions.pending_connects.remove(address_of(login))
        save(core)
        if uses_qos2(core, session):
            core.commit_by(now)


def unanswered(core: Core, session: Session, remote: Remote, now: i64) -> None:
    """Record that a connection ended before it could use the session that its CONNECT might have created."""
    sessions = uplinks_of(core).sessions.get(session.sid)
    address = address_of(remote.login)
    if sessions is None or address not in sessions.pending_connects:
        return
    if address not in sessions.possibly_empty:
        sessions.possibly_empty = [*sessions.possibly_empty, address][-ADDRESSES_MAX:]
    if remote.connack_awaiting_probe is not None:
        if remote.close_reason:  # set whenever the gateway closes a connection
            sessions.abandoned_probes += 1
        else:
            sessions.failed_probes += 1
    note_outcome(core, session, remote.login, now)
    if address == sessions.last_address:
        set_doubted(core, session, remote.doubted_before, now)


def awaits_pubcomp(session: Session) -> bool:
    """Tell whether a QoS 2 message is past its PUBREC, and still queued."""
    return any(delivery.state > SENT and delivery.is_inflight for delivery in session.inflight.by_id.values())


def set_doubted(core: Core, session: Session, doubted: bool, now: i64) -> None:
    """Store whether the remote session is in doubt. That is urgent only while a message awaits its PUBCOMP."""
    sessions = uplinks_of(core).sessions.get(session.sid)
    if sessions is not None and sessions.doubted != doubted:
        sessions.doubted = doubted
        save(core)
        if awaits_pubcomp(session):
            core.commit_by(now)


def answered(core: Core, session: Session, remote: Remote, session_present: bool, proven: bool, now: i64) -> None:
    """Record a successful CONNACK. ``proven``: the probe has shown that the session was used before."""
    login = remote.login
    sessions = sessions_of(core, session, login)
    address = address_of(login)
    if not session_present or (address in sessions.possibly_empty and not proven):
        remote.trusts_session_present = False
        if address in sessions.open_ids and not login.clean:
            sessions.mark_ambiguous(address)
    sessions.failed_probes = 0
    sessions.abandoned_probes = 0
    sessions.leave_open(address, [])
    note_outcome(core, session, login, now)
    save(core)


def resume(core: Core, session: Session, remote: Remote, session_present: bool, now: i64) -> None:
    """Keep the inflight state or requeue its messages. The session must be offline."""
    login = remote.login
    sessions = sessions_of(core, session, login)
    address = address_of(login)
    remote.session_present = session_present and address == sessions.last_address
    sessions.duplicates += sum(is_downgraded(remote, delivery) for delivery in session.inflight.by_id.values())
    if session_present and remote.trusts_session_present:
        if awaits_pubcomp(session):
            core.commit_by(now)  # otherwise a crash would repeat them
    else:
        # incoming ones, which the remote may repeat
        sessions.duplicates += len(session.awaiting_pubrel) if session_present else 0
        abandoned = requeue_inflight(core, session, remote.progress, sessions)
        if sessions.last_address and not login.clean:
            sessions.leave_open(sessions.last_address, abandoned)
        left_open = sessions.open_ids.get(address, [])
        if address not in sessions.ambiguous:
            sessions.open_ids.pop(address, [])
        if session_present and remote.knows_qos2:
            for packet_id in dict.fromkeys(left_open + abandoned):
                # a held id would swallow a later message, and counts against quotas
                restore_released(session, packet_id)
                session.routed_count += 1
        if abandoned:
            core.commit_by(now)
    sessions.leave_open(address, [])
    sessions.last_address = address
    sessions.last_ip = login.ip
    sessions.doubted = False
    save(core)


def is_downgraded(remote: Remote, delivery: Delivery) -> bool:
    """Tell whether a QoS 2 message was sent at QoS 1 as a precaution, so that a retransmission could duplicate it."""
    if delivery.qos != 1 or delivery.state != SENT or delivery.message.qos != 2 or not remote.knows_qos2:
        return False
    rule = rule_for(remote.rules, delivery.message.topic.decode(), outwards=True)
    return rule is not None and rule.qos == 2


def requeue_inflight(core: Core, session: Session, progress: UplinkProgress, sessions: RemoteSessions) -> list[int]:
    """Requeue the inflight messages, clear the QoS 2 state, and return the packet ids that the remote broker might
    hold.
    """
    abandoned: list[int] = []
    for packet_id, delivery in list(session.inflight.by_id.items()):
        backlog = delivery.backlog
        queued = backlog is not None and not backlog.ended and (delivery.is_inflight or delivery.state <= SENT)
        if delivery.qos == 2 and delivery.state >= SENT:
            abandoned.append(packet_id)
            sessions.duplicates += 1 if queued else 0
        if backlog is None or not queued:
            session.routed_count -= 1  # it only waited for its acknowledgement
        elif not delivery.is_inflight:
            forget_id(delivery)
        elif int(delivery.message.offset) not in progress.suspects:  # those are retried by the isolation
            requeue(core, backlog, delivery)
    session.inflight.clear()
    session.awaiting_pubrel.release_all()
    core.dirty_session(session)
    return abandoned


def check(core: Core, connection: Connection, session: Session, remote: Remote, now: i64) -> None:
    """Trust an address again once the connection has lasted so long that all other sessions at that address have
    expired.

    A 3.1.1 broker may keep a session for ever, as mosquitto does by default.
    """
    expiry_s = remote.login.session_expiry_s
    sessions = uplinks_of(core).sessions.get(session.sid)
    if (
        sessions is None
        or connection.version != V5
        or not 0 < expiry_s < NEVER
        or now - connection.opened_at <= expiry_s * 1000
    ):
        return
    for addresses in (sessions.ambiguous, sessions.possibly_empty):
        if sessions.last_address in addresses:
            addresses.remove(sessions.last_address)
            save(core)


def save(core: Core) -> None:
    """Add the state to the open commit, which precedes any PUBREL that depends on it."""
    rows = [
        [
            sid,
            sessions.last_address,
            sessions.doubted,
            sessions.open_ids,
            sessions.ambiguous,
            sessions.duplicates,
            sessions.last_ip,
            sessions.pending_connects,
            sessions.possibly_empty,
        ]
        for sid, sessions in uplinks_of(core).sessions.items()
        if sid in core.by_sid
    ]
    core.open_commit.put_meta(META_KEY, json.dumps(rows, separators=(",", ":")))


def load(core: Core, meta: dict[str, int | str]) -> None:
    uplinks = uplinks_of(core)
    try:
        for row in json.loads(str(meta.get(META_KEY, "[]"))):
            sid, last, doubted, open_ids, ambiguous, duplicates, last_ip, pending_connects, possibly_empty = row[:9]
            sessions = RemoteSessions()
            sessions.last_address = str(last)
            sessions.doubted = bool(doubted)
            sessions.open_ids = {
                str(address): [int(packet_id) for packet_id in ids if 0 < int(packet_id) < 65_536]
                for address, ids in open_ids.items()
            }
            sessions.ambiguous = [str(address) for address in ambiguous]
            sessions.duplicates = int(duplicates)
            sessions.last_ip = str(last_ip)
            sessions.pending_connects = [str(address) for address in pending_connects]
            sessions.possibly_empty = [str(address) for address in possibly_empty]
            if int(sid) in core.by_sid:
                uplinks.sessions[int(sid)] = sessions
    except ValueError, TypeError, LookupError, AttributeError:
        core.alarms.append("the stored state of the uplinks' remote sessions is damaged: QoS 2 messages may repeat")
        for session in core.by_sid.values():
            if session.policy.connects_out:
                uplinks.sessions[session.sid] = RemoteSessions()
                uplinks.sessions[session.sid].doubted = True
