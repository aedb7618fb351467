"""Write points as rows of PostgreSQL, in whichever layout the database has. Each write is one transaction."""

import contextlib
import time
from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Final, NamedTuple, final

import psycopg
from psycopg.sql import SQL

from gateway.common.base.line_protocol import GOOD_QUALITY, METRIC_TAG, NUMBER, TOPIC_TAG
from gateway.common.errors import reraised
from gateway.common.settings.groups.output import OutputRow
from gateway.common.status import failures
from gateway.common.status.facts import Complete
from gateway.common.system.confirmation import see_witness
from gateway.connectors.outputs.database import (
    LOCKED,
    Database,
    FactBatch,
    Found,
    Mark,
    Receipt,
    RefusedValuesError,
    Source,
    UnavailableError,
    printable_reason,
)
from gateway.connectors.outputs.new_sources import NewSources
from gateway.connectors.outputs.points import time_of
from gateway.connectors.outputs.postgresql import schema
from gateway.connectors.outputs.postgresql.cells import SetRow
from gateway.connectors.outputs.postgresql.connection import SHORT_LOCK_WAIT, Session, Statement
from gateway.connectors.outputs.postgresql.fact_schema import upgrade_facts
from gateway.connectors.outputs.postgresql.facts import FactTables
from gateway.connectors.outputs.postgresql.names import Names
from gateway.connectors.outputs.postgresql.rows import DAY_MS, Rows
from gateway.connectors.outputs.postgresql.sets import IS_SORTED, Sets
from gateway.connectors.outputs.postgresql.statements import ABOUT_VALUES, LOCK_NOT_AVAILABLE, TYPES, Statements
from gateway.connectors.outputs.postgresql.tag_book import TagBook

LAYOUT_S: Final = 5.0  # for which a write relies on the layout that was last seen
PLAIN_ROWS_MIN: Final = 1000  # a batch of so many first tries a plain INSERT, which is much faster
PLAIN_PAUSE_S: Final = 300.0  # after that has met a stored row
ONE_BY_ONE_S: Final = 10.0  # after a refusal, so that the next ones stay out of the server's log
SORTINGS_MAX: Final = 3  # of one batch, while other writers change the sets
_STORED: Final = [(True,)]
TOO_OLD: Final = "values beyond retention: check the device's clock, and the destination's retention"
_INTERRUPTED: Final = ("08", "53", "57")  # classes of SQLSTATE: connection, resources, shutdown or timeout
_CANNOT_DELETE: Final = (*ABOUT_VALUES, "0A", "42", "55000")  # also a missing right, and a table that allows none
_EPOCH: Final = datetime.fromtimestamp(0, UTC)
_TRIAL_POINT: Final = f"{TOPIC_TAG}forebay{METRIC_TAG}trial {NUMBER}=0,{GOOD_QUALITY} 0\n".encode()
# The index of times looks cheap to the planner for rows that are newer than its statistics.
_BY_KEY: Final[Statement] = ("SELECT set_config('enable_bitmapscan', 'off', true)", None)
_CATALOGUE: Final = """\
WITH RECURSIVE tables (id) AS ( -- with their partitions, or the chunks of a hypertable
    SELECT unnest(ARRAY[to_regclass(%(values)s), to_regclass(%(data)s), to_regclass(%(tags)s),
        to_regclass(%(sets)s), to_regclass(%(days)s)])::oid
    UNION SELECT inhrelid FROM pg_inherits JOIN tables ON inhparent = id)
SELECT named.oid IS NOT NULL, data.oid IS NOT NULL AND named.relkind = 'v', data.oid IS NOT NULL,
    concat_ws(' ', named.oid, named.relfilenode, data.oid, data.relfilenode,
        pg_relation_filenode(to_regclass(%(other)s))),
    has_table_privilege(progress, 'SELECT') AND has_table_privilege(progress, 'INSERT')
        AND has_table_privilege(progress, 'UPDATE'),
    has_schema_privilege(named.relnamespace, 'CREATE'),
    CASE WHEN current_setting('fsync') = 'off' THEN 'fsync is off'
         ELSE (SELECT coalesce('the table ' || min(relname::text) || ' is unlogged', '') FROM pg_class
             WHERE oid = ANY (ARRAY(SELECT id FROM tables)) AND relpersistence = 'u') END,
    current_setting('timescaledb.restoring', true) = 'on' OR named.oid IS NULL AND EXISTS (
        SELECT FROM pg_stat_activity WHERE datname = current_database() AND application_name = 'pg_restore'),
    current_schema() IS NULL AND EXISTS (SELECT FROM pg_class WHERE relname = %(table)s),
    extract(epoch FROM now())::bigint, extract(epoch FROM pg_postmaster_start_time())::text,
    EXISTS (SELECT FROM pg_attribute WHERE attrelid = to_regclass(%(tags)s) AND attname = 'set_id'),
    has_table_privilege(coalesce(data.oid, named.oid), 'DELETE')
        AND has_table_privilege(to_regclass(%(sets)s), 'DELETE') IS NOT false
FROM to_regclass(%(progress)s) AS progress
    LEFT JOIN pg_class AS named ON named.oid = to_regclass(%(values)s)
    LEFT JOIN pg_class AS data ON data.oid = to_regclass(%(data)s)"""


class _Catalogue(NamedTuple):
    has_table: bool  # or the view of its name
    is_partitioned: bool
    has_narrow_rows: bool
    identity: str
    may_use_progress: bool | None  # None = that table is missing
    may_create: bool
    unsafe_reason: str
    is_restoring: bool
    is_hidden: bool  # the search path silently skips a schema that the user may not use
    now_s: int
    server_start: str
    has_sets: bool = False
    may_delete: bool | None = None  # None = there is no table


class _OutdatedSetsError(Exception):
    """The stored tags have other sets than the points were sorted for."""


def _moment(utc_ms: int) -> datetime:
    return _EPOCH + timedelta(milliseconds=utc_ms)


def _receipt_parameters(receipt: Receipt) -> dict[str, object]:
    return {"writer": receipt.writer, "slot": receipt.slot, "number": receipt.number}


def _is_about_values(error: psycopg.Error) -> bool:
    return (error.sqlstate or "").startswith(ABOUT_VALUES)


@final
class PostgreSql:
    """The ``Database`` for PostgreSQL. ``gateway`` is the name in each row's key."""

    def __init__(self, row: OutputRow, gateway: str, book: TagBook | None = None, data_dir: Path | None = None) -> None:
        self._row, self._gateway, self._data_dir = row, gateway, data_dir
        self._session, self._names = Session(row), Names(row.table)
        self._statements = Statements(self._names, row.partitioned)
        self._facts = FactTables(self._session, self._names, gateway, self._advice())
        self._new_sources = NewSources()
        self._book = book or TagBook()
        self._sets = Sets(self._session, self._names, gateway, self._book, self._new_sources)
        self._identity = ""
        self._inspected_server = ""  # its start time
        self._tells_timeline = True
        self._layout_until = self._plain_from = self._one_by_one_until = 0.0
        self._rows_by_month: dict[datetime, int] = {}  # that this connection has written
        self._expired_before_ns = 0  # by the server's clock; 0 = no retention applies

    def close(self) -> None:
        self._session.close()

    @contextlib.contextmanager
    def _connected(self) -> Iterator[None]:
        try:
            with self._session.connected():
                yield
        except UnavailableError:
            self._session.close()  # a change of the database's settings, as after a restore, reaches only new sessions
            self._layout_until = 0
            self._book.forget()
            self._tells_timeline = True  # the next server may
            raise

    # The tables

    def check(self) -> None:
        """Tables that this creates are rolled back."""
        with self._connected(), self._session.transaction(is_trial=True):
            if not self._read_catalogue().has_table:
                self._create()
            self._write_nothing()
        self._layout_until = 0

    def check_reading(self) -> str:
        with self._connected():
            found = self._read_catalogue()
        may_keep_mark = found.may_use_progress or (found.may_use_progress is None and found.may_create)
        return "" if may_keep_mark or not found.has_table else self._why_no_mark()

    def _why_no_mark(self) -> str:
        return f"the user may not use {self._names.progress}; {self._advice()}"

    def create(self) -> None:
        with self._connected(), self._session.transaction():
            self._create()

    def _read_catalogue(self) -> _Catalogue:
        found = _Catalogue(*self._session.run((_CATALOGUE, vars(self._names) | {"table": self._row.table}))[0])
        see_witness(self._data_dir, 1000 * found.now_s)
        if found.is_restoring:
            raise UnavailableError("the database is being restored", failures.RESTORING)
        if found.is_hidden and not found.has_table:
            raise UnavailableError(
                f"the user cannot see the table {self._row.table}: check its search_path, and its USAGE of the schema",
                failures.LACKS_RIGHT,
            )
        if found.identity != self._identity:
            if self._identity:
                self._book.forget()
            self._identity, self._rows_by_month = found.identity, {}
        has_retention = self._row.retention and found.is_partitioned
        self._expired_before_ns = (found.now_s - self._row.retention) * 10**9 if has_retention else 0
        self._statements = Statements(
            self._names, bool(found.is_partitioned), bool(found.is_partitioned and found.has_sets)
        )
        self._layout_until = time.monotonic() + LAYOUT_S if found.has_table else 0
        return found

    def _lock_creation(self) -> None:
        """Other gateways may be creating the tables too."""
        self._session.run(t"SELECT pg_advisory_xact_lock(hashtext({self._names.values}))")

    def _create(self) -> None:
        """Call it in a transaction."""
        self._lock_creation()
        found = self._read_catalogue()
        if found.has_table:
            return
        try:
            if self._row.partitioned or found.has_narrow_rows:
                self._session.run_script(schema.create_partitioned(self._names))
            else:
                self._session.run_script(schema.create_table(self._row.table))
        except psycopg.errors.InsufficientPrivilege as error:
            raise UnavailableError(
                f"the table {self._row.table} is missing, and cannot be created: {self._session.reason_of(error)}; "
                + self._advice(),
                failures.LACKS_RIGHT,
            ) from None
        self._read_catalogue()

    def _advice(self) -> str:
        return f"forebay output show {self._row.name} --sql prints the SQL for an administrator"

    def _write_nothing(self) -> None:
        """That needs the same rights and keys. A restore adds the keys after the rows, so the output waits for it."""
        rows = Rows([], self._gateway)
        try:
            sets = [self._sets.write_of([])] if self._statements.has_sets else []
            self._session.run(*self._tags_of(rows), self._write_of(rows, None), *sets)
        except psycopg.errors.InvalidColumnReference as error:
            reason = self._session.reason_of(error)
            raise UnavailableError(
                f"the table lacks its key, as during a restore: {reason}", failures.RESTORING
            ) from None

    def maintain(self) -> str:
        """Create next month's partition in good time, drop the old ones, and bring an old view up to date."""
        names, keep = self._names, self._row.retention
        months = f"SELECT {names.add_month}(now()), {names.add_month}(now() + interval '7 days')"
        chores: dict[str, Statement] = {}
        failures = []
        if self._statements.is_partitioned:
            chores["create a partition"] = (months, None)
            chores["make its view writable"] = (schema.upgrade_view(names), None)
            if keep:
                chores["delete old rows"] = t"SELECT {SQL(names.expire):q}({timedelta(seconds=keep)})"
        elif keep:
            move = f"forebay output show {self._row.name} --move-sql"
            failures.append(f"its retention needs the partitioned layout: see {move}")
        chores["update its gaps and their function"] = (upgrade_facts(names), None)
        for what, statement in chores.items():
            try:
                with self._connected():
                    self._session.run(SHORT_LOCK_WAIT, statement)
            except UnavailableError as error:
                failures.append(f"it cannot {what}: {error}")
        return "; ".join(failures)

    def _add_months(self, rows_by_day: Counter[int]) -> None:
        """The last year by the server's clock gets partitions. Other months share one, until they have many rows.

        The shared one must stay small, since each new partition searches it while all rows are locked.
        """
        if not (months := self._count_months(rows_by_day)):
            return
        counts = [self._rows_by_month[month] for month in months]
        statement = t"""\
SELECT {SQL(self._names.add_month):q}(month)
FROM unnest({months}::timestamptz[], {counts}::bigint[]) AS given (month, written)
WHERE month BETWEEN now() - interval '13 months' AND now() + interval '7 days' OR written >= {schema.CROWDED_ROWS:l}
    AND (SELECT count(*) FROM pg_inherits WHERE inhparent = {self._names.data}::regclass) < {schema.PARTITIONS_MAX:l}"""
        try:
            self._session.run(SHORT_LOCK_WAIT, statement)
        except psycopg.Error as error:
            if not error.sqlstate:  # otherwise the shared partition takes the rows
                raise

    def _count_months(self, rows_by_day: Counter[int]) -> list[datetime]:
        """Return the months to ask a partition for: new ones, and crowded ones each time that their rows double."""
        due = set()
        for day, count in rows_by_day.items():
            month = _moment(day * DAY_MS).replace(day=1)
            before = self._rows_by_month.get(month, 0)
            after = self._rows_by_month[month] = before + count
            if not before or (after >= schema.CROWDED_ROWS and after.bit_length() > before.bit_length()):
                due.add(month)
        return sorted(due)

    # Rows

    def write(self, points: Sequence[bytes], receipt: Receipt | None = None, is_resent: bool = False) -> None:
        with self._connected():
            if time.monotonic() >= self._layout_until:
                self._read_catalogue()
            self._refuse_expired(points)
            for _ in range(SORTINGS_MAX):
                with contextlib.suppress(_OutdatedSetsError):
                    reasons = self._write_sorted(list(points), receipt, is_resent)
                    break
            else:
                raise UnavailableError(f"the table {self._names.tags} does not keep new tags")
        if reasons:
            self._one_by_one_until = time.monotonic() + ONE_BY_ONE_S
            locked = [index for index, reason in reasons.items() if reason == LOCK_NOT_AVAILABLE]
            named = {index: printable_reason(reason, self._row) for index, reason in reasons.items()}
            named |= dict.fromkeys(locked, LOCKED)
            raise RefusedValuesError(
                next(iter(named.values())) or "refused", named=named, locked=locked, has_stored_others=True
            )

    def _write_sorted(self, points: list[bytes], receipt: Receipt | None, is_resent: bool) -> dict[int, str]:
        """Return the reasons for the refused points, by their indexes."""
        found = self._sets.sort(points, self._statements) if self._statements.has_sets else None
        set_rows, wanted = (found.rows, found.narrow) if found else ([], list(range(len(points))))
        rows = self._rows_of(points, wanted)
        if is_resent and wanted:
            differing = self._to_resend(rows)
            rows.keep(differing)
            wanted = [wanted[index] for index in differing]
        if self._statements.is_partitioned:
            self._add_months(rows.count_by_day() + self._sets.cover(set_rows, is_resent))
        count = len(wanted) + (len(points) - len(found.narrow) if found else 0)
        if not count or time.monotonic() >= self._one_by_one_until:
            try:
                self._write_together(rows, set_rows, receipt, count >= PLAIN_ROWS_MIN and not (is_resent and set_rows))
                return {}
            except psycopg.Error as error:
                is_locked = isinstance(error, psycopg.errors.LockNotAvailable)
                if not is_locked and not (count and _is_about_values(error)):
                    raise
        if found and set_rows:  # the values of a refused row go as narrow rows, which the server moves into their cells
            failed = self._sets.write_each(set_rows)
            wanted = sorted(wanted + [index for index, row in enumerate(found.row_of) if row in failed])
        reasons = self._write_one_by_one(self._rows_of(points, wanted), receipt)
        refused = {index: reason for index, reason in zip(wanted, reasons, strict=True) if reason is not None}
        if not refused and count >= PLAIN_ROWS_MIN:
            self._one_by_one_until = 0
        return refused

    def _rows_of(self, points: list[bytes], indexes: list[int]) -> Rows:
        with reraised(ValueError, as_=RefusedValuesError):
            return Rows(points if len(indexes) == len(points) else [points[index] for index in indexes], self._gateway)

    def _to_resend(self, rows: Rows) -> list[int]:
        """Leave out the equal rows, which even an upsert would lock or decompress."""
        try:
            equal = set(self._session.run(_BY_KEY, self._find_of(rows, must_be_equal=True))[0][0])
        except psycopg.Error as error:
            if not _is_about_values(error):
                raise
            equal = set()
        return [index for index in rows.last_of_each_key() if index not in equal]

    def _refuse_expired(self, points: Sequence[bytes]) -> None:
        """The retention would delete them within the hour, and nobody would be told."""
        if not self._expired_before_ns:
            return
        expired = {at: TOO_OLD for at, point in enumerate(points) if 0 < time_of(point) < self._expired_before_ns}
        if expired:
            raise RefusedValuesError(TOO_OLD, is_too_old=True, named=expired)

    def _write_together(self, rows: Rows, set_rows: list[SetRow], receipt: Receipt | None, is_likely_new: bool) -> None:
        if is_likely_new and time.monotonic() >= self._plain_from:
            try:
                self._run_with_tags(rows, set_rows, receipt, may_exist=False)
                return
            except psycopg.errors.UniqueViolation:
                self._plain_from = time.monotonic() + PLAIN_PAUSE_S
        if len(distinct := rows.last_of_each_key()) < len(rows):  # a statement may not change a row twice
            rows.keep(distinct)
        self._run_with_tags(rows, set_rows, receipt, may_exist=True)

    def _run_with_tags(self, rows: Rows, set_rows: list[SetRow], receipt: Receipt | None, may_exist: bool) -> None:
        """Send the tags only if one is missing. The server decides that, so a restore outdates no cache.

        An empty upsert precedes a plain INSERT. It fails while the key is missing, when the INSERT would double rows.
        """
        narrow: list[Statement] = [IS_SORTED] if self._statements.has_sets and rows else []
        if rows or not set_rows:
            narrow += [] if may_exist else [self._write_of(Rows([], self._gateway), None)]
            narrow.append(self._write_of(rows, receipt, may_exist))
        elif receipt is not None:
            narrow.append((self._statements.receipt() + " RETURNING true", _receipt_parameters(receipt)))
        sets = [self._sets.needs_key()] if set_rows and not may_exist else []
        sets += [self._sets.write_of(set_rows, may_exist)] if set_rows else []
        results = self._session.run_each(SHORT_LOCK_WAIT, *sets, *narrow)
        if sets and results[len(sets)] != _STORED:
            self._book.forget()
            raise _OutdatedSetsError
        if results[-1] != _STORED or not self._statements.is_partitioned:
            self._new_sources.note(rows.series())
        if results[-1] != _STORED and self._session.run(*self._tags_of(rows), SHORT_LOCK_WAIT, *narrow) != _STORED:
            if self._statements.has_sets:
                self._sets.look_up(rows.series())
            raise _OutdatedSetsError

    def _write_one_by_one(self, rows: Rows, receipt: Receipt | None) -> list[str | None]:
        """Return why each row was refused, or None."""
        self._new_sources.note(rows.series())
        given = "SELECT set_config('forebay.rows', %s, true) IS NULL"
        [(reasons,)] = self._session.run(
            (given, [rows.each_encoded(TYPES)]),
            self._write_of(Rows([], self._gateway), receipt),  # first, to wait for a lock on the whole table
            (self._statements.write_each(), None),
            ("SELECT current_setting('forebay.reasons')::text[]", None),
        )
        return list(reasons)

    def delete(self, points: Sequence[bytes]) -> None:
        with self._connected():
            if time.monotonic() >= self._layout_until:
                self._read_catalogue()
            parameters = self._parameters_with_period(Rows(points, self._gateway))
            try:
                self._session.run(_BY_KEY, *((statement, parameters) for statement in self._statements.delete()))
            except psycopg.Error as error:
                if not (error.sqlstate or "").startswith(_CANNOT_DELETE):
                    raise
                raise RefusedValuesError(self._session.reason_of(error)) from None
            finally:
                self._book.forget_periods()

    def accepts_others(self, stored_point: bytes) -> bool:
        """Try it with the present time, since today's partition may be what is missing."""
        point = b"%b %d\n" % ((stored_point or _TRIAL_POINT).rpartition(b" ")[0], time.time_ns())
        with self._connected(), self._session.transaction(is_trial=True):
            self._read_catalogue()
            return self._write_one_by_one(Rows([point], self._gateway), None) == [None]

    def has_row(self, point: bytes) -> bool:
        with self._connected():
            try:
                rows = Rows([point], self._gateway)
                if time.monotonic() >= self._layout_until:
                    self._read_catalogue()
                # In this order, a row that is being moved into its cell is found.
                if self._session.run(SHORT_LOCK_WAIT, _BY_KEY, self._find_of(rows, must_be_equal=False))[0][0]:
                    return True
                cell = self._sets.cell_of(rows, _moment(min(rows.times_ms())))
                return self._statements.has_sets and bool(self._session.run(SHORT_LOCK_WAIT, _BY_KEY, cell))
            except psycopg.errors.LockNotAvailable:  # maintenance of its partition must not stop the output
                return True

    def _parameters(self, rows: Rows) -> dict[str, object]:
        return {"count": len(rows), **rows.arrays(self._statements.columns)}

    def _write_of(self, rows: Rows, receipt: Receipt | None, may_exist: bool = True) -> Statement:
        parameters = self._parameters(rows)
        if receipt is not None:
            parameters |= _receipt_parameters(receipt)
        return self._statements.write(receipt is not None, may_exist), parameters

    def _tags_of(self, rows: Rows) -> list[Statement]:
        if not self._statements.is_partitioned:
            return []
        return [(self._statements.add_tags(), rows.tag_arrays())]

    def _parameters_with_period(self, rows: Rows) -> dict[str, object]:
        times = rows.times_ms()
        return self._parameters(rows) | {"first": _moment(min(times)), "last": _moment(max(times))}

    def _find_of(self, rows: Rows, must_be_equal: bool) -> Statement:
        return self._statements.find(must_be_equal), self._parameters_with_period(rows)

    # The facts

    def prepare_facts(self) -> bool:
        with self._connected():
            return self._facts.prepare()

    def stored_sources(self, gateway: str) -> Collection[str]:
        with self._connected():
            return self._facts.sources(gateway, bool(self._read_catalogue().is_partitioned))

    def take_new_sources(self) -> Collection[Source]:
        return self._new_sources.take()

    def has_facts(self, last: Complete) -> bool:
        with self._connected():
            return self._facts.has(last)

    def write_facts(self, batch: FactBatch) -> None:
        with self._connected():
            self._facts.write(batch)

    # The progress mark

    def inspect(self, writer: str, last: Mark, receipts: Collection[int]) -> Found:
        with self._connected():
            catalogue = self._read_catalogue()
            self._inspected_server = catalogue.server_start
            found = Found(table=catalogue.identity, unsafe_reason=catalogue.unsafe_reason)
            if not catalogue.has_table:
                return found._replace(lacks_table=True)
            if not catalogue.may_delete:
                found = found._replace(no_delete_reason=f"the user {self._row.login} lacks the right DELETE")
            self._write_nothing()  # a standby or an unfinished restore has lost nothing yet
            found = found._replace(table=f"{catalogue.identity} {self._timeline()}")
            if catalogue.may_use_progress is None and catalogue.may_create:
                with self._session.transaction():
                    self._lock_creation()
                    self._session.run_script(schema.create_progress(self._names))
            elif not catalogue.may_use_progress:
                return found._replace(no_mark_reason=self._why_no_mark())
            query = t"""\
SELECT slot, number, log_offset, (extract(epoch FROM complete_until) * 1000)::bigint FROM {SQL(self._names.progress):q}
WHERE writer = {writer} AND (slot = 0 OR number >= {min(receipts, default=None)}::bigint)"""
            stored = self._session.run(query)
        mark = None
        stored_receipts = set()
        for slot, number, offset, utc in stored:
            if slot != 0:
                stored_receipts.add(number)
            elif None not in (number, offset, utc):
                mark = Mark(number, offset, utc)
        return found._replace(mark=mark, receipts=stored_receipts)

    def _timeline(self) -> str:
        """Return a number that changes when a standby is promoted, or "" if the server does not offer it."""
        if self._tells_timeline:
            try:
                return str(self._session.run(("SELECT left(pg_walfile_name(pg_current_wal_lsn()), 8)", None))[0][0])
            except psycopg.Error as error:
                if not error.sqlstate or error.sqlstate.startswith(_INTERRUPTED):
                    raise
                self._tells_timeline = False
        return ""

    def write_mark(self, writer: str, mark: Mark) -> None:
        """Only the server that was inspected gets the mark. A pooler can hide a failover to one that lacks rows."""
        statement = t"""\
INSERT INTO {SQL(self._names.progress):q} (writer, slot, number, log_offset, complete_until)
SELECT {writer}, 0, {mark.number}, {mark.offset}, {_moment(mark.utc)}
WHERE extract(epoch FROM pg_postmaster_start_time())::text = {self._inspected_server}
ON CONFLICT (writer, slot) DO UPDATE
SET (number, log_offset, complete_until) = (excluded.number, excluded.log_offset, excluded.complete_until)
RETURNING true"""
        with self._connected():
            if not self._session.run(statement):
                raise UnavailableError("the server was restarted or replaced")


def open_connections(row: OutputRow, gateway_name: str, data_dir: Path | None) -> list[Database]:
    book = TagBook()
    return [PostgreSql(row, gateway_name, book, data_dir) for _ in range(row.connections)]
