"""A user's INSERT, UPDATE and DELETE do the same on the view of the partitioned layout as on a single table."""

import contextlib

import psycopg
import pytest

from gateway.connectors.outputs.postgresql import schema
from gateway.connectors.outputs.postgresql.client import PostgreSql
from tests.support.peers.databases import USER, Postgres
from tests.support.peers.timescale import Timescale
from tests.system.outputs.points import EACH_KIND, NOW, point, row_of

INSERT = "INSERT INTO {} (time, gateway, source, name, tie, part, "
LAB_ROW = INSERT + "value) VALUES ('2024-05-01', 'manual', 'lab', 'pH', 0, 0, 7)"
STATEMENTS = [
    LAB_ROW,
    INSERT + "value, quality, unit) VALUES ('2024-05-02', 'north', 'line/ü', 'speed', 0, 0, 3, 192, 'rpm')",
    INSERT + "value, quality) VALUES ('2024-05-03', 'north', 'line/ü', 'speed', 0, 0, 3, 192)",
    INSERT + "value) VALUES ('2024-05-04', 'north', 'line/ü', 'speed', 0, 0, 3)",
    "INSERT INTO {0} SELECT time, 'copy', source, name, value, value_integer, value_bool, value_text, quality, unit,"
    " error, tie, part FROM {0}",
    "UPDATE {} SET quality = 0 WHERE quality = 192",
    "UPDATE {} SET value = value * 10, unit = 'bar' WHERE unit = 'K'",
    "UPDATE {} SET name = 'pace' WHERE gateway = 'copy' AND name = 'speed'",
    "UPDATE {} SET time = time + interval '1 second' WHERE source = 'lab'",
    "UPDATE {} SET value = 1 WHERE name = 'none'",
    "DELETE FROM {} WHERE gateway = 'north' AND tie > 0",
]
AS_IN_0_6_0 = "DROP FUNCTION forebay_values_write_row CASCADE"


def store(server, points=EACH_KIND, **keys):
    with contextlib.closing(PostgreSql(row_of(server, **keys), "north")) as client:
        client.create()
        client.write(points)
        assert client.maintain() == ""


@pytest.mark.parametrize("kind", [Postgres, Timescale])
def test_the_view_returns_and_keeps_the_same_rows_as_a_single_table(shared_databases, kind):
    server = shared_databases.as_new(kind)
    store(server)
    store(server, table="single", partitioned=False)
    for statement in STATEMENTS:
        for query in (statement + " RETURNING *", "TABLE {}"):
            in_view, in_table = (server.query(query.format(name)) for name in ("forebay_values", "single"))
            assert sorted(in_view, key=repr) == sorted(in_table, key=repr), statement
    assert len(in_view) == 16


def test_a_corrected_time_moves_a_row_to_its_month_where_the_gateway_finds_it(postgresql):
    store(postgresql, [point(NOW, name="other"), point(10**9)])
    postgresql.query(
        f"UPDATE forebay_values SET time = to_timestamp({NOW // 10**9}), name = 'new' WHERE name = 'speed'"
    )
    store(postgresql, [point(NOW, "value=9,quality=192i", name="new")])
    assert postgresql.query("SELECT name, value FROM forebay_values ORDER BY name") == [("new", 9), ("other", 1.5)]
    assert postgresql.query("TABLE forebay_values_data_other") == []


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        ("value_text = 'high'", "both value and value_text"),
        ("value = NULL, value_integer = 1", "also needs value"),
        ("quality = NULL", "also needs a quality"),
        ("error = 'broken'", "both quality and error"),
        ("name = NULL", "a row needs time"),
        ("tie = 1", "duplicate key"),
    ],
)
def test_a_row_that_the_tables_cannot_hold_is_refused_with_the_reason(postgresql, change, reason):
    store(postgresql)
    before = postgresql.query("TABLE forebay_values")
    with pytest.raises(psycopg.IntegrityError, match=reason):
        postgresql.query(f"UPDATE forebay_values SET {change} WHERE tie = 0")
    assert postgresql.query("TABLE forebay_values") == before


def test_the_writers_of_a_moved_table_may_write_to_the_view_and_its_readers_may_not(postgresql):
    store(postgresql, partitioned=False)
    postgresql.query("CREATE ROLE lab; GRANT SELECT, INSERT, UPDATE, DELETE ON forebay_values TO lab")
    postgresql.query("CREATE ROLE reader; GRANT SELECT ON forebay_values TO reader")
    postgresql.query(schema.move_to_partitions(row_of(postgresql)))
    for statement in (LAB_ROW, "UPDATE {} SET value = 8 WHERE source = 'lab'", "DELETE FROM {} WHERE value = 8"):
        with postgresql.connect() as connection:
            connection.execute("SET ROLE reader")
            with pytest.raises(psycopg.errors.InsufficientPrivilege):
                connection.execute(statement.format("forebay_values"))
            connection.execute("SET ROLE lab")
            assert connection.execute(statement.format("forebay_values")).rowcount == 1


def test_an_administrators_view_is_upgraded_by_the_administrators_sql(postgresql):
    postgresql.query("CREATE SCHEMA own")
    script = schema.for_administrator(row_of(postgresql, table="own.plant"))
    postgresql.query(script)
    postgresql.query("DROP FUNCTION own.plant_write_row CASCADE")
    store(postgresql, table="own.plant")
    with pytest.raises(psycopg.Error, match="cannot insert into view"):
        postgresql.query(LAB_ROW.format("own.plant"))
    postgresql.query(script)
    assert postgresql.query(LAB_ROW.format("own.plant") + " RETURNING value") == [(7,)]


def test_the_trigger_runs_as_the_views_owner_whoever_upgrades_the_view(postgresql):
    store(postgresql)
    postgresql.query(AS_IN_0_6_0)
    postgresql.query(schema.for_administrator(row_of(postgresql)))
    owner = "SELECT proowner::regrole::text FROM pg_proc WHERE proname = 'forebay_values_write_row'"
    assert postgresql.query(owner) == [(USER,)]


def test_an_upgrade_leaves_a_view_with_a_users_own_rule_alone(postgresql):
    store(postgresql)
    postgresql.query(AS_IN_0_6_0)
    postgresql.query("CREATE RULE mine AS ON INSERT TO forebay_values DO INSTEAD NOTHING")
    store(postgresql)
    assert postgresql.query("SELECT tgname FROM pg_trigger WHERE tgrelid = 'forebay_values'::regclass") == []


QUOTED = 'value_string="215",value=21.5,quality=192i'
OLD_COLUMNS = """\
data.time, tag.gateway, tag.source, tag.name, data.value,
    CASE WHEN data.value IS NOT NULL THEN data.value_text::numeric END AS value_integer, data.value_bool,
    CASE WHEN data.value IS NULL THEN data.value_text END AS value_text, data.quality,
    CASE WHEN data.quality IS NOT NULL THEN nullif(coalesce(data.note, tag.unit), '') END AS unit,
    CASE WHEN data.quality IS NULL THEN data.note END AS error, data.tie, tag.part"""


@pytest.mark.parametrize("layout", ["single", "moved", "partitioned", "old views"])
def test_a_number_in_quotes_has_its_text_and_its_number(postgresql, monkeypatch, layout):
    with monkeypatch.context() as earlier:
        if layout == "old views":
            earlier.setattr(schema, "VIEW_COLUMNS", OLD_COLUMNS)
        store(postgresql, [point(NOW, QUOTED)], partitioned=layout not in ("single", "moved"))
    if layout == "moved":
        postgresql.query(schema.move_to_partitions(row_of(postgresql)))
    if layout == "old views":
        assert postgresql.query("SELECT value FROM forebay_values") == [(21.5,)]
        postgresql.query(schema.upgrade_view(schema.Names("forebay_values")))
    postgresql.query("UPDATE forebay_values SET quality = 64")
    for table in ["forebay_values"] + ["forebay_values_last"] * (layout != "single"):
        assert postgresql.query(f"SELECT value, value_integer, value_text FROM {table}") == [(21.5, None, "215")]
