"""The gateway writes to a node only after the owner's agreement, keeps it at QoS 1, and reports when it cannot."""

import pytest

from gateway.broker.services.nodes.facts import ATTEMPTS_MAX
from gateway.broker.services.nodes.qos_upgrades import BridgeError
from tests.support.sparkplug.memory_plant import TOPIC, T
from tests.support.sparkplug.spb_bytes import data, metric, nbirth
from tests.unit.gateway.broker.services.nodes.bridged import Bridged

SETTING = "Node Control/QoS"


class Plant(Bridged):
    """Its node has a QoS setting, which it forgets when it restarts."""

    def __init__(self, qos=0):
        super().__init__()
        self.commands, self.obeys, self.time = 0, True, T
        self.boot(qos)

    def boot(self, qos=0):
        self.qos, self.seq, self.time = qos, 0, self.time + 1000
        self.come(0).subscribe(TOPIC.format("NCMD"))
        self.edge.put(
            TOPIC.format("NBIRTH"), nbirth(0, 0, self.time, metric("Node Control/Mode", 0), metric(SETTING, qos)), 0
        )
        self.pass_on()

    def run(self, seconds, sends=True):
        for _ in range(seconds):
            self.pass_on(1)
            for _ in self.edge.take_all():
                self.commands += 1
                self.qos = int(self.obeys)
            if sends:
                self.send()

    def send(self):
        self.seq, self.time = (self.seq + 1) % 256, self.time + 1000
        self.edge.put(TOPIC.format("NDATA"), data(self.seq, time=self.time), self.qos)

    def boot_an_hour_later(self):
        self.broker.now += 3_600_000
        self.boot()

    def agree(self):
        self.bridge.write("g/e", SETTING, "Int64", 1, self.broker.now)

    def lowered(self):
        return self.bridge.upgrades.status()["lowered"]


def test_setting_of_the_birth_is_known_but_not_written():
    plant = Plant()
    plant.run(40)
    (row,) = plant.bridge.nodes()
    assert row["qos_setting"] == {"metric": SETTING, "datatype": "Int64", "value": 1}
    assert (row["controls"], plant.commands, plant.lowered()) == (["Node Control/Mode", SETTING], 0, [])


def test_upgrade_is_repeated_once_after_each_restart_also_of_the_gateway():
    plant = Plant()
    plant.agree()
    for restarts in range(1, 7):
        plant.run(10)
        assert (plant.qos, plant.commands, plant.lowered()) == (1, restarts, [])
        if restarts == 3:
            plant.restart()
        plant.boot()
    assert plant.bridge.upgrades.status()["upgraded"] == 1


def test_node_that_sends_no_data_is_upgraded_by_its_birth():
    plant = Plant()
    plant.agree()
    plant.run(70)
    plant.boot()
    plant.run(2, sends=False)
    assert (plant.qos, plant.commands) == (1, 2)


def test_node_that_stops_obeying_gets_few_commands_and_is_reported_until_the_owner_withdraws():
    plant = Plant()
    plant.agree()
    plant.run(10)
    plant.obeys = False
    for _ in range(3):
        plant.boot()
        plant.run(70)
        assert (plant.commands, plant.lowered()) == (1 + ATTEMPTS_MAX, ["g/e"])
    plant.bridge.note("g/e", {"withdraw": True}, plant.broker.now)
    plant.obeys = True
    plant.boot()
    plant.run(70)
    assert (plant.commands, plant.lowered()) == (1 + ATTEMPTS_MAX, [])


def test_idle_node_is_upgraded_after_each_of_many_restarts():
    plant = Plant()
    plant.agree()
    for restarts in range(1, 7):
        plant.run(2, sends=False)
        assert (plant.qos, plant.commands) == (1, restarts)
        plant.boot_an_hour_later()


def test_node_that_was_given_up_is_tried_again_at_a_much_later_connection():
    plant = Plant()
    plant.agree()
    plant.run(10)
    plant.obeys = False
    plant.boot()
    plant.run(50)
    assert plant.lowered() == ["g/e"]
    plant.obeys = True
    plant.boot_an_hour_later()
    plant.run(10)
    assert (plant.qos, plant.lowered()) == (1, [])


def test_birth_right_after_a_command_gets_no_command():
    plant = Plant()
    plant.agree()
    plant.run(1, sends=False)
    plant.boot()
    plant.run(5, sends=False)
    assert plant.commands == 1


@pytest.mark.parametrize("sends", [True, False])
def test_node_that_the_command_restarts_is_left_alone_for_good(sends):
    plant = Plant()
    plant.agree()
    for hour in range(6):
        for _ in range(15):
            plant.run(1, sends=False)
            if plant.qos:
                plant.boot()
            elif sends:
                plant.send()
        if hour == 3:
            plant.restart()
        plant.boot_an_hour_later()
    assert plant.commands == ATTEMPTS_MAX


def test_node_that_was_set_by_hand_is_reported_when_it_falls_back():
    plant = Plant(qos=1)
    plant.run(10)
    for qos, lowered in ((0, ["g/e"]), (1, [])):
        plant.boot(qos)
        plant.run(35)
        assert (plant.commands, plant.lowered()) == (0, lowered)


def test_bad_notes_are_refused():
    plant = Plant()
    for node, note in (("g/none", {"withdraw": True}), ("g/e", {"measured": {"lost": "all"}})):
        with pytest.raises(BridgeError):
            plant.bridge.note(node, note, plant.broker.now)
