"""Each event has one row, whatever its sender repeats. A row is a key of a receiver with exact times."""

import json

import pytest

from gateway.broker.core.model.recent_publishes import MESSAGES_MAX, RecentPublishes
from gateway.broker.features.conversion.state import conversion_of
from gateway.common.base.limits import Collector
from gateway.common.base.source_tags import TagRule, TagSet
from gateway.common.base.stamp import line_values
from gateway.common.base.value_options import DEFAULTS, SourceOptions
from tests.support.core.core_rig import broker, connect, core_of
from tests.support.sparkplug.messages import T0
from tests.support.sparkplug.value_rig import install

SECOND = T0 - T0 % 1000 + 10_000


class Plant:
    def __init__(self, is_exact=True, **limits):
        self.b = b = broker(declared=[Collector("db", "db", (), stamp=line_values(DEFAULTS, "db", is_exact))], **limits)
        b.utc_offset_ms, b.era = SECOND - b.now, "boot 1"
        self.crash()
        collector = connect(b, "db", expiry=10**6)
        collector.subscribe("#", qos=1)
        collector.disconnect()

    def crash(self):
        self.b.crash()
        install(self.b)

    def device(self, name="scale", **options):
        return connect(self.b, name, **{"clean": True, "expiry": 0} | options)

    def send(self, device, packet_ids, payload=b"25", after_ms=10, **options):
        for packet_id in packet_ids:
            self.b.advance(after_ms)
            device.publish("scale", payload, **{"qos": 1, "pid": packet_id} | options)

    def cut(self, device, name="scale", **options):
        device.drop()
        self.b.advance(3000)
        return self.device(name, **options)

    def lines(self):
        collector = connect(self.b, "db", expiry=10**6)
        return b"".join(packet.payload for packet in collector.take_all()).splitlines()

    def rows(self):
        return len({(line.split()[0], line.split()[-1]) for line in self.lines()})

    def possible_doubles(self):
        return sum(one.values for one in conversion_of(core_of(self.b)).exact_times.possible_doubles.take().values())


@pytest.mark.parametrize("is_exact", [True, False])
@pytest.mark.parametrize("qos", [1, 2])
@pytest.mark.parametrize(
    ("name", "session"),
    [("scale", {"clean": False, "expiry": 1000}), ("scale", {}), ("", {})],
    ids=["kept", "clean", "no id"],
)
def test_a_retransmission_has_the_key_of_its_original(is_exact, qos, name, session):
    plant = Plant(is_exact)
    scale = plant.device(name, **session)
    plant.send(scale, range(1, 6), qos=qos, after_ms=0)
    scale = plant.cut(scale, name, **session)
    plant.send(scale, range(3, 7), qos=qos, dup=True)  # the last has not arrived before
    assert plant.rows() == 6
    assert plant.possible_doubles() == 0


def test_a_subscriber_still_gets_the_retransmission():
    plant = Plant()
    scale = plant.device()
    plant.send(scale, [1])
    plant.send(plant.cut(scale), [1], dup=True)
    first, second = plant.lines()
    assert first == second


@pytest.mark.parametrize(
    ("before", "after", "rows"),
    [
        (range(500, 505), range(502, 507), 7),
        ([65_534, 65_535, 1, 2], [65_535, 1, 2, 3], 5),
        ([1, 2, 3], [1, 2, 3], 6),
        ([1, 2, 3], [2, 3], 5),
        ([4660], [4660], 2),
        ([*range(1, 101), *range(1, 57)], [57, 58], 158),
        ([*range(1, 101), *range(1, 57)], [58, 59], 158),
        (range(1, 101), [99, 100, 1, 2], 102),
        ([*range(1, 101), 1, 2, 3], [1, 2, 3], 106),
    ],
    ids=[
        "retransmits",
        "wraps",
        "restarts",
        "restarts and subscribes",
        "has one id",
        "has few ids",
        "has few ids and subscribes",
        "wraps just after its retransmissions",
        "restarts just after a wrap",
    ],
)
def test_a_client_without_the_dup_flag_that(before, after, rows):
    plant = Plant()
    scale = plant.device()
    plant.send(scale, before)
    plant.send(plant.cut(scale), after)
    assert plant.rows() == rows


def send_strokes(plant, press, strokes, after_ms=10):
    """As gmqtt does under a Receive Maximum of 100."""
    for stroke in strokes:
        plant.send(press, [(stroke - 1) % 99 + 1], b"%d" % stroke, after_ms)


@pytest.mark.parametrize("after_ms", [10, 20_000])
@pytest.mark.parametrize(("first", "last"), [(97, 102), (99, 100), (100, 100), (100, 104), (114, 118), (205, 205)])
def test_a_retransmission_without_the_dup_flag_is_recognised_around_a_wrap(first, last, after_ms):
    plant = Plant()
    press = plant.device()
    send_strokes(plant, press, range(1, last + 1), after_ms)
    press = plant.cut(press)
    send_strokes(plant, press, range(first, last + 3))
    send_strokes(plant, plant.cut(press), range(last + 1, last + 4))
    assert plant.rows() == last + 3


@pytest.mark.parametrize("last", [99, 102, 150])
def test_a_device_that_counts_from_one_again_after_each_restart_loses_nothing(last):
    plant = Plant()
    press = plant.device()
    for count in (last, 20, 20):
        send_strokes(plant, press, range(1, count + 1))
        press = plant.cut(press)
    assert plant.rows() == last + 40


@pytest.mark.parametrize(
    ("before", "after", "after_ms"),
    [([b"off"] * 99, [b"on"] * 30, 10), ([b"on"] * 50 + [b"off"] * 49, [b"on", b"off"], 20_000)],
    ids=["since the wrap", "long before the wrap"],
)
def test_a_restarted_device_loses_no_message_that_it_has_also_sent(before, after, after_ms):
    plant = Plant()
    switch = plant.device()
    for payloads in (before, after):
        for packet_id, payload in enumerate(payloads, 1):
            plant.send(switch, [packet_id], payload, after_ms)
    plant.send(plant.cut(switch), [1], b"on")
    assert plant.rows() == len(before) + len(after) + 1


def test_equal_bytes_after_a_disconnect_are_a_new_event():
    plant = Plant()
    for _ in range(2):
        scale = plant.device(clean=False, expiry=1000)
        plant.send(scale, [500, 501])
        scale.disconnect()
    assert plant.rows() == 4


def test_a_message_that_was_answered_long_ago_is_not_taken_for_the_original():
    plant = Plant()
    scale = plant.device(keep_alive=0)
    plant.send(scale, [1])
    plant.b.advance(600_000)
    scale.ping()
    plant.send(plant.cut(scale), [1], dup=True)
    assert plant.rows() == 2


@pytest.mark.parametrize("dup", [True, False])
def test_after_a_crash_retransmissions_are_possible_doubles_and_later_messages_are_not(dup):
    plant = Plant()
    plant.send(plant.device(), range(500, 505))
    plant.crash()
    scale = plant.device()
    plant.send(scale, range(502, 505), dup=dup)
    plant.send(scale, range(505, 510), after_ms=600)
    assert (plant.rows(), plant.possible_doubles()) == (13, 3)


def test_a_normal_restart_keeps_the_records():
    plant = Plant()
    plant.send(plant.device(), range(500, 505), after_ms=0)
    saved = json.dumps(core_of(plant.b).recent_publishes.described())
    plant.crash()
    core_of(plant.b).recent_publishes.restore(json.loads(saved))
    plant.send(plant.device(), range(502, 506))
    assert (plant.rows(), plant.possible_doubles()) == (6, 0)


def test_the_records_have_limits_and_a_flood_displaces_only_its_own_messages():
    records = RecentPublishes(bytes_max=100_000, clients_max=10)
    quiet, flood = records.open("quiet"), records.open("flood")
    records.add(quiet, 7, 7, 0, 1, 1, b"ties")
    for number in range(MESSAGES_MAX // 3):
        records.add(flood, number + 1, number, 0, 1, number, b"ties" * (number % 2))
    assert records.size == quiet.size + flood.size <= 100_000
    assert quiet.first_arrival_at(quiet.position_of(7, 7)).decisions == b"ties"
    for number in range(30):
        records.open(f"client {number}")
        records.close(f"client {number}", may_retransmit=True)
    assert len(records.by_client) == 12


def stroke(time):
    return json.dumps({"timestamp": time, "result": "OK"}).encode()


@pytest.mark.parametrize(
    ("error_ms", "gap_ms", "rows"),
    [(0, 300, 3), (-3_600_000, 300, 1), (0, 1000, 1), (7, 300, 1)],
    ids=["strokes", "an old time", "a heartbeat", "milliseconds"],
)
def test_equal_messages_of_one_sender(error_ms, gap_ms, rows):
    plant = Plant()
    plant.send(plant.device(), [1, 2, 3], stroke(SECOND + error_ms), after_ms=gap_ms)
    assert plant.rows() == rows


def test_strokes_of_a_clock_that_is_behind_count_from_its_second_second():
    plant = Plant()
    press = plant.device()
    for second in range(4):
        plant.send(press, [1, 2, 3, 4], stroke(SECOND - 60_000 + 1000 * second), after_ms=250)
    assert plant.rows() == 1 + 3 * 4


def test_an_equal_stroke_that_was_lost_on_the_link_has_its_row():
    plant = Plant()
    press = plant.device()
    plant.send(press, [1, 2], stroke(SECOND))
    plant.send(plant.cut(press), [2, 3], stroke(SECOND), dup=True)
    assert plant.rows() == 3


def test_each_sender_has_one_row_and_a_client_that_returns_under_another_id_has_none():
    plant = Plant()
    left, right = plant.device("left"), plant.device("right")
    for _ in range(3):
        for press in (left, right):
            plant.send(press, [1], stroke(SECOND - 60_007))
    plant.send(plant.cut(left, "left again"), [1], stroke(SECOND - 60_007))
    assert plant.rows() == 2


@pytest.mark.parametrize(("new_topic", "new_field"), [("new", "kw"), ("old", "power"), ("new", "power")])
def test_a_device_or_field_that_continues_a_series_shares_its_ties(new_topic, new_field):
    def rules():
        return [TagRule("kw", address, "", 1, 0, "", True) for address in ("kw", "power")]

    plant = Plant(source_options=SourceOptions([], [TagSet("old", "", rules), TagSet("new", "old", rules)]))
    meter = plant.device()
    for second in range(4):
        for topic, field, kw in (("old", "kw", 0), (new_topic, new_field, 500)):
            meter.put(topic, json.dumps({"timestamp": SECOND + 1000 * second, field: kw}).encode())
    assert plant.rows() == 8


def bridge(plant):
    return plant.device("edge", will=("$SYS/broker/connection/edge/state", b"0", 1, True))


@pytest.mark.parametrize("qos", [0, 1])
def test_a_bridge_replays_no_reading_and_its_live_repeats_are_readings(qos):
    plant = Plant(upgrade_qos=True)
    edge = bridge(plant)
    plant.send(edge, [1, 2], retain=True, qos=qos, after_ms=700)
    for _ in range(3):
        edge.drop()
        plant.b.advance(5000)
        edge = bridge(plant)
        plant.send(edge, [3, 4, 5], retain=True, qos=qos)
    plant.send(edge, [6], retain=True, qos=qos, after_ms=700)
    assert plant.rows() == 3


def test_a_sensor_that_wakes_with_the_same_retained_value_has_a_new_reading():
    plant = Plant()
    for _ in range(3):
        sensor = plant.device()
        plant.send(sensor, [1], retain=True)
        sensor.drop()
    assert plant.rows() == 3
