"""The client side of an uplink connection: handshake, subscriptions and keep alive.

After the CONNACK, the connection carries the uplink's session like any client connection.
"""

from typing import Final

from mypy_extensions import i64

from gateway.core.base.loop_prevention import ORIGIN
from gateway.core.base.uplink_config import (
    CONNECTED,
    DENIED,
    FORGOTTEN,
    LOST,
    REFUSED,
    SESSION_PREFIX,
    Event,
    Login,
    Uplink,
)
from gateway.core.log.durable_queue import forget_id, requeue
from gateway.core.log.priority_queues import set_live_first
from gateway.core.model.broker_state import Core
from gateway.core.model.inflight import SENT
from gateway.core.model.session import APPLICATION, Client, Session
from gateway.core.model.uplink_peer import Remote
from gateway.core.outbound import flush_policy
from gateway.core.outbound.send import reserve_ids
from gateway.core.outbound.uplink_nack import isolate_poison, resume
from gateway.core.session import stored_state
from gateway.core.session.lifecycle import detach, disconnect, resume_session
from gateway.mqtt.decode import Decoder
from gateway.mqtt.encode import encode, encode_publish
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
    Filter,
    Packet,
    Properties,
    Suback,
    Subscribe,
    Unsuback,
    Unsubscribe,
    Will,
)
from gateway.mqtt.reasons import (
    KEEP_ALIVE_TIMEOUT,
    PACKET_TOO_LARGE,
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
]  # of a CONNACK of 3.1.1
PING_SHARE: Final = 500  # PINGREQ interval in thousandths of the keep alive
# 3.1.1 has no Receive Maximum. Above 20 open QoS 2 messages, a default mosquitto acknowledges and discards them.
QOS2_WINDOW_V3: Final = 20


def dial(core: Core, link: object, peer: str, s: Session, login: Login, now: i64) -> Client:
    """Send CONNECT on an open transport, closing the uplink's previous connection."""
    uplink = s.uplink
    assert uplink is not None
    uplinks = core.uplinks
    before = uplinks.calls.get(uplink.name)
    if before is not None:
        close(core, before, "replaced by a new connection", SESSION_TAKEN_OVER, now)
    opened: int = now
    c = Client(link, peer, core.limits.max_packet_bytes, opened)
    c.decoder = Decoder(core.limits.max_packet_bytes, login.version)
    c.decoder.passes_over = login.version != V5  # 3.1.1 cannot learn the limit and would retransmit
    c.version = login.version
    c.remote = Remote(login, uplink.rules, uplinks.origin, uplinks.hops_max)
    c.simple = False
    c.connect = connect(core, s, uplink, login)
    core.clients[c] = True
    uplinks.calls[uplink.name] = c
    core.send(c, encode(c.connect, login.version))
    return c


def connect(core: Core, s: Session, uplink: Uplink, login: Login) -> Connect:
    """Build the CONNECT. With QoS 2, start clean after a failover: the old session may hold reused packet ids."""
    clean = s.user not in ("", login.remote) and bool([rule for rule in uplink.out_rules() if rule.qos == 2])
    properties: Properties | None = None
    if login.version == V5:
        properties = Properties()
        properties.session_expiry_interval = login.session_expiry_s
        properties.receive_maximum = core.limits.receive_maximum
        properties.maximum_packet_size = core.limits.max_packet_bytes
        properties.topic_alias_maximum = core.limits.max_topic_alias
        properties.user_properties = [(ORIGIN, core.uplinks.origin)]
    will = Will(login.status_topic.encode(), b"0", 1, True) if login.status_topic else None
    return Connect(
        login.version, login.client_id, clean, login.keep_alive_s, login.username, login.password, will, properties
    )


def on_connack(core: Core, c: Client, remote: Remote, p: Packet, now: i64) -> None:
    """Handle the CONNACK. Raises PacketError."""
    if p.type != CONNACK:
        raise ProtocolError("the first packet from the server is not CONNACK")
    assert isinstance(p, Connack)
    name = remote.login.uplink
    if p.reason:
        text = reason_name(p.reason) if c.version == V5 else RETURN_CODES[p.reason]
        refuse(core, c, p.reason, text)
        return
    s = core.sessions.get(SESSION_PREFIX + name)
    if s is None or s.uplink is None:
        close(core, c, "the uplink was removed", 0, now)
        return
    if not apply_limits(core, c, s, remote, p):
        refuse(core, c, QOS_NOT_SUPPORTED, "the remote supports only QoS 0")
        return
    attach(core, c, s, remote, p.session_present, now)
    event = Event(name, CONNECTED)
    event.present = p.session_present
    core.uplinks.events.append(event)
    subscribe_rules(core, c, s, remote)
    if s.client_id not in core.uplinks.isolating:
        publish_status(core, c, remote)
    resume_session(core, c, s, now)


def apply_limits(core: Core, c: Client, s: Session, remote: Remote, p: Connack) -> bool:
    """Apply the remote's limits; return False if it supports only QoS 0 and a rule needs more."""
    uplink = s.uplink
    assert uplink is not None
    properties = p.properties if p.properties is not None else Properties()
    most = properties.receive_maximum if properties.receive_maximum > 0 else 65_535
    if not [rule for rule in uplink.out_rules() if rule.qos == 2]:
        remote.qos_max = 1  # also for messages that were queued under an earlier rule
    elif c.version != V5:
        most = QOS2_WINDOW_V3
    remote.window = min(most, uplink.window or core.limits.max_inflight)
    c.window = remote.window
    c.max_packet = max(properties.maximum_packet_size, 0)
    remote.retains = uplink.retain and properties.retain_available != 0
    if properties.maximum_qos >= 0:
        remote.qos_max = min(remote.qos_max, properties.maximum_qos)
    keep_alive = remote.login.keep_alive_s
    if properties.server_keep_alive >= 0:
        keep_alive = properties.server_keep_alive
    remote.keep_alive_ms = keep_alive * 1000
    c.keep_alive_ms = keep_alive * 1500
    return remote.qos_max > 0 or not [rule for rule in uplink.out_rules() if rule.qos]


def attach(core: Core, c: Client, s: Session, remote: Remote, present: bool, now: i64) -> None:
    """Attach the session to this connection; reset its protocol state if the remote has none."""
    remote.present = present and s.user == remote.login.remote
    if not remote.present:
        reset_session(core, s)
    if s.user != remote.login.remote:
        s.user = remote.login.remote
        core.dirty_session(s)
        core.commit_lazily(now)
    s.client = c
    stored_state.connecting(core, s, c.version)
    c.session = s
    if s.client_id in core.uplinks.isolating:
        c.window = 1
    set_live_first(core, s, True)
    reserve_ids(core, s, now)
    c.path = APPLICATION
    flush_policy.configure(core, c)
    remote.pinged = now


def subscribe_rules(core: Core, c: Client, s: Session, remote: Remote) -> None:
    """Subscribe to the "in" rules and the heartbeat topic."""
    uplink = s.uplink
    assert uplink is not None
    handling = 1 if remote.present else 0  # a new remote session gets retained messages again
    filters = [Filter(rule.there, rule.qos, True, True, handling) for rule in uplink.in_rules()]
    if remote.login.beat_topic:
        filters.append(Filter(remote.login.beat_topic, 0, False, False, 2))
    if c.version != V5:
        filters = [Filter(f.filter, f.qos) for f in filters]
    if filters:
        subscribe(core, c, s, remote, filters)


def subscribe(core: Core, c: Client, s: Session, remote: Remote, filters: list[Filter]) -> None:
    """Send SUBSCRIBE, split to fit the remote's Maximum Packet Size."""
    packet_id = free_id(s, remote)
    data = encode(Subscribe(packet_id, filters), c.version)
    if c.max_packet == 0 or len(data) <= c.max_packet:
        remote.asked[packet_id] = [f.filter for f in filters]
        core.send(c, data)
    elif len(filters) == 1:
        core.uplinks.events.append(Event(remote.login.uplink, DENIED, PACKET_TOO_LARGE, filters[0].filter))
    else:
        half = len(filters) // 2
        subscribe(core, c, s, remote, filters[:half])
        subscribe(core, c, s, remote, filters[half:])


def unsubscribe(core: Core, c: Client, s: Session, remote: Remote, filters: list[str]) -> None:
    """Send UNSUBSCRIBE, split likewise. FORGOTTEN follows the last UNSUBACK."""
    packet_id = free_id(s, remote)
    data = encode(Unsubscribe(packet_id, filters), c.version)
    if c.max_packet == 0 or len(data) <= c.max_packet:
        remote.unsubscribing[packet_id] = True
        core.send(c, data)
    elif len(filters) > 1:
        half = len(filters) // 2
        unsubscribe(core, c, s, remote, filters[:half])
        unsubscribe(core, c, s, remote, filters[half:])


def free_id(s: Session, remote: Remote) -> int:
    """Return a free packet id far from those that PUBLISHes will use next."""
    packet_id: int = (s.packet_ids.counter + 32_768) % 65_535 + 1
    while packet_id in s.inflight.by_id or packet_id in remote.asked or packet_id in remote.unsubscribing:
        packet_id = packet_id % 65_535 + 1
    return packet_id


def on_other(core: Core, c: Client, s: Session, remote: Remote, p: Packet, now: i64) -> None:
    """Handle a packet that only servers send. Raises PacketError for any other."""
    if p.type == PINGRESP:
        return
    if p.type == UNSUBACK:
        assert isinstance(p, Unsuback)
        if remote.unsubscribing.pop(p.packet_id, False) and not remote.unsubscribing:
            core.uplinks.events.append(Event(remote.login.uplink, FORGOTTEN))
        return
    if p.type == SUBACK:
        assert isinstance(p, Suback)
        filters = remote.asked.pop(p.packet_id, [])
        if len(p.reasons) != len(filters):
            raise ProtocolError("SUBACK does not match the SUBSCRIBE")
        for filter, reason in zip(filters, p.reasons, strict=True):
            if reason >= 0x80:
                core.uplinks.events.append(Event(remote.login.uplink, DENIED, reason, filter))
    elif p.type == DISCONNECT and c.version == V5:
        assert isinstance(p, Disconnect)
        remote.code = p.reason
        remote.close_reason = reason_name(p.reason)
        isolate_poison(core, s, p.reason)
        c.closing = True
        core.touch(c)
        detach(core, c, s, False, now)
    else:
        raise ProtocolError("a server must not send this packet")


def refuse(core: Core, c: Client, code: int, text: str) -> None:
    remote = c.remote
    assert remote is not None
    remote.refused = True
    core.uplinks.events.append(Event(remote.login.uplink, REFUSED, code, text))
    c.closing = True
    core.touch(c)


def close(core: Core, c: Client, text: str, reason: int, now: i64) -> None:
    """Close an uplink connection; ``text`` is the reason to report."""
    remote = c.remote
    assert remote is not None
    if not remote.close_reason:
        remote.close_reason = text
    disconnect(core, c, reason, now)


def closed(core: Core, c: Client, remote: Remote) -> None:
    name = remote.login.uplink
    if core.uplinks.calls.get(name) is c:
        del core.uplinks.calls[name]
    if not remote.refused:
        text = remote.close_reason or "the remote has closed the connection"
        core.uplinks.events.append(Event(name, LOST, remote.code, text))


def publish_status(core: Core, c: Client, remote: Remote) -> None:
    """Publish "1" on the remote status topic."""
    if remote.login.status_topic:
        topic = remote.login.status_topic.encode()
        core.send(c, encode_publish(c.version, topic, b"1", 0, True, False, 0, b""))


def send_heartbeat(core: Core, c: Client, remote: Remote, data: bytes) -> None:
    s = c.session
    if s is not None and s.client_id in core.uplinks.isolating:
        return
    topic = remote.login.beat_topic.encode()
    core.send(c, encode_publish(c.version, topic, data, 0, False, False, 0, b""))


def check(core: Core, now: i64) -> None:
    """Send PINGREQs, time out handshakes and end pauses; runs once a second."""
    late: i64 = core.limits.connect_timeout_ms
    for c in list(core.uplinks.calls.values()):
        remote = c.remote
        s = c.session
        if remote is None or c.closing:
            continue
        if s is None:
            if now - c.opened > late:
                close(core, c, "timed out waiting for CONNACK", KEEP_ALIVE_TIMEOUT, now)
            continue
        if remote.keep_alive_ms and (now - remote.pinged) * 1000 >= remote.keep_alive_ms * PING_SHARE:
            remote.pinged = now
            core.send(c, b"\xc0\x00")
        if (remote.until and now >= remote.until) or (c.window == 1 and end_isolation(core, s)):
            resume(core, s, c, remote, now)


def end_isolation(core: Core, s: Session) -> bool:
    """End poison-message isolation once all suspects are acknowledged."""
    most = core.uplinks.isolating.get(s.client_id)
    if most is None or s.settled < most:
        return False
    del core.uplinks.isolating[s.client_id]
    c = s.client
    if c is not None and c.remote is not None:
        publish_status(core, c, c.remote)
    return True


def reset_session(core: Core, s: Session) -> None:
    """Requeue inflight messages and clear QoS 2 state. The session must be offline."""
    for d in list(s.inflight.by_id.values()):
        b = d.backlog
        if d.state > SENT:
            s.settled += 1
        elif b is not None and d.held:
            requeue(core, b, d)
        elif b is not None:
            forget_id(d)
    s.inflight.clear()
    s.awaiting = {}
    s.awaiting_since = {}
    core.dirty_session(s)
