"""Track and store the gaps of durable queues: the unreadable log rows that a queue has skipped.

A queue's cursor moves past a gap, so the gaps are stored beside it, in the same commit. The record has one line per
gap: ``sid after last count corrupt;row ids;settled offsets``.

Read-ahead opens a gap, and read_errors.py retries and closes it. ``backlog.gaps`` maps each row id to its gap, so one
gap can appear several times. Each row holds a reference to its segment, which keeps it from being deleted: change the
rows only with ``add_row`` and ``remove_row``, and call ``save`` afterwards. The record is a stored format.
"""

from typing import Final

from mypy_extensions import i64

from gateway.broker.core.log import drops
from gateway.broker.core.log.segments import unpin
from gateway.broker.core.model.backlog import Backlog, Gap
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.message import Segment

META_KEY: Final = "log.gaps"


def of(backlog: Backlog) -> list[Gap]:
    """Return each of the queue's gaps once."""
    return list(dict.fromkeys(backlog.gaps.values()))


def begin(backlog: Backlog, segment: Segment, count: int) -> Gap:
    """Create a gap for the queue's unread part of the segment; ``add_row`` and ``save`` must follow."""
    settled = {offset for offset in backlog.settled_ahead if segment.first_offset <= offset <= segment.last_offset}
    return Gap(max(backlog.loaded_offset, backlog.cursor), segment.last_offset, settled, count)


def add_row(core: Core, backlog: Backlog, gap: Gap, row_id: int, segment: Segment) -> None:
    gap.rows[row_id] = segment
    backlog.gaps[row_id] = gap
    segment.references += 1
    core.read_errors.backlogs_with_gaps[backlog] = True


def remove_row(core: Core, backlog: Backlog, row_id: int, now: i64) -> None:
    unpin(core, backlog.gaps.pop(row_id).rows.pop(row_id), now)
    if not backlog.gaps:
        del core.read_errors.backlogs_with_gaps[backlog]


def rotate(backlog: Backlog) -> Gap:
    """Move the first gap to the end and return it."""
    gap = next(iter(backlog.gaps.values()))
    for row_id in gap.rows:
        backlog.gaps[row_id] = backlog.gaps.pop(row_id)
    return gap


def drop_all(core: Core, backlog: Backlog, reason: str, now: i64) -> int:
    """Drop and count the messages in this queue's gaps; return their number."""
    if not backlog.gaps:
        return 0
    count = backlog.unreadable()
    for gap in of(backlog):
        if gap.count:
            drops.drop_unread(core, backlog, reason, list(gap.rows.values()), gap.count)
    for row_id in list(backlog.gaps):
        remove_row(core, backlog, row_id, now)
    save(core, now)
    return count


def save(core: Core, now: i64) -> None:
    """Put the gaps of all queues into the open commit."""
    lines: list[str] = []
    for backlog in core.read_errors.backlogs_with_gaps:
        for gap in of(backlog):
            fields = [
                [backlog.sid, gap.after, gap.last, gap.count, int(gap.corrupt)],
                list(gap.rows),
                sorted(gap.settled),
            ]
            lines.append(";".join([" ".join([str(number) for number in field]) for field in fields]))
    core.open_commit.put_meta(META_KEY, "\n".join(lines))
    core.commit_lazily(now)


def stored(core: Core, meta: dict[str, int | str]) -> dict[int, dict[int, Gap]]:
    """Parse the stored gap record. Return the gaps by row id and sid, without their rows."""
    found: dict[int, dict[int, Gap]] = {}
    for line in str(meta.get(META_KEY, "")).splitlines():
        try:
            head, ids, settled = [[int(word) for word in field.split()] for field in line.split(";")]
            sid, after, last, count, corrupt = head
        except ValueError:
            core.alarms.append("the record of an unreadable log range is damaged: its messages are lost")
            continue
        gap = Gap(after, last, set(settled), count)
        gap.corrupt = corrupt != 0
        for row_id in ids:
            found.setdefault(row_id, {})[sid] = gap
    return found
