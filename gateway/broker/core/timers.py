"""The tick: timers, keep alive and periodic checks.

The router calls ``tick``, at the latest at the time that it last returned. So work with a deadline must lower ``due``;
work that can wait a second belongs in ``check``. ``core.timers`` is a heap of (time, kind, id) whose entries are not
cancelled, so a handler checks that its cause still holds. ``now`` is monotonic ms.

``Core.add_timer`` sweeps stale entries by their kind, so a new kind must be added there too.
"""

from heapq import heappop
from typing import Final

from mypy_extensions import i64

from gateway.broker.core.inbound import delayed, floods
from gateway.broker.core.log import history_hold, readahead, retention
from gateway.broker.core.log.deferred_write import expire, next_expiry
from gateway.broker.core.log.scan import schedule_read
from gateway.broker.core.model.broker_state import PACED, SEGMENT_EXPIRED, SESSION_END, WILL, Core, SegmentRead
from gateway.broker.core.model.connection import WAIT_FOR_RATE
from gateway.broker.core.model.session import Connection
from gateway.broker.core.outbound import drain_stats, flush_policy, retained_delivery, retransmit
from gateway.broker.core.outbound.scheduler import send_queued
from gateway.broker.core.outbound.shared_subscriptions import send_from_groups
from gateway.broker.core.pressure import full_store, memory_limit, read_errors, reclaim, write_errors
from gateway.broker.core.session import wills
from gateway.broker.core.session.lifecycle import disconnect, session_due
from gateway.broker.core.session.subscribe import resume_delivery
from gateway.broker.core.sparkplug.births import prune
from gateway.broker.core.store_events import continue_after_read
from gateway.common.status.drop_reasons import EXPIRED
from gateway.mqtt.reasons import KEEP_ALIVE_TIMEOUT

CHECK_MS: Final = 1000  # interval of the periodic checks
ALARM_MS: Final = 60_000  # minimum time between two alarms on one subject


def tick(core: Core, now: i64) -> i64:
    """Run the due work; return the next wake-up time, at most a second ahead."""
    run_timers(core, now)
    core.wake_at = 0
    core.periodic.converting_at = 0
    if core.log.deferred:
        expire(core, now)
    if now >= core.checked_at + CHECK_MS:
        core.checked_at = now
        check(core, now)
    due: i64 = core.checked_at + CHECK_MS
    if core.timers:
        due = min(due, core.timers[0][0])
    due = next_expiry(core, due, now)
    if core.open_commit.lazy_at:
        due = min(due, core.open_commit.lazy_at)
    if core.open_commit.due_at and now >= core.open_commit.due_at:
        core.open_commit.make_urgent()
    elif core.open_commit.due_at:
        due = min(due, core.open_commit.due_at)
    committing = core.committing
    if committing is not None and committing.retry_at:
        due = min(due, committing.retry_at)
    if core.health.postponed_until > now:
        due = min(due, core.health.postponed_until)
    if core.periodic.resume_at:
        due = drain_stats.run(core, due, now)
    if core.periodic.after_read:
        continue_after_read(core, now)
        due = min(due, now + 1)
    if core.delayed.order:
        due = delayed.run(core, due, now)
    if core.read_errors.retries:
        due = read_errors.run(core, due, now)
    if core.buffering:
        due = flush_policy.flush_buffering(core, due, now)
    flush = core.flush
    return due if flush is None else flush_policy.tick(core, flush, due, now)


def run_timers(core: Core, now: i64) -> None:
    while core.timers and core.timers[0][0] <= now:
        _, kind, id = heappop(core.timers)
        if kind == SESSION_END:
            session_due(core, id, now)
        elif kind == WILL:
            wills.due(core, id, now)
        elif kind == PACED:
            core.may_resume_publishers = True
        elif kind == SEGMENT_EXPIRED:
            segment = core.log.segments.get(id)
            if segment is not None and segment.expires_at <= now:
                schedule_read(core, SegmentRead(None, [segment], readahead.expire))


def check(core: Core, now: i64) -> None:
    """Run the once-a-second checks."""
    if core.paused_connections:
        core.may_resume_publishers = True  # a wait that lasts changes how the connection is read
    floods.check(core, now)
    check_clients(core, now)
    resume_after_clock_wait(core, now)
    retransmit.check(core, now)
    expire_retained(core, now)
    reclaim.measure_waste(core)
    full_store.check(core, now)
    write_errors.check_disk(core, now)
    write_errors.check_hang(core, now)
    prune(core, now)
    retention.trim(core, now)
    retention.trim_retained_log(core, now)
    history_hold.check(core, now)
    drain_stats.measure(core, now)
    if core.dead_letters.new:
        core.open_commit.make_urgent()  # the disk had no room for them
    for kind in core.kinds:
        kind.check(core, now)
    retained_delivery.check(core, now)
    read_errors.check(core, now)
    memory_limit.audit(core, now)
    if core.alarmed:
        core.alarmed = {subject: at for subject, at in core.alarmed.items() if now - at < ALARM_MS}
    if core.counters.has_drops() and now >= core.counters_at + core.limits.counter_commit_ms:
        core.commit_lazily(now)


def resume_after_clock_wait(core: Core, now: i64) -> None:
    unset = core.arrivals.unset
    if unset.waiting and not unset.waits_until:
        unset.waiting.clear()
        for connection in list(core.connections):
            session = connection.session
            if session is not None:
                send_queued(core, session, now)
                send_from_groups(core, session, now)


def is_paused_by_broker(connection: Connection) -> bool:
    """Tell whether the client seems idle only because the broker has paused reads or applies the rate limit."""
    return connection.blocked or (connection.paused is not None and connection.paused.cause == WAIT_FOR_RATE)


def has_timed_out(core: Core, connection: Connection, now: i64) -> bool:
    """Tell whether a client's CONNECT is overdue, or its keep alive has expired."""
    if connection.connect is None and now - connection.opened_at > core.limits.connect_timeout_ms:
        return not connection.has_waiting_input()
    if not connection.keep_alive_ms or not connection.connected:
        return False
    return now - connection.last_packet_at > connection.keep_alive_ms and not is_paused_by_broker(connection)


def check_clients(core: Core, now: i64) -> None:
    """Resume the queues that have waited too long for a SUBSCRIBE, and close the connections that have timed out."""
    for connection in [
        connection for connection in core.connections if connection.subscribe_by and now >= connection.subscribe_by
    ]:
        if connection.session is not None:
            resume_delivery(core, connection, connection.session, now)
    silent = [connection for connection in core.connections if has_timed_out(core, connection, now)]
    for connection in silent:
        if connection.connected:
            name = connection.session.client_id if connection.session is not None else connection.peer
            core.log_lines.append(f"{name}: keep alive timeout: closed")
            if connection.client_record is not None:
                connection.client_record.timeouts += 1
        connection.policy.on_closing(connection, "keep alive timeout", timed_out=True)
        disconnect(core, connection, KEEP_ALIVE_TIMEOUT, now)


def expire_retained(core: Core, now: i64) -> None:
    for topic in core.retained.expired(now):
        core.open_commit.put_retained(topic, None)
        core.counters.drop(0, EXPIRED, 1)
        core.commit_lazily(now)
