"""The inbound PUBLISH path: topic alias, route, admission, Sparkplug ingest, fan-out and acknowledgement.

``backpressure`` calls ``on_publish`` for every PUBLISH. If admission pauses the packet, it calls again later with the
same one. So the steps before admission must be safe to repeat, and the packet is counted only after it.

Plain QoS 0 takes a fast path that skips admission and the ingest. A rule that must see such packets has to come before
that path, or set ``route.needs_slow_path`` when the route is built. PacketError and ProtocolError close the connection.
"""

from typing import Final

from mypy_extensions import i64

from gateway.broker.core.inbound import floods, foreign, repeats, sparkplug_ingest
from gateway.broker.core.inbound.admission import admit, admit_qos0
from gateway.broker.core.inbound.delivery import deliver_acknowledged, deliver_qos0, forward_qos0, message_of
from gateway.broker.core.inbound.publisher_acks import acknowledge, count_received, remember_qos2
from gateway.broker.core.log import hearing
from gateway.broker.core.log.outcomes import arrived
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.client_history import names_per_client
from gateway.broker.core.model.message import Message
from gateway.broker.core.model.session import Connection, Route, Session
from gateway.broker.core.routing import fanout, history_intake, senders
from gateway.broker.core.routing.authorize import is_bridge_state
from gateway.broker.core.routing.route_cache import local_route, resolve
from gateway.common.base.carried_decisions import ends_in
from gateway.mqtt.errors import PacketError, ProtocolError
from gateway.mqtt.packets import Publish
from gateway.mqtt.reasons import TOPIC_ALIAS_INVALID

BYTES_PER_WORK: Final = 128  # of a message; reading its values costs about as much as one more subscriber


def on_publish(core: Core, connection: Connection, session: Session, packet: Publish, now: i64) -> None:
    topic = resolve_alias(core, connection, packet) if packet.alias else packet.topic
    _check(session, topic, packet)
    if session.policy.consumes(topic, packet, now):
        return
    route = connection.routes.get(topic)
    if route is None or route.generation != core.subscriptions.generation:
        route = find_route(core, connection, session, topic, packet)
    if connection.is_flooding and floods.pauses(core, connection, route, packet):
        return
    connection.routed_since_pause += len(route.targets)
    offset = core.log.next_offset

    is_plain = not (packet.qos or packet.retain or packet.alias) and packet.subscription_identifiers is None
    if is_plain and not route.needs_slow_path:  # the fast path
        count_received(core, packet)
        arrived(core, route, now, at_qos0=True)
        hearing.of_unread_message(core, connection, route, now)
        count_for_publisher(core, connection, session, route, packet, now)
        forward_qos0(core, connection, session, route, packet, None, now)
        if session.is_added_source:
            keep_if_unqueued(core, connection, session, route, packet, offset, now)
        return

    route = foreign.route_for_node(core, connection, session, route) if route.is_node_data else route
    is_admitted = (
        admit(core, connection, session, route, packet, now)
        if packet.qos
        else admit_qos0(core, connection, session, route, packet, now)
    )
    if is_admitted and not _takes_apart(core, connection, session, route, packet, now):
        count_received(core, packet)
        count_for_publisher(core, connection, session, route, packet, now)
        message = message_of(core, connection, route, packet, now)
        is_repeat = repeats.take_if_repeat(core, connection, session, route, packet, message, now)
        if not (is_repeat and packet.retain):  # that would seem to outdate the retained message
            arrived(core, route, now, at_qos0=packet.qos == 0)
        if route.source is None and not is_repeat:
            _read_plain(core, connection, route, packet, message, now)
        if route.needs_slow_path and sparkplug_ingest.ingest(core, connection, session, route, packet, message, now):
            pass  # the ingest has delivered and acknowledged it
        elif packet.qos:
            deliver_acknowledged(core, connection, session, route, packet, message, message, now)
        else:
            deliver_qos0(core, connection, session, route, packet, message, now)
        if packet.qos:
            repeats.remember(core, connection, route, packet, message)
        if session.is_added_source and not route.is_node_data and not is_repeat:
            keep_if_unqueued(core, connection, session, route, packet, offset, now)

    if packet.qos == 0:
        connection.qos0_commit = core.open_commit.number
    elif packet.qos == 2:
        remember_qos2(core, session, route, packet, now)


def _read_plain(core: Core, connection: Connection, route: Route, packet: Publish, message: Message, now: i64) -> None:
    if route.reading_options is None:
        hearing.of_unread_message(core, connection, route, now)
        return
    may_be_repeat = repeats.may_be_repeat(core, connection, packet, now)
    message.was_cut_off = packet.dup and not may_be_repeat
    core.converter.decide(connection, route, message, may_be_repeat, now)


def _takes_apart(core: Core, connection: Connection, session: Session, route: Route, packet: Publish, now: i64) -> bool:
    """Handle an admitted PUBLISH that counts for no machine. Return False for any other."""
    if route.claim is not None:
        _keep_foreign(core, connection, session, route, packet, now)
    elif route.is_line_state:
        _pass_on_state(core, connection, session, route, packet, now)
    elif connection.stamping.peer_knows_lines and _has_own_rows(connection, packet):
        _take_own_rows(core, connection, session, route, packet, now)
    else:
        return False
    return True


def _keep_foreign(
    core: Core, connection: Connection, session: Session, route: Route, packet: Publish, now: i64
) -> None:
    """Keep an admitted PUBLISH. It is acknowledged as a success, since the sender must not repeat it."""
    assert session.permissions is not None and route.claim is not None
    count_received(core, packet)
    message = message_of(core, connection, route, packet, now)
    if not repeats.take_if_repeat(core, connection, session, route, packet, message, now):
        foreign.keep(core, session.permissions, route.claim, message, now)
    if packet.qos:
        repeats.remember(core, connection, route, packet, message)
        acknowledge(core, connection, session, packet, after_commit=True, reason=0)


def _pass_on_state(
    core: Core, connection: Connection, session: Session, route: Route, packet: Publish, now: i64
) -> None:
    count_received(core, packet)
    message = message_of(core, connection, route, packet, now)
    if packet.qos:
        deliver_acknowledged(core, connection, session, route, packet, message, message, now)
    else:
        deliver_qos0(core, connection, session, route, packet, message, now)


def _has_own_rows(connection: Connection, packet: Publish) -> bool:
    return connection.stamping.takes_rules and len(ends_in(packet.props)) > 0


def _take_own_rows(
    core: Core, connection: Connection, session: Session, route: Route, packet: Publish, now: i64
) -> None:
    """Queue a message that a line has made itself. No machine has sent it, so only destinations of values get it."""
    count_received(core, packet)
    message = message_of(core, connection, route, packet, now)
    message.qos = 1
    if len(ends_in(message.props)) > 0:  # otherwise its mark was invalid
        own_route = core.converter.route_for_own_rows(route, message)
        if own_route.durable_targets:
            fanout.deliver_durable(core, own_route, message, session, False, now)
    if packet.qos:
        acknowledge(core, connection, session, packet, after_commit=True, reason=0)


def _check(session: Session, topic: bytes, packet: Publish) -> None:
    if len(topic) == 0:  # faster than a truth test when compiled
        raise ProtocolError("empty topic without an alias")
    if packet.subscription_identifiers is not None and not session.policy.connects_out:
        raise ProtocolError("a client must not send subscription identifiers")  # [MQTT-3.3.4-6]


def count_for_publisher(
    core: Core, connection: Connection, session: Session, route: Route, packet: Publish, now: i64
) -> None:
    core.work += 1 + len(route.targets) + len(packet.frame) // BYTES_PER_WORK
    record = connection.client_record
    if record is not None:
        record.count_message(now)
    counts = session.topic_counts
    if counts is not None:
        counts.add(route.name, packet)


def keep_if_unqueued(
    core: Core, connection: Connection, session: Session, route: Route, packet: Publish, offset: i64, now: i64
) -> None:
    """Give the history a message of an added source that no queue has taken. ``offset`` was the next one before."""
    if history_intake.lacks(core, session, route.name, offset):
        history_intake.note_unqueued(core, message_of(core, connection, route, packet, now))


def find_route(core: Core, connection: Connection, session: Session, topic: bytes, packet: Publish) -> Route:
    """Resolve a topic that missed the connection's cache, and record it for the doctor."""
    # 0x24 is "$". A bridge may report its own state without a permission.
    if (
        session.permissions is not None
        and topic[0] == 0x24
        and is_bridge_state(core, session.client_id, topic, packet.payload, packet.props)
    ):
        route = local_route(core, topic)  # not cached, since the payload decides
    else:
        route = resolve(core, connection, topic)
    if route.is_line_state:
        return route
    if core.first_messages.filters and not route.is_blocked and not route.is_command:
        core.first_messages.note(route.name)
    record = connection.client_record
    is_new_topic = record is not None and record.published(
        route.name, packet, names_per_client(core.client_records), route.is_blocked and route.claim is None
    )
    is_new_topic = is_new_topic and route.claim is None
    senders.identify_source(core, session, connection.peer, route.name, is_new_topic)  # a reload empties the cache
    return route


def resolve_alias(core: Core, connection: Connection, packet: Publish) -> bytes:
    """Return the topic of a PUBLISH that has a topic alias, and record the alias if the packet defines it."""
    if packet.alias > core.limits.max_topic_alias:
        raise PacketError(TOPIC_ALIAS_INVALID, "topic alias above the maximum")
    if packet.topic:
        connection.aliases.incoming[packet.alias] = packet.topic
        return packet.topic
    topic = connection.aliases.incoming.get(packet.alias)
    if topic is None:
        raise ProtocolError("unknown topic alias")
    return topic
