"""Write points as rows of one PostgreSQL table. Each write is one statement, and so one transaction."""

import contextlib
import os
import socket
import ssl
import threading
from collections.abc import Iterator, Sequence
from typing import Any, Final, final
from urllib.parse import unquote, urlsplit

import psycopg

from gateway.common.settings.groups.output import OutputRow
from gateway.connectors.outputs import schema
from gateway.connectors.outputs.database import RefusedValuesError, UnavailableError, UnreachableError, printable_reason
from gateway.connectors.outputs.rows import arrays_of
from gateway.connectors.outputs.table_watch import Sample, TableWatch

CONNECT_S_MAX: Final = 10
GRACE_S: Final = 2.0  # for the server to report its own timeout, which names the cause
# Classes of SQLSTATE: data exceptions, constraints, a view's check option, limits of a row, and errors from triggers
_ABOUT_VALUES: Final = ("22", "23", "44", "54", "P0")
_SESSION: Final = """\
SELECT set_config('statement_timeout', %s, false),
       CASE current_setting('synchronous_commit') WHEN 'off' THEN set_config('synchronous_commit', 'on', false) END"""
# The search path silently skips a schema that the user may not use, so the table seems to have gone.
_IS_HIDDEN: Final = "SELECT current_schema() IS NULL AND EXISTS (SELECT FROM pg_class WHERE relname = %s)"

Connection = psycopg.Connection[tuple[Any, ...]]


@final
class PostgreSql:
    """The ``Database`` for PostgreSQL. It creates the table if that is missing.

    ``gateway`` is the name in each row's key. ``watch`` is told when the table is found or lost. It keeps the key of
    one written row, the sample, whose absence shows that a replaced table has lost the rows.
    """

    batch_points = 2000

    def __init__(self, row: OutputRow, gateway: str, watch: TableWatch | None) -> None:
        self._row, self._gateway, self._watch = row, gateway, watch
        self._insert = schema.insert(row.table).encode()
        self._find_row = schema.find_row(row.table).encode()
        self._connection: Connection | None = None
        self._has_table = False

    def check(self) -> None:
        """Insert no rows, which needs the same rights and the same key. A table that this creates is rolled back."""
        with self._connected() as connection, connection.transaction(force_rollback=True):
            self._ensure_table(connection)
            connection.execute(self._insert, [self._gateway, *arrays_of([])])
            self._notice_replacement(connection)

    def write(self, points: Sequence[bytes]) -> None:
        try:
            arrays = arrays_of(points)
        except ValueError as error:
            raise RefusedValuesError(str(error)) from None
        with self._connected() as connection:
            if not self._has_table:
                with connection.transaction():
                    self._ensure_table(connection)
                self._has_table = True
                if self._watch is not None:
                    self._watch.found()
            self._notice_replacement(connection)
            try:
                connection.execute(self._insert, [self._gateway, *arrays])
            except psycopg.Error as error:
                if error.sqlstate and error.sqlstate.startswith(_ABOUT_VALUES):
                    raise RefusedValuesError(self._reason_of(error)) from None
                raise
            self._take_sample(connection, points)

    def _notice_replacement(self, connection: Connection) -> None:
        """Report a loss if somebody else, such as another gateway, has replaced the table by one without our rows."""
        if self._watch is None or (sample := self._watch.sample) is None:
            return
        table, has_row = self._look_up(connection, sample.key)
        if has_row or table == sample.table:
            return
        # A restore adds the primary key after the rows. Until then this fails, and the output waits.
        connection.execute(self._insert, [self._gateway, *arrays_of([])])
        if not self._look_up(connection, sample.key)[1]:
            self._watch.lost(sample)

    def _take_sample(self, connection: Connection, points: Sequence[bytes]) -> None:
        if self._watch is not None and points:
            times, sources, names, parts, *_ = arrays_of(points[-1:])
            key = [self._gateway, times, sources, names, parts]
            table, has_row = self._look_up(connection, key)
            if has_row:
                self._watch.found(Sample(table, key))

    def _look_up(self, connection: Connection, key: list[str]) -> tuple[str, bool]:
        """Return the table's identity, and whether it has this row."""
        [(table, has_row)] = connection.execute(self._find_row, [schema.quoted_table(self._row.table), *key]).fetchall()
        return table, has_row

    def close(self) -> None:
        if self._connection is not None:
            self._connection.close()
        self._connection, self._has_table = None, False

    def _ensure_table(self, connection: Connection) -> None:
        """Look first, because even CREATE TABLE IF NOT EXISTS needs the right to create. Call it in a transaction."""
        table = schema.quoted_table(self._row.table)
        has_existed = self._watch is not None and self._watch.has_existed  # before the other connection creates it
        if connection.execute("SELECT to_regclass(%s) IS NULL", [table]).fetchone() == (False,):
            return
        if connection.execute(_IS_HIDDEN, [self._row.table]).fetchone() == (True,):
            raise UnavailableError(
                f"the user cannot see the table {self._row.table}: check its search_path, and its USAGE of the schema"
            )
        if self._watch is not None and has_existed:
            self._watch.lost()
        connection.execute("SELECT pg_advisory_xact_lock(hashtext(%s))", [table])  # others may be creating it too
        try:
            connection.execute(schema.create_table(self._row.table).encode())
        except psycopg.errors.InsufficientPrivilege as error:
            raise UnavailableError(
                f"the table {self._row.table} is missing, and cannot be created: {self._reason_of(error)}; "
                f"forebay output show {self._row.name} --sql prints the SQL for an administrator"
            ) from None

    @contextlib.contextmanager
    def _connected(self) -> Iterator[Connection]:
        """Yield the connection. Any error of psycopg closes it, and becomes an UnavailableError."""
        timeout_s, is_overdue = self._row.timeout / 1000, threading.Event()
        try:
            is_new = self._connection is None
            connection = self._connection = self._connection or self._connect()
            with _deadline(connection, timeout_s + GRACE_S, is_overdue):
                if is_new:
                    connection.execute(_SESSION, [str(self._row.timeout)])
                yield connection
        except psycopg.Error as error:
            self.close()
            reason = f"no answer within {timeout_s:g} s" if is_overdue.is_set() else self._reason_of(error)
            has_checked_password = error.pgconn is not None and error.pgconn.used_password
            if error.sqlstate or has_checked_password or is_overdue.is_set():
                raise UnavailableError(reason) from None
            raise UnreachableError(reason) from None

    def _connect(self) -> Connection:
        row, url = self._row, urlsplit(self._row.url)
        system_cas = ssl.get_default_verify_paths().cafile or "system"  # the binary libpq looks in its builder's folder
        return psycopg.connect(
            host=unquote(url.hostname or ""),
            port=url.port or 5432,
            dbname=row.database_name,
            user=row.login,
            password=row.password,
            sslmode="verify-full" if row.uses_tls else "disable",
            sslrootcert=str(row.ca or system_cas) if row.uses_tls else None,
            gssencmode="disable",
            connect_timeout=min(CONNECT_S_MAX, row.timeout // 1000),
            client_encoding="UTF8",
            application_name=f"forebay {row.name}",
            autocommit=True,
            prepare_threshold=None,  # a connection pooler may not keep prepared statements
        )

    def _reason_of(self, error: psycopg.Error) -> str:
        return printable_reason(error.diag.message_primary or str(error), self._row)


@contextlib.contextmanager
def _deadline(connection: Connection, seconds: float, is_overdue: threading.Event) -> Iterator[None]:
    """Shut the socket down when the time is up. libpq would wait for ever on a link that has gone silent."""
    with socket.socket(fileno=os.dup(connection.fileno())) as link:

        def cut() -> None:
            is_overdue.set()
            with contextlib.suppress(OSError):
                link.shutdown(socket.SHUT_RDWR)

        timer = threading.Timer(seconds, cut)
        timer.start()
        try:
            yield
        finally:
            timer.cancel()
            timer.join()
