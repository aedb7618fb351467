"""Machines, gaps and completeness in real databases."""

import contextlib
import re
import time
from datetime import UTC, datetime

import psycopg
import pytest

from gateway.common.status.facts import GAP, INTERRUPTION, Complete, Gap, Sweep
from gateway.connectors.outputs.database import FactBatch, FactsRefusedError, NamedSource, Source
from gateway.connectors.outputs.points import of_gateway
from gateway.connectors.outputs.postgresql import schema
from gateway.connectors.outputs.postgresql.client import PostgreSql
from tests.support.aged.virtual_gateway import VirtualGateway
from tests.support.aged.virtual_outputs import virtual_outputs
from tests.support.mqtt import wire_format as mqtt
from tests.support.peers.databases import PASSWORD, USER, PgBouncer, Postgres
from tests.support.peers.required import require
from tests.support.peers.timescale import Timescale
from tests.support.process.harness import REPO
from tests.support.sparkplug import spb_bytes as spb
from tests.system.outputs.clients import client_of
from tests.system.outputs.points import NOW, point, row_of

T = NOW // 10**6 - 3_600_000
WRITER = "output:db"


def gap(since_s, until_s, as_of=T, **fields):
    """Its period has the report's margin."""
    until = None if until_s is None else T + 1000 * until_s + 1000
    made = Gap(
        WRITER,
        as_of,
        since_s,
        GAP,
        "press",
        "line/ü",
        "^(line/ü)$",
        T + 1000 * since_s - 1000,
        until,
        "quota",
        3,
        False,
        False,
    )
    return made._replace(**fields)


def at(second, fields="value=1.5,quality=192i"):
    return point((T + 1000 * second) * 10**6, fields)


def prepared(server, **keys):
    client = PostgreSql(row_of(server, **keys), "north")
    client.create()
    assert client.prepare_facts()
    return contextlib.closing(client)


def durations(server, first_s, last_s, gateway="north"):
    period = ", ".join(f"to_timestamp({T // 1000 + second})" for second in (first_s, last_s))
    found = server.query(
        f"SELECT value, seconds, complete FROM forebay_values_durations('{gateway}', 'line/ü', 'speed', {period})"
    )
    [complete] = {row[2] for row in found}
    return [row[:2] for row in found], complete


def machines_in(database):
    if database.type == "postgresql":
        found = database.has_table() and database.query(
            "SELECT source, machine, label, machine_group FROM forebay_values_catalog"
        )
        return {(source, machine, label, group or "") for source, machine, label, group in found or ()}
    query = re.search(r"SELECT last\(machine\).*", (REPO / "docs/deliver/influxdb.md").read_text())[0]
    topics = {row["value"] for row in database.query("SHOW TAG VALUES FROM forebay_machines WITH KEY = topic")}
    rows = {
        topic: database.query(query.replace("GROUP BY", f"WHERE topic = '{topic}' GROUP BY"))[0] for topic in topics
    }
    return {(topic, row["machine"], row["label"], row["machine_group"]) for topic, row in rows.items()}


def gaps_in(database, gateway):
    if database.type == "postgresql":
        query = f"SELECT cause, until IS NULL FROM forebay_values_gaps WHERE gateway = '{gateway}' ORDER BY since"
        return database.query(query)
    rows = database.query(f"SELECT cause, ongoing FROM forebay_gaps WHERE gateway = '{gateway}' AND withdrawn = false")
    return [(row["cause"], row["ongoing"]) for row in rows]


def complete_until(database, gateway):
    if database.type == "postgresql":
        [(until,)] = database.query(f"SELECT complete_until FROM forebay_values_complete WHERE gateway = '{gateway}'")
        return round(until.timestamp() * 1000)
    return database.query(f"SELECT last(complete_until) FROM forebay_complete WHERE gateway = '{gateway}'")[0]["last"]


def test_labels_and_gaps_follow_the_gateway_and_return_after_a_restore(database, tmp_path):
    (tmp_path / "password").write_text(PASSWORD)
    (tmp_path / "forebay.toml").write_text(f'data_dir = "{tmp_path}/data"\nname = "north"\n')
    with virtual_outputs(), VirtualGateway(tmp_path, T) as gateway:
        login = f"--database plant --user {USER} --password-file {tmp_path}/password"
        gateway.run(f"output add {database.type} history {database.url()} {login} --topic '#'")
        gateway.run("source add press --topic 'line4/press/#' --silence never")
        everything = gateway.collector("spy", "#")
        plc = gateway.wire("plc")
        plc.publish_done("line4/press/data", b'{"force": 1}')
        node = gateway.wire("robot")
        node.publish_done(
            "spBv1.0/hall/NBIRTH/robot", spb.nbirth(0, 0, gateway.machine.utc_ms, spb.metric("arm/x", 1, 1))
        )
        time.sleep(20)
        robot = ("uns/hall/robot/_/arm/x", "hall/robot", "hall/robot", "hall")
        assert machines_in(database) == {("line4/press/data", "press", "press", ""), robot}
        with gateway.machine.paused():
            database.back_up()
        assert len(everything.received) == 2
        plc.send(mqtt.disconnect(4))
        node.close()
        time.sleep(90)
        assert sorted(gaps_in(database, "north")) == [("connection", True), ("offline", True)]
        rows, series = database.rows(), database.type == "influxdb" and database.query("SHOW SERIES")

        gateway.run("source set press --label 'Press \"1\"' --group 'Press shop'")
        time.sleep(20)
        named = {("line4/press/data", "press", 'Press "1"', "Press shop"), robot}
        assert (machines_in(database), database.rows()) == (named, rows)
        assert series == (database.type == "influxdb" and database.query("SHOW SERIES"))

        with gateway.machine.paused():
            database.restore()
        time.sleep(60)
        assert machines_in(database) == named
        assert ("connection", True) in gaps_in(database, "north")
        assert 0 < gateway.machine.utc_ms - complete_until(database, "north") < 15_000


def test_complete_stays_before_a_refused_message_and_before_copies(postgresql, tmp_path):
    (tmp_path / "password").write_text(PASSWORD)
    (tmp_path / "forebay.toml").write_text(f'data_dir = "{tmp_path}/data"\nname = "north"\n')
    with virtual_outputs(), VirtualGateway(tmp_path, T) as gateway:
        login = f"--user {USER} --password-file {tmp_path}/password"
        gateway.run(f"output add postgresql history {postgresql.url()}/plant {login} --topic '#'")
        plc, first = gateway.wire("plc"), gateway.machine.utc_ms
        plc.publish_done("press", b'{"force": 1}')
        time.sleep(100)
        postgresql.query("ALTER TABLE forebay_values_data ADD CONSTRAINT small CHECK (value < 5)")
        refused = gateway.machine.utc_ms
        plc.publish_done("press", b'{"force": 7}')
        for _ in range(60):
            time.sleep(1)
            assert complete_until(postgresql, "north") < refused
        plc.publish_done("press", b'{"force": 2}')  # which makes the other a dead letter
        for _ in range(20):
            time.sleep(1)
            assert complete_until(postgresql, "north") < refused or gaps_in(postgresql, "north")
        assert complete_until(postgresql, "north") > refused

        postgresql.query("ALTER TABLE forebay_values_data DROP CONSTRAINT small; DELETE FROM forebay_values")
        postgresql.query("ALTER TABLE forebay_values_data ADD CONSTRAINT nothing CHECK (false)")
        gateway.run("resend history --since 1h", None)
        time.sleep(12)
        assert complete_until(postgresql, "north") < first
        postgresql.query("ALTER TABLE forebay_values_data DROP CONSTRAINT nothing")
        time.sleep(40)
        assert len(postgresql.rows()) == 3
        assert gateway.machine.utc_ms - complete_until(postgresql, "north") < 15_000


@pytest.mark.parametrize("name", ["", "lyon/line 4"])
def test_points_and_facts_can_name_another_gateway(database, name):
    stored_as = name or "north"
    with client_of(database) as client:
        client.create()
        client.prepare_facts()
        own, other = at(0), of_gateway([at(0, "value=2,quality=192i")], "lyon/line 4")[0]
        client.write([other])
        assert (client.has_row(other), client.has_row(own)) == (True, False)
        client.write([own, other])
        assert sorted(row.value for row in database.rows()) == [1.5, 2]
        assert set(client.take_new_sources()) == {Source("", "line/ü"), Source("lyon/line 4", "line/ü")}
        assert list(client.stored_sources(name)) == ["line/ü"]

        told = [gap(0, 5, cause="old"), gap(100, 105, cause="confirmed"), gap(200, None, cause="lasts")]
        client.write_facts(FactBatch(name, [NamedSource("line/ü", "press", "P", "")], told))
        assert gaps_in(database, stored_as) == [("old", False), ("confirmed", False), ("lasts", True)]
        sweep, complete = Sweep(WRITER, T + 1, T + 50_000, 1), Complete(WRITER, T + 1, T, WRITER)
        client.write_facts(FactBatch(name, [], [gap(200, 300, T + 1, cause="lasts")], sweep, complete))
        assert gaps_in(database, stored_as) == [("old", False), ("lasts", False)]
        assert complete_until(database, stored_as) == T

        client.write_facts(FactBatch(name, [], [gap(400, None, T + 2, cause="of a lost card")]))
        client.write_facts(FactBatch(name, sweep=Sweep(WRITER, T + 600_000, T + 500_000, T + 500_000)))
        assert gaps_in(database, stored_as)[2:] == [("of a lost card", False)]


@pytest.mark.parametrize(("kind", "partitioned"), [(Postgres, True), (Postgres, False), (Timescale, True)])
def test_a_bad_row_or_a_gap_ends_a_duration(shared_databases, kind, partitioned):
    server = shared_databases.as_new(kind)
    with prepared(server, partitioned=partitioned) as client:
        numbers = [at(second, f"value={second},quality=192i") for second in (-30 * 86_400, 10, 30, 100, 200, 300)]
        client.write([*numbers, at(20, "value=9,quality=0i")])
        assert durations(server, 0, 15) == ([(-30 * 86_400, 10), (10, 5)], False), "nothing says that it is complete"
        gaps = [gap(50, 60), gap(110, 120, is_filled=True), gap(130, 140, source_pattern="^(other)$")]
        gaps += [gap(150, 160, kind=INTERRUPTION, cause="missed_polls"), gap(250, 300, kind=INTERRUPTION)]
        client.write_facts(FactBatch("", [], gaps, None, Complete(WRITER, T, T + 400_000, WRITER)))
    assert durations(server, 0, 15) == ([(-30 * 86_400, 10), (10, 5)], True)
    assert durations(server, 10, 10) == ([(10, 0)], True)
    assert durations(server, 15, 40) == ([(10, 5), (None, 0), (30, 10)], False)
    assert durations(server, 40, 105) == ([(30, 10), (100, 5)], False)
    assert durations(server, 70, 80) == ([(30, 0)], False), "a change may have been lost before the period"
    assert durations(server, 100, 240) == ([(100, 100), (200, 40)], True)
    assert durations(server, 240, 310) == ([(200, 10), (300, 10)], False)
    assert durations(server, 310, 400) == ([(300, 90)], True)
    assert durations(server, 310, 500) == ([(300, 90)], False)
    assert durations(server, -40 * 86_400, -35 * 86_400) == ([(None, 0)], False)
    assert server.query("SELECT name, machine FROM forebay_values_catalog") == [("speed", None)]


@pytest.mark.parametrize(("cause", "is_complete"), [("gateway_down", True), ("quota", False)])
def test_a_steady_value_holds_again_from_the_birth_that_ends_the_gap_of_a_stop(postgresql, cause, is_complete):
    with prepared(postgresql) as client:
        client.write([at(10), at(60)])
        client.write_facts(
            FactBatch("", [], [gap(50, 60, cause=cause)], None, Complete(WRITER, T, T + 400_000, WRITER))
        )
    assert [durations(postgresql, second, second)[1] for second in (40, 55, 300)] == [True, False, is_complete]


@pytest.mark.parametrize(
    ("rows_s", "others", "is_complete"),
    [
        pytest.param([10], [], True, id="the birth keeps the old time"),
        pytest.param([10, 45], [], True, id="the clock is behind"),
        pytest.param([10, 60], [gap(50, 170, cause="gateway_down", ends_with_birth=True, id=3)], True, id="many nodes"),
        pytest.param([10], [gap(59, 60)], False, id="the birth is lost"),
        pytest.param([10], [gap(55, 100, kind=INTERRUPTION, cause="uncollected")], False, id="it is not taken"),
        pytest.param([10], [gap(100, 110, kind=INTERRUPTION, cause="gateway_down")], False, id="no birth follows"),
    ],
)
def test_a_birth_confirms_a_steady_value(postgresql, rows_s, others, is_complete):
    stop = gap(50, 55, kind=INTERRUPTION, cause="gateway_down")
    absence = gap(50, 60, kind=INTERRUPTION, cause="connection", ends_with_birth=True, id=2)
    with prepared(postgresql) as client:
        client.write([at(second) for second in rows_s])
        client.write_facts(FactBatch("", [], [stop, absence, *others], None, Complete(WRITER, T, T + 400_000, WRITER)))
    assert [durations(postgresql, second, second)[1] for second in (40, 57, 300)] == [True, False, is_complete]


def outage(since_s, until_s, **fields):
    return gap(since_s, until_s, **{"kind": INTERRUPTION, "cause": "connection", "id": until_s or 0} | fields)


def store(server, rows_s, gaps):
    with prepared(server) as client:
        client.write([at(second, f"value={second},quality=192i") for second in rows_s])
        client.write_facts(FactBatch("", [], gaps, None, Complete(WRITER, T, T + 400_000, WRITER)))


BORN = outage(50, 60, ends_with_birth=True)
DOWN = outage(50, 55, topic="#", source_pattern=".*", cause="gateway_down")


@pytest.mark.parametrize(
    ("rows_s", "gaps", "stretches"),
    [
        pytest.param([10], [BORN], [(10, 20, 30), (10, 60, 40)], id="a row before the hole"),
        pytest.param([10, 55], [BORN], [(10, 20, 30), (55, 55, 0), (55, 60, 40)], id="a row inside it"),
        pytest.param([10, 60], [BORN], [(10, 20, 30), (60, 60, 40)], id="the birth has a row"),
        pytest.param([10, 70], [BORN], [(10, 20, 30), (10, 60, 10), (70, 70, 30)], id="a later row"),
        pytest.param([10], [BORN, BORN._replace(id=1)], [(10, 20, 30), (10, 60, 40)], id="of two machines"),
        pytest.param([10], [gap(30, 40), BORN], [(10, 20, 10), (10, 60, 40)], id="an earlier loss"),
        pytest.param([10], [BORN, outage(50, 61)], [(10, 20, 30)], id="its device stays away"),
        pytest.param([10], [BORN, outage(70, None)], [(10, 20, 30), (10, 60, 10)], id="it leaves again"),
        pytest.param(
            [10],
            [BORN, outage(70, 80, ends_with_birth=True)],
            [(10, 20, 30), (10, 60, 10), (10, 80, 20)],
            id="two births",
        ),
        pytest.param([10, 52], [DOWN, outage(50, 60, is_filled=True)], [(10, 20, 32), (52, 52, 48)], id="a buffer"),
        pytest.param([10], [DOWN, outage(30, 50, is_filled=True)], [(10, 20, 30)], id="a buffer of another time"),
        pytest.param([10], [DOWN, gap(50, 60, is_filled=True)], [(10, 20, 30)], id="a resend is no buffer"),
        pytest.param(
            [10, 52, 60],
            [DOWN, outage(50, 53, is_filled=True), outage(53, 60)],
            [(10, 20, 32), (52, 52, 1), (60, 60, 40)],
            id="a short buffer",
        ),
    ],
)
def test_each_stretch_in_which_a_value_is_known_has_a_row(postgresql, rows_s, gaps, stretches):
    store(postgresql, rows_s, gaps)
    period = ", ".join(f"to_timestamp({T // 1000 + second})" for second in (20, 100))
    query = f"""SELECT value, extract(epoch FROM since) - {T // 1000}, seconds
        FROM forebay_values_durations('north', 'line/ü', 'speed', {period})"""
    assert postgresql.query(query) == stretches


def test_a_period_is_complete_from_the_moment_of_a_birth(postgresql):
    store(postgresql, [10], [BORN])
    assert durations(postgresql, 60, 60) == ([(10, 0)], True)
    assert durations(postgresql, 60, 90) == ([(10, 30)], True)
    assert durations(postgresql, 59, 90) == ([(10, 0), (10, 30)], False)


def complete_names(server, second):
    moment = f"to_timestamp({T // 1000 + second})"
    found = server.query(f"""SELECT name FROM forebay_values_catalog,
        forebay_values_durations(gateway, source, name, {moment}, {moment}) WHERE complete""")
    return {name for (name,) in found}


NAMES = {"m1/kwh", "m1/phase/a", "energy", "m10/kwh", "kwh"}
OF_DEVICES = [
    outage(10, 20, names="energy\nm1/", confirms_names=True),
    outage(12, 15, except_names="energy\nm1/\nm10/"),
    outage(30, None, names="m10/"),
]


def store_devices(client):
    client.write([point(T * 10**6, name=name) for name in NAMES])
    assert client.prepare_facts()
    client.write_facts(FactBatch("", [], OF_DEVICES, None, Complete(WRITER, T, T + 400_000, WRITER)))


def test_a_device_on_a_shared_topic_interrupts_and_confirms_only_its_own_names(postgresql):
    with prepared(postgresql) as client:
        store_devices(client)
    lacking = [NAMES - complete_names(postgresql, second) for second in (5, 10, 25, 40)]
    assert lacking == [set(), {"m1/kwh", "m1/phase/a", "energy"}, {"kwh"}, {"kwh", "m10/kwh"}]


@pytest.mark.parametrize("partitioned", [True, False])
@pytest.mark.parametrize("owner", [USER, "admin"])
def test_the_facts_of_0_10_0_are_upgraded_if_the_login_owns_them(postgresql, partitioned, owner):
    with prepared(postgresql, partitioned=partitioned) as client:
        postgresql.query(f"""
            DROP FUNCTION forebay_values_gap_keys CASCADE;
            UPDATE pg_proc SET prosrc = replace(prosrc, 'except_names', '') WHERE proname = 'forebay_values_durations';
            ALTER TABLE forebay_values_gaps DROP names, DROP except_names, OWNER TO {owner};
            GRANT ALL ON forebay_values_gaps TO {USER}""")
        store_devices(client)
        assert postgresql.query("SELECT ends_with_birth FROM forebay_values_gaps") == [(False,)] * 3
        assert client.maintain() == ""
        if owner != USER:
            assert postgresql.query("SELECT to_regproc('forebay_values_gap_keys')") == [(None,)]
            postgresql.query(schema.for_administrator(row_of(postgresql, partitioned=partitioned)))
        assert complete_names(postgresql, 25) == set()
        store_devices(client)
    assert complete_names(postgresql, 25) == NAMES - {"kwh"}


@pytest.mark.parametrize(
    ("pattern", "source"),
    [
        (r"^(a\.b/\(c\|d\)\\|other)$", "a.b/(c|d)\\"),
        (r"^(g/n|spBv1\.0/g/[^/]*/n(/.*)?|uns/g/n(/.*)?)$", "uns/g/n/_/arm/x"),
        (r"^(g/n|spBv1\.0/g/[^/]*/n(/.*)?|uns/g/n(/.*)?)$", "spBv1.0/g/NDATA/n"),
        ("^(hall/|yard/)?(press(/.*)?)$", "press"),
        ("^(lyon/)(hall/|yard/)?(press)$", "lyon/yard/press"),
        ("^(hall-)([^/]*/press)$", "hall-4/press"),
        ("^(/press/)$", "/press/"),
        ("^(pres+)$", "press"),
        ("ress", "press"),
    ],
)
def test_the_index_finds_each_pattern_that_matches(postgresql, pattern, source):
    store(postgresql, [0], [gap(50, 60, source_pattern=pattern)])
    with postgresql.connect() as connection:
        connection.execute("UPDATE forebay_values SET source = %s", [source])
    assert [complete_names(postgresql, second) for second in (40, 70)] == [{"speed"}, set()]


@pytest.mark.parametrize(
    ("source", "name", "pattern", "names"),
    [
        ("hall/a/m{}", "speed", "^(hall/a/m{0})$", ""),
        ("l4/uns/g/m{}/_/speed", "speed", r"^(l4/)?(g/m{0}|spBv1\.0/g/[^/]*/m{0}(/.*)?|uns/g/m{0}(/.*)?)$", ""),
        ("shop", "m{}/speed", "^(shop)$", "m{}/"),
    ],
)
def test_a_tag_reads_only_its_own_gaps(postgresql, source, name, pattern, names):
    gaps = [
        outage(second, second + 1, id=number, source_pattern=pattern.format(number), names=names.format(number))
        for number in range(200)
        for second in range(10, 60, 10)
    ]
    store(postgresql, [0], gaps)
    with postgresql.connect() as connection, connection.transaction():
        connection.execute("UPDATE forebay_values SET source = %s, name = %s", [source.format(7), name.format(7)])
        connection.execute("ANALYZE")
        query = "SELECT seq_tup_read + idx_tup_fetch FROM pg_stat_xact_user_tables WHERE relname ~ 'values_gaps$'"
        [(before,)] = connection.execute(query)
        assert connection.execute("""SELECT seconds FROM forebay_values_catalog,
            forebay_values_durations(gateway, source, name, '2000-01-01', now())""").fetchall() == [(10,)]
        assert connection.execute(query).fetchall() == [(before + 5,)]


def test_a_line_has_only_the_gaps_under_its_name_and_its_latest_completeness(postgresql):
    with prepared(postgresql) as client:
        client.write(of_gateway([at(0)], "south"))
        client.write_facts(FactBatch("south", complete=Complete("$uplink/a", T + 9, T + 400_000, "$uplink/a")))
        client.write_facts(FactBatch("south", complete=Complete("$uplink/a", T, T, "$uplink/a")))  # a resent one
        client.write_facts(FactBatch("", [], [gap(10, 20), gap(50, 60)]))
        client.write_facts(FactBatch("south", [], [gap(50, 60, writer="central " + WRITER)]))
    assert [durations(postgresql, 0, last, "south")[1] for last in (40, 70)] == [True, False]


def test_a_renamed_output_holds_nothing_back_but_a_second_one_does(postgresql):
    with prepared(postgresql) as client:
        client.write_facts(FactBatch("", [], [gap(0, None)], None, Complete(WRITER, T, T, WRITER)))
        client.write_facts(FactBatch("", complete=Complete("output:b", T + 5, T + 5, f"output:b\n{WRITER}")))
        assert complete_until(postgresql, "north") == T
        client.write_facts(FactBatch("", complete=Complete("output:b", T + 9, T + 9, "output:b")))
    assert (complete_until(postgresql, "north"), gaps_in(postgresql, "north")) == (T + 9, [("quota", False)])


@pytest.mark.parametrize("partitioned", [True, False])
def test_without_rights_the_values_flow_until_the_administrators_sql_adds_the_facts(postgresql, partitioned):
    row = row_of(postgresql, table="own.plant", partitioned=partitioned)
    postgresql.query(f"CREATE SCHEMA own; GRANT ALL ON SCHEMA own TO {USER}")
    with contextlib.closing(PostgreSql(row, "north")) as client:
        assert not client.prepare_facts()
        client.create()
        postgresql.query(f"REVOKE CREATE ON SCHEMA own FROM {USER}")
        with pytest.raises(FactsRefusedError, match="--sql"):
            client.prepare_facts()
        client.write([at(0)])
        postgresql.query("CREATE ROLE reader; CREATE ROLE other; GRANT USAGE ON SCHEMA own TO reader, other")
        postgresql.query("GRANT SELECT ON ALL TABLES IN SCHEMA own TO reader")
        postgresql.query(schema.for_administrator(row))
        assert client.prepare_facts()
        client.write_facts(FactBatch("", [NamedSource("line/ü", "press", "P", "")]))
    query = "SELECT label, d.value FROM own.plant_named, own.plant_durations(gateway, source, name, now(), now()) AS d"
    with postgresql.connect() as connection:
        connection.execute("SET ROLE reader")
        assert connection.execute(query).fetchall() == [("P", 1.5)]
        connection.execute("SET ROLE other")
        with pytest.raises(psycopg.errors.InsufficientPrivilege):
            connection.execute("SELECT * FROM own.plant_durations('north', 'line/ü', 'speed', now(), now())")


def test_a_dump_without_the_facts_can_replace_the_values(postgresql):
    with contextlib.closing(PostgreSql(row_of(postgresql), "north")) as client:
        client.create()
        client.write([at(0)])
        postgresql.back_up()
        client.prepare_facts()
        client.write([at(1)])
    postgresql.tool("pg_restore", "--clean", "-d", "plant", "dump")
    assert postgresql.query("SELECT time FROM forebay_values_named") == [(datetime.fromtimestamp(T / 1000, UTC),)]


def test_the_facts_pass_a_pooler(postgresql):
    require(missing=PgBouncer.why_missing())
    with PgBouncer(postgresql.port) as pooler, prepared(postgresql, url=postgresql.url(pooler.port)) as client:
        complete = Complete(WRITER, T, T, WRITER)
        assert not client.has_facts(complete)
        client.write_facts(FactBatch("", [], [gap(0, 1)], Sweep(WRITER, T, 0, 0), complete))
        assert client.has_facts(complete)
    assert gaps_in(postgresql, "north") == [("quota", False)]


def test_no_value_holds_while_the_output_does_not_take_its_topic(postgresql, tmp_path):
    (tmp_path / "password").write_text(PASSWORD)
    (tmp_path / "forebay.toml").write_text(f'data_dir = "{tmp_path}/data"\nname = "north"\n')
    with virtual_outputs(), VirtualGateway(tmp_path, time.time_ns() // 10**6 - 3_600_000) as gateway:
        login = f"--user {USER} --password-file {tmp_path}/password"
        gateway.run(f"output add postgresql db {postgresql.url()}/plant {login} --topic '#'")
        middles = []
        for topics in ("#", "line/press", "line/#"):
            gateway.run(f"output set db --topic '{topics}' --yes")
            device = gateway.wire("device")
            for second in range(30):
                for topic in ("line/press", "line/oven"):
                    device.publish_done(topic, b'{"n": %d}' % second)
                middles += [gateway.machine.utc_ms / 1000] if second == 15 else []
                time.sleep(1)
            device.send(mqtt.disconnect(4))
        time.sleep(15)
    period = "to_timestamp({0}), to_timestamp({0} + 3)"
    query = f"""SELECT DISTINCT source, complete FROM forebay_values_catalog,
        forebay_values_durations(gateway, source, name, {period}) ORDER BY source"""
    assert [postgresql.query(query.format(middle)) for middle in middles] == [
        [("line/oven", is_taken), ("line/press", True)] for is_taken in (True, False, True)
    ]


def test_an_emptied_table_is_not_complete(postgresql):
    with prepared(postgresql) as client:
        client.write_facts(FactBatch("", complete=Complete(WRITER, T, T, WRITER)))
    postgresql.query("TRUNCATE forebay_values_data")
    assert postgresql.query("SELECT complete_until FROM forebay_values_complete") == [(None,)]


def test_the_gap_of_a_removed_output_ends(database):
    with client_of(database) as client:
        client.create()
        assert client.prepare_facts()
        client.write_facts(FactBatch("", gaps=[gap(5, None)], complete=Complete(WRITER, T, T, WRITER)))
        assert gaps_in(database, "north") == [("quota", True)]
        client.write_facts(FactBatch("", complete=Complete("output:new", T + 9000, T, "output:new")))
    assert gaps_in(database, "north") == [("quota", False)]


def test_the_catalog_has_a_tags_present_unit(postgresql):
    with prepared(postgresql) as client:
        for second, unit in enumerate((b"kWh", b"Wh")):
            client.write([at(second).replace(b"quality=192i", b'quality=192i,unit="%b"' % unit)])
    assert postgresql.query("SELECT name, unit FROM forebay_values_catalog") == [("speed", "Wh")]
