"""A field that names no equipment never changes a name. It lowers qualities only while several devices are likely."""

import random
import uuid

import pytest

from gateway.common.base.value_options import Options
from tests.support.hinted_rows import Plant

TELLING = {
    "id": lambda one, reading: {"id": one + 1, "temp": reading},
    "idx": lambda one, reading: {"idx": 29 + 2 * one, "temp": str(reading)},
    "name": lambda one, reading: {"name": f"{'xyzw'[one % 4]}{one}", "temp": reading, "hum": 40},
    "serial": lambda one, reading: {"serial": f"A{7731 + 13 * one}", "temp": reading},
    "dataItemId": lambda one, reading: {"dataItemId": f"x{3 * one}", "value": reading},
    "meter": lambda one, reading: {"meters": [{"meter": f"PAC{5 * one}", "E": reading}]},
    "unit": lambda one, reading: {"message": {"id": 77, "unit": 3 * one}, "temp": reading},
    "motor_sn": lambda one, reading: {"motor_sn": f"M{7 * one}", "temp": reading},
}
UNHEARD_OF = {
    "kessel": lambda one, reading: {"kessel": f"K{7 * one}", "temp": reading},
    "registerType": lambda one, reading: {"device": "PLC1", "registerType": f"t{one}", "address": 1, "value": reading},
    "port": lambda one, reading: {"port": 2 * one, "temp": reading},
}


def reading_of(one, n):
    return 1000.5 * 3**one + n % 7


def devices_by_series(rows):
    found = {}
    for row in rows:
        if row.quality == 192 and isinstance(row.value, float) and row.value > 1000:
            found.setdefault(row.name, set()).add(len(f"{row.value:.0f}") * 10 + int(str(row.value)[0]))
    return found


@pytest.mark.parametrize("field", [*TELLING, *UNHEARD_OF])
@pytest.mark.parametrize("devices", [2, 3])
def test_devices_share_no_good_series_until_the_answer_tells_them_apart(field, devices):
    plant, payload = Plant(), (TELLING | UNHEARD_OF)[field]
    for n in range(60):
        if n == 31:
            plant.restart()
        if n == 12 and (field in UNHEARD_OF or field == "motor_sn"):  # only the behaviour shows these
            plant.rows = []
        plant.send(payload(n % devices, reading_of(n % devices, n)))
    assert [len(found) for found in devices_by_series(plant.rows).values()] == [1]
    assert plant.watch.questions == {plant.topic: field if field != "unit" else "message/unit"}

    plant.options, plant.rows = Options(device_field=plant.watch.questions[plant.topic]), []
    for n in range(6):
        plant.send(payload(n % devices, reading_of(n % devices, n)))
    assert [len(found) for found in devices_by_series(plant.rows).values()] == [1] * devices
    assert plant.marked() == [] and plant.watch.questions == {}


@pytest.mark.parametrize("ids", [(211, 69, 140), (1, 2, 3)])
def test_sensors_that_repeat_each_telegram_share_no_good_series(ids):
    plant = Plant()
    for n in range(4):
        for one, base in zip(ids, (56, 71, 38), strict=True):
            for _ in range(6):
                plant.send({"model": "TH", "id": one, "temp": base + n / 8}, 0.1)
    assert set(plant.good("temp")["temp"]) == {56 + n / 8 for n in range(4)}


@pytest.mark.parametrize("devices", [2, 12, 200])
def test_devices_with_like_readings_are_found_by_their_returns(devices):
    plant, dice = Plant(), random.Random(1)
    for n in range(5 * devices + 10):
        rows = plant.send({"id": f"S-{n % devices * 7}", "temp": dice.gauss(21, 0.3)})
        assert n < 3 * devices + 4 or (rows[1].quality == 192) == (n % devices == 0)
    assert len(plant.watch.questions) == 1


@pytest.mark.parametrize("per_s", [1, 1000])
def test_the_clock_of_a_receiver_is_no_counter_of_one_device(per_s):
    plant = Plant()
    for n in range(20):
        plant.send(lambda now: {"addr": "xy"[n % 2], "rms": (1, 9)[n % 2], "received": now * per_s // 1000})  # noqa: B023
    assert plant.good("rms") == {"rms": [1] * 10}


def test_meters_with_consecutive_serial_numbers_share_no_good_series():
    plant = Plant()
    for n in range(12):
        plant.send({"id": f"33B12259{28 + n % 4}", "kwh": (31, 0, 56, 117)[n % 4] + n // 4 / 100})
    assert plant.good("kwh") == {"kwh": [31, 31.01, 31.02]}


def test_contents_with_readings_of_other_names_cast_no_doubt():
    plant = Plant()
    for n in range(30):
        plant.send({"name": "ab"[n % 2], ("speed", "level")[n % 2]: 1.5})
    assert plant.marked() == [] and plant.watch.questions == {}


def test_door_contacts_without_a_number_are_found():
    plant = Plant()
    for n in range(30):
        rows = plant.send({"unit": (1, 4, 9)[n // 2 % 3], "state": ("opened", "closed")[n % 2]}, 40)
    assert rows[1].quality == 64 and plant.watch.questions == {plant.topic: "unit"}


ONE_DEVICE = {
    "a message counter": lambda n, dice: {"serial": n + 1, "temp": 20 + n / 4},
    "a counter beside wild readings": lambda n, dice: {"id": n + 400, "power": dice.uniform(0, 900)},
    "a counter that overflows": lambda n, dice: {"id": n % 16, "temp": dice.gauss(21, 0.3)},
    "a counter whose messages come twice": lambda n, dice: {"serial": n // 2, "soil": 1400 + 200 * (n // 2 % 2)},
    "UUIDs": lambda n, dice: {"id": str(uuid.UUID(int=dice.getrandbits(128))), "power": dice.uniform(0, 900)},
    "random tokens": lambda n, dice: {"id": f"{dice.getrandbits(48):012x}", "power": dice.uniform(0, 900)},
    "reweighed parts": lambda n, dice: {"serial": f"A{n - 3 * (n % 10 == 9):06}", "weight": dice.gauss(500, 3)},
    "parts that are all reweighed": lambda n, dice: {"id": f"A{n // 6 * 3 + n % 3}", "weight": dice.gauss(500, 3)},
    "tested parts": lambda n, dice: {"serial": f"SN{7000 + 7 * n}", "torque": n, "result": "OK"},
    "what has switched a relay": lambda n, dice: {"source": ("MQTT", "timer")[n % 8 < 3], "w": 1800 * (n % 8 < 3)},
    "a state": lambda n, dice: {"state": ("RUNNING", "JAMMED")[n % 2], "speed": 1200 * (n % 2)},
    "a state without a usual name": lambda n, dice: {"tor": ("auf", "zu")[n // 5 % 2], "cm": 200 * (n // 5 % 2)},
    "recipes beside a counter": lambda n, dice: {"name": "ab"[n % 2], "setpoint": (180, 220)[n % 2], "count": n},
    "places beside a battery": lambda n, dice: {"location": "ab"[n % 2], "battery": 900 - n, "kg": 400 * (n % 2)},
    "carriers": lambda n, dice: {"carrier_id": n % 5, "weight": 100 * (n % 5)},
    "tags at a reader": lambda n, dice: {"id": f"E2{n % 5}", "antenna": 1, "rssi": -40 - 5 * (n % 5)},
    "radio ports": lambda n, dice: {"dev_eui": "70B3", "fcnt": 9 * (n % 3), "port": n % 3, "temp": dice.gauss(20, 3)},
    "radio addresses": lambda n, dice: {"devAddr": f"0{n // 6 % 2}a4", "temp": 10 + 10 * (n // 6 % 2)},
    "tracked objects": lambda n, dice: {"camera_id": 7, "object": {"id": f"6{n % 3}", "x": 100 * (n % 3)}},
}


@pytest.mark.parametrize("payload", ONE_DEVICE.values(), ids=ONE_DEVICE)
def test_one_device_has_only_good_rows_under_its_own_names(payload):
    plant, dice = Plant(), random.Random(2)
    for n in range(150):
        if n == 70:
            plant.restart()
        plant.send(payload(n, dice), 5)
    assert plant.marked() == [] and plant.watch.questions == {}
    assert len({row.name for row in plant.rows}) == len(plant.rows) // 150


def test_batches_that_last_cast_doubt_only_at_their_first_changes():
    plant = Plant()
    for n in range(600):
        plant.send({"name": "ab"[n // 20 % 2], "setpoint": (180, 220)[n // 20 % 2]}, 30)
    assert len(plant.marked()) <= 8 and plant.watch.questions == {}


def test_a_nested_field_doubts_only_its_own_object():
    plant = Plant()
    for n in range(20):
        plant.send({"temp": 20, "sample": {"id": "ab"[n % 2], "ph": (4, 9)[n % 2]}, "sample2": 1})
    assert {row.name for row in plant.marked()} == {"sample/id", "sample/ph"}
    assert plant.good("sample/ph") == {"sample/ph": [4] * 10}


@pytest.mark.parametrize("key", ["probe", "fuehler"])
def test_items_of_one_time_with_different_labels_share_no_good_series(key):
    plant = Plant()
    rows = plant.send(lambda now: [{"time": now, key: "in", "temp": 20}, {"time": now, key: "out", "temp": 20.5}])
    assert {row.quality for row in rows} == {64} and plant.watch.questions == {plant.topic: key}


@pytest.mark.parametrize("successor", [lambda n: "b", lambda n: f"P{n:06}"], ids=["one device", "parts"])
def test_doubt_ends_once_the_contents_no_longer_return(successor):
    plant = Plant()
    for n in range(30):
        plant.send({"id": "abc"[n % 3], "weight": 100 * (n % 3)})
    assert len(plant.watch.questions) == 1
    for n in range(20):
        rows = plant.send({"id": successor(n), "weight": 100}, 300)
    assert rows[1].quality == 192 and plant.watch.questions == {}


def test_the_question_has_the_path_of_a_field_whose_key_the_message_has_too():
    plant = Plant()
    for n in range(12):
        plant.send({"id": 1000 + n, "station": {"id": "ab"[n % 2], "temp": (20, 80)[n % 2]}})
    assert plant.watch.questions == {plant.topic: "station/id"}


def test_texts_that_change_at_random_cause_no_doubt_and_no_writes():
    plant, dice, writes = Plant(), random.Random(3), 0
    for _ in range(200):
        plant.stored = {}
        plant.send({f"{key}_text": dice.choice("xyz") for key in "abc"} | {f"v{at}": dice.random() for at in range(20)})
        writes += len(plant.stored)
    assert plant.marked() == [] and writes == 1


@pytest.mark.parametrize("steps", [1, 2, 5])
def test_parts_with_unlike_readings_are_uncertain_only_at_first(steps):
    plant = Plant()
    for n in range(30 * steps):
        plant.send({"sn": f"P27-{4711 + 7 * (n // steps)}", "torque": (5, 40, 15)[n % 3]})
    assert len(plant.good("torque")["torque"]) >= 27 * steps
