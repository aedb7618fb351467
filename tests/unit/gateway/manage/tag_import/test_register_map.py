"""The lines of a register map that give tags."""

import pytest

from gateway.manage.tag_import.answers import Answers
from gateway.manage.tag_import.tag_import import import_tags


@pytest.mark.parametrize(
    ("heading", "lines", "expected"),
    [
        ("Size", "a,1,u16,16 b,2,str,64", ["a 1 u16", "b 2 string:8"]),
        ("Size", "a,1-3,str,5bytes b,7-8,str,3", ["a 1 string:5"]),
        ("Bit", "a,1,,3 b,2,u16,0-15", ["a 1.3 bool", "b 2 u16"]),
        ("Note", "a,0x0f,f32[2]", ["a[0] 0x000f f32", "a[1] 0x0011 f32"]),
        ("no_value", "a,1,sunssf b,2,acc16 c,3,u16,7", ["a 1 int16 0x8000", "b 2 uint16", "c 3 u16 7"]),
        ("Note", "a,1,string:20 b,3,u32 c,7,u32 d,11,u32", ["d 11 u32"]),
        ("Note", "a,1,u32 b,3,u32 c,4,u32", ["a 1 u32"]),
        ("Slave", "a,1,u32,1 b,2,u32,2", ["a 1 u32 1", "b 2 u32 2"]),
        ("scale_register", "a,1,u16,b b,2,u32 c,3,u32 d,9,u16", ["d 9 u16"]),
        ("Note", "a,1,u16,0,1 b,2,pad #c,3,u16 d,4,u16", ["d 4 u16"]),
        ("Note", "Address,Signal,Type 1,2,u16 SIGNAL,ADDRESS,TYPE a,3,u16", ["a 3 u16"]),
    ],
)
def test_exactly_the_unambiguous_lines_are_kept(heading, lines, expected):
    text = "\n".join([f"Signal,Address,Type,{heading}", *lines.split()])
    imported = import_tags(text, Answers(table="holding", first_address=0, skip_unreadable=True))
    assert [" ".join(filter(None, tag._replace(table=""))) for tag in imported.tags] == expected


@pytest.mark.parametrize(("first_address", "count"), [(None, 2), (0, 2), (1, 0)])
def test_address_0_shows_that_a_map_counts_from_0(first_address, count):
    assert (
        len(
            import_tags(
                "Signal,Address,Type\na,0,u16\nb,1,u16",
                Answers(table="input", first_address=first_address, skip_unreadable=True),
            ).tags
        )
        == count
    )


@pytest.mark.parametrize(
    ("heading", "lines", "expected"),
    [
        ("Size", "a,1,u16,1 b,2,u16,some", [("a", "1")]),
        ("Size", "a,1,,1 b,2,,2", [("a", "1")]),
        ("Size", "a,1,short,1 b,2,int,1", [("a", "1"), ("b", "2")]),
    ],
)
def test_further_column_settles_what_a_line_means(heading, lines, expected):
    text = "\n".join([f"Signal,Address,Type,{heading}", *lines.split()])
    result = import_tags(text, Answers(table="holding", first_address=0, skip_unreadable=True))
    assert [(tag.name, tag.address) for tag in result.tags] == expected, result.report()


def test_coil_needs_no_type():
    result = import_tags("Signal,Address,Type\na,0,", Answers(table="coil"))
    assert [tag.type for tag in result.tags] == ["bool"]


def test_negative_scale_is_refused_only_if_it_may_be_an_exponent():
    answers = Answers(table="holding", columns="scale=Scale", skip_unreadable=True)
    result = import_tags("Signal,Address,Type,Scale\na,0,u16,-0.5\nb,1,u16,-2", answers)
    assert [(tag.name, tag.scale) for tag in result.tags] == [("a", "-0.5")]


def test_declared_column_of_elements_makes_arrays():
    answers = Answers(table="holding", columns="elements=Elements")
    result = import_tags("Signal,Address,Type,Elements\na,0,u32,2\nb,4,u16,1", answers)
    assert [(tag.name, tag.address) for tag in result.tags] == [("a[0]", "0"), ("a[1]", "2"), ("b", "4")]
