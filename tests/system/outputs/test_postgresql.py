"""Both layouts in a real PostgreSQL, without a gateway."""

import contextlib
import re
from pathlib import Path

import pytest

from gateway.common.status.facts import GAP, Gap
from gateway.connectors.outputs.database import (
    LOCKED,
    FactBatch,
    Mark,
    NamedSource,
    Receipt,
    RefusedValuesError,
    UnavailableError,
)
from gateway.connectors.outputs.expected import BEGINNING
from gateway.connectors.outputs.postgresql import schema
from gateway.connectors.outputs.postgresql.client import PostgreSql
from tests.support.peers.databases import USER
from tests.support.process.harness import free_port
from tests.system.outputs.points import DAY, EACH_KIND, FIELDS, NOW, point, row_of

ALL = "SELECT * FROM forebay_values ORDER BY time, tie"
both_layouts = pytest.mark.parametrize("partitioned", [True, False])


@pytest.fixture
def connect(postgresql):
    def started(gateway="north", **keys):
        client = stack.enter_context(contextlib.closing(PostgreSql(row_of(postgresql, **keys), gateway)))
        client.create()
        client.inspect("w", BEGINNING, ())
        return client

    with contextlib.ExitStack() as stack:
        yield started


def count(server, relation="forebay_values"):
    return server.query(f"SELECT count(*) FROM {relation}")[0][0]


def test_an_existing_table_is_used_and_can_be_moved(postgresql, connect):
    connect(partitioned=False).write(EACH_KIND[:3])
    postgresql.query(schema.for_administrator(row_of(postgresql)))
    connect().write(EACH_KIND)
    single = postgresql.query(ALL)
    assert [row[8] for row in single] == [192, 64, 0x808C0000 - 2**32, 192, 192, 192, None]

    postgresql.query(schema.move_to_partitions(row_of(postgresql)))
    assert postgresql.query(ALL) == single
    assert count(postgresql, "forebay_values_data_other") == 0
    postgresql.query("DELETE FROM forebay_values WHERE tie > 0")
    assert count(postgresql) == 1
    connect(partitioned=False).write(EACH_KIND)
    assert postgresql.query(ALL) == single
    assert postgresql.query("TABLE forebay_values_last") == single[-1:]
    connect("south").write(EACH_KIND)
    assert count(postgresql) == 2 * len(single)


@both_layouts
def test_a_resend_touches_only_rows_that_differ(postgresql, connect, partitioned):
    client = connect(partitioned=partitioned)
    client.write(EACH_KIND)
    versions = f"SELECT xmin, xmax FROM forebay_values{'_data' * partitioned} WHERE tie BETWEEN 1 AND 6 ORDER BY tie"
    before = postgresql.query(versions)
    client.write([point(NOW, "value=7,quality=192i"), *EACH_KIND[1:], point(NOW + 9, name="new")], is_resent=True)
    assert postgresql.query(versions) == before
    assert (postgresql.query(ALL)[0][4], count(postgresql)) == (7, len(EACH_KIND) + 1)


@both_layouts
def test_the_server_names_refused_rows_without_filling_its_log(postgresql, connect, partitioned):
    client, log = connect(partitioned=partitioned), postgresql.folder / "log"
    postgresql.query(f"ALTER TABLE forebay_values{'_data' * partitioned} ADD CONSTRAINT no CHECK (value <> 2.5)")
    errors = log.read_text().count("ERROR:")
    for _ in range(3):
        with pytest.raises(RefusedValuesError, match='"no"') as raised:
            client.write(EACH_KIND * 2)
        assert list(raised.value.named) == [1, 8]
    assert (client.accepts_others(EACH_KIND[0]), client.accepts_others(EACH_KIND[1])) == (True, False)
    assert (count(postgresql), log.read_text().count("ERROR:") - errors) == (len(EACH_KIND) - 1, 1)


def test_a_unit_that_the_encoding_lacks_refuses_only_its_row(postgresql, connect):
    postgresql.query(f"CREATE DATABASE western OWNER {USER} ENCODING 'WIN1252' TEMPLATE template0")
    with pytest.raises(RefusedValuesError) as raised:
        connect(database="western").write([EACH_KIND[0], point(fields='value=1,quality=192i,unit="Ω"', name="r")])
    assert list(raised.value.named) == [1]
    assert postgresql.query("SELECT unit FROM forebay_values", "western") == [("°C",)]


def test_wrong_clocks_share_a_partition_and_retention_drops_whole_months(postgresql, connect):
    postgresql.query("ALTER DATABASE plant OWNER TO admin")
    postgresql.query(schema.for_administrator(row_of(postgresql, retention="90d")))
    points = [point(NOW + days * DAY) for days in range(-15_000, 15_000, 10)]
    for _ in range(2):
        connect().write(points)
    assert (connect().maintain(), count(postgresql)) == ("", len(points))
    assert 13 <= count(postgresql, "pg_inherits WHERE inhparent = 'forebay_values_data'::regclass") <= 16
    client = connect(retention="90d")
    assert client.maintain() == ""
    with pytest.raises(RefusedValuesError, match="beyond retention"):
        client.write(points[:1510], is_resent=True)
    assert 9 <= count(postgresql, "forebay_values WHERE time < now()") <= 13


def test_a_live_value_beyond_the_retention_is_refused_rather_than_deleted_unnoticed(postgresql, connect):
    with pytest.raises(RefusedValuesError, match="retention") as raised:
        connect(retention="90d").write([point(NOW - 89 * DAY), point(NOW - 800 * DAY), point(NOW + 800 * DAY)])
    assert (list(raised.value.named), raised.value.is_too_old, raised.value.has_stored_others) == ([1], True, False)


def test_a_steadily_wrong_clock_gets_partitions_up_to_a_limit(postgresql, connect, monkeypatch):
    monkeypatch.setattr(schema, "CROWDED_ROWS", 4)
    monkeypatch.setattr(schema, "PARTITIONS_MAX", 3)
    client, shared = connect(), []
    for days in (-900, 900, 1800):
        for first in (0, 3):
            client.write([point(NOW + days * DAY + first + tie) for tie in range(3)])
            shared.append(count(postgresql, "forebay_values_data_other"))
    client.write([point()])
    assert shared == [3, 0, 3, 0, 3, 6]
    assert (count(postgresql), count(postgresql, "forebay_values_data_other")) == (19, 6)


def test_the_last_value_has_only_the_parts_of_the_last_text(postgresql, connect):
    client = connect()
    for tie, parts in enumerate([[0], [1, 2, 3], [1, 2], [0]]):
        client.write([point(NOW + tie, FIELDS[5], f"log,part={part}" if part else "log") for part in parts])
        assert postgresql.query("SELECT array_agg(part ORDER BY part) FROM forebay_values_last") == [(parts,)]


def test_a_move_keeps_the_owner_and_the_readers_and_is_not_repeated(postgresql, connect):
    connect(partitioned=False).write([point()])
    postgresql.query('CREATE ROLE "Reader"; GRANT SELECT ON forebay_values TO "Reader"')
    move = schema.move_to_partitions(row_of(postgresql))
    postgresql.query(move + "DROP TABLE forebay_values_old")
    assert connect(retention="90d").maintain() == ""
    assert postgresql.query("SELECT has_table_privilege('Reader', 'forebay_values', 'SELECT')") == [(True,)]
    postgresql.query(move)
    assert (count(postgresql), postgresql.query("SELECT to_regclass('forebay_values_old')")) == (1, [(None,)])


def test_the_sql_for_an_administrator_is_enough_in_another_schema(postgresql, connect):
    postgresql.query("CREATE SCHEMA own")
    postgresql.query(schema.for_administrator(row_of(postgresql, table="own.plant", partitioned=False)))
    connect(table="own.plant").write([point()], Receipt("w", 1))
    postgresql.query(schema.move_to_partitions(row_of(postgresql, table="own.plant")))
    client = connect(table="own.plant")
    client.write([point(NOW + 1)], Receipt("w", 2))
    assert (client.maintain(), count(postgresql, "own.plant")) == ("", 2)


def test_rows_of_a_month_that_has_no_partition_yet_move_into_it(postgresql, connect):
    connect().write([point(NOW + 100 * DAY)])
    postgresql.query("SELECT forebay_values_add_month(now() + interval '100 days')")
    assert (count(postgresql), count(postgresql, "forebay_values_data_other")) == (1, 0)


def test_a_database_with_logical_replication_takes_rows(postgresql, connect):
    postgresql.query("CREATE PUBLICATION everything FOR ALL TABLES")
    connect().write([point(), point(NOW + 900 * DAY)])
    assert (count(postgresql), count(postgresql, "forebay_values_data_other")) == (2, 1)


def test_a_time_in_the_future_does_not_stay_the_last_value(postgresql, connect):
    wrong = [point(NOW + 900 * DAY, "value=9,quality=192i", name) for name in "abc"]
    connect().write([*wrong, point(name="a"), point(NOW - 20 * DAY, name="b")])
    assert postgresql.query("SELECT value FROM forebay_values_last ORDER BY name") == [(1.5,), (1.5,), (9,)]


def test_a_server_that_hides_its_timeline_is_still_compared(postgresql, connect):
    postgresql.query("REVOKE ALL ON FUNCTION pg_current_wal_lsn FROM PUBLIC")
    client = connect()
    client.write([point()], Receipt("w", 1))
    assert client.inspect("w", BEGINNING, {1}).receipts == {1}


@both_layouts
def test_any_unlogged_table_with_values_or_tags_is_unsafe(postgresql, connect, partitioned):
    client = connect(partitioned=partitioned)
    for table in ("forebay_values_data_other", "forebay_values_tags") if partitioned else ("forebay_values",):
        postgresql.query(f"ALTER TABLE {table} SET UNLOGGED")
        assert client.inspect("w", BEGINNING, ()).unsafe_reason == f"the table {table} is unlogged"
        postgresql.query(f"ALTER TABLE {table} SET LOGGED")
        assert client.inspect("w", BEGINNING, ()).unsafe_reason == ""


def test_a_dump_or_a_locked_old_partition_holds_up_no_write(postgresql, connect):
    client = connect(timeout="20s")
    client.write([point(NOW - 70 * DAY)])
    [(old,)] = postgresql.query("SELECT tableoid::regclass::text FROM forebay_values_data")
    with postgresql.connect() as other, other.transaction():
        other.execute(f"LOCK {old}; LOCK forebay_values_data IN ACCESS SHARE MODE")
        client.write([point()])
        assert (client.has_row(point()), client.has_row(point(NOW + 1))) == (True, False)
        assert "cannot create a partition" in client.maintain()
        with pytest.raises(RefusedValuesError) as raised:
            client.write([point(NOW - 70 * DAY + 1), point(NOW + 1), point(NOW - 70 * DAY + 2)])
        assert (raised.value.named, client.has_row(point(NOW + 1))) == ({0: LOCKED, 2: LOCKED}, True)
    assert (client.maintain(), count(postgresql, "forebay_values_data_other")) == ("", 0)


@both_layouts
def test_the_output_waits_for_a_restore_and_then_finds_the_older_mark(postgresql, connect, partitioned):
    client, mark = connect(partitioned=partitioned), Mark(2, 10, NOW // 10**6 + 1)
    client.write([point()], Receipt("w", 1))
    client.write_mark("w", mark)
    postgresql.tool("pg_dump", "-Fc", "-f", "dump", "plant")
    client.write([point(NOW + 1)], Receipt("w", 3))
    postgresql.tool("pg_restore", "--clean", "-d", "plant", "dump")
    assert client.inspect("w", mark, {1, 3})[:2] == (mark, {1})

    postgresql.query("DROP SCHEMA public CASCADE; CREATE SCHEMA public; GRANT ALL ON SCHEMA public TO PUBLIC")
    postgresql.tool("pg_restore", "--section=pre-data", "-d", "plant", "dump")
    with pytest.raises(UnavailableError):
        client.write([point(NOW + tie) for tie in range(1000)])
    with pytest.raises(UnavailableError, match="during a restore"):
        client.inspect("w", mark, ())
    postgresql.tool("pg_restore", "--section=data", "--section=post-data", "-d", "plant", "dump")
    assert (client.inspect("w", mark, ()).mark, count(postgresql)) == (mark, 1)


def test_a_login_with_the_rights_of_an_earlier_release_writes_without_a_mark(postgresql, connect):
    postgresql.query("ALTER DATABASE plant OWNER TO admin")
    postgresql.query(
        schema.create_table("forebay_values") + f"GRANT SELECT, INSERT, UPDATE ON forebay_values TO {USER}"
    )
    client = connect()
    client.write([point()])
    assert client.has_row(point())
    assert "--sql" in client.inspect("w", BEGINNING, ()).no_mark_reason


def test_a_second_host_and_a_long_name_in_another_schema_work(postgresql, connect):
    postgresql.query(f"CREATE SCHEMA own AUTHORIZATION {USER}")
    table = "own." + "t" * 63
    client = connect(url=f"{postgresql.url(free_port())},127.0.0.1:{postgresql.port}", table=table)
    client.write([point()], Receipt("w", 1))
    assert (client.maintain(), count(postgresql, table)) == ("", 1)


def test_hosts_that_are_down_do_not_hide_a_refused_login(postgresql, connect):
    down = f"127.0.0.1:{free_port()}"
    with pytest.raises(UnavailableError, match="password authentication failed") as raised:
        connect(url=f"postgresql://{down},127.0.0.1:{postgresql.port},{down}", password="wrong")
    assert raised.type is UnavailableError


def test_a_stand_in_for_timescaledb_is_asked_for_the_hypertable_and_the_retention(postgresql, connect):
    postgresql.query("""
        INSERT INTO pg_extension VALUES (999999, 'timescaledb', 10, 'public'::regnamespace, false, '2');
        CREATE TABLE calls (relation text, span text);
        CREATE FUNCTION create_hypertable(regclass, name, chunk_time_interval interval, create_default_indexes bool)
            RETURNS void SECURITY DEFINER LANGUAGE sql AS 'INSERT INTO public.calls VALUES ($1, $3)';
        CREATE FUNCTION drop_chunks(regclass, older_than interval)
            RETURNS void SECURITY DEFINER LANGUAGE sql AS 'INSERT INTO public.calls VALUES ($1, $2)'""")
    client = connect(retention="90d")
    client.write([point()])
    assert (client.maintain(), count(postgresql), count(postgresql, "pg_inherits")) == ("", 1, 0)
    assert postgresql.query("TABLE calls") == [
        ("forebay_values_data", "7 days"),
        ("public.forebay_values_data", "90 days"),
    ]


def test_the_compose_dashboard_works_with_its_read_only_login(postgresql, connect):
    compose = (Path(__file__).parents[3] / "images/container/compose.yaml").read_text().replace("$$", "$")
    rights = re.findall(r"^ +((?:GRANT|ALTER DEFAULT) .*;)$", compose, re.MULTILINE)
    postgresql.query("CREATE ROLE grafana; " + "".join(rights).replace(" plant", f" {USER}"))
    steady = point(NOW - 30 * DAY, name="setpoint")
    connect().write([steady, point(), point(NOW + 10**9, "quality=0i"), point(NOW, FIELDS[4], "on")])
    connect("south").write([point()])
    client = connect()
    client.prepare_facts()
    gap = Gap("output:db", 1, 1, GAP, "press", "line/ü", ".*", NOW // 10**6 - 5000, None, "crash", None, False, False)
    client.write_facts(FactBatch("", [NamedSource("line/ü", "press", "Press 1", "Press shop")], [gap]))
    macros = {
        "${gateway:sqlstring}": "'north'",
        "${machine:sqlstring}": "'press'",
        "$__timeFrom()": "now() - interval '1 day'",
        "$__timeTo()": "now() + interval '1 minute'",
        "$__timeGroupAlias(moment, $__interval)": "moment",
    }
    found = []
    with postgresql.connect() as grafana:
        grafana.execute("SET ROLE grafana")
        for query in re.findall(r'"(SELECT .*)"', compose):
            for macro, text in macros.items():
                query = query.replace(macro, text)
            found.append(grafana.execute(query).fetchall())
        assert grafana.execute("SELECT has_table_privilege('forebay_values', 'DELETE')").fetchone() == (False,)
    gateways, machines, marks, plotted, latest = found
    assert (gateways, machines) == ([("north",), ("south",)], [("Press shop / Press 1", "press")])
    assert [mark[2] for mark in marks] == ["gap: crash"]
    assert {row[1:] for row in plotted} == {("on", 1), ("setpoint", 1.5), ("speed", 1.5), ("speed", None)}
    assert [row[0] for row in latest] == ["on", "setpoint", "speed"]


def test_upkeep_calls_no_function_from_the_schema_of_the_tables(postgresql, connect):
    connect()
    for signature in ("format(text, regclass)", "format(text, text)", "format(text, text, text)"):
        postgresql.query(f"CREATE FUNCTION {signature} RETURNS text LANGUAGE plpgsql AS $$BEGIN RAISE 'called'; END$$")
    partition = "pg_tables WHERE tablename = 'forebay_values_data_2020_01'"
    postgresql.query("SELECT forebay_values_add_month('2020-01-15')")
    assert count(postgresql, partition) == 1
    postgresql.query("SELECT forebay_values_expire('1 year')")
    assert count(postgresql, partition) == 0


def test_a_mark_is_not_written_to_another_server_than_the_inspected_one(postgresql, connect):
    client = connect()
    client.close()  # so it sees no broken connection, as behind a pooler
    postgresql.stop()
    postgresql.start()
    with pytest.raises(UnavailableError, match="restarted or replaced"):
        client.write_mark("w", Mark(1, 2, 3))
    assert client.inspect("w", BEGINNING, ()).mark is None
    client.write_mark("w", Mark(1, 2, 3))
    assert client.inspect("w", BEGINNING, ()).mark == Mark(1, 2, 3)
