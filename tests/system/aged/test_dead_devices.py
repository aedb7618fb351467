"""A device that dies without a DISCONNECT: its interruption, and up to when a database is complete meanwhile."""

import re
import shutil
import time

import pytest

from gateway.connectors.outputs.points import column_of
from tests.support.aged.virtual_gateway import VirtualGateway, put_back
from tests.support.aged.virtual_outputs import virtual_outputs
from tests.support.mqtt import wire_format as mqtt
from tests.support.peers.memory_output import Database
from tests.support.sparkplug import spb_bytes as spb

SENSORS = [f"radio/sensor{number}" for number in range(151)]


@pytest.fixture
def database():
    return Database()


@pytest.fixture
def gateway(tmp_path, database):
    (tmp_path / "forebay.toml").write_text(f'data_dir = "{tmp_path}/data"')
    with virtual_outputs(lambda *_: [database]), VirtualGateway(tmp_path) as made:
        made.run("output add influxdb db http://db.invalid --database plant -t '#'")
        yield made


def sending(gateway, client_id, topics, keep_alive=0):
    wire = gateway.wire(client_id, keep_alive=keep_alive)
    for topic in topics:
        wire.publish_done(topic, b'{"level": 1}')
    return wire


def interrupted(gateway):
    time.sleep(30)
    return {row["source"] for row in gateway.json("report")["interruptions"] if row["ongoing"]}


def complete_until(database):
    return next(batch.complete.until for batch in reversed(database.facts) if batch.complete)


def gaps_in(database):
    return [gap for batch in database.facts for gap in batch.gaps]


@pytest.mark.parametrize("is_node", [False, True])
def test_time_since_a_frozen_device_was_heard_is_never_complete(gateway, database, is_node):
    press = sending(gateway, "press", [] if is_node else ["hall/press"], keep_alive=60)
    if is_node:
        press.publish_done("spBv1.0/hall/NBIRTH/press", spb.nbirth(0, 0, gateway.machine.utc_ms, spb.metric("x", 1, 1)))
    time.sleep(40)
    press.ping()
    heard = gateway.machine.utc_ms
    time.sleep(15)
    for _ in range(100):
        assert heard - 2000 < complete_until(database) <= heard or gaps_in(database)
        time.sleep(1)
    assert {(gap.cause, round((gap.since - heard) / 1000)) for gap in gaps_in(database)} == {("connection", -1)}
    assert gateway.machine.utc_ms - complete_until(database) < 15_000


@pytest.mark.parametrize(("topics", "keep_alive"), [([], 60), (["hall/press"], 0), (["hall/press"], 3600)])
def test_reader_or_device_that_need_not_be_heard_soon_holds_nothing_back(gateway, database, topics, keep_alive):
    sending(gateway, "oven", ["hall/oven"]).send(mqtt.disconnect(4))
    sending(gateway, "quiet", topics, keep_alive)
    time.sleep(60)
    assert gateway.machine.utc_ms - complete_until(database) < 15_000


@pytest.mark.parametrize("meanwhile", ["nothing", "short return", "full cache"])
def test_dead_hub_interrupts_all_of_its_topics_and_no_other(gateway, monkeypatch, meanwhile):
    hub = sending(gateway, "hub", SENSORS)
    if meanwhile == "short return":
        hub.close()
        time.sleep(1)
        hub = gateway.wire("hub")
    elif meanwhile == "full cache":
        for bound in ("MIN", "MAX"):
            monkeypatch.setattr(f"gateway.broker.core.routing.route_cache.CACHE_BYTES_{bound}", 0)
    sending(gateway, "neighbour", ["radio/other"])
    hub.close()
    assert interrupted(gateway) == set(SENSORS)


def test_device_without_a_client_id_is_interrupted_until_it_returns(gateway):
    for _ in range(5):
        press = sending(gateway, "", ["hall/press"])
        assert interrupted(gateway) == set()
        press.ping()  # so it is no sleeper
        press.close()
        assert interrupted(gateway) == {"hall/press"}


def test_device_without_a_client_id_that_never_says_goodbye_leaves_one_open_interruption(gateway):
    for _ in range(20):
        sending(gateway, "", ["hall/press"]).close()
        time.sleep(2)
    assert interrupted(gateway) == {"hall/press"}
    sending(gateway, "", ["hall/press"])
    assert interrupted(gateway) == set()


@pytest.mark.parametrize("next_id", ["", "press"])
@pytest.mark.parametrize("is_there_before", [False, True])
def test_any_later_sender_ends_the_interruption_of_a_client_without_an_id(gateway, next_id, is_there_before):
    topics = ["hall/press", "hall/status"]
    live = sending(gateway, next_id, topics) if is_there_before else None
    time.sleep(30)
    sending(gateway, "", ["hall/press", "hall/oven"]).close()
    time.sleep(30)
    live = live or gateway.wire(next_id)
    for topic in topics:
        live.publish_done(topic, b'{"level": 2}')
    assert interrupted(gateway) == {"hall/oven"}


def test_dead_device_interrupts_the_series_that_a_mapping_makes_of_it(gateway, database):
    gateway.run("mapping add line --topic 'line/+/data' --group Plant --node Line --device '{2}'")
    sending(gateway, "press", ["line/press/data"]).close()
    time.sleep(30)
    (pattern,) = {gap.source_pattern for gap in gaps_in(database)}
    assert re.search(pattern, "uns/Plant/Line/press/level") and not re.search(pattern, "uns/Plant/Line/oven/level")


@pytest.mark.parametrize("client_id", ["press", ""])
def test_only_a_device_that_does_not_return_after_a_restart_is_interrupted(gateway, database, client_id):
    sending(gateway, client_id, ["hall/press"], keep_alive=60)
    heard = gateway.machine.utc_ms
    time.sleep(45)
    sending(gateway, client_id and "oven", ["hall/oven"], keep_alive=60)
    gateway.stop()
    with VirtualGateway(gateway.folder, beside=gateway) as restarted:
        sending(restarted, client_id and "oven", ["hall/oven"])
        time.sleep(100)
        assert any(gap.topic == "hall/press" and gap.since <= heard and not gap.until for gap in gaps_in(database))
        time.sleep(60)
        lost = [row for row in restarted.json("report")["interruptions"] if row["ongoing"]]
        assert [(row["source"], row["cause"]) for row in lost] == [("hall/press", "connection")]
        assert abs(lost[0]["from"] - heard) < 2000
        assert gateway.machine.utc_ms - complete_until(database) < 15_000
        sending(restarted, client_id, ["hall/press"])
        assert interrupted(restarted) == set()


@pytest.mark.parametrize("client_id", ["press", ""])
def test_only_a_device_that_does_not_return_after_a_crash_is_interrupted(gateway, database, client_id):
    sending(gateway, client_id, ["hall/press"], keep_alive=120)
    sending(gateway, client_id and "oven", ["hall/oven"], keep_alive=120)
    laptop = sending(gateway, "laptop", ["hall/test"], keep_alive=120)
    time.sleep(70)
    laptop.send(mqtt.disconnect(4))
    time.sleep(70)
    crashed_at = gateway.machine.utc_ms
    with started_after_a_crash(gateway) as restarted:
        sending(restarted, client_id and "oven", ["hall/oven"])
        time.sleep(100)
        assert any(gap.topic == "hall/press" and gap.since <= crashed_at and not gap.until for gap in gaps_in(database))
        time.sleep(60)
        lost = {row["source"]: row for row in restarted.json("report")["interruptions"] if row["ongoing"]}
        assert {source: row["cause"] for source, row in lost.items()} == {
            "hall/press": "connection",
            "hall/test": "offline",
        }
        assert crashed_at - 250_000 < lost["hall/press"]["from"] <= crashed_at - 140_000
        sending(restarted, client_id, ["hall/press"])
        assert interrupted(restarted) == {"hall/test"}


@pytest.mark.parametrize("has_crashed", [False, True])
@pytest.mark.parametrize("client_ids", [("", ""), ("", "hub-77c2"), ("hub-a1f3", "hub-77c2")])
def test_hub_with_many_topics_that_returns_under_another_id_is_heard_on_those_that_it_sends(
    gateway, client_ids, has_crashed
):
    sending(gateway, client_ids[0], SENSORS, keep_alive=120)
    time.sleep(70)
    with started_after_a_crash(gateway) if has_crashed else started_after_a_stop(gateway) as restarted:
        sending(restarted, client_ids[1], SENSORS[:3])
        time.sleep(140)
        assert interrupted(restarted) == set(SENSORS[3:])


@pytest.mark.parametrize("has_crashed", [False, True])
@pytest.mark.parametrize("neighbour_id", ["neighbour", ""])
def test_neighbour_under_the_prefix_of_a_dead_hub_is_not_its_return(gateway, neighbour_id, has_crashed):
    sending(gateway, "hub", SENSORS, keep_alive=120)
    sending(gateway, neighbour_id, ["radio/other"], keep_alive=120)
    time.sleep(70)
    with started_after_a_crash(gateway) if has_crashed else started_after_a_stop(gateway) as restarted:
        sending(restarted, neighbour_id, ["radio/other"])
        time.sleep(140)
        assert interrupted(restarted) == set(SENSORS)


def test_a_birth_and_a_whole_message_confirm_their_sources_after_a_restart(gateway, database):
    def connect(to):
        sending(to, "oven", ["hall/oven"])
        birth = spb.nbirth(0, 0, to.machine.utc_ms, spb.metric("x", 1, 1))
        to.wire("press").publish_done("spBv1.0/hall/NBIRTH/press", birth)
        time.sleep(80)

    sending(gateway, "oven", ["hall/oven"]).close()
    time.sleep(30)
    connect(gateway)
    with started_after_a_stop(gateway) as restarted:
        connect(restarted)
    assert {gap.topic for gap in gaps_in(database)} == {"#", "hall/oven", "hall/press"}
    assert {gap.topic for gap in gaps_in(database) if gap.ends_with_birth} == {"hall/press", "hall/oven"}


def started_after_a_stop(gateway):
    gateway.stop()
    return VirtualGateway(gateway.folder, beside=gateway)


def started_after_a_crash(gateway):
    data, at_crash = gateway.folder / "data", gateway.folder / "at_crash"
    shutil.copytree(data, at_crash, ignore=shutil.ignore_patterns("*.sock"))
    gateway.stop()
    put_back(at_crash, data)
    return VirtualGateway(gateway.folder, beside=gateway)


def test_replaced_sensor_does_not_end_the_interruption_of_its_hub(gateway):
    hub = sending(gateway, "hub", SENSORS)
    gateway.run(f"source add meter --topic {SENSORS[0]} --silence never")
    time.sleep(20)
    gateway.run("source replace meter --topic wired/meter --yes")
    meter = sending(gateway, "meter", ["wired/meter"])
    time.sleep(20)
    hub.close()
    time.sleep(20)
    meter.publish_done("wired/meter", b'{"level": 1}')
    assert interrupted(gateway) == set(SENSORS[1:])


@pytest.mark.parametrize("length", [300, 1100])
def test_long_topic_is_interrupted_under_its_stored_source(gateway, database, length):
    sending(gateway, "press", ["hall/" + "x" * length]).close()
    time.sleep(30)
    (point,) = database.rows
    source = re.search(r"topic=([^,]*)", column_of(point)[1].decode())[1]
    (pattern,) = {gap.source_pattern for gap in gaps_in(database)}
    assert re.search(pattern, source) and not re.search(pattern, "hall/oven")
