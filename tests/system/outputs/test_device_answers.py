"""An answer about a topic's devices gives the stored rows their new names, and leaves none under the old ones."""

from collections import Counter

import pytest

from gateway.common.util.times import utc_ms
from tests.support.peers.databases import USER, Influx, Postgres
from tests.system.outputs.stored_values import wait_for_mark
from tests.system.outputs.traffic import kill_and_start, write_history

TOPIC = "plant/ovens"
READINGS = ("t", "u", "v", "w")


@pytest.fixture
def postgres(shared_databases):
    return shared_databases.as_new(Postgres)


def send(site, numbers, topic=TOPIC):
    """Two ovens share each time."""
    start = (utc_ms() // 60_000 - 1) * 60_000
    site.publish(
        (topic, {"id": "ab"[number % 2], "timestamp": start + number // 2} | dict.fromkeys(READINGS, number + 0.5))
        for number in numbers
    )


def stored(database, topic=TOPIC):
    return Counter((row.name, row.value) for row in database.rows() if row.source == topic)


def as_several(numbers):
    return Counter((f"{'ab'[number % 2]}/{name}", number + 0.5) for number in numbers for name in READINGS)


def as_one(numbers):
    labels = Counter(("id", "ab"[number % 2]) for number in numbers)
    return labels + Counter((name, number + 0.5) for number in numbers for name in READINGS)


def answer(site, devices):
    site.run(f"source devices {TOPIC} --{devices} --field id --yes")
    site.drains()


def assert_no_false_loss(site, database):
    wait_for_mark(site, database)
    assert "table_lost" not in site.run("report --json", None).out


def test_each_answer_replaces_the_rows_of_the_last(site, database):
    site.add_output(database)
    site.run("source add hall --topic 'plant/#' --silence never")
    send(site, range(200))
    send(site, range(4), "plant/other")
    site.drains()
    wait_for_mark(site, database)
    other = stored(database, "plant/other")
    answer(site, "several")
    assert stored(database) == as_several(range(200))
    assert_no_false_loss(site, database)
    answer(site, "one")
    assert stored(database) == as_one(range(200))
    assert stored(database, "plant/other") == other
    assert not site.status()["assurance"]["warning"]


@pytest.mark.parametrize("layout", ["--no-partitioned", "--partitioned"])
def test_only_the_device_field_is_applied_to_the_past_and_other_rows_stay(site, postgres, layout):
    site.add_output(postgres, layout)
    site.run(f"source add ovens --topic {TOPIC} --silence never")
    send(site, range(10))
    site.drains()
    postgres.query("UPDATE forebay_values SET value = 77 WHERE name = 't' AND value = 3.5")
    site.run("source set ovens --no-value 4.5 --yes")
    answer(site, "several")
    assert stored(postgres) == as_several(range(10)) + Counter([("t", 77)])
    listed = {name for (name,) in postgres.query("SELECT name FROM forebay_values_catalog")}
    assert listed == {name for name, _ in stored(postgres)}


def test_the_correction_outlasts_an_outage_and_a_crash(site, postgres):
    site.add_output(postgres)
    send(site, range(1000))
    site.drains()
    postgres.stop()
    send(site, range(1000, 1020))  # they wait in the output, under the former names
    site.run(f"source add ovens --topic {TOPIC} --device-field id")
    write_history(site)
    site.ask("resend_answered", topic=TOPIC)
    postgres.start()
    site.until(lambda: postgres.query("SELECT 1 FROM forebay_values_tags WHERE name = 'a/t'"), "the correction begins")
    kill_and_start(site)
    site.until(lambda: site.ask("resend_progress") is None, "the resend has ended")
    site.drains()
    assert stored(postgres) == as_several(range(1020))


def test_a_login_that_may_not_delete_is_named_first_and_a_resend_finishes_the_work(site, postgres):
    site.add_output(postgres)
    send(site, range(10))
    site.drains()
    postgres.query(f"REVOKE DELETE ON forebay_values_data FROM {USER}")
    site.until(lambda: site.status()["assurance"]["no_delete_reason"], "the output has looked at its rights")
    (caution,) = site.json(f"source devices {TOPIC} --field id")["cautions"]
    assert "keeps the old rows" in caution and "DELETE" in caution
    answer(site, "several")
    assert stored(postgres) == as_several(range(10)) + as_one(range(10))
    site.until(lambda: "cannot delete" in (site.status()["assurance"]["warning"] or ""), "the health says so")
    postgres.query(f"GRANT DELETE ON forebay_values_data TO {USER}")
    answer(site, "several")
    assert stored(postgres) == as_several(range(10))


def test_influxdb_keeps_the_points_between_the_deleted_ones(site, shared_databases):
    influx = shared_databases.as_new(Influx)
    site.add_output(influx, "--tag gateway=g")
    send(site, range(10))
    site.drains()
    between_ns = sorted({row.time_ms for row in influx.rows()})[2] * 10**6 + 500
    influx.write(f"history_values,gateway=g,topic={TOPIC},metric=t value=77,quality=192i {between_ns}")
    answer(site, "several")
    assert stored(influx) == as_several(range(10)) + Counter([("t", 77)])


def machines(postgres):
    return set(postgres.query("SELECT source, machine FROM forebay_values_named"))


@pytest.mark.parametrize("declaration", ["", "--topic 'plant/#'"], ids=["a client", "a source"])
def test_an_answer_leaves_the_topic_with_its_machine(site, postgres, declaration):
    site.add_output(postgres)
    if declaration:
        site.run(f"source add plc {declaration} --silence never")
    send(site, range(4))
    send(site, range(4), "plant/other")
    site.drains()
    named = {(TOPIC, "plc"), ("plant/other", "plc")}
    site.until(lambda: machines(postgres) == named, "the database has the machine")
    labels = "SELECT DISTINCT label FROM forebay_values_named"
    for devices in ("several", "one"):
        answer(site, devices)
        site.run(f"source set plc --label {devices}")
        site.until(lambda label=devices: postgres.query(labels) == [(label,)], "both topics have the label")
        assert machines(postgres) == named
        assert not [source for source in site.json("source list")["all"] if "ovens" in source["name"]]
