"""The life cycle of log segments: merging, shared decoding and deletion.

Each commit is one row on disk, or several if it is large. Small adjacent rows are merged into one segment in RAM, since
a segment and an entry per queue would otherwise cost more than their few messages.

``written`` runs after each successful commit. ``segment.references`` counts the pending deliveries and pins of a
segment, and whoever lowers it to 0 calls ``retire``, which deletes the segment or keeps it for a resend. These rules
must hold:
- A segment is the consecutive rows ``id`` to ``last_row_id``, so only neighbours merge.
- A merge changes nothing on disk. ``absorb`` must carry over each field, and ``merge`` must repoint the messages and
  the queues' counts.
- ``core.quota.log_bytes`` follows the ``disk_bytes`` of all segments. ``segment.bytes`` is the uncompressed size.
- A ``faulty`` segment has had a bad read, which may pass. It is ``damaged`` once a queue has met corrupt data in it.
"""

from typing import Final

from mypy_extensions import i64

from gateway.broker.core.model.backlog import Backlog
from gateway.broker.core.model.broker_state import SEGMENT_EXPIRED, Core
from gateway.broker.core.model.commit import Commit
from gateway.broker.core.model.log_row import LogRow
from gateway.broker.core.model.message import Segment
from gateway.broker.core.model.record_format import pack_segment_records
from gateway.broker.core.model.session import targets_in
from gateway.common.status.history import DAMAGE

NO_RECORDS: Final = pack_segment_records([], 0, [])
RECORD_BYTES: Final = 6  # minimum overhead of a record
ROW_BYTES: Final = 40  # minimum overhead of a row
MERGE_BYTES: Final = 65_536  # largest merged segment; it is deleted as a whole
MERGE_MS: Final = 10_000  # longest time span of a merged segment, and thus the error of its age
# Both limits grow with the log, so that the index of a long backlog stays small.
SCALE_SEGMENTS: Final = 128
SCALE_MAX: Final = 32
MERGE_ROWS: Final = 4096
MERGE_MESSAGES: Final = 16_384  # eviction and retention decode a segment in one event-loop iteration
ROW_CACHE_BYTES: Final = 1_048_576  # the weight of the rows in the cache; see RowCache


def retains_all(core: Core) -> bool:
    """Tell whether ``application_log.keep_bytes`` retains every delivered segment, in place of the history."""
    return core.limits.log_keep_bytes != 0


def can_merge(core: Core, previous: Segment, segment: Segment) -> bool:
    """Tell whether a segment may be merged into the previous one."""
    scale: i64 = min(1 + len(core.log.segments) // SCALE_SEGMENTS, SCALE_MAX)
    limit: i64 = MERGE_BYTES * scale
    quota: i64 = core.limits.store_bytes_max
    if quota:
        limit = min(limit, quota // 100)
    if segment.id != previous.last_row_id + 1 or previous.bytes + segment.bytes > limit:
        return False
    if (
        segment.last_commit_at - previous.first_commit_at > MERGE_MS * scale
        or segment.last_row_id - previous.id >= MERGE_ROWS
    ):
        return False
    if previous.messages + segment.messages > MERGE_MESSAGES:
        return False
    if (previous.expires_at == 0) != (segment.expires_at == 0) or abs(
        segment.expires_at - previous.expires_at
    ) > MERGE_MS:
        return False
    return not previous.damaged and not segment.damaged


def absorb(previous: Segment, segment: Segment) -> None:
    """Extend a segment by the one that follows it."""
    previous.last_row_id = segment.last_row_id
    previous.first_offset = min(previous.first_offset, segment.first_offset)
    previous.last_offset = max(previous.last_offset, segment.last_offset)
    previous.last_commit_at = segment.last_commit_at
    previous.bytes += segment.bytes
    previous.disk_bytes += segment.disk_bytes
    previous.expires_at = max(previous.expires_at, segment.expires_at)
    previous.messages += segment.messages
    previous.references += segment.references


def merge(core: Core, commit: Commit, segment: Segment) -> Segment:
    """Merge a committed segment into the previous one if possible; return the segment that holds it."""
    previous = core.log.newest
    core.log.set_newest(segment)
    if previous is None:
        return segment
    if not can_merge(core, previous, segment):
        core.log.summarize(previous)
        return segment
    is_queued = core.log.segments.get(previous.id) is previous
    if not (is_queued or (retains_all(core) and core.log.reactivate(previous))):
        return segment
    core.log.set_newest(previous)
    core.log.remove(segment)
    if core.quota.compaction_candidates.pop(segment.id, None) is not None or previous.references == 0:
        core.quota.compaction_candidates[previous.id] = previous
    absorb(previous, segment)
    for message in commit.messages:
        message.segment = previous
    for target_set in commit.target_sets.values():
        for target in targets_in(target_set):
            backlog = target.backlog
            if backlog is not None:
                pending = backlog.pending_by_segment.pop(segment.id, 0)
                if pending:
                    backlog.pending_by_segment[previous.id] = backlog.pending_by_segment.get(previous.id, 0) + pending
    return previous


def row_of(core: Core, segment: Segment, row_id: int, data: bytes | None, backlog: Backlog | None) -> LogRow:
    """Wrap a row that was read in a ``LogRow``, and cache it if queues other than ``backlog`` need it."""
    known = core.row_cache.rows.get(row_id)
    if known is not None:
        return known
    was_deleted = segment.deleted_row_bits >> (row_id - segment.id) & 1  # by compaction, so it is no damage
    row = LogRow(segment, NO_RECORDS if was_deleted else data)
    if row.damaged or row.unreadable:
        core.log.seal(segment)
        segment.faulty = True
    elif backlog is not None and segment.references > backlog.pending_by_segment.get(segment.id, 0):
        core.row_cache.add(row_id, row, ROW_CACHE_BYTES)
    return row


def unpin(core: Core, segment: Segment, now: i64) -> None:
    segment.references -= 1
    if segment.references == 0:
        retire(core, segment, now)


def row_ids_after(after: int, segment: Segment) -> range:
    """Return the segment's row ids above ``after``."""
    return range(max(segment.id, after + 1), segment.last_row_id + 1)


def retire(core: Core, segment: Segment, now: i64) -> None:
    """Delete a committed segment that no queue needs, or move it to the retained log."""
    if not segment.committed or segment.id not in core.log.segments:
        return
    core.log.remove(segment)
    core.quota.compaction_candidates.pop(segment.id, None)
    if core.row_cache.rows:
        for row_id in range(segment.id, segment.last_row_id + 1):
            core.row_cache.forget(row_id)
    if segment.damaged:
        note_hole(core, segment, DAMAGE)
        delete_segment(core, segment, now)
    elif retains_all(core):
        core.log.keep(segment)
    elif core.log.history.needs(segment):  # see history_hold.py
        core.log.keep(segment)
        core.quota.history_bytes = core.log.retained_disk_bytes
    else:
        delete_segment(core, segment, now)


def note_hole(core: Core, segment: Segment, cause: str) -> None:
    """Record that a segment loses messages, if the history's files lack them."""
    if core.log.history.needs(segment):
        first, last = core.utc_range(segment)
        core.log.history.coverage.add_hole(first, last, cause)


def delete_segment(core: Core, segment: Segment, now: i64) -> None:
    core.open_commit.deleted_row_ids.extend(range(segment.id, segment.last_row_id + 1))
    core.open_commit.freed_bytes += segment.disk_bytes
    core.quota.log_bytes -= segment.disk_bytes
    core.commit_lazily(now)


def written(core: Core, commit: Commit, disk_bytes: int, now: i64) -> None:
    """Update the log after a successful commit."""
    core.log.committed(commit.number, commit.ids_end)
    core.quota.history_freed -= commit.history_freed
    segment = commit.segment
    if segment is not None:
        queue_written(core, commit, segment, disk_bytes, now)


def queue_written(core: Core, commit: Commit, segment: Segment, disk_bytes: int, now: i64) -> None:
    """Count a committed segment of queued messages against the quota, then merge it, and retire it if nobody needs
    it.
    """
    segment.committed = True
    segment.disk_bytes = disk_bytes or segment.bytes
    core.quota.log_bytes += segment.disk_bytes
    core.quota.measure(commit.bytes, segment.disk_bytes)
    if segment.references or retains_all(core):
        segment = merge(core, commit, segment)
    if segment.references == 0:
        retire(core, segment, now)
    elif segment.expires_at:
        core.add_timer(segment.expires_at, SEGMENT_EXPIRED, segment.id)
