"""The export of a Kepware device."""

import pytest

from gateway.common.settings.plc.tag_table import write_table
from gateway.connectors.inputs.conditioning import Scaler
from gateway.connectors.inputs.model import Sample
from gateway.manage.tag_import.answers import Answers
from gateway.manage.tag_import.tag_import import import_tags
from gateway.values.model import GOOD
from tests.unit.gateway.connectors.inputs.running import row_of


def imported(line):
    header = "Tag Name,Address,Data Type,Respect Data Type,Scaling,Raw Low,Raw High,Scaled Low,Scaled High,Negate Value"
    return import_tags(f"{header},Clamp Low,Clamp High\n{line}", Answers())


@pytest.mark.parametrize(("negate", "scale", "offset"), [(0, "5", "-10"), (1, "-5", "10")])
def test_linear_scaling_maps_a_raw_range_that_does_not_begin_at_zero(negate, scale, offset):
    (tag,) = imported(f"a,40001,Short,1,Linear,4,20,10,90,{negate}").tags
    assert (tag.scale, tag.offset) == (scale, offset)


@pytest.mark.parametrize(
    ("scaled_range", "negate", "clamps", "values"),
    [
        ("10,90", 0, "0,0", [-10, 50, 110]),
        ("10,90", 0, "1,0", [10, 50, 110]),
        ("10,90", 0, "0,1", [-10, 50, 90]),
        ("10,90", 0, "1,1", [10, 50, 90]),
        ("10,90", 1, "1,0", [-10, -50, -110]),
        ("90,10", 0, "1,1", [90, 50, 10]),
    ],
)
@pytest.mark.parametrize(("plc", "address"), [("modbus://plc", "40001"), ("s7://plc", "DB1.W0")])
def test_clamped_values_stay_in_the_scaled_range(plc, address, scaled_range, negate, clamps, values):
    tags = imported(f"a,{address},Short,1,Linear,4,20,{scaled_range},{negate},{clamps}").tags
    scaled = Scaler(row_of("plc", plc, write_table(tags))).scaled(
        [Sample("a", raw, 1, GOOD, "") for raw in (0, 12, 24)]
    )
    assert [sample.value for sample in scaled] == values


def test_default_type_of_a_register_is_a_word():
    tags = imported("a,40001,Default\nb,40002.3,Default\nc,00001,Default").tags
    assert [tag.type for tag in tags] == ["uint16", "", ""]


def test_texts_keep_their_length_and_byte_order():
    lines = ["a,40001.6H,String", "a,40001.8L,String", "a,DB1.STRING0.12,String"]
    assert [(tag.type, tag.word_order) for line in lines for tag in imported(line).tags] == [
        ("string:6", "high-first"),
        ("string:8", "badc"),
        ("String[12]", ""),
    ]


def test_array_has_its_rows_times_its_columns():
    assert [tag.address for tag in imported("a,40001[2][3],Word Array").tags] == [f"4000{n}" for n in range(1, 7)]


@pytest.mark.parametrize(
    ("line", "cause"),
    [
        ("40001[2],Float Array", "word order"),
        ("40001,Word,1,Square Root,0,1,0,1", "only a linear"),
        ("40001,Word,1,Linear,4,4,0,1", "equals Raw High"),
        ("40001[2],Boolean Array", "must be in coils"),
    ],
)
def test_line_that_could_give_wrong_values_stops_the_import(line, cause):
    result = imported(f"a,{line}")
    assert not result.tags
    assert cause in result.report()[-1]


@pytest.mark.parametrize(
    ("line", "cause"),
    [
        ("a,40001[2],Default", "type of the array"),
        ("a,,Word", "address is missing"),
        (",40001,Word", "address is missing"),
        ("a,T5,Long", "timers and counters"),
        ("a,40001,Date", "type Date cannot"),
    ],
)
def test_unreadable_line_is_explained(line, cause):
    result = imported(line)
    assert not result.tags
    assert cause in " ".join(result.report())


def test_comment_is_no_tag_and_omitted_parts_have_their_defaults():
    tags = imported(";a,DB1.W0,Word\nb,DB1.STRING4,String\nc,DB1.W2,Word,1,Linear,0,10,0,5").tags
    assert [(tag.name, tag.type, tag.scale, tag.offset) for tag in tags] == [
        ("b", "String[254]", "", ""),
        ("c", "Word", "0.5", ""),
    ]
