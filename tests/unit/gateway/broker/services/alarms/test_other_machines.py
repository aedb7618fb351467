"""A machine that nobody has added is reported once it keeps sending what nobody takes."""

import pytest

from gateway.broker.services.alarms import added_sources
from gateway.broker.services.report.known_sources import MACHINE_PREFIX
from gateway.common.base.identity import MONITOR_PREFIX
from tests.support.core.timed_client import TimedClient
from tests.support.mqtt import wire_format as mqtt
from tests.unit.gateway.manage.doctor.problem_rig import ProblemRig

MINUTE_MS = 60_000


@pytest.fixture
async def plant(tmp_path):
    plant = ProblemRig(tmp_path)
    plant.historian, plant.machine = plant.subscriber(), TimedClient(plant.b, "machine")
    plant.put("line/press")
    return plant


def send(plant, *topics, minutes=12):
    """Send on each topic once a minute. Return the subjects of the health's reasons."""
    for _ in range(minutes):
        for topic in topics:
            plant.machine.publish(topic, b"1", 0)
        plant.drain(plant.historian)
        health = plant.step(MINUTE_MS)
    return [reason["subject"] for reason in health["reasons"]]


def watch(plant, client_id):
    client = TimedClient(plant.b, client_id, 5, clean=True)
    client.link.send(mqtt.subscribe([("hall/#", 0)], client.pid(), 5))


async def test_it_is_reported_until_it_is_ignored(plant):
    assert send(plant, "hall/scale/weight") == ["hall/scale/#"]
    assert plant.report()["verdict"] != "complete"
    assert send(plant, minutes=30) == ["hall/scale/#"]
    assert plant.alarms.command("source_ignore", {"user": MACHINE_PREFIX + "hall/scale/#"}) == ["hall/scale/weight"]
    assert send(plant, "hall/scale/weight") == []


async def test_a_node_is_named_as_such(plant):
    assert send(plant, "spBv1.0/Plant/NDATA/n1") == ["Plant/n1"]


async def test_a_destination_ends_it(plant):
    send(plant, "hall/scale")
    plant.subscriber("second", "hall/#")
    assert send(plant, minutes=1) == []


async def test_a_test_message_raises_nothing_and_is_forgotten(plant):
    assert send(plant, *["test"] * 20, minutes=1) == send(plant, minutes=20) == []
    plant.step(added_sources.MACHINE_FORGET_MS)
    assert plant.alarms._added.known == {}


@pytest.mark.parametrize(("client_id", "reported"), [("screen", []), (MONITOR_PREFIX + "1", ["hall/scale"])])
async def test_what_a_subscriber_gets_is_ordinary_traffic_unless_it_only_watches(plant, client_id, reported):
    watch(plant, client_id)
    assert send(plant, "hall/scale") == reported


async def test_a_status_beside_collected_data_is_no_problem(plant):
    plant.subscriber("second", "hall/scale/weight")
    assert send(plant, "hall/scale/status", "hall/scale/weight") == []


async def test_further_machines_count_as_one(plant, monkeypatch):
    monkeypatch.setattr(added_sources, "MACHINES_MAX", 2)
    assert send(plant, "a", "b", "c", "d") == ["a", "b", "#"]
