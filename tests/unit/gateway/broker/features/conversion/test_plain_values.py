"""A delivery as values uses its source's options, keeps readings apart, and is converted in steps."""

import itertools
import json

import pytest

from gateway.broker.core.outbound.scheduler import send_queued
from gateway.broker.features.conversion.plain_values import plain_reading, spend
from gateway.broker.features.state_port import StatePort
from gateway.common.base.limits import Collector
from gateway.common.base.stamp import JSON_VALUES, LINE_VALUES, NO_STAMP, with_values
from gateway.common.base.value_options import DEFAULTS, Options, SourceOptions
from gateway.values import checksum_ties as ties
from gateway.values.checksum_ties import ChecksumTies, Origin
from gateway.values.conversion import Conversion
from gateway.values.model import STEP_WORK
from gateway.values.reader import read
from tests.support.core.core_rig import broker, connect, core_of
from tests.unit.gateway.broker.core.known_state import reload_with

T = 1_767_225_600_000
WAVE = json.dumps({"wave": [1] * 5000}).encode()


def plant(place, qos=1, clean=False):
    b = broker(declared=[Collector("historian", "historian", (), stamp=with_values(NO_STAMP, DEFAULTS, place))])
    b.utc_offset_ms, b.era = T - b.now, "boot 1"
    b.crash()
    collector = connect(b, "historian", clean=clean, expiry=0 if clean else 10**6)
    collector.subscribe("#", qos=qos)
    return b, collector


def publish(b, *states):
    plc = connect(b, "plc", clean=True, expiry=0)
    for state in states:
        plc.put("press", json.dumps({"running": state, "timestamp": T - 3_600_000}).encode())
        b.advance(300)


def time_of(packet):
    return int(packet.payload.split()[-1])


def test_correction_applies_to_a_queued_message():
    b, collector = plant(JSON_VALUES)
    collector.disconnect()
    connect(b, "plc", clean=True, expiry=0).put("line/silo", b'{"level":"19.5"}')
    core_of(b).limits.source_options = SourceOptions([("line/#", Options(quoted_numbers=True))])
    assert json.loads(connect(b, "historian").take().payload)["metrics"][0]["value"] == 19.5


def test_returning_reading_gets_its_own_point_and_a_repeat_replaces_itself():
    b, collector = plant(LINE_VALUES)
    publish(b, 0, 1, 0, 0, 1, 1, 0)
    times = [time_of(collector.take()) for _ in range(7)]
    assert [times.index(time) for time in times] == [0, 1, 2, 2, 4, 4, 6]


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("has_seen_all", [False, True])
def test_a_redelivery_has_the_same_ties_if_the_device_time_goes_back_and_forth(restarts, has_seen_all):
    def deliver(known, readings, rows):
        found = [known.tie_of(Origin("db", offset, T), "s", 0, time, checksum) for offset, (time, checksum) in readings]
        rows.update(known.take_rows())
        return found

    for order, start in itertools.product(itertools.permutations([(1, 71), (1, 72), (2, 73), (2, 74)]), range(4)):
        known, rows, readings = ChecksumTies(), {}, list(enumerate(order, 10))
        known.has_seen_all = has_seen_all
        first = deliver(known, readings, rows)
        if restarts:
            known = ChecksumTies()
            known.restore(list(rows.items()))
        assert deliver(known, readings[start:], rows) == first[start:]


@pytest.mark.parametrize("restarts", [False, True])
def test_redelivery_from_before_a_stored_history_keeps_its_point(restarts):
    readings = [(10, 2, 71), (11, 1, 71), (12, 2, 72), (13, 2, 71)]
    known = ChecksumTies()
    first = [known.tie_of(Origin("db", offset, T), "s", 0, time, checksum) for offset, time, checksum in readings]
    if restarts:
        rows = known.take_rows()
        known = ChecksumTies()
        known.restore(rows.items())
    again = [known.tie_of(Origin("db", offset, T), "s", 0, time, checksum) for offset, time, checksum in readings]
    assert again == first


@pytest.mark.parametrize("acknowledged", range(6))
def test_points_are_the_same_after_a_restart(acknowledged):
    b, collector = plant(LINE_VALUES)
    collector.disconnect()
    publish(b, 0, 1, 0, 0, 1, 0)
    collector = connect(b, "historian", expiry=10**6)
    first = [time_of(collector.take() if n < acknowledged else collector.expect("PUBLISH")) for n in range(6)]
    b.advance(60_000)
    b.crash()
    collector = connect(b, "historian", expiry=10**6)
    assert [time_of(collector.take()) for _ in range(6 - acknowledged)] == first[acknowledged:]
    publish(b, 0, 1)
    assert time_of(collector.take()) == first[-1]
    assert time_of(collector.take()) not in first


def deliver(book, readings, rows=None):
    """Return the tie of each reading, which is an offset and a value."""
    found = []
    for offset, value in readings:
        found.append(book.tie_of(Origin("historian", offset, offset * 100), "series", 0, T, value))
        if book.unsaved:
            (rows if rows is not None else {}).update(book.take_rows())
    return found


def test_resend_gives_the_same_points_in_any_order_and_after_a_restart():
    readings = list(enumerate([5, 6, 5, 5, 7, 6, 5], 1))
    rows, restarted = {}, ChecksumTies()
    first = deliver(ChecksumTies(), readings, rows)
    restarted.restore(rows.items())
    assert deliver(restarted, readings[::-1]) == first[::-1]


def test_reading_from_before_a_restart_is_not_overwritten():
    assert len({*deliver(ChecksumTies(), [(1, 5)]), *deliver(ChecksumTies(), [(2, 6), (3, 5)])}) == 3


def test_stopped_clock_keeps_all_readings_apart_in_limited_space():
    rows = {}
    count = ties.STORED_RUNS_MAX + 500
    assert (
        len(set(deliver(ChecksumTies(), [(offset, 500_000 + offset % 3) for offset in range(1, count)], rows)))
        == count - 1
    )
    assert sum(data is not None for data in rows.values()) <= ties.STORED_RUNS_MAX


@pytest.mark.parametrize(("qos", "clean"), [(1, False), (0, False), (1, True), (0, True)])
def test_large_message_is_converted_over_several_ticks_and_keeps_its_place(qos, clean):
    b, collector = plant(JSON_VALUES, qos, clean)
    plc = connect(b, "plc", clean=True, expiry=0)
    plc.put("spindle", WAVE)
    plc.put("spindle", b"7")
    assert core_of(b).counters.sent_qos0 + core_of(b).counters.sent_qos1 == 0
    for _ in range(50):
        b.advance(1)
    assert [len(json.loads(collector.take().payload)["metrics"]) for _ in range(2)] == [5000, 1]


def test_only_a_tick_begins_the_next_step_of_a_conversion():
    b, _ = plant(JSON_VALUES)
    connect(b, "plc", clean=True, expiry=0).put("spindle", WAVE)
    b.advance(1)
    session = core_of(b).sessions["historian"]
    (conversion,) = session.connection.stamping.conversions.values()
    work = conversion.work
    b.now += 5
    send_queued(core_of(b), session, b.now)
    assert conversion.work == work
    b.advance(0)
    assert conversion.work > work


@pytest.mark.parametrize(
    "payload",
    [
        WAVE,
        json.dumps([{}] * 20_000).encode(),
        json.dumps({"x" * 1000: [1] * 2000}).encode(),
        json.dumps([{"bn": "a", "n": str(n), "v": 1} for n in range(5000)]).encode(),
        b"m f=1\n" * 5000,
    ],
    ids=["list", "empty objects", "long name", "SenML", "line protocol"],
)
def test_every_shape_takes_steps(payload):
    conversion, steps = Conversion("a", payload, arrived=T, synchronised=True, options=DEFAULTS, points=None), 1
    while not conversion.advance(STEP_WORK):
        steps += 1
    assert steps >= 10
    assert bool(conversion.output) != bool(conversion.error)


def test_wide_object_is_dated_by_its_last_field():
    document = {f"k{number}": number for number in range(5000)} | {"timestamp": T - 1000}
    values = read("a", json.dumps(document).encode(), T).values
    assert [(value.name, value.time) for value in values] == [(f"k{number}", T - 1000) for number in range(5000)]


def test_empty_objects_count_against_a_limit():
    conversion = Conversion(
        "a", b"[" + b"{}," * 330_000 + b"1]", arrived=T, synchronised=True, options=DEFAULTS, points=None
    )
    while not conversion.advance(STEP_WORK):
        pass
    assert "objects" in conversion.error


@pytest.mark.parametrize(
    "other",
    [
        {"topic": "b"},
        {"payload": b"2"},
        {"arrived": T + 1},
        {"synchronised": False},
        {"options": Options(quoted_numbers=True)},
    ],
)
def test_reading_is_not_shared_with_a_message_that_differs_in_any_input(other):
    core = core_of(broker())
    inputs = {"topic": "a", "payload": b"1", "arrived": T, "synchronised": True, "options": DEFAULTS}
    reading = plain_reading(core, **inputs)
    assert plain_reading(core, **inputs) is reading
    assert plain_reading(core, **inputs | other) is not reading


def test_correction_applies_to_a_conversion_that_has_begun():
    b, collector = plant(JSON_VALUES)
    connect(b, "plc").put("spindle", json.dumps({"wave": ["1.5"] * 5000}).encode())
    b.advance(1)
    assert not collector.link.inbox
    b.limits.source_options = SourceOptions([("spindle", Options(quoted_numbers=True))])
    assert {metric["value"] for metric in json.loads(collector.take().payload)["metrics"]} == {1.5}


@pytest.mark.parametrize(
    ("topic", "place", "is_converted"),
    [("values/a", JSON_VALUES, False), ("values2/a", JSON_VALUES, True), ("values/a", LINE_VALUES, True)],
)
def test_decoded_topic_is_converted_only_to_line_protocol(topic, place, is_converted):
    b, collector = plant(place)
    collector.disconnect()
    connect(b, "plc").put(topic, b"7")
    b.limits.decoded_prefix = "values"
    assert (connect(b, "historian").take().payload != b"7") == is_converted


SHORT_WAVE = json.dumps({"wave": [1] * 1000}).encode()


@pytest.mark.parametrize("qos", [0, 1])
def test_small_message_does_not_overtake_a_conversion_in_a_priority_queue(qos):
    b, collector = plant(LINE_VALUES, qos, clean=True)
    reload_with(b, mqueue_priorities=[("t", 9)])
    plc = connect(b, "plc", expiry=0)
    for body in (SHORT_WAVE, b"1"):
        plc.publish("t", body, qos)
    assert [collector.take().payload.count(b"\n") for _ in range(2)] == [1000, 1]


@pytest.mark.parametrize("step_ms", [0, 60_000])
def test_conversion_in_memory_has_the_same_time_for_all_values_if_the_clock_is_set_meanwhile(step_ms):
    b, collector = plant(LINE_VALUES, clean=True)
    connect(b, "plc", expiry=0).publish("t", SHORT_WAVE, 1)
    b.router.port(StatePort).set_utc(T + step_ms, True, b.now)
    assert {int(line.split()[-1]) // 10**6 for line in collector.take().payload.splitlines()} == {T + step_ms}


def test_small_message_waits_for_the_next_tick_once_the_work_of_a_step_is_spent():
    b, collector = plant(JSON_VALUES)
    plc = connect(b, "plc", expiry=0)
    spend(collector.link.client, STEP_WORK, b.now)
    plc.publish("t", b"1", 1)
    assert not collector.link.inbox
    b.advance(1)
    assert collector.link.inbox
