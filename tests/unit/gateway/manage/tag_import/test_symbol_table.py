"""Lists of tags with complete addresses."""

from gateway.common.settings.plc.tag_table import Tag
from gateway.manage.tag_import.answers import Answers
from gateway.manage.tag_import.rows import Row
from gateway.manage.tag_import.symbol_table import sized_type
from gateway.manage.tag_import.tag_import import import_tags


def test_length_and_elements_become_part_of_the_type():
    assert sized_type("String", Row(1, {"length": "256", "elements": "3"})) == "Array[0..2] of String[254]"


def test_default_type_spares_bits_and_a_contradicting_bit_is_not_read():
    text = "Signal,Address,Bit\na,DB 5 DBW 2,\nb,M0.1,1\nc,MW4,3"
    assert import_tags(text, Answers(types="default=Int*0.1", skip_unreadable=True)).tags == [
        Tag("a", "DB5.DBW2", type="Int", scale="0.1"),
        Tag("b", "M0.1"),
    ]


def test_timer_is_refused_with_advice_and_a_text_needs_no_length():
    result = import_tags("Signal,Address,Type\na,M0.0,String\nb,MW300,Int\nc,T 5,Timer", Answers(skip_unreadable=True))
    assert [tag.type for tag in result.tags] == ["String", "Int"]
    assert "copy them to a data block" in " ".join(result.report())
