"""Sequences with a failure, a buffer or a second device give their right rows, with the default options.

Public documents gave the shapes. The numbers and events are made up, and the right rows are model-labelled. In the
failures, a healthy message has a good reading, and a failed one does not. That a shape's failed message keeps a zero
or a stale number is assumed where its document shows only the healthy one.
"""

from datetime import UTC, datetime

import pytest

from gateway.common.base.value_options import Options
from tests.support.hinted_rows import Plant


def local(ms, hours=0, form="%Y-%m-%dT%H:%M:%S"):
    return datetime.fromtimestamp(ms / 1000 + 3600 * hours, UTC).strftime(form)


def utc(ms):
    return local(ms) + "Z"


def neuron_tags(now, n, is_ok):
    tag = {"name": "flow", "value": n} if is_ok else {"name": "flow", "error": 3002}
    return {"node": "plc", "group": "fast", "timestamp": now, "tags": [{"name": "other", "value": 1}, tag]}


def wise_module(now, n, is_ok):
    return {
        "s": 1,
        "t": utc(now),
        "q": 192,
        "c": 1,
        "ai1": n if is_ok else 9999.9999,
        "ai_st1": int(is_ok),
        "di1": False,
    }


def atal_sensor(now, n, is_ok):
    channel = {"name": "Temperature", "unit": "C", "value": str(n) if is_ok else "Error2", "alarm1": 0, "alarm2": 0}
    return {"devname": "store", "devsn": "20280001", "time": utc(now), "synch": 1, "ch": [channel]}


def bsb_lan(now, n, is_ok):
    reading = {"id": 8700, "name": "outside", "value": str(n) if is_ok else "", "desc": "", "unit": "C"}
    return {"heater": reading | {"error": 0 if is_ok else 261}}


def load_cells(now, n, is_ok):
    third = {"zone": 3, "sensor_ok": is_ok, "raw": 98 if is_ok else -1, "kg": n if is_ok else 0.0}
    return {"zones": [{"zone": 1, "sensor_ok": True, "raw": 142, "kg": 0.34}, third]}


def boiler(now, n, is_ok):
    return {"timestamp": utc(now), "modbus_status": "OK" if is_ok else "failed", "boiler_temp": n if is_ok else 0}


def cold_room(now, n, is_ok):
    return {"temp": n if is_ok else 0, "fan": 1, "comm_status": "ONLINE" if is_ok else "OFFLINE", "ts": now // 1000}


def thermometer(now, n, is_ok):
    return {"temperature": n} if is_ok else {"temperature_error": "out of range"}


@pytest.mark.parametrize(
    ("message", "ending", "healthy"),
    [
        (neuron_tags, "flow", "other"),
        (wise_module, "ai1", "di1"),
        (atal_sensor, "Temperature", "devsn"),
        (bsb_lan, "outside", ""),
        (load_cells, "1/kg", "0/kg"),
        (boiler, "boiler_temp", "modbus_status"),
        (cold_room, "temp", "comm_status"),
        (thermometer, "temperature", ""),
    ],
)
def test_failed_reading_has_a_row_that_is_not_good(message, ending, healthy):
    plant = Plant()
    for n, is_ok in enumerate([True] * 40 + [False] * 40 + [True] * 3):
        rows = plant.send(lambda now: message(now, n + 0.5, is_ok))  # noqa: B023
        (row,) = [row for row in rows if row.name.endswith(ending)]
        assert (row.quality == 192, not is_ok or row.value == n + 0.5) == (is_ok, True)
        assert not healthy or [row.quality for row in rows if row.name.endswith(healthy)] == [192]


def neuron_groups(now, one, reading):
    return {"node": "plc", "group": f"oven{one}", "timestamp": now, "values": {"temp": reading}, "errors": {}}


def modbus_meters(now, one, reading):
    return {"slave_id": one + 1, "timestamp": utc(now), "registers": {"voltage_l1": 230.5, "kwh": reading}}


def wireless_meters(now, one, reading):
    meter = {"media": "water", "meter": "iperl", "name": "", "id": f"0515485{one * 3}", "total_m3": reading}
    return meter | {"status": "OK", "timestamp": utc(now), "device": "rtlwmbus[00000001]", "rssi_dbm": 30}


def addressed_meters(now, one, reading):
    return {"meterAddr": 106 + one, "meterType": 11, "meterData": [reading, -6.3]}


@pytest.mark.parametrize(
    ("message", "answer"),
    [(neuron_groups, "group"), (modbus_meters, ""), (wireless_meters, "id"), (addressed_meters, "")],
)
def test_second_device_shares_no_series(message, answer):
    plant = Plant()
    for n in range(60):
        one = n % 2 if n >= 20 else 0
        if n == 40 and answer:
            assert plant.watch.questions == {plant.topic: answer}
            plant.options = Options(device_field=answer)
        last = plant.send(lambda now: message(now, one, 1000.25 + 8000 * one + n))  # noqa: B023
    devices = [{reading > 5000 for reading in readings} for readings in plant.good().values() if is_main(readings)]
    assert all(len(found) == 1 for found in devices) and {True} in devices and {False} in devices
    assert all(row.quality == 192 for row in last)


def is_main(readings):
    return isinstance(readings[0], float) and readings[0] > 1000


def inverter(taken, reading, is_buffered):
    return {"device": "INV1", "time": local(taken, 1), "buffered": ("no", "yes")[is_buffered], "values": {"w": reading}}


def inverter_without_clock(taken, reading, is_buffered):
    """Its buffer has the times of a clock that was not set."""
    return inverter(taken - is_buffered * 26 * 365 * 86_400_000, reading, is_buffered)


def logger_with_history(taken, reading, is_buffered):
    return {"history": [{"timestamp": taken // 1000, "w": reading}]} if is_buffered else {"battery": 92, "w": reading}


@pytest.mark.parametrize(
    ("message", "dated_min"), [(inverter, 10), (inverter_without_clock, 0), (logger_with_history, 12)]
)
def test_buffered_reading_is_good_only_under_its_own_time_in_its_own_series(message, dated_min):
    plant = Plant()
    for n in range(5):
        (live,) = [row for row in plant.send(lambda now: message(now, n, False), 300) if row.name.endswith("w")]  # noqa: B023
    outage, dated = plant.now, 0
    plant.now += 13 * 300_000
    for n in range(1, 13):
        taken = outage + 300_000 * n
        (row,) = [row for row in plant.send(message(taken, 100 + n, True), 0.05) if row.value == 100 + n]
        assert row.name == live.name and (row.quality != 192 or abs(row.time - taken) <= 2000)
        dated += row.quality == 192
    assert dated >= dated_min
    assert {row.quality for row in plant.send(lambda now: message(now, 7, False), 300)} == {192}
