"""Send one delivery: take a packet id and a window slot, encode the PUBLISH, or drop it.

``c.simple`` says that a PUBLISH needs no size check, alias or topic mapping. A "version" is a delivery in one of the
forms of ``stamping``. A backlog whose sid is 0 is a placeholder for a message that was evicted while inflight.
"""

from typing import Final

from mypy_extensions import i64

from gateway.broker.core.log import drops, outcomes
from gateway.broker.core.log.arrival import reveal
from gateway.broker.core.log.durable_queue import add_direct, forget_inflight, push, settle
from gateway.broker.core.log.priority_queues import drop_sid, idle
from gateway.broker.core.model.backlog import SENT, Backlog, Delivery
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.commit import IDS, STAGED_SEND
from gateway.broker.core.model.message import PROVISIONAL, Message
from gateway.broker.core.model.session import Channel, Session, Target
from gateway.broker.core.outbound import point_limit, stamping
from gateway.broker.core.outbound.flush_policy import coalesce
from gateway.broker.core.outbound.plain_values import must_queue
from gateway.common.base.commands import is_command
from gateway.common.base.loop_prevention import add_hop
from gateway.common.base.stamp import LINE_VALUES
from gateway.common.status.drop_reasons import EXPIRED, TOO_LARGE
from gateway.mqtt.encode import encode_publish
from gateway.mqtt.outgoing import SHARED_MIN
from gateway.mqtt.packets import V5

ALIASES_MAX: Final = 1024  # outgoing topic aliases per connection, whatever the client offers
ALIAS_BYTES_MAX: Final = 256  # longer topics get no alias
INFLIGHT_BYTES_MIN: Final = 131_072  # a client may have this much inflight even when memory is tight
ROOM: Final = 512  # upper bound of the PUBLISH overhead without subscription identifiers


def write(core: Core, c: Channel, d: Delivery, dup: bool, now: i64) -> bool:
    """Put the PUBLISH on the connection; False when it is above the client's Maximum Packet Size [MQTT-3.1.2-24]."""
    m = d.message
    out = c.out
    if m.received and core.limits.repeat_births:
        repeat_births(core, c, d, now)
    if c.times.on or (m.received and m.clock == PROVISIONAL and c.version == V5 and is_corrected(core, d)):
        if not write_with_time(core, c, d, dup, now):
            return False
    elif d.qos == 1 and not dup and not d.retain and m.deadline == 0 and d.identifiers is None and c.simple:
        out.write_publish(m.topic, d.packet_id, m.middle() if c.version == V5 else b"", m.payload)
    elif not write_checked(c, d, dup, now):
        return False
    core.memory.unflushed += m.size
    if out.size > core.limits.out_high_bytes:
        congest(c)
    if c.flush.coalesces:
        coalesce(core, c, d, now)
    else:
        core.touch(c)
    count_sent(core, c, d)
    return True


def write_checked(c: Channel, d: Delivery, dup: bool, now: i64) -> bool:
    """Encode and write a PUBLISH with all options; return False if the peer cannot take it."""
    if c.policy.maps_topics:
        return c.policy.write(d, dup, now)
    payload = d.message.payload
    rest: int = len(payload) if len(payload) >= SHARED_MIN else 0
    frame = encoded(c, d, dup, now, True, rest)
    if c.max_packet and len(frame) + rest > c.max_packet:
        return False
    c.out.write(frame)
    if rest:
        c.out.write(payload)
    return True


def is_corrected(core: Core, d: Delivery) -> bool:
    """Tell whether a Sparkplug message is sent with another time or clock state than it has arrived with."""
    utc_ms, clock = reveal(core, d.backlog, d.message)
    return utc_ms != d.message.arrived or clock != PROVISIONAL


def write_with_time(core: Core, c: Channel, d: Delivery, dup: bool, now: i64) -> bool:
    """Write the PUBLISH with its arrival time or as values, or else unchanged if that would make it too large."""
    m = d.message
    assumed = _assumed_limit(core, c)
    preferred = True
    for version in stamping.versions(core, c, d, now):
        if version is not None:
            size = version.message.size
            outgrows = assumed != 0 and size > m.size and size + ROOM > assumed
            if not outgrows and fits(c, version, now) and write_version(c, d, version, dup, now):
                if not preferred:
                    stamping.note_omission(core, c, d)
                return True
        preferred = False
    if not fits(c, d, now) or not write_checked(c, d, dup, now):
        return False
    stamping.note_omission(core, c, d)
    return True


def _assumed_limit(core: Core, c: Channel) -> i64:
    """Return the packet size up to which a message may grow for a receiver that announces no limit; 0 = any.

    That is this gateway's own limit, except for a collector of values, which could not use the original.
    """
    is_collector_of_values = c.times.stamp.values is not None and not c.policy.maps_topics
    if c.max_packet or is_collector_of_values:
        return 0
    return core.limits.max_packet_bytes


def write_version(c: Channel, d: Delivery, version: Delivery, dup: bool, now: i64) -> bool:
    """Write a delivery in one of its forms. Of line protocol, that may be the first part."""
    s = c.session
    if s is not None and c.times.stamp.place == LINE_VALUES:
        topic = s.policy.subscribed_topic(version.message.topic)
        if topic != version.message.topic:
            version = point_limit.changed(version, topic, version.message.payload)
        if d.qos:
            version = point_limit.first_part(s, c, d, version)
    return write_checked(c, version, dup, now)


def send_next_part(core: Core, s: Session, d: Delivery, now: i64) -> bool:
    """Continue a message whose last part was acknowledged; return False if it is complete."""
    rest = s.inflight.take_unsent(d)
    c = s.client
    if rest is None or c is None:
        return False
    d.sent_at = now
    write_checked(c, point_limit.first_part(s, c, d, rest), False, now)
    core.touch(c)
    return True


def repeat_births(core: Core, c: Channel, d: Delivery, now: i64) -> None:
    s = c.session
    for birth in c.policy.prerequisites(d):
        if write(core, c, birth, False, now) and s is not None:
            s.matched += 1
            s.settled += 1


def expire_inflight(core: Core, s: Session, d: Delivery, now: i64) -> None:
    """Drop a late command instead of retransmitting it."""
    forget_inflight(core, s, d)
    drop(core, s, d, EXPIRED, now)


def send_qos0(core: Core, s: Session, c: Channel, d: Delivery, now: i64) -> None:
    if write(core, c, d, False, now):
        s.settled += 1
        outcomes.sent(core, s, d)
        if d.backlog is not None:
            settle(core, d.backlog, d, now)
    else:
        drop(core, s, d, TOO_LARGE, now)


def count_sent(core: Core, c: Channel, d: Delivery) -> None:
    ledger = core.ledger
    size: int = len(d.message.payload)
    if c.monitor:
        ledger.control_sent += 1
    elif d.qos == 1:
        ledger.sent_qos1 += 1
        ledger.sent_bytes_qos1 += size
    elif d.qos == 0:
        ledger.sent_qos0 += 1
        ledger.sent_bytes_qos0 += size
    else:
        ledger.sent_qos2 += 1
        ledger.sent_bytes_qos2 += size


def encoded(c: Channel, d: Delivery, dup: bool, now: i64, sending: bool, rest: int = 0) -> bytes:
    """Encode the PUBLISH for this client; a new topic alias is registered only when ``sending``.

    If ``rest`` gives the payload's length, the caller writes the payload.
    """
    m = d.message
    payload = b"" if rest else m.payload
    qos: int = d.qos
    packet_id: int = d.packet_id
    version: int = c.version
    if version != V5:
        return encode_publish(version, m.topic, payload, qos, d.retain, dup, packet_id, b"", -1, 0, None, rest)
    expiry = m.expiry_s(now)
    ids = d.identifiers
    topic = m.topic
    alias = 0
    fresh = False
    if c.aliases.outgoing_max:
        alias = c.aliases.outgoing.get(topic, 0)
        if alias:
            topic = b""
        elif len(c.aliases.outgoing) < min(c.aliases.outgoing_max, ALIASES_MAX) and len(topic) <= ALIAS_BYTES_MAX:
            alias = len(c.aliases.outgoing) + 1
            fresh = True
    props = add_hop(m.forwarded(), c.mark) if c.mark else m.forwarded()
    frame = encode_publish(version, topic, payload, qos, d.retain, dup, packet_id, props, expiry, alias, ids, rest)
    if fresh:
        if c.max_packet and len(frame) + rest > c.max_packet:
            return encode_publish(version, topic, payload, qos, d.retain, dup, packet_id, props, expiry, 0, ids, rest)
        if sending:
            c.aliases.outgoing[m.topic] = alias
    return frame


def congest(c: Channel) -> None:
    if not c.congested and not c.closing:
        c.set_congested(True)


def update_congestion(core: Core, c: Channel, unsent: i64, buffered: i64) -> bool:
    """Apply the watermarks to the driver's ``unsent`` bytes; return True when congestion ends.

    ``buffered`` bytes are still in the core and count only against the low watermark.
    """
    core.memory.waiting += unsent - c.unsent
    c.unsent = unsent
    high = core.high()
    relieved = c.congested and unsent + buffered <= high // 2
    if relieved or unsent > high:
        c.set_congested(not relieved)
    return relieved


def drop(core: Core, s: Session, d: Delivery, reason: str, now: i64) -> None:
    """Drop and count a delivery; a durable one is removed from its queue with the next commit."""
    g = d.group
    b = d.backlog
    if g is not None:
        s.matched -= 1
    if b is not None and b.ended and not b.external:
        if b.sid == 0:
            s.matched -= 1  # evicted while inflight, and its acknowledgement will not come
        return  # counted when its queue ended
    if reason == TOO_LARGE:
        reason = s.policy.on_unsendable(d, now)
        if not reason:
            return
    if g is not None:
        drops.drop_message(core, g.sid, reason, d.message, queued=b is not None)
    else:
        sid = s.sid if s.ranks is None else drop_sid(core, s, d)
        drops.drop_message(core, sid, reason, d.message, queued=b is not None)
    if b is not None:
        d.message.dropped = True
        settle(core, b, d, now)


def reserve_ids(core: Core, s: Session, now: i64) -> None:
    """Persist the next block of packet ids before the current one runs out."""
    if s.packet_ids.reserve(now):
        core.dirty_session(s)
        core.wait(IDS, None, s, s.packet_ids.wanted, b"")


def take_id(core: Core, s: Session, now: i64) -> i64:
    """Return the next packet id that is not inflight, or 0 if none may be used now."""
    if len(s.inflight) >= 65535:
        return 0
    while True:
        reserve_ids(core, s, now)
        packet_id = s.packet_ids.take()
        if not packet_id:
            core.commit.hurry()
            return 0
        if packet_id not in s.inflight.by_id:
            return packet_id


def start(core: Core, s: Session, c: Channel, d: Delivery, now: i64) -> bool:
    """Make a delivery inflight; return False if no packet id is available yet. Durable QoS 2 waits for the commit of
    its packet id.
    """
    if not c.simple and not fits(c, d, now):
        drop(core, s, d, TOO_LARGE, now)
        return True
    packet_id = take_id(core, s, now)
    if not packet_id:
        return False
    d.packet_id = packet_id
    d.sent_at = now
    s.inflight.add(d)
    s.inflight.occupy(d)
    if d.message.size * s.inflight.used > INFLIGHT_BYTES_MIN:
        limit_inflight(core, s, c, d.message.size)
    if d.backlog is not None:
        d.backlog.held.add(d)
        if d.qos == 2 and s.policy.stays_qos2(d):
            s.inflight.stage(d)
            core.dirty_session(s)
            core.wait(STAGED_SEND, None, s, packet_id, b"")
            return True
    d.state = SENT
    write(core, c, d, False, now)
    return True


def limit_inflight(core: Core, s: Session, c: Channel, size: i64) -> None:
    """Shrink the inflight window to what the client's share of the memory limit allows for messages of this size."""
    most: i64 = core.limits.waiting_bytes_max
    if most == 0 or s.policy.connects_out:  # the operator has set that window
        return
    most = max(most // (256 if core.memory.tight else 4), INFLIGHT_BYTES_MIN)
    if size * s.inflight.used > most:
        c.narrow_window(most // size + 1)


def fits(c: Channel, d: Delivery, now: i64) -> bool:
    """Tell whether the peer can take the message."""
    if c.policy.maps_topics:
        return c.policy.accepts(d, now)
    if c.max_packet == 0 or (d.identifiers is None and d.message.size + ROOM <= c.max_packet):
        return True
    return len(encoded(c, d, False, now, False)) <= c.max_packet


def send_directly(core: Core, s: Session, b: Backlog, m: Message, t: Target, now: i64) -> bool:
    """Fast path for an empty queue and a free slot; return False if the message must be queued."""
    c = s.client
    if c is None or not c.connected or c.congested or c.closing:
        return False
    if s.inflight.is_full(c.window) or s.inflight.staged or s.inflight.resend:
        return False
    if not b.live or b.ram or m.qos != 1 or m.waits or t.qos == 0 or core.limits.upgrade_qos:
        return False
    if s.ranks is not None and not idle(s):
        return False
    if s.limits.drain is not None and s.limits.paces_live:
        return False
    if s.policy.keeps_queue and not s.policy.is_open(m.topic):
        return False
    if m.provenance is not None and s.policy.names_metrics:  # it may have to wait for a birth
        return False
    if must_queue(core, c, m, now):
        return False
    add_direct(b, m)
    d = Delivery(m, 1, m.retain and t.retain_as_published, t.identifiers, b)
    if not start(core, s, c, d, now):
        push(b, d)
    return True


def retransmit_restored(core: Core, s: Session, c: Channel, d: Delivery, now: i64) -> None:
    """Retransmit a restored delivery with its original packet id and order [MQTT-4.4.0-1]."""
    b = d.backlog
    assert b is not None
    b.held.add(d)
    if is_late_command(core, d, now):
        expire_inflight(core, s, d, now)
        return
    d.sent_at = now
    s.inflight.remove(d)
    if write(core, c, d, True, now):
        s.inflight.add(d)  # last in send order
        s.inflight.occupy(d)
        limit_inflight(core, s, c, d.message.size)
    else:
        drop(core, s, d, TOO_LARGE, now)


def has_expired(core: Core, d: Delivery, now: i64) -> bool:
    """Tell whether a message has expired; call it only for messages with a deadline. A command also expires if it is
    from before the session, or of unknown age.
    """
    m = d.message
    if m.deadline < now:
        return True
    b = d.backlog
    if b is None or m.segment is None:  # it was not read from the log
        return False
    history = b.history
    return (m.seq < core.log.era_start or (history is not None and m.seq < history.end)) and is_command(m.topic)


def is_late_command(core: Core, d: Delivery, now: i64) -> bool:
    """Tell whether an inflight message is an expired command, which must not be retransmitted. Other messages are
    retransmitted even after their deadline.
    """
    m = d.message
    return m.deadline != 0 and core.limits.command_expiry_ms != 0 and is_command(m.topic) and has_expired(core, d, now)
