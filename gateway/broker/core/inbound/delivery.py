"""Turn an admitted PUBLISH into a message, retain it, hand it to the fan-out and acknowledge it.

``publish.on_publish`` and the Sparkplug ingest call this module after admission, so nothing here may pause or refuse
the packet. A message that needs the disk is acknowledged only after its commit, or once all durable queues are done
with it. QoS 0 has no acknowledgement; instead, ``connection.qos0_commit`` and ``connection.qos0_offset`` record what
the publisher's next PINGRESP must wait for.

``forward_qos0`` is the fast path. It writes to subscribers itself, so it must count and flush as ``send_qos0`` does,
and it makes a ``Message`` only for a subscriber that cannot take the frame as it is.
"""

from mypy_extensions import i64

from gateway.broker.core.inbound.admission import needs_no_room
from gateway.broker.core.inbound.publisher_acks import acknowledge, release_acks
from gateway.broker.core.log import drops, outcomes
from gateway.broker.core.log.arrival import adopt_time
from gateway.broker.core.log.deferred_write import may_defer
from gateway.broker.core.log.shared_commits import holds_acks, set_deadline, wait_for_quick_receivers
from gateway.broker.core.log.write_stall import no_room
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.message import Message
from gateway.broker.core.model.session import Connection, Route, Session
from gateway.broker.core.outbound.flush_policy import delay_flush
from gateway.broker.core.outbound.send import congest
from gateway.broker.core.routing.fanout import (
    deliver_all,
    deliver_unlogged,
    forget_retained,
    retain,
    retain_at_interval,
    upgrade,
)
from gateway.common.base.carried_decisions import accepted_properties
from gateway.common.status.drop_reasons import DISK
from gateway.mqtt.packets import V5, Publish
from gateway.mqtt.reasons import NO_MATCHING_SUBSCRIBERS


def message_of(core: Core, connection: Connection, route: Route, packet: Publish, now: i64) -> Message:
    """Make the message of a PUBLISH, with its expiry and arrival time."""
    deadline: i64 = 0
    if packet.expiry >= 0:
        deadline = now + packet.expiry * 1000
    elif core.limits.message_expiry_s:
        deadline = now + core.limits.message_expiry_s * 1000
    props = packet.props
    if len(props) > 0:
        props = accepted_properties(props, connection.stamping.takes_decisions)
    message = Message(route.topic, packet.payload, packet.qos, packet.retain, props, deadline)
    core.arrivals.date(message, connection.read_at or now)
    if connection.stamping.trusted:
        adopt_time(message)
    if connection.stamping.is_from_gateway:
        core.converter.take_from_gateway(connection, route, packet.props, message, now)
    return message


def forward_qos0(
    core: Core,
    connection: Connection,
    session: Session,
    route: Route,
    packet: Publish,
    message: Message | None,
    now: i64,
) -> None:
    """Forward a QoS 0 frame unchanged wherever versions and options allow. ``message`` is None if none was made."""
    counters = core.counters
    frame = packet.frame
    version: i64 = 5 if connection.version == V5 else 4
    high_watermark: i64 = core.limits.out_high_bytes
    sent = 0
    absent_sids: list[int] | None = None
    for target in route.targets:
        subscriber = target.session
        assert subscriber is not None
        if target.upgrades_qos0 or (route.is_node_data and target.is_durable):
            continue  # it has an upgraded copy
        subscriber_connection = subscriber.connection
        if (
            subscriber_connection is not None
            and target.allows_passthrough
            and subscriber_connection.passthrough_version == version
        ):
            _write_frame(core, subscriber_connection, frame, high_watermark, now)
            sent += 1
            subscriber.routed_count += 1
            subscriber.delivered_count += 1
            if subscriber.backlog is not None and not route.is_command:
                outcomes.forwarded(core, subscriber, route.topic, now)
        elif drops.misses_qos0(core, subscriber):
            subscriber.routed_count += 1
            if absent_sids is None:
                absent_sids = []
            absent_sids.append(subscriber.sid)
        elif subscriber is not session or not target.no_local:
            if message is None:
                message = message_of(core, connection, route, packet, now)
            deliver_unlogged(core, subscriber, target, message, now)
            if subscriber.policy.stores_qos0:
                connection.qos0_offset = core.log.next_offset - 1
    if absent_sids is not None:
        if message is None:
            message = message_of(core, connection, route, packet, now)
        drops.drop_for_offline(core, absent_sids, message)
    if message is not None:
        connection.qos0_commit = core.open_commit.number
    if sent:
        core.memory.unflushed += len(frame) * sent
        counters.sent_qos0 += sent
        counters.sent_bytes_qos0 += (len(frame) - packet.body) * sent
    elif not route.targets:
        counters.no_subscriber += 1


def _write_frame(core: Core, connection: Connection, frame: bytes, high_watermark: i64, now: i64) -> None:
    out = connection.out
    out.write(frame)
    if out.size > high_watermark:
        congest(connection)
    if not connection.is_write_scheduled:
        if connection.flush.publishes_per_write:
            delay_flush(core, connection, now)
        else:
            connection.is_write_scheduled = True
            core.scheduled_writes.append(connection)


def deliver_qos0(
    core: Core, connection: Connection, session: Session, route: Route, packet: Publish, message: Message, now: i64
) -> None:
    """Retain and deliver a QoS 0 message that could not take the fast path."""
    if packet.retain:
        retain_qos0(core, route, packet, message, now)
    offset = core.log.next_offset
    if forwards_frame(core, route, packet):
        if route.upgraded is not None:
            upgrade(core, route.upgraded, message, session, now)
        forward_qos0(core, connection, session, route, packet, message, now)
    elif not deliver_all(core, route, message, session, defer=False, now=now):
        core.counters.no_subscriber += 1
    if core.log.next_offset > offset:
        connection.qos0_offset = core.log.next_offset - 1


def retain_qos0(core: Core, route: Route, packet: Publish, message: Message, now: i64) -> None:
    if packet.payload and no_room(core) and not needs_no_room(core, route, packet):
        core.counters.drop(0, DISK, 1)  # QoS 0 may be discarded, which clears the topic [MQTT-3.3.1-5]
        forget_retained(core, route)
        core.commit_lazily(now)
    elif not retain_at_interval(core, route, message, now):
        retain(core, route, message)
        core.commit_lazily(now)


def forwards_frame(core: Core, route: Route, packet: Publish) -> bool:
    """Tell whether subscribers can get a QoS 0 PUBLISH in the very bytes in which it arrived."""
    if packet.subscription_identifiers is not None:  # of an uplink's subscription
        return False
    return not (packet.retain or packet.alias or route.groups or route.renamed or core.limits.upgrade_qos)


def deliver_acknowledged(
    core: Core,
    connection: Connection,
    session: Session,
    route: Route,
    packet: Publish,
    message: Message,
    to_retain: Message,
    now: i64,
) -> None:
    """Deliver and acknowledge ``message``. ``to_retain`` is the version to retain, without ingest properties."""
    saves_retained = packet.retain and not retain_at_interval(core, route, to_retain, now)
    if packet.qos == 1 and holds_acks(core) and (saves_retained or route.durable_targets):
        set_deadline(core, connection, message, now)
    if saves_retained:
        retain(core, route, to_retain)
    elif packet.qos == 1 and route.durable_targets:
        publish_durable(core, connection, session, route, message, packet.packet_id, now)
        return
    matched = deliver_all(core, route, message, session, defer=False, now=now)
    reason = 0
    if not matched:
        core.counters.no_subscriber += 1
        if connection.version == V5 and not session.policy.connects_out:  # only servers send this code [MQTT-3.4.2-1]
            reason = NO_MATCHING_SUBSCRIBERS
    needs_commit = message.offset != 0 or saves_retained  # only a message in the log has an offset
    acknowledge(core, connection, session, packet, needs_commit, reason, message.commit_due_at)


def publish_durable(
    core: Core, connection: Connection, session: Session, route: Route, message: Message, packet_id: int, now: i64
) -> None:
    """Deliver a QoS 1 message to durable queues.

    The PUBACK follows once it is stored or acknowledged for each queue.
    """
    message.connection = connection
    message.packet_id = packet_id
    message.owes_puback = True
    connection.pending_pubacks.append(message)
    connection.unacked += 1
    defer = may_defer(core, route.durable_targets)
    if defer and message.is_awaited:
        if not message.has_unsaved_ties:
            wait_for_quick_receivers(core, message, route.durable_targets, now)
        defer = message.commit_due_at != 0
    deliver_all(core, route, message, session, defer, now)
    if message.offset == 0:  # the only durable subscriber is the publisher, with No Local
        message.done = True
        release_acks(core, connection)
