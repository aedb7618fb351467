"""The broker-wide limit on RAM for slow clients (``mqtt.max_waiting_bytes``).

Messages are shared between clients, so a running sum cannot give the real memory use. An audit measures it once a
second, and sooner under heavy traffic. Above half of the limit, buffers and inflight windows shrink, and messages that
can be reread from the log are released. Above the limit, the clients that have stalled longest are disconnected.

Releasing memory must lose no queued message. So an inflight payload is released only once it is committed, and its
delivery keeps its packet id and size until the message is read again. The audit sets ``core.memory.tight``, by which
the other modules shrink their buffers.
"""

from typing import Final, final

from mypy_extensions import i64

from gateway.broker.core.log.durable_queue import await_reload, put_back, unload
from gateway.broker.core.model.backlog import SENT, Backlog
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.message import Message
from gateway.broker.core.model.session import Session, session_of
from gateway.broker.core.session.lifecycle import disconnect
from gateway.mqtt.outgoing import SHARED_MIN
from gateway.mqtt.reasons import QUOTA_EXCEEDED

DELIVERY_BYTES: Final = 400  # the objects around a message
SPARED_BYTES: Final = 262_144  # a client that holds no more is never disconnected
SILENT_MS: Final = 2000  # without an acknowledgement, after which a lagging client's read-ahead is released
TIGHT_MS: Final = 10_000  # buffers stay small for this long after the pressure ends


@final
class _Tally:
    """Counts large payloads once, however many clients hold them."""

    def __init__(self) -> None:
        self._seen: set[int] = set()

    def repeated(self, data: bytes) -> i64:
        """Return the size of ``data`` if it was counted before, else 0."""
        if len(data) < SHARED_MIN:
            return 0
        if id(data) in self._seen:
            return len(data)
        self._seen.add(id(data))
        return 0

    def inflight(self, session: Session) -> i64:
        size: i64 = 0
        for delivery in session.inflight.by_id.values():
            size += len(delivery.message.payload) - self.repeated(delivery.message.payload)
        return size

    def output(self, session: Session) -> i64:
        connection = session.connection
        if connection is None:
            return 0
        size = connection.unsent_bytes
        if connection.unwritten is not None:
            for piece in connection.unwritten:
                size -= self.repeated(piece)
        return max(size, 0)


def audit_due(core: Core) -> bool:
    return 0 < core.limits.waiting_bytes_max // 8 < core.memory.traffic


def audit(core: Core, now: i64) -> None:
    """Measure the RAM that clients hold, and free some if it is above half of the limit.

    A client has "stalled" if it could take no message at the last audit, still cannot, and has settled none since.
    """
    memory = core.memory
    limit: i64 = core.limits.waiting_bytes_max
    memory.traffic = 0
    memory.inflight_bytes = _measure_bytes(core) if limit else 0
    is_above_half = limit != 0 and (core.memory.queued_bytes + memory.inflight_bytes) * 2 > limit
    if is_above_half:
        memory.tight_at = now
    memory.tight = is_above_half or (memory.tight and now - memory.tight_at < TIGHT_MS)
    before = core.periodic.lagging
    core.periodic.lagging = {}
    if not is_above_half:
        return
    # the longest first
    stalled = [session for session, progress in before.items() if session.lags() and _progress(session) == progress]
    core.periodic.lagging = {session: _progress(session) for session in stalled}
    for session in core.by_sid.values():
        if session.connection is None:
            _release_inflight(core, session)
        elif session.lags():
            core.periodic.lagging[session] = _progress(session)
    for session in stalled:
        for backlog in session.backlogs():
            if backlog.loaded_deliveries or backlog.fetched_rows:
                unload(core, backlog)
    memory.inflight_bytes = _measure_bytes(core)
    _disconnect_stalled(core, stalled, limit, now)


def _progress(session: Session) -> int:
    """Return a number that changes while a lagging client takes its messages."""
    connection = session.connection
    if connection is not None and connection.congested:
        return session.delivered_count
    # Only finished handshakes count, since QoS 0 messages pass a full window.
    return session.packet_ids.counter - len(session.inflight)


def after_read(core: Core, backlog: Backlog, now: i64) -> None:
    """Under memory pressure, release the unsent messages in RAM of a client that has not acknowledged recently."""
    session = session_of(backlog)
    if (
        session is not None
        and (core.memory.tight or core.quota.evicting)
        and session.lags()
        and now - session.ack_pace.measured_at > SILENT_MS
    ):
        unload(core, backlog)


def _measure_bytes(core: Core) -> i64:
    tally = _Tally()
    size: i64 = 0
    for session in core.by_sid.values():
        if session.inflight.by_id:
            size += tally.inflight(session)
        if session.connection is not None and session.durable:
            for backlog in session.backlogs():
                size += _window_bytes(backlog)
    for group in core.group_by_sid.values():
        if group.backlog is not None:
            size += _window_bytes(group.backlog)
    return size


def _window_bytes(backlog: Backlog) -> i64:
    # rows are held packed and unpacked
    return backlog.loaded_bytes + len(backlog.loaded_deliveries) * DELIVERY_BYTES + 2 * backlog.fetched_bytes


def _release_inflight(core: Core, session: Session) -> None:
    """Keep only the packet ids of an offline session's inflight messages; the log has the rest."""
    if not session.inflight or session.inflight.staged:
        return
    for backlog in session.backlogs():
        inflight = list(backlog.inflight)
        if not inflight or not all(
            delivery.state == SENT
            and session.inflight.by_id.get(delivery.packet_id) is delivery
            and _on_disk(delivery.message)
            for delivery in inflight
        ):
            continue
        backlog.inflight.clear()
        for delivery in inflight:
            message = delivery.message
            delivery.message = Message(message.topic, b"", message.qos, message.retain)
            delivery.message.size = message.size
            delivery.message.offset = message.offset
            delivery.message.arrived_utc = message.arrived_utc
            delivery.message.clock_state = message.clock_state
            delivery.message.segment = message.segment
            delivery.message.committed_at = message.committed_at
            if message.offset <= backlog.loaded_offset:
                put_back(backlog, delivery)
            else:
                await_reload(backlog, delivery)
        unload(core, backlog)


def _on_disk(message: Message) -> bool:
    return message.segment is not None and message.segment.committed


def _disconnect_stalled(core: Core, stalled: list[Session], limit: i64, now: i64) -> None:
    """Disconnect clients until memory is within the limit. The last one is spared: a single message may exceed the
    limit.
    """
    tally = _Tally()
    sizes = [(session, int(tally.inflight(session) + tally.output(session))) for session in stalled]
    total = sum([size for _, size in sizes])
    large = [(session, size) for session, size in sizes if size > SPARED_BYTES]
    for session, size in large[:-1]:
        connection = session.connection
        if total > limit and connection is not None and not session.policy.in_process:
            total -= size
            line = (
                f"{session.client_id} is not taking its messages, and mqtt.max_waiting_bytes is reached: disconnected"
            )
            core.alarms.append(line)
            disconnect(core, connection, QUOTA_EXCEEDED, now)
