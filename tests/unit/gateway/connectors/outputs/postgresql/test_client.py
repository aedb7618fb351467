"""The statements that an output chooses, with a session in memory."""

import contextlib
from unittest.mock import Mock

import psycopg
import pytest
from psycopg import sql

from gateway.common.settings.groups.output import Outputs
from gateway.connectors.outputs.database import RefusedValuesError, UnavailableError
from gateway.connectors.outputs.postgresql import client as postgresql
from gateway.connectors.outputs.postgresql import schema
from gateway.connectors.outputs.postgresql.client import PostgreSql, _Catalogue


class Server:
    def __init__(self):
        self.catalogue = _Catalogue(True, True, True, "first", True, True, "", False, False, 200_000, "100000.5")
        self.now, self.writes, self.months, self.errors, self.equal, self.reasons = 1000, [], 0, [], [], []
        self.connected, self.is_stored = contextlib.nullcontext, True

    def close(self):
        pass

    def run_each(self, *statements):
        return [self.run(*statements)]

    def run(self, *statements):
        last = statements[-1]
        text, parameters = last if isinstance(last, tuple) else (sql.as_string(last), None)
        if "to_regclass" in text:
            return [self.catalogue]
        if "array_agg" in text:
            return [(self.equal,)]
        if "forebay.reasons" in text:
            self.writes.append("singly")
            return [(self.reasons,)]
        self.months += "add_month" in text
        if "WITH batch" in text:
            self.writes.append(("upsert" if "ON CONFLICT" in text else "insert", parameters["count"]))
            if self.errors:
                raise self.errors.pop()
        return [(self.is_stored,)]


@pytest.fixture
def server(monkeypatch):
    made = Server()
    monkeypatch.setattr(postgresql, "Session", lambda _: made)
    monkeypatch.setattr(postgresql, "time", Mock(monotonic=lambda: made.now))
    monkeypatch.setattr(postgresql, "PLAIN_ROWS_MIN", 3)
    return made


def database_of(**keys):
    row = {"name": "db", "type": "postgresql", "url": "postgresql://ann@127.0.0.1/plant", "topics": ["#"]}
    return PostgreSql(Outputs().row(row | keys, "output"), "north")


def points(*seconds):
    return [b",topic=t,metric=a value=1,quality=192i %d\n" % (second * 10**9) for second in seconds]


def test_a_plain_insert_pauses_after_it_has_met_a_stored_row(server):
    database, server.errors = database_of(), [psycopg.errors.UniqueViolation()]
    for server.now in (1000, 1299, 1300):
        database.write(points(1, 2, 1))
    assert server.writes == [("insert", 3), ("upsert", 2), ("upsert", 2), ("insert", 3)]


def test_a_refused_row_of_a_resend_keeps_its_index_and_rows_go_singly_for_a_while(server):
    database, server.errors = database_of(), [psycopg.errors.CheckViolation()]
    server.equal, server.reasons = [0], [None, "no"]
    with pytest.raises(RefusedValuesError) as raised:
        database.write(points(1, 2, 3), is_resent=True)
    assert (raised.value.named, raised.value.has_stored_others) == ({2: "no"}, True)
    server.reasons = [None]
    for server.now in (1009, 1010):
        database.write(points(4))
    assert server.writes == [("upsert", 2), "singly", "singly", ("upsert", 1)]


def test_a_write_without_its_tags_fails_and_a_replaced_table_gets_its_partitions_again(server):
    database, server.is_stored = database_of(), False
    with pytest.raises(UnavailableError, match="does not keep new tags"):
        database.write(points(1))
    server.is_stored, server.catalogue = True, server.catalogue._replace(identity="second")
    database.write(points(1))
    database.write(points(90_000))
    assert server.months == 2


def test_a_retention_refuses_nothing_in_a_single_table_and_says_so(server):
    server.catalogue = server.catalogue._replace(is_partitioned=False, now_s=10**9)
    database = database_of(retention="90d", partitioned=True)
    database.write(points(1))
    assert server.writes == [("upsert", 1)]
    assert "--move-sql" in database.maintain()


def test_only_a_login_with_a_retention_may_delete_old_rows():
    for retention in (0, 86_400):
        script = schema.for_administrator(Mock(table="plant", login='a"b', partitioned=True, retention=retention))
        assert ('"plant_expire" TO "a""b"' in script) == bool(retention)
