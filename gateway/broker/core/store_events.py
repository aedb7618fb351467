"""Handle completed commits and reads.

The router calls ``committed`` and ``arrived`` with the store's results. Only one commit is in progress at a time.
``committed`` first marks its messages as durable, and only then releases the acknowledgements and packets that promise
this. A connection may have closed while it waited.
"""

from typing import Final

from mypy_extensions import i64

from gateway.broker.core.inbound.publisher_acks import release_acks
from gateway.broker.core.log import prior_messages, readahead
from gateway.broker.core.log.segments import written
from gateway.broker.core.log.write_stall import clear_error
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.commit import (
    COPIED,
    COUNT_PRIOR,
    PACKET_IDS_RESERVED,
    RETAINED_QUEUED,
    SEND,
    SEND_CONNACK,
    SEND_PUBREL,
    SEND_RETAINED,
    STAGED_SEND,
    Waiter,
)
from gateway.broker.core.model.connection import PendingAck
from gateway.broker.core.model.message import Message
from gateway.broker.core.model.session import Connection, Group, Session, full_connection, targets_of
from gateway.broker.core.outbound import birth_queue, retained_delivery, subscriber_acks
from gateway.broker.core.outbound.scheduler import send_queued, send_staged
from gateway.broker.core.outbound.shared_subscriptions import send_from_group, send_from_groups, send_to_owner
from gateway.broker.core.pressure import memory_limit, read_errors
from gateway.broker.core.session import lifecycle, subscribe
from gateway.common.base.store_batch import ReadRow

AFTER_READ_MAX: Final = 32  # queues at a time


def committed(core: Core, number: int, disk_bytes: int, now: i64) -> None:
    """Do all that has waited for a commit. ``disk_bytes`` is the bytes that its messages take on disk; 0 = unknown."""
    commit = core.committing
    assert commit is not None and commit.number == number
    core.committing = None
    core.commit_ms += max(-1, min(now - commit.submitted_at - core.commit_ms, 1))
    if commit.hangs:
        core.alarms.append("the disk is responding again")
    clear_error(core, commit.includes_messages)
    written(core, commit, disk_bytes, now)
    if core.read_errors.closing:
        read_errors.close_recovered(core, now)
    for session, advanced in commit.checkpoints:
        session.checkpoint.stored = advanced
        session.policy.on_checkpoint()
    publishers: list[Connection] = []
    previous_ack: PendingAck | None = None
    for ack in commit.acks:
        if not ack.done:
            ack.connection.note_acknowledged(now)
        ack.done = True
        if previous_ack is None or ack.connection is not previous_ack.connection:
            publishers.append(full_connection(ack.connection))
        previous_ack = ack
    for connection in publishers:
        if not connection.closed and not connection.closing:
            release_acks(core, connection)
    if commit.staged:
        release_staged(core, commit.staged, now)
    for waiter in commit.waiters:
        run_commit_waiter(core, waiter, now)
    if core.has_streams:
        core.must_wake_services = True
    core.may_resume_publishers = True


def release_staged(core: Core, staged: list[Message], now: i64) -> None:
    """Send the messages that had to wait for their commit."""
    sessions: dict[int, Session] = {}
    groups: dict[int, Group] = {}
    for message in staged:
        message.awaits_commit = False
        for target in targets_of(message):
            session = target.session
            group = target.group
            if session is not None:
                sessions[session.sid] = session
            elif group is not None:
                groups[group.sid] = group
    for session in sessions.values():
        send_queued(core, session, now)
    for group in groups.values():
        send_from_group(core, group, now)


def run_commit_waiter(core: Core, waiter: Waiter, now: i64) -> None:
    """Do one action that had to wait until its commit was on disk."""
    connection = waiter.connection
    session = waiter.session
    if waiter.kind == SEND:
        if connection is not None:
            core.response_sent(connection)
            if not connection.closed and not connection.closing:
                core.send(connection, waiter.data)
    elif waiter.kind == SEND_CONNACK:
        assert connection is not None
        lifecycle.send_connack(core, connection, waiter.data, now)
    elif session is not None:
        if waiter.kind == STAGED_SEND:
            send_staged(core, session, waiter.value, now)
        elif waiter.kind == SEND_PUBREL:
            subscriber_acks.send_pubrel(core, session, waiter.value, now)
        elif waiter.kind == SEND_RETAINED:
            subscribe.send_retained(core, session, now)
        elif waiter.kind == RETAINED_QUEUED:
            retained_delivery.on_queued(core, session, waiter.data.decode(), now)
        elif waiter.kind == COPIED:
            session.policy.on_set_aside(now)
            birth_queue.remove_originals(core, session, now)
            send_queued(core, session, now)
        elif waiter.kind == COUNT_PRIOR:
            assert session.backlog is not None
            prior_messages.count(core, session.backlog, now)
            send_queued(core, session, now)
        elif waiter.kind == PACKET_IDS_RESERVED:
            session.packet_ids.persisted(waiter.value)
            send_queued(core, session, now)
            send_from_groups(core, session, now)


def arrived(core: Core, token: int, rows: list[ReadRow], now: i64) -> None:
    """Pass the rows of a completed read to its handler, or wake the service that polls for them."""
    reading = core.reads_by_token.pop(token, None)
    if reading is None:
        return
    for row_id, data in rows:
        if data is None:
            read_errors.failed(core, row_id, now)
        else:
            core.memory.traffic += len(data)
    reading.rows = rows
    on_done = reading.done
    if on_done is None:
        core.must_wake_services = True
        return
    for backlog in on_done(core, reading, now):
        send_to_owner(core, backlog, now)
    continue_after_read(core, now)


def continue_after_read(core: Core, now: i64) -> None:
    """Let the next few queues send what was read for them. Thousands can share a read, so the rest waits for a tick."""
    waiting = core.periodic.after_read
    for _ in range(min(len(waiting), AFTER_READ_MAX)):
        backlog = waiting.popleft()
        if backlog.fetched_rows:  # or it was unloaded meanwhile
            readahead.fill_window(core, backlog, now)
        send_to_owner(core, backlog, now)
        memory_limit.after_read(core, backlog, now)
    if waiting:
        core.periodic.converting_at = now + 1
        core.wake(now + 1)
