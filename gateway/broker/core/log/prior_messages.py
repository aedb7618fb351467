"""Let a new session of an APPLICATION-type client read the matching messages that were in the log before it.

These messages were written for other queues, so the session's counts lack them. ``begin_prior_messages`` runs at the
first SUBSCRIBE. After that commit, ``count`` scans the log once, in batches that arrive at ``on_rows_read``. The queue
then drains like any other. After a restart, ``resume`` counts again from its cursor.

While ``prior.counting`` is set, the queue loads nothing and the log is not compacted. Each segment is pinned until it
is counted, and must be unpinned once. Counting and reading must select the same messages, or the queue never empties;
so both use ``prior.target``, with a snapshot of the filters and permissions.
"""

from mypy_extensions import i64

from gateway.broker.core.log.deferred_write import commit_all
from gateway.broker.core.log.durable_queue import add_pending
from gateway.broker.core.log.readahead import retry_later
from gateway.broker.core.log.scan import has_unreadable, next_batch, pin, rows_by_segment, schedule_read
from gateway.broker.core.log.segments import unpin
from gateway.broker.core.model.backlog import Backlog
from gateway.broker.core.model.broker_state import Core, SegmentRead
from gateway.broker.core.model.commit import COUNT_PRIOR
from gateway.broker.core.model.log_row import LogRow, target_of
from gateway.broker.core.model.prior_messages import PriorMessages
from gateway.broker.core.model.session import Session, session_of
from gateway.common.base.acl import Permissions
from gateway.common.base.topics import Subscription


def prepare(
    core: Core, backlog: Backlog, end: int, filters: list[Subscription], permissions: Permissions | None
) -> None:
    """Set up a queue's prior messages up to the offset ``end``. If ``end`` is 0, it waits for the first SUBSCRIBE."""
    backlog.prior_messages = PriorMessages(end, filters)
    backlog.prior_messages.permissions = permissions
    if end:
        core.periodic.reading_prior_messages[backlog] = True


def begin_prior_messages(core: Core, session: Session, backlog: Backlog, filters: list[Subscription]) -> None:
    """Start reading the prior messages at the session's first SUBSCRIBE, while its queue is empty."""
    prior = backlog.prior_messages
    assert prior is not None
    if not filters:
        backlog.prior_messages = None
        return
    prior.end = core.log.next_offset
    prior.filters = filters
    prior.permissions = session.permissions
    prior.counting = True
    core.periodic.reading_prior_messages[backlog] = True
    commit_all(core)  # deferred writes are prior messages too
    backlog.cursor = 0
    rewind_to_cursor(backlog)
    core.dirty_session(session)
    core.run_after_commit(COUNT_PRIOR, None, session, value=0, data=b"")


def rewind_to_cursor(backlog: Backlog) -> None:
    backlog.is_fully_loaded = False
    backlog.loaded_offset = backlog.cursor
    backlog.last_read_row_id = 0
    backlog.rewind()


def resume(core: Core, now: i64) -> None:
    """Resume the queues that have prior messages left, at start-up."""
    for backlog in list(core.periodic.reading_prior_messages):
        prior = backlog.prior_messages
        assert prior is not None
        prior.counting = True
        rewind_to_cursor(backlog)
        count(core, backlog, now)


def count(core: Core, backlog: Backlog, now: i64) -> None:
    """Start counting the prior messages, once all of them are on disk."""
    prior = backlog.prior_messages
    if prior is None or backlog.ended:
        return
    prior.uncounted_segments = pin(core, backlog.cursor, prior.end)
    read_next_segments(core, backlog)


def read_next_segments(core: Core, backlog: Backlog) -> None:
    prior = backlog.prior_messages
    assert prior is not None
    if prior.uncounted_segments:
        schedule_read(core, SegmentRead(backlog, next_batch(prior.uncounted_segments), on_rows_read))
    else:
        prior.counting = False
        backlog.pending_by_segment = dict(sorted(backlog.pending_by_segment.items()))


def on_rows_read(core: Core, read: SegmentRead, now: int) -> list[Backlog]:
    """Count the messages of a completed read. The queue can send once all are counted."""
    backlog = read.backlog
    assert backlog is not None
    prior = backlog.prior_messages
    if backlog.ended or prior is None:
        return []
    for segment, rows in rows_by_segment(core, read, None):
        if has_unreadable(rows):
            retry = core.read_errors.retries.get(backlog)
            if retry is None or not retry.is_bad_sector or segment.id in backlog.pending_by_segment:
                retry_later(core, backlog, now)
                return []
            core.alarms.append(f"segment {segment.id} of the log cannot be read: it is left out of a replay")
        else:
            for id, row in rows.items():
                count_row(core, backlog, prior, id, row)
        prior.uncounted_segments.remove(segment)
        unpin(core, segment, now)
    read_next_segments(core, backlog)
    return [] if prior.counting else [backlog]


def count_row(core: Core, backlog: Backlog, prior: PriorMessages, id: int, row: LogRow) -> None:
    """Add the prior messages of one row to the queue's counts, except those that are settled or counted already."""
    for entry in row.intact():
        message = entry.message
        if (
            message.offset <= backlog.cursor
            or message.offset in backlog.settled_ahead
            or message.offset in backlog.restored
            or target_of(entry.targets, backlog.sid) is not None
        ):
            continue
        if id not in backlog.gaps and prior.target(message, backlog.sid) is not None:
            add_pending(backlog, row.segment, 1, message.size)
            if (session := session_of(backlog)) is not None:
                session.routed_count += 1
    if row.damaged:
        row.segment.damaged = True
        core.alarms.append(f"segment {id} of the log is damaged: it cannot be replayed in full")
