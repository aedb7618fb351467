"""A declared collector gets every message of its topics, whatever the publisher's QoS and the client's mistakes."""

import os
import random

import pytest

from gateway.broker.core.status.report import oldest
from gateway.common.base.acl import READ, WRITE, Acl, Rule
from gateway.common.base.limits import ClientRule
from tests.support.core.core_rig import core_of
from tests.support.core.declared_collector import NEW, OLD, DeclaredCollectorRig
from tests.support.core.timed_client import TimedClient
from tests.support.mqtt import wire_format as mqtt

SEEDS = range(int(os.environ.get("FOREBAY_SEEDS", "40")))


@pytest.mark.slow
@pytest.mark.parametrize("seed", SEEDS)
def test_new_declaration_gets_everything_in_order_despite_mistakes_outages_and_crashes(seed):
    chance = random.Random(seed)
    plant = DeclaredCollectorRig(users=chance.choice([(), ("historian",)]), window_messages=chance.choice([8, 1000]))
    plant.publish(count=3)
    plant.declare(NEW)
    client, pending = None, []
    for _ in range(80):
        step = chance.choice(
            ["publish"] * 4 + ["connect", "subscribe", "unsubscribe", "ack", "ack", "wait", "wait", "cut", "crash"]
        )
        if step == "publish":
            topic = chance.choice(["line/a", "line/b", "line/c"])
            plant.publish(topic, chance.choice([0, 0, 1, 2]), chance.choice([1, 3, 40]), chance.choice([4, 5]))
        elif step == "connect" or (client is None and step == "ack"):
            options = {"persistent": chance.random() < 0.6, "clean": chance.random() < 0.3}
            client, pending = plant.connect(version=chance.choice([4, 5]), **options), []
            if chance.random() < 0.8:
                plant.subscribe(client, chance.choice(["line/#", "line/a", "line/b"]), qos=chance.choice([0, 1]))
        elif step == "wait":
            plant.b.advance(chance.choice([30, 1000, 4500]))
        elif step == "crash":
            plant.b.advance(100)  # the crash window of QoS 0
            plant.b.crash()
            client = None
        elif client is None:
            continue
        elif step == "subscribe":
            plant.subscribe(client, chance.choice(["line/#", "line/a", "line/b", "line/c"]), qos=chance.choice([0, 1]))
        elif step == "unsubscribe":
            plant.unsubscribe(client, "line/#", chance.choice(["line/a", "line/b"]))
        elif step == "ack":
            client.puback(*pending)
            pending = []
        else:
            client.drop()
            client = None
        if client is not None:
            pending += plant.read(client)
    client = plant.connect()
    plant.subscribe(client, "line/#")
    plant.drain(client, 12)
    assert plant.received() == plant.sent
    row = plant.row()
    assert (row["queue_messages"], row["inflight"], row["drops"]) == (0, 0, {})
    assert not core_of(plant.b).log.segments


def test_row_of_an_earlier_release_drops_qos_0_and_loses_its_queue_to_a_clean_start():
    plant = DeclaredCollectorRig(OLD)
    plant.publish(qos=0, count=5)
    plant.publish(qos=1, count=2)
    assert (plant.row()["queue_messages"], plant.row()["drops"]) == (2, {"qos0_offline": 5})
    plant.connect(persistent=False, clean=True)
    assert plant.row()["queue_messages"] == 0


@pytest.mark.parametrize("topic", ["spBv1.0/g/NCMD/n", "spBv1.0/STATE/scada", "STATE/scada"])
def test_commands_and_state_are_not_upgraded(topic):
    plant = DeclaredCollectorRig(NEW._replace(filters=("#",)))
    plant.publish(topic)
    assert plant.row()["queue_messages"] == 0


def test_other_subscribers_get_qos_0_as_before():
    plant = DeclaredCollectorRig()
    other = plant.connect("hmi", user=None)
    other.subscribe("line/#")
    plant.publish()
    assert [(packet["qos"], packet["payload"]) for packet in other.come()] == [(0, b"1")]
    assert plant.row()["queue_messages"] == 1


def test_prompt_collector_causes_no_write_and_a_slow_one_at_most_one_commit_per_delay():
    plant = DeclaredCollectorRig(plain_qos0_delay_ms=1000)
    client = plant.connect()
    plant.subscribe(client, "line/#")
    device = TimedClient(plant.b, "plc", persistent=False)
    log = core_of(plant.b).log
    for _ in range(100):
        device.publish("line/a", b"1", 0)
        plant.b.advance(10)
        client.puback(*plant.read(client))
    assert (len(plant.got["line/a"]), log.next_segment) == (100, 1)
    before = log.durable_commit
    for number in range(2000):
        device.publish("line/a", b"1", 0)
        plant.b.advance(10)
        if number % 1000 == 999:
            client.puback(*plant.read(client))
    assert 18 <= log.durable_commit - before <= 24


def test_messages_without_a_subscription_wait_without_blocking_the_others():
    plant = DeclaredCollectorRig()
    plant.publish("line/b", count=50)
    plant.publish("line/a", count=50)
    client = plant.connect()
    plant.subscribe(client, "line/a")
    plant.drain(client, 5)
    assert plant.received() == {"line/a": plant.sent["line/a"]}
    assert (plant.waiting(), plant.row()["queue_messages"]) == (50, 50)

    written = core_of(plant.b).log.next_offset
    client = plant.connect(persistent=False, clean=True)
    plant.subscribe(client, "line/a")
    plant.drain(client, 5)
    assert core_of(plant.b).log.next_offset == written, "the same subscriptions must not rewrite them"

    plant.subscribe(client, "line/b")
    plant.drain(client)
    assert (plant.received(), plant.waiting()) == (plant.sent, 0)


def test_client_that_subscribes_to_nothing_gets_nothing_and_causes_no_copies():
    plant = DeclaredCollectorRig()
    plant.publish(count=5)
    client = plant.connect()
    plant.drain(client, 5)
    assert (plant.got, plant.waiting(), core_of(plant.b).log.next_offset) == ({}, 5, 6)


def test_messages_that_were_set_aside_are_sent_when_the_rule_is_turned_off():
    plant = DeclaredCollectorRig()
    plant.publish("line/b", count=5)
    client = plant.connect()
    plant.subscribe(client, "line/a")
    plant.drain(client, 5)
    plant.declare(OLD)
    plant.drain(client, 2)
    assert plant.received() == plant.sent


def test_messages_from_before_the_user_existed_are_checked_against_its_acl():
    plant = DeclaredCollectorRig(users=())
    plant.publish("line/secret", count=2)
    plant.publish("line/a", count=2)
    plant.declare(
        NEW, acl=Acl([], [Rule(True, READ, "line/#", "historian"), Rule(False, READ, "line/secret", "historian")], {})
    )
    client = plant.connect()
    plant.subscribe(client, "line/#")
    plant.drain(client, 5)
    assert (plant.received(), plant.waiting()) == ({"line/a": [3, 4]}, 2)


@pytest.mark.parametrize("users", [(), ("historian", "other")])
@pytest.mark.parametrize("user", [None, "other"])
@pytest.mark.parametrize("clean", [False, True])
def test_no_other_client_can_claim_the_queue(users, user, clean):
    plant = DeclaredCollectorRig(users=users)
    plant.publish(count=2)
    assert plant.connect(user=user, clean=clean).connack["code"] == 0x87
    assert plant.row()["queue_messages"] == 2


def test_removing_the_user_stops_the_queue():
    plant = DeclaredCollectorRig()
    plant.publish(count=2)
    plant.b.limits.users.removed = {"historian"}
    plant.declare(NEW, users=())
    plant.publish(count=2)
    plant.b.advance(1000)
    plant.b.crash()
    plant.publish(count=2)
    assert plant.row()["queue_messages"] == 2


def test_clean_client_with_a_new_id_at_each_connection_keeps_one_queue():
    plant = DeclaredCollectorRig(NEW._replace(client_id="nodered_*"))
    for number in range(3):
        plant.publish(count=2)
        client = plant.connect(f"nodered_{number}", 4, persistent=False)
        plant.subscribe(client, "line/#")
        plant.drain(client)
        plant.b.crash() if number else client.disconnect()
    assert plant.received() == plant.sent


def test_removed_session_is_created_again_at_once():
    plant = DeclaredCollectorRig()
    plant.publish(count=2)
    assert plant.b.router.remove_session("historian", plant.b.now)
    plant.publish()
    assert plant.row()["queue_messages"] == 1


def acknowledge_every(plant, client, interval_ms, seconds, most=None):
    pending = []
    for _ in range(seconds * 1000 // interval_ms):
        plant.b.advance(interval_ms)
        pending += plant.read(client)
        taken, pending = (pending, []) if most is None else (pending[:most], pending[most:])
        client.puback(*taken)
    return plant.row()["window"]


def backlogged(collector=NEW, props=(), **limits):
    plant = DeclaredCollectorRig(collector, **limits)
    plant.publish(qos=1, count=600)
    client = plant.connect(props=props)
    plant.subscribe(client, "line/#")
    return plant, client


@pytest.mark.parametrize("interval_ms", [100, 500, 10_000])
def test_window_grows_for_a_collector_that_acknowledges_in_batches(interval_ms):
    plant, client = backlogged()
    assert acknowledge_every(plant, client, interval_ms, max(3, interval_ms // 1000)) >= 256


def test_window_stays_for_a_collector_that_is_merely_slow():
    plant, client = backlogged()
    assert acknowledge_every(plant, client, 100, 10, most=1) == 32


@pytest.mark.parametrize(
    ("options", "window"),
    [
        ({"props": [(mqtt.RECEIVE_MAXIMUM, 100)]}, 100),
        ({"waiting_bytes_max": 800_000}, 195),
        ({"client_types": [ClientRule("", "historian", True, max_inflight=50)]}, 50),
    ],
)
def test_window_stays_within_its_limits(options, window):
    plant, client = backlogged(**options)
    assert acknowledge_every(plant, client, 10_000, 10) == window


@pytest.mark.parametrize("after", [OLD, None], ids=["rule off", "declaration removed"])
@pytest.mark.parametrize("restart", [False, True])
def test_messages_from_before_the_user_existed_are_still_checked_without_the_rule(after, restart):
    plant = DeclaredCollectorRig(users=())
    plant.publish("line/secret", qos=1, count=2)
    plant.publish("line/a", qos=1, count=2)
    rules = [Rule(True, READ, "line/#", "historian"), Rule(False, READ, "line/secret", "historian")]
    plant.declare(after, acl=Acl([], rules, {}))
    if restart:
        plant.b.advance(2000)
        plant.b.crash()
    client = plant.connect()
    plant.subscribe(client, "line/#")
    plant.drain(client, 5)
    assert (plant.received(), plant.row()["drops"]) == ({"line/a": [3, 4]}, {"acl": 2})


@pytest.mark.parametrize("first_is_persistent", [False, True])
def test_persistent_client_with_a_new_id_at_each_start_keeps_one_queue(first_is_persistent):
    plant = DeclaredCollectorRig(NEW._replace(client_id="agent_*"))
    for number in range(4):
        plant.publish(count=2)
        client = plant.connect(f"agent_{number}", 4, persistent=first_is_persistent or number > 0)
        assert not client.connack["present"]
        plant.subscribe(client, "line/#")
        plant.drain(client)
        plant.b.crash() if number % 2 else client.disconnect()
    assert plant.received() == plant.sent
    assert list(core_of(plant.b).sessions) == ["agent_3"]


def test_second_client_of_a_pattern_leaves_a_connected_one_its_queue():
    plant = DeclaredCollectorRig(NEW._replace(client_id="agent_*"))
    first = plant.connect("agent_1")
    plant.subscribe(first, "line/#")
    plant.connect("agent_2")
    plant.publish(count=2)
    plant.drain(first)
    assert plant.received() == plant.sent


@pytest.mark.parametrize("persistent", [False, True])
def test_undeclared_shared_subscription_takes_the_queue(persistent):
    plant = DeclaredCollectorRig()
    for _ in range(3):
        plant.publish(count=2)
        client = plant.connect(persistent=persistent, clean=not persistent)
        plant.subscribe(client, "$share/g/line/#")
        plant.publish(count=2)
        plant.drain(client)
        plant.unsubscribe(client, "$share/g/line/#")
        plant.publish()
        assert plant.read(client) == []
        client.disconnect()
    assert plant.got == {"line/a": plant.sent["line/a"][:-1]}
    assert plant.row()["queue_messages"] == 1


def test_permission_to_write_state_does_not_stop_the_queueing_of_sparkplug_topics():
    topic = "spBv1.0/g/NDATA/n"
    acl = Acl([], [Rule(True, READ | WRITE, "spBv1.0/#", "historian")], {})
    plant = DeclaredCollectorRig(NEW._replace(filters=("spBv1.0/#",)), acl=acl, host_topics=["spBv1.0/STATE/scada"])
    for _ in range(2):
        plant.publish(topic, 1, 2)
        client = plant.connect()
        plant.subscribe(client, "spBv1.0/#")
        plant.drain(client)
        plant.unsubscribe(client, "spBv1.0/#")
        client.disconnect()
    assert plant.received() == plant.sent


@pytest.mark.parametrize("restart", ["", "crash", "stop"])
@pytest.mark.parametrize("qos", [1, 2])
def test_inflight_message_that_the_acl_now_denies_waits_for_its_permission(qos, restart):
    allow = Rule(True, READ, "line/#", "historian")
    plant = DeclaredCollectorRig(acl=Acl([], [allow], {}))

    def answer(client):
        """Complete all handshakes, and return the payloads."""
        payloads = []
        for _ in range(10):
            packets, client.early = [*client.early, *client.come()], []
            for packet in packets:
                if packet.type == mqtt.PUBLISH:
                    payloads.append(int(packet["payload"]))
                    client.link.send(mqtt.ack(mqtt.PUBREC if qos == 2 else mqtt.PUBACK, packet["pid"], 5, None))
                elif packet.type == mqtt.PUBREL:
                    client.link.send(mqtt.ack(mqtt.PUBCOMP, packet["pid"], 5, None))
            plant.b.advance(500)
        return payloads

    client = plant.connect()
    plant.subscribe(client, "line/#", qos=qos)
    plant.publish("line/secret", qos, 2)
    plant.publish("line/a", qos, 2)
    plant.b.advance(2000)
    assert plant.row()["inflight"] == 4
    client.drop()
    plant.declare(NEW, acl=Acl([], [allow, Rule(False, READ, "line/secret", "historian")], {}))
    if restart == "stop":
        plant.b.router.shutdown(plant.b.now)
        plant.b.pump()
    if restart:
        plant.b.crash()
    client = plant.connect()
    assert (answer(client), plant.waiting(), plant.row()["inflight"]) == ([3, 4], 2, 0)
    plant.declare(NEW, acl=Acl([], [allow], {}))
    assert (answer(client), plant.row()["queue_messages"]) == ([1, 2], 0)


def test_messages_keep_their_age_when_they_are_set_aside():
    def minutes():
        ages = plant.row()["oldest_ms"], oldest(core_of(plant.b), plant.b.now)
        return {age // 60_000 for age in ages}

    plant = DeclaredCollectorRig()
    plant.b.crash()
    for topic in ("line/b", "line/c", "line/d"):
        plant.publish(topic, qos=1, count=2)
        plant.b.advance(120_000)
    client = plant.connect()
    plant.subscribe(client, "line/a")
    plant.drain(client, 6)
    assert (plant.waiting(), minutes()) == (6, {6})
    plant.b.crash()
    assert minutes() == {6}
    client = plant.connect()
    plant.subscribe(client, "line/b")
    plant.drain(client, 6)
    assert (plant.waiting(), minutes()) == (4, {4})
    plant.declare(NEW, client_types=[ClientRule("", "historian", True, max_bytes=plant.row()["queue_bytes"] // 4)])
    plant.drain(client, 3)
    assert (plant.waiting(), minutes()) == (1, {2})


def test_queue_follows_new_ids_after_a_start_that_overlapped_the_former_connection():
    plant = DeclaredCollectorRig(NEW._replace(client_id="agent_*"))
    half_open = plant.connect("agent_0")
    plant.connect("agent_1").drop()
    half_open.drop()
    for number in (2, 3):
        plant.publish(count=2)
        client = plant.connect(f"agent_{number}")
        plant.subscribe(client, "line/#")
        plant.drain(client)
        client.drop()
    assert plant.received() == plant.sent
