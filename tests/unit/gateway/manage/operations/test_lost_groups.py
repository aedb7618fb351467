"""A line of machines that were not added loses its connections."""

import time

import pytest

from gateway.common.errors import UsageError
from gateway.manage.operations import groups, pauses, sources
from tests.support.aged.table_rig import Plant
from tests.support.sparkplug import spb_bytes as spb

LINE = ["plug1", "plug2", "plug3"]


@pytest.fixture
def plant(tmp_path):
    with Plant(tmp_path, "db") as plant:
        connect(plant, LINE)
        plant.call(groups.set_, LINE, "Line 2")
        plant.wires = connect(plant, LINE)
        yield plant


def connect(plant, names):
    wires = {name: plant.gateway.wire(name) for name in names}
    for power in range(3):  # an unchanged value would show a heartbeat
        for name, wire in wires.items():
            wire.publish_done(f"plant/{name}/power", b"%d" % power)
        time.sleep(6)
    return wires


def states(plant):
    listed = {source["name"]: source["state"] for source in plant.call(sources.overview)["sources"]}
    return [listed[name] for name in LINE]


def cut(plant, names, seconds):
    for name in names:
        plant.wires[name].close()
    time.sleep(seconds)


def test_a_dead_line_is_one_alarm_line_and_each_machine_keeps_its_alarm_until_it_returns(plant):
    assert states(plant) == ["sending"] * 3
    cut(plant, LINE, 2)
    assert states(plant) == ["not connected"] * 3
    time.sleep(70)
    for command in ("status", "doctor"):
        assert "Line 2 is silent: all 3 machines" in plant.gateway.run(command, None).out
    connect(plant, LINE[:1])
    assert states(plant) == ["sending", "silent", "silent"]
    connect(plant, LINE[1:])
    assert states(plant) == ["sending"] * 3


def test_a_part_of_a_line_and_a_paused_line_raise_no_alarm(plant):
    cut(plant, LINE[:2], 90)
    assert states(plant) == ["not connected", "not connected", "sending"]
    plant.call(pauses.pause, "1d", names=LINE)
    cut(plant, LINE[2:], 90)
    assert states(plant) == ["paused"] * 3


def test_several_machines_get_a_longest_silence(plant):
    with pytest.raises(UsageError, match="silence"):
        plant.call(groups.expect, LINE, "soon")
    assert "plug1: silence from never to 1m" in plant.run("source expect 1m plug1 plug2 --dry-run").out
    plant.call(groups.expect, LINE[:2], "1m")
    connect(plant, LINE)
    time.sleep(70)
    assert states(plant) == ["silent", "silent", "sending"]
    plant.call(groups.expect, LINE, "never")
    connect(plant, LINE)  # a reload disconnects the rig's clients
    time.sleep(70)
    assert states(plant) == ["sending"] * 3


def test_machines_that_drop_their_connection_after_each_message_raise_no_alarm(plant):
    cut(plant, LINE, 100)
    for _ in range(3):
        plant.wires = connect(plant, LINE)
        cut(plant, LINE, 100)
    assert states(plant) == ["not connected"] * 3
    time.sleep(200)
    assert states(plant) == ["silent"] * 3


def test_the_alarm_of_a_dead_line_survives_a_restart(plant):
    cut(plant, LINE, 90)
    plant.restart()
    time.sleep(10)
    assert states(plant) == ["silent"] * 3


def test_a_line_that_is_switched_off_for_the_night_is_missed_once_its_shift_begins(plant):
    day_s = 86_400
    plant.gateway.machine.skip(day_s - plant.gateway.machine.utc_ms // 1000 % day_s + 5 * 3600)  # until 05:00
    for name in LINE:
        plant.call(sources.set_, name, working_hours="mon-sun 06:00-22:00 UTC")
    plant.wires = connect(plant, LINE)
    cut(plant, LINE, 600)
    assert "silent" not in states(plant)
    plant.gateway.machine.skip(3600)
    time.sleep(70)
    assert states(plant) == ["silent"] * 3


def test_a_line_of_sparkplug_nodes_is_missed_after_their_deaths(tmp_path):
    with Plant(tmp_path, "db") as plant:
        be_born(plant, LINE)
        plant.call(groups.set_, [f"plant/{name}" for name in LINE], "Line 2")
        nodes = be_born(plant, LINE)
        for name, node in nodes.items():
            node.publish(f"spBv1.0/plant/NDEATH/{name}", spb.ndeath(0))
        time.sleep(30)
        assert "is silent" not in plant.gateway.run("status", None).out
        time.sleep(60)
        assert "Line 2 is silent: all 3 machines" in plant.gateway.run("status", None).out
        be_born(plant, LINE)
        assert "is silent" not in plant.gateway.run("status", None).out


def be_born(plant, names):
    nodes = {name: plant.gateway.wire(name) for name in names}
    for name, node in nodes.items():
        birth = spb.nbirth(0, 0, plant.gateway.machine.utc_ms, spb.metric("Power", 1, 1))
        node.publish(f"spBv1.0/plant/NBIRTH/{name}", birth)
    time.sleep(12)
    return nodes


def test_a_machine_that_has_just_sent_shows_as_paused_at_once(plant):
    assert states(plant)[0] == "sending"
    plant.call(pauses.pause, "1d", name=LINE[0])
    assert states(plant)[0] == "paused"
