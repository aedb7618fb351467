"""A series is good only while its source lives. Time is virtual."""

import json
import struct
import time
import zlib

import pytest

from gateway.broker.core.model.presence import RETURN_MS
from gateway.broker.history.keeper import Keeper
from gateway.broker.services.series.lost_sources import UNKNOWN_MS
from gateway.broker.services.series.state import Ended, State
from sparkplug.datatypes import DataType
from sparkplug.sparkplug_b_pb2 import Payload
from tests.support.aged import life
from tests.support.aged.table_rig import Plant
from tests.support.mqtt import wire_format as mqtt

HOUR_MS = 3_600_000


@pytest.fixture
def plant(tmp_path):
    life.make_new(tmp_path)
    with Plant(tmp_path, "db") as made:
        yield made


def now(plant):
    return plant.gateway.machine.utc_ms


def values(plant, name):
    return [value for _, _, value in plant.tables["db"].values(name)]


class Node:
    """Its clock is ``lead_ms`` ahead of the gateway's."""

    def __init__(self, plant, lead_ms=0):
        self.plant, self.lead_ms, self.session = plant, lead_ms, -1
        self.pause_s = 3  # after each message

    def connect(self, **metrics):
        self.session, self.seq = self.session + 1, 0
        death = Payload()
        death.metrics.add(name="bdSeq", datatype=DataType.Int64, long_value=self.session)
        will = mqtt.Will("spBv1.0/plant/NDEATH/robot", death.SerializeToString(), 1, False)
        self.wire = self.plant.gateway.wire("robot", will=will)
        self.send("NBIRTH", bdSeq=self.session, **metrics)

    def send(self, kind, device="", age_ms=0, is_historical=False, quality=None, **metrics):
        self.seq = 0 if kind == "NBIRTH" else self.seq + 1
        payload = Payload(timestamp=now(self.plant) + self.lead_ms, seq=self.seq)
        for name, value in metrics.items():
            metric = payload.metrics.add(name=name, timestamp=payload.timestamp - age_ms, is_historical=is_historical)
            if isinstance(value, list):
                metric.datatype, metric.bytes_value = DataType.Int32Array, struct.pack(f"<{len(value)}i", *value)
            else:
                metric.datatype, metric.long_value = DataType.Int64, value
            if quality is not None:
                metric.properties.keys.append("Quality")
                metric.properties.values.add(type=DataType.Int32, int_value=quality)
        self.wire.publish(f"spBv1.0/plant/{kind}/robot/{device}".rstrip("/"), payload.SerializeToString())
        if self.pause_s:
            time.sleep(self.pause_s)

    def die(self):
        self.wire.close()
        time.sleep(3)


@pytest.mark.parametrize("lead_ms", [0, 90_000, -90_000])
def test_a_death_ends_the_node_and_its_devices_and_a_birth_takes_them_up(plant, lead_ms):
    robot = Node(plant, lead_ms)
    robot.connect(Speed=1)
    robot.send("DBIRTH", "arm", Angle=10)
    robot.send("DBIRTH", "tool", Force=20)
    robot.send("NDATA", Speed=2)
    robot.send("DDEATH", "tool")
    assert [values(plant, name) for name in ("Speed", "Angle", "Force")] == [[1, 2], [10], [20, None]]
    robot.die()
    robot.connect(Speed=3)
    robot.send("DBIRTH", "arm", Angle=11)
    assert [values(plant, name) for name in ("Speed", "Angle", "Force")] == [
        [1, 2, None, 3],
        [10, None, 11],
        [20, None],
    ]
    before, after = plant.repair("db")
    assert before == after


@pytest.mark.parametrize(("born_after_ms", "ends"), [(1, []), (97, [None]), (110, [None])])
def test_the_end_of_a_node_that_is_back_at_once_replaces_none_of_its_new_values(plant, born_after_ms, ends):
    """The gateway takes the node to have lived for 100 ms after its last message."""
    robot, last_sent = Node(plant), now(plant)
    robot.pause_s = 0.1
    robot.connect(Speed=1, Spare=1)
    robot.wire.close()
    time.sleep(0.001)
    robot.lead_ms, robot.pause_s = last_sent + born_after_ms - now(plant), 0
    robot.connect(Speed=2)
    for speed in range(3, 12):
        robot.lead_ms += 1
        robot.send("NDATA", Speed=speed)
    time.sleep(5)
    assert values(plant, "Speed") == [1, *ends, *range(2, 12)]
    assert values(plant, "Spare") == [1, None]


def test_the_end_of_a_node_that_is_back_at_once_spares_the_new_elements_of_its_arrays(plant):
    robot = Node(plant)
    robot.connect(Zones=[1, 2], Speed=1)
    robot.wire.close()
    time.sleep(0.1)
    robot.pause_s = 0.1
    robot.connect(Zones=[3, 4], Speed=2)
    robot.send("NDATA", Zones=[5, 6, 7])
    time.sleep(5)
    assert [values(plant, f"Zones/{at}") for at in range(3)] == [[1, None, 3, 5], [2, None, 4, 6], [7]]
    assert values(plant, "Speed") == [1, None, 2]


@pytest.mark.parametrize("lead_ms", [0, 90_000, -90_000])
def test_a_device_that_a_rebirth_leaves_out_is_ended(plant, lead_ms):
    robot = Node(plant, lead_ms)
    robot.connect(Speed=1)
    for device in ("Reborn", "Sending", "Gone"):
        robot.send("DBIRTH", device, **{device: 1})
    robot.send("NBIRTH", bdSeq=robot.session, Speed=2)
    robot.send("DBIRTH", "Reborn", Reborn=2)
    robot.send("DDATA", "Sending", Sending=2)
    time.sleep(2 * UNKNOWN_MS / 1000)
    assert [values(plant, name) for name in ("Speed", "Reborn", "Sending")] == [[1, 2]] * 3
    assert values(plant, "Gone") == [1, None]
    robot.send("NBIRTH", bdSeq=robot.session, Speed=3)
    time.sleep(2 * UNKNOWN_MS / 1000)
    robot.send("DBIRTH", "Gone", Gone=3)
    assert values(plant, "Gone") == [1, None, 3]


@pytest.mark.parametrize("age_ms", [10_000, -4000])
def test_the_clock_of_a_device_does_not_decide_whether_a_rebirth_has_left_it_out(plant, age_ms):
    robot = Node(plant)
    robot.connect(Speed=1)
    for device in ("Sending", "Gone"):
        robot.send("DBIRTH", device, age_ms=age_ms, **{device: 1})
    robot.send("NBIRTH", bdSeq=robot.session, Speed=2)
    robot.send("DDATA", "Sending", age_ms=age_ms, Sending=2)
    time.sleep(2 * UNKNOWN_MS / 1000)
    assert [values(plant, name) for name in ("Sending", "Gone")] == [[1, 2], [1, None]]


@pytest.mark.parametrize("away_s", [0.001, 3])
def test_what_the_birth_after_a_death_lacks_is_ended_once(plant, away_s):
    robot = Node(plant)
    robot.connect(Speed=1, Spare=1, Zones=[1], Emptied=[1])
    robot.wire.close()
    time.sleep(away_s)
    robot.connect(Speed=2, Emptied=[])
    robot.send("NBIRTH", bdSeq=robot.session, Speed=3, Emptied=[])
    assert [values(plant, name) for name in ("Spare", "Zones/0", "Emptied/0")] == [[1, None]] * 3
    assert values(plant, "Speed")[-2:] == [2, 3]


def test_a_device_that_announces_its_metrics_in_several_births_gets_no_null(plant):
    robot = Node(plant)
    robot.connect(Speed=1)
    robot.send("DBIRTH", "arm", Angle=1)
    robot.send("DBIRTH", "arm", Force=1)
    robot.send("DDATA", "arm", Angle=2)
    time.sleep(2 * UNKNOWN_MS / 1000)
    assert [values(plant, name) for name in ("Angle", "Force")] == [[1, 2], [1]]


def test_frequent_rebirths_end_only_the_device_that_they_leave_out(plant):
    robot = Node(plant)
    robot.connect(Speed=1)
    robot.send("DBIRTH", "Gone", Gone=1)
    for number in range(5):
        robot.send("NBIRTH", bdSeq=robot.session, Speed=2)
        robot.send("DBIRTH", "Reborn", Reborn=number)
        time.sleep(UNKNOWN_MS / 1000 - 7)  # the next birth of the node comes just before its devices are due
    assert [values(plant, name) for name in ("Reborn", "Gone")] == [list(range(5)), [1, None]]


@pytest.mark.parametrize("is_stopped", [False, True])
def test_a_removed_mapping_ends_no_series_that_the_database_never_had(plant, is_stopped):
    settings = plant.folder / "forebay.toml"
    without_mapping = settings.read_text().replace('"plant/#", "spBv1.0/plant/#"', '"#"')
    if is_stopped:
        plant.restart(lambda: settings.write_text(without_mapping))
    plant.gateway.run("mapping add meters --topic 'plant/+' --group plant --node meters --device '{2}'")
    meter = plant.gateway.wire("meter")
    for kwh in (1, 2):
        meter.publish_done("plant/a", json.dumps({"kwh": kwh}).encode())
        time.sleep(10)
    if is_stopped:
        plant.restart(lambda: settings.write_text(without_mapping))
    else:
        plant.gateway.run("mapping remove meters")
    time.sleep(2 * UNKNOWN_MS / 1000)
    assert {series for series, _, _ in plant.tables["db"].values("kwh")} == {"plant/a"}
    for _ in range(2):
        interruptions = plant.gateway.json("report")["interruptions"]
        assert [row for row in interruptions if row["ongoing"] and row["source"] == "plant/meters"] == []
        plant.restart()
        time.sleep(5)


def test_the_time_without_any_mapping_is_no_gap(plant):
    for _ in range(2):
        plant.gateway.run("mapping add meters --topic 'plant/+' --group plant --node meters --device '{2}'")
        plant.gateway.wire("meter").publish_done("plant/a", json.dumps({"kwh": 1}).encode())
        time.sleep(10)
        plant.gateway.run("mapping remove meters")
        time.sleep(100)
    assert plant.gateway.json("report")["gaps"] == []


def test_a_death_just_before_a_stop_ends_its_series(plant):
    robot = Node(plant)
    robot.connect(Speed=1)
    robot.send("DBIRTH", "arm", Angle=10)
    robot.pause_s = 0.1
    robot.send("DDEATH", "arm")
    plant.gateway.stop()
    plant.restart()
    robot.pause_s = 3
    robot.connect(Speed=2)
    robot.send("DBIRTH", "arm", Angle=11)
    assert [values(plant, name) for name in ("Speed", "Angle")] == [[1, 2], [10, None, 11]]


def test_a_buffered_hour_lies_between_the_death_and_the_birth(plant):
    robot = Node(plant)
    robot.connect(Speed=1)
    time.sleep(60)  # its link has failed, which the gateway notices late
    robot.die()
    time.sleep(600)
    robot.connect(Speed=4)
    robot.send("NDATA", age_ms=650_000, is_historical=True, Speed=2)
    robot.send("NDATA", age_ms=300_000, is_historical=True, Speed=3)
    assert values(plant, "Speed") == [1, None, 2, 3, 4]


def test_a_birth_that_dates_steady_metrics_in_the_past_makes_them_good_also_after_a_restart(plant):
    robot, changed_at = Node(plant), now(plant) - HOUR_MS
    robot.connect(age_ms=HOUR_MS, Setpoint=180, Zones=[5])
    robot.die()
    plant.restart()
    robot.connect(age_ms=now(plant) - changed_at, Setpoint=180, Zones=[5])
    assert plant.tables["db"].values("Zones/0") == [("uns/plant/robot/_/Zones", "Zones/0", one) for one in (5, None, 5)]
    assert values(plant, "Setpoint") == [180, None, 180]


def test_a_rebirth_ends_a_stale_quality_and_repeats_no_other_metric(plant):
    robot, changed_at = Node(plant), now(plant) - HOUR_MS
    robot.connect(age_ms=HOUR_MS, Setpoint=180)
    robot.send("NBIRTH", age_ms=now(plant) - changed_at, bdSeq=0, Setpoint=180)
    assert values(plant, "Setpoint") == [180]
    robot.send("NDATA", quality=500, Setpoint=180)
    robot.send("NBIRTH", age_ms=now(plant) - changed_at, bdSeq=0, Setpoint=180)
    stored = sorted(plant.tables["db"].stored.items())
    assert [fields["quality"] for _, fields in stored] == ["192i", "500i", "192i"]


def test_the_elements_of_an_array_end_when_it_shrinks_and_at_a_death(plant):
    robot = Node(plant)
    robot.connect(Zones=[1, 2])
    robot.send("NDATA", Zones=[3, 4, 5, 6])
    robot.send("NDATA", Zones=[7, 8, 9])
    robot.die()
    assert [values(plant, f"Zones/{at}") for at in (0, 2, 3)] == [[1, 3, 7, None], [5, 9, None], [6, None]]
    assert {series for series, _, _ in plant.tables["db"].values()} == {"uns/plant/robot/_/Zones"}


def test_an_end_has_the_name_of_its_tag(plant):
    robot = Node(plant)
    robot.connect(ai1=100, Spare=1)
    plant.run("source tags plant/robot --set ai1,name=Pressure,scale=0.01")
    robot.connect(ai1=200)
    robot.die()
    assert values(plant, "Pressure")[-2:] == [2, None]
    assert values(plant, "ai1") == [100, None]


@pytest.mark.parametrize("returns", [True, False])
def test_a_restart_ends_only_a_node_that_does_not_return(plant, returns, monkeypatch):
    robot = Node(plant)
    robot.connect(Speed=1)
    monkeypatch.setattr(robot.wire, "close", lambda: None)  # the link outlasts the gateway
    plant.restart()
    robot.wire.sock.close()
    time.sleep(10)
    if returns:
        robot.connect(Speed=2)
    time.sleep(RETURN_MS / 1000 + 10)
    assert values(plant, "Speed") == [1, 2 if returns else None]
    if not returns:
        plant.restart()
        time.sleep(RETURN_MS / 1000 + 10)
        assert values(plant, "Speed") == [1, None]


def expect_oven(plant):
    plant.run("source add oven --topic plant/oven/# --silence 1m")


def test_an_expired_silence_ends_the_series_once_and_a_buffer_lies_after_the_end(plant):
    expect_oven(plant)
    first = now(plant)
    plant.send("plant/oven/temp", {"timestamp": first, "temp": 1})
    time.sleep(40)
    assert values(plant, "temp") == [1]
    time.sleep(60)
    plant.restart()
    time.sleep(150)
    assert values(plant, "temp") == [1, None]
    for temp, at in ((2, first + 70_000), (3, first + 150_000), (4, now(plant))):
        plant.send("plant/oven/temp", {"timestamp": at, "temp": temp})
    time.sleep(30)
    assert values(plant, "temp") == [1, None, 2, 3, 4]


@pytest.mark.parametrize(("age_ms", "rows"), [(0, [180, None, 180]), (HOUR_MS, [170, 180, None])])
def test_a_restated_value_makes_its_series_good_again_and_an_older_reading_does_not(plant, age_ms, rows):
    expect_oven(plant)
    changed_at = now(plant)
    plant.send("plant/oven/setpoint", {"timestamp": changed_at, "setpoint": 180})
    time.sleep(150)
    for _ in range(5):
        plant.send("plant/oven/setpoint", {"timestamp": changed_at - age_ms, "setpoint": 170 if age_ms else 180})
    assert values(plant, "setpoint") == rows


def test_a_machine_that_returns_with_one_heartbeat_ends_again(plant):
    expect_oven(plant)
    heartbeat = {"timestamp": now(plant), "setpoint": 180}
    for _ in range(2):
        plant.send("plant/oven/setpoint", heartbeat)
        time.sleep(150)
    assert values(plant, "setpoint") == [180, None, 180, None]


def test_a_changed_tag_begins_with_the_newest_reading_and_not_with_a_late_buffer(plant):
    expect_oven(plant)
    plant.run("user add oven --generate")
    oven = plant.gateway.wire("oven")
    for temp, age_ms in ((200, 0), (20, HOUR_MS)):
        oven.publish_done("plant/oven/temp", json.dumps({"timestamp": now(plant) - age_ms, "temp": temp}).encode())
        time.sleep(6)
    plant.run("source tags oven --set temp,name=Heat")
    assert values(plant, "Heat") == [200]


def send_each_second(plant, wire, seconds, topic="plant/oven/data", **values):
    for _ in range(seconds):
        wire.publish_done(topic, json.dumps({"timestamp": now(plant), **values}).encode())
        time.sleep(1)


def test_a_device_without_a_declared_silence_ends_after_a_minute_at_its_first_missing_reading(plant):
    oven = plant.gateway.wire("oven")
    send_each_second(plant, oven, 70, temp=1)
    oven.close()
    time.sleep(55)
    assert None not in values(plant, "temp")
    time.sleep(15)
    assert values(plant, "temp") == [1] * 70 + [None]
    *_, last_ms, end_ms = sorted(ns // 10**6 for *_, ns in plant.tables["db"].stored)
    assert end_ms - last_ms == pytest.approx(1000, abs=100)


def test_a_will_stays_the_last_value(plant):
    oven = plant.gateway.wire("oven", will=mqtt.Will("plant/oven", b'{"state": "offline"}', 1, False))
    oven.publish_done("plant/oven", b'{"state": "online", "temp": 1}')
    time.sleep(30)
    oven.close()
    time.sleep(120)
    assert (values(plant, "state"), values(plant, "temp")) == (["online", "offline"], [1, None])


def test_only_the_lost_device_of_a_shared_topic_ends(plant):
    wires = {name: plant.gateway.wire(name) for name in ("a", "b")}
    for second in range(160):
        if second == 60:
            wires.pop("a").close()
        for name, wire in wires.items():
            wire.publish_done("plant/meters", json.dumps({"device_id": name, "volts": 230}).encode())
        time.sleep(1)
    assert (values(plant, "a/volts")[-2:], None in values(plant, "b/volts")) == ([230, None], False)


def test_a_node_that_leaves_without_a_death_is_ended(plant):
    robot = Node(plant)
    robot.connect(Speed=1)
    robot.wire.disconnect()
    time.sleep(2 * UNKNOWN_MS / 1000)
    robot.connect(age_ms=HOUR_MS, Speed=1)
    assert values(plant, "Speed")[-2:] == [None, 1]


@pytest.mark.parametrize(("kept_from_s", "nulls"), [(0, 0), (100, 1)])
def test_a_buffer_that_covers_the_time_of_an_end_takes_it_back(plant, kept_from_s, nulls):
    oven = plant.gateway.wire("oven")
    send_each_second(plant, oven, 10, temp=1)
    oven.close()
    left_at = now(plant)
    time.sleep(200)
    assert values(plant, "temp")[-1] is None
    oven = plant.gateway.wire("oven")
    for at in range(left_at + 1000 * kept_from_s, now(plant), 1000):
        oven.publish_done("plant/oven/data", json.dumps({"timestamp": at, "temp": 2}).encode())
    send_each_second(plant, oven, 80, temp=3)
    stored = values(plant, "temp")
    assert (stored.count(None), stored.count(1)) == (nulls, 10)
    assert sorted(filter(None, stored)) == list(filter(None, stored))


def test_a_nodes_history_takes_back_the_ends_of_the_metrics_that_go_on(plant):
    robot = Node(plant)
    robot.connect(Speed=0, Mode=1, Spare=1)
    robot.send("NDATA", Mode=2)
    for _ in range(8):
        robot.send("NDATA", Speed=1)
    robot.wire.close()
    time.sleep(90)
    robot.pause_s = 0
    robot.connect(Speed=3, Mode=2)
    for age_ms in range(90_000, 0, -3000):
        robot.send("NDATA", age_ms=age_ms, is_historical=True, Speed=2)
    robot.pause_s = 3
    for _ in range(25):
        robot.send("NDATA", Speed=3)
    assert None not in values(plant, "Speed")
    assert (values(plant, "Mode"), values(plant, "Spare")) == ([1, 2, 2, 2], [1, None])


def test_a_node_has_a_loss_window_for_each_outage_that_its_buffer_does_not_cover(plant):
    robot = Node(plant)
    robot.connect(Speed=1)
    for buffered_ms in (0, 3000, 36_000, 0):
        for _ in range(8):
            robot.send("NDATA", Speed=1)
        robot.wire.close()
        time.sleep(33)
        robot.pause_s = 0
        robot.connect(Speed=1)
        for age_ms in range(buffered_ms - 3000, -1, -3000):
            robot.send("NDATA", age_ms=age_ms + 100, is_historical=True, Speed=2)
        robot.pause_s = 3
    (node,) = plant.gateway.json("sparkplug nodes")
    assert [round((one["to_ms"] - one["from_ms"]) / 1000) for one in node["loss_windows"]] == [36, 31, 36]


def test_a_script_that_sends_now_and_then_costs_no_flush_of_the_history(plant, monkeypatch):
    flushes = []
    monkeypatch.setattr(Keeper, "flush", flushes.append)
    for pause_s in (100, 400, 200):
        script = plant.gateway.wire("script")
        script.publish_done("plant/tank", json.dumps({"level": pause_s}).encode())
        script.disconnect()
        time.sleep(pause_s)
    assert (values(plant, "level"), flushes) == ([100, None, 400, None, 200, None], [])


def test_the_silences_of_0_10_0_move_to_rows_of_their_own():
    silence = {"filters": ["a/#"], "heard_at": 5000, "has_ends": True, "end_times": {"a/b": 5001}, "looks": 0}
    rows = State({"series silences": zlib.compress(json.dumps({"oven": silence}).encode())}).take_rows([])
    assert rows.pop("series silences") is None
    assert State(rows).ended == {("a/b", None): Ended(0, 5001, 6000)}
