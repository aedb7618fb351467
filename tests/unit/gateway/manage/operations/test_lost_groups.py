"""A line of machines that were not added loses its connections."""

import time

import pytest

from gateway.common.errors import UsageError
from gateway.manage.operations import groups, pauses, sources
from tests.support.aged.table_rig import Plant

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
    for _ in range(3):
        for name, wire in wires.items():
            wire.publish_done(f"plant/{name}/power", b"1")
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
