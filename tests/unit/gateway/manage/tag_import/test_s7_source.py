"""Each data block of a source needs its own number."""

import pytest

from gateway.manage.tag_import.answers import Answers
from gateway.manage.tag_import.tag_import import import_tags


@pytest.mark.parametrize("table", ["DB5", "A=DB5", "A=DB5,B=DB5", "A=DB5,B=DB6,C=DB7"])
def test_blocks_without_distinct_numbers_are_refused(table):
    text = "".join(f"DATA_BLOCK {name} STRUCT v : Int; END_STRUCT; BEGIN END_DATA_BLOCK\n" for name in "AB")
    assert not import_tags(text, Answers(table="a=DB5,b=DB6")).error
    assert import_tags(text, Answers(table=table)).error


def block(members, name="DB5"):
    return f"DATA_BLOCK {name} STRUCT {members} END_STRUCT; BEGIN END_DATA_BLOCK\n"


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        (block("a : Int b : Int;"), "expected ;"),
        (block("a Int;"), "expected :"),
        (block("a : ;"), "expected a name"),
        (block("a : Int;") + "rest", "line 2: expected DATA_BLOCK or TYPE"),
        (block("a : Int;") * 2, "the same name"),
        (block("a : Int;", "Oven"), "--table DB5"),
        (block("a : Int; END_STRUCT; b : Int;"), "expected BEGIN or"),
        ("DATA_BLOCK DB4 STRUCT a : Int; END_STRUCT; BEGIN", "the end of the file"),
        ("DATA_BLOCK DB4 STRUCT a : Int; END_STRUCT; BEGIN\n" + block("b : Int;"), "expected END_DATA_BLOCK"),
        ("DATA_BLOCK DB4 {S7_Optimized_Access := 'FALSE'} VAR a : Bool; END_VAR VAR", "expected BEGIN"),
        ('DATA_BLOCK DB4 "Motor" BEGIN END_DATA_BLOCK', "lacks its members"),
        ("TYPE T STRUCT a : Int; END_STRUCT;\nEND_TYPE", "no data block"),
    ],
)
def test_source_whose_offsets_are_uncertain_gives_no_tags(text, cause):
    result = import_tags(text, Answers())
    assert not result.tags
    assert cause in " ".join([result.error, *result.report()])


def test_repeated_and_explained_types_take_their_room_and_code_is_left_out():
    text = "TYPE T STRUCT v : Int; END_STRUCT END_TYPE\nFUNCTION F : Void BEGIN END_FUNCTION\n"
    result = import_tags(text + block("a : T; b : T; c : Handle; db : Int;"), Answers(types="Handle=DInt"))
    plain = import_tags(block('"a.v" : Int; "b.v" : Int; c : DInt; db : Int;'), Answers())
    assert len(result.tags) == 4 and result.tags == plain.tags
    assert "as program code" in " ".join(result.report())
