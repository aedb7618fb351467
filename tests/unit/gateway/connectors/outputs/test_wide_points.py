"""The output reads the points that the broker writes in the layout "fields"."""

import pytest

from gateway.connectors.outputs.points import points_of
from gateway.connectors.outputs.wide_points import count_values, first_name_of, first_value, single_values
from gateway.values import forms
from gateway.values.model import BAD, GOOD, Value
from tests.unit.gateway.values.shapes import general_lines

NAMES = ["speed", "time", "error", "a:text", "a=b, c", 'say "x"', "back\\slash\n", "%41"]
READINGS = [1.5, -7, True, 2**63, None, "", 'a=1, "b"\nvalues,topic=t c=2 3\n\\']


def points_for(*values):
    return points_of(general_lines("hall 1/a=b", list(values), as_fields=True))


def test_values_of_one_time_share_a_point():
    values = [Value("speed", 1.5, 7, GOOD, "rpm"), Value("on", True, 7, BAD, ""), Value("part", 3, 8, GOOD, "")]
    assert points_for(*values) == [
        rb',topic=hall\ 1/a\=b speed=1.5,speed:unit="rpm",on:bool=true,on:quality=0i 7000000' + b"\n",
        rb",topic=hall\ 1/a\=b part:number=3 8000000" + b"\n",
    ]


@pytest.mark.parametrize(("quality", "unit"), [(GOOD, ""), (GOOD, "m, s"), (GOOD, "0=off 1=on"), (BAD, "m")])
def test_a_point_is_divided_into_the_points_of_its_values(quality, unit):
    for reading in READINGS:
        values = [Value(name, reading, 7, quality, unit) for name in NAMES]
        (point,) = points_for(*values)
        singles = single_values(point)
        assert singles == [points_for(value)[0] for value in values]
        assert [first_name_of(single) for single in singles] == NAMES
        assert count_values([point]) == len(NAMES)


def test_a_long_text_has_points_of_its_own():
    points = points_for(Value("a", 1, 7, GOOD, ""), Value("log", "x" * (forms.PART_CHARS + 1), 7, GOOD, ""))
    assert sorted(map(first_name_of, points)) == ["a", "log", "log"]
    assert points[1].endswith(b',part=2 log:text="x",log:quality=192i 7000000\n')


def test_an_unreadable_payload_stays_one_point():
    (point,) = points_of(forms.unread_lines("t", b'{"a=', "no JSON", 7, 1))
    assert (single_values(point), count_values([point]), first_name_of(point)) == ([point], 1, "")


@pytest.mark.parametrize("fields", [rb"a\ b=1,c=2 5", b"a=1 5", b"a=1,b=2", b'a=1,a:unit="m",b=2 5', b'a:text="x y" 5'])
def test_the_first_value_is_found_without_the_others(fields):
    point = b",topic=t " + fields + b"\n"
    assert first_value(point) == single_values(point)[0]
