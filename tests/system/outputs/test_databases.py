"""An output from the command line to the rows of a real database."""

import datetime
import shutil
import time

import pytest
import trustme

from tests.support.aged.fixtures import AGED, NEW
from tests.support.peers.databases import PASSWORD, USER, Influx, Postgres, Row
from tests.support.sparkplug import messages as sparkplug
from tests.system.outputs.site import DEAD_LETTERS, SESSION
from tests.system.outputs.stored_values import ODD_NAME, ODD_TEXT, T, store, values_in, wait_for_mark

only_influxdb = pytest.mark.parametrize("database", [Influx], indirect=True)
only_postgresql = pytest.mark.parametrize("database", [Postgres], indirect=True)


@pytest.mark.parametrize("age", [NEW, AGED])
def test_each_value_becomes_one_row_also_after_a_resend(site, database, age):
    assert "the database accepts writes" in site.add_output(database, "-t 'spBv1.0/#' --decimal-comma").out
    site.run("source add node --node g/e --own-times --silence never")  # its birth is dated long ago
    assert database.rows() == []
    readings = {"speed": 1.5, "count": 2**63 + 1, "running": False, ODD_NAME: ODD_TEXT, "nul\0": "a\0b", "none": None}
    publish = site.publish if age == NEW else site.publish_as_backlog
    publish(
        [
            ("plant/a b", readings | {"timestamp": T}),
            ("plant/a b", {"speed": 2.5, "timestamp": T}),
            ("plant/oven", {"name": "heat", "value": "21,5", "unit": "°C", "timestamp": T}),
            ("plant/wave", {"timestamp": T} | {f"s{number}": number + 0.5 for number in range(25_000)}),
            ("plant/empty", b""),
            ("other/topic", {"speed": 1}),
            sparkplug.nbirth(T, metrics=[sparkplug.metric("speed", 1, 10, T)]),
            sparkplug.data(T + 1, 1, 11),
        ]
    )
    site.drains()
    rows = database.rows()
    nul = "␀" if database.type == "postgresql" else "\0"
    expected = [
        Row("plant/a b", key.replace("\0", nul), T, value) for key, value in readings.items() if value != "a\0b"
    ]
    expected += [Row("plant/a b", f"nul{nul}", T, f"a{nul}b"), Row("plant/a b", "speed", T, 2.5)]
    assert sorted(map(repr, _of(rows, "plant/a b"))) == sorted(map(repr, expected))
    assert [(row.value, row.unit) for row in _of(rows, "plant/oven")] == [(21.5, "°C")]
    assert len(_of(rows, "plant/wave")) == 25_000
    speeds = [(row.time_ms, row.value) for row in rows if row.name == "speed" and row.source.startswith("uns/")]
    assert sorted(speeds) == [(T, 10), (T + 1, 11)]
    assert _of(rows, "other/topic") == []

    site.until(lambda: site.status()["values"] == len(rows), "the values are counted")
    site.run("resend history --since 1h")
    site.until(lambda: site.status()["values"] == 2 * len(rows), "the copies are stored")
    assert len(database.rows()) == len(rows)
    report = site.json("report --destination history")
    assert (report["verdict"], report["destinations"][0]["proof"]) == ("complete", "stored")
    problems = {reason["code"] for reason in site.json("status")["health"]["reasons"]}
    if age == AGED:  # it has problems of its own
        problems = {code for code in problems if code.startswith("output")}
    assert problems == set()


def _of(rows, source):
    return [row._replace(value=_plain(row.value)) for row in rows if row.source == source]


def _plain(value):
    return value if value is None or isinstance(value, bool | str | float) else int(value)


def test_the_queue_waits_while_nothing_is_accepted(site, database):
    site.add_output(database, "--json")
    database.set_password("another-one")
    database.refuse_booleans(T)
    site.publish([("plant/a", {"running": True, "timestamp": T})])
    site.fails_with("authorization failed" if database.type == "influxdb" else "password authentication failed")
    assert "auth" in site.run("output test history", 1).err
    assert "output_failing" in [reason["code"] for reason in site.json("status")["health"]["reasons"]]
    assert "queued messages" in site.run("output remove history", 1).err

    database.set_password(PASSWORD)
    site.fails_with("it refuses the values")
    assert (site.queued(), site.status()["dead_letters"]) == (1, 0)
    site.publish([("plant/a", {"speed": 1.5, "timestamp": T})])
    site.drains()
    why = "type conflict" if database.type == "influxdb" else "no_booleans"
    assert why in site.run("queue peek --refused history --json").out
    assert why in site.run(f"queue peek '{DEAD_LETTERS}' --json").out

    if database.type == "influxdb":
        database.query("DROP MEASUREMENT history_values")
        site.run(f"queue requeue '{DEAD_LETTERS}'")  # the queue's id works as well as the output's name
    else:
        for table in ("forebay_values_data", "forebay_values_sets"):
            database.query(f"ALTER TABLE {table} DROP CONSTRAINT no_booleans")
        site.run("queue requeue history")
    site.until(lambda: Row("plant/a", "running", T, True) in database.rows(), "the dead letter is stored")
    site.drains()
    assert database.rows().count(Row("plant/a", "running", T, True)) == 1
    site.run("output remove history")
    assert SESSION not in [session["client_id"] for session in site.ask("sessions")]
    assert PASSWORD not in site.broker.log() + (site.folder / "data/audit.log").read_text()


@only_influxdb
def test_values_beyond_the_retention_are_dead_letters_at_once(site, database):
    database.query("CREATE RETENTION POLICY day ON plant DURATION 1d REPLICATION 1 DEFAULT")
    site.add_output(database, "--tag 'site=north hall' --json")
    site.publish([("plant/a", {"speed": 1.5, "timestamp": time.time_ns() // 10**6 - 3 * 86_400_000})])
    site.until(lambda: site.status()["dead_letters"] == 1, "it is a dead letter")
    site.publish([("plant/a", {"speed": 2.5})])
    site.drains()
    assert [(point["site"], point["value"]) for point in database.query("SELECT * FROM history_values")] == [
        ("north hall", 2.5)
    ]
    assert "database not found" in site.run("output test history --database other", 1).err


def test_a_restore_is_repaired_and_told_but_deleted_rows_stay_deleted(site, database):
    table = "forebay_values"
    if database.type == "influxdb":
        table = "history_values"
        database.query("CREATE RETENTION POLICY year ON plant DURATION 365d REPLICATION 1 DEFAULT")
    site.add_output(database, "--json")
    site.publish([("plant/a", {"speed": 0.5, "timestamp": time.time_ns() // 10**6 - 3 * 86_400_000})])
    store(site, 1.5)
    wait_for_mark(site, database)
    database.query(f"DELETE FROM {table} WHERE time < '{datetime.date.today() - datetime.timedelta(1)}'")
    database.back_up()
    store(site, 2.5, 3.5)
    site.run("output pause history")
    assert (site.status()["state"], site.status()["pid"]) == ("paused", None)
    site.publish([("plant/a", {"speed": 4.5})])
    database.restore()
    site.run("output resume history")
    site.until(lambda: site.status()["repaired"], "the repair ends")
    assert values_in(database) == [1.5, 2.5, 3.5, 4.5]
    report = site.json("report --destination history")
    assert (report["verdict"], [gap["cause"] for gap in report["filled"]]) == ("complete", ["table_lost"])
    site.ask("health")
    site.until(lambda: "had lost rows, and the gateway has resent" in site.broker.log(), "the notice is sent")


@only_influxdb
def test_a_login_that_cannot_read_says_so_and_still_notices_a_dropped_database(site, database):
    database.query(f"GRANT WRITE ON plant TO {USER}")
    site.add_output(database, "--json")
    store(site, 1.5)
    assert site.json("report --destination history")["destinations"][0]["proof"] == "unverified"
    database.query("DROP DATABASE plant")
    site.publish([("plant/a", {"speed": 2.5})])
    site.fails_with("database not found")
    database.query("CREATE DATABASE plant")
    database.query(f"GRANT WRITE ON plant TO {USER}")
    site.until(lambda: site.status()["repaired"], "the repair ends")
    assert values_in(database) == [1.5, 2.5]
    assert site.json("report --destination history")["gaps"] == []


@only_postgresql
def test_a_table_that_the_user_may_not_see_is_no_gap(site, database):
    site.add_output(database, "--json")
    site.publish([("plant/a", {"speed": 1.5, "timestamp": T})])
    site.drains()
    database.query("ALTER SCHEMA public OWNER TO admin; REVOKE USAGE ON SCHEMA public FROM PUBLIC")
    site.publish([("plant/a", {"speed": 2.5, "timestamp": T + 1})])
    site.until(lambda: "USAGE" in (site.status()["error"] or ""), "the output names the missing right")
    database.query("GRANT USAGE ON SCHEMA public TO PUBLIC")
    site.drains()
    assert site.json("report --destination history")["gaps"] == []
    assert sorted(row.value for row in database.rows()) == [1.5, 2.5]


@only_postgresql
def test_an_administrator_can_create_the_table_and_require_tls(site, database):
    database.query("ALTER DATABASE plant OWNER TO admin")
    database.query("REVOKE CREATE ON SCHEMA public FROM PUBLIC")
    assert "--sql" in site.add_output(database).err
    site.publish([("plant/a", {"speed": 1.5, "timestamp": T})])
    database.query(site.run("output show history --sql").out)
    site.drains()
    assert database.rows() == [Row("plant/a", "speed", T, 1.5)]

    authority, key = trustme.CA(), database.folder / "server.pem"
    authority.issue_cert("127.0.0.1").private_key_and_cert_chain_pem.write_to_path(key)
    authority.cert_pem.write_to_path(site.folder / "ca.pem")
    key.chmod(0o600)
    if database.run_as:
        shutil.chown(key, database.run_as)
    database.stop()
    database.settings |= {"ssl": "on", "ssl_cert_file": key, "ssl_key_file": key}
    database.start()
    assert "certificate" in site.run(f"output test history --url {database.url()}?sslmode=verify-full", 1).err
    site.run("output set history --tls-ca ca.pem --gateway-name second --json")
    site.publish([("plant/a", {"speed": 1.5, "timestamp": T})])
    site.drains()
    assert len(database.rows()) == 2
    own = f"SELECT DISTINCT ssl FROM pg_stat_ssl JOIN pg_stat_activity USING (pid) WHERE usename = '{USER}'"
    assert database.query(own) == [(True,)]
