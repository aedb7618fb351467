"""Retry log reads that failed with an I/O error. Such an error never deletes a message.

A queue waits at an unreadable row, with backoff, so a temporary error does not even change the order. If the error
persists while the newest row is readable, the fault is local (a bad sector). The queue then skips the row, which leaves
a gap (gaps.py). Gaps are retried for as long as the queue exists, and recovered messages are appended to the queue.
"""

from typing import Final

from mypy_extensions import i64

from gateway.core.base.store_batch import ReadRow
from gateway.core.log import gaps, outcomes, replay
from gateway.core.log.deferred_write import append_copy
from gateway.core.log.durable_queue import online, owner_name, skip
from gateway.core.log.readahead import RETRY_MS_MAX, owed_target, request, rows_by_segment
from gateway.core.log.write_stall import disk_behind, must_wait
from gateway.core.model.broker_state import Core, Reading
from gateway.core.model.log_row import Part
from gateway.core.model.session import Backlog, Gap, Target
from gateway.core.outbound.shared_subscriptions import pump_owner
from gateway.status.drop_reasons import DAMAGED

LASTING_MS: Final = 5000  # after which a queue may pass over what it cannot read
QUIET_MS: Final = 3 * RETRY_MS_MAX  # without an error, after which a fault is over
# the reasons of this module's reads
PROBE: Final = "probe"
RECOVER: Final = "recover"


def failed(core: Core, id: int, now: i64) -> None:
    if not core.read_errors.failed_at:
        core.alarms.append(f"read error in segment {id} of the log: the messages are kept and the read is retried")
    core.read_errors.failed_at = now


def run(core: Core, due: i64, now: i64) -> i64:
    """Start the retries that are due; return the time of the next one, at most ``due``."""
    for b, retry in list(core.read_errors.retries.items()):
        if retry.due > now:
            due = min(due, retry.due)
        elif retry.due:
            retry.due = 0
            if now - retry.since >= LASTING_MS:
                _probe(core, b)
            if b.history is not None and b.history.counting:
                replay.read_next_segments(core, b)
            pump_owner(core, b, now)
        elif now - retry.failed_at > QUIET_MS and not b.reading:
            del core.read_errors.retries[b]
    return due


def _probe(core: Core, b: Backlog) -> None:
    for segment in reversed(list(core.log.segments.values())):
        if segment.committed:
            request(core, Reading(b, [segment], segment.upto, PROBE))
            return


def probed(core: Core, b: Backlog, rows: list[ReadRow]) -> None:
    retry = core.read_errors.retries.get(b)
    if retry is not None:
        retry.local = all(data is not None for _, data in rows)


def close_recovered(core: Core, now: i64) -> None:
    """Close, with the next commit, the gaps whose recovered messages are on disk. Until then a restart would recover
    them again.
    """
    core.read_errors.closing = False
    for b in list(core.read_errors.gapped):
        for gap in gaps.of(b):
            if gap.recovered and _copies_stored(gap):
                _close(core, b, gap, now)
                core.commit.schedule(now)
            elif gap.recovered:
                core.read_errors.closing = True


def check(core: Core, now: i64) -> None:
    """Close recovered gaps, retry one gap and clear the alarm; runs once a second."""
    errors = core.read_errors
    close_recovered(core, now)
    if errors.gapped:
        _retry_gap(core)
    elif errors.failed_at and now - errors.failed_at > QUIET_MS:
        errors.failed_at = 0
        core.alarms.append("the read errors have stopped")


def _retry_gap(core: Core) -> None:
    """Retry reading the next gap, round-robin over the queues and their gaps."""
    errors = core.read_errors
    if errors.recovering or not errors.gapped:
        return
    b = next(iter(errors.gapped))
    errors.gapped[b] = errors.gapped.pop(b)
    gap = gaps.rotate(b)
    errors.recovering = True
    request(core, Reading(b, list(dict.fromkeys(gap.rows.values())), 0, RECOVER))


def recover(core: Core, b: Backlog, reading: Reading, rows: list[ReadRow], now: i64) -> None:
    """Append the messages recovered from a gap to their queue."""
    core.read_errors.recovering = False
    if disk_behind(core) or core.stopping:
        return
    if must_wait(core) and (b.count or not online(b)):
        return  # a full store takes copies only when they are delivered next
    progress = False
    for _, parts in rows_by_segment(core, reading, rows, None):
        for id, part in parts.items():
            gap = b.gaps.get(id)
            if gap is not None and not part.unreadable and id not in gap.recovered:
                gap.recovered.append(id)
                _requeue(core, b, gap, part)
                progress = True
    if progress:
        core.read_errors.closing = True
        pump_owner(core, b, now)
        if not must_wait(core):  # the originals are freed only in the next second
            _retry_gap(core)


def _requeue(core: Core, b: Backlog, gap: Gap, part: Part) -> None:
    for e in part.intact():
        seq: int = e.message.seq
        stored = owed_target(b, e)
        if stored is None or seq <= gap.after or seq in gap.settled:
            continue
        t = Target(b.session, b.group, stored.qos, False, stored.retain_as_published, stored.identifiers)
        t.backlog = b
        copy = append_copy(core, t, e.message)
        copy.promised = True
        gap.copies.append(copy)
        if gap.count:
            gap.count -= 1
        elif b.session is not None:
            b.session.matched += 1
        skip(b, seq)
    gap.corrupt = gap.corrupt or part.damaged
    core.dirty_backlog(b)


def _copies_stored(gap: Gap) -> bool:
    return all(m.missing == 0 or (m.segment is not None and m.segment.committed) for m in gap.copies)


def _close(core: Core, b: Backlog, gap: Gap, now: i64) -> None:
    if gap.copies:
        core.alarms.append(f"{len(gap.copies)} messages of {owner_name(b)} could be read again and are queued")
    segments = list(gap.rows.values())
    for id in gap.recovered:
        gaps.remove_row(core, b, id, now)
    gap.recovered = []
    gap.copies = []
    if not gap.rows and gap.count and gap.corrupt:
        outcomes.drop_unread(core, b, DAMAGED, segments, gap.count)
        core.alarms.append(f"{gap.count} messages of {owner_name(b)} are lost: an unreadable range was damaged")
    elif not gap.rows and b.session is not None:
        b.session.matched -= gap.count  # the count of a gap found at start-up is an estimate
    gaps.save(core, now)
