"""Replay queues that are too small lose messages: the report must name each value that a host lacks.

REPORT_SEEDS=1000 runs more seeds.
"""

import os

import pytest

from gateway.broker.features.stream_port import StreamPort
from gateway.broker.report.query import Query
from sparkplug.sparkplug_b_pb2 import Payload as Pb
from tests.property.sparkplug.model.world import WINDOW_MS, World
from tests.support.core.report_rig import live_report

SEEDS = int(os.environ.get("REPORT_SEEDS", "6"))


class LossyWorld(World):
    stream_bytes = 600

    def __init__(self, seed):
        self.arrival = {}
        super().__init__(seed, ordinary=True)

    def published(self, edge, message, queued):
        super().published(edge, message, queued)
        for value in message.values:
            self.arrival.setdefault(value, (f"g/{edge.name}", self.utc()))

    def dead_letter(self, name, record, why, keep=True):
        self.refused[name].update(metric.long_value for metric in Pb.FromString(record.payload).metrics)
        return []

    def check(self):
        for host in (self.central, self.direct):
            name = f"$sparkplug/{host.name}"
            report = live_report(self.recorder, Query(0, destination=name))
            gaps = [gap for gap in report["gaps"] if (gap["destination"], gap["cause"]) == (name, "retention")]
            for value in self.arrived - host.got - self.refused[host.name]:
                node, at = self.arrival[value]
                assert any(gap["source"] == node and gap["from"] <= at <= gap["to"] for gap in gaps), (host.name, value)
            assert not any(row["backlog"] for row in report["destinations"])


@pytest.mark.parametrize("seed", range(SEEDS))
def test_every_missing_value_is_inside_a_gap(seed):
    LossyWorld(seed).run()


@pytest.mark.parametrize("host_leaves", [False, True])
def test_dropped_messages_that_were_sent_are_a_gap_only_if_the_host_may_have_missed_them(host_leaves):
    world = LossyWorld(1)
    for _ in range(3):
        for _ in range(10):
            world.edges[0].data()
            world.step()
        world.wait(1000)
    assert world.broker.router.port(StreamPort).lost("host") > 0
    query = Query(0, destination="$sparkplug/host")
    assert live_report(world.recorder, query)["verdict"] == "sent"
    if host_leaves:
        world.direct.leave()
    for _ in range(3):
        world.wait(WINDOW_MS)
    world.direct.leave()
    world.wait(1000)
    assert live_report(world.recorder, query)["verdict"] == ("incomplete" if host_leaves else "sent")
