"""Healthy streams get hardly any marks, and the memory has a limit."""

import json
from datetime import UTC, datetime

import pytest

from gateway.common.base.hints import unpack_hints
from gateway.common.base.value_options import DEFAULTS
from gateway.values.watch import topics
from gateway.values.watch.arrival import Arrival
from gateway.values.watch.topics import Watch
from tests.support.hinted_rows import START, Plant


def local(ms, hours=0):
    return datetime.fromtimestamp(ms / 1000 + 3600 * hours, UTC).strftime("%Y-%m-%dT%H:%M:%S")


HEALTHY = {
    "part serials": lambda n, now: {"serial": f"SN{n:06}"},
    "a message counter": lambda n, now: {"id": n},
    "a counter that overflows": lambda n, now: {"id": n % 100},
    "random ids": lambda n, now: {"id": n * 7919 % 10_007},
    "orders and recipes": lambda n, now: {"order_id": f"PO-{n % 2}", "recipe_name": ("white", "brown")[n % 2]},
    "a choice of pumps": lambda n, now: {"active_pump": f"P{n // 2 % 2}", "target_tank_id": n % 3},
    "a rate of good parts": lambda n, now: {"quality": (0, 100, 92, 64)[n % 4]},
    "reactive power": lambda n, now: {"q": 180 + n % 30, "p": 5},
    "a machine's state": lambda n, now: {"status": ("running", "fault", "error")[n % 3], "error": ("", "E17")[n % 2]},
    "a part sensor": lambda n, now: {"sensor_ok": n % 2 == 0},
    "a foreign zone": lambda n, now: {"time": local(now, -7)},
    "a slow link": lambda n, now: {"time": local(now - n * 7 % 5 * 700, 9)},
    "a drifting clock": lambda n, now: {"time": local(now + n * 20, 9)},
    "a stopped clock": lambda n, now: {"time": local(START, -30)},
    "the start of a period": lambda n, now: {"time": local(now // 120_000 * 120_000, 3)},
    "a clock that is ahead": lambda n, now: {"ts": now + 300_000},
    "the date of an order": lambda n, now: {"created_at": local(START + n // 250 * 249_000) + "Z"},
    "a date that jumps about": lambda n, now: {"last_seen": now - n * 7919 % 500 * 1000},
    "an uptime": lambda n, now: {"ts": 1000 * n},
}


@pytest.mark.parametrize("fields", HEALTHY.values(), ids=HEALTHY)
def test_healthy_stream_has_no_mark_after_its_first_200_messages_or_after_a_restart(fields):
    plant = Plant()
    for n in range(520):
        if n in (300, 400):
            plant.restart()
        rows = plant.send(lambda now: {"weight": 10.5 + n % 37} | fields(n, now))  # noqa: B023
        assert (rows[0].name == "weight" and abs(rows[0].time - plant.now) <= 5000) or n < 200
        assert {row.quality for row in rows} == {192} or n < 200


def hints_of(watch, topic, payload, arrived=START):
    return unpack_hints(watch.hints_for(Arrival(topic, payload, arrived, True, DEFAULTS)))


def test_memory_stays_within_its_limit_with_100_000_topics_and_idle_ones_give_way():
    watch = Watch(is_stored=True)
    for n in range(4):
        hints_of(watch, "meters", b'{"meter_id":%d,"kwh":1}' % (n % 2))
    for n in range(100_000):
        hints_of(watch, f"plant/line/{n}", b"1")
    assert topics.BYTES_MAX <= watch.size < topics.BYTES_MAX + 10_000
    assert 20_000 < len(watch.take_unsaved()) < 100_000 and not watch.follows("plant/line/99999")
    assert hints_of(watch, "plant/line/0", b"OVER").words == ["0"]
    tomorrow = START + topics.IDLE_MS + 1
    hints_of(watch, "new", b"1", tomorrow)
    assert watch.follows("new") and watch.size < 10_000
    assert watch.take_unsaved()["hints plant/line/1"] is None
    assert hints_of(watch, "meters", b'{"meter_id":0,"kwh":1}', tomorrow).apart_by == "meter_id"


def test_one_topic_with_ever_new_names_and_labels_stays_within_the_limit():
    watch = Watch(bytes_max=100_000)
    for n in range(1000):
        payload = {f"f{n}": {"tank_no": n, "x": 1}, "motor_sn": f"M{n}", "rpm": 1, "time": local(START + n)}
        hints_of(watch, "wild", json.dumps(payload).encode(), START + n)
    assert watch.size < 105_000


@pytest.mark.parametrize("row", [b"", b"[]", b'{"heard": 1}', b"\xff"])
def test_damaged_row_is_deleted_and_rows_of_others_are_left(row):
    watch = Watch(is_stored=True)
    watch.load([("hints a", row), ("replay a", row)])
    assert watch.take_unsaved() == {"hints a": None} and not watch.follows("a")


@pytest.mark.parametrize("packed", [b"x", b"[1]", b'{"late":"1","by":5,"words":3,"ended":[1]}', b'{"late":-1}'])
def test_invalid_hints_count_as_none(packed):
    assert unpack_hints(packed).pack() == b""
