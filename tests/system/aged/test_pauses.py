"""A plant's shutdown, a machine's overhaul, and a replaced meter, on the virtual clock."""

import time

import pytest

from gateway.common.auth.passwords import Passwords, generate
from tests.support.aged import life
from tests.support.aged.fixtures import only_new
from tests.support.aged.virtual_gateway import VirtualGateway
from tests.support.sparkplug import spb_bytes as spb

DAY_S = 86_400
OF_SOURCES = ("source_", "input_", "topic_", "payload_", "gateway_was_down", "nothing_collected")


@pytest.fixture(autouse=True)
def _users(gateway_folder):
    passwords = Passwords(gateway_folder / "data/passwd")
    for name in ("stray", "robot"):
        passwords.add(name, generate())


def problems(gateway):
    reasons = gateway.json("status")["health"]["reasons"]
    return {one["subject"]: one["text"] for one in reasons if one["code"].startswith(OF_SOURCES)}


def alarms_in(gateway):
    return [line for line in gateway.log.getvalue().splitlines() if "alarm: " in line]


def send(wires, rounds=3):
    for number in range(rounds):
        for topic, wire in wires.items():
            wire.publish_done(topic, b'{"t": %d}' % number)
        time.sleep(5)


def run_plant(gateway):
    """A device with a login, a declared one, a node, and a client that nobody has added."""
    gateway.run(f"collector remove {life.ARCHIVE} --yes")
    gateway.run("collector add other historian --topic plant/# --topic spBv1.0/# --no-tls")
    gateway.run("user add press --role device --generate")
    gateway.run("source add saw --topic plant/saw/# --silence 1m")
    gateway.run("source add robot --node Plant/robot --silence 1m")
    historian = gateway.collector("historian", "plant/#", "spBv1.0/#")
    wires = {
        "plant/press/state": gateway.wire("press"),
        "plant/saw/state": gateway.wire("saw-1", user="stray"),
        "plant/mixer/state": gateway.wire("mixer", user="stray"),
    }
    robot = gateway.wire("robot")
    robot.publish_done("spBv1.0/Plant/NBIRTH/robot", spb.nbirth())
    send(wires)
    gateway.run("source set press --silence 1m --label 'Presse Süd'")
    return historian, wires, robot


def wait(gateway, seconds):
    gateway.machine.skip(seconds)
    time.sleep(12)


@only_new
def test_shutdown_of_two_weeks_raises_no_alarm_and_leaves_all_armed(gateway_folder):
    with VirtualGateway(gateway_folder) as gateway:
        historian, wires, robot = run_plant(gateway)
        gateway.run("source pause --all --until 14d")
        settings = gateway.config.read_text()
        time.sleep(6)
        for wire in (*wires.values(), robot):
            wire.close()
        wait(gateway, 3 * DAY_S)
        count = len(historian.received)
        gateway.wire("press").publish_done("plant/press/state", b'{"t": 9}')
        wait(gateway, 3600)
        assert len(historian.received) == count + 1
        assert {one["state"] for one in gateway.json("source list")["all"]} == {"paused"}
        assert (problems(gateway), alarms_in(gateway)) == ({}, [])
        report = gateway.json("report --since 3d --strict")
        assert report["verdict"] == "complete" and all(row.get("planned") for row in report["interruptions"])
        assert len({row["event"] for row in report["interruptions"]}) == 1
        assert "paused (planned)" in gateway.run("report").out
        a_week_later = gateway.machine.utc_ms + 7 * DAY_S * 1000
    with VirtualGateway(gateway_folder, a_week_later) as gateway:  # the gateway was switched off too
        gateway.collector("historian", "plant/#", "spBv1.0/#")
        wait(gateway, 600)
        until = gateway.json("source show saw")["pause"]["until"]
        wait(gateway, (until - gateway.machine.utc_ms) // 1000)
        assert gateway.json("source show saw")["pause"] is None
        assert (problems(gateway), alarms_in(gateway)) == ({}, [])
        wait(gateway, 60)
        assert problems(gateway).keys() == {"press", "saw", "robot"}
        assert problems(gateway)["press"].startswith("the source Presse Süd (press) has sent nothing")
        assert len(alarms_in(gateway)) == 3
        assert gateway.config.read_text() == settings
        rows = gateway.json("report --since 15d")["interruptions"]
        (pause,) = [row for row in rows if row["cause"] == "paused"]
        assert (pause["to"], pause["ongoing"]) == (until + 1000, False)
        assert {row["from"] for row in rows if row["ongoing"]} == {until - 1000}
        assert "Presse Süd" in gateway.run("report --since 1m", None).out


@only_new
def test_pause_of_one_machine_ends_its_alarm_and_leaves_the_others_armed(virtual_gateway):
    gateway = virtual_gateway
    run_plant(gateway)
    wait(gateway, 120)
    assert problems(gateway).keys() == {"press", "saw", "robot"}
    gateway.run("source pause press --until 2d")
    assert problems(gateway).keys() == {"saw", "robot"}
    assert "ended by a planned pause: the source Presse Süd" in gateway.log.getvalue()
    gateway.run("undo")
    assert problems(gateway).keys() == {"press", "saw", "robot"}


@only_new
def test_machine_that_was_never_added_keeps_its_name_and_its_pause(virtual_gateway):
    gateway = virtual_gateway
    run_plant(gateway)
    before = gateway.config.read_text()
    gateway.run("source pause mixer --until 30d")
    wait(gateway, 0)
    wait(gateway, 20 * DAY_S)
    shown = gateway.json("source show mixer")
    assert (shown["kind"], shown["state"]) == ("client", "paused")
    paused = [row for row in gateway.json("report")["interruptions"] if row["cause"] == "paused"]
    assert [(row["source"], row["ongoing"]) for row in paused] == [("plant/mixer/state", True)]
    gateway.run("source resume mixer")
    assert gateway.config.read_text().strip() == before.strip()


@only_new
@pytest.mark.parametrize("is_paused", [False, True])
def test_status_topic_of_a_machine_that_is_off_is_no_move_during_a_pause(virtual_gateway, is_paused):
    gateway = virtual_gateway
    _historian, wires, _robot = run_plant(gateway)
    send(wires, 12)
    if is_paused:
        gateway.run("source pause mixer --until 1d")
    for _ in range(80):
        wires["plant/mixer/state"].publish_done("status/mixer", b"standby")
        time.sleep(5)
    assert ("mixer" in problems(gateway)) == (not is_paused)


@only_new
@pytest.mark.parametrize("name", ["meter", "meter-1"])
def test_replaced_device_is_silent_only_once_its_successor_is(virtual_gateway, name):
    gateway = virtual_gateway
    gateway.run("collector add other historian --topic plant/# --no-tls")
    gateway.collector("historian", "plant/#")
    gateway.run("user add meter --role device --generate")
    old = gateway.wire("em-1", user="meter")
    send({"plant/em-1/status": old})
    gateway.run("source set meter --silence 1m")
    gateway.run(f"source rename meter {name}")
    old.close()
    send({"plant/em-2/status": gateway.wire("em-2", user="meter")}, 30)
    assert (problems(gateway), alarms_in(gateway)) == ({}, [])
    wait(gateway, 70)
    assert problems(gateway).keys() == {name}


@only_new
def test_heartbeat_beside_the_declared_topic_hides_no_silence(virtual_gateway):
    gateway = virtual_gateway
    gateway.run("collector add other historian --topic plant/# --no-tls")
    gateway.collector("historian", "plant/#")
    gateway.run("user add meter --role device --generate")
    gateway.run("source add meter --topic plant/data --silence 1m")
    meter = gateway.wire("meter")
    send({"plant/data": meter, "plant/alive": meter}, 6)
    send({"plant/alive": meter}, 16)
    assert problems(gateway).keys() == {"meter"}
