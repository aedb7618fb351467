"""A machine that nobody has added is reported once it keeps sending what nobody takes."""

import pytest

from gateway.broker.machines.known_sources import KnownSource, KnownTopic
from gateway.broker.services.machine_watch import known_topics
from gateway.broker.services.machine_watch.clients import ABSENT_MS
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


def visit(plant, client_id, *topics, login=None, payload=b"1"):
    """Connect, send once on each topic, and leave."""
    client = TimedClient(plant.b, client_id, 5, clean=True, user=login)
    for topic in topics:
        client.publish(topic, payload, 0)
    client.link.send(mqtt.disconnect())


def subjects(health):
    return [reason["subject"] for reason in health["reasons"]]


async def test_it_is_reported_until_it_is_ignored(plant):
    assert send(plant, "hall/scale/weight", "yard/state") == ["machine"]
    assert plant.report()["verdict"] != "complete"
    assert send(plant, minutes=30) == ["machine"]
    ignored = plant.alarms.command("source_ignore", {"user": "", "name": "machine"})
    assert ignored == ["hall/scale/weight", "yard/state"]
    assert send(plant, "hall/scale/weight") == []


async def test_a_node_is_named_as_such(plant):
    assert send(plant, "spBv1.0/Plant/NDATA/n1") == ["Plant/n1"]


async def test_a_destination_for_its_data_ends_it_although_its_log_stays_uncollected(plant):
    for _ in range(7):
        plant.machine.publish("log", b"all is well", 0)
        reported = send(plant, "hall/scale", minutes=1)
    plant.subscriber("second", "hall/#")
    assert (reported, send(plant, minutes=1)) == (["machine"], [])


async def test_a_test_message_raises_nothing_and_is_forgotten(plant):
    visit(plant, "laptop", *["test"] * 20)
    assert send(plant, minutes=7) == []
    plant.step(ABSENT_MS)
    assert plant.alarms._added.known == {}


@pytest.mark.parametrize("client_id", ["screen", MONITOR_PREFIX + "1"])
async def test_a_live_viewer_does_not_collect(plant, client_id):
    watch(plant, client_id)
    assert send(plant, "hall/scale", minutes=7) == ["machine"]


async def test_messages_to_a_machine_are_commands(plant):
    valve = TimedClient(plant.b, "valve", 5, clean=True)
    valve.link.send(mqtt.subscribe([("hall/valve/set", 0)], valve.pid(), 5))
    plant.traffic = lambda: valve.publish("line/valve", b"1", 0)
    plant.step()
    assert send(plant, "hall/valve/set") == []


@pytest.mark.parametrize(
    ("pauses", "reported"), [([30, 30, 30, 30], ["yard/door"]), ([30, 4, 55, 12], [])], ids=["sensor", "person"]
)
async def test_a_client_that_returns_in_a_rhythm_is_one_machine_whatever_its_id(plant, pauses, reported):
    for number, minutes in enumerate([1, *pauses]):
        plant.step(minutes * MINUTE_MS)
        visit(plant, f"random-{number}", "yard/door")
        health = plant.step()
    assert subjects(health) == reported


async def test_sleeping_sensors_that_share_one_topic_stay_apart(plant):
    for _ in range(5):
        visit(plant, "door", "yard/announce", "line/door")
        plant.step()
        visit(plant, "gate", "yard/announce", "yard/gate")
        plant.drain(plant.historian)
        health = plant.step(2 * MINUTE_MS)
    assert {reason["subject"]: reason["level"] for reason in health["reasons"]}["gate"] == "failing"


async def test_a_client_that_begins_with_a_shared_topic_is_still_a_machine_of_its_own(plant):
    TimedClient(plant.b, "oven").publish("line/events", b"started", 0)
    plant.step()
    assert send(plant, "line/events", minutes=1) == []
    assert send(plant, "hall/scale", minutes=7) == ["machine"]


async def test_a_message_with_the_login_of_a_device_is_no_machine(plant):
    plant.b.limits.users.devices = {"scale"}
    visit(plant, "laptop", "test", login="scale")
    assert send(plant, minutes=7) == []


async def test_an_uncollected_topic_of_an_earlier_release_passes_to_its_client(plant):
    topic = KnownTopic(plant.utc, plant.utc, is_ignored=True)
    plant._context.rows["source $machine hall/scale"] = KnownSource(topics={"hall/scale": topic}).pack().encode()
    plant.restart_alarms()
    assert send(plant, "hall/scale", minutes=7) == []
    assert plant.alarms._added.machines().names_of("hall/scale") == ["machine"]


async def test_an_interruption_ends_when_its_machine_returns_with_another_id(plant):
    first = TimedClient(plant.b, "random-1", 5, clean=True)
    first.publish("line/oven", b"1", 0)
    plant.step()
    first.drop()
    plant.step(MINUTE_MS)
    assert [row["ongoing"] for row in plant.report(source="line/oven")["interruptions"]] == [True]
    TimedClient(plant.b, "random-2", 5, clean=True).publish("line/oven", b"1", 0)
    plant.step()
    assert [row["ongoing"] for row in plant.report(source="line/oven")["interruptions"]] == [False]


async def test_a_plain_broker_raises_nothing(tmp_path):
    plant = ProblemRig(tmp_path)
    plant.b.limits.users.devices = {"scale"}
    for _ in range(7):
        visit(plant, "scale", "hall/scale", login="scale")
        visit(plant, "oven", "hall/oven")
        assert plant.step(MINUTE_MS)["verdict"] == "ok"


async def test_further_machines_count_as_one(plant, monkeypatch):
    monkeypatch.setattr(known_topics, "OTHERS_MAX", 0)
    monkeypatch.setattr(known_topics, "UNCOLLECTED_MAX", 2)
    for _ in range(5):
        for name in "abcd":
            visit(plant, name, name)
        health = plant.step(2 * MINUTE_MS)
    assert subjects(health) == ["a", "b", "#"]
