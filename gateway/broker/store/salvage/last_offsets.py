"""Correct the column ``last`` of the salvaged segments, which no checksum covers.

A queue would skip a segment whose ``last`` is too low, and start-up estimates a destroyed segment's messages from it.
The evidence is the segment's target list, its records, and the offset at which the next segment begins. Reading the
records is slow, so that is done only where the target lists leave a doubt.
"""

import sqlite3
from collections.abc import Iterator
from contextlib import suppress
from itertools import chain, pairwise
from typing import NamedTuple

from gateway.broker.core.log.checksums import targets_from
from gateway.broker.core.model.record_format import Corrupt, unpack_segment_targets
from gateway.broker.store.db.records import intact, read_records
from gateway.common.base.store_batch import PARTIAL


class _Segment(NamedTuple):
    """A segment's stored ``last``, and what its target list says. The defaults stand for a damaged list."""

    id: int
    last: int
    first: int = 0
    messages: int = 0
    is_queued: bool = False  # only such segments are in the order of their offsets; history is written later


def correct_last_offsets(target: sqlite3.Connection, log_end: int) -> None:
    """Correct the new database. ``log_end`` is the last offset that it has recorded elsewhere, or 0."""
    for id, last in list(_corrections(target, log_end)):
        target.execute("UPDATE segment SET last = ? WHERE id = ?", (last, id))


def _corrections(target: sqlite3.Connection, log_end: int) -> Iterator[tuple[int, int]]:
    """Yield the id and the right last offset of each segment that has a wrong one."""
    reached = 0  # the highest offset that certainly exists so far
    destroyed: list[_Segment] = []  # the segments without evidence of their own, since the last queued one
    for segment, following in pairwise(chain(_segments(target), [_Segment(0, 0)])):
        if segment.is_queued:
            yield from _ending_by(destroyed, segment.first - 1)
            destroyed = []
        lowest = segment.first + segment.messages - 1
        if segment.messages and (segment.last == lowest or lowest < segment.last < following.first):
            reached = max(reached, segment.last)
        elif last := _last_of_records(target, segment.id):
            reached = max(reached, last)
            if last != segment.last:
                yield segment.id, last
        elif segment.messages:
            reached = max(reached, lowest)
            if segment.last < lowest:
                yield segment.id, lowest
        else:
            destroyed.append(segment)
    if len(destroyed) == 1 and log_end > reached:  # otherwise a destroyed segment may be newer than ``log_end``
        yield from _ending_by(destroyed, log_end)


def _ending_by(destroyed: list[_Segment], end: int) -> list[tuple[int, int]]:
    """Replace an impossible ``last`` by the highest possible one."""
    return [(segment.id, end) for segment in destroyed if not 0 < segment.last <= end]


def _segments(target: sqlite3.Connection) -> Iterator[_Segment]:
    for id, last, crc, targets in target.execute("SELECT id, last, targets_crc, targets FROM segment ORDER BY id"):
        segment = _Segment(id, last)
        if intact(crc, targets):
            with suppress(Corrupt):
                first, _time, _expires, sets = unpack_segment_targets(targets)
                messages = sum(target_set.messages for target_set in sets)
                segment = _Segment(id, last, first, messages, any(target_set.targets for target_set in sets))
        yield segment


def _last_of_records(target: sqlite3.Connection, id: int) -> int:
    """Return the offset of a segment's last record; 0 if any record is damaged."""
    records = read_records(target, id).records
    if not records.startswith(PARTIAL):
        with suppress(Corrupt):
            last, _targets = targets_from(records, 0)
            return last
    return 0
