"""A trend has the values of one series whose own times lie in the period."""

import csv
import json

import pytest

from gateway.common.util.safe_csv import utc_text
from gateway.manage.trend.query import Query
from gateway.manage.trend.samples import origin_of
from tests.support.history_files import HOUR, T0, write_history
from tests.unit.gateway.manage.prepared import prepared


def query(folder, samples, series=""):
    messages = [
        (topic, json.dumps({"temp": at, "other": 7, "timestamp": T0 + at}).encode(), T0 + 50) for topic, at in samples
    ]
    write_history(folder, [messages])
    return Query(prepared(folder), lambda topic: topic != "denied", series, "temp", T0, T0 + 100, [])


def chart(query):
    return json.loads(list(query.chart_lines())[-1])


def test_period_includes_both_ends_and_only_the_table_has_several_series(tmp_path):
    found = query(tmp_path, [("denied", 1), ("a", -1), ("a", 0), ("b", 5), ("a", 100), ("a", 101)])
    assert chart(found)["points"] == [[T0, 0, True], [T0 + 100, 100, True]]
    assert [float(line.split(b",")[3]) for line in found.csv_lines(utc_text) if b",temp," in line] == [0, 5, 100]


def test_empty_period_has_the_latest_earlier_value_of_its_series(tmp_path):
    found = query(tmp_path, [("a", -2 * HOUR), ("a", -3 * HOUR), ("b", -1)], "a")
    assert chart(found)["last"]["time"] == T0 - 2 * HOUR


def test_naming_a_series_does_not_make_it_readable(tmp_path):
    assert chart(query(tmp_path, [("denied", 1)], "denied"))["count"] == 0


def test_only_the_death_of_a_node_concerns_its_devices():
    series = ["g/n", "g/n/d", "g/n2"]
    assert list(filter(origin_of("spBv1.0/g/NDEATH/n").concerns, series)) == ["g/n", "g/n/d"]
    assert list(filter(origin_of("spBv1.0/g/NDATA/n").concerns, series)) == ["g/n"]


@pytest.mark.parametrize(
    ("tag", "value", "note"),
    [("temp", "2.5", "the last value before the period"), ("tmp", "", "no values of this tag; the source has temp")],
)
def test_table_of_an_empty_period_says_what_is_missing(tmp_path, tag, value, note):
    write_history(tmp_path, [[("a", b'{"temp":1.5}', T0 - 9), ("a", b'{"temp":2.5}', T0 - 5), ("a", b"\1\2", T0)]])
    lines = Query(prepared(tmp_path), bool, "", tag, T0, T0 + 100, [(T0 + 1, T0 + 2)]).csv_lines(utc_text)
    last, unread, hole = csv.DictReader(b"".join(lines).decode().splitlines())
    assert (last["value"], last["note"], unread["note"]) == (value, note, "1 messages could not be read")
    assert hole["time"] == utc_text(T0 + 1) and f"until {utc_text(T0 + 2)}: the gateway was not running" in hole["note"]


def test_a_value_holds_however_old_it_is(tmp_path):
    found = chart(query(tmp_path, [("a", -900 * HOUR), ("a", 50)], "a"))
    assert (found["before"], found["holds_until"]) == ([T0, -900 * HOUR, True], T0 + 100)


def test_a_value_does_not_hold_while_its_source_is_offline(tmp_path):
    write_history(tmp_path, [[("a", b'{"temp":1.5}', T0 - 9)]])
    found = chart(Query(prepared(tmp_path), bool, "", "temp", T0, T0 + 100, [], [(T0 - 9, T0 + 100)]))
    assert (found["before"], found["last"]["value"]) == (None, 1.5)
