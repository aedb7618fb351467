"""The reader finds named, dated values by the structure of a payload."""

import json
import os
import random
from datetime import UTC, datetime

import pytest

from gateway.common.base.value_options import Options
from gateway.manage.value_review.review import explain
from gateway.values.model import BAD, GOOD, UNCERTAIN, VALUES_MAX
from gateway.values.reader import read

T = 1_772_439_300_000  # 2026-03-02T08:15:00Z
ARRIVED = T + 100_000
UUID = "a4927dad-58d4-4580-b460-79cefd56775b"
COUNT = T // 1000 - 5_000_000  # a counter that looks like a date in seconds
SEEDS = range(int(os.environ.get("FOREBAY_SEEDS", "20")))


def result_of(payload, synchronised=True, arrived=ARRIVED, **given):
    data = (
        payload
        if isinstance(payload, bytes)
        else (payload if isinstance(payload, str) else json.dumps(payload)).encode()
    )
    return read("plant/line/top", data, arrived, synchronised, Options(**given))


def values_of(payload, **given):
    result = result_of(payload, **given)
    assert result.error == ""
    return [(value.name, value.value, value.time) for value in result.values]


@pytest.mark.parametrize(
    ("payload", "expected"),
    [
        ("310.5", [("top", 310.5, ARRIVED)]),
        (b"  +21\0\0", [("top", 21, ARRIVED)]),
        ("TRUE", [("top", True, ARRIVED)]),
        ("0012345", [("top", "0012345", ARRIVED)]),
        ("oven heat=1,cut", [("top", "oven heat=1,cut", ARRIVED)]),
        ("oven heat=1e", [("top", "oven heat=1e", ARRIVED)]),
        ("1,2,3", [("top", "1,2,3", ARRIVED)]),
        (b'{"a":1}\0old"}', [("a", 1, ARRIVED)]),
        (b'{"note":"20 \xb0C"}', [("note", "20 °C", ARRIVED)]),
        ('{"a":1}'.encode("utf-16"), [("a", 1, ARRIVED)]),
        ('{"a":nan,"b":-inf,"c":"nan",}', [("a", None, ARRIVED), ("b", None, ARRIVED), ("c", "nan", ARRIVED)]),
        ({"energy": {"total": 2}, "ts": T}, [("energy/total", 2, T)]),
        ({"header": {"stamp": {"sec": T // 1000, "nanosec": 7_000_000}}, "x": 1}, [("x", 1, T + 7)]),
        ({"v": 230, "i": 5, "t": 21}, [("v", 230, ARRIVED), ("i", 5, ARRIVED), ("t", 21, ARRIVED)]),
        ({"ts": T, **dict.fromkeys("abcde", 1.5)}, [(name, 1.5, T) for name in "abcde"]),
        ({"time": 12.5}, [("time", 12.5, ARRIVED)]),
        ({"value": 1, "timestamp": T}, [("top", 1, T)]),
        ({"d": {"level": [61], "xy": [1, 2]}}, [("level", 61, ARRIVED), ("xy/0", 1, ARRIVED), ("xy/1", 2, ARRIVED)]),
        (
            {"timestamp": T, "values": [{"id": "a", "v": 1, "t": T + 1}, {"id": "b", "v": "x"}]},
            [("a", 1, T + 1), ("b", "x", T)],
        ),
        ({"Tag": "O2", "Value": "20.75", "Unit": "%"}, [("O2", 20.75, ARRIVED)]),
        ({"tag": "n", "value": "12", "type": "Int32"}, [("n", 12, ARRIVED)]),
        ({"tag": "code", "value": "0120"}, [("code", "0120", ARRIVED)]),
        ({"device": "press1", "tag": "force", "value": 3}, [("press1/force", 3, ARRIVED)]),
        (
            [{"type": "humidity", "value": 40}, {"type": "co2", "value": 9}],
            [("humidity", 40, ARRIVED), ("co2", 9, ARRIVED)],
        ),
        ([{"what": "a", "value": 1}, {"what": "b", "value": 2}], [("a", 1, ARRIVED), ("b", 2, ARRIVED)]),
        ([["a", 1], ["b", 2, T]], [("a", 1, ARRIVED), ("b", 2, T)]),
        (
            {"oven": [{"ts": T, "values": {"x": 1}}, {"ts": T + 5, "values": {"x": 2}}]},
            [("oven/x", 1, T), ("oven/x", 2, T + 5)],
        ),
        ({"name": "x", "datapoints": [[T, 1], [T + 5, 2]]}, [("x", 1, T), ("x", 2, T + 5)]),
        ({"tag": "x", "timestamps": [T, T + 5], "values": [1, 2]}, [("x", 1, T), ("x", 2, T + 5)]),
        ({"columns": ["time", "a"], "values": [[T, 1], [T + 5, 2]]}, [("a", 1, T), ("a", 2, T + 5)]),
        ({str(T): 1, str(T + 5): 2}, [("top", 1, T), ("top", 2, T + 5)]),
        (f'{{"ts":{T},"a":1}}\n{{"ts":{T + 5},"a":2}}', [("a", 1, T), ("a", 2, T + 5)]),
        (
            {"name": "cpu", "tags": {"host": "a"}, "fields": {"idle": 1}, "timestamp": T // 1000},
            [("cpu/host=a/idle", 1, T)],
        ),
        (
            [{"bn": "tank:", "bt": T / 1000, "n": "a", "v": 1}, {"n": "b", "t": 2, "vb": True}],
            [("tank:a", 1, T), ("tank:b", True, T + 2000)],
        ),
        ([{"bn": "x", "bt": 10**400, "v": 1}], [("x", 1, ARRIVED)]),
        ([{"bn": "x", "t": -5, "v": 1}], [("x", 1, ARRIVED - 5000)]),
        (
            f'm,z=2,a=b\\ c f=1.5,n=2i,s="x\\"y" {T}000000\nm ok=t\n',
            [("m/a=b c/z=2/f", 1.5, T), ("m/a=b c/z=2/n", 2, T), ("m/a=b c/z=2/s", 'x"y', T), ("m/ok", True, ARRIVED)],
        ),
        ([{"a": 1}, {"b": 2}], [("a", 1, ARRIVED), ("b", 2, ARRIVED)]),
        ([{"what": "a", "value": 1}], [("a", 1, ARRIVED)]),
        ([{"ovenName": "a", "t1": 1}, {"ovenName": "b", "t1": 2}], [("a/t1", 1, ARRIVED), ("b/t1", 2, ARRIVED)]),
        ([{"on": 1, "flag": "R1"}, {"value": 2, "flag": "R2"}], [("R1/on", 1, ARRIVED), ("R2", 2, ARRIVED)]),
        (
            {"device": "d", "readings": [{"device": "d", "resourceName": "x", "origin": T * 10**6, "value": 1}]},
            [("d/x", 1, T)],
        ),
        ({"received_at": "2026-03-02T08:15:00Z", "up": {"x": 1}}, [("up/x", 1, T)]),
        ({"temp": 1, "data": {"temp": 2}}, [("temp", 1, ARRIVED), ("data/temp", 2, ARRIVED)]),
        (
            [{"id": 1, "name": "T", "value": 1}, {"id": 2, "name": "T", "value": 2}],
            [("T/1", 1, ARRIVED), ("T/2", 2, ARRIVED)],
        ),
        ([{"id": "a", "v": 1, "t": T}, {"id": "a", "v": 2, "t": T}], [("a", 1, T), ("a", 2, T + 1)]),
        (
            {"name": "x", "datapoints": [{"Measurement": "15", "Time": T}, {"Measurement": 16, "Time": T + 5}]},
            [("x", "15", T), ("x", 16, T + 5)],
        ),
        ({"measurement": 7, "value": 1}, [("7", 1, ARRIVED)]),
        ({"dsnames": ["rx", "tx"], "values": [1, 2], "time": T}, [("rx", 1, T), ("tx", 2, T)]),
        # A number is a time only if the rest of its column agrees.
        (
            {"m": [[1, COUNT], [2, 5]]},
            [("m/0/0", 1, ARRIVED), ("m/0/1", COUNT, ARRIVED), ("m/1/0", 2, ARRIVED), ("m/1/1", 5, ARRIVED)],
        ),
        ([["energy", COUNT], ["parts", 5]], [("energy", COUNT, ARRIVED), ("parts", 5, ARRIVED)]),
        ([["energy", COUNT, T]], [("energy", COUNT, T)]),
        ({"x": [[9, 1], [T, 2], [T + 5, 3]]}, [("x", 1, ARRIVED), ("x", 2, T), ("x", 3, T + 5)]),
        ({"name": "x", "datapoints": [[1000, 1]]}, [("x", 1, ARRIVED)]),
        # A field that is no date neither disappears nor overrules a date.
        ({"device": "d", "v": 3.3, "t": 21}, [("d", 3.3, ARRIVED), ("d/t", 21, ARRIVED)]),
        ({"name": "a", "value": 3, "time": 12.5, "ts": T}, [("a", 3, T), ("a/time", 12.5, T)]),
        ({"ts": T, "values": [{"id": "a", "v": 1, "t": 0}]}, [("a", 1, T)]),
        ({"id": UUID, "value": 1}, [("id", UUID, ARRIVED), ("top", 1, ARRIVED)]),
        ({"tagId": UUID, "value": 1}, [(UUID, 1, ARRIVED)]),
        ([{"id": UUID, "value": 1}], [("0/id", UUID, ARRIVED), ("0", 1, ARRIVED)]),
        ([{"messageId": "m7", "ts": T, "temp": 1}], [("messageId", "m7", T), ("temp", 1, T)]),
        ({"sensor_id": 4, "temp": 1}, [("4/temp", 1, ARRIVED)]),
        ({"sensor": 512, "temp": 1}, [("sensor", 512, ARRIVED), ("temp", 1, ARRIVED)]),
        ({"type": "runtime", "value": 1}, [("runtime", 1, ARRIVED)]),
    ],
)
def test_structures(payload, expected):
    found = [one for one in values_of(payload) if not one[0].startswith("header/")]
    assert found == expected
    assert [type(one[1]) for one in found] == [type(one[1]) for one in expected]


@pytest.mark.parametrize(
    "time",
    [
        T // 1000,
        T / 1000,
        T,
        T * 1000,
        T * 10**6,
        str(T),
        f"/Date({T}+0100)/",
        (T + 11_644_473_600_000) * 10_000,
        "2026-03-02T08:15:00Z",
        "2026-03-02T08:15:00.0000000Z",
        "2026-03-02 16:15:00+0800",
        "2026-03-02T03:15:00-05",
        "20260302T081500Z",
        "2026-03-02 08:15:00 UTC",
        "Mon, 02 Mar 2026 08:15:00 GMT",
        "2026-03-02T09:15+01:00[Europe/Berlin]",
    ],
)
def test_spellings_of_a_time(time):
    assert values_of({"timestamp": time, "a": 1}) == [("a", 1, T)]


@pytest.mark.parametrize(
    "time",
    [
        93_012,
        1_300_000_000,
        0,
        "1970-01-01T00:02:11Z",
        "2026-03-02T09:15:00",
        "2031-01-01T00:00:00Z",
        "2026-02-30T00:00:00Z",
    ],
)
def test_time_that_cannot_be_believed_gives_way_to_the_arrival_time_and_is_counted(time):
    result = result_of({"timestamp": time, "a": 1})
    assert (result.values[-1].time, result.values[-1].from_device, result.rejected_times) == (ARRIVED, False, 1)
    assert result.notes


def test_every_day_of_the_window_is_read_as_the_calendar_has_it():
    for day in range(-1095, 1):
        time = T + day * 86_400_000
        assert values_of({"ts": datetime.fromtimestamp(time / 1000, UTC).isoformat(), "a": 1}) == [("a", 1, time)]


def test_unsynchronised_gateway_clock_does_not_overrule_a_date():
    assert values_of({"ts": T, "a": 1}, synchronised=False, arrived=60_000) == [("a", 1, T)]


@pytest.mark.parametrize("time", ["2026-03-02T09:15:00", "02.03.2026 09:15:00", "DT#2026-03-02-09:15:00"])
def test_zone_settles_a_local_time(time):
    assert values_of({"time": time, "a": 1}, zone=lambda local: local - 3_600_000) == [("a", 1, T)]


def test_user_can_choose_the_arrival_time():
    assert values_of({"ts": T, "a": 1}, arrival_time=True) == [("a", 1, ARRIVED)]


@pytest.mark.parametrize(
    ("key", "given", "quality"),
    [
        ("q", True, GOOD),
        ("q", False, BAD),
        ("quality", 192, GOOD),
        ("quality", 0, BAD),
        ("quality", 68, UNCERTAIN),
        ("qc", 3, GOOD),
        ("qc", 1, UNCERTAIN),
        ("qc", 0, BAD),
        ("Quality", "Bad_NotConnected", BAD),
        ("quality", "GOOD", GOOD),
        ("StatusCode", 0, GOOD),
        ("StatusCode", 0x8000_0000, BAD),
        ("StatusCode", {"Symbol": "UncertainInitialValue"}, UNCERTAIN),
        ("status", "running", GOOD),
        ("quality", "purple", UNCERTAIN),
        ("valid", False, BAD),
        ("success", False, BAD),
        ("properties", {"Quality": {"type": "Int32", "value": 0}}, BAD),
    ],
)
def test_spellings_of_a_quality(key, given, quality):
    assert result_of({"tag": "a", "value": 1, key: given}).values[0].quality == quality


@pytest.mark.parametrize(
    ("payload", "name", "value", "quality"),
    [
        ({"tag": "a", "value": 0, "error": "timeout"}, "a", 0, BAD),
        ({"tag": "a", "value": 0, "error": "No error"}, "a", 0, GOOD),
        ({"tag": "a", "value": 0, "error": 0.02}, "a", 0, GOOD),
        ({"tag": "a", "value": 0, "status": "offline"}, "a", 0, BAD),
        ({"tag": "a", "value": 0, "quality": 192.0}, "a", 0, GOOD),
        ({"tag": "a", "value": 0, "quality": 0.97}, "a/quality", 0.97, GOOD),
        ({"value": 0, "error": True}, "top", 0, BAD),
        ({"value": "1.5", "unit": "K", "seq": 4}, "top", 1.5, GOOD),
        ({"a": {"v": 1, "q": False, "seq": 3}}, "a", 1, BAD),
        ({"tags": [{"name": "a", "error": 2014}]}, "a", None, BAD),
        ({"values": {"b": 1}, "errors": {"a": 2014}}, "a", None, BAD),
        ({"tag": "a", "value": "UNAVAILABLE", "unit": "mm"}, "a", "UNAVAILABLE", BAD),
        ({"tag": "a", "value": "---", "type": "Float"}, "a", "---", BAD),
        ({"tag": "a", "value": "Error2", "unit": "K"}, "a", "Error2", BAD),
        ({"valid": 0, "a": 1}, "a", 1, BAD),
        ([{"id": "a", "q": False}], "a", None, BAD),
        ({"tag": "a", "quality": "bad"}, "a", None, BAD),
        ({"name": "a", "q": 0, "unit": "K"}, "a", None, BAD),
        ({"tag": "a", "error": "timeout"}, "a", None, BAD),
        ({"name": "press", "error": True}, "error", True, GOOD),
        ({"a": {"StatusCode": {"Code": 0x8000_0000}}}, "a", None, BAD),
        ({"Status": 0x8000_0000, "Payload": {"a": 1}}, "a", 1, BAD),
        ({"Status": 0x8000_0000, "a": 1}, "a", 1, BAD),
        ({"quality": 0, "values": {"a": 1}}, "a", 1, BAD),
        ({"quality": 50, "values": {"a": 1}}, "a", 1, GOOD),
        ({"valid": False, "a": 1}, "a", 1, BAD),
        ({"a": {"code": 503, "data": "00"}}, "a/data", "00", BAD),
        ({"a": 1, "Status": "Fault", "Value": 3}, "a", 1, GOOD),
        ({"a": 1, "Status": "Fault", "Value": 3}, "Status", "Fault", GOOD),
        ({"V": 230, "I": 5, "Q": 20}, "Q", 20, GOOD),
        ({"V": 230, "I": 5, "Q": 20}, "V", 230, GOOD),
        ([["a", 21.5, "bad"]], "a", 21.5, BAD),
        ({"name": "a", "datapoints": [[T, 5, 0]]}, "a", 5, BAD),
        ({"srcName": "d", "tagName": "a", "dataValue": 1}, "d/a", 1, GOOD),
        ({"NodeId": "i=7", "DisplayName": "a", "Value": 1}, "a/i=7", 1, GOOD),
        ([{"zoneName": zone, "tag": "a", "v": zone, "t": T} for zone in "xy"], "a/y", "y", GOOD),
        ([{"radio_ids": {"id": one}, "time": T, "rssi": -9} for one in "xy"], "y/rssi", -9, GOOD),
        ({"group": "g", "values": {"group": 1, "a": 2}}, "a", 2, GOOD),
    ],
)
def test_value_has_its_own_name_and_quality(payload, name, value, quality):
    assert [(one.value, one.quality) for one in result_of(payload).values if one.name == name] == [(value, quality)]


@pytest.mark.parametrize(
    "datatype", ["DOUBLE_FLOAT", "UINT_16", "LREAL", "VT_R4", "unsigned long", "System.Int32", "f32"]
)
def test_datatype_makes_a_number_and_is_no_part_of_the_name(datatype):
    assert values_of({"tag": "a", "type": datatype, "value": "15"}) == [("a", 15, ARRIVED)]


@pytest.mark.parametrize("item", [3, {"x": 1, "y": 2}, [1, 2]])
@pytest.mark.parametrize("key", ["alarms", "data"])
def test_item_keeps_its_name_when_its_list_grows(key, item):
    alone, first = (values_of({key: [item] * count}) for count in (1, 2))
    assert len(first) == 2 * len(alone)
    assert set(alone) < set(first)


def test_duration_does_not_count_as_a_rejected_time():
    result = result_of({"ts": T, "step": {"time": 12.5, "force": 3}})
    assert [(one.name, one.time) for one in result.values] == [("step/time", T), ("step/force", T)]
    assert (result.rejected_times, result.notes) == (0, [])


@pytest.mark.parametrize(
    ("payload", "fields", "names"),
    [
        ({"name": "T", "line": "A", "value": 1}, "line,name", ["A/T"]),
        ({"addr": "13a2", "temp": 1}, "addr", ["13a2/temp"]),
        ({"id": UUID, "value": 1}, "id", [UUID]),
        ({"id": 4711, "value": 1}, "tag", ["id", "top"]),
    ],
)
def test_user_chooses_the_fields_that_make_a_name(payload, fields, names):
    assert [one[0] for one in values_of(payload, name_field=fields)] == names


def test_arrival_time_needs_no_time_field():
    assert not result_of({"a": 1}, arrival_time=True, time_field="at").notes


def test_options_describe_an_unknown_shape():
    payload = {
        "at": {"when": T},
        "list": [{"k": "a", "x": "1,5", "ok": 0, "dim": "m"}, {"k": "b", "x": 2, "ok": 1, "dim": "s"}],
    }
    fields = {
        "name_field": "k",
        "value_field": "x",
        "quality_field": "ok",
        "unit_field": "dim",
        "time_field": "at/when",
    }
    result = result_of(payload, good_quality="0", decimal_comma=True, **fields)
    found = [(value.name, value.value, value.time, value.quality, value.unit) for value in result.values]
    assert found == [("list/a", 1.5, T, GOOD, "m"), ("list/b", 2, T, BAD, "s")]


@pytest.mark.parametrize("payload", ["500,25", '{"top":500,25}'])
def test_decimal_comma_is_refused_with_the_option_that_settles_it(payload):
    assert "--decimal-comma" in result_of(payload).error
    assert values_of(payload, decimal_comma=True) == [("top", 500.25, ARRIVED)]


@pytest.mark.parametrize(
    ("payload", "reason"),
    [
        (b"", "empty"),
        (b"\x01\x02", "binary"),
        (b'{"a":', "not valid JSON"),
        (b"{}", "no values"),
        (b"[" * 100_000, "nested"),
        (b'{"a":' * 70 + b"1" + b"}" * 70, "nested"),
        (b"[" + b"1," * VALUES_MAX + b"1]", "more than"),
        (b'{"' + b"x" * 2000 + b'":1}', "longer than"),
        (b"1" * 5_000_000, "larger than"),
    ],
    ids=lambda value: value[:12] if isinstance(value, str) else "",
)
def test_unreadable_payload_has_a_reason_and_no_values(payload, reason):
    result = result_of(payload)
    assert reason in result.error
    assert result.values == []


def test_list_of_2000_tags_is_ordinary():
    tags = [{"id": f"Line1.Tag{number}", "v": number, "q": True, "t": T} for number in range(2000)]
    assert values_of({"values": tags}) == [(tag["id"], tag["v"], T) for tag in tags]


KEYS = [
    "a",
    "b",
    "a/b",
    "",
    "0",
    "%0",
    "id",
    "name",
    "tag",
    "value",
    "v",
    "values",
    "data",
    "ts",
    "t",
    "q",
    "unit",
    "type",
    "device",
]
KEYS += ["columns", "tags", "fields", "timestamps", "bn", "n", "bt", "s", "e", "bv", "header", str(T)]
KEYS += [
    "properties",
    "flag",
    "metrics",
    "error",
    "errors",
    "status",
    "code",
    "datapoints",
    "aName",
    "a_ids",
    "label",
    "i",
]
LEAVES = [
    0,
    1,
    -1.5,
    1e308,
    10**400,
    True,
    None,
    "",
    "a",
    "b",
    "1,5",
    "\ud800",
    "Good",
    "Int32",
    T,
    "2026-03-02T08:15:00Z",
]


def document(chance, depth):
    kind = chance.random()
    if depth == 0 or kind < 0.3:
        return chance.choice(LEAVES)
    if kind < 0.55:
        return [document(chance, depth - 1) for _ in range(chance.randrange(4))]
    return {chance.choice(KEYS): document(chance, depth - 1) for _ in range(chance.randrange(6))}


@pytest.mark.slow
@pytest.mark.parametrize("seed", SEEDS)
def test_reader_never_raises_and_no_value_overwrites_another(seed):
    chance = random.Random(seed)
    for _ in range(150):
        data = bytearray(json.dumps(document(chance, 4)).encode() if chance.random() < 0.9 else b'm,a=b f=1,s="x" 17')
        for _ in range(chance.choice([0, 0, 0, 1, 3])):
            data[chance.randrange(len(data))] = chance.randrange(256)
        result = result_of(bytes(data), decimal_comma=chance.random() < 0.5, time_field=chance.choice(["", "a/0"]))
        assert bool(result.error) != bool(result.values or result.outline.lists)
        json.dumps([doubt.as_record() for doubt in explain("a", bytes(data), ARRIVED).doubts.values()])
        assert len({(value.name, value.time) for value in result.values}) == len(result.values), data
        assert all(value.name for value in result.values), data
        json.dumps([vars_of(value) for value in result.values], allow_nan=False, ensure_ascii=False).encode()


def vars_of(value):
    return [value.name, value.value, value.time, value.quality, value.unit]


@pytest.mark.parametrize("seed", SEEDS)
def test_tag_keeps_its_own_name_whichever_others_are_sent_with_it(seed):
    chance = random.Random(seed)
    name, value, wrapper = (
        chance.choice(keys) for keys in (["id", "tag", "Name"], ["v", "value", "Val"], ["values", "list"])
    )
    numbers = {}
    for _ in range(30):
        tags = [{name: f"tag{number}", value: number} for number in chance.sample(range(8), chance.randint(1, 8))]
        for found, number, _ in values_of({wrapper: tags}):
            assert numbers.setdefault(found, number) == number
    assert len(numbers) == len(set(numbers.values()))
