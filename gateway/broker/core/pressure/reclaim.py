"""Free space in the store: compaction first, then eviction.

The work goes in small rounds, so that the event loop stays responsive. A round reads some segments, drops and
rewrites, and waits for the commit that frees the space before the next one looks at the store's size.

``run`` is called when the store reports its size and once a second, and ``finish_round`` when the round's read is
complete. These rules must hold:
- One round runs at a time (``quota.is_reclaiming``).
- Eviction loses messages, so it comes last: only while full_store.py has set ``quota.evicting``, and after compaction
  has nothing more to give (``quota.compacted``).
- Space that pending commits will free counts as free, or too much would be evicted.
- A round that fails or frees nothing sets ``quota.retry_at``, so that a bad disk causes no busy loop.
"""

from typing import Final

from mypy_extensions import i64

from gateway.broker.core.log import retention
from gateway.broker.core.log.durable_queue import all_backlogs, owner_name
from gateway.broker.core.log.retention import drop_oldest, oldest_segments
from gateway.broker.core.log.scan import has_unreadable, rows_by_segment, schedule_read
from gateway.broker.core.model.backlog import Backlog
from gateway.broker.core.model.broker_state import Core, SegmentRead
from gateway.broker.core.model.message import Segment
from gateway.broker.core.outbound.shared_subscriptions import send_to_owner
from gateway.broker.core.pressure import compaction, eviction
from gateway.broker.core.pressure.eviction import QueueOwner
from gateway.common.base.wording import first_few
from gateway.common.status.drop_reasons import EVICTED

ROUND_BYTES: Final = 1_048_576  # bytes read in one round
ROUND_DROPS: Final = 20_000  # a round takes no further segment after this many drops
COMPACT_PERCENT: Final = 50  # below this share of the quota, rewriting is not worth the flash wear
SPARSE_PERCENT: Final = 4  # the same, if little of the log is needed, and so little is rewritten
MARGIN: Final = 50  # eviction aims at one part in so many below the quota
NAMES_MAX: Final = 5  # queues named in one alarm
RETRY_MS: Final = 500  # wait after a round that made no progress


def measure_waste(core: Core) -> None:
    """Notice when small queues keep much of the log, as a forgotten session does. Call once a second."""
    quota = core.quota
    log_bytes: i64 = quota.log_bytes - quota.history_bytes
    quota.is_sparse = False
    if core.log.history.on and log_bytes > core.limits.store_bytes_max // 100 * SPARSE_PERCENT:
        needed: i64 = sum([backlog.bytes for backlog in all_backlogs(core)])
        quota.is_sparse = 2 * needed < log_bytes


def run(core: Core, now: i64) -> None:
    """Start the next round, if one is needed."""
    quota = core.quota
    max_bytes: i64 = core.limits.store_bytes_max
    percent: i64 = retention.RETAINED_LOG_PERCENT if core.limits.log_keep_bytes else COMPACT_PERCENT
    if max_bytes == 0 or (quota.used_bytes < max_bytes // 100 * percent and not quota.is_sparse) or core.stopping:
        return
    if quota.is_reclaiming or core.log.durable_commit < quota.awaited_commit or now < quota.retry_at:
        return
    full = quota.fill(max_bytes) >= max_bytes
    if full:
        retention.trim_retained_log(core, now)
        if core.open_commit.freed_bytes:
            core.open_commit.schedule(now)
    evict = full and quota.evicting and _excess(core) >= 0
    if quota.compaction_candidates and not (evict and quota.compacted):
        segments = compaction.candidates(core, ROUND_BYTES)
        if segments:
            quota.compacted = sum([segment.bytes for segment in segments]) < ROUND_BYTES and full
            quota.is_reclaiming = True
            schedule_read(core, SegmentRead(None, segments, finish_round))
            return
    quota.compacted = False
    if evict:
        _evict(core, _excess(core) + max_bytes // MARGIN, now)


def _excess(core: Core) -> i64:
    """Return the bytes above the quota that will remain after the pending deletes."""
    quota: i64 = core.limits.store_bytes_max
    committing = core.committing
    freed = core.open_commit.freed_bytes + (committing.freed_bytes if committing is not None else 0)
    return min(core.quota.fill(quota), core.quota.used_bytes - core.quota.history_bytes - freed) - quota


def _total_drops(core: Core) -> int:
    return core.counters.dropped(0)  # the id 0 has the counters of the whole broker


def _evict(core: Core, disk_bytes: i64, now: i64) -> None:
    """Begin to evict about ``disk_bytes`` bytes of disk space, from the first victim that has something to give."""
    disk_bytes = min(disk_bytes, ROUND_BYTES)
    victims = eviction.victims(core)
    for victim in victims:
        size: i64 = min(eviction.uncompressed(core, victim, disk_bytes), ROUND_BYTES)
        # Owners of nearly the same size usually hold the same messages: one read serves them all.
        alike = [
            owner
            for owner in victims
            if owner.declared == victim.declared and 0 <= victim.bytes - owner.bytes <= disk_bytes
        ]
        before = _total_drops(core)
        eviction.drop_head(core, victim, size, now)
        if _total_drops(core) > before:
            _announce(core, [victim.name])
            for owner in alike:
                if owner is not victim and owner.bytes == victim.bytes:
                    eviction.drop_head(core, owner, size, now)
            _await_commit(core, now)
            return
        backlog, segments = _oldest(core, victim, size)
        if backlog is None:
            continue
        read = SegmentRead(None, segments, finish_round)
        read.size = size  # to evict from each of the queues
        read.sharing_backlogs = [backlog]
        for owner in alike:
            other, other_segments = _oldest(core, owner, size=1)
            if other is not None and other is not backlog and other_segments[0] is segments[0]:
                eviction.drop_head(core, owner, size, now)
                read.sharing_backlogs.append(other)
        core.quota.is_reclaiming = True
        schedule_read(core, read)
        return
    core.quota.retry_at = now + RETRY_MS


def _oldest(core: Core, owner: QueueOwner, size: i64) -> tuple[Backlog | None, list[Segment]]:
    """Return the owner's queue with the oldest messages, and the segments that hold ``size`` bytes of them."""
    queue: Backlog | None = None
    chosen: list[Segment] = []
    for backlog in owner.queues:
        if backlog.count and not backlog.is_counting_prior():
            segments = oldest_segments(core, backlog, size, 0, ROUND_BYTES)
            if segments and (not chosen or segments[0].id < chosen[0].id):
                queue = backlog
                chosen = segments
    return queue, chosen


def finish_round(core: Core, read: SegmentRead, now: int) -> list[Backlog]:
    """Finish a round with the segments that it has read."""
    quota = core.quota
    quota.is_reclaiming = False
    freed = core.open_commit.freed_bytes
    before = _total_drops(core)
    found = rows_by_segment(core, read, None)
    goals = {backlog: backlog.bytes - read.size for backlog in read.sharing_backlogs if quota.evicting}
    failed = False
    for segment, rows in found:
        unreadable = has_unreadable(rows)
        failed = failed or unreadable
        if _total_drops(core) - before < ROUND_DROPS:
            for backlog, goal in goals.items():
                if backlog.bytes > goal and unreadable:
                    eviction.drop_unread(core, backlog, segment, now)
                elif backlog.bytes > goal:
                    drop_oldest(core, backlog, segment, rows, backlog.bytes - goal, EVICTED, now)
        quota.compaction_candidates.pop(segment.id, None)
        if (unreadable or segment.last_row_id not in rows) and segment.id in core.log.segments:
            quota.compaction_candidates[segment.id] = segment
    compaction.compact(core, found)
    dropped = _total_drops(core) > before
    if dropped and goals:
        _announce(core, [owner_name(backlog) for backlog in goals])
    for backlog in goals:
        send_to_owner(core, backlog, now)
    if core.open_commit.freed_bytes > freed:
        _await_commit(core, now)
    elif failed and not goals and quota.evicting and _excess(core) >= 0:
        quota.compacted = True  # eviction cannot wait for a bad sector
        run(core, now)
    elif failed or (goals and not dropped):
        quota.retry_at = now + RETRY_MS
    else:
        run(core, now)
    return []


def _await_commit(core: Core, now: i64) -> None:
    core.quota.awaited_commit = core.open_commit.number
    core.open_commit.schedule(now)


def _announce(core: Core, names: list[str]) -> None:
    line = f"the store is full: evicting the oldest messages of {first_few(names, NAMES_MAX)}"
    core.alarm_once("evicting " + min(names), line)
