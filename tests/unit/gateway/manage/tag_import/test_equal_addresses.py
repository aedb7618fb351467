"""Tags with one address, and bits that a spreadsheet has taken for numbers."""

import pytest

from gateway.manage.tag_import.answers import Answers
from gateway.manage.tag_import.tag_import import import_tags

LAYOUTS = {
    "own": ("name;address;type", "{};{};bool"),
    "with comments": ("Name;Address;Type;Comment", "{};{};bool;x"),
    "register map": ("Signal;Modbus Address;Data Type", "{};{};bool"),
    "Kepware": ("Tag Name;Address;Data Type;Respect Data Type", "{};{};Boolean;1"),
}


def imported(layout, endings):
    header, line = LAYOUTS[layout]
    lines = [line.format(f"Alarm {chr(65 + at)}", f"40001{ending}") for at, ending in enumerate(endings.split(" "))]
    return import_tags("\n".join([header, *lines]), Answers(table="first-digit" if layout == "register map" else ""))


@pytest.mark.parametrize("layout", LAYOUTS)
@pytest.mark.parametrize(
    ("endings", "advice"),
    [
        (".1 .2 .9 .1 .11", "write 40001.10 for bit 10"),
        (".8 .9 .1", "write 40001.10 for bit 10"),
        (".12 .1 .3", "write 40001.10 for bit 10"),
        (" .1 .2", "for bit 0, write 40001.0"),
    ],
)
def test_every_layout_stops_at_a_bit_that_has_lost_its_zero(layout, endings, advice):
    result = imported(layout, endings)
    assert result.error and advice in result.report()[-1]


@pytest.mark.parametrize("layout", LAYOUTS)
@pytest.mark.parametrize("endings", [".0 .1 .9 .10 .11", ".3 .2 .1", ".8 .9 .01", ".1"])
def test_sound_bits_raise_no_doubt(layout, endings):
    result = imported(layout, endings)
    assert not result.error and not any("40001" in line for line in result.report())


def test_a_lone_bit_is_doubted_by_its_name():
    result = import_tags('name,address\nAlarm10,"40001,1"', Answers())
    assert result.tags and "may have been 40001,10" in result.report()[0]


@pytest.mark.parametrize(
    ("scheme", "first", "second"),
    [
        ("modbus", "40003", "holding:2"),
        ("modbus", "40003.4", "40003.04"),
        ("s7", "%M1.2", "M1.2"),
        ("opc.tcp", "ns=2;s=A", "ns=2;s=A"),
        ("enip", "Motor.Speed", "motor.speed"),
    ],
)
def test_two_tags_with_one_address_get_a_note(scheme, first, second):
    result = import_tags(f"name,address\na,{first}\nb,{second}", Answers(scheme=scheme))
    assert len(result.tags) == 2
    assert result.report() == [
        f"note: line 3 (b): it has the same address as 'a': check that both are meant to read {second}"
    ]


@pytest.mark.parametrize("address", ["40001", "%MB0", "i=5"])
def test_a_scale_with_thousands_is_questioned_under_the_documented_headings_too(address):
    result = import_tags(f"name;address;scale\na;{address};1.000\nb;{address[:-1]}9;0,1", Answers())
    assert result.error and "write 1000 if these are thousands" in result.report()[-1]
