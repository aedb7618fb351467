"""Choose a client's outbound path, and decide when its output is flushed.

The direct (non-persistent) and DEVICE paths may coalesce PUBLISHes across loop iterations (write_coalescer.py). The
APPLICATION path batches PUBLISH and PUBREL within one iteration. A persistent session that does not coalesce
briefly buffers upgraded QoS 0 messages, for which no publisher waits; commands are not buffered. An output gets live
messages in larger batches, since it stores each batch at once.

``choose`` runs at CONNECT. ``send.write`` calls ``coalesce`` after it has put a PUBLISH into the connection's buffer.
Every path from there must either call ``core.schedule_write``, or list the connection for ``tick`` or
``flush_buffering`` and ask for that tick with ``core.wake``. Otherwise the message waits for unrelated traffic. Times
are monotonic ms.
"""

from typing import Final

from mypy_extensions import i64

from gateway.broker.core.model.ack_hold import HOLD_MS_MAX
from gateway.broker.core.model.backlog import Backlog, Delivery
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.connection import APPLICATION, BATCH_MAX, DEVICE, DIRECT
from gateway.broker.core.model.message import Message
from gateway.broker.core.model.session import Connection, Route, Session, session_of
from gateway.broker.core.model.write_coalescer import EVICTED, FlushCache
from gateway.broker.core.outbound.permissions import application_rule_of, apply_login
from gateway.common.base.limits import Limits
from gateway.common.status.drop_reasons import EXPIRED, QUEUE_FULL

NAMES: Final = ["direct", "device", "application"]  # by path
BUFFER_MS: Final = 20  # the longest wait of an upgraded QoS 0 message
OUTPUT_MS: Final = HOLD_MS_MAX // 3  # the longest wait for an output
OUTPUT_BYTES_MAX: Final = 16_384  # a larger message is a batch of its own, and may be sent in several parts


def flush_cache(limits: Limits) -> FlushCache | None:
    """Create the coalescer; None if neither the direct nor the device path uses it."""
    if limits.write_and_flush and limits.device_write_and_flush:
        return None
    return FlushCache(
        limits.flush_cache_max, limits.flush_cache_expiration_ms, limits.flush_interval_ms, limits.flush_idle_ms
    )


def choose(core: Core, connection: Connection, session: Session, username: str | None) -> None:
    """Choose the connection's outbound path (direct, DEVICE or APPLICATION), which affects delivery but not storage."""
    apply_login(core, session, username)
    connection.flush.is_output = session.policy.is_output
    if session.backlog is None:
        set_path(core, connection, DIRECT)
    elif application_rule_of(core, session) is None:
        set_path(core, connection, DEVICE)
    else:
        set_path(core, connection, APPLICATION)


def set_path(core: Core, connection: Connection, path: i64) -> None:
    """Apply the path's settings; a count of 0 or 1 disables coalescing."""
    limits = core.limits
    connection.flush.path = path
    connection.flush.publishes_per_write = 0
    if connection.flush.path != APPLICATION:
        direct = connection.flush.path == DIRECT
        count: i64 = limits.buffered_msg_count if direct else limits.device_buffered_msg_count
        at_once = limits.write_and_flush if direct else limits.device_write_and_flush
        if not at_once and count > 1:
            connection.flush.publishes_per_write = count
    connection.flush.buffers_qos0 = path != DIRECT and connection.flush.publishes_per_write == 0
    connection.flush.coalesces = connection.flush.publishes_per_write != 0 or connection.flush.buffers_qos0


def reload(core: Core) -> None:
    """Flush pending output and apply new limits."""
    old = core.flush
    if old is not None:
        for connection in old.everything():
            core.schedule_write(connection)
    core.flush = flush_cache(core.limits)
    for connection in core.connections:
        if connection.session is not None:
            set_path(core, connection, connection.flush.path)


def coalesce(core: Core, connection: Connection, delivery: Delivery, now: i64) -> None:
    """Flush or coalesce a PUBLISH that was just buffered."""
    if connection.flush.is_output:
        until = output_due(core, delivery.message)
        if until > now and not fills_window(connection, delivery):
            buffer(core, connection, until)
        else:
            add_to_batch(core, connection)
    elif connection.flush.buffers_qos0:
        if delivery.message.commit_due_at and not delivery.message.owes_puback:  # no publisher waits for it
            connection.flush.last_was_qos0 = True
        elif connection.flush.last_was_qos0:
            connection.flush.last_was_qos0 = False
            connection.flush.is_ack_awaited = True
        if delivery.message.flush_by > now and not connection.flush.in_batch and not fills_window(connection, delivery):
            buffer(core, connection, delivery.message.flush_by)
        else:
            add_to_batch(core, connection)
    elif connection.is_write_scheduled:
        pass  # already scheduled for this loop iteration
    elif delivery.retain or fills_window(connection, delivery):
        core.schedule_write(connection)
    else:
        delay_flush(core, connection, now)


def output_due(core: Core, message: Message) -> i64:
    """Return until when a message may be buffered for an output; 0 = not at all."""
    if message.is_awaited or not message.arrived_at or message.is_copy or message.size > OUTPUT_BYTES_MAX:
        return 0
    if core.limits.shares_commits and message.commit_due_at:  # leave most of the time to the database
        return message.arrived_at + min((message.commit_due_at - message.arrived_at) // 3, OUTPUT_MS)
    return message.arrived_at + OUTPUT_MS


def longest_wait(commit_delay_ms: i64) -> i64:
    """Return how long a message may be buffered. Most of its commit delay stays for the acknowledgement, which saves
    the write.
    """
    return min(commit_delay_ms // 3, BUFFER_MS)


def only_buffers(core: Core, route: Route) -> bool:
    """Tell whether a node's QoS 0 message has connected receivers, and all of them would buffer it.

    Such messages are read in batches. An inflight window must hold two of those, or the excess would be committed.
    An output needs all the time until the commit for its database, so its messages do not wait in a socket.
    """
    limits = core.limits
    if limits.app_write_and_flush or limits.app_buffered_msg_count <= 1 or route.groups:
        return False
    found = False
    for target in route.targets:
        session = target.session
        if session is None or not target.is_durable or session.policy.internal:
            return False
        connection = session.connection
        if connection is not None:
            if not connection.flush.buffers_qos0 or connection.flush.is_output:
                return False
            if connection.window < 2 * limits.app_buffered_msg_count:
                return False
            found = True
    return found and longest_wait(limits.qos0_delay_ms) > 0


def buffer(core: Core, connection: Connection, until: i64) -> None:
    """Let a PUBLISH wait for more, unless there are enough."""
    limits = core.limits
    connection.flush.waiting += 1
    enough: i64 = BATCH_MAX if connection.flush.is_output else limits.app_buffered_msg_count
    if limits.app_write_and_flush or connection.flush.waiting >= enough or connection.congested:
        core.schedule_write(connection)
    elif not connection.is_write_scheduled:
        if not connection.flush.until:
            core.buffering.append(connection)
        if connection.flush.waiting == 1 or not connection.flush.until or until < connection.flush.until:
            connection.flush.until = until
        if not core.buffering_until or until < core.buffering_until:
            core.buffering_until = until
            core.wake(until)


def flush_buffering(core: Core, due: i64, now: i64) -> i64:
    """Flush all buffering connections once one is due; return the next wake-up time, at most ``due``."""
    first: i64 = 0
    for connection in core.buffering:
        if connection.flush.waiting and (not first or connection.flush.until < first):
            first = connection.flush.until
    if now < first:
        core.buffering_until = first
        return min(due, first)
    core.buffering_until = 0
    outputs: list[Connection] = []  # they wait for their own time
    for connection in core.buffering:
        until = connection.flush.until
        if connection.flush.is_output and connection.flush.waiting and now < until:
            outputs.append(connection)
            core.buffering_until = min(until, core.buffering_until) if core.buffering_until else until
            continue
        connection.flush.until = 0
        if connection.flush.waiting and not connection.closing:
            core.schedule_write(connection)
    core.buffering = outputs
    return min(due, core.buffering_until) if outputs else due


def fills_window(connection: Connection, delivery: Delivery) -> bool:
    """Tell whether this delivery takes the last inflight slot, so that waiting for more messages is pointless."""
    session = connection.session
    if session is None or delivery.qos == 0:
        return False
    return session.inflight.used + (0 if delivery.uses_window_slot else 1) >= connection.window


def add_to_batch(core: Core, connection: Connection) -> None:
    if connection.flush.in_batch:
        connection.flush.batch += 1
    core.schedule_write(connection)


def delay_flush(core: Core, connection: Connection, now: i64) -> None:
    """Delay the flush, unless the limit of buffered messages is reached or the connection is congested."""
    flush = core.flush
    assert flush is not None
    armed = flush.run_at
    if flush.wrote(connection, now) or connection.congested:
        core.schedule_write(connection)
    evicted = flush.overflow()
    if evicted is not None:
        core.log_lines.append(f"{EVICTED}: {core.limits.flush_cache_max}")
        if evicted.flush.waiting:
            core.schedule_write(evicted)
    if flush.run_at != armed and flush.run_at:
        core.wake(flush.run_at)


def device_drop_reason(session: Session, backlog: Backlog, message: Message, now: i64) -> str:
    """Return the drop reason if a DEVICE-type client's oldest message exceeds the queue limit or its TTL, else ""."""
    limits = session.limits
    if limits.max_messages and queue_length(backlog) > limits.max_messages:
        return QUEUE_FULL
    if limits.ttl_ms and message.expires_at == 0 and message.segment is not None:
        if now - message.committed_at > limits.ttl_ms:
            return EXPIRED
    return ""


def queue_length(backlog: Backlog) -> i64:
    """Count queued messages. For a QoS 0 queue, add the other messages of the same priority, so that QoS 0 is dropped
    first.
    """
    count = backlog.count - len(backlog.inflight)
    session = session_of(backlog)
    if session is not None and session.priority_queues is not None:
        for priority_queue in session.priority_queues:
            other = priority_queue.backlog
            if priority_queue.qos0_backlog is backlog and other is not None:
                count += other.count - len(other.inflight)
    return count


def tick(core: Core, flush: FlushCache, due: i64, now: i64) -> i64:
    """Flush the connections that are due; return the next wake-up time, at most ``due``."""
    for connection in flush.run(now):
        core.schedule_write(connection)
    at = flush.due()
    return min(due, at) if at else due
