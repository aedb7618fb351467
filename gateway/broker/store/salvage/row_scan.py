"""Copy the rows of a damaged database into a new one, around the pages that cannot be read.

``RowCopier`` checks and copies each row, and estimates the lost messages. ``_Walk`` finds the rows of one table: it
reads up to a bad page, leaps to a key at which reading works again, and reads backwards from there.

The database stores a "total" of its deliveries (messages, once per queue) in the rows that have padding, which are
those of the journaled format. The losses are that total less what is found; for older rows they are estimated from
the log offsets around each gap. ``source`` is the damaged database, and ``target`` the new one.
"""

import sqlite3
from collections.abc import Iterator
from contextlib import suppress
from itertools import pairwise
from typing import Final, NamedTuple, final
from zlib import crc32

from gateway.broker.core.model.record_format import Corrupt, unpack_target_sets
from gateway.broker.store.db.compression import is_compressed
from gateway.broker.store.db.connection import PAGE_BYTES
from gateway.broker.store.db.damage.read_errors import raise_if_unreadable
from gateway.broker.store.db.migrations import COMPRESSED, JOURNALED, KEY_MIN_READER, optional_column
from gateway.broker.store.db.records import intact, read_column, read_records
from gateway.broker.store.db.segment_row import NO_CRC, deliveries
from gateway.broker.store.db.sessions import IDENTITY, INSERT_SESSION, KEY_SALVAGED, READ_INDEX, SUBSCRIPTIONS
from gateway.broker.store.db.totals import (
    KEY_LOG_END,
    LOG_TOTAL,
    NOTE_LOST,
    OLDER_ROWS,
    ROWS_SID,
    SET_COUNTER,
    totals_valid,
)
from gateway.broker.store.salvage.last_offsets import correct_last_offsets

type Value = int | bytes
type Row = tuple[object, ...]
type Bound = tuple[str, Row]  # a condition and its parameters


class _Segment(NamedTuple):
    """A row of the table ``segment``, as it is inserted. The values are as they were found."""

    id: object
    last: object
    targets_crc: object
    records_crc: object
    targets: object
    records: bytes
    checksums: bytes | None
    padding: bytes | None = None  # only rows of the journaled format have it


@final
class Table:
    """One table: its columns and keys. Kinds: i integer, t text, b blob, v integer or text, c optional checksum."""

    def __init__(self, name: str, columns: str, kinds: str, keys: str, key_kinds: str) -> None:
        self.name = name
        self.columns = columns
        self.kinds = kinds
        self.keys = keys  # key columns, in b-tree order
        self.key_kinds = key_kinds


# without the records of the segments: those are fetched one by one, so that a bad one costs only itself
TABLES: Final = (
    Table("meta", "key, value", "tv", "rowid", "i"),
    Table("meta_copy", "key, value", "tv", "rowid", "i"),
    Table("session", "sid, client_id, kind, expiry_s, deadline, crc", "itiiic", "sid", "i"),
    Table("subscription", "sid, filter, options, identifier, crc", "itiic", "sid, filter", "it"),
    Table("cursor", "sid, crc, state", "iib", "sid", "i"),
    Table("counter", "sid, name, value", "iti", "sid, name", "it"),
    Table("will", "client_id, crc, data", "tib", "client_id", "t"),
    Table("bridge", "key, crc, data", "tib", "key", "t"),
    Table("delayed", "id, crc, data", "iib", "id", "i"),
    Table("retained", "topic, crc, data", "tib", "topic", "t"),
    Table("large", "key, crc, data, padding", "vibb", "rowid", "i"),
    Table("retained_log", "id, changes, crc, data, parity", "iiibb", "id", "i"),
    Table("dictionary", "id, crc, data, parity", "iibb", "id", "i"),
    Table("dictionary_copy", "id, crc, data, parity", "iibb", "id", "i"),
    Table("segment", "id, last, targets_crc, records_crc, targets", "iiiib", "id", "i"),
)


@final
class RowCopier:
    """Copies the readable rows, counts them and records the losses."""

    def __init__(self, target: sqlite3.Connection, log_frames: int = 0) -> None:
        self.log_frames = log_frames  # frames applied from a damaged log; if any, pages may be outdated
        self.gapped: set[str] = set()  # tables with unreachable pages
        self._target = target
        self._losses: list[str] = []
        self._lost_records = 0
        self._lost_rows = 0  # number of lost log rows; each held at least one message
        self._first_reached: int | None = None  # the lowest segment id that the walk found
        self._sessions_damaged = False
        self._format = 0  # the newest format seen in the rows, which the result must state
        self._deliveries = 0  # number of deliveries in the rows that the log's total covers
        self._older_rows = False  # true if there are rows that the total does not cover
        self._identities: list[Row] = []  # session identities, read from the sessions' index
        self._log_gaps: list[int] = []  # the segment id before each unreadable part, 0 at the start of the log
        self._retained_gaps: list[Value | None] = []
        self._padding = ""  # SQL for the padding column, which older databases lack
        self._before = {table.name: _count(target, table) for table in TABLES}

    def summary(self) -> str:
        """Format the row counts as "1 session, 3 subscription, ...", in the order of the tables."""
        recovered = [(_count(self._target, table) - self._before[table.name], table.name) for table in TABLES]
        return ", ".join(f"{count} {name}" for count, name in recovered if count) or "nothing"

    def losses(self) -> list[str]:
        """Describe each loss in one line."""
        if not self._lost_records:
            return self._losses
        return [*self._losses, f"messages of {self._lost_records} segment(s) were damaged and are lost"]

    def note(self, line: str) -> None:
        self._losses.append(line)

    def walk(self, source: sqlite3.Connection, table: Table) -> None:
        """Copy every reachable, valid row of a table."""
        walk = _Walk(source, table)
        if bad := self._copy(source, table, walk):
            self._losses.append(f"table {table.name}: {bad} row(s) were invalid and are lost")
        if walk.gaps:
            self._losses.append(f"table {table.name}: {len(walk.gaps)} unreadable part(s), rows may be missing")
            self.gapped.add(table.name)
        if table.name == "segment":
            self._lost_rows = bad
            self._first_reached = self._target.execute("SELECT min(id) FROM segment").fetchone()[0]
            self._log_gaps = [key if isinstance(key, int) else 0 for key in walk.gaps]
        if table.name == "retained_log":
            self._retained_gaps = walk.gaps
        if table.name in ("session", "subscription") and (bad or walk.gaps):
            self._sessions_damaged = True
            try:
                self._identities = source.execute(READ_INDEX).fetchall()
            except sqlite3.Error as error:
                raise_if_unreadable(error)

    def record_losses(self) -> None:
        """Count the lost messages in the new database, and store the data that start-up needs to recover sessions."""
        run = self._target.execute
        run("INSERT OR IGNORE INTO meta SELECT key, value FROM meta_copy")
        run("INSERT OR IGNORE INTO dictionary SELECT * FROM dictionary_copy")
        if self._format >= JOURNALED:
            run("INSERT OR IGNORE INTO dictionary_copy SELECT * FROM dictionary")
        if self._format:
            run("UPDATE meta SET value = ? WHERE key = ?", (self._format, KEY_MIN_READER))
        if self._sessions_damaged:
            self._target.execute("INSERT OR REPLACE INTO meta (key, value) VALUES (?, 1)", (KEY_SALVAGED,))
        for row in self._identities:
            if identity := _checked(row, "iti"):
                self._target.execute(INSERT_SESSION, (*identity, 0, 0, NO_CRC))
        correct_last_offsets(self._target, self._stamped_end())
        if lost := self._lost_from_log() + self._lost_retained():
            run(NOTE_LOST, (lost,))
            self.note(f"about {lost} message(s) in destroyed rows are counted as damaged")

    def _lost_from_log(self) -> int:
        """Count the lost log messages using the stored message total, and estimate the losses that this total does not
        cover.
        """
        totals = dict(self._target.execute("SELECT name, value FROM counter WHERE sid = ?", (ROWS_SID,)))
        missing: int = max(0, totals.get(LOG_TOTAL, 0) - self._deliveries)
        if self._format >= JOURNALED:
            self._target.execute(SET_COUNTER, (ROWS_SID, LOG_TOTAL, self._deliveries))
        if totals.get(OLDER_ROWS) == 0 and not self._older_rows:
            return missing
        return max(missing, self._lost_rows + sum(map(self._lost_after, {*self._log_gaps, *self._recent_gaps()})))

    def _recent_gaps(self) -> list[int]:
        """Return the segment id before each gap in the recent ids, or at the end. The missing segments may have been in
        the damaged write-ahead log.
        """
        rows = self._target.execute("SELECT id FROM segment ORDER BY id DESC LIMIT ?", (self.log_frames,)).fetchall()
        if len(rows) < self.log_frames:
            rows.append((0,))
        gaps = [before for (after,), (before,) in pairwise(rows) if after != before + 1]
        newest = self._target.execute("SELECT id, last FROM segment ORDER BY id DESC LIMIT 1").fetchone()
        if self.log_frames and newest:
            newest_id, last_offset = newest
            if last_offset < self._stamped_end():
                gaps.append(newest_id)
        return gaps

    def _stamped_end(self) -> int:
        """Return the log's end as the table ``meta`` records it; 0 if that cannot be trusted."""
        meta = dict(self._target.execute("SELECT key, value FROM meta"))
        stamped = meta.get(KEY_LOG_END)
        return stamped if isinstance(stamped, int) and totals_valid(meta) else 0

    def _lost_retained(self) -> int:
        """Estimate the updates missing from the retained log, whose rows are numbered from 1."""
        [(rows, last, changes, size)] = self._target.execute(
            "SELECT count(*), max(id), avg(changes), avg(length(data) + length(parity)) FROM retained_log"
        )
        if not rows:  # only format 4 has rows there, and only after a crash
            crashed = self._target.execute("SELECT 1 FROM meta WHERE key = 'broker.running' AND value = 1").fetchall()
            return int(bool(self._retained_gaps and crashed and self._format == COMPRESSED))
        missing = last - rows
        if last in self._retained_gaps:  # nothing follows the unreadable page
            missing += max(1, PAGE_BYTES // size)
        return round(float(missing * changes))

    def _lost_after(self, id: int) -> int:
        """Estimate the messages missing after this segment from the log offsets on both sides of the gap."""
        run = self._target.execute
        after = run(
            "SELECT id, last, targets, targets_crc FROM segment WHERE id > ? ORDER BY id LIMIT 1", (id,)
        ).fetchone()
        next_id, next_last, targets, targets_crc = after or (0, 0, b"", None)
        if after is None:
            end = self._stamped_end()
        elif next_id == id + 1 or (id == 0 and next_id != self._first_reached):
            return 0  # only an inner page was destroyed, and its leaves were found
        else:
            next_first = int.from_bytes(targets[:8], "big")  # a target list begins with its first log offset
            end = min(next_first, next_last) - 1
        if before := run("SELECT last FROM segment WHERE id = ?", (id,)).fetchone():
            return max(1, end - int(before[0]))
        cursors = {sid: int.from_bytes(state[:8], "big") for sid, state in run("SELECT sid, state FROM cursor")}
        if after is not None and intact(targets_crc, targets):
            with suppress(Corrupt):  # the queues that begin behind the gap show where the log began
                sids = {target.sid for target_set in unpack_target_sets(targets) for target in target_set.targets}
                cursors = {sid: cursors[sid] for sid in sids & cursors.keys()} or cursors
        return end - max((cursor for cursor in cursors.values() if cursor < end), default=end)

    def add_leaf(self, source: sqlite3.Connection, table: Table) -> None:
        """Copy the rows of a leaf page that the scan could not reach."""
        self._copy(source, table, _Walk(source, table))

    def _copy(self, source: sqlite3.Connection, table: Table, walk: _Walk) -> int:
        """Copy rows, and return the number of invalid ones."""
        with_records = table.name == "segment"
        columns = f"{table.columns}, records, checksums, padding" if with_records else table.columns
        # keep an existing row: the scan and a leaf may both find it
        insert = f"INSERT OR IGNORE INTO {table.name} ({columns}) VALUES ({', '.join('?' * (columns.count(',') + 1))})"
        bad = 0
        for row in walk.rows():
            good = _checked(row, table.kinds)
            if good is None:
                bad += 1
                continue
            if with_records:
                if self._target.execute("SELECT 1 FROM segment WHERE id = ?", good[:1]).fetchone() is not None:
                    continue
                try:
                    segment, whole = _with_records(source, good)
                    segment = segment._replace(padding=self._padding_of(source, segment.id))
                except sqlite3.Error as error:  # a search does not reach it, but the scan of the leaves will
                    raise_if_unreadable(error)
                    self.gapped.add(table.name)
                    continue
                self._lost_records += not whole
                self._add_to_total(segment)
                good = segment
            self._format = max(self._format, _format_of(table, good))
            self._target.execute(insert, good)
        return bad

    def _padding_of(self, source: sqlite3.Connection, id: object) -> bytes | None:
        self._padding = self._padding or optional_column(source, "segment", "padding")
        select = f"SELECT length({self._padding}) FROM segment WHERE id = ? AND typeof({self._padding}) = 'blob'"
        return next((bytes(min(length, 2 * PAGE_BYTES)) for (length,) in source.execute(select, (id,))), None)

    def _add_to_total(self, segment: _Segment) -> None:
        if segment.padding is None:
            self._older_rows = True
        elif isinstance(segment.targets, bytes) and intact(segment.targets_crc, segment.targets):
            self._deliveries += deliveries(segment.targets)


def _format_of(table: Table, row: Row) -> int:
    """Return the ``min_reader`` version that this row's format implies; 0 if it fits every format."""
    if isinstance(row, _Segment):
        if row.padding is not None:
            return JOURNALED
        return COMPRESSED if is_compressed(row.records) else 0
    if table.name == "large" or row == (KEY_MIN_READER, JOURNALED):
        return JOURNALED
    if table.name in ("retained_log", "dictionary") or row == (KEY_MIN_READER, COMPRESSED):
        return COMPRESSED
    return 0


def _count(connection: sqlite3.Connection, table: Table) -> int:
    internal = (
        f" WHERE sid != {ROWS_SID} AND name NOT IN ('{IDENTITY}', '{SUBSCRIPTIONS}')" if table.name == "counter" else ""
    )
    count: int = connection.execute(f"SELECT count(*) FROM {table.name}{internal}").fetchone()[0]
    return count


def _checked(row: Row, kinds: str) -> Row | None:
    """Return the row with its text decoded, or None if a value does not match its column's kind."""
    values: list[object] = []
    for value, kind in zip(row, kinds, strict=True):
        if kind == "c" or (isinstance(value, int) and kind in "iv"):
            values.append(value)
        elif isinstance(value, bytes) and kind == "b":
            values.append(value)
        elif isinstance(value, bytes) and kind in "tv" and b"\x00" not in value:  # half a page of NUL; MQTT allows none
            try:
                values.append(value.decode())
            except UnicodeDecodeError:
                return None
        else:
            return None
    return tuple(values)


def _with_records(source: sqlite3.Connection, row: Row) -> tuple[_Segment, bool]:
    """Read the records of a segment. Also return whether they are whole."""
    segment_id, last, targets_crc, records_crc, targets = row
    assert isinstance(segment_id, int)
    stored = read_records(source, segment_id, decompress=False)
    checksums = read_column(source, segment_id, "checksums") or None
    if stored.corrupt is None and intact(records_crc, stored.records):
        return _Segment(segment_id, last, targets_crc, records_crc, targets, stored.records, checksums), True
    if is_compressed(stored.records):  # the parity has repaired the records
        return _Segment(segment_id, last, targets_crc, crc32(stored.records), targets, stored.records, checksums), True
    # The targets stay, so that each session's loss is counted on reading. So do the bytes, if any record is intact.
    raw = stored.corrupt if stored.records and stored.corrupt else b""
    return _Segment(segment_id, last, targets_crc, NO_CRC, targets, raw, checksums), False


@final
class _Walk:
    """Scans a table in key order, skips unreadable ranges, and then scans backwards into them."""

    def __init__(self, source: sqlite3.Connection, table: Table) -> None:
        self.gaps: list[Value | None] = []  # for each gap, the first key column of the row before it
        self._source = source
        self._table = table
        columns = table.columns
        if table.kinds.endswith("c"):
            try:
                columns = columns.removesuffix("crc") + optional_column(source, table.name)
            except sqlite3.Error as error:  # the scan will hit and handle the same error
                raise_if_unreadable(error)
        self._columns = f"{table.keys}, {columns} FROM {table.name}"
        self._keys = table.keys.split(", ")
        # handle text as bytes: damaged text may not be UTF-8
        self._slots = ["CAST(? AS TEXT)" if kind == "t" else "?" for kind in table.key_kinds]
        self._broken = False

    def rows(self) -> Iterator[Row]:
        lower: Bound | None = None
        last: Value | None = None  # first key column of the last row that was read
        while True:
            for keys, row in self._run(lower, None, "ASC"):
                lower = self._beyond(">", keys)
                last = keys[0] if isinstance(keys[0], int | bytes) else None
                yield row
            if not self._broken:
                return
            self.gaps.append(last)
            landing = self._landing(last)
            upper = None if landing is None else self._first("<", landing)
            for _, row in self._run(lower, upper, "DESC"):
                yield row
            if landing is None:
                return
            lower = self._first(">=", landing)
            last = landing

    def _run(self, lower: Bound | None, upper: Bound | None, order: str) -> Iterator[tuple[Row, Row]]:
        """Yield (keys, row) between two bounds, until the end or the first error (``_broken``)."""
        limit, found = "", True
        self._broken = False
        while found:
            found = False
            try:
                for row in self._select(lower, upper, order, limit):
                    keys = row[: len(self._keys)]
                    self._check_order(keys, lower, upper)
                    if order == "ASC":
                        lower = self._beyond(">", keys)
                    else:
                        upper = self._beyond("<", keys)
                    found = bool(limit)
                    yield keys, row[len(keys) :]
            except sqlite3.Error as error:
                raise_if_unreadable(error)
                self._broken = bool(limit)
                # the driver reads one row ahead and drops the one before an error: fetch that one alone
                limit, found = " LIMIT 1", not limit

    def _check_order(self, keys: Row, lower: Bound | None, upper: Bound | None) -> None:
        """Reject out-of-range rows from a torn page, which would make the scan loop forever."""
        for bound, wanted in ((lower, 1), (upper, -1)):
            if bound is None:
                continue
            sql, values = bound
            if _compare(keys, values) != wanted and not (">=" in sql and _compare(keys, values) == 0):
                raise sqlite3.DatabaseError("rows out of order")

    def _select(self, lower: Bound | None, upper: Bound | None, order: str, limit: str) -> sqlite3.Cursor:
        bounds = [bound for bound in (lower, upper) if bound is not None]
        where = f"WHERE {' AND '.join(sql for sql, _ in bounds)}" if bounds else ""
        ordered = ", ".join(f"{key} {order}" for key in self._keys)
        return self._source.execute(
            f"SELECT {self._columns} {where} ORDER BY {ordered}{limit}",
            [value for _, values in bounds for value in values],
        )

    def _beyond(self, comparison: str, keys: Row) -> Bound:
        return f"({self._table.keys}) {comparison} ({', '.join(self._slots)})", keys

    def _first(self, comparison: str, value: Value) -> Bound:
        return f"{self._keys[0]} {comparison} {self._slots[0]}", (value,)

    def _landing(self, last: Value | None) -> Value | None:
        """Find a value of the first key column at which rows are readable again, or None."""
        for value in _leaps(last, self._table.key_kinds[0]):
            try:
                bound = self._first(">=", value)
                row = self._select(bound, None, "ASC", " LIMIT 1").fetchone()
                if row is None:
                    return None
                self._check_order(row[: len(self._keys)], bound, None)
                return value
            except sqlite3.Error as error:
                raise_if_unreadable(error)
                continue
        return None


def _compare(keys: Row, values: Row) -> int | None:
    """Return -1, 0 or 1 if the keys sort before, equal to or after the values; None if they cannot be compared."""
    for key, value in zip(keys, values, strict=False):
        ints = isinstance(key, int) and isinstance(value, int)
        if not ints and not (isinstance(key, bytes) and isinstance(value, bytes)):
            return None
        if key != value:
            return 1 if key > value else -1  # type: ignore[operator]
    return 0


def _leaps(last: Value | None, kind: str) -> Iterator[Value]:
    """Yield key values above ``last``, at growing distances from it."""
    if kind == "i":
        start = last if isinstance(last, int) else 0
        for power in range(62):
            if start + (1 << power) < 1 << 63:
                yield start + (1 << power)
        return
    text = last if isinstance(last, bytes) else b""
    for length in range(len(text) - 1, -1, -1):
        if text[length] < 0xFF:
            yield text[:length] + bytes((text[length] + 1,))
    for first in range((text or b"\0")[0] + 1, 0x100):
        yield bytes((first,))
