"""Every kind of point that the gateway writes becomes a row."""

import hashlib

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gateway.connectors.outputs.points import FIELDS, points_of, series_of
from gateway.connectors.outputs.postgresql.rows import DAY_MS, Rows
from gateway.connectors.outputs.postgresql.statements import TYPES
from gateway.values import forms
from gateway.values.model import GOOD
from gateway.values.scalars import value_of
from tests.support.value_forms import as_lines

T = 1_767_225_600_000
TEXTS = st.text(' ,="\\\n\0%4Aü{}values', min_size=1)
READINGS = st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False, allow_infinity=False) | TEXTS


def arrays_of(points):
    return Rows(points, "north").arrays(TYPES).values()


@given(TEXTS, TEXTS, READINGS, TEXTS)
def test_names_survive_and_all_fields_are_known(topic, name, reading, unit):
    value = value_of(name, reading, T, GOOD, unit)
    first, second = points_of(as_lines(topic, [value, value], 1))
    assert first == second
    assert series_of(FIELDS.fullmatch(first)["tags"]) == (topic, value.name, 0, "")
    assert "\0" not in "".join(arrays_of([first, second]))


def test_a_long_or_unreadable_payload_has_a_row_for_each_part():
    points = points_of(forms.unread_lines("t", b"x" * (forms.PART_CHARS + 1), 'no "JSON"', T, 7))
    times, _, _, sources, names, *_, errors, parts = arrays_of(points)
    assert (times, sources, names, parts) == (f"{{{T}000007,{T}000007}}", '{"t","t"}', '{"",""}', "{1,2}")
    assert errors == r'{"no \"JSON\"","no \"JSON\""}'


@pytest.mark.parametrize("metric", ["m", 'a"b', 'a="b'])
@pytest.mark.parametrize("text", ["a", "a=", "a\rb", "a\\", "a\nvalues,topic=t value=1 1\nvalues,", 'a"\nvalues,b="'])
def test_a_text_that_looks_like_points_stays_one(metric, text):
    lines = [as_lines("t", [value_of(metric, reading, T, GOOD, "")], 1) for reading in (1, text, 2)]
    assert points_of(b"".join(lines)) == [line.removeprefix(b"values") for line in lines]


def test_anything_else_is_refused():
    for payload in (b'{"speed": 1}', b"values,topic=t value=1 1\nother,topic=t value=1 1\n"):
        with pytest.raises(ValueError, match="not converted"):
            points_of(payload)
    with pytest.raises(ValueError, match="fields"):
        arrays_of(points_of(b"values,topic=t other=1 1\n"))


@given(TEXTS, st.floats(allow_nan=False, allow_infinity=False))
def test_a_number_gives_the_same_row_alone_and_beside_a_text(name, number):
    values = [value_of(f"{name} value=,quality=192i ", reading, T, GOOD, "") for reading in (number, "text")]
    points = points_of(as_lines("t", values, 1))
    mixed = Rows(points, "north")
    mixed.keep([0])
    assert Rows(points[:1], "north").arrays(TYPES) == mixed.arrays(TYPES)


def test_a_status_code_keeps_its_bits_and_the_last_row_of_a_key_counts():
    readings = [("a", T, 2**31), ("a", T - 1, 2**31 - 1), ("b", T, -1), ("a", T, 0)]
    rows = Rows(
        [f",topic=t,metric={name} quality={code}i {ms}999999\n".encode() for name, ms, code in readings], "north"
    )
    assert rows.arrays(["quality"]) == {"quality": "{-2147483648,2147483647,-1,0}"}
    assert (sorted(rows.last_of_each_key()), rows.times_ms()) == ([1, 2, 3], {T - 1, T})
    assert rows.count_by_day() == {T // DAY_MS - 1: 1, T // DAY_MS: 3}


@pytest.mark.parametrize("name", ["a", "a" * 300], ids=len)
def test_a_tags_id_is_the_stored_hash_of_its_gateway_and_names(name):
    for gateway in ("north", "south"):
        digest = hashlib.sha256("\0".join([gateway, "t", name, "2"]).encode()).digest()
        rows = Rows([f",topic=t,metric={name},part=2 quality=0i 1\n".encode()], gateway)
        assert rows.tag_arrays()["tag_id"] == f"{{{int.from_bytes(digest[:8], signed=True)}}}"
