"""Read-ahead: refill a durable queue's RAM window from disk until it catches up with the end of the log.

The scheduler calls ``refill``, which requests rows with ``fetch``. When they arrive, ``loaded`` puts them into
``backlog.fetched_rows``, and ``fill_window`` moves the queue's own records into ``backlog.loaded_deliveries``, a slice
at a time, so that the event loop goes on. Queues share reads (``core.pending_reads``) and rows (``core.row_cache``).

These rules must hold:
- A queue may be unloaded or ended during a read. It takes the result only if its ``read_token`` still matches.
- Messages enter the window in offset order, and not if they are inflight or settled.
- The uncommitted messages are loaded before ``is_fully_loaded`` is set, since new ones then join the window directly.
- The messages of a ``damaged`` (corrupt) row are counted as lost. An ``unreadable`` row had an I/O error, which may
  pass: it is retried, or recorded as a gap, and never dropped here.
"""

from bisect import bisect_left
from typing import Final

from mypy_extensions import i64

from gateway.broker.core.log import gaps
from gateway.broker.core.log.durable_queue import (
    all_backlogs,
    count_in_ram,
    count_unreachable,
    drop_damaged,
    drop_entry,
    new_delivery,
    owner_name,
    push,
    release_unread,
)
from gateway.broker.core.log.group_commit import offset_of, pending_targets
from gateway.broker.core.log.scan import READ_BYTES, has_unreadable, rows_by_segment, schedule_read
from gateway.broker.core.log.segments import row_ids_after
from gateway.broker.core.model.backlog import PRIORITY_SID_STEP, Backlog
from gateway.broker.core.model.broker_state import SEGMENT_EXPIRED, Core, ReadRetry, SegmentRead
from gateway.broker.core.model.log_row import LogRow, target_of
from gateway.broker.core.model.message import Message, Segment
from gateway.broker.core.model.record_format import Entry, StoredTarget
from gateway.broker.core.model.session import session_of
from gateway.common.status.drop_reasons import EXPIRED

SLICE_MESSAGES: Final = 200  # messages that one call takes into the window at most
RETRY_MS_MIN: Final = 50
RETRY_MS_MAX: Final = 1000
GAP_ROWS_MAX: Final = 4096  # unreadable rows that one queue may skip; beyond that it waits for the disk
NO_OFFSETS: Final[set[int]] = set()


def refill(core: Core, backlog: Backlog, always: bool = False) -> bool:
    """Read ahead if the window has room for a slice (``always``: for one message); return True if it grew."""
    prior = backlog.prior_messages
    if prior is not None and prior.counting:
        return False
    if backlog.is_fully_loaded or not (has_room(core, backlog) if always else slice_fits(core, backlog)):
        return False
    if (core.memory.tight or core.quota.evicting) and not backlog.loaded_deliveries:
        session = session_of(backlog)
        if session is not None and session.lags():  # it could not send what is read
            return False
    while seek_segment(core, backlog) is not None:
        first = backlog.last_read_row_id + 1
        if first in backlog.fetched_rows or first in core.row_cache.rows:
            taken = fill_window(core, backlog, 0)
            if not backlog.read_token and backlog.fetched_bytes < READ_BYTES // 2:
                fetch(core, backlog, max(backlog.last_fetched_row_id, backlog.last_read_row_id))
            if taken:
                return True
            continue  # none of it was for this queue
        if not backlog.read_token:
            backlog.rewind()
            fetch(core, backlog, backlog.last_read_row_id)
        return False
    backlog.rewind()
    backlog.read_token = 0
    committing = core.committing
    if committing is not None:
        load_uncommitted(core, backlog, committing.messages)
    load_uncommitted(core, backlog, sorted([*core.open_commit.messages, *core.log.deferred], key=offset_of))
    backlog.is_fully_loaded = True
    backlog.loaded_offset = core.log.next_offset - 1
    return len(backlog.loaded_deliveries) > 0


def fetch(core: Core, backlog: Backlog, after: int) -> None:
    """Request the rows after this stored id, so that the disk read overlaps with delivery."""
    upcoming = next_segments(core, backlog, after, READ_BYTES // 4 if core.memory.tight else READ_BYTES)
    retry = core.read_errors.retries.get(backlog)
    if not upcoming or (retry is not None and retry.due):
        return
    first = row_ids_after(after, upcoming[0]).start
    if first in core.row_cache.rows:
        return
    other = core.pending_reads.get(first)
    if other is not None:
        other.sharing_backlogs.append(backlog)
        backlog.read_token = other.token
    else:
        read = SegmentRead(backlog, upcoming, loaded, first)
        shorten(read, upcoming[-1], first)
        core.pending_reads[first] = read
        backlog.read_token = schedule_read(core, read)


def shorten(read: SegmentRead, last: Segment, first: int) -> None:
    """Read only the next rows of a large segment, since every queue that reads holds them in RAM."""
    if last.bytes > READ_BYTES and not last.faulty and not last.damaged:
        rows = max(1, (last.last_row_id - last.id + 1) * READ_BYTES // last.bytes)
        read.ids = read.ids[: bisect_left(read.ids, max(first, last.id) + rows)]


def slice_fits(core: Core, backlog: Backlog) -> bool:
    """Tell whether the RAM window has room for a whole slice of messages, which costs little more to load than one
    message.
    """
    half: i64 = core.limits.window_messages // 2
    return (
        len(backlog.loaded_deliveries) <= half - min(SLICE_MESSAGES, half // 2)
        and backlog.loaded_bytes * 8 <= core.limits.window_bytes * 3
    )


def has_room(core: Core, backlog: Backlog) -> bool:
    limits = core.limits
    return (
        len(backlog.loaded_deliveries) * 2 <= limits.window_messages and backlog.loaded_bytes * 2 <= limits.window_bytes
    )


def seek_segment(core: Core, backlog: Backlog) -> Segment | None:
    """Return the next segment to read and advance ``last_read_row_id`` to it; None at the end of the committed log.

    The result is cached, because finding a dict's first key scans its deleted entries.
    """
    segment = backlog.segment
    if segment is not None and segment.id <= backlog.last_read_row_id + 1 <= segment.last_row_id:
        if segment.id in backlog.pending_by_segment and core.log.segments.get(segment.id) is segment:
            return segment
    upcoming = next_segments(core, backlog, backlog.last_read_row_id, 0)
    if not upcoming:
        return None
    backlog.segment = upcoming[0]
    backlog.last_read_row_id = max(backlog.last_read_row_id, upcoming[0].id - 1)
    return backlog.segment


def next_segments(core: Core, backlog: Backlog, after: int, limit: i64) -> list[Segment]:
    """Return the queue's next committed segments after this stored id, up to the one that makes ``limit`` bytes."""
    upcoming: list[Segment] = []
    size: i64 = 0
    last_read = backlog.segment
    passed: int = last_read.id if last_read is not None and last_read.id <= after else 0
    for segment_id in backlog.pending_by_segment:
        if segment_id < passed:
            continue
        segment = core.log.segments.get(segment_id)
        if segment is None or segment.last_row_id <= after:
            continue  # None: dropped before its commit, except for inflight messages
        if not segment.committed:
            break
        upcoming.append(segment)
        size += segment.bytes
        if size >= limit:
            break
    return upcoming


def load_uncommitted(core: Core, backlog: Backlog, messages: list[Message]) -> None:
    """Load messages from the uncommitted end of the log."""
    inflight = backlog.inflight.offsets()
    for message in messages:
        if (
            not message.pending_targets
            or message.offset <= backlog.loaded_offset
            or message.offset in inflight
            or message.offset in backlog.settled_ahead
        ):
            continue
        for target in pending_targets(message):
            if target.backlog is backlog:
                push(
                    backlog,
                    new_delivery(core, message, target.qos, target.retain_as_published, target.identifiers, backlog),
                )
                break


def target_for_queue(backlog: Backlog, entry: Entry) -> StoredTarget | None:
    """Return a record's delivery options for this queue, from its targets or the filters for prior messages."""
    target = target_of(entry.targets, backlog.sid)
    prior = backlog.prior_messages
    return target if target is not None or prior is None else prior.target(entry.message, backlog.sid)


def loaded(core: Core, read: SegmentRead, now: int) -> list[Backlog]:
    """Handle a completed read-ahead; the queues that waited for it continue in ``core.periodic.after_read``."""
    core.pending_reads.pop(read.ids[0], None)
    first = read.backlog
    assert first is not None
    ready = [backlog for backlog in dict.fromkeys([first, *read.sharing_backlogs]) if backlog.read_token == read.token]
    found = rows_by_segment(core, read, first)
    for backlog in ready:
        backlog.read_token = 0
        accept_rows(core, backlog, found, now)
        core.periodic.after_read.append(backlog)
    return []


def accept_rows(core: Core, backlog: Backlog, found: list[tuple[Segment, dict[int, LogRow]]], now: i64) -> None:
    """Pass the rows that were read to the queue, stopping at the first faulty row. That row is handled when the queue
    reaches it.
    """
    for segment, rows in found:
        has_skipped = False
        for row_id, row in rows.items():
            if row_id <= backlog.last_read_row_id or segment.id not in backlog.pending_by_segment:
                continue
            if (row.damaged or row.unreadable) and not has_skipped and row_id not in backlog.gaps:
                is_next_row = seek_segment(core, backlog) is segment and backlog.last_read_row_id + 1 == row_id
                if not is_next_row or segment.last_row_id not in rows:  # counting the loss needs all remaining rows
                    return
                has_skipped = skip_faulty_rows(core, backlog, segment, rows, now)
                if not has_skipped:
                    retry_later(core, backlog, now)
                    return
            if row_id not in backlog.fetched_rows and segment.id in backlog.pending_by_segment:
                backlog.fetched_bytes += row.size
                backlog.fetched_rows[row_id] = row
            backlog.last_fetched_row_id = row_id


def skip_faulty_rows(core: Core, backlog: Backlog, segment: Segment, rows: dict[int, LogRow], now: i64) -> bool:
    """Account for the faulty rows in the rest of a segment. Return False if the cursor cannot pass them yet."""
    rest = {
        row_id: row for row_id, row in rows.items() if row_id > backlog.last_read_row_id and row_id not in backlog.gaps
    }
    if not has_unreadable(rest):
        drop_damaged(core, backlog, segment, unread_offsets(backlog, rest), now)
        return True
    retry = core.read_errors.retries.get(backlog)
    if retry is None or not retry.is_bad_sector or count_in_ram(backlog, segment) or len(backlog.gaps) >= GAP_ROWS_MAX:
        return False
    good = {row_id: row for row_id, row in rest.items() if not row.unreadable and not row.damaged}
    count = count_unreachable(core, backlog, segment, unread_offsets(backlog, good))
    if count > 0:
        gap = gaps.begin(backlog, segment, count)
        for row_id in rest:
            if row_id not in good:
                gaps.add_row(core, backlog, gap, row_id, segment)
        gaps.save(core, now)
        release_unread(core, backlog, segment, count, now)
        core.alarms.append(
            f"{count} messages of {owner_name(backlog)} in segment {segment.id} cannot be read: "
            "later messages are delivered first, and these are kept and retried"
        )
    retry.is_bad_sector = False
    return True


def unread_offsets(backlog: Backlog, rows: dict[int, LogRow]) -> set[int]:
    """Return the offsets in these rows that the queue has not yet loaded into its RAM window."""
    inflight = backlog.inflight.offsets()
    found: set[int] = set()
    for row_id, row in rows.items():
        for entry in entries_for(backlog, row_id, row):
            offset: int = entry.message.offset
            if offset > backlog.loaded_offset and offset not in inflight and offset not in backlog.settled_ahead:
                found.add(offset)
    return found


def entries_for(backlog: Backlog, row_id: int, row: LogRow) -> list[Entry]:
    """Return the records of a row that are addressed to this queue, settled ones included."""
    if row_id in backlog.gaps or row.segment.id not in backlog.pending_by_segment:
        return []
    if backlog.prior_messages is None:
        return row.entries_of(backlog.sid)
    return [entry for entry in row.intact() if target_for_queue(backlog, entry) is not None]


def count_damage(core: Core, backlog: Backlog, segment: Segment, rows: dict[int, LogRow], now: i64) -> None:
    """After all rows of a segment were read, count the messages that the queue has lost in the corrupt rows."""
    if segment.last_row_id in rows and any(row.damaged for row in rows.values()):
        drop_damaged(core, backlog, segment, unread_offsets(backlog, rows), now)


def retry_later(core: Core, backlog: Backlog, now: i64) -> ReadRetry:
    """Schedule another read. The wait is as long as the fault has lasted, within the bounds."""
    retry = core.read_errors.retries.setdefault(backlog, ReadRetry(now))
    retry.failed_at = now
    retry.due = now + min(max(now - retry.since, RETRY_MS_MIN), RETRY_MS_MAX)
    core.wake(retry.due)
    return retry


def fill_window(core: Core, backlog: Backlog, now: i64) -> bool:
    """Move the next slice of fetched messages into the window; return True if there were any."""
    before = len(backlog.loaded_deliveries)
    limit = before + SLICE_MESSAGES
    inflight = backlog.inflight.offsets() if backlog.inflight.highest > backlog.loaded_offset else NO_OFFSETS
    while (segment := seek_segment(core, backlog)) is not None:
        row_id = backlog.last_read_row_id + 1
        row = backlog.fetched_rows.get(row_id) or core.row_cache.rows.get(row_id)
        if row is None:
            break
        if backlog.current_row is not row:
            backlog.current_row = row
            backlog.current_entries = entries_to_load(backlog, row_id, row)
            backlog.next_record_index = 0
        entries = backlog.current_entries
        while backlog.next_record_index < len(entries):
            if len(backlog.loaded_deliveries) >= limit or not has_room(core, backlog):
                return True
            backlog.next_record_index += 1
            load_entry(core, backlog, entries[backlog.next_record_index - 1], inflight)
        if backlog.fetched_rows.pop(row_id, None) is not None:
            backlog.fetched_bytes -= row.size
        backlog.last_read_row_id = row_id
        backlog.leave_row()
        if row.damaged:
            segment.damaged = True  # prevents further merges
        if segment.damaged and row_id == segment.last_row_id:
            drop_damaged(core, backlog, segment, NO_OFFSETS, now)
    return len(backlog.loaded_deliveries) > before


def entries_to_load(backlog: Backlog, row_id: int, row: LogRow) -> list[Entry]:
    """The filters for prior messages can change while a row is loaded, so ``load_entry`` applies them."""
    if row_id in backlog.gaps:
        return []
    return row.entries_of(backlog.sid) if backlog.prior_messages is None else row.intact()


def load_entry(core: Core, backlog: Backlog, entry: Entry, inflight: set[int]) -> None:
    """Add a record to the window, unless it is not for this queue, or is loaded, inflight or settled already."""
    message = entry.message
    if message.offset <= backlog.loaded_offset:
        return
    if (inflight and message.offset in inflight) or (backlog.settled_ahead and message.offset in backlog.settled_ahead):
        backlog.loaded_offset = message.offset
        return
    restored = backlog.restored.pop(message.offset, None) if backlog.restored else None
    if restored is not None:
        restored.message = message  # memory_limit.py may have released its payload
        push(backlog, restored)
        return
    target = target_for_queue(backlog, entry)
    if target is not None:
        push(backlog, new_delivery(core, message, target.qos, target.retain_as_published, target.identifiers, backlog))


def expire(core: Core, read: SegmentRead, now: int) -> list[Backlog]:
    """Drop the expired messages in these segments, except inflight ones. A database's queue keeps them."""
    for segment, rows in rows_by_segment(core, read, None):
        if has_unreadable(rows):
            segment.expires_at = now + 10 * RETRY_MS_MAX
            core.add_timer(segment.expires_at, SEGMENT_EXPIRED, segment.id)
            continue
        for backlog in all_backlogs(core):
            is_affected = segment.id in backlog.pending_by_segment and not backlog.is_counting_prior()
            if is_affected and not ignores_expiry(core, backlog):
                for row_id, row in rows.items():
                    for entry in entries_for(backlog, row_id, row):
                        drop_entry(core, backlog, entry.message, EXPIRED, now)
                count_damage(core, backlog, segment, rows, now)
    return []


def ignores_expiry(core: Core, backlog: Backlog) -> bool:
    session = core.by_sid.get(backlog.sid % PRIORITY_SID_STEP)
    return session is not None and session.policy.ignores_expiry
