"""Devices that take turns on one topic get series of their own, and a single device keeps its names."""

import json

import pytest

from gateway.common.base.value_options import Options
from gateway.values.watch.topics import Watch
from tests.support.hinted_rows import Plant

COLD, HOT = 20.5, 80.5


def assert_apart(plant):
    found = [set(readings) for readings in plant.good().values() if COLD in readings or HOT in readings]
    assert {COLD} in found and {HOT} in found and {COLD, HOT} not in found


@pytest.mark.parametrize("time", [lambda now: {}, lambda now: {"ts": now}])
@pytest.mark.parametrize(
    "payload",
    [
        lambda one, reading: {"sensor_id": f"s{one}", "name": "temp", "value": reading},
        lambda one, reading: {"meter_id": f"M-{one}", "kwh": reading, "volts": 230},
        lambda one, reading: {"meterNo": one + 1, "kwh": reading},
        lambda one, reading: {"machineCode": f"M{one}", "force": str(reading)},
        lambda one, reading: {"mac": f"00:11:22:33:44:5{one}", "temp": reading},
        lambda one, reading: {"sensor": {"id": f"s{one}"}, "id": 7, "temp": reading},
        lambda one, reading: {"rows": [{"meter_no": one + 1, "kwh": reading}]},
    ],
)
def test_devices_that_take_turns_get_prefixes_also_after_a_restart(payload, time):
    plant = Plant()
    for n in range(60):
        if n == 12:
            plant.restart()
        rows = plant.send(lambda now: payload(n % 2, (COLD, HOT)[n % 2]) | time(now))  # noqa: B023
        assert n < 8 or {row.quality for row in rows} == {192}
    assert_apart(plant)
    assert plant.had_plan or '"sensor_id"' in plant.hints.decode()


@pytest.mark.parametrize(
    ("key", "contents"), [("sensor1", (20, 80)), ("tag0", ("20", "80")), ("probe", ("20.5", "80.5"))]
)
def test_a_reading_whose_name_is_like_a_label_splits_nothing(key, contents):
    plant = Plant()
    for n in range(40):
        plant.send({key: contents[n % 2], "temp": (COLD, HOT)[n % 2]})
    assert {(row.name, row.quality) for row in plant.rows} == {(key, 192), ("temp", 192)}


def test_split_ends_the_plain_series():
    plant = Plant()
    for n in range(6):
        plant.send({"meter_id": f"m{n % 2}", "kwh": n})
    assert [(row.value, row.quality) for row in plant.rows if row.name == "kwh"] == [(0, 192), (2, 192), (None, 0)]
    assert plant.good("/kwh") == {"m1/kwh": [1, 3, 5], "m0/kwh": [4]}


@pytest.mark.parametrize("count", [1, 250])
def test_split_ends_each_plain_series_once_also_if_its_message_lacks_them(count):
    plant = Plant()
    rare = {f"phase{at}": 230 for at in range(count)}
    plant.send({"meter_id": "m0", "kwh": 0} | rare)
    for n in range(1, 12):
        plant.send({"meter_id": f"m{n % 2}", "kwh": n})
    assert sorted(row.name for row in plant.marked()) == sorted(["meter_id", "kwh", *rare])


def test_split_ends_no_series_of_a_newcomer_from_before_a_restart():
    plant = Plant()
    plant.send({"meter_id": "m0", "kwh": 0})
    plant.send({"meter_id": "m1", "kwh": 1, "volts": 230})
    plant.restart()
    for n in range(2, 12):
        plant.send({"meter_id": f"m{n % 2}", "kwh": n})
    assert {row.name for row in plant.marked()} == {"meter_id", "kwh"}


def test_devices_that_send_in_bursts_are_found():
    plant = Plant()
    for n in range(40):
        rows = plant.send({"meter_id": f"m{n // 5 % 2}", "kwh": n})
    assert [row.name for row in rows] == ["m1/meter_id", "m1/kwh"]


def test_two_logins_that_take_turns_get_prefixes_and_a_will_gets_that_of_its_login():
    plant = Plant()
    for n in range(50):
        plant.send({"temp": (COLD, HOT)[n % 2]}, login=f"oven{n % 2}")
    assert_apart(plant)
    assert plant.had_plan
    assert [row.name for row in plant.send({"temp": None}, login="oven1", is_will=True)] == ["oven1/temp"]


def test_a_field_is_preferred_to_the_login():
    plant = Plant()
    for n in range(8):
        rows = plant.send({"meter_id": f"m{n % 2}", "kwh": n}, login=f"hub{n % 2}")
    assert rows[-1].name == "m1/kwh"


@pytest.mark.parametrize(
    "send",
    [
        lambda plant, one: plant.send({("speed", "level")[one]: 1.5}, login=f"plc{one}"),
        lambda plant, one: plant.send({"CollectionId": one, "seq": 1, ("speed", "level")[one]: 1.5}),
    ],
)
def test_senders_of_different_series_keep_their_names(send):
    plant = Plant()
    for n in range(21):
        if n == 11:
            plant.restart()
        send(plant, n % 2)
    assert plant.marked() == [] and not any("/" in row.name for row in plant.rows)


@pytest.mark.parametrize("by_login", [False, True])
def test_replacement_continues_the_series_and_its_passing_names_end(by_login):
    plant = Plant()
    for n in range(20):
        device = "new" if n >= 10 else "old"
        plant.send({"temp": n} if by_login else {"mac": device, "temp": n}, 30, login=device if by_login else "")
    assert plant.good("temp") == {"temp": [*range(10), *range(12, 20)], "new/temp": [10, 11]}
    assert [row.quality for row in plant.rows if row.name == "new/temp"] == [192, 192, 0]


def test_a_tag_is_no_label():
    plant = Plant()
    for n in range(10):
        plant.send({"values": [{"name": "tank_id", "value": n % 2}, {"name": "level", "value": 50 * (n % 2)}]})
    assert set(plant.good()) == {"tank_id", "level"} and plant.marked() == []


@pytest.mark.parametrize(("field", "name"), [("none", "d/kwh"), ("site", "s/kwh")])
def test_the_option_wins(field, name):
    plant = Plant(Options(device_field=field))
    for n in range(8):
        plant.send({"device": "d", "site": "s", "meter_id": f"m{n % 2}", "kwh": n}, login=f"hub{n % 2}")
    assert plant.good("kwh") == {name: list(range(8))}


@pytest.mark.parametrize("by_login", [False, True])
@pytest.mark.parametrize(("length", "pause_s"), [(4, 8), (4, 900), (100, 8)])
def test_burst_of_another_device_never_enters_the_plain_series(by_login, length, pause_s):
    plant = Plant()
    for device, reading in [("m1", COLD), ("m2", HOT)] * 3:
        for n in range(length):
            label = {} if by_login else {"meter_id": device}
            plant.send(label | {"kwh": reading}, 0.2 if n else pause_s, login=device if by_login else "")
    assert plant.good("kwh") == {"kwh": [COLD] * 2 * length, "m1/kwh": [COLD] * length, "m2/kwh": [HOT] * 3 * length}


@pytest.mark.parametrize(
    ("payload", "name"),
    [
        (lambda device, t: {"meta": {"device_id": device}, "data": {"t": t}}, "t"),
        (lambda device, t: {"header": {"deviceId": device}, "temp": t}, "temp"),
        (lambda device, t: {"tags": {"device": device}, "temp": t}, "temp"),
        (lambda device, t: {"deviceInfo": {"devEui": device, "tenantId": "x"}, "object": {"t": t}}, "object/t"),
        (lambda device, t: {"end_device_ids": {"device_id": device}, "uplink": {"t": t}}, "uplink/t"),
    ],
)
def test_device_in_an_envelope_tells_the_readings_outside_it_apart(payload, name):
    plant = Plant()
    for _ in range(40):
        plant.send(payload("A7", COLD))
    for n in range(80):
        if n == 10:
            plant.restart()
        plant.send(payload(("B9", "A7")[n % 2], (HOT, COLD)[n % 2]))
    assert plant.good(name) == {name: [COLD] * 41, f"A7/{name}": [COLD] * 39, f"B9/{name}": [HOT] * 40}
    assert [row.name for row in plant.marked()] == [name]
    assert set(plant.good("tenantId")) <= {"deviceInfo/A7/tenantId", "deviceInfo/B9/tenantId"}


def test_device_in_another_object_is_no_label():
    plant = Plant()
    for n in range(10):
        plant.send({"target": {"station": f"s{n % 2}"}, "speed": n})
    assert plant.good() == {"speed": list(range(10))}


@pytest.mark.parametrize("key", ["meter_id", "devEui", "mac", "device_id"])
def test_logins_do_not_separate_the_readings_of_one_identifier(key):
    plant = Plant()
    for n in range(12):
        plant.send({key: "A7", "kwh": n}, login=f"receiver{n % 2}")
    assert list(plant.good("kwh").values()) == [list(range(12))] and plant.marked() == []


def test_no_other_identifier_separates_the_readings_of_one_meter():
    plant = Plant()
    for n in range(12):
        plant.send({"meter_id": "m1", "hostname": f"receiver{n % 2}", "kwh": n})
    assert {row.name for row in plant.rows} == {"meter_id", "hostname", "kwh"}


def test_a_hub_that_stays_the_same_does_not_join_its_inverters():
    plant = Plant()
    for n in range(12):
        rows = plant.send({"data_logger_sn": "600100", "inverter_sn": f"INV{n % 2}", "temp": n})
    assert rows[-1].name == "INV1/temp" and plant.watch.questions == {}


def test_a_sensor_that_is_renamed_at_its_network_server_keeps_its_readings():
    plant = Plant()
    for n in range(12):
        info = {"deviceName": "Cellar" if n < 6 else "Vault", "devEui": "0011223344556677"}
        plant.send({"deviceInfo": info, "object": {"temp": 20 + n / 8}})
    assert list(plant.good("temp")) == ["object/temp"]


def test_an_identifier_that_never_returns_names_a_limited_number_of_series():
    plant = Plant()
    for n in range(400):
        rows = plant.send({"motor_id": f"M{n}", "rpm": 1450})
    assert len({row.name for row in plant.rows}) == 2 + 2 * 64
    assert plant.good("rpm")["rpm"] == [1450] * 143 and rows[1].name == "rpm"


@pytest.mark.parametrize("stranger", [{"meter_id": "m2", "kwh": 9}, {"kwh": 9}, b""])
def test_a_stranger_on_the_topic_of_a_machine_renames_and_ends_nothing(stranger):
    plant = Plant(machine="saw")
    for n in range(100):
        plant.send({"meter_id": "m1", "kwh": n}, login="saw")
        plant.send(stranger, login="drill")
    assert plant.good("kwh") == {"kwh": list(range(100))}
    assert {(row.name, row.quality) for row in plant.marked()} <= {("kwh", 64), ("meter_id", 64)}


def split_by(field, is_by_login=False, labels=None):
    """Return a plant with the row that 0.10.0 stores after a split."""
    row = {
        "heard": 1,
        "series": {},
        "codes": {},
        "by": field,
        "by_login": is_by_login,
        "plain": False,
        "labels": labels or {},
    }
    row |= {"logins": None, "clocks": {}, "date_field": "", "no_date_field": False, "uptime": 0}
    plant = Plant()
    plant.stored["hints plant/data"] = json.dumps(row).encode()
    plant.restart()
    return plant


@pytest.mark.parametrize(
    ("field", "payload", "asked"),
    [
        ("source", {"source": "A", "kwh": 1}, "source"),
        ("devAddr", {"devAddr": "A", "kwh": 1}, "devAddr"),
        ("port", {"radio": {"port": "A"}, "kwh": 1}, "radio/port"),
        ("meter_id", {"meter_id": "A", "kwh": 1}, None),
        ("id", {"sensor": {"id": "A"}, "kwh": 1}, None),
        ("device", {"tags": {"device": "A"}, "kwh": 1}, None),
    ],
)
def test_an_earlier_split_keeps_its_names_and_is_asked_about_if_it_was_a_guess(field, payload, asked):
    plant = split_by(field)
    plant.send({"uptime": 5})
    assert plant.send(payload)[-1].name == "A/kwh"
    assert plant.watch.questions == ({plant.topic: asked} if asked else {})
    plant.options = Options(device_field="none")
    assert plant.send(payload)[-1].name == "kwh" and plant.watch.questions == {}


@pytest.mark.parametrize("machine", ["", "saw"])
def test_an_earlier_split_by_logins_is_asked_about_on_the_topic_of_a_machine(machine):
    plant = split_by("", is_by_login=True)
    plant.machine = machine
    assert plant.send({"kwh": 1}, login="saw")[0].name == "saw/kwh"
    assert plant.watch.questions == ({plant.topic: ""} if machine else {})


def test_a_rejoined_topic_ends_its_series_like_any_other():
    plant = split_by("source")
    plant.options = Options(device_field="none")
    plant.send({"source": "A", "kwh": 1})
    assert ("kwh", 0) in [(row.name, row.quality) for row in plant.send("offline", is_will=True)]


def test_a_field_that_an_earlier_release_took_for_an_identifier_raises_a_question():
    plant = split_by("", labels={"line_id": [2, "a", 1000, 0, 64, []]})
    for n in range(12):
        plant.send({"line_id": "ab"[n % 2], "temp": (COLD, HOT)[n % 2]})
    assert plant.good("temp") == {"temp": [COLD] * 6} and plant.watch.questions == {plant.topic: "line_id"}


def test_many_texts_hide_no_identifier():
    plant, texts = Plant(), {f"text_{at}_a": "x" for at in range(330)}
    for n in range(6):
        plant.send(texts | {"meter_id": f"m{n % 2}", "kw": (COLD, HOT)[n % 2]})
    assert_apart(plant)


def test_the_identifier_of_a_component_renames_nothing():
    plant = Plant()
    for n in range(12):
        plant.send({"line_speed": 3, "motor": {"id": f"M{3 * (n % 2)}", "amp": (5, 9)[n % 2]}})
    assert plant.good() == {"line_speed": [3] * 12, "motor/id": ["M0"] * 6, "motor/amp": [5] * 6}


def test_the_successor_of_a_removed_machine_continues_its_series():
    plant = Plant()
    for login, machine in [("old", ""), ("old", "old"), ("new", "")]:
        plant.machine = machine
        plant.send({"rpm": 1}, login=login)
    assert plant.good() == {"rpm": [1, 1, 1]}


def test_the_passing_name_of_a_login_ends_when_it_gets_the_topic():
    plant = Plant()
    for login, machine in [("old", ""), ("new", ""), ("new", "new")]:
        plant.machine = machine
        rows = plant.send({"rpm": 1}, login=login)
    assert [(row.name, row.quality) for row in rows] == [("rpm", 192), ("new/rpm", 0)]


def test_a_stranger_is_doubted_although_the_watch_has_no_room_for_the_topic():
    plant = Plant(machine="saw")
    plant.watch = Watch(bytes_max=0)
    assert [plant.send({"rpm": 1}, login=login)[0].quality for login in ("saw", "drill")] == [192, 64]
