"""One connection to PostgreSQL. It keeps no state in the server's session, so a pooler may change that at any time."""

import contextlib
import os
import socket
import ssl
import threading
from collections.abc import Iterator, Mapping, Sequence
from string.templatelib import Template
from typing import Any, Final, final

import psycopg

from gateway.common.settings.groups.output import OutputRow
from gateway.common.settings.known_links import PLAIN, KnownLink
from gateway.common.settings.postgresql_url import parse_postgresql_url
from gateway.common.status import failures
from gateway.common.status.failures import Failure
from gateway.common.util.connection_errors import cause_of_error
from gateway.connectors.outputs.database import TooLargeError, UnavailableError, UnreachableError, printable_reason
from gateway.connectors.outputs.postgresql.causes import OLD_LIBPQ, cause_of, certificate_error
from gateway.connectors.outputs.postgresql.protection import AT_LEAST, note_login, protection_for

CONNECT_S_MAX: Final = 10
_LIBPQ_WITH_REQUIRE_AUTH: Final = 160_000
GRACE_S: Final = 2.0  # for the server to report its own timeout, which names the cause
LOCK_WAIT_SHARE: Final = 0.8  # of the timeout, so that a lock has another SQLSTATE than a slow statement
# TimescaleDB's limit would refuse the correction of compressed rows. The size of a batch is limit enough.
_SETTINGS: Final = """\
SELECT set_config('statement_timeout', %s, true), set_config('jit', 'off', true),
       set_config('timescaledb.max_tuples_decompressed_per_dml_transaction', '0', true),
       CASE current_setting('lock_timeout') WHEN '0' THEN set_config('lock_timeout', %s, true) END,
       CASE current_setting('synchronous_commit') WHEN 'off' THEN set_config('synchronous_commit', 'on', true) END"""

type Connection = psycopg.Connection[tuple[Any, ...]]
type Statement = Template | tuple[str, Sequence[object] | Mapping[str, object] | None]
SHORT_LOCK_WAIT: Final[Statement] = ("SELECT set_config('lock_timeout', '500ms', true)", None)


@final
class Session:
    def __init__(self, row: OutputRow) -> None:
        self._row = row
        self._connection: Connection | None = None

    @contextlib.contextmanager
    def connected(self) -> Iterator[None]:
        """Surround the other calls. An error of psycopg closes the connection, and becomes an UnavailableError."""
        timeout_s, is_overdue = self._row.timeout / 1000, threading.Event()
        try:
            self._connection = self._connection or self._connect()
            with _deadline(self._connection, timeout_s + GRACE_S, is_overdue):
                yield
        except psycopg.Error as error:
            self.close()
            if is_overdue.is_set():
                raise TooLargeError(f"no answer within {timeout_s:g} s", failures.NO_ANSWER) from None
            if isinstance(error, psycopg.errors.QueryCanceled):
                raise TooLargeError(self.reason_of(error), cause_of(error)) from None
            if _is_from_server(error):
                raise UnavailableError(self.reason_of(error), cause_of(error)) from None
            raise UnreachableError(self.reason_of(error), cause_of(error)) from None

    def _connect(self) -> Connection:
        """Try the servers in turn. psycopg would do so too, but report the last one's failure as the cause."""
        options = connection_options(self._row)
        refused: list[Failure] = []
        unanswered: list[Failure] = []
        for host, port in parse_postgresql_url(self._row.url).servers:
            try:
                return self._connect_to(host, port, options)
            except psycopg.Error as error:
                failure = self._failure_to_connect(error, host, port, options["connect_timeout"])
                (refused if _is_from_server(error) else unanswered).append(failure)
        found = refused + unanswered  # the text is cut off, so what a server has said comes first
        reason = printable_reason("; ".join(failure.text for failure in found), self._row)
        # Among several servers, a standby is no fault.
        cause = next((failure.cause for failure in found if failure.cause != failures.READ_ONLY), failures.READ_ONLY)
        raise UnavailableError(reason, cause) if refused else UnreachableError(reason, cause)

    def _connect_to(self, host: str, port: int, options: dict[str, Any]) -> Connection:
        """Offer the strongest method of login first, and note what the server has taken."""
        sslmode, methods = protection_for(self._row, host, port)
        if psycopg.pq.version() < _LIBPQ_WITH_REQUIRE_AUTH:
            if PLAIN not in methods and self._row.password:
                raise psycopg.OperationalError(OLD_LIBPQ)
            methods = (PLAIN,)
        for method in methods:
            chosen: dict[str, Any] = {"host": host, "port": port, "sslmode": sslmode, "require_auth": AT_LEAST[method]}
            try:
                connection = psycopg.connect(**options | chosen)
                break
            except psycopg.Error as error:
                if method == methods[-1] or cause_of(error) != failures.WEAK_LOGIN:
                    raise
        if (file := self._row.link_file) is not None:
            link = KnownLink(connection.pgconn.ssl_in_use, method if connection.pgconn.used_password else "")
            note_login(self._row, file, host, port, link)
        return connection

    def _failure_to_connect(self, error: psycopg.Error, host: str, port: int, timeout_s: float) -> Failure:
        reason, cause = self.reason_of(error), cause_of(error)
        if cause == failures.UNTRUSTED and (refusal := certificate_error(host, port, self._row.ca, timeout_s)):
            return Failure(f"{reason}: {refusal.verify_message}", cause_of_error(refusal))
        return Failure(reason, cause)

    def run(self, *statements: Statement) -> list[tuple[Any, ...]]:
        """Run statements as one transaction, in one round trip. Return the rows of the last."""
        return self.run_each(*statements)[-1]

    def run_each(self, *statements: Statement) -> list[list[tuple[Any, ...]]]:
        """Like ``run``, with the rows of each statement."""
        connection = self._connection
        assert connection is not None
        with connection.pipeline():
            connection.execute(_SETTINGS, [str(self._row.timeout), str(int(self._row.timeout * LOCK_WAIT_SHARE))])
            cursors = [_execute(connection, statement) for statement in statements]
        return [cursor.fetchall() if cursor.description else [] for cursor in cursors]

    def run_script(self, script: str) -> None:
        assert self._connection is not None
        self._connection.execute(script.encode())

    def transaction(self, is_trial: bool = False) -> contextlib.AbstractContextManager[object]:
        """Join several calls. A trial is rolled back."""
        assert self._connection is not None
        return self._connection.transaction(force_rollback=is_trial)

    def close(self) -> None:
        if self._connection is not None:
            self._connection.close()
        self._connection = None

    def is_broken(self) -> bool:
        return self._connection is None or self._connection.closed

    def reason_of(self, error: psycopg.Error) -> str:
        return printable_reason(error.diag.message_primary or str(error), self._row)


def _execute(connection: Connection, statement: Statement) -> psycopg.Cursor[tuple[Any, ...]]:
    """In a template, ``{value}`` is sent as a parameter, and ``{text:q}`` becomes part of the statement."""
    if isinstance(statement, Template):
        return connection.execute(statement)
    text, parameters = statement
    return connection.execute(text.encode(), parameters)


def _is_from_server(error: psycopg.Error) -> bool:
    return bool(error.sqlstate) or (error.pgconn is not None and error.pgconn.used_password)


def connection_options(row: OutputRow) -> dict[str, Any]:
    url, mode = parse_postgresql_url(row.url), row.sslmode
    system_cas = ssl.get_default_verify_paths().cafile or "system"  # the binary libpq looks in its builder's folder
    return {
        "target_session_attrs": "read-write" if len(url.servers) > 1 else "any",
        "dbname": row.database_name,
        "user": row.login,
        "password": row.password,
        "sslrootcert": str(row.ca or system_cas) if row.ca or mode.startswith("verify") else None,
        "gssencmode": "disable",
        "connect_timeout": min(CONNECT_S_MAX, row.timeout // 1000),
        "client_encoding": "UTF8",
        "application_name": f"forebay {row.name}",
        "autocommit": True,
        "prepare_threshold": None,  # a pooler may not keep prepared statements
    }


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
