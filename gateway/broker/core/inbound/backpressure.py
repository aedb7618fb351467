"""Backpressure pauses only a connection's PUBLISH packets.

While the store only has to commit, the connection's input simply waits, and nothing is discarded. A store that is full
or fails can take much longer. Then the PUBLISHes wait in a bounded buffer while acknowledgements, pings and
subscriptions are processed, so a client can drain the queue that blocks it. When the buffer is full the socket is not
read. If that would starve the connection (its acknowledgements or pings are stuck behind), reading resumes and further
PUBLISHes are discarded and counted.

The publish rate limits pause a connection in the same way, instead of refusing its messages.

The router passes every PUBLISH to ``on_publish``, and calls ``retry`` when a paused connection may be able to continue.
Any step of the publish path can pause the packet with ``core.pause``, which sets ``connection.paused`` and its
``cause``. These rules must hold:
- A connection's PUBLISHes are processed in order, so while one waits, all later ones queue behind it.
- ``paused.packets`` and ``paused.times`` change together, and ``_count_bytes`` follows each change.
- A packet takes one token of the rate limit, however often it is tried.
"""

from typing import Final

from mypy_extensions import i64

from gateway.broker.core.inbound import publish
from gateway.broker.core.log import drops
from gateway.broker.core.model.broker_state import PACED, Core
from gateway.broker.core.model.connection import PUBLISHES_PAUSED, WAIT_FOR_COMMIT, WAIT_FOR_RATE, WAIT_FOR_ROOM, Paused
from gateway.broker.core.model.session import Connection, Session
from gateway.common.base.fifo import Fifo
from gateway.common.base.token_bucket import Meter
from gateway.common.status.drop_reasons import BACKPRESSURE
from gateway.mqtt.errors import PacketError
from gateway.mqtt.packets import Packet, Publish
from gateway.mqtt.reasons import QUOTA_EXCEEDED

PACKET_BYTES: Final = 256  # RAM overhead of a buffered PUBLISH
BUFFER_BYTES_MIN: Final = 16_384  # the buffer that every connection gets
BUFFER_BYTES_MAX: Final = 4_194_304  # the most that one gets
YIELD_AFTER_DELIVERIES: Final = 256  # deliveries after which a publisher yields to the event loop, under pressure
RETRY_WORK: Final = 256  # of the core, that one connection gets in one round of retries
STARVED_MS: Final = 3000  # a connection with pending acknowledgements is starved after this time without progress


def on_publish(core: Core, connection: Connection, session: Session, packet: Publish, now: i64) -> None:
    """Process a PUBLISH, or buffer it under backpressure. Raises PacketError."""
    if core.is_winding_down and _is_left_to_publisher(connection, session, packet):
        _leave_to_publisher(core, connection, packet)
        return
    paused = connection.paused
    if paused is None:
        _try_publish(core, connection, session, packet, connection.rate_limit is not None, False, now)
        paused = connection.paused
        if paused is None:
            return
        paused.last_progress_at = now
    elif paused.needs_reconnect or (paused.shedding and not _has_room(core, session, paused)):
        # Nothing may follow the loss of a message that needs an acknowledgement, or that defines a topic alias.
        paused.needs_reconnect = (
            paused.needs_reconnect or packet.qos > 0 or (packet.alias != 0 and len(packet.topic) > 0)
        )
        _discard(core, connection, packet)
        return
    paused.packets.append(packet)
    paused.times.append(int(now))
    paused.has_qos2_duplicate = paused.has_qos2_duplicate or (packet.qos == 2 and packet.dup)
    _count_bytes(core, paused, len(packet.frame) + PACKET_BYTES)
    _update_reading(core, connection, session, paused, now)


def _is_left_to_publisher(connection: Connection, session: Session, packet: Publish) -> bool:
    """A copy of a message that was taken must be acknowledged too, or it would pass as new after the restart."""
    if packet.qos == 0 or connection.is_input:
        return False
    return connection.has_ignored_publish or not session.policy.awaits_copy(packet.topic)


def _leave_to_publisher(core: Core, connection: Connection, packet: Publish) -> None:
    """Ignore a PUBLISH that arrives during a stop. It gets no acknowledgement, so its publisher sends it again."""
    connection.must_linger = connection.has_ignored_publish = True
    if packet.alias:
        publish.resolve_alias(core, connection, packet)  # a later QoS 0 message may use the alias


def _try_publish(
    core: Core, connection: Connection, session: Session, packet: Publish, needs_token: bool, must_yield: bool, now: i64
) -> None:
    """Process a PUBLISH. If it has to wait, ``connection.paused`` has the cause afterwards."""
    if needs_token:
        rate_limit = connection.rate_limit
        if rate_limit is not None and not take_token(core, connection, session, rate_limit, now):
            return
    # A subscriber gets one window per loop iteration. Under pressure, publishers that catch up would starve it.
    if must_yield or (
        connection.routed_since_pause >= YIELD_AFTER_DELIVERIES and (core.quota.evicting or core.memory.tight)
    ):
        core.pause(connection, WAIT_FOR_COMMIT)
        core.may_resume_publishers = True
    else:
        publish.on_publish(core, connection, session, packet, now)


def _count_bytes(core: Core, paused: Paused, size: i64) -> None:
    paused.bytes += size
    core.memory.paused += size


def _discard(core: Core, connection: Connection, packet: Publish) -> None:
    topic = b"" if connection.policy.maps_topics else packet.topic  # a remote topic means nothing to the report
    drops.drop_incoming(core, BACKPRESSURE, topic, repeatable=packet.qos > 0)
    name = connection.connect.client_id if connection.connect is not None else connection.peer
    core.alarm_once(BACKPRESSURE, f"unacknowledged messages of {name} were discarded under backpressure")


def _has_room(core: Core, session: Session, paused: Paused) -> bool:
    """Tell whether the connection may buffer another PUBLISH."""
    if paused.bytes < BUFFER_BYTES_MIN:
        return True
    if paused.cause == WAIT_FOR_RATE and not session.inflight:
        return False
    limit: i64 = core.limits.waiting_bytes_max // 4
    return paused.bytes < BUFFER_BYTES_MAX and (limit == 0 or core.memory.paused < limit)


def _update_reading(core: Core, connection: Connection, session: Session, paused: Paused, now: i64) -> None:
    """Pause or resume reading from the connection."""
    waited = now - paused.last_progress_at
    acks_are_stuck = len(session.inflight) > 0 and waited >= STARVED_MS
    ping_is_stuck = 0 < connection.keep_alive_ms // 2 <= waited
    starved = acks_are_stuck or ping_is_stuck
    is_brief = paused.cause == WAIT_FOR_COMMIT and not core.health.error_since
    paused.shedding = starved and not is_brief and paused.cause != WAIT_FOR_RATE
    was_reading = paused.keeps_reading
    paused.keeps_reading = (
        paused.disconnect is None and not is_brief and (paused.shedding or _has_room(core, session, paused))
    )
    if not paused.keeps_reading:
        connection.gate.close(PUBLISHES_PAUSED)
    elif not was_reading:
        core.unblock(connection, PUBLISHES_PAUSED)


def retry(core: Core, connection: Connection, session: Session, paused: Paused, now: i64) -> Packet | None:
    """Process the buffered PUBLISHes that can be accepted now. Return the DISCONNECT that waited behind them, if any.
    Raises PacketError.
    """
    needs_token = paused.cause == WAIT_FOR_RATE  # otherwise the first one has passed the rate limit
    if needs_token and now < paused.due:
        return None
    yield_at = core.work + RETRY_WORK
    while paused.packets:
        packet = paused.packets.head()
        paused.cause = 0
        connection.read_at = paused.times.head()
        _try_publish(core, connection, session, packet, needs_token, core.work >= yield_at, now)
        connection.read_at = 0
        if paused.cause:
            if paused.last_progress_at == now:
                # move it to the end of the round
                core.paused_connections[connection] = core.paused_connections.pop(connection)
            _update_reading(core, connection, session, paused, now)
            return None
        paused.packets.popleft()
        paused.times.popleft()
        _count_bytes(core, paused, -len(packet.frame) - PACKET_BYTES)
        paused.last_progress_at = now
        needs_token = True
    if paused.needs_reconnect:
        paused.cause = WAIT_FOR_ROOM
        if connection.pending_pubacks or connection.pending_pubrecs:
            return None
        raise PacketError(QUOTA_EXCEEDED, "backpressure buffer overflow")
    connection.paused = None
    del core.paused_connections[connection]
    if not paused.keeps_reading:
        core.unblock(connection, PUBLISHES_PAUSED)
    return paused.disconnect


def defers_disconnect(connection: Connection, packet: Packet) -> bool:
    """Defer a DISCONNECT behind rate-limited PUBLISHes, so that they are neither lost nor accepted early. Return True
    if it was deferred.
    """
    paused = connection.paused
    if paused is None or paused.cause != WAIT_FOR_RATE:
        return False
    paused.disconnect = packet
    paused.keeps_reading = False
    connection.gate.close(PUBLISHES_PAUSED)
    return True


def on_pubrel(core: Core, paused: Paused, packet_id: int) -> None:
    """On a PUBREL, discard buffered retransmissions of its PUBLISH, which would otherwise be treated as
    new messages.
    """
    if not paused.has_qos2_duplicate:
        return
    rest: Fifo[Publish] = Fifo()
    times: Fifo[int] = Fifo()
    for packet, read_at in zip(paused.packets, paused.times, strict=True):
        if packet.qos == 2 and packet.dup and packet.packet_id == packet_id:
            _count_bytes(core, paused, -len(packet.frame) - PACKET_BYTES)
        else:
            rest.append(packet)
            times.append(read_at)
    paused.packets = rest
    paused.times = times


def connection_ended(core: Core, connection: Connection, session: Session, now: i64) -> None:
    """Publish the buffered QoS 0 messages before the will, since the client will not retransmit them. Count the
    buffered QoS 1 and 2 messages, and those that were not decoded yet.
    """
    paused = connection.paused
    if paused is None and not connection.has_waiting_input() and connection.read_ahead_bytes == 0:
        return
    connection.cut_off = True
    if paused is not None:
        _empty_buffer(core, connection, session, paused, now)
    count_unread(core, connection)


def _empty_buffer(core: Core, connection: Connection, session: Session, paused: Paused, now: i64) -> None:
    connection.paused = None
    del core.paused_connections[connection]
    _count_bytes(core, paused, -paused.bytes)
    unpublished = dict.fromkeys(paused.packets)
    try:
        for packet, read_at in zip(paused.packets, paused.times, strict=True):
            if packet.qos == 0:
                connection.read_at = read_at
                publish.on_publish(core, connection, session, packet, now)
                del unpublished[packet]
            elif packet.alias:
                publish.resolve_alias(core, connection, packet)
    except PacketError:
        pass  # what follows an invalid packet is not taken
    for packet in unpublished:
        _discard(core, connection, packet)


def count_unread(core: Core, connection: Connection) -> None:
    """Count the PUBLISHes that arrived on a connection after it ended under backpressure."""
    try:
        while (packet := connection.decoder.next()) is not None:
            if isinstance(packet, Publish):
                _discard(core, connection, packet)
    except PacketError:
        pass  # the rest cannot be told apart


def shared_meter(core: Core, now: int) -> Meter | None:
    """Create the rate limiter that all clients share; None = no limit."""
    limits = core.limits
    return Meter(limits.total_rate, None, now) if limits.total_rate_on and limits.total_rate else None


def client_meter(core: Core, now: int) -> Meter | None:
    """Create one client's rate limiter; None = no limit."""
    limits = core.limits
    if limits.client_rate_on and limits.client_rate:
        return Meter(limits.client_rate, core.admission.rate_limit, now)
    return core.admission.rate_limit


def reload_meters(core: Core, now: int) -> None:
    """Apply new limits; clients that are already paused resume at their old deadline."""
    core.admission.rate_limit = shared_meter(core, now)
    for connection in core.connections:
        if connection.session is not None and not connection.policy.internal:
            connection.rate_limit = client_meter(core, now)


def take_token(core: Core, connection: Connection, session: Session, meter: Meter, now: i64) -> bool:
    """Take a token for one PUBLISH, or pause the client until one is available."""
    wait = meter.wait(now)
    if wait == 0:
        meter.spend()
        return True
    if not connection.was_rate_limited:
        connection.was_rate_limited = True
        core.log_lines.append(f"{session.client_id}: publish rate limit exceeded: throttled")
    core.pause(connection, WAIT_FOR_RATE).due = now + wait
    core.add_timer(now + wait, PACED, session.sid)
    return False
