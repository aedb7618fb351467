"""A data block that was copied from the editor."""

from gateway.manage.tag_import.answers import Answers
from gateway.manage.tag_import.tag_import import import_tags


def imported(lines):
    return import_tags("\n".join(["Name,Data type,Offset,Start value", *lines.split()]), Answers(table="DB5"))


def test_repeated_names_get_as_many_structures_as_tell_them_apart():
    tags = imported("A,Struct,0 v,Int,0 M,Struct,2 v,Int,2 B,Struct,4 w,Int,4 M,Struct,6 v,Int,6 w,Int,8").tags
    assert [tag.name for tag in tags] == ["v 0", "A.M.v", "w 4", "B.v", "B.M.w"]


def test_offsets_that_begin_anew_are_questioned():
    assert "begin anew" in imported("A,Struct,4.0 v,Int,0.0").report()[-1]


def test_column_of_blocks_overrides_the_option():
    tags = import_tags("Name,Table,Address,Type\na,7,2,Int\nb,DB8,4,Int", Answers(table="DB5")).tags
    assert [tag.address for tag in tags] == ["P#DB7.DBX2.0", "P#DB8.DBX4.0"]


def test_expanded_array_gives_each_element_once():
    text = "Name,Data type,Offset,Start value\na,Array[0..1] of Int,0.0\na[0],Int,0.0\na[1],Int,2.0"
    assert [tag.name for tag in import_tags(text, Answers(table="DB5")).tags] == ["a[0]", "a[1]"]


def test_offset_with_a_ninth_bit_is_refused():
    assert "offset 2.8" in " ".join(imported("a,Int,0.0 b,Bool,2.8").report())
