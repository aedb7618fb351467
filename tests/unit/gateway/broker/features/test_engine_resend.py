"""A resend bypasses NATS or Kafka, and still gives a collector the points that it got from there."""

import json

import pytest

from gateway.broker.core.client.engine_state import Arrived, engine_of
from gateway.broker.core.model.message import Message
from gateway.broker.features.arrival_port import ArrivalPort
from gateway.broker.features.conversion.state import conversion_of
from gateway.broker.features.resend_port import ResendPort
from gateway.broker.features.state_port import StatePort
from gateway.common.base.limits import Collector
from gateway.common.base.stamp import line_values
from gateway.common.base.value_options import DEFAULTS
from gateway.values.ties.memory import TieMemory
from tests.support.core.core_rig import connect, core_of
from tests.support.core.engine_rig import application, come_up, keep, port_of, taken, with_engine
from tests.support.sparkplug.messages import T0

NAME, TOPIC = "app-1", "plant/press"


class Plant:
    def __init__(self, exact_times):
        self.b = b = with_engine(up=False)
        b.limits.declared = [Collector(NAME, NAME, ("plant/#",), stamp=line_values(DEFAULTS, NAME, exact_times))]
        b.utc_offset_ms, b.era = T0 - b.now, "boot 1"
        b.crash()
        port_of(b).configure(True, ["plant/#"], b.now)
        come_up(b)
        self.collector, self.originals = application(b), []

    def deliver(self, documents):
        plc = connect(self.b, "plc", clean=True, expiry=0)
        for document in documents:
            plc.publish(TOPIC, json.dumps(document).encode(), qos=1)
            self.b.advance(5)
        packets = taken(self.b)
        self.originals = [sent.message for sent in engine_of(core_of(self.b)).writer.inflight.by_id.values()]
        keep(self.b, packets)
        arrived = [
            Arrived(position, packet.topic, packet.payload, 1, False, packet.props, 0)
            for position, packet in enumerate(packets, 700)
        ]
        port_of(self.b).bring(NAME, arrived, self.b.now)
        return self._points()

    def resend(self, originals):
        port = self.b.router.port(ResendPort)
        for original in originals:
            copy = Message(original.topic, original.payload, 1, False, original.props)
            port.queue(port.target(NAME, TOPIC), original, copy, False, self.b.now)
        port.flush(self.b.now)
        return self._points()

    def _points(self):
        self.b.advance(100)
        return [packet.payload for packet in self.collector.take_all()]


@pytest.mark.parametrize("exact_times", [False, True])
@pytest.mark.parametrize("own_time", [{}, {"timestamp": T0 - 5000}])
def test_copies_have_the_same_ties(exact_times, own_time):
    plant = Plant(exact_times)
    points = plant.deliver({"state": state, **own_time} for state in (1, 2, 1, 3))
    assert len({point.split()[-1] for point in points}) == 4
    assert plant.resend(plant.originals) == points
    conversion_of(core_of(plant.b)).exact_times.memory = TieMemory()  # as after weeks
    assert plant.resend(plant.originals[3:]) == points[3:]


def test_copy_keeps_the_time_from_before_the_clock_was_set_unless_it_is_to_be_corrected():
    plant = Plant(exact_times=True)
    b, points = plant.b, plant.deliver([{"state": 1}])
    b.utc_offset_ms += 900
    b.router.port(StatePort).set_utc(b.now + b.utc_offset_ms, True, b.now)
    assert plant.resend(plant.originals) == points
    for correcting in ([NAME], []):
        b.router.port(ArrivalPort).correct_copies_for(correcting)
        (corrected,) = plant.resend(plant.originals)
        assert int(corrected.split()[-1]) == int(points[0].split()[-1]) + 900 * 10**6
