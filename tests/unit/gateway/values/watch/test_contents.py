"""A value that does not fit what its series has held is no good reading."""

import pytest

from gateway.common.base.value_options import Options
from gateway.manage.value_review.texts import review_delimited
from gateway.values.reader import read
from gateway.values.watch.contents import ACCEPTED_MS
from tests.support.hinted_rows import START, Plant


def qualities(plant, name):
    return [row.quality for row in plant.rows if row.name == name]


@pytest.mark.parametrize(
    ("key", "good", "failure"),
    [
        ("quality", 192, 0),
        ("Quality", "192", "24"),
        ("opc_quality", 216, 8),
        ("q", 192, 0),
        ("temp_quality", 192, 0),
        ("temp_quality", "Good", "Bad"),
        ("temp_status", 0, 0x80310000),
        ("temp_valid", True, False),
        ("status", "Good", "BadCommunicationError"),
        ("status", "ok", "sensor_error"),
    ],
)
def test_failure_code_rates_the_reading_beside_it_also_with_a_plan_and_after_a_restart(key, good, failure):
    plant = Plant()
    for n in range(120):
        if n == 80:
            plant.restart()
        plant.send({"temp": n + 0.5, key: good if n < 40 else failure})
    assert qualities(plant, "temp") == [192] * 40 + [0] * 80
    assert qualities(plant, key) == [192] * 120


@pytest.mark.parametrize("codes", [[0, 24, 0], [192, 97, 24], [100, 192, 0]])
def test_numbers_that_are_not_shown_to_be_opc_codes_rate_nothing(codes):
    plant = Plant()
    for code in codes:
        plant.send({"temp": 1, "quality": code})
    assert plant.marked() == []


@pytest.mark.parametrize("shape", [lambda given: {"temp": given}, lambda given: {"value": given}, str])
@pytest.mark.parametrize("word", ["OVER", "E101", "Err 5", "offline", "#N/A"])
def test_word_in_a_series_of_numbers_is_kept_as_text_and_is_not_good(shape, word):
    plant = Plant()
    for n in range(80):
        if n == 60:
            plant.restart()
        (row,) = plant.send(shape(n + 0.5 if n < 30 else word))
        assert (row.quality == 192, row.text) == ((True, None) if n < 30 else (False, word))
    assert plant.send(shape(1.5))[0].quality == 192


def test_word_is_not_good_if_its_plan_is_older_than_the_first_number():
    plant = Plant()
    for reading in ["OFF"] * 40 + [21.5, "OFF"]:
        (row,) = plant.send({"temp": reading})
    assert row.quality == 64


def test_series_that_has_had_no_number_for_a_week_is_one_of_texts():
    plant = Plant()
    for mode, after_s in [(1, 1), ("auto", 1), (2, 1), ("auto", ACCEPTED_MS / 1000), ("hand", ACCEPTED_MS / 999)]:
        plant.send({"mode": mode}, after_s)
    assert qualities(plant, "mode") == [192, 64, 192, 64, 192]


@pytest.mark.parametrize(
    ("earlier", "payload", "is_retained", "ended"),
    [
        ({"value": 812}, "", True, ["data"]),
        ("RUN", "", True, ["data"]),
        ({"temp": 1, "state": "on"}, "", True, ["temp"]),
        ({"a": 1, "b": 2}, "", False, ["a", "b"]),
        ({"a": 1, "b": 2}, "", True, []),
        ({"a": 1, "b": 2}, "offline", True, ["a", "b"]),
        ({"a": 1, "b": 2}, "hello", False, []),
    ],
)
def test_empty_payload_or_a_failure_in_place_of_the_numbers_ends_them(earlier, payload, is_retained, ended):
    plant = Plant()
    plant.send(earlier)
    plant.restart()
    rows = plant.send(payload, is_retained=is_retained)
    assert [row.name for row in rows if (row.value, row.text, row.quality) == (None, None, 0)] == ended


@pytest.mark.parametrize("shape", [lambda code: {"word": code}, str])
def test_digits_in_a_series_of_hexadecimal_codes_are_no_number(shape):
    plant = Plant()
    rows = [plant.send(shape(code))[0] for code in ("11F8", "1204", "12E4")]
    assert [row[2:] for row in rows] == [(None, code, 192) for code in ("11F8", "1204", "12E4")]


@pytest.mark.parametrize("quote", [float, str])
@pytest.mark.parametrize(
    ("name", "number", "quality"),
    [("flow", -9999, 64), ("flow", 32767, 64), ("temp", -127, 64), ("flow", -127, 192), ("serial", 65535, 192)],
)
def test_marker_is_uncertain_also_with_a_plan(quote, name, number, quality):
    plant = Plant()
    for n in range(40):
        plant.send({name: quote(n)})
    assert plant.had_plan or name == "serial"
    assert plant.send({name: quote(number)})[0].quality == quality


def test_subnormal_number_is_uncertain_also_with_a_plan():
    plant = Plant()
    for n in range(40):
        plant.send({"flow": n + 0.5})
    assert [plant.send({"flow": number})[0].quality for number in (2.4e-41, 1e-9, 3.4028235e38)] == [64, 192, 64]


@pytest.mark.parametrize(
    ("fields", "quality"),
    [
        ({"error": 3, "setpoint": 23}, 192),
        ({"err": "-1", "SP": 19}, 192),
        ({"error": "open", "sp": 1}, 0),
        ({"error": 3}, 0),
    ],
)
def test_number_in_error_beside_a_setpoint_is_no_failure(fields, quality):
    row = Plant().send({"value": 20, "name": "loop1"} | fields)[0]
    assert (row.name, row.value, row.quality) == ("loop1", 20, quality)


@pytest.mark.parametrize(
    ("payload", "quality"),
    [
        ({"temp": 0, "meta": {"quality": "Bad"}}, 0),
        ({"data": {"temp": 0}, "header": {"quality": "Uncertain"}}, 64),
        ({"temp": 0, "meta": {"quality": "Good"}}, 192),
        ('m temp=0,quality="Bad"', 0),
        ('m temp=0,Quality="BadNotConnected (0x808A0000)"', 0),
        ('m temp=0,quality="Good"', 192),
        ({"temp": 0, "error": "sensor timeout"}, 0),
        ({"temp": 0, "error": "thread error"}, 192),
        ({"temp": 0, "status": "Bad"}, 0),
        ({"temp": 0, "status": "wire break"}, 0),
        ({"temp": 0, "status": "stale"}, 64),
        ({"temp": 0, "status": "fault"}, 192),
    ],
)
def test_words_about_the_measurement_rate_the_readings(payload, quality):
    rows = Plant().send(payload)
    assert [row.quality for row in rows if row.name.endswith("temp")] == [quality]
    assert len(rows) == 2 and rows[1].text


@pytest.mark.parametrize(
    ("word", "is_will"), [("lost", False), ("dead", False), ("Connection lost", False), ("bye", True)]
)
def test_farewell_ends_the_numbers(word, is_will):
    plant = Plant()
    plant.send({"a": 1, "b": 2})
    rows = plant.send(word, is_will=is_will)
    assert [(row.name, row.quality) for row in rows if row.text is None] == [("a", 0), ("b", 0)]


@pytest.mark.parametrize(
    ("name", "numbers", "marked"),
    [
        ("n", [32766, 32767, 32768], []),
        ("parts", [65534, *[65535] * 40, 0], []),
        ("energy_wh", [65320, 65535, 65760], []),
        ("status_word", [0, 65535, 32767], []),
        ("energy_wh", [120, 65535, 65535, 121], [65535, 65535]),
        ("ai1", [32700, 32767, 32767], [32767, 32767]),
    ],
)
def test_counter_or_set_of_bits_passes_a_marker(name, numbers, marked):
    plant = Plant()
    for number in [numbers[0]] * 40 + numbers:
        plant.send({name: number})
    assert [row.value for row in plant.marked()] == marked


def test_any_error_in_the_chosen_quality_field_is_bad_and_is_not_offered_as_good():
    result = read("t", b'{"temp":0,"error":"sensor timeout"}', START, True, Options(quality_field="error"))
    assert [(value.name, value.quality) for value in result.values] == [("temp", 0)] and not result.doubts


@pytest.mark.parametrize(("text", "is_split"), [("1,234.5", False), ("12,345,678", False), ("1,23.5,7", True)])
def test_number_with_thousands_gets_no_advice_to_split_it(text, is_split):
    result = read("t", b'{"p":"%b"}' % text.encode(), START)
    review_delimited(result.values[0], START, True, Options(), result)
    assert ("packed_text" in result.doubts) == is_split
