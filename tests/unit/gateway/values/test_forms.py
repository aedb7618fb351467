"""Points that must not overwrite each other."""

import json

import pytest

from gateway.values.forms import ExactPoints, series_of, unread_lines
from gateway.values.model import GOOD, Value
from gateway.values.ties.carried import pack_ties
from gateway.values.ties.undecided import DeliveryCounter
from tests.support.value_forms import as_json, as_lines


def test_long_topics_stay_apart_in_a_short_tag():
    first, second = (series_of("t" * 5000 + end, "a") for end in "12")
    assert first != second and len(first) < 1100


def test_unreadable_payloads_outside_the_log_get_times_of_their_own():
    first, second, repeat = (unread_lines("t", payload, "why", 5, 0).split()[-1] for payload in (b"a", b"b", b"a"))
    assert first == repeat != second


def test_each_value_has_its_own_millisecond_and_tie():
    values = [Value(name, 1, time, GOOD, "") for name, time in [("a", 5), ("a", 6), ("b", 7)]]
    values[1].shift = 1
    points = ExactPoints(pack_ties(values, [0, 1, 1]), False, DeliveryCounter(), "db", 1)
    points.begin("t", values)
    assert [int(points.lines("t", [value]).split()[-1]) for value in values] == [5_000_000, 5_000_001, 7_000_001]


def test_json_has_the_unit_and_no_time_that_is_unknown():
    document = json.loads(as_json([Value("a", 1, 0, GOOD, "°C")], 0))
    (metric,) = document["metrics"]
    assert (document["timestamp"], metric["timestamp"], metric["unit"]) == (None, None, "°C")


@pytest.mark.parametrize("serial", [0, 1])
@pytest.mark.parametrize("time", [0, 9_000_000_000_000])
def test_time_that_influxdb_cannot_hold_is_left_to_the_server(time, serial):
    assert (
        as_lines("t", [Value("a", 1.5, time, GOOD, "")], serial) == b"values,topic=t,metric=a value=1.5,quality=192i\n"
    )
