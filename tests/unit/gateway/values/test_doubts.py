"""The reader says when it is guessing, and the options that it suggests settle that."""

import json
from pathlib import Path

import pytest

from gateway.common.base.value_options import DEFAULTS, Options, SourceOptions, combined
from gateway.common.settings.groups.values import KEYS, VALUES
from gateway.manage.value_review.review import explain
from gateway.values.doubts import TEXTS
from gateway.values.model import BAD, GOOD, UNCERTAIN
from gateway.values.reader import read

T = 1_772_439_300_000  # 2026-03-02T08:15:00Z
ISO = "2026-03-02T08:15:00Z"
NOW = T + 100_000


def explained(payload, options=DEFAULTS, topic="plant/line/top"):
    return explain(topic, (payload if isinstance(payload, str) else json.dumps(payload)).encode(), NOW, True, options)


def rows(result):
    return [(value.name, value.value, value.time, value.quality) for value in result.values]


@pytest.mark.parametrize(
    ("payload", "code", "row"),
    [
        ({"power": "3,5 kW"}, "quoted_number", ("power", 3.5, NOW, GOOD)),
        ({"payload": '{"a": 1}', "ts": T}, "quoted_json", ("a", 1, T, GOOD)),
        ([{"tag": "a", "value": 1, "quality": 0}], "all_bad", ("a", 1, NOW, GOOD)),
        ([{"tag": "a", "value": 1, "q": 0}, {"tag": "b", "value": 2, "q": 1}], "unknown_quality", ("b", 2, NOW, BAD)),
        ({"tag": "a", "value": 1, "quality": 2}, "unknown_quality", ("a", 1, NOW, GOOD)),
        ({"tag": "a", "value": 1, "quality": "fine"}, "unknown_quality", ("a", 1, NOW, GOOD)),
        ({"tag": "a", "value": 1, "sts": "bad"}, "status_field", ("a", 1, NOW, BAD)),
        ({"tag": "a", "value": 1, "invalid": True}, "status_field", ("a", 1, NOW, BAD)),
        ({"temp": 0, "probeStatus": "fault"}, "status_field", ("temp", 0, NOW, BAD)),
        ({"tag": "a", "value": "1.5", "measureUnit": "K"}, "unit_field", ("a", 1.5, NOW, GOOD)),
        ({"obis": "1.8.0", "value": 7}, "tag_name", ("1.8.0", 7, NOW, GOOD)),
        ({"tagName": "a", "res": 7}, "tag_name", ("a", 7, NOW, GOOD)),
        ([{"code": "a", "zone": "x", "value": 1}], "tag_name", ("a", 1, NOW, GOOD)),
        ({"id": 4711, "value": 1}, "id_as_name", ("4711", 1, NOW, GOOD)),
        ({"Agent": {"Time": ISO}, "Meter": {"U": 230}}, "unused_date", ("Meter/U", 230, T, GOOD)),
        ({"last_seen": ISO, "temp": 1}, "unused_date", ("temp", 1, T, GOOD)),
        ({"created_at": T // 1000, "temp": 1}, "unused_date", ("temp", 1, T, GOOD)),
        ([{"tag": "a", "v": 1, "when": T}], "unused_date", ("a", 1, T, GOOD)),
        ({"time": "03/02/2026 8:15:00 AM", "a": 1}, "unused_date", ("a", 1, T, GOOD)),
        ({"time": "02-Mar-26 08:15:00", "a": 1}, "unused_date", ("a", 1, T, GOOD)),
        ({"date": "2026-03-02", "time": "08:15:00", "a": 1}, "unused_date", ("a", 1, T, GOOD)),
        ({"time": "2026-03-02 08:15:00", "a": 1}, "no_zone", ("a", 1, T, GOOD)),
        ({"time": ISO, "radio": {"ts": T // 1000 - 10**7, "a": 1}}, "dates_disagree", ("radio/a", 1, T, GOOD)),
        ({"ts": 93_012, "a": 1}, "no_date", ("a", 1, NOW, GOOD)),
    ],
)
def test_suggested_options_settle_a_doubt(payload, code, row):
    doubts = explained(payload).doubts
    assert code in doubts
    suggested = {name: value or "UTC" for doubt in doubts.values() for name, value in doubt.options.items()}
    settled = explained(payload, VALUES.parse(suggested))
    assert row in rows(settled)
    assert settled.notes == []


@pytest.mark.parametrize(
    ("payload", "code"),
    [
        ("<a><t>1</t></a>", "packed_text"),
        ({"data": "AQIDBA==", "fPort": 2}, "packed_text"),
        ({"tag": "a", "value": 215, "scale": 0.1}, "scale_not_applied"),
    ],
)
def test_doubt_without_an_option_is_stated_too(payload, code):
    assert explained(payload).doubts[code].options == {}


@pytest.mark.parametrize(
    "payload",
    [
        "21.5",
        "RUN",
        {"temp": 21.5, "running": True, "state": "idle", "status": "ok", "count": 0, "quality": 98},
        {"timestamp": ISO, "device_id": "press1", "force": 3, "firmware": "1.10", "lot": "4711", "code": "0120"},
        {"ts": T, "name": "oven", "temp": 180, "unit": "C", "next_service": "2026-01-01T00:00:00Z"},
        {"energy": T // 1000 - 5000, "parts": 999},
        {"mac": "line", "temp": 1},
        {"timestamp": T, "values": [{"id": "a", "v": 1, "q": True, "t": T}, {"id": "b", "v": 0, "q": False, "t": T}]},
        [{"tag": "a", "value": 1, "quality": 192}, {"tag": "b", "value": 1, "quality": 0}],
        {"tag": "batch", "value": "12345", "type": "String"},
    ],
)
def test_ordinary_payload_gets_no_note(payload):
    assert explained(payload).notes == []


@pytest.mark.parametrize(
    ("payload", "expected"),
    [
        ([{"n": "temp", "bv": 100, "v": 1}], [("temp", 101, NOW, GOOD)]),
        ([{"n": "temp", "t": -5, "v": 1}], [("temp", 1, NOW - 5000, GOOD)]),
        ('m s="C:\\ dir\\\\"\n# end', [("m/s", "C:\\ dir\\", NOW, GOOD)]),
        ({"a": {"UaType": 11, "Value": 1.5}}, [("a", 1.5, NOW, GOOD)]),
        ({"a": {"Value": {"Type": 11, "Body": 1.5}, "SourceTimestamp": ISO}}, [("a", 1.5, T, GOOD)]),
        ({"name": "a", "value": "19.5", "err": "0"}, [("a", 19.5, NOW, GOOD), ("a/err", "0", NOW, GOOD)]),
        ({"name": "a", "data": "[48.5]"}, [("a", 48.5, NOW, GOOD)]),
        ({"tag": "a", "value": 1, "quality": '{"value":0}'}, [("a", 1, NOW, GOOD)]),
    ],
)
def test_standard_shape_needs_no_option(payload, expected):
    assert rows(explained(payload)) == expected


def test_radio_counter_does_not_date_its_signal_strength():
    payload = {"received_at": ISO, "uplink_message": {"rx_metadata": [{"timestamp": T // 1000 - 10**7, "rssi": -97}]}}
    assert {value.time for value in explained(payload).values} == {T}


def test_long_integer_is_refused_in_plain_words():
    assert read("a", b'{"a":' + b"1" * 5000 + b"}", NOW).error == "a number has thousands of digits"


def test_every_code_is_in_the_reference():
    reference = (Path(__file__).parents[4] / "docs/reference/values.md").read_text()
    assert [code for code in TEXTS if f"`{code}`" not in reference] == []


def test_destination_wins_and_then_the_narrowest_source():
    sources = SourceOptions(
        [("plant/#", Options(good_quality="0", no_value="-1")), ("plant/a/+", Options(no_value="9", name_field="n"))]
    )
    assert sources.for_topic("plant/a/x", Options(name_field="own")) == Options(
        good_quality="0", no_value="9", name_field="own"
    )
    assert sources.for_topic("other") == DEFAULTS


@pytest.mark.parametrize("name", KEYS)
def test_every_option_of_a_source_reaches_a_destination_that_has_others(name):
    given = {"time_zone": "UTC", "date_order": "dmy"}.get(name, KEYS[name].default is False or "x")
    assert combined(DEFAULTS, VALUES.parse({name: given})) == VALUES.parse({name: given})


@pytest.mark.parametrize(
    ("flags", "quality"),
    [
        ([1, 0, 1, 0], GOOD),
        ([False, True, False, True], BAD),
        ([0, 0, 0, 1], UNCERTAIN),
        ({"inAlarm": False, "fault": True}, BAD),
        ({"in-alarm": True, "out-of-service": True}, UNCERTAIN),
        ([0, 1], GOOD),
    ],
)
def test_bacnet_status_flags_rate_their_value(flags, quality):
    assert ("fan", 3.5, NOW, quality) in rows(explained({"fan": {"presentValue": 3.5, "statusFlags": flags}}))


@pytest.mark.parametrize(
    "payload",
    [
        {"id": "top", "serial": "SN1", "power": 4.5},
        {"data": {"id": 2, "power": 4.5}},
        {"order": {"id": "A-1009", "good": 4, "scrap": 1}},
    ],
)
def test_id_that_misleads_nobody_gets_no_note(payload):
    assert explained(payload).notes == []


def test_suggested_options_do_not_make_a_scale_the_value():
    registers = [
        {"obis": obis, "class": "A", "scale": 0, "entry": [{"ts": T, "val": 5}]} for obis in ("1.8.0", "2.8.0")
    ]
    assert explained(registers).doubts["tag_name"].options == {"name_field": "obis"}


def test_unnamed_cell_is_not_suggested_as_a_name():
    result = explained("/KMP5 X1\n1.8.1(412*kWh)\n1.7.0(1*kW)", DEFAULTS._replace(split_text=True))
    assert list(result.doubts) == ["unnamed_columns"]


def test_time_of_a_reading_is_suggested_before_the_time_of_sending():
    result = explained({"timeSent": "2026-03-02T08:15:40Z", "entryTimestamp": ISO, "energy": 5})
    assert result.doubts["unused_date"].options == {"time_field": "entryTimestamp"}


def test_wrapped_duration_stays_a_value():
    assert rows(explained({"time": {"value": 15}})) == [("time", 15, NOW, GOOD)]
