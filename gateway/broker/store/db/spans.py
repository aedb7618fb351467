"""Spans: the merged target list of consecutive segments, which start-up reads in place of their rows.

A segment is a row of the message log, and its target list counts its messages for each queue. Spans are derived data.
A trigger deletes a span with any of its segments, and a corrupt one is ignored.
"""

import json
import sqlite3
import struct
from bisect import bisect_left
from collections.abc import Iterable, Iterator
from contextlib import suppress
from typing import Final, NamedTuple
from zlib import crc32

from gateway.broker.core.log.gaps import META_KEY
from gateway.broker.core.model.record_format import (
    Corrupt,
    merge_segment_targets,
    unpack_segment_targets,
    unpack_state,
    unpack_target_sets,
)
from gateway.broker.store.db.connection import transaction
from gateway.broker.store.db.migrations import optional_column
from gateway.common.base.store_batch import Snapshot

_HEAD: Final = struct.Struct(">5Q")  # the five integer fields of a Span


class SegmentSpan(NamedTuple):
    id: int
    upto: int  # id of the span's last segment
    last: int  # last log offset in the span
    since: int  # time of the span's first segment
    stored: int  # bytes that the span's segments take on disk
    targets: bytes


class _Row(NamedTuple):
    id: int
    last: int
    targets: bytes
    size: int


def select_rows(connection: sqlite3.Connection) -> str:
    """Return the query for the log without its records.

    Its columns are the id, the last log offset, the CRC of the target list, that list, and the row's bytes on disk.
    """
    # SQLite has the length of a blob without reading it, but not that of text. The parity adds a sixteenth.
    padding = optional_column(connection, "segment", "padding")
    return (
        "SELECT id, last, targets_crc, CAST(targets AS BLOB), ifnull(length(targets), 0)"
        " + iif(typeof(records) = 'blob', length(records) * 17 / 16, 0)"
        f" + iif(typeof({padding}) = 'blob', length({padding}), 0) FROM segment"
    )


def write(connection: sqlite3.Connection, ranges: Iterable[tuple[int, int]]) -> None:
    """Store spans for the segments in these ranges of ids. Raises sqlite3.Error."""
    select = select_rows(connection)
    found = [span for first, upto in ranges for span in _merge(_intact_rows(connection, select, first, upto))]
    if not found:
        return
    with transaction(connection):
        for span in found:
            data = _HEAD.pack(span.id, span.upto, span.last, span.since, span.stored) + span.targets
            connection.execute("DELETE FROM span WHERE upto BETWEEN ? AND ?", (span.id, span.upto))
            connection.execute(
                "DELETE FROM span WHERE upto = (SELECT min(upto) FROM span WHERE upto > ?) AND first <= ?",
                (span.upto, span.upto),
            )
            connection.execute("INSERT INTO span VALUES (?, ?, ?, ?)", (span.upto, span.id, crc32(data), data))


def _intact_rows(connection: sqlite3.Connection, select: str, first: int, upto: int) -> Iterator[_Row]:
    """Yield the undamaged rows in the order of their ids.

    They are fetched as one text. Python gives up the GIL for each fetched column, so beside a busy event loop on a
    slow processor, single rows would hold up the next commit for seconds. JSON cannot hold a blob, so SQL leaves out
    the rows with a damaged number. Its array has no defined order.
    """
    (text,) = connection.execute(
        f"WITH log (id, last, crc, targets, size) AS ({select} WHERE id BETWEEN ? AND ?)"
        " SELECT json_group_array(json_array(id, last, crc, hex(targets), size)) FROM log"
        " WHERE typeof(last) = 'integer' AND last >= 0 AND typeof(crc) = 'integer'",
        (first, upto),
    ).fetchone()
    for id, last, targets_crc, targets_hex, size in sorted(json.loads(text)):
        targets = bytes.fromhex(targets_hex)
        if targets and crc32(targets) == targets_crc:
            yield _Row(id, last, targets, size)


def _merge(rows: Iterable[_Row]) -> Iterator[SegmentSpan]:
    runs: list[list[_Row]] = []  # rows with consecutive ids
    previous_id = None
    for row in rows:
        if previous_id != row.id - 1:
            runs.append([])
        runs[-1].append(row)
        previous_id = row.id
    for run in runs:
        ids, lasts, target_lists, sizes = zip(*run, strict=True)
        if len(ids) > 1:
            with suppress(Corrupt):
                _first, since, _expires, _sets = unpack_segment_targets(target_lists[0])
                yield SegmentSpan(
                    ids[0], ids[-1], max(lasts), since, sum(sizes), merge_segment_targets(list(target_lists))
                )


def usable(connection: sqlite3.Connection, snapshot: Snapshot) -> Iterator[SegmentSpan]:
    """Yield, in order, the spans of which each queue needs either all messages or none. Raises sqlite3.Error."""
    gaps = sorted(int(id) for id in _gap_rows(snapshot) if id.isdecimal())
    positions: dict[int, list[int]] = {}
    for sid, data in snapshot.cursors.items():
        with suppress(Corrupt):
            state = unpack_state(data)
            positions[sid] = sorted([state.cursor, *state.settled_ahead])
    every = sorted(offset for offsets in positions.values() for offset in offsets)
    after = 0
    for upto, crc, data in connection.execute("SELECT upto, crc, CAST(data AS BLOB) FROM span ORDER BY upto"):
        if not data or crc32(data) != crc:
            continue
        span = SegmentSpan._make((*_HEAD.unpack_from(data), data[_HEAD.size :]))
        if span.upto != upto or span.id <= after or _any_in(gaps, span.id, upto):
            continue
        first = int.from_bytes(span.targets[:8], "big")  # a target list begins with its first log offset
        if _any_in(every, first, span.last):
            sids = {target.sid for target_set in unpack_target_sets(span.targets) for target in target_set.targets}
            if any(_any_in(positions.get(sid, []), first, span.last) for sid in sids):
                continue
        after = upto
        yield span


def _gap_rows(snapshot: Snapshot) -> Iterator[str]:
    """Yield the ids of the unreadable rows that queues have skipped: the second field of each stored gap."""
    for line in str(snapshot.meta.get(META_KEY, "")).splitlines():
        yield from "".join(line.split(";")[1:2]).split()


def _any_in(ordered: list[int], low: int, high: int) -> bool:
    at = bisect_left(ordered, low)
    return at < len(ordered) and ordered[at] <= high
