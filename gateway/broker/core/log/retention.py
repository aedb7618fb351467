"""Size and age limits: of a session's queue, and of the retained log, which has the segments that no queue needs.

The checks run once a second, oldest first. Inflight messages and other queues are not affected.

To drop messages, their segments must be read: ``start_trim`` schedules the read, and ``finish_trim`` gets the rows.
``session.trimming`` allows one such read at a time. The queue may drain or end meanwhile, so ``finish_trim`` checks the
limits again. Eviction uses ``oldest_segments`` and ``drop_oldest`` too. Times are monotonic ms.
"""

from typing import Final

from mypy_extensions import i64

from gateway.broker.core.log.arrival import set_waiting_since, waiting_since
from gateway.broker.core.log.durable_queue import drop_entry
from gateway.broker.core.log.readahead import count_damage, entries_for
from gateway.broker.core.log.scan import READ_BYTES, has_unreadable, rows_by_segment, schedule_read
from gateway.broker.core.log.segments import delete_segment, row_ids_after
from gateway.broker.core.model.backlog import Backlog
from gateway.broker.core.model.broker_state import Core, SegmentRead
from gateway.broker.core.model.log_row import LogRow
from gateway.broker.core.model.message import Segment
from gateway.broker.core.model.session import Session, session_of
from gateway.common.status.drop_reasons import RETENTION

EVERYTHING: Final = 1 << 60  # bytes
RETAINED_LOG_PERCENT: Final = 90  # above this share of the quota, it is trimmed so that it never causes backpressure


def set_limits(core: Core, session: Session, max_bytes: int, max_age_s: int, drop_newest: bool = False) -> None:
    """Limit the size and age of a session's queue; 0 = no limit."""
    session.limits.set_size(max_bytes, max_age_s, drop_newest)
    if session.limits.max_bytes or session.limits.max_age_ms:
        core.periodic.with_retention[session] = True
    else:
        core.periodic.with_retention.pop(session, False)


def trim(core: Core, now: i64) -> None:
    for session in core.periodic.with_retention:
        if not session.trimming:
            start_trim(core, session, now)


def backlog_bytes(session: Session) -> i64:
    return sum([backlog.bytes for backlog in session.backlogs()])


def start_trim(core: Core, session: Session, now: i64) -> None:
    """Start reading the segments that exceed the session's size or age limit, from its queue with the
    oldest message.
    """
    excess_bytes: i64 = backlog_bytes(session) - session.limits.max_bytes if session.limits.max_bytes else 0
    if excess_bytes <= 0 and not session.limits.max_age_ms:
        return
    chosen: list[Segment] = []
    chosen_backlog: Backlog | None = None
    for backlog in session.backlogs():
        if backlog.count and not backlog.is_counting_prior():
            written_before: i64 = now - session.limits.max_age_ms if session.limits.max_age_ms else 0
            oldest = oldest_segments(core, backlog, excess_bytes, written_before, READ_BYTES)
            if oldest and (not chosen or oldest[0].id < chosen[0].id):
                chosen = oldest
                chosen_backlog = backlog
    if chosen_backlog is not None:
        session.trimming = True
        schedule_read(core, SegmentRead(chosen_backlog, chosen, finish_trim))


def oldest_segments(core: Core, backlog: Backlog, excess_bytes: i64, before: i64, limit: i64) -> list[Segment]:
    """Return the queue's oldest segments, up to ``limit`` bytes: enough to hold ``excess_bytes`` bytes of its messages,
    and any written earlier than ``before``. Segments with only inflight messages are left out.
    """
    inflight: dict[int, int] = {}
    for delivery in backlog.inflight:
        segment = delivery.message.segment
        if segment is not None:
            inflight[segment.id] = inflight.get(segment.id, 0) + 1
    oldest: list[Segment] = []
    size: i64 = 0
    for id, pending in backlog.pending_by_segment.items():
        segment = core.log.segments.get(id)
        if segment is None or not segment.committed:
            break
        count: i64 = pending - inflight.get(id, 0)
        if count <= 0:
            continue
        if excess_bytes <= 0 and segment.last_commit_at >= before:
            break
        excess_bytes -= backlog.bytes * count // backlog.count  # an estimate; exact sizes are known after the read
        oldest.append(segment)
        size += segment.bytes
        if size >= limit:
            break
    return oldest


def too_old(session: Session, segment: Segment, now: i64) -> bool:
    return session.limits.max_age_ms != 0 and now - segment.last_commit_at > session.limits.max_age_ms


def finish_trim(core: Core, read: SegmentRead, now: int) -> list[Backlog]:
    """Handle a completed read: drop the messages beyond the limits, then check the limits again."""
    backlog = read.backlog
    assert backlog is not None
    session = session_of(backlog)
    assert session is not None
    session.trimming = False
    if backlog.ended:
        return [backlog]
    before: i64 = backlog.count
    for segment, rows in rows_by_segment(core, read, backlog):
        excess_bytes: i64 = backlog_bytes(session) - session.limits.max_bytes if session.limits.max_bytes else 0
        if too_old(session, segment, now):
            excess_bytes = EVERYTHING
        if excess_bytes <= 0 or has_unreadable(rows):
            break
        drop_oldest(core, backlog, segment, rows, excess_bytes, RETENTION, now)
    count = before - backlog.count
    if count:
        core.log_lines.append(f"unread messages of {session.client_id} dropped by retention: {count}")
        start_trim(core, session, now)
    return [backlog]


def drop_oldest(
    core: Core, backlog: Backlog, segment: Segment, rows: dict[int, LogRow], size: i64, reason: str, now: i64
) -> None:
    """Drop ``size`` bytes of the queue's oldest messages in this segment, all of whose rows were read."""
    goal = backlog.bytes - size
    for id, row in rows.items():
        entries_for(backlog, id, row)  # decoding sets ``row.damaged``
    count_damage(core, backlog, segment, rows, now)
    for id, row in rows.items():
        # The read position follows, or each dropped offset would have to be remembered.
        follows = not backlog.restored and is_next_row(core, backlog, id)
        for entry in entries_for(backlog, id, row):
            if backlog.bytes <= goal:
                return
            drop_entry(core, backlog, entry.message, reason, now)
            if backlog.waiting_since:
                set_waiting_since(core, backlog, waiting_since(core, backlog, entry.message, now))
            if follows:
                backlog.loaded_offset = max(backlog.loaded_offset, entry.message.offset)
        if follows:
            backlog.last_read_row_id = id
            backlog.rewind()


def is_next_row(core: Core, backlog: Backlog, id: int) -> bool:
    """Tell whether this row is the next one to be read ahead."""
    if backlog.is_fully_loaded:
        return False
    for other in backlog.pending_by_segment:
        segment = core.log.segments.get(other)
        if segment is not None and segment.last_row_id > backlog.last_read_row_id:
            return row_ids_after(backlog.last_read_row_id, segment).start == id
    return False


def trim_retained_log(core: Core, now: i64) -> None:
    """Delete the oldest segments beyond the limits of a log that ``keep_bytes`` retains."""
    log = core.log
    if not log.retained or not core.limits.log_keep_bytes:  # see history_hold.py
        return
    limits = core.limits
    limit: i64 = limits.log_keep_bytes
    age_ms: i64 = 1000 * limits.log_keep_age_s
    excess_bytes: i64 = 0
    if limits.store_bytes_max:
        excess_bytes = (
            core.quota.used_bytes - core.open_commit.freed_bytes - limits.store_bytes_max * RETAINED_LOG_PERCENT // 100
        )
    for id in sorted(log.retained):
        segment = log.retained[id]
        if log.retained_bytes <= limit and excess_bytes <= 0 and not (age_ms and now - segment.last_commit_at > age_ms):
            break
        log.release(segment)
        excess_bytes -= segment.disk_bytes
        delete_segment(core, segment, now)
