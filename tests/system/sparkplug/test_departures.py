"""Nodes that depart from the specification, as public bug reports describe them, into a real database.

Each sends 300 values around one reconnect and one rebirth request of the operator. Every value must become one row,
without a reported loss. Only a node whose birth lacks its metrics may be asked again.
"""

import time

from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire_format import Will
from tests.support.peers.databases import Postgres
from tests.support.sparkplug.spb_bytes import chunk, metric, number, payload
from tests.system.outputs.site import OutputGateway

VALUES = 300


def control(name):
    return chunk(1, name.encode()) + number(4, 11) + number(14, 0)


class Node:
    """A conforming node. Each subclass changes one thing."""

    controls = (control("Node Control/Rebirth"),)
    seq_count = 256

    def __init__(self, site):
        self.site, self.name = site, type(self).__name__
        self.count = self.seq = self.time = 0
        self.bd_seq = -1
        self.connect()

    def next_bd_seq(self):
        return self.bd_seq + 1

    def now(self):
        self.time = max(self.time + 1, time.time_ns() // 1_000_000)
        return self.time

    def death(self):
        return f"spBv1.0/Plant/NDEATH/{self.name}", payload(metric("bdSeq", self.bd_seq), time=self.now())

    def connect(self):
        self.bd_seq = self.next_bd_seq()
        self.wire = self.site.wire(self.name, will=Will(*self.death(), 1, False))
        self.wire.subscribe(f"spBv1.0/Plant/NCMD/{self.name}")
        self.births()

    def reconnect(self):
        self.wire.ping()
        self.wire.close()
        self.connect()

    def first_seq(self):
        return 0

    def births(self):
        self.seq = self.first_seq()
        self.say(f"NBIRTH/{self.name}", metric("bdSeq", self.bd_seq), *self.controls)
        self.say(f"DBIRTH/{self.name}/plc", *self.definitions())

    def definitions(self):
        return [metric("Counter", 0)]

    def answer(self):
        self.births()

    def say(self, topic, *metrics):
        self.wire.publish(f"spBv1.0/Plant/{topic}", payload(*metrics, time=self.now(), seq=self.seq), qos=0)
        self.seq = (self.seq + 1) % self.seq_count

    def send(self, *more):
        self.count += 1
        self.say(f"DDATA/{self.name}/plc", metric("Counter", self.count), *more)


class DiesBeforeItsRebirth(Node):
    def answer(self):
        self.wire.publish(*self.death(), qos=0)
        self.births()


class BirthContinuesTheSeq(Node):
    def first_seq(self):
        return self.seq


class RebirthRaisesTheBdSeq(Node):
    def answer(self):
        self.bd_seq += 1
        self.births()


class ReconnectsAndForgetsItsMetrics(Node):
    def answer(self):
        self.definitions = list
        self.reconnect()


class BdSeqInEveryMessage(Node):
    def send(self):
        super().send(metric("bdSeq", self.bd_seq))


class OnlyDeviceControl(Node):
    controls = (control("Device Control/Rebirth"),)


class RebirthWithoutItsFolder(Node):
    controls = (control("Rebirth"),)


class BdSeqIsATime(Node):
    def next_bd_seq(self):
        return self.now()


class BdSeqSkipsFailedAttempts(Node):
    def next_bd_seq(self):
        return (self.bd_seq + 140) % 256


class SeqNeverWraps(Node):
    seq_count = 2**64


def test_every_value_of_a_departing_node_becomes_one_row(tmp_path, shared_databases):
    database = shared_databases.as_new(Postgres)
    with OutputGateway(tmp_path) as site:
        site.add_output(database, "-t 'spBv1.0/#'")
        nodes = [kind(site) for kind in Node.__subclasses__()]
        for node in nodes:
            for count in range(VALUES):
                node.send()
                if count == 10:
                    node.reconnect()
                elif count == 20 and node.controls == Node.controls:
                    node.wire.ping()
                    site.ask("sparkplug_rebirth", node=f"Plant/{node.name}")
                    node.wire.wait_for(mqtt.PUBLISH, 60)
                    node.answer()
            node.wire.ping()

        def counts(node):
            rows = [row for row in database.rows() if row.name == "Counter" and f"/{node.name}/" in row.source]
            return sorted(int(row.value) for row in rows if row.value)

        site.drains()
        assert {node.name: counts(node) for node in nodes} == {node.name: [*range(1, VALUES + 1)] for node in nodes}
        assert site.json("report")["gaps"] == []
        for node in nodes:
            node.wire.close()
        site.until(lambda: not any(site.ask("sparkplug_online").values()), "each node is offline")
        facts = site.ask("sparkplug_nodes")
        asked = {row["node"]: row["rebirths_asked"] for row in facts if row["rebirths_asked"] > 1}
        assert asked.keys() <= {"Plant/ReconnectsAndForgetsItsMetrics"}
        assert [row["node"] for row in facts if row["seq_gaps"] or row["missing"] or row["doubts"]] == []
