"""Decide whether a PUBLISH is routed, paused, refused or delayed.

``publish.on_publish`` calls ``admit`` or ``admit_qos0`` before it makes a message. If the result is False it does not
route the packet, so every such path must have done one of these:
- Paused it with ``core.pause``. The same packet comes here again later, so it must not be counted or acknowledged yet.
- Finished it: scheduled it as a delayed message or counted its drop, and acknowledged it at QoS 1 or 2. A QoS 2
  duplicate only gets its PUBREC again.

A packet on another machine's topic (``route.claim``) is admitted too, and ``foreign`` keeps it.

Raising PacketError closes the connection. That is the only way to refuse an MQTT 3.1.1 client so that it sends the
message again. Such a drop is counted as ``repeatable``, and the report does not take it for a certain loss.
"""

from mypy_extensions import i64

from gateway.broker.core.inbound import delayed
from gateway.broker.core.inbound.publisher_acks import acknowledge, count_received, is_retransmission, repeat_pubrec
from gateway.broker.core.log import drops
from gateway.broker.core.log.deferred_write import may_defer
from gateway.broker.core.log.quota_shares import admits_retained
from gateway.broker.core.log.write_stall import disk_behind, must_wait_for_store, uncommitted_bytes
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.connection import WAIT_FOR_COMMIT, WAIT_FOR_ROOM
from gateway.broker.core.model.session import Connection, Route, Session
from gateway.broker.core.outbound.memory_queue import queue_full
from gateway.common.base.limits import PUSH_BACK
from gateway.common.base.loop_prevention import is_from
from gateway.common.status.drop_reasons import ACL, DELAYED, DISK, LOOP, RETAINED_FULL, TOO_LARGE
from gateway.mqtt.errors import PacketError
from gateway.mqtt.packets import V5, Publish
from gateway.mqtt.reasons import NOT_AUTHORIZED, QUOTA_EXCEEDED, RECEIVE_MAXIMUM_EXCEEDED


def admit(core: Core, connection: Connection, session: Session, route: Route, packet: Publish, now: i64) -> bool:
    """Admit a QoS 1 or 2 PUBLISH. Return False if it was already acknowledged, refused or paused."""
    if packet.qos == 2 and packet.packet_id in session.awaiting_pubrel:
        if is_retransmission(core, session, route, packet):
            repeat_pubrec(core, connection, session, packet.packet_id)
            return False
        session.awaiting_pubrel.release(packet.packet_id)  # the sender has lost its state, and uses the id again
    limit = core.limits.receive_maximum
    if connection.version == V5:
        if connection.unacked + len(session.awaiting_pubrel) >= limit:
            raise PacketError(RECEIVE_MAXIMUM_EXCEEDED, "more messages inflight than the Receive Maximum")
    elif connection.unacked + len(connection.pending_pubrecs) >= limit:
        core.pause(connection, WAIT_FOR_COMMIT)  # ids that await PUBREL do not count: those PUBRELs must be read
        return False
    if route.is_blocked:
        if route.claim is not None:
            return has_room_to_keep(core, connection, session, route, packet, now)
        handle_blocked(core, connection, session, route, packet, now)
        return False
    if packet.retain and refuses_retained(core, connection, session, route, packet):
        return False
    if (route.durable_targets or packet.retain) and not bypasses_store(core, route, packet):
        if core.store_timed_out(now):
            refuse_store_failure(core, connection, session, route, packet)
            return False
        if must_wait_for_store(core) and not needs_no_room(core, route, packet):
            wait_for_store(core, connection)
            return False
    if queues_push_back(core, route, packet):
        core.pause(connection, WAIT_FOR_ROOM)
        return False
    return True


def admit_qos0(core: Core, connection: Connection, session: Session, route: Route, packet: Publish, now: i64) -> bool:
    """Admit a QoS 0 PUBLISH. It cannot be refused, so it waits for a busy store if it needs one."""
    if must_wait_for_store(core) and not connection.cut_off and qos0_must_wait(core, route, packet, now):
        wait_for_store(core, connection)
        return False
    if not route.is_blocked or (route.claim is not None and not must_wait_for_store(core)):
        return True
    count_received(core, packet)
    if route.claim is not None:
        drops.drop_incoming(core, DISK, route.topic)
    else:
        handle_blocked_qos0(core, session, route, packet, now)
    return False


def has_room_to_keep(
    core: Core, connection: Connection, session: Session, route: Route, packet: Publish, now: i64
) -> bool:
    """Tell whether the store can take a QoS 1 or 2 PUBLISH that is not routed now. If not, refuse or pause it."""
    if core.store_timed_out(now):
        refuse_store_failure(core, connection, session, route, packet)
        return False
    if must_wait_for_store(core):
        wait_for_store(core, connection)
        return False
    return True


def qos0_must_wait(core: Core, route: Route, packet: Publish, now: i64) -> bool:
    """Tell whether a QoS 0 PUBLISH needs the store, which is busy, and should wait for it."""
    if route.upgraded is not None or route.claim is not None or (route.is_node_data and route.durable_targets):
        return not core.store_timed_out(now)
    needs_store = packet.retain or route.delayed
    return needs_store and not core.health.error_since and uncommitted_bytes(core) > core.limits.pending_bytes_max


def bypasses_store(core: Core, route: Route, packet: Publish) -> bool:
    """Tell whether a PUBLISH can bypass a failing store, because its subscribers acknowledge promptly."""
    return (
        core.health.error_since != 0
        and packet.qos == 1
        and not packet.retain
        and may_defer(core, route.durable_targets)
    )


def refuse_store_failure(core: Core, connection: Connection, session: Session, route: Route, packet: Publish) -> None:
    """Refuse a PUBLISH because the disk has failed for too long."""
    if connection.version == V5:
        drops.drop_incoming(core, DISK, final_topic(route), repeatable=True)
    refuse(core, connection, session, packet, "the message cannot be written to disk")


def queues_push_back(core: Core, route: Route, packet: Publish) -> bool:
    """Tell whether a subscriber's in-memory queue is full, and the settings pause publishers for that."""
    if core.limits.mqueue_policy != PUSH_BACK:
        return False
    for target in route.targets:
        session = target.session
        if session is not None and not session.durable and queue_full(core, session, route.topic, len(packet.frame)):
            return True
    return False


def wait_for_store(core: Core, connection: Connection) -> None:
    """Pause the publisher: until there is room if the store is full or failing, else until the next commit."""
    quota: i64 = core.limits.store_bytes_max
    lasting = core.health.error_since != 0 or (quota != 0 and core.quota.fill(quota) >= quota)
    core.pause(connection, WAIT_FOR_ROOM if lasting else WAIT_FOR_COMMIT)


def size_of(route: Route, packet: Publish) -> i64:
    """Return the ``size`` that the packet's message will have. ``packet.body`` is where the payload begins."""
    return len(route.topic) + len(packet.props) + len(packet.frame) - packet.body


def needs_no_room(core: Core, route: Route, packet: Publish) -> bool:
    """Whether a retained PUBLISH may enter a full store: a delete, or a replacement that joins no durable queue."""
    if not packet.retain or disk_behind(core):
        return False
    old = core.retained.get(route.name)
    if len(packet.frame) == packet.body:  # an empty payload deletes the retained message
        return old is not None or not route.durable_targets
    return old is not None and not route.durable_targets and size_of(route, packet) <= old.size


def refuses_retained(core: Core, connection: Connection, session: Session, route: Route, packet: Publish) -> bool:
    """Refuse a retained PUBLISH if retained messages are at their limit. A remote broker is exempt, because
    it would retransmit.
    """
    is_delete = len(packet.frame) == packet.body  # the payload is empty
    if is_delete or session.policy.connects_out or admits_retained(core, route.name, size_of(route, packet)):
        return False
    drops.drop_incoming(core, RETAINED_FULL, route.topic, repeatable=connection.version != V5)
    refuse(core, connection, session, packet, "retained messages are at their limit")
    return True


def refuse(core: Core, connection: Connection, session: Session, packet: Publish, why: str) -> None:
    """Respond with Quota Exceeded.

    MQTT 3.1.1 has no such code, so its connection is closed without an acknowledgement.
    """
    if connection.version != V5:
        raise PacketError(QUOTA_EXCEEDED, why)
    acknowledge(core, connection, session, packet, after_commit=False, reason=QUOTA_EXCEEDED)


def final_topic(route: Route) -> bytes:
    """Return the topic on which a message would have been published."""
    return route.delayed_topic.encode() if route.delayed_topic else route.topic


def drop_forbidden(core: Core, session: Session, route: Route) -> None:
    """Count a PUBLISH on a forbidden topic. A viewer is no source of data, so its message leaves no gap."""
    if session.only_views():
        core.counters.drop(0, ACL, 1)
    else:
        drops.drop_incoming(core, TOO_LARGE if route.too_deep else ACL, final_topic(route))


def handle_blocked_qos0(core: Core, session: Session, route: Route, packet: Publish, now: i64) -> None:
    """Handle QoS 0 on a forbidden or $delayed topic."""
    reason = delayed.refusal(core, route, packet)
    if reason == NOT_AUTHORIZED:
        drop_forbidden(core, session, route)
    elif reason:
        drops.drop_incoming(core, DELAYED, final_topic(route))
    elif must_wait_for_store(core):
        drops.drop_incoming(core, DISK, final_topic(route))
    else:
        delayed.schedule(core, session, route, packet, now)


def handle_blocked(
    core: Core, connection: Connection, session: Session, route: Route, packet: Publish, now: i64
) -> None:
    """Handle QoS 1 or 2 on a forbidden or $delayed topic. An MQTT 3.1.1 client over quota is disconnected, so that it
    retransmits.
    """
    reason = delayed.refusal(core, route, packet)
    if not reason:
        if has_room_to_keep(core, connection, session, route, packet, now):
            count_received(core, packet)
            delayed.schedule(core, session, route, packet, now)
            acknowledge(core, connection, session, packet, after_commit=True, reason=0)
        return
    repeats = reason == QUOTA_EXCEEDED and connection.version != V5
    if reason == NOT_AUTHORIZED:
        drop_forbidden(core, session, route)
    else:
        drops.drop_incoming(core, DELAYED, final_topic(route), repeats)
    if repeats:
        raise PacketError(QUOTA_EXCEEDED, "the limit for delayed messages is reached")
    if connection.version == V5:
        acknowledge(core, connection, session, packet, after_commit=False, reason=reason)
    else:  # MQTT 3.1.1 has no failing acknowledgement
        acknowledge(core, connection, session, packet, after_commit=drops.is_unrecorded(core), reason=0)


def drops_loop(core: Core, session: Session, packet: Publish) -> bool:
    """Count and acknowledge a PUBLISH that has this gateway's origin property; return False for any other."""
    if not core.origin.forwards or not is_from(packet.props, core.origin.encoded_property):
        return False
    if discard(core, session, packet):
        core.counters.drop(0, LOOP, 1)
    return True


def discard(core: Core, session: Session, packet: Publish) -> bool:
    """Acknowledge a PUBLISH without routing it. Return False for a retransmission, which was counted before."""
    connection = session.connection
    assert connection is not None
    if packet.qos == 2 and packet.packet_id in session.awaiting_pubrel:
        repeat_pubrec(core, connection, session, packet.packet_id)
        return False
    if packet.qos:
        acknowledge(core, connection, session, packet, after_commit=False, reason=0)
    return True
