"""A database that is added later gets the current values of a running Sparkplug node, with their own times."""

import time

import pytest

from sparkplug.datatypes import DataType
from sparkplug.model import Metric, Payload
from sparkplug.payload import encode
from tests.support.aged.fixtures import NEW
from tests.support.mqtt import wire_format as mqtt
from tests.support.peers.databases import Postgres

T = (time.time_ns() // 10**9 - 600) * 1000
ALIASES = {"Counter": 1, "Setpoint": 2, "Recipe": 3}
KEEPERS = {
    "history": "collector add telegraf first --topic 'spBv1.0/#' --values --no-tls",
    "replay": "config set primary_host.id=scada application_log.history=off",
    "nothing": "config set application_log.history=off",
}

pytestmark = [pytest.mark.parametrize("database", [Postgres], indirect=True), pytest.mark.parametrize("age", [NEW])]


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
        ("replay", True, True, CURRENT),
        ("nothing", False, True, BORN),
        ("nothing", True, False, BORN),
    ],
    ids=["history", "replay", "births", "no_rebirth"],
)
def test_known_values_arrive_without_a_rebirth(site, database, keeper, changes, can_rebirth, expected):
    with start(site, keeper, can_rebirth, changes).wire:
        site.add_output(database, "-t 'spBv1.0/#'")
        assert stored(site, database, len(expected)) == expected
        assert site.ask("sparkplug_nodes")[0]["rebirths_asked"] == 0
        if keeper == "history":
            site.run("resend history --since 1h")
            assert len(stored(site, database, 304)) == 304  # every value once


def test_node_is_asked_once_if_its_values_are_unknown(site, database):
    node = start(site, "nothing")
    with node.wire:
        site.add_output(database, "-t 'spBv1.0/#'")
        node.wire.wait_for(mqtt.PUBLISH, 60)
        node.births(T + 1000)
        assert stored(site, database, 3) == [("Counter", 1000, 300), ("Recipe", 1000, 8), ("Setpoint", 1000, 180)]
        assert site.ask("sparkplug_nodes")[0]["rebirths_asked"] == 1
