"""SenML and line protocol."""

import json

import pytest

from gateway.values.reader import read

T = 1_772_439_300_000


def rows(text):
    return [(value.name, value.value, value.unit, value.time - T) for value in read("t", text.encode(), T).values]


def test_base_fields_hold_until_they_are_replaced():
    pack = [
        {"bn": "x/", "bt": T // 1000 - 9, "bu": "W", "bv": 10, "bs": 100, "n": "a", "v": 1, "s": 2},
        {"n": "b", "u": "V", "t": 0.5, "v": 3},
        {"bn": "y/", "n": "c", "vs": "on"},
        {"n": "d", "s": 4},
    ]
    assert rows(json.dumps(pack)) == [
        ("x/a", 11, "W", -9000),
        ("x/a/sum", 102, "", -9000),
        ("x/b", 13, "V", -8500),
        ("y/c", "on", "W", -9000),
        ("y/d", 104, "", -9000),
    ]


def test_the_boolean_of_the_drafts_is_no_base_value():
    assert rows('{"bn":"x/","e":[{"n":"a","bv":true},{"n":"b","v":1}]}') == [("x/a", True, "", 0), ("x/b", 1, "", 0)]


def test_each_line_has_its_own_time_and_each_field_its_type():
    assert rows(f"m\\ 1 a\\,b=F,c={2**64 - 1}u {T - 5}\r\n# note\nm d=TRUE") == [
        ("m 1/a,b", False, "", -5),
        ("m 1/c", 2**64 - 1, "", -5),
        ("m/d", True, "", 0),
    ]


@pytest.mark.parametrize("failed", ["nan", "NaN", "-nan", "inf", "+Inf", "-Infinity"])
def test_a_failed_sensor_in_line_protocol_is_null_and_leaves_the_other_fields(failed):
    assert rows(f"m a={failed},b=2\nm c=3") == [("m/a", None, "", 0), ("m/b", 2, "", 0), ("m/c", 3, "", 0)]


@pytest.mark.parametrize("text", ["log level=info", "log level=INF"])
def test_a_log_level_is_not_infinity(text):
    assert rows(text) == [("t", text, "", 0)]


def test_a_text_that_only_begins_as_line_protocol_stays_whole():
    assert rows("m a=1\nand more") == [("t", "m a=1\nand more", "", 0)]


@pytest.mark.parametrize(
    ("text", "row"),
    [
        ('[{"n":"a","vb":true}]', ("a", True, "", 0)),
        ('[{"n":"a","s":5}]', ("a", 5, "", 0)),
        ('[{"bu":"W","v":5}]', ("t", 5, "W", 0)),
        ("m version=1.2.3", ("m/version", "1.2.3", "", 0)),
    ],
)
def test_smallest_records_give_one_value(text, row):
    assert rows(text) == [row]
