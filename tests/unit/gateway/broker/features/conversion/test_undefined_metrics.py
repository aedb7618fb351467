"""A metric that the births lack causes a rebirth request although no destination reads it."""

import pytest

from gateway.broker.core.model.history_record import NEAR_MS
from gateway.broker.core.model.message import Message
from gateway.broker.core.sparkplug.ingest import for_collectors
from gateway.broker.core.sparkplug.order import LIVE
from gateway.broker.features.bridge_port import BridgePort
from gateway.broker.features.conversion.state import conversion_of
from gateway.broker.features.conversion.undefined_metrics import LABELS_MAX, REREAD_MS, check_live_data
from gateway.broker.services.decoded.decoder import Shape
from gateway.broker.services.nodes.bridge import Bridge
from gateway.common.settings.table import Settings
from sparkplug._cache.stored_message import Record
from tests.support.core.core_rig import broker, connect, core_of
from tests.support.sparkplug.spb_bytes import chunk, metric, nbirth, number, payload
from tests.support.sparkplug.value_rig import StreamDecoder

T = 1_700_000_000_000
FLOW = metric("Flow", alias=5)


def by_name(name):
    return chunk(1, name.encode()) + number(11, 1)


class Outage:
    """A node with the metric Flow, whose collector is away."""

    def __init__(self):
        self.broker = broker()
        collector = connect(self.broker, "collector")
        collector.subscribe("spBv1.0/#", qos=1)
        collector.disconnect()
        self.bridge = Bridge(self.broker.router.port(BridgePort), [])
        self.bridge.configure(Settings(), self.broker.now)
        self.edge = connect(self.broker, "edge", version=4, clean=True)
        self.edge.subscribe("spBv1.0/g/NCMD/e")
        self.born()

    def born(self, *more):
        rebirth = metric("Node Control/Rebirth", datatype=11)
        self.edge.publish("spBv1.0/g/NBIRTH/e", nbirth(0, 0, T + self.broker.now, rebirth, FLOW, *more))
        self.bridge.run(self.broker.now)
        self.seq = 0

    def send(self, *metrics, topic="spBv1.0/g/NDATA/e"):
        self.seq += 1
        self.edge.publish(topic, payload(*metrics, time=T + self.broker.now, seq=self.seq))

    def requests(self, seconds=2):
        for _ in range(seconds):
            self.bridge.tick(self.broker.now)
            self.broker.advance(1000)
        return len(self.edge.take_all())


@pytest.mark.parametrize(
    ("sent", "requests"),
    [
        pytest.param(metric(alias=6), 1, id="new alias"),
        pytest.param(metric(alias=0), 1, id="alias 0"),
        pytest.param(by_name("Level"), 1, id="new name without a datatype"),
        pytest.param(metric("Level", alias=6), 0, id="new name with its datatype"),
        pytest.param(metric(alias=5), 0, id="known alias"),
        pytest.param(by_name("Flow"), 0, id="known name"),
        pytest.param(b"\x10", 0, id="unreadable"),
    ],
)
def test_rebirth_is_requested_only_if_a_value_cannot_be_named(sent, requests):
    plant = Outage()
    plant.send(metric(alias=5), sent)
    assert plant.requests() == requests


def test_device_without_a_birth_causes_a_request():
    plant = Outage()
    plant.send(metric(alias=9), topic="spBv1.0/g/DDATA/e/new")
    assert plant.requests() == 1


def test_node_whose_answer_lacks_the_alias_is_not_asked_again():
    plant = Outage()
    plant.send(metric(alias=6))
    assert plant.requests() == 1
    plant.born()
    plant.send(metric(alias=6))
    assert plant.requests(90) == 0


def test_birth_that_follows_at_once_needs_no_request():
    plant = Outage()
    plant.send(metric(alias=6))
    plant.born(metric("Level", alias=6))
    plant.send(metric(alias=6))
    assert plant.requests() == 0


def test_labels_are_those_of_the_decoder():
    plant, sent = Outage(), (metric(alias=6), by_name("Level" * 30))
    plant.send(*sent)
    birth = Record(1, "spBv1.0/g/NBIRTH/e", nbirth(0, 0, T, FLOW))
    decoder = StreamDecoder(Shape("", True))
    decoder.decode(birth)
    decoded = decoder.decode(Record(2, "spBv1.0/g/NDATA/e", payload(*sent, seq=1)))
    assert [label for _, label in core_of(plant.broker).nodes.undefined] == list(decoded.undefined) != []


def test_waiting_labels_are_limited():
    plant = Outage()
    plant.send(*(metric(alias=10 + extra) for extra in range(LABELS_MAX + 10)))
    assert len(core_of(plant.broker).nodes.undefined) == LABELS_MAX
    assert plant.requests() == 1


def test_birth_that_has_left_the_cache_is_not_read_for_each_message():
    plant = Outage()
    plant.send(metric(alias=5))
    core = core_of(plant.broker)
    conversion_of(core).naming.forget(core.nodes.sources["spBv1.0/g/NBIRTH/e"].births[-1])
    plant.send(metric(alias=6))
    assert plant.requests(REREAD_MS // 1000) == 0
    plant.send(metric(alias=6))
    assert plant.requests() == 1


def test_a_source_that_only_the_history_keeps_is_asked_too():
    outage = Outage()
    connect(outage.broker, "collector", clean=True, expiry=0).disconnect()
    outage.send(metric(alias=6))
    assert outage.requests() == 0
    core_of(outage.broker).sessions["edge"].is_added_source = True
    outage.send(metric(alias=6))
    assert outage.requests() == 1


def test_only_the_latest_birth_defines_the_metrics():
    plant = Outage()
    plant.born(metric("Level", alias=0))
    plant.send(metric(alias=0))
    assert not core_of(plant.broker).nodes.undefined
    plant.born()
    plant.send(metric("Described"), metric(alias=0))
    assert list(core_of(plant.broker).nodes.undefined) == [("g/e", "/alias 0")]


@pytest.mark.parametrize(
    ("payload_age_ms", "metric_age_ms", "body", "is_timely"),
    [
        (NEAR_MS, None, b"", True),
        (0, -NEAR_MS, b"", True),
        (NEAR_MS + 1, None, b"", False),
        (0, NEAR_MS + 1, b"", False),
        (0, 0, chunk(5, b"compressed"), False),
    ],
)
def test_the_same_walk_tells_the_history_whether_all_times_are_near(payload_age_ms, metric_age_ms, body, is_timely):
    outage = Outage()
    core, now = core_of(outage.broker), outage.broker.now
    utc = now + core.arrivals.offset_ms
    dated = FLOW if metric_age_ms is None else FLOW + number(3, utc - metric_age_ms)
    message = Message(b"spBv1.0/g/NDATA/e", payload(dated, FLOW, time=utc - payload_age_ms) + body, 0, False, b"", 0)
    check_live_data(core, core.nodes.source_of("spBv1.0/g/NDATA/e"), message, now)
    assert for_collectors(core, message, LIVE, now).is_timely == is_timely
