"""The Sparkplug step of the publish path: classify a node's message, and queue it for collectors at QoS 1 at least.

``publish.on_publish`` calls ``ingest`` after admission. If it returns True, it must have delivered and acknowledged the
packet itself.

``classify`` updates the node's state, so it runs once for each message. It returns LIVE, LATE (from the node's backlog)
or REPEATED (a duplicate, which is only acknowledged). A birth is stored under its log offset, which is therefore read
before delivery assigns it.

Collectors get that offset as the message's id. So a message may be sent before its commit only if its offset is below
``core.log.reserved_to``; a higher one could be used again after a crash.
"""

from mypy_extensions import i64

from gateway.broker.core.inbound.delivery import deliver_acknowledged, forward_qos0, forwards_frame, retain_qos0
from gateway.broker.core.inbound.publisher_acks import acknowledge
from gateway.broker.core.log import hearing
from gateway.broker.core.log.deferred_write import commit_all
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.connection import BUFFERED, PROMPT
from gateway.broker.core.model.message import Message
from gateway.broker.core.model.session import Connection, Route, Session
from gateway.broker.core.model.sparkplug_nodes import DBIRTH, DDATA, NDATA, NDEATH, NodeTopic
from gateway.broker.core.outbound.flush_policy import only_buffers
from gateway.broker.core.routing import fanout, history_intake
from gateway.broker.core.routing.fanout import deliver_rest, note_state
from gateway.broker.core.routing.route_cache import route_of
from gateway.broker.core.sparkplug.births import store_birth, store_late_birth
from gateway.broker.core.sparkplug.forwarded import Forwarded, forwarded_of
from gateway.broker.core.sparkplug.ingest import REPEATED, admits_command, classify, command_deadline, for_collectors
from gateway.broker.core.sparkplug.order import LATE, LIVE
from gateway.broker.core.sparkplug.origin import with_origin
from gateway.common.base.carried_decisions import encode_hints, hints_in
from gateway.common.base.ingest_properties import FOREIGN
from gateway.mqtt.packets import Publish
from sparkplug.aware import stamp_death


def ingest(
    core: Core, connection: Connection, session: Session, route: Route, packet: Publish, message: Message, now: i64
) -> bool:
    """Handle a message on a Sparkplug topic. Return False if it is still to be delivered like any other."""
    source = route.source
    if source is None:
        note_state(core, route, message)
        return False
    if route.is_command:
        message.expires_at = command_deadline(core, route, message.expires_at, now)
        if not session.policy.primary_host or admits_command(core, source, message.payload):
            return False
        if packet.qos:
            acknowledge(core, connection, session, packet, after_commit=False, reason=0)
        return True
    if packet.retain and not packet.qos:
        retain_qos0(core, route, packet, message, now)
    was_mapped = source.node.mapped
    core.nodes.hints = hints_in(message.props)  # only a trusted gateway's are left there
    forwarded = forwarded_of(core, connection, source, packet, message)
    if forwarded is None:
        classification = classify(core, connection, source, message.payload, message.qos, packet.dup, now)
    else:
        classification = forwarded.classify(packet.dup, now)
    _follow_takeover(core, route, source, was_mapped)
    hearing.of_node(core, connection, route, source, classification == LIVE, now)
    if classification == LATE:
        route = with_origin(core, route)
    is_data = source.kind == NDATA or source.kind == DDATA
    if classification == LIVE and is_data and (len(route.durable_targets) > 0 or session.is_added_source):
        core.converter.check_live_data(source, message, now)
    offset = core.log.next_offset
    if classification == REPEATED:
        commit_all(core)  # the original's write may be deferred, and the acknowledgement promises durability
        acknowledge(core, connection, session, packet, after_commit=True, reason=0)
    elif packet.qos:
        to_queue = _for_queues(core, message, classification, forwarded, now) if route.durable_targets else message
        core.converter.decide(connection, route, to_queue, packet.dup, now)
        deliver_acknowledged(core, connection, session, route, packet, to_queue, to_retain=message, now=now)
    else:
        connection.urgency = BUFFERED if only_buffers(core, route) else PROMPT
        _log_upgraded(core, session, route, message, classification, forwarded, now)
        if core.log.next_offset > offset:
            connection.qos0_offset = offset
        if forwarded is None and forwards_frame(core, route, packet):
            forward_qos0(core, connection, session, route, packet, message, now)
        elif route.targets or route.groups:
            deliver_rest(core, route, message, session, now)
        else:
            core.counters.no_subscriber += 1
    if classification != REPEATED and history_intake.lacks(core, session, route.name, offset):
        history_intake.note_unqueued(core, _for_queues(core, message, classification, forwarded, now))
    _keep_if_birth(core, source, message.payload, classification, offset, now)
    return True


def _follow_takeover(core: Core, route: Route, source: NodeTopic, was_mapped: bool) -> None:
    """The birth of a real node that has ended a mapped one may have more receivers than its route."""
    if was_mapped and not source.node.mapped:
        route.share_targets(route_of(core, route.name))


def _keep_if_birth(core: Core, source: NodeTopic, payload: bytes, classification: i64, offset: i64, now: i64) -> None:
    if source.kind > DBIRTH:  # neither NBIRTH nor DBIRTH
        return
    is_queued = core.log.next_offset > offset
    if classification == LIVE:
        store_birth(core, source, payload, offset, now)
    elif classification == LATE and is_queued and core.nodes.origin != FOREIGN:
        store_late_birth(core, source, payload, offset, now)


def ingest_will(core: Core, session: Session | None, route: Route, message: Message, now: i64) -> bool:
    """Like ingest(), for a will."""
    source = route.source
    if source is None or route.is_command:
        return False
    core.nodes.hints = b""
    if core.limits.bridge_death_time and source.kind == NDEATH:
        message.payload = stamp_death(source.topic, message.payload, now + core.arrivals.offset_ms)
    classification = classify(
        core,
        None,
        source,
        message.payload,
        message.qos,
        dup=False,
        now=now,
        will_of="" if session is None else session.client_id,
    )
    if classification == LATE:
        route = with_origin(core, route)
    # A will may have the same bytes as the last one, but another connection has ended.
    _log_upgraded(core, session, route, message, LIVE if classification == REPEATED else classification, None, now)
    deliver_rest(core, route, message, session, now)
    return True


def _for_queues(core: Core, message: Message, classification: i64, forwarded: Forwarded | None, now: i64) -> Message:
    copy = for_collectors(core, message, classification, now)
    if len(core.nodes.hints) > 0:
        copy.add_property(encode_hints(core.nodes.hints))
    if forwarded is not None:
        forwarded.complete(copy)
    return copy


def _log_upgraded(
    core: Core,
    session: Session | None,
    route: Route,
    message: Message,
    classification: i64,
    forwarded: Forwarded | None,
    now: i64,
) -> None:
    """Give durable queues a Sparkplug will or QoS 0 message, upgraded to at least QoS 1."""
    if not route.durable_targets or not fanout.has_room(core, route, message, session):
        return
    upgraded = _for_queues(core, message, classification, forwarded, now)
    core.converter.decide(None if session is None else session.connection, route, upgraded, False, now)
    upgraded.cannot_refuse = message.cannot_refuse
    may_precede_commit = not message.cannot_refuse and _may_precede_commit(core, route)
    if may_precede_commit:
        # Also when the write is not deferred: a message that waits keeps all later ones from being deferred.
        upgraded.awaits_commit = core.log.next_offset >= core.log.reserved_to
    fanout.deliver_upgraded(core, route, upgraded, session, core.qos0_due(now), may_precede_commit, now)


def _may_precede_commit(core: Core, route: Route) -> bool:
    """Tell whether a QoS 0 message is allowed to be delivered before its commit. After a crash, other collectors could
    then miss it.
    """
    limits = core.limits
    if limits.commit_window_ms == 0 or limits.log_keep_bytes:
        return False
    if limits.bridge_elide:
        return True
    return (
        limits.bridge_elide_single and len(route.durable_targets) == 1 and route.durable_targets[0].session is not None
    )
