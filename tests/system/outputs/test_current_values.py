"""A database that is added later gets the current values of Sparkplug nodes and retained topics."""

import json
import time

import pytest

from sparkplug.datatypes import DataType
from sparkplug.model import Metric, Payload
from sparkplug.payload import encode
from tests.support.aged.fixtures import NEW
from tests.support.mqtt import wire_format as mqtt
from tests.support.peers.databases import PASSWORD, USER, Postgres

T = (time.time_ns() // 10**9 - 600) * 1000
ALIASES = {"Counter": 1, "Setpoint": 2, "Recipe": 3}
KEEPERS = {
    "history": "collector add telegraf first --topic 'spBv1.0/#' --values --no-tls",
    "nothing": "config set application_log.history=off",
}

pytestmark = [pytest.mark.parametrize("database", [Postgres], indirect=True), pytest.mark.parametrize("age", [NEW])]
with_each_filter = pytest.mark.parametrize(
    "topics", ["-t 'spBv1.0/#'", "-t 'spBv1.0/Plant/DDATA/#'"], ids=["all", "data"]
)


class Node:
    def __init__(self, wire, can_rebirth):
        self.wire, self.can_rebirth = wire, can_rebirth
        self.values = {"Counter": 0, "Setpoint": 180, "Recipe": 7}
        wire.subscribe("spBv1.0/Plant/NCMD/press")
        self.births(T)

    def births(self, at):
        self.seq = 0
        controls = [Metric("Node Control/Rebirth", None, None, DataType.Boolean, False)] * self.can_rebirth
        self._say("NBIRTH/press", at, [Metric("bdSeq", None, None, DataType.Int64, 0), *controls])
        metrics = [Metric(name, ALIASES[name], None, DataType.Int64, value) for name, value in self.values.items()]
        self._say("DBIRTH/press/plc", at, metrics)

    def change(self, name, value, at):
        self.values[name] = value
        self._say("DDATA/press/plc", at, [Metric(None, ALIASES[name], None, DataType.Int64, value)])

    def _say(self, topic, at, metrics):
        self.wire.publish(f"spBv1.0/Plant/{topic}", encode(Payload(at, metrics, seq=self.seq)), qos=0)
        self.seq = (self.seq + 1) % 256
        self.wire.ping()


def start(site, keeper, can_rebirth=True, changes=True):
    site.run(KEEPERS[keeper])
    node = Node(site.wire("press"), can_rebirth)
    if changes:
        node.change("Recipe", 8, T + 1)
        for count in range(1, 301):
            node.change("Counter", count, T + 1 + count)
    return node


def stored(site, database, count):
    def rows():
        return sorted((row.name, row.time_ms - T, row.value) for row in database.rows() if row.name in ALIASES)

    site.until(lambda: len(rows()) >= count, "the rows are stored")
    site.drains()
    return rows()


BORN = [("Counter", 0, 0), ("Recipe", 0, 7), ("Setpoint", 0, 180)]
CURRENT = [("Counter", 301, 300), ("Recipe", 1, 8), ("Setpoint", 0, 180)]


@pytest.mark.parametrize(
    ("keeper", "changes", "can_rebirth", "expected"),
    [
        ("history", True, True, sorted({*BORN, *CURRENT})),
        ("nothing", False, True, BORN),
        ("nothing", True, False, BORN),
    ],
    ids=["history", "births", "no_rebirth"],
)
@with_each_filter
def test_known_values_arrive_without_a_rebirth(site, database, topics, keeper, changes, can_rebirth, expected):
    with start(site, keeper, can_rebirth, changes).wire:
        site.add_output(database, topics)
        assert stored(site, database, len(expected)) == expected
        assert site.ask("sparkplug_nodes")[0]["rebirths_asked"] == 0
        if keeper == "history":
            site.run("resend history --since 1h")
            assert len(stored(site, database, 304)) == 304  # every value once


@with_each_filter
def test_node_is_asked_once_if_its_values_are_unknown(site, database, topics):
    node = start(site, "nothing")
    with node.wire:
        site.add_output(database, topics)
        node.wire.wait_for(mqtt.PUBLISH, 60)
        node.births(T + 1000)
        assert stored(site, database, 3) == [("Counter", 1000, 300), ("Recipe", 1000, 8), ("Setpoint", 1000, 180)]
        assert site.ask("sparkplug_nodes")[0]["rebirths_asked"] == 1


def retain(site, machine, qos=1, **values):
    with site.wire(machine) as wire:
        topic, payload = f"plant/{machine}", json.dumps(values).encode()
        (wire.publish_done if qos else wire.publish)(topic, payload, qos, retain=True)
        wire.ping()


def restart(site, meanwhile=lambda: None):
    assert site.broker.sigterm() == 0
    meanwhile()
    site.start_with_child_processes()


def now():
    return time.time_ns() // 10**6 - T


@pytest.mark.parametrize("is_stopped", [False, True], ids=["running", "stopped"])
def test_retained_values_arrive_once_with_their_original_times(site, database, is_stopped):
    retain(site, "oven", Setpoint=180, timestamp=T)
    before = now()
    retain(site, "mixer", qos=0, Recipe=7)
    after = now()
    if is_stopped:
        restart(site, lambda: site.add_output(database, "-t plant/oven"))
    else:
        site.add_output(database, "-t plant/oven")
    (_, arrived, recipe), setpoint = stored(site, database, 2)
    assert (recipe, setpoint) == (7, ("Setpoint", 0, 180))
    assert before - 20 <= arrived <= after + 20

    database.query("UPDATE forebay_values SET value = 181 WHERE value = 180")
    restart(site)
    site.publish([("plant/press", {"Counter": 1, "timestamp": T})])
    assert ("Setpoint", 0, 181) in stored(site, database, 3), "a restart sends nothing again"


@pytest.mark.parametrize("times", ["--exact-times", "--no-exact-times"])
def test_another_address_changes_no_row_and_lost_rows_return(site, database, times):
    retain(site, "old", Counter=1, timestamp=T)
    site.add_output(database, times)
    for step in (53, 54, 55):
        retain(site, "oven", Setpoint=step, timestamp=T)
    retain(site, "mixer", Recipe=7)
    before = stored(site, database, 5)
    restart(site)
    site.run(f"output set history --url {database.url().replace('127.0.0.1', 'localhost')}")
    site.publish([("plant/press", {"Counter": 0, "timestamp": T})])
    assert stored(site, database, 6)[1:] == before

    restart(site, lambda: database.query(f"DROP SCHEMA public CASCADE; CREATE SCHEMA public AUTHORIZATION {USER}"))
    assert stored(site, database, 6)[1:] == before


def test_retired_machine_with_too_many_topics_to_list_gives_no_value(site, database):
    site.run("device add oven --password-file password")
    site.run("user add mixer --password-file password")
    for machine, topics in (("oven", 600), ("mixer", 1)):
        with site.wire(machine, username=machine, password=PASSWORD.encode()) as wire:
            for zone in range(topics):
                wire.publish_done(f"plant/{machine}/{zone}", b'{"Setpoint": %d}' % topics, retain=True)
    site.until(lambda: site.json("source show oven")["topics"], "the oven's topics are known")
    site.run("source retire oven --yes")
    site.add_output(database)
    assert [value for _, _, value in stored(site, database, 1)] == [1]


def test_retained_values_are_not_called_missing_and_follow_to_another_database(site, database):
    site.run("device add oven --password-file password")
    site.run("collector add telegraf first --topic 'other/#' --values --no-tls")
    topics = [f"plant/oven/{zone}" for zone in range(600)]  # the last of them are counted under a filter

    with site.wire("oven", username="oven", password=PASSWORD.encode()) as wire:
        for topic in [*topics, topics[0], topics[-1]]:
            wire.publish_done(topic, b'{"Setpoint": 1}', retain=True)

    def problems():
        return {reason["problem"] for reason in site.json("status")["health"]["reasons"]}

    site.until(lambda: "device_uncollected" in problems(), "the oven lacks a destination")
    site.add_output(database)
    assert len(stored(site, database, 600)) == 600
    site.until(lambda: "device_uncollected" not in problems(), "the oven has a destination")
    gaps = [gap for gap in site.json("report")["gaps"] if gap["cause"] == "no_destination"]
    assert {gap["source"]: gap["messages"] for gap in gaps} == {"plant/oven/0": 1, "plant/oven/#": 1}

    site.run("output set history --table moved")
    site.until(lambda: database.query("SELECT to_regclass('moved')")[0][0], "the new table exists")
    site.until(lambda: database.query("SELECT count(*) FROM moved")[0][0] == 600, "it has all values")
