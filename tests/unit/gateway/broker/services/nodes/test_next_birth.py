"""A source's first birth names the data that shortly precedes it."""

import pytest

from gateway.broker.core.model.sparkplug_nodes import Birth, KnownBirth
from gateway.broker.core.model.unnamed import Unnamed, node_with
from gateway.broker.features.bridge_port import BridgePort
from gateway.broker.services.nodes.interpreter import awaits_birth
from gateway.broker.services.nodes.next_birth import awaits_next_birth, with_next_birth
from sparkplug._cache.stored_message import FIRST_BIRTH_MS, Origin, Record
from tests.property.sparkplug.model.peer import Peer
from tests.support.core.memory import UTC_OFFSET_MS, MemoryBroker
from tests.support.sparkplug import spb_bytes
from tests.support.sparkplug.messages import T0, data, dbirth, nbirth, topic


class NextBirthRig:
    def __init__(self):
        self.broker = MemoryBroker({})
        self.connect()

    def connect(self):
        self.peer = Peer(self.broker, "node", "unused")

    def early(self, seq):
        message = data(T0 + seq, seq, seq)
        self.peer.publish(*message, 0, False)
        return Record(-1, *message, self.broker.now + UTC_OFFSET_MS, True, Origin.UNSURE)

    def read(self, record):
        node = self.broker.router.port(BridgePort).node("g/e")
        waits = awaits_next_birth(node, record, self.broker.now + UTC_OFFSET_MS)
        return None if waits else with_next_birth(node, record)


@pytest.mark.parametrize(("delay_ms", "named"), [(FIRST_BIRTH_MS, True), (FIRST_BIRTH_MS + 1, False)])
def test_data_waits_for_the_first_birth(delay_ms, named):
    plant = NextBirthRig()
    record = plant.early(1)
    assert plant.read(record) is None
    plant.broker.now += delay_ms
    plant.peer.publish(*nbirth(), 0, False)
    assert [one.payload for one in plant.read(record).first_births] == [nbirth()[1]] * named


def test_node_without_births_delays_a_reader_once_for_each_connection():
    plant = NextBirthRig()
    plant.early(1)
    plant.broker.now += FIRST_BIRTH_MS
    record = plant.early(2)
    assert plant.read(record) == record
    plant.connect()
    assert plant.read(plant.early(3)) is None


def test_data_still_waits_when_a_restart_has_forgotten_its_node():
    record = NextBirthRig().early(1)
    restarted = NextBirthRig()
    assert restarted.read(record) is None
    restarted.broker.now += FIRST_BIRTH_MS
    assert restarted.read(record) == record


NODE, OLD, NEW = nbirth(), dbirth(T0, 1), dbirth(T0 + 1, 1)


@pytest.mark.parametrize(
    ("births", "expected"),
    [
        pytest.param({1: NODE, 2: OLD}, None, id="none follows"),
        pytest.param({1: NODE, 2: OLD, 11: NODE}, OLD, id="the node returns alone"),
        pytest.param({1: NODE, 2: OLD, 11: NODE, 12: NEW}, NEW, id="both return"),
        pytest.param({1: NODE, 12: NEW}, NEW, id="first birth of the device"),
        pytest.param({1: NODE, 12: (NEW[0], b"")}, None, id="that birth is missing"),
    ],
)
def test_late_data_of_a_device_gets_the_birth_in_force_after_the_wait(births, expected):
    node = node_with([KnownBirth(name, Birth(at, T0, payload), False) for at, (name, payload) in births.items()])
    record = Record(10, topic("DDATA", "d"), b"", T0, True, Origin.UNSEEN, 3)
    found = with_next_birth(node, record)
    assert found == record if expected is None else found.next_birth == expected[1]


@pytest.mark.parametrize(("name", "waits"), [("Count", False), ("", True)])
def test_only_data_that_needs_a_birth_waits_for_one(name, waits):
    message = Unnamed(topic("NDATA"), spb_bytes.payload(spb_bytes.metric(name, 1, alias=1), seq=9))
    message.node = node_with([KnownBirth(NODE[0], Birth(1, T0, NODE[1]), False)])
    message.offset, message.received, message.origin = 10, T0, Origin.UNSEEN.value
    message.classified = message.late = True
    assert awaits_birth(message, T0 + 1000) is waits
