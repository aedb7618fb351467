"""Cables are cut, with devices on both sides. After healing nothing is missing, without a command."""

import re
import time
from contextlib import contextmanager

import pytest

from gateway.common.status.pair import SPLIT, UNPROTECTED
from tests.image.pair.box import PLANT
from tests.image.pair.plant import FILLER
from tests.image.pair.progress import check_for, wait_until

pytestmark = pytest.mark.timeout(3600)
INTO_THE_RESCUE_S = 1  # the compiled image needs about 3 s for it


class Traffic:
    """A device on each side. The collector and the database are away, so only the boxes have the values."""

    def __init__(self, plant, name):
        self._plant = plant
        self._collector = plant.collector(name)
        self.devices = {side: plant.device(f"{name}/{side}", side) for side in "ab"}

    @contextmanager
    def running(self):
        self._plant.historian.cut_cable()
        with self.devices["a"], self.devices["b"]:
            self.expect_service()
            yield

    def expect_service(self):
        for device in self.devices.values():
            device.expect_service()

    def expect_delivery(self):
        self._plant.expect_protected()
        self._plant.historian.connect_cable()
        with self._collector:
            for device in self.devices.values():
                self._plant.historian.expect_acknowledged(device)
                self._collector.expect_acknowledged(device)


def split(plant, traffic):
    plant.set_link(up=False)
    plant.network.cut_uplink()
    wait_until("both boxes serve", lambda: len(plant.serving()) == 2)
    traffic.expect_service()


def reconnect(plant):
    plant.network.connect_uplink()
    plant.set_link(up=True)


def wait_for_winner(plant):
    def winner():
        serving = plant.serving()
        return serving[0] if len(serving) == 1 and serving[0].state() == SPLIT else None

    return wait_until("one box serves, and says split", winner, every_s=0.5, explain=plant.statuses)


def fill_volume(box):
    """fallocate takes most of the room without writing it."""
    size = "$(($(df -B1 --output=avail /etc/forebay | tail -n 1) - 4000000))"
    filled = box.attempt(f"fallocate -l {size} {FILLER}; cat /dev/zero >>{FILLER}", 180)
    assert "No space left" in filled.stderr, filled


def test_3_active_box_continues_without_the_link(plant):
    active, traffic = plant.active(), Traffic(plant, "link")
    broker_run = active.broker_run()
    with traffic.running():
        plant.set_link(up=False)
        wait_until("the active box says unprotected", lambda: active.state() == UNPROTECTED)
        check_for(15, "only the active box serves", lambda: plant.serving() == [active])
        plant.api.expect_alarm("pair_unprotected")
        traffic.expect_service()
        plant.set_link(up=True)
    traffic.expect_delivery()
    assert active.broker_run() == broker_run
    plant.api.expect_no_alarm("pair_unprotected")


def test_3_active_box_stays_in_a_partitioned_plant(plant):
    active, traffic = plant.active(), Traffic(plant, "partition")
    broker_run = active.broker_run()
    with traffic.running():
        plant.network.cut_uplink()
        check_for(25, "only the active box serves", lambda: plant.serving() == [active])
        traffic.devices[active.letter].expect_service()
        plant.network.connect_uplink()
        traffic.expect_service()
    traffic.expect_delivery()
    assert active.broker_run() == broker_run


def test_3_box_without_its_plant_cable_hands_over(plant):
    active, standby, traffic = plant.active(), plant.standby(), Traffic(plant, "carrier")
    with traffic.running():
        active.set_carrier(PLANT, False)
        wait_until("the other box serves", lambda: plant.serving() == [standby])
        traffic.expect_service()
        active.set_carrier(PLANT, True)
    traffic.expect_delivery()
    assert plant.active() is standby


def test_3_both_sides_of_a_split_are_delivered(plant):
    traffic = Traffic(plant, "split")
    with traffic.running():
        split(plant, traffic)
        reconnect(plant)
        winner = wait_for_winner(plant)
        traffic.expect_service()
    traffic.expect_delivery()
    assert plant.active() is winner


@pytest.mark.parametrize("moment", ["during", "after"])
def test_3_rescue_survives_a_power_failure(plant, moment):
    traffic = Traffic(plant, f"rescue-{moment}")
    with traffic.running():
        split(plant, traffic)
    reconnect(plant)
    winner = wait_for_winner(plant)
    if moment == "during":
        time.sleep(INTO_THE_RESCUE_S)
        assert winner.state() == SPLIT, "the rescue ended before the power could fail"
    else:
        wait_until("the rescue has ended", lambda: winner.state() != SPLIT, every_s=0.5)
    for box in plant.boxes.values():
        box.power_off()
    for box in plant.boxes.values():
        box.power_on()
    traffic.expect_delivery()


def test_3_rescue_without_room_overwrites_nothing(plant):
    def is_untouched():
        return winner.state() == SPLIT and not re.search("cs:(Sync|Connected)", winner.run("cat /proc/drbd"))

    traffic = Traffic(plant, "full")
    with traffic.running():
        split(plant, traffic)
    for box in plant.boxes.values():
        fill_volume(box)
    reconnect(plant)
    winner = wait_for_winner(plant)
    wait_until("the status names the lack of room", lambda: "must stay free" in winner.reason())
    check_for(20, "the other disk is not overwritten", is_untouched)
    plant.api.expect_alarm("pair_split")
    assert is_untouched()
    winner.run(f"rm {FILLER}")
    traffic.expect_delivery()
    plant.api.expect_no_alarm("pair_split")
