"""The addresses and tables of register maps."""

import pytest

from gateway.common.settings.plc.tag_table import Tag, TagError
from gateway.manage.tag_import.answers import FIRST_DIGIT
from gateway.manage.tag_import.register_addresses import completed, range_of, table_in, table_of


@pytest.mark.parametrize(
    ("cell", "end", "is_hex", "expected"),
    [
        ("40011-12", "", False, ("40011", 2)),
        ("holding:9", "12", False, ("holding:9", 4)),
        ("09-10", "", True, ("0x09", 8)),
        ("09-10H", "", False, ("0x09", 8)),
        ("5 to 5", "", False, ("5", 1)),
    ],
)
def test_range_includes_both_ends(cell, end, is_hex, expected):
    assert range_of(cell, end, is_hex) == expected


def test_function_codes_are_not_confused_with_first_digits():
    assert (
        list(map(table_of, ["FC1", "FC2", "06/03", "0x04"]))
        == list(map(table_of, ["0x", "1x", "4x", "3x"]))
        == ["coil", "discrete", "holding", "input"]
    )
    assert table_in("Holding registers and input registers") == ""


def test_own_table_and_word_order_of_a_tag_take_precedence():
    assert completed(Tag("a", "1", "IR", "floatsw", "badc"), "holding") == Tag("a", "1", "input", "float32", "badc")
    with pytest.raises(TagError, match="does not stand for its table"):
        completed(Tag("a", "40001", "IR"), FIRST_DIGIT)


def test_table_in_an_address_or_its_first_digit_needs_no_column():
    assert completed(Tag("a", "input:1", type="floatsw"), "holding") == Tag("a", "input:1", "", "float32", "low-first")
    assert completed(Tag("a", "30001", "IR"), FIRST_DIGIT) == Tag("a", "30001")


def test_name_of_a_table_outranks_a_number_beside_it():
    assert [table_of(cell) for cell in ("Holding registers 4x", "Input (3x)")] == ["holding", "input"]


@pytest.mark.parametrize("cell", ["1.0-7", "1-2.5"])
def test_range_of_bits_is_no_range_of_registers(cell):
    with pytest.raises(TagError, match="whole registers"):
        range_of(cell, "", False)
