"""A device cannot act as another machine, and that rule costs no data. Time is virtual."""

import json
import random
import time

import pytest

from gateway.broker.features.foreign_messages import CLAIMS_MAX
from gateway.common.util.times import utc_ms
from tests.support.aged import life
from tests.support.aged.table_rig import Plant
from tests.support.mqtt import wire_format as mqtt
from tests.support.sparkplug import spb_bytes as spb

NODE = "spBv1.0/plant/{}/mixer"


@pytest.fixture
def plant(tmp_path):
    life.make_new(tmp_path)
    with Plant(tmp_path, "db") as made:
        for login in ("oven", "press", "saw"):
            made.run(f"user add {login} --generate")
        made.run("source add oven --topic plant/hall/oven/# --silence never")
        made.run("source add saw --topic plant/hall/saw/# --silence never")
        yield made


def send(wire, topic, qos=1, **fields):
    if qos:
        assert wire.publish_done(topic, json.dumps(fields).encode(), qos).fields.get("code", 0) == 0
    else:
        wire.publish(topic, json.dumps(fields).encode())
    time.sleep(6)


def values(plant, name):
    time.sleep(6)
    return [value for _, _, value in plant.tables["db"].values(name)]


def refusals(plant):
    time.sleep(6)
    return [one["text"] for one in plant.gateway.json("status")["health"]["reasons"] if one["code"] == "foreign_sender"]


def received(wire):
    """Return the topics that a client has got."""
    time.sleep(2)
    wire.ping()
    return [packet["topic"] for packet in wire.quiet(0.1) if packet.type == mqtt.PUBLISH]


def announce(wire, name, value):
    """Send a birth that gives the alias 1 this name, and one value."""
    wire.publish(NODE.format("NBIRTH"), spb.nbirth(0, 0, utc_ms(), spb.metric(name, value, alias=1)))
    time.sleep(2)
    wire.publish(NODE.format("NDATA"), spb.data(1, value + 1, utc_ms()))
    time.sleep(6)


@pytest.mark.parametrize("qos", [0, 1, 2])
def test_refused_values_are_delivered_with_their_times_when_the_sender_is_allowed(plant, qos):
    send(plant.gateway.wire("oven"), "plant/hall/oven/t", temp=180)
    send(plant.gateway.wire("press", 5), "plant/hall/oven/t", qos, temp=20)
    send(plant.gateway.wire("oven"), "plant/hall/oven/t", temp=181)
    assert values(plant, "temp") == [180, 181]
    assert [(gap["messages"], gap["dead_lettered"]) for gap in plant.gateway.json("report")["gaps"]] == [(1, True)]

    plant.restart()
    [text] = refusals(plant)
    assert [one["code"] for one in plant.gateway.json("status")["health"]["reasons"]] == ["foreign_sender"]
    assert text.startswith("press publishes on the topics of oven (plant/hall/oven/#)")
    assert plant.gateway.json("source allow press")["delivered"] == 1
    send(plant.gateway.wire("press"), "plant/hall/oven/t", qos, temp=21)
    assert values(plant, "temp") == [180, 20, 181, 21]
    assert not refusals(plant) and not plant.gateway.json("report")["gaps"]
    [note] = [one for one in plant.gateway.json("doctor")["findings"] if one["code"] == "sends_for_others"]
    assert "press" in note["what"] and "plant/hall/oven/#" in note["what"]


def test_a_sender_can_be_allowed_for_one_machine_and_its_other_messages_dropped(plant):
    press = plant.gateway.wire("press")
    send(press, "plant/hall/oven/t", temp=20)
    send(press, "plant/hall/saw/t", temp=30)
    send(press, "plant/hall/new/t", temp=40)
    assert values(plant, "temp") == [40]
    assert plant.gateway.json("source allow press --topic plant/hall/saw/#")["delivered"] == 1
    send(press, "plant/hall/oven/t", temp=21)
    assert values(plant, "temp") == [30, 40]
    [text] = refusals(plant)
    assert "oven" in text and "saw" not in text and "(2)" in text
    assert "belongs to oven" in plant.run("queue peek --refused press").out

    plant.run("queue drop --refused press --yes")
    assert not refusals(plant)
    plant.run("source allow press", 2)
    assert values(plant, "temp") == [30, 40]


@pytest.mark.parametrize(
    ("rules", "delivered"),
    [
        (["allow write plant/hall/oven/# --client-id left"], [20]),
        (["deny write plant/hall/oven/left", "allow write plant/hall/oven/#"], [30]),
        (["deny write plant/hall/oven/# --client-id left", "allow write plant/hall/oven/#"], [30]),
        (["allow write plant/hall/oven/# --role collector"], []),
    ],
)
def test_only_the_kept_messages_that_would_pass_now_are_delivered(plant, rules, delivered):
    for client_id, temp in (("left", 20), ("right", 30)):
        send(plant.gateway.wire(client_id, user="press"), f"plant/hall/oven/{client_id}", temp=temp)
    for rule in rules:
        plant.run(f"acl {rule} --user press")
    assert values(plant, "temp") == delivered
    [kept] = plant.gateway.ask("foreign_senders")
    assert (kept["messages"], kept["is_delivering"]) == (2 - len(delivered), False)


def test_messages_beyond_the_listed_filters_are_delivered_by_a_second_action(plant):
    press = plant.gateway.wire("press")
    for number in range(CLAIMS_MAX + 2):
        press.publish(f"line{number}/oven", b"1")
    time.sleep(12)
    assert [plant.gateway.json("source allow press")["delivered"] for _ in range(2)] == [CLAIMS_MAX, 2]


def test_kept_messages_stay_within_the_disk_limit_and_displace_no_value(plant):
    plant.run("config set store.max_bytes=4MiB")
    press, noise = plant.gateway.wire("press"), random.Random(1)
    for _ in range(80):
        press.publish_done("plant/hall/oven/t", noise.randbytes(100_000))
        time.sleep(1)
    send(plant.gateway.wire("oven"), "plant/hall/oven/t", temp=180)
    [kept] = plant.gateway.ask("foreign_senders")
    assert 0 < kept["messages"] < 45 and values(plant, "temp") == [180]
    assert "gap" in [one["code"] for one in plant.gateway.json("status")["health"]["reasons"]]


def test_a_delayed_and_a_kept_message_get_their_prefix_on_a_topic_that_is_split_by_login(plant):
    topic = "plant/hall/oven/t"
    plant.run("user add scada --generate --role admin")
    oven, scada = plant.gateway.wire("oven"), plant.gateway.wire("scada")
    send(oven, topic, temp=180)
    plant.run(f"source assign scada --to both --topic {topic}")
    for _ in range(4):
        send(oven, topic, temp=180)
        send(scada, topic, temp=20)
    send(oven, f"$delayed/1/{topic}", temp=181)
    send(plant.gateway.wire("press"), topic, temp=182)
    plant.run("source allow press")
    assert values(plant, "oven/temp")[-2:] == [181, 182]
    assert values(plant, "temp")[-1] is None


def test_a_retransmission_is_kept_once(plant):
    for is_again in (False, True):
        press = plant.gateway.wire("press", clean=False)
        press.publish("plant/hall/oven/t", b'{"temp": 20}', 1, dup=is_again, pid=7)
        time.sleep(2)
        press.close()
    plant.run("source allow press")
    assert values(plant, "temp") == [20]


def test_wills_and_delayed_messages_are_kept_too(plant):
    press = plant.gateway.wire("press", will=mqtt.Will("plant/hall/oven/state", b'{"temp": 1}', 1))
    send(press, "$delayed/2/plant/hall/oven/t", temp=2)
    press.close()
    assert values(plant, "temp") == []
    assert plant.gateway.json("source allow press")["delivered"] == 2
    assert values(plant, "temp") == [2, 1]


def test_a_device_gets_no_command_from_another_device_and_no_kept_one_later(plant):
    oven, press = plant.gateway.wire("oven"), plant.gateway.wire("press")
    oven.subscribe("command/oven/#", "oven/#")
    send(press, "command/oven/start")
    send(press, "oven/stop")
    assert received(oven) == []
    assert plant.gateway.json("source allow press")["topics"] == ["command/oven/#", "oven/#"]
    assert received(oven) == []
    send(press, "command/oven/start")
    assert received(oven) == ["command/oven/start"]


def test_a_node_belongs_to_the_login_under_which_it_is_online(plant):
    plant.run("user add scada --role sparkplug-host --generate")
    oven, scada = plant.gateway.wire("oven"), plant.gateway.wire("scada")
    press = plant.gateway.wire("press", will=mqtt.Will(NODE.format("NDEATH"), spb.ndeath(0), 1))
    for device in (oven, press):
        device.subscribe("spBv1.0/+/DCMD/#")
    announce(oven, "Level", 10)
    announce(press, "Force", 50)
    scada.publish(NODE.format("DCMD") + "/plc", spb.payload(spb.metric("Setpoint", 900)))
    assert (received(oven), received(press)) == ([NODE.format("DCMD") + "/plc"], [])
    press.close()
    time.sleep(6)
    assert values(plant, "Force") == []
    assert "plant/mixer (login oven)" in refusals(plant)[0]

    assert plant.gateway.json("source allow press")["delivered"] == 3
    oven.publish(NODE.format("NDATA"), spb.data(2, 12, utc_ms()))
    assert (values(plant, "Level"), values(plant, "Force")) == ([10, 11, 12], [50, 51])


def test_a_node_that_is_offline_is_open_and_machines_on_one_login_are_not_separated(plant):
    first = plant.gateway.wire("first", user="oven")
    announce(first, "Level", 10)
    send(plant.gateway.wire("second", user="oven"), "plant/hall/oven/t", temp=180)
    first.disconnect()
    announce(plant.gateway.wire("press"), "Force", 50)
    assert (values(plant, "temp"), values(plant, "Force")) == ([180], [50, 51])
    assert not refusals(plant)


@pytest.mark.parametrize("level", ["oven", "sn2"])
def test_a_replacement_with_a_new_login_continues_the_series(plant, level):
    send(plant.gateway.wire("oven"), "plant/hall/oven/t", temp=180)
    plant.run("user add oven2 --generate")
    if level != "oven":
        plant.run(f"source replace oven --topic plant/hall/{level}/#")
    successor = plant.gateway.wire("oven2")
    send(successor, f"plant/hall/{level}/t", temp=181)
    plant.run("source allow oven2")
    send(successor, f"plant/hall/{level}/t", temp=182)
    assert plant.tables["db"].values("temp") == [("plant/hall/oven/t", "temp", value) for value in (180, 181, 182)]


def test_an_allowance_leaves_the_narrower_claims_within_it(plant):
    plant.run("user add plant --generate")
    press = plant.gateway.wire("press")
    send(press, "plant/x/y", temp=1)
    send(press, "plant/hall/oven/t", temp=2)
    assert plant.gateway.json("source allow press --topic plant/#")["delivered"] == 1
    send(press, "plant/hall/oven/t", temp=3)
    send(press, "plant/saw/start", temp=4)
    send(press, "plant/x/z", temp=5)
    assert values(plant, "temp") == [1, 5]
    assert list(plant.gateway.ask("foreign_senders")[0]["claims"]) == ["plant/hall/oven/#", "plant/saw/#"]


def test_a_rule_by_hand_opens_all_of_its_topics(plant):
    plant.run("acl allow write plant/# --user press")
    send(plant.gateway.wire("press"), "plant/hall/oven/t", temp=1)
    assert values(plant, "temp") == [1]


def test_delivered_messages_make_no_machines(plant):
    before = plant.run("source list").out.count("\n")
    press = plant.gateway.wire("press")
    send(press, "command/oven/start", temp=1)
    send(press, "oven/plc/stop", temp=2)
    assert plant.gateway.json("source allow press")["delivered"] == 2
    time.sleep(120)
    assert plant.run("source list").out.count("\n") == before


@pytest.mark.parametrize("qos", [0, 1])
def test_dropped_messages_are_no_loss(plant, qos):
    announce(plant.gateway.wire("oven"), "Level", 10)
    press = plant.gateway.wire("press")
    announce(press, "Force", 50)
    send(press, "plant/hall/oven/t", qos, temp=20)
    press.publish("plant/hall/saw/t", b"1")
    press.ping()
    assert plant.gateway.json("queue drop --refused press --yes")["dropped"] == 4
    for _ in range(2):
        time.sleep(6)
        assert not plant.gateway.json("report")["gaps"]
        assert plant.gateway.json("status")["health"]["reasons"] == []
        time.sleep(60)


def test_a_new_login_is_told_of_the_machines_on_the_topics_of_its_name(plant):
    send(plant.gateway.wire("press"), "line4/press", temp=1)
    time.sleep(60)
    assert "other machines (press) publish on line4/#" in plant.run("user add line4 --generate").err
    assert "other machines" not in plant.run("user add line5 --generate").err
