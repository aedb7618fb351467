"""The spellings of numbers, units and qualities."""

import pytest

from gateway.common.base.value_options import DEFAULTS, Options
from gateway.values import scalars
from gateway.values.model import BAD, GOOD, UNCERTAIN, UnreadableError
from gateway.values.scalars import NO_QUALITY


@pytest.mark.parametrize(
    ("given", "value", "datatype"),
    [
        (2**53, 2**53, "Double"),
        (2**53 + 1, 2**53 + 1, "Int64"),
        (-(2**63), -(2**63), "Int64"),
        (2**63, 2**63, "UInt64"),
        (2**64 - 1, 2**64 - 1, "UInt64"),
        (2**64, str(2**64), "String"),
        (-(2**63) - 1, str(-(2**63) - 1), "String"),
        ("A 1 \0\0", "A 1 ", "String"),
        (False, False, "Boolean"),
        (None, None, "Unknown"),
    ],
)
def test_a_value_keeps_all_digits_that_a_datatype_can_hold(given, value, datatype):
    made = scalars.value_of("a", given, 0, GOOD, "")
    assert (made.value, made.datatype, made.quality) == (value, datatype, BAD if given is None else GOOD)


@pytest.mark.parametrize("text", ["NaN", "-inf", "1.#QNAN0", "ovf", "1e999"])
def test_a_number_that_is_not_finite_is_a_bad_null(text):
    made = scalars.value_of("a", scalars.number_in(text, DEFAULTS), 0, GOOD, "")
    assert (made.value, made.datatype, made.quality) == (None, "Double", BAD)


@pytest.mark.parametrize(
    ("text", "number"),
    [
        ("+7\r\n\0", 7),
        ("9007199254740993", 2**53 + 1),
        ("-.5", -0.5),
        ("5.", 5),
        ("1E-3", 0.001),
        ("1_000", "1_000"),
        (" on ", " on "),
    ],
)
def test_a_text_is_its_number_or_stays_unchanged(text, number):
    assert scalars.number_in(text, DEFAULTS) == number


@pytest.mark.parametrize(("text", "number"), [("-21,5", -21.5), ("1.234.567,5", 1_234_567.5), ("1,5e3", 1500)])
def test_a_comma_is_a_decimal_point_only_if_declared(text, number):
    assert scalars.number_in(text, Options(decimal_comma=True)) == number
    with pytest.raises(UnreadableError, match="--decimal-comma"):
        scalars.number_in(text, DEFAULTS)


@pytest.mark.parametrize(
    ("name", "given", "unit", "expected"),
    [
        ("t", "21.5 °C", "", (21.5, "°C", GOOD)),
        ("t", "21.5C", "degC", (21.5, "degC", GOOD)),
        ("t", "0", "", (0, "", GOOD)),
        ("t", "0120", "", ("0120", "", GOOD)),
        ("t", "3 left", "", ("3 left", "", GOOD)),
        ("t", "1,5", "", ("1,5", "", GOOD)),
        ("serial", "120", "", ("120", "", GOOD)),
        ("t", " N/A", "", (" N/A", "", BAD)),
        ("t", "1e999", "", (None, "", BAD)),
        ("t", -999.0, "", (None, "", BAD)),
        ("t", "-999 °C", "", (None, "°C", BAD)),
        ("t", "open ", "", (None, "", BAD)),
        ("t", True, "", (True, "", GOOD)),
    ],
)
def test_quoted_numbers_are_read_but_codes_stay_texts_and_markers_are_bad(name, given, unit, expected):
    value = scalars.value_of(name, given, 0, GOOD, unit)
    scalars.apply_options(value, Options(quoted_numbers=True, no_value="1, -999, OPEN"))
    assert (value.value, value.unit, value.quality) == expected


@pytest.mark.parametrize(
    ("key", "quality", "spellings"),
    [
        (
            "quality",
            GOOD,
            [1, 3, 100, 192, 255, 192.0, "192", "0xC0", "0x00000000", True, " Good_Clamped", "valid", ()],
        ),
        ("quality", GOOD, ['{"value": 0}', (("Symbol", "Good"),)]),
        ("quality", UNCERTAIN, [64, 127, 2**30, 2**31 - 1, "0x40000000", "Stale", "UncertainLastUsableValue"]),
        (
            "quality",
            BAD,
            [0, 2, 63, 128, 191, 256, -1, 2**31, False, "invalid", "NOK", "not connected", (("code", 2**31),)],
        ),
        ("quality", NO_QUALITY, [None, [], "premium", 0.5, (("grade", 1),)]),
        ("statuscode", GOOD, [0, 200, 399, 600, 2**30 - 1]),
        ("statuscode", BAD, [400, 599, -(2**31)]),
        ("status", GOOD, [192]),
        ("status", NO_QUALITY, [0, 1, 64]),
        ("status", BAD, [2**31]),
        ("qc", GOOD, [2, 3, 192]),
        ("qc", UNCERTAIN, [1]),
        ("qc", BAD, [0, 4]),
    ],
)
def test_usual_qualities(key, quality, spellings):
    assert [given for given in spellings if scalars.quality_of(key, given, DEFAULTS) != quality] == []


@pytest.mark.parametrize(
    ("good", "given", "quality"),
    [
        ("0", 0, GOOD),
        ("0", 192, BAD),
        ("0", 64, BAD),
        ("0", None, NO_QUALITY),
        ("0, 2", 2, GOOD),
        ("0,2", 64, UNCERTAIN),
        ("0,2", 192, BAD),
        ("Good, non-specific", "GOOD, non-specific", GOOD),
        ("Good, non-specific", "good", BAD),
    ],
)
def test_only_the_declared_qualities_are_good(good, given, quality):
    assert scalars.quality_of("quality", given, Options(good_quality=good)) == quality


@pytest.mark.parametrize(
    ("flags", "quality"),
    [
        ([1, 0, 1, 0], GOOD),
        ([0, 1, 0, 1], BAD),
        ([0, 0, 0, 1], UNCERTAIN),
        ([0, 1], GOOD),
        ((("fault", False), ("out_of_service", True)), UNCERTAIN),
    ],
)
def test_bacnet_status_flags(flags, quality):
    assert scalars.quality_of_status_flags(flags) == quality


def test_an_error_field_reports_an_error_by_a_code_or_a_text():
    fields = [0, False, None, 0.5, "", "No Error", "OK", -1, True, "timeout"]
    assert list(filter(scalars.is_error, fields)) == [-1, True, "timeout"]


def test_known_quality_codes_end_where_those_of_opc_do():
    codes = (32, 36, 60, 64, 65, 88, 92, 191, 192, 255, 256)
    assert [code for code in codes if scalars.is_known_code("quality", code)] == [32, 64, 88, 192, 255]
    assert scalars.is_known_code("qc", 2) and scalars.is_known_code("statuscode", 404)
