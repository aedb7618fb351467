"""Which errors of PostgreSQL refuse a value, and which make the output try again."""

import contextlib
import socket
from types import SimpleNamespace

import psycopg
import pytest

from gateway.common.settings.groups.output import Outputs
from gateway.connectors.outputs.database import RefusedValuesError, TooLargeError, UnavailableError, UnreachableError
from gateway.connectors.outputs.postgresql.client import PostgreSql
from gateway.connectors.outputs.postgresql.protection import protection_for

POINT = b",topic=line/1,metric=speed value=1.5,quality=192i 1\n"


class Connection(socket.socket):
    """Has the table, and answers each INSERT with ``error``. The socket is never connected."""

    error = None

    def pipeline(self):
        return contextlib.nullcontext()

    def execute(self, statement, parameters=()):
        if "WITH batch" in str(statement) and parameters["count"]:
            raise self.error
        catalogue = (True, False, False, "", True, True, "", False, False, 0, "0")
        row = catalogue if "to_regclass" in str(statement) else ([str(self.error)],)
        return SimpleNamespace(description=True, fetchall=lambda: [row])


@pytest.fixture
def outcome_of(monkeypatch):
    """Give the exception that a server's error becomes, and whether the connection is kept."""

    def write(error):
        keys = {"name": "db", "type": "postgresql", "url": "postgresql://ann@127.0.0.1/plant", "topics": ["#"]}
        with Connection() as connection:
            connection.error = error
            monkeypatch.setattr(psycopg, "connect", lambda **_: connection)
            with pytest.raises((RefusedValuesError, UnavailableError), match=str(error)) as raised:
                PostgreSql(Outputs().row(keys, "output"), "north").write([POINT])
            return raised.type, "closed" if connection.fileno() < 0 else "kept"

    return write


@pytest.mark.parametrize(
    "error",
    [
        psycopg.errors.NumericValueOutOfRange,
        psycopg.errors.DatetimeFieldOverflow,
        psycopg.errors.StringDataRightTruncation,
        psycopg.errors.UntranslatableCharacter,
        psycopg.errors.NotNullViolation,
        psycopg.errors.CheckViolation,
        psycopg.errors.WithCheckOptionViolation,
        psycopg.errors.ProgramLimitExceeded,
        psycopg.errors.RaiseException,
    ],
)
def test_error_about_a_value_refuses_it(outcome_of, error):
    assert outcome_of(error("the reason")) == (RefusedValuesError, "kept")


@pytest.mark.parametrize(
    "error",
    [
        psycopg.errors.ConnectionFailure,
        psycopg.errors.ReadOnlySqlTransaction,
        psycopg.errors.InvalidPassword,
        psycopg.errors.DeadlockDetected,
        psycopg.errors.InsufficientPrivilege,
        psycopg.errors.UndefinedTable,
        psycopg.errors.DiskFull,
        psycopg.errors.AdminShutdown,
        psycopg.errors.DataCorrupted,
    ],
)
def test_error_about_the_server_is_retried_on_a_new_connection(outcome_of, error):
    assert outcome_of(error("the reason")) == (UnavailableError, "closed")


def test_error_without_an_answer_means_that_the_server_is_unreachable(outcome_of):
    assert outcome_of(psycopg.OperationalError("the connection is lost")) == (UnreachableError, "closed")


def test_a_timeout_asks_for_a_smaller_batch(outcome_of):
    assert outcome_of(psycopg.errors.QueryCanceled("the reason")) == (TooLargeError, "closed")


@pytest.mark.parametrize(
    ("query", "ca", "earlier", "new"),
    [
        ("", "", "prefer", "prefer"),
        ("", "/ca.pem", "verify-full", "verify-full"),
        ("?sslmode=disable", "", "disable", "disable"),
        ("?sslmode=require", "", "verify-full", "require"),
        ("?sslmode=require", "/ca.pem", "verify-full", "verify-ca"),
        ("?sslmode=verify-ca", "/ca.pem", "verify-full", "verify-ca"),
        ("?sslmode=verify-ca", "", "verify-full", "verify-full"),
    ],
)
def test_only_libpq_url_verifies_as_little_as_libpq(query, ca, earlier, new):
    keys = {"name": "db", "type": "postgresql", "url": f"postgresql://ann@[::1]/a{query}", "topics": ["#"], "ca": ca}
    rows = [Outputs().row(keys | more, "output") for more in ({"libpq_url": False}, {})]
    assert [protection_for(row, "::1", 5432).sslmode for row in rows] == [earlier, new]
