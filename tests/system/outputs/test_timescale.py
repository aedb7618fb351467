"""An output against a real TimescaleDB. Debian's build has the Apache licence, and so cannot compress."""

import contextlib
import time

import pytest

from gateway.common.settings.groups.output import Outputs
from gateway.connectors.outputs.database import UnavailableError
from gateway.connectors.outputs.postgresql.client import PostgreSql
from tests.support.peers.databases import PASSWORD, USER
from tests.support.peers.timescale import Timescale

NOW, DAY = time.time_ns() // 10**9 * 10**9, 86_400 * 10**9


def point(at):
    return b",topic=line,metric=speed value=1.5,quality=192i %d\n" % at


def row_of(server, **keys):
    given = {"name": "db", "type": "postgresql", "url": server.url(), "database": "plant", "topics": ["#"]}
    return Outputs().row(given | {"user": USER, "password": PASSWORD} | keys, "output")


@pytest.fixture
def timescale(shared_databases):
    return shared_databases.as_new(Timescale)


def test_rows_go_into_chunks_of_a_week_which_the_retention_drops(timescale):
    with contextlib.closing(PostgreSql(row_of(timescale), "north")) as client:
        client.create()
        client.write([point(NOW), point(NOW - 60 * DAY)])
        client.write([point(NOW)], is_resent=True)
    spans = "SELECT DISTINCT (range_end - range_start)::text FROM timescaledb_information.chunks"
    assert (len(timescale.rows()), timescale.query(spans)) == (2, [("7 days",)])
    with contextlib.closing(PostgreSql(row_of(timescale, retention="30d"), "north")) as client:
        client.check()
        assert client.maintain() == ""
    assert [row.time_ms for row in timescale.rows()] == [NOW // 10**6]


def test_a_connection_from_during_a_restore_does_not_outlast_it(timescale):
    with contextlib.closing(PostgreSql(row_of(timescale), "north")) as client:
        client.create()
        client.close()
        timescale.query("SELECT timescaledb_pre_restore()")
        with pytest.raises(UnavailableError, match="being restored"):
            client.check()
        timescale.query("SELECT timescaledb_post_restore()")
        client.check()
        client.write([point(time.time_ns())])
    assert len(timescale.rows()) == 1
