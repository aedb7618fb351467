"""The inbound PUBLISH path: topic alias, route, admission, Sparkplug ingest, fan-out and acknowledgement."""

from zlib import crc32

from mypy_extensions import i64

from gateway.core.base.identity import quoted
from gateway.core.base.limits import PUSH_BACK
from gateway.core.inbound import delayed, uplink_filter
from gateway.core.inbound.publisher_acks import acknowledge, release_acks, repeat_pubrec
from gateway.core.log import outcomes
from gateway.core.log.arrival import adopt_time
from gateway.core.log.deferred_write import commit_all, may_defer
from gateway.core.log.quota_shares import admits_retained
from gateway.core.log.write_stall import disk_behind, must_wait, no_room, overdrawn, waiting_bytes
from gateway.core.model.broker_state import Core
from gateway.core.model.client_history import names_each
from gateway.core.model.message import Message
from gateway.core.model.session import COMMIT, FULL, Channel, Route, Session
from gateway.core.model.sparkplug_nodes import COMMAND, DBIRTH, Source
from gateway.core.outbound.flush_policy import delay_flush
from gateway.core.outbound.memory_queue import queue_full
from gateway.core.outbound.send import congest
from gateway.core.routing.authorize import is_bridge_state
from gateway.core.routing.fanout import (
    deliver_all,
    deliver_durable,
    deliver_rest,
    deliver_unlogged,
    forget_retained,
    lose,
    note_state,
    retain,
    retain_at_interval,
)
from gateway.core.routing.route_cache import local_route, resolve
from gateway.core.sparkplug.births import store_birth
from gateway.core.sparkplug.ingest import REPEATED, admits_command, classify, command_deadline, for_collectors
from gateway.core.sparkplug.order import LATE, LIVE
from gateway.core.sparkplug.origin import with_origin
from gateway.mqtt.encode import encode_ack
from gateway.mqtt.errors import PacketError, ProtocolError
from gateway.mqtt.packets import PUBCOMP, V5, Ack, Publish
from gateway.mqtt.reasons import (
    NO_MATCHING_SUBSCRIBERS,
    NOT_AUTHORIZED,
    PACKET_IDENTIFIER_NOT_FOUND,
    QUOTA_EXCEEDED,
    RECEIVE_MAXIMUM_EXCEEDED,
    TOPIC_ALIAS_INVALID,
)
from gateway.status.drop_reasons import ACL, DELAYED, DISK, RETAINED_FULL, TOO_LARGE


def on_publish(core: Core, c: Channel, s: Session, p: Publish, now: i64) -> None:
    topic = p.topic
    if p.alias:
        topic = by_alias(core, c, p)
    elif len(topic) == 0:  # faster than a truth test when compiled
        raise ProtocolError("empty topic without an alias")
    if p.subscription_identifiers is not None:
        raise ProtocolError("a client must not send subscription identifiers")  # [MQTT-3.3.4-6]
    if len(core.uplinks.mark) and uplink_filter.consumes(core, c, s, topic, p, now):
        return
    route = c.routes.get(topic)
    if route is None or route.generation != core.trie.generation:
        if s.rights is not None and topic[0] == 0x24 and is_bridge_state(core, s.client_id, topic, p.payload, p.props):
            route = local_route(core, topic)  # not cached, since the payload decides
        else:
            route = resolve(core, c, topic)
        if c.seen is not None:
            c.seen.published(route.name, p, names_each(core.seen), route.closed)
    c.routed += len(route.targets)
    if p.qos:
        publish_acknowledged(core, c, s, route, p, now)
        if p.qos == 2 and p.packet_id in s.awaiting:
            note_content(s, route, p)
            if core.limits.await_rel_ms:
                s.awaiting_since.setdefault(p.packet_id, int(now))
    elif p.retain or p.alias or route.special:
        publish_qos0(core, c, s, route, p, now)
        c.qos0_commit = core.commit.number
    else:
        core.ledger.received_qos0 += 1
        core.ledger.received_bytes_qos0 += len(p.frame) - p.body
        forward_qos0(core, c, s, route, p, False, now)


def by_alias(core: Core, c: Channel, p: Publish) -> bytes:
    if p.alias > core.limits.max_topic_alias:
        raise PacketError(TOPIC_ALIAS_INVALID, "topic alias above the maximum")
    if p.topic:
        c.aliases_in[p.alias] = p.topic
        return p.topic
    topic = c.aliases_in.get(p.alias)
    if topic is None:
        raise ProtocolError("unknown topic alias")
    return topic


def message_of(core: Core, c: Channel, route: Route, p: Publish, now: i64) -> Message:
    deadline: i64 = 0
    if p.expiry >= 0:
        deadline = now + p.expiry * 1000
    elif core.limits.message_expiry_s:
        deadline = now + core.limits.message_expiry_s * 1000
    if route.source is not None:
        deadline = command_deadline(core, route, deadline, now)
    m = Message(route.topic, p.payload, p.qos, p.retain, p.props, deadline)
    core.arrivals.date(m, c.read_at or now)
    if c.trusts_time:
        adopt_time(m)
    return m


def forward_qos0(core: Core, c: Channel, s: Session, route: Route, p: Publish, skip_durable: bool, now: i64) -> None:
    """QoS 0 fast path: forward the frame unchanged wherever versions and options allow."""
    ledger = core.ledger
    frame = p.frame
    version: i64 = 5 if c.version == V5 else 4
    high: i64 = core.limits.out_high_bytes
    m: Message | None = None
    sent = 0
    for t in route.targets:
        o = t.owner
        assert o is not None
        if skip_durable and t.kept:
            continue
        k = o.client
        if k is not None and t.plain and k.quick == version:
            out = k.out
            out.write(frame)
            if out.size > high:
                congest(k)
            if not k.in_sends:
                if k.buffer:
                    delay_flush(core, k, now)
                else:
                    k.in_sends = True
                    core.sends.append(k)
            sent += 1
            if o.backlog is not None and core.outcomes.on and (route.source is None or route.source.kind < COMMAND):
                outcomes.sent_at(core, o.sid, now + core.arrivals.offset_ms)
        elif o is not s or not t.no_local:
            if m is None:
                m = message_of(core, c, route, p, now)
            deliver_unlogged(core, o, t, m, now)
    if m is not None:
        c.qos0_commit = core.commit.number
    if sent:
        core.memory.unflushed += len(frame) * sent
        ledger.sent_qos0 += sent
        ledger.sent_bytes_qos0 += (len(frame) - p.body) * sent
    elif not route.targets:
        ledger.no_subscriber += 1


def publish_qos0(core: Core, c: Channel, s: Session, route: Route, p: Publish, now: i64) -> None:
    source = route.source
    ingested = source is not None and source.kind < COMMAND
    if must_wait(core) and not c.cut_off and qos0_must_wait(core, route, p, ingested, now):
        wait_for_store(core, c)
        return
    core.ledger.received_qos0 += 1
    core.ledger.received_bytes_qos0 += len(p.frame) - p.body
    if route.closed:
        reserved_topic_qos0(core, s, route, p, now)
        return
    m = message_of(core, c, route, p, now)
    if s.is_host and source is not None and not admits_command(core, source, m.payload):
        return
    if p.retain:
        if p.payload and no_room(core) and not needs_no_room(core, route, p):
            core.ledger.drop(0, DISK, 1)  # QoS 0 may be discarded, which clears the topic [MQTT-3.3.1-5]
            forget_retained(core, route)
            core.commit_lazily(now)
        elif not retain_at_interval(core, route, m, now):
            retain(core, route, m)
            core.commit_lazily(now)
    if source is None:
        note_state(core, route, m)
    if source is not None and ingested:
        ingest(core, c, s, route, source, p, m, now)
    elif _forwards_frame(core, route, p):
        forward_qos0(core, c, s, route, p, False, now)
    elif not deliver_all(core, route, m, s, False, now):
        core.ledger.no_subscriber += 1


def qos0_must_wait(core: Core, route: Route, p: Publish, ingested: bool, now: i64) -> bool:
    """Tell whether a QoS 0 PUBLISH, which cannot be refused, has to wait for the busy store."""
    if ingested and route.durable:
        return not core.store_timed_out(now)
    return (
        (p.retain or route.delayed)
        and not core.health.error_since
        and waiting_bytes(core) > core.limits.pending_bytes_max
    )


def ingest(
    core: Core,
    c: Channel | None,
    s: Session | None,
    route: Route,
    source: Source,
    p: Publish | None,
    m: Message,
    now: i64,
) -> None:
    """Publish a Sparkplug node's message of any QoS. ``c`` and ``p`` are None for a will."""
    late = classify(core, c, source, m.payload, m.qos, p is not None and p.dup, now)
    if late == LATE:
        route = with_origin(core, route)
    if c is None or s is None or p is None:
        # A will may have the same bytes as the last one, but another connection has ended.
        _log_upgraded(core, s, route, m, LIVE if late == REPEATED else late, now)
        deliver_rest(core, route, m, s, now)
        return
    offset = core.log.next_seq
    if late == REPEATED:
        commit_all(core)  # the original's write may be deferred, and the acknowledgement promises durability
        acknowledge(core, c, s, p, True, 0)
    elif p.qos:
        _route_acknowledged(core, c, s, route, p, for_collectors(core, m, late, now) if route.durable else m, m, now)
    else:
        _log_upgraded(core, s, route, m, late, now)
        if core.log.next_seq > offset:
            c.qos0_offset = offset
        if _forwards_frame(core, route, p):
            forward_qos0(core, c, s, route, p, True, now)
        elif route.targets or route.groups:
            deliver_rest(core, route, m, s, now)
        else:
            core.ledger.no_subscriber += 1
    if late == LIVE and source.kind <= DBIRTH:
        store_birth(core, source, m.payload, offset, now)


def _log_upgraded(core: Core, s: Session | None, route: Route, m: Message, late: i64, now: i64) -> None:
    """Give durable queues a Sparkplug will or QoS 0 message, upgraded to at least QoS 1."""
    if not route.durable:
        return
    if overdrawn(core) or (not m.promised and disk_behind(core)):
        lose(core, route, m, s)
        return
    upgraded = for_collectors(core, m, late, now)
    upgraded.promised = m.promised
    defer = False
    if not m.promised:
        upgraded.due = core.qos0_due(now)
        outcomes.expose_targets(core, route.durable)
        if _may_precede_commit(core, route):
            # Also when the write is not deferred: a message that waits keeps all later ones from being deferred.
            upgraded.waits = core.log.next_seq >= core.nodes.ids_end
            defer = may_defer(core, route.durable)
    deliver_durable(core, route, upgraded, s, defer, now)


def _may_precede_commit(core: Core, route: Route) -> bool:
    """Tell whether a QoS 0 message is allowed to be delivered before its commit. After a crash, other collectors could
    then miss it.
    """
    limits = core.limits
    if limits.commit_window_ms == 0 or limits.log_keep_bytes:
        return False
    if limits.bridge_elide:
        return True
    return limits.bridge_elide_single and len(route.durable) == 1 and route.durable[0].owner is not None


def _forwards_frame(core: Core, route: Route, p: Publish) -> bool:
    return not (p.retain or p.alias or route.groups or route.renamed or core.limits.upgrade_qos)


def bypasses_store(core: Core, route: Route, p: Publish) -> bool:
    """Tell whether a PUBLISH can bypass a failing store, because its subscribers acknowledge promptly."""
    return core.health.error_since != 0 and p.qos == 1 and not p.retain and may_defer(core, route.durable)


def refuse_store_failure(core: Core, c: Channel, s: Session, route: Route, p: Publish) -> None:
    """Refuse a PUBLISH because the disk has failed for too long."""
    if c.version == V5:
        outcomes.drop_incoming(core, DISK, source_of(route), True)
    refuse(core, c, s, p, "the message cannot be written to disk")


def queues_push_back(core: Core, route: Route, p: Publish) -> bool:
    if core.limits.mqueue_policy != PUSH_BACK:
        return False
    for t in route.targets:
        o = t.owner
        if o is not None and not o.durable and queue_full(core, o, route.topic, len(p.frame)):
            return True
    return False


def wait_for_store(core: Core, c: Channel) -> None:
    quota: i64 = core.limits.store_bytes_max
    lasting = core.health.error_since != 0 or (quota != 0 and core.quota.fill(quota) >= quota)
    core.pause(c, FULL if lasting else COMMIT)


def size_of(route: Route, p: Publish) -> i64:
    return len(route.topic) + len(p.props) + len(p.frame) - p.body


def needs_no_room(core: Core, route: Route, p: Publish) -> bool:
    """Whether a retained PUBLISH may enter a full store: a delete, or a replacement that joins no durable queue."""
    if not p.retain or disk_behind(core):
        return False
    old = core.retained.get(route.name)
    if len(p.frame) == p.body:
        return old is not None or not route.durable
    return old is not None and not route.durable and size_of(route, p) <= old.size


def refuses_retained(core: Core, c: Channel, s: Session, route: Route, p: Publish) -> bool:
    """Refuse a retained PUBLISH if retained messages are at their limit. An uplink's remote broker is exempt, because
    it would retransmit.
    """
    if len(p.frame) == p.body or c.remote is not None or admits_retained(core, route.name, size_of(route, p)):
        return False
    outcomes.drop_incoming(core, RETAINED_FULL, route.topic, c.version != V5)
    refuse(core, c, s, p, "retained messages are at their limit")
    return True


def refuse(core: Core, c: Channel, s: Session, p: Publish, why: str) -> None:
    """Respond with Quota Exceeded.

    MQTT 3.1.1 has no such code, so its connection is closed without an acknowledgement.
    """
    if c.version != V5:
        raise PacketError(QUOTA_EXCEEDED, why)
    acknowledge(core, c, s, p, False, QUOTA_EXCEEDED)


def crc_of(route: Route, p: Publish) -> int:
    return crc32(p.payload, crc32(route.topic))


def is_retransmission(core: Core, s: Session, route: Route, p: Publish) -> bool:
    """Tell whether a QoS 2 PUBLISH whose packet id is in use is a retransmission. It counts as new only if DUP is clear
    and its content differs.

    In all other cases it is a retransmission [MQTT-4.3.3-10], since gmqtt retransmits without the DUP flag. Ambiguous
    cases are counted.
    """
    known = s.awaiting_crcs.get(p.packet_id) if s.awaiting_crcs is not None else None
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


def note_content(s: Session, route: Route, p: Publish) -> None:
    if s.awaiting_crcs is None:
        s.awaiting_crcs = {}
    s.awaiting_crcs[p.packet_id] = crc_of(route, p)


def admit(core: Core, c: Channel, s: Session, route: Route, p: Publish, now: i64) -> bool:
    """Admit a QoS 1 or 2 PUBLISH. Return False if it was already acknowledged, refused or paused."""
    if p.qos == 2 and p.packet_id in s.awaiting:
        if is_retransmission(core, s, route, p):
            repeat_pubrec(core, c, s, p.packet_id)
            return False
        del s.awaiting[p.packet_id]  # the sender has lost its state, and uses the id again
        s.awaiting_since.pop(p.packet_id, 0)
    limit = core.limits.receive_maximum
    if c.version == V5:
        if c.unacked + len(s.awaiting) >= limit:
            raise PacketError(RECEIVE_MAXIMUM_EXCEEDED, "more messages inflight than the Receive Maximum")
    elif c.unacked + len(c.recs) >= limit:
        core.pause(c, COMMIT)  # ids that await PUBREL do not count: those PUBRELs must be read
        return False
    if route.closed:
        reserved_topic(core, c, s, route, p, now)
        return False
    if p.retain and refuses_retained(core, c, s, route, p):
        return False
    if (route.durable or p.retain) and not bypasses_store(core, route, p):
        if core.store_timed_out(now):
            refuse_store_failure(core, c, s, route, p)
            return False
        if must_wait(core) and not needs_no_room(core, route, p):
            wait_for_store(core, c)
            return False
    if queues_push_back(core, route, p):
        core.pause(c, FULL)
        return False
    return True


def source_of(route: Route) -> bytes:
    """Return the topic on which a message would have been published."""
    return route.onward.encode() if route.onward else route.topic


def denial(route: Route) -> str:
    """Return the drop reason of a forbidden topic."""
    return TOO_LARGE if route.too_deep else ACL


def reserved_topic_qos0(core: Core, s: Session, route: Route, p: Publish, now: i64) -> None:
    """Handle QoS 0 on a forbidden or $delayed topic."""
    reason = delayed.refusal(core, route, p)
    if reason == NOT_AUTHORIZED:
        outcomes.drop_incoming(core, denial(route), source_of(route))
    elif reason:
        outcomes.drop_incoming(core, DELAYED, source_of(route))
    elif must_wait(core):
        outcomes.drop_incoming(core, DISK, source_of(route))
    else:
        delayed.schedule(core, s, route, p, now)


def reserved_topic(core: Core, c: Channel, s: Session, route: Route, p: Publish, now: i64) -> None:
    """Handle QoS 1 or 2 on a forbidden or $delayed topic. An MQTT 3.1.1 client over quota is disconnected, so that it
    retransmits.
    """
    reason = delayed.refusal(core, route, p)
    if not reason:
        if core.store_timed_out(now):
            refuse_store_failure(core, c, s, route, p)
            return
        if must_wait(core):
            wait_for_store(core, c)
            return
        count_received(core, p)
        delayed.schedule(core, s, route, p, now)
        acknowledge(core, c, s, p, True, 0)
        return
    repeats = reason == QUOTA_EXCEEDED and c.version != V5
    outcomes.drop_incoming(core, denial(route) if reason == NOT_AUTHORIZED else DELAYED, source_of(route), repeats)
    if repeats:
        raise PacketError(QUOTA_EXCEEDED, "the limit for delayed messages is reached")
    if c.version == V5:
        acknowledge(core, c, s, p, False, reason)
    else:  # it looks like a success
        acknowledge(core, c, s, p, outcomes.is_unrecorded(core), 0)


def count_received(core: Core, p: Publish) -> None:
    ledger = core.ledger
    size = len(p.frame) - p.body
    if p.qos == 1:
        ledger.received_qos1 += 1
        ledger.received_bytes_qos1 += size
    else:
        ledger.received_qos2 += 1
        ledger.received_bytes_qos2 += size


def publish_acknowledged(core: Core, c: Channel, s: Session, route: Route, p: Publish, now: i64) -> None:
    if not admit(core, c, s, route, p, now):
        return
    count_received(core, p)
    m = message_of(core, c, route, p, now)
    source = route.source
    if source is not None and source.kind < COMMAND:
        ingest(core, c, s, route, source, p, m, now)
    elif s.is_host and source is not None and not admits_command(core, source, m.payload):
        acknowledge(core, c, s, p, False, 0)
    else:
        note_state(core, route, m)
        _route_acknowledged(core, c, s, route, p, m, m, now)


def _route_acknowledged(
    core: Core, c: Channel, s: Session, route: Route, p: Publish, m: Message, plain: Message, now: i64
) -> None:
    """Deliver and acknowledge ``m``. ``plain`` is the version to retain, without ingest properties."""
    saves_retained = p.retain and not retain_at_interval(core, route, plain, now)
    if saves_retained:
        retain(core, route, plain)
    elif p.qos == 1 and route.durable:
        publish_durable(core, c, s, route, m, p.packet_id, now)
        return
    matched = deliver_all(core, route, m, s, False, now)
    reason = 0
    if not matched:
        core.ledger.no_subscriber += 1
        if c.version == V5 and c.remote is None:  # only servers send this code [MQTT-3.4.2-1]
            reason = NO_MATCHING_SUBSCRIBERS
    acknowledge(core, c, s, p, m.seq != 0 or saves_retained, reason)


def publish_durable(core: Core, c: Channel, s: Session, route: Route, m: Message, packet_id: int, now: i64) -> None:
    """Deliver a QoS 1 message to durable queues.

    The PUBACK follows once it is stored or acknowledged for each queue.
    """
    m.client = c
    m.packet_id = packet_id
    m.answers = True
    c.acks.append(m)
    c.unacked += 1
    deliver_all(core, route, m, s, may_defer(core, route.durable), now)
    if m.seq == 0:  # the only durable subscriber is the publisher, with No Local
        m.done = True
        release_acks(core, c)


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
    del s.awaiting[p.packet_id]
    if s.awaiting_crcs is not None:
        s.awaiting_crcs.pop(p.packet_id, 0)
    if s.awaiting_since:
        s.awaiting_since.pop(p.packet_id, 0)
    answer = encode_ack(PUBCOMP, p.packet_id, 0, c.version)
    if s.durable:
        core.dirty_session(s)
        core.send_after_commit(c, answer)
    else:
        core.send(c, answer)
