"""Several clients under one node id, and sequence quirks that lose nothing."""

import random

import pytest

from gateway.broker.core.model.sparkplug_nodes import EARLY, FILLED, GAP
from gateway.broker.features.bridge_port import BridgePort
from gateway.common.base.ingest_properties import FOREIGN
from tests.support.core.core_rig import connect, core_of
from tests.support.sparkplug.memory_plant import SparkplugRig, T, envelope, late
from tests.support.sparkplug.spb_bytes import data, metric, nbirth, payload


class TwoMachinesRig(SparkplugRig):
    def __init__(self):
        super().__init__()
        self.collector.subscribe("spBv1.0/g/+/e/+", qos=1)
        self.time = T
        self.born()

    def send(self, client, kind, seq, device=""):
        """Publish a message, and return "live", "late" or "foreign"."""
        self.time += 1
        body = payload(metric("a" * ("BIRTH" in kind), 1, alias=1), time=self.time, seq=seq)
        client.put(f"spBv1.0/g/{kind}/e" + (device and f"/{device}"), body, 0)
        if late(self.collector.take(payload=body, qos=1)) == "0":
            return "live"
        return "foreign" if core_of(self.broker).nodes.origin == FOREIGN else "late"

    def second_machine(self):
        first, second = self.edge, self.come(0, name="press")
        self.say("NBIRTH", nbirth(0, 0, self.time))
        self.events()
        return first, second

    def kinds(self):
        return [kind for kind, *_ in self.events()]

    def rivals(self):
        return self.broker.router.port(BridgePort).rival_clients(self.node)


def test_birth_of_a_second_machine_does_not_name_the_first_ones_data():
    site = TwoMachinesRig()
    first, second = site.second_machine()
    assert site.rivals() == []  # the first connection may be half open
    assert [site.send(client, "NDATA", seq) for seq in (1, 2) for client in (first, second)] == ["foreign", "live"] * 2
    assert (site.kinds(), site.rivals()) == ([], ["edge", "press"])


def test_remaining_machine_is_asked_for_its_birth():
    site = TwoMachinesRig()
    first, second = site.second_machine()
    second.drop()
    site.collector.take_all()
    assert site.send(first, "NDATA", 1) == "foreign"
    assert (site.kinds()[-1], site.rivals()) == (EARLY, [])


def test_will_of_the_displaced_machine_does_not_end_the_other():
    site = TwoMachinesRig()
    first, second = site.second_machine()
    first.drop()
    site.collector.take_all()
    assert site.send(second, "NDATA", 1) == "live"


def test_client_without_a_birth_must_continue_the_sequence():
    site = TwoMachinesRig()
    stranger, successor = connect(site.broker, "stranger"), connect(site.broker, "successor")
    assert [site.send(stranger, "NDATA", seq) for seq in (0, 1)] == ["foreign", "foreign"]
    assert site.send(successor, "NDATA", 1) == "live"


@pytest.mark.parametrize(("own", "of_node"), [((0, 1, 2), (1, 2, 3)), ((7, 8, 9), (1, 2, 3)), ((1, 3, 5), (2, 4, 6))])
def test_device_on_its_own_connection_causes_no_gap(own, of_node):
    site = TwoMachinesRig()
    device = connect(site.broker, "device")
    for kind, seq, node_seq in zip(("DBIRTH", "DDATA", "DDATA"), own, of_node, strict=True):
        assert (site.send(device, kind, seq, "d"), site.send(site.edge, "NDATA", node_seq)) == ("live", "live")
    assert (site.kinds(), site.rivals()) == ([], [])


def test_jump_on_the_connection_of_a_device_proves_no_loss():
    site = TwoMachinesRig()
    device = connect(site.broker, "device")
    for kind, seq in (("DBIRTH", 7), ("DDATA", 8), ("DDATA", 11)):
        site.send(device, kind, seq, "d")
    assert site.events() == []  # other devices of its program may have used these numbers


@pytest.mark.parametrize("lost", [None, 302])
def test_connections_that_share_a_counter_may_overtake_each_other(lost):
    site, chance = TwoMachinesRig(), random.Random(1)
    senders = [(site.edge, "NDATA", "")]
    for seq, name in enumerate(("d0", "d1"), 1):
        senders.append((connect(site.broker, name), "DDATA", name))
        site.send(senders[-1][0], "DBIRTH", seq, name)
    for first in range(3, 330, 3):
        for number in chance.sample(range(first, first + 3), 3):
            client, kind, device = senders[number % 3]
            if number != lost:
                assert site.send(client, kind, number % 256, device) == "live"
    assert site.node.missing_seqs == ({lost % 256} if lost else set())
    assert lost or site.kinds()[-1:] != [GAP]


def test_two_clients_with_one_device_id_are_rivals():
    site = TwoMachinesRig()
    site.send(site.edge, "DBIRTH", 1, "d")
    site.send(connect(site.broker, "device"), "DBIRTH", 0, "d")
    assert (site.send(site.edge, "DDATA", 2, "d"), site.rivals()) == ("foreign", ["device", "edge"])


@pytest.mark.parametrize(("seq", "events"), [(0, []), (1, []), (9, [GAP, FILLED])])
def test_constant_seq_leaves_no_gap(seq, events):
    site = TwoMachinesRig()
    assert [site.send(site.edge, "NDATA", seq) for _ in range(4)] == ["live"] * 4
    assert site.kinds() == events
    site.say("NBIRTH", nbirth(0, 0, site.time))
    site.send(site.edge, "NDATA", seq)
    assert GAP not in site.kinds()


def test_repeated_seq_does_not_withdraw_a_real_gap():
    site = TwoMachinesRig()
    for seq in (1, 2, 5, 5):
        site.send(site.edge, "NDATA", seq)
    assert site.events() == [(GAP, {"missing_messages": 2})]


def test_collector_is_told_that_data_is_foreign():
    site = TwoMachinesRig()
    first, second = site.second_machine()
    marks = []
    for client in (first, second):
        site.time += 1
        body = payload(metric("", 1, alias=1), time=site.time, seq=1)
        client.put("spBv1.0/g/NDATA/e", body, 0)
        marks.append("forebay-foreign" in envelope(site.collector.take(payload=body, qos=1)))
    assert marks == [True, False]


def test_clients_from_before_a_restart_still_keep_two_machines_apart():
    site = TwoMachinesRig()
    site.second_machine()
    site.broker.crash()
    site.broker.router.port(BridgePort).restore_clients("g/e", ["edge", "press"])
    site.collector = connect(site.broker, "collector")
    site.collector.take_all()
    site.come(0).put("spBv1.0/g/NDATA/e", data(1))
    assert envelope(site.collector.take_all()[-1])["forebay-foreign"] == "1"


def test_device_may_take_several_numbers_of_its_node_and_a_later_loss_is_still_a_gap():
    site = TwoMachinesRig()
    device = connect(site.broker, "device")
    for client, kind, seq in (
        (device, "DBIRTH", 1),
        (device, "DDATA", 2),
        (site.edge, "NDATA", 3),
        (device, "DDATA", 4),
    ):
        assert site.send(client, kind, seq, "d" if client is device else "") == "live"
    assert site.kinds() == []
    site.send(site.edge, "NDATA", 9)
    assert site.kinds() == [GAP]


def test_repeated_or_missing_number_and_a_new_birth_of_a_device_are_no_gaps():
    site = TwoMachinesRig()
    device = connect(site.broker, "device")
    for kind, seq in (("DBIRTH", 50), ("DDATA", 51), ("DDATA", 51), ("DDATA", None), ("DDATA", 52), ("DBIRTH", 90)):
        assert site.send(device, kind, seq, "d") == "live"
    device.put("spBv1.0/g/DDATA/e/d", data(91, historical=True))
    assert (late(site.collector.take()), site.kinds()) == ("1", [])


@pytest.mark.parametrize(
    ("device", "seq", "verdict"), [("d", 1, "foreign"), ("unborn", 1, "live"), ("unborn", None, "late")]
)
def test_next_number_of_the_node_does_not_give_a_stranger_the_device_of_another_client(device, seq, verdict):
    site = TwoMachinesRig()
    site.send(connect(site.broker, "device"), "DBIRTH", 50, "d")
    assert site.send(connect(site.broker, "stranger"), "DDATA", seq, device) == verdict


def test_node_may_use_a_device_that_another_client_declared_before_its_last_birth():
    site = TwoMachinesRig()
    site.send(connect(site.broker, "device"), "DBIRTH", 50, "d")
    site.born(0, site.time)
    assert site.send(site.edge, "DDATA", 1, "d") == "live"


def test_offline_session_is_no_rival():
    site = TwoMachinesRig()
    device = connect(site.broker, "device")
    site.send(device, "DBIRTH", 50, "d")
    device.drop()
    assert (site.send(site.edge, "DDATA", 1, "d"), site.rivals(), site.kinds()) == ("foreign", [], [EARLY])


def test_stored_clients_do_not_replace_one_that_was_born_since_the_start():
    site = TwoMachinesRig()
    site.broker.router.port(BridgePort).restore_clients("g/e", ["edge", "press"])
    assert site.send(site.edge, "NDATA", 1) == "live"
