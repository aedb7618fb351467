"""A new APPLICATION session that begins with the earliest message that the log still has for it.

When its first SUBSCRIBE is on disk, the log is read once to count what is its own there; then it reads on like any
other that has come back. After a crash the counting begins again behind its cursor.
"""

from typing import Final

from mypy_extensions import i64

from gateway.core.base.store_batch import ReadRow
from gateway.core.base.topics import Subscription
from gateway.core.log.deferred_write import commit_all
from gateway.core.log.readahead import READ_BYTES, has_unreadable, placed, request, retry_later, target_of
from gateway.core.log.segments import unpin
from gateway.core.model.broker_state import HISTORY, Core, Reading
from gateway.core.model.log_row import Part
from gateway.core.model.message import Segment
from gateway.core.model.replay_filter import History
from gateway.core.model.session import Backlog, Session

COUNT: Final = "count"  # the reason of such a read


def begin(core: Core, s: Session, b: Backlog, filters: list[Subscription]) -> None:
    """Its first SUBSCRIBE; nothing was queued for it yet."""
    h = b.history
    assert h is not None
    if not filters:
        b.history = None
        return
    h.end = core.log.next_seq
    h.filters = filters
    h.rights = s.rights
    h.counting = True
    core.apps.histories[b] = True
    commit_all(core)  # deferred writes belong to the history too
    b.cursor = 0
    reach_back(b)
    core.dirty_session(s)
    core.wait(HISTORY, None, s, 0, b"")


def reach_back(b: Backlog) -> None:
    b.live = False
    b.loaded = b.cursor
    b.read_to = 0
    b.rewind()


def resume(core: Core, now: i64) -> None:
    """At the start: those that were not through with it."""
    for b in list(core.apps.histories):
        h = b.history
        assert h is not None
        h.counting = True
        reach_back(b)
        count(core, b, now)


def count(core: Core, b: Backlog, now: i64) -> None:
    """All of the time before is on disk now."""
    h = b.history
    if h is None or b.ended:
        return
    found = [one for one in [*core.log.segments.values(), *core.log.replayable.values()] if one.committed]
    h.left = sorted([one for one in found if one.first < h.end and one.last > b.cursor], key=place)
    for segment in h.left:
        segment.pending += 1  # it stays until it is counted
        core.log.reactivate(segment)
    core.log.sort()
    go_on(core, b)


def place(segment: Segment) -> int:
    return segment.id


def go_on(core: Core, b: Backlog) -> None:
    h = b.history
    assert h is not None
    size: i64 = 0
    chunk: list[Segment] = []
    for segment in h.left:
        chunk.append(segment)
        size += segment.bytes
        if size >= READ_BYTES:
            break
    if chunk:
        request(core, Reading(b, chunk, 0, COUNT))
    else:
        h.counting = False
        b.owed = dict(sorted(b.owed.items()))


def counted(core: Core, b: Backlog, reading: Reading, rows: list[ReadRow], now: i64) -> bool:
    """The answer of the read; True when all is counted and the session may read on."""
    h = b.history
    if b.ended or h is None:
        return False
    for segment, parts in placed(core, reading, rows, None):
        if has_unreadable(parts):
            retry = core.read_errors.retries.get(b)
            if retry is None or not retry.local or segment.id in b.owed:
                retry_later(core, b, now)
                return False
            core.alarms.append(f"segment {segment.id} of the log cannot be read: it is left out of a replay")
        else:
            for id, part in parts.items():
                count_part(core, b, h, id, part)
        h.left.remove(segment)
        unpin(core, segment, now)
    go_on(core, b)
    return not h.counting


def count_part(core: Core, b: Backlog, h: History, id: int, part: Part) -> None:
    for e in part.intact():
        m = e.message
        if m.seq <= b.cursor or m.seq in b.ahead or m.seq in b.restored or target_of(e.targets, b.sid) is not None:
            continue
        if id not in b.gaps and h.target(m, b.sid) is not None:
            owe(b, part.segment, m.size)
    if part.damaged:
        part.segment.damaged = True
        core.alarms.append(f"segment {id} of the log is damaged: nobody can begin with it")


def owe(b: Backlog, segment: Segment, size: i64) -> None:
    b.owed[segment.id] = b.owed.get(segment.id, 0) + 1
    segment.pending += 1
    b.count += 1
    b.bytes += size
    s = b.session
    if s is not None:
        s.matched += 1
