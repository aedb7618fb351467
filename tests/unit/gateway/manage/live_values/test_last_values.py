import pytest

from gateway.manage.live_values.last_values import VALUES_MAX, LastValues
from tests.support.sparkplug import spb_bytes as spb

NOW = 1_769_857_200_000
BIRTH = spb.nbirth(0, 0, NOW - 9000, spb.metric("Strokes", 5, alias=1))


def shown(values):
    return [(one["source"], one["name"], one["value"], one["unit"], one["quality"]) for one in values.changes()]


def test_tags_that_share_a_topic_keep_their_own_value_unit_and_quality():
    values = LastValues()
    values.take("line/oven", b'{"tag": "Temp", "value": 180, "unit": "C"}', NOW, False)
    values.take("line/oven", b'{"tag": "O2", "value": 20.5, "quality": "bad"}', NOW, False)
    values.take("line/oven", b'{"tag": "Temp", "value": 181, "unit": "C"}', NOW, False)
    assert shown(values) == [("line/oven", "Temp", "181", "C", "good"), ("line/oven", "O2", "20.5", "", "bad")]
    assert shown(values) == []


def test_sparkplug_is_named_by_its_birth_and_stale_after_its_death():
    values = LastValues()
    values.take("$sparkplug/certificates/spBv1.0/g/NBIRTH/n", BIRTH, NOW, True)
    assert [(one["name"], one["stored"]) for one in values.changes()] == [("Strokes", True)]
    values.take("spBv1.0/g/NDATA/n", spb.payload(spb.metric("", 7, alias=1), time=NOW, seq=1), NOW, False)
    assert shown(values) == [("g/n", "Strokes", "7", "", "good")]
    values.take("spBv1.0/g/NDEATH/n", spb.ndeath(0, NOW), NOW, False)
    assert shown(values) == [("g/n", "Strokes", "7", "", "stale")]


def test_retained_value_without_a_time_has_no_age_and_binary_says_why_it_has_no_value():
    values = LastValues()
    values.take("a/b", b"1", NOW, True)
    values.take("a/c", b"\x01\x02", NOW, False)
    stored, binary = values.changes()
    assert (stored["time"], binary["time"], binary["quality"]) == (None, NOW, "unreadable")
    assert "binary" in binary["value"]


def test_the_first_tags_stay_live_when_there_are_too_many():
    values = LastValues()
    for number in range(VALUES_MAX + 5):
        values.take(f"t/{number}", b"1", NOW, False)
    assert (len(values.changes()), values.has_more) == (VALUES_MAX, True)
    values.take("t/0", b"2", NOW, False)
    assert shown(values) == [("t/0", "0", "2", "", "good")]


def test_numbers_are_rounded_for_display_and_text_is_not():
    values = LastValues()
    payload = b'{"a": 41.74639351541131, "b": 1234567.891, "c": 0.00123456, "d": 9007199254740993, "e": "v1.23456"}'
    values.take("line/oven", payload, NOW, False)
    changes = values.changes()
    assert [value["rounded"] for value in changes] == ["41.75", "1234567.9", "0.001235", "9007199254740993", "v1.23456"]
    assert changes[0]["value"] == "41.74639351541131"


def test_earlier_messages_give_a_trend_and_never_replace_a_live_value():
    values = LastValues()
    values.take("line/live", b"9", NOW, False)
    for age_ms, payload in ((3000, b"1"), (2000, b"2"), (1999, b"3")):
        values.take_earlier("line/live", payload, NOW - age_ms)
        values.take_earlier("line/steady", payload, NOW - age_ms)
    live, steady = values.changes()
    assert (live["value"], live["points"], live["stored"]) == ("9", [1, 3, 9], False)
    assert (steady["value"], steady["points"], steady["time"], steady["stored"]) == ("3", [1, 3], NOW - 1999, True)


def test_old_birth_is_no_point_between_the_history_and_the_live_values():
    def data(value, time):
        return spb.payload(spb.metric("", value, alias=1), time=time, seq=1)

    values = LastValues()
    values.take("$sparkplug/certificates/spBv1.0/g/NBIRTH/n", BIRTH, NOW, True)
    values.take("spBv1.0/g/NDATA/n", data(8, NOW), NOW, False)
    values.take_earlier("spBv1.0/g/NDATA/n", data(7, NOW - 2000), NOW - 2000)
    assert [value["points"] for value in values.changes()] == [[7, 8]]


def test_earlier_sparkplug_data_counts_only_if_it_follows_the_birth():
    values = LastValues()
    values.take("$sparkplug/certificates/spBv1.0/g/NBIRTH/n", BIRTH, NOW, True)
    for time, expected in ((NOW - 20_000, "5"), (NOW - 5000, "7")):
        data = spb.payload(spb.metric("", 7, alias=1), spb.metric("", 8, alias=2), time=time, seq=1)
        values.take_earlier("spBv1.0/g/NDATA/n", data, time)
        assert shown(values) == [("g/n", "Strokes", expected, "", "good")]


def test_death_of_a_node_makes_its_devices_stale_but_no_node_with_a_longer_name():
    values = LastValues()
    for topic in ("NBIRTH/n", "DBIRTH/n/d", "NBIRTH/n2"):
        values.take(f"spBv1.0/g/{topic}", BIRTH, NOW, False)
    values.take("spBv1.0/g/NDEATH/n", spb.ndeath(0, NOW), NOW, False)
    assert {value["source"]: value["quality"] for value in values.changes()} == {
        "g/n": "stale",
        "g/n/d": "stale",
        "g/n2": "good",
    }


def test_neither_history_nor_a_stored_birth_nor_an_earlier_death_replaces_a_live_value():
    values = LastValues()
    values.take("spBv1.0/g/NBIRTH/n", BIRTH, NOW, False)
    values.take("spBv1.0/g/NDATA/n", spb.data(1, 7, NOW), NOW, False)
    values.take("spBv1.0/g/NDATA/n", spb.data(2, 6, NOW - 1, historical=True), NOW, False)
    values.take("$sparkplug/certificates/spBv1.0/g/NBIRTH/n", BIRTH, NOW, True)
    values.take_earlier("spBv1.0/g/NDEATH/n", spb.ndeath(), NOW - 10_000)
    assert shown(values) == [("g/n", "Strokes", "7", "", "good")]


def test_updates_use_up_no_room_and_earlier_points_are_sent_once():
    values = LastValues(values_max=2)
    values.take("a", b"2", NOW, False)
    values.take_earlier("a", b"1", NOW - 1000)
    values.changes()
    values.take("a", b"3", NOW + 1000, False)
    values.take("b", b'{"x": 4, "y": 5}', NOW, False)
    assert ([value["points"] for value in values.changes()], values.has_more) == ([[3], [4]], True)


@pytest.mark.parametrize(
    ("payload", "expected"),
    [
        (b"5.0", ("5", "good")),
        (b"0.0000123456", ("1.235e-05", "good")),
        (b'{"value":1,"quality":"uncertain"}', ("1", "uncertain")),
        (b'{"a":"%b"}' % (b"x" * 201), ("x" * 197 + "...", "good")),
    ],
)
def test_unusual_value_is_shown_briefly_with_its_quality(payload, expected):
    values = LastValues()
    values.take("a", payload, NOW, False)
    assert [(one["rounded"], one["quality"]) for one in values.changes()] == [expected]


def test_commands_and_deleted_retained_messages_are_no_values():
    values = LastValues()
    values.take("spBv1.0/g/NCMD/n", BIRTH, NOW, False)
    values.take("a", b"", NOW, False)
    assert shown(values) == []


def test_a_value_says_why_it_is_not_good_or_has_a_prefix():
    values = LastValues()
    values.take("a", b'{"meter_id":"m1","kwh":-9999}', 1_799_100_000_000, False, b'{"by":"meter_id"}')
    assert [(value["name"], value["remark"]) for value in values.changes()] == [
        ("m1/meter_id", "several devices send on this topic, so the name begins with their meter_id"),
        ("m1/kwh", 'this number usually means "no value"'),
    ]
