"""The exports of Studio 5000."""

import csv
import gzip
import io

import pytest

from gateway.common.settings.plc.enip_tags import point_of
from gateway.common.settings.plc.tag_table import Tag, TagError
from gateway.manage.tag_import import account, large_file
from gateway.manage.tag_import import l5x as l5x_reader
from gateway.manage.tag_import.answers import Answers
from gateway.manage.tag_import.tag_import import import_tags, list_tags

CSV = """\
remark,"CSV-Import-Export"
remark,"Version = RSLogix 5000 v33.00"
0.3
TYPE,SCOPE,NAME,DESCRIPTION,DATATYPE,SPECIFIER,ATTRIBUTES
TAG,,Local:1:I,"","AB:1756_DI:I:0","","(ExternalAccess := Read/Write)"
TAG,,Level,"Tank; in °C, $Qraw$Q","REAL","","(RADIX := Float, Constant := false, ExternalAccess := Read Only)"
TAG,,Grid,"","DINT[1,2]","","(RADIX := Decimal, ExternalAccess := Read/Write)"
COMMENT,,Grid,"First",,"Grid[0,0]"
TAG,,Hidden,"","DINT","","(RADIX := Decimal, ExternalAccess := None)"
ALIAS,,Start,"","","Local:1:I.Data.10","(RADIX := Decimal, ExternalAccess := Read/Write)"
ALIAS,,Flow,"","","Local:2:I.Ch0Data","(RADIX := Float, ExternalAccess := Read/Write)"
TYPE,SCOPE,NAME,DESCRIPTION,DATATYPE,SPECIFIER,ATTRIBUTES
TAG,Main,Delay,"","TIMER","","(ExternalAccess := Read/Write)"
ALIAS,Main,Cells,"","","Grid","(RADIX := Decimal, ExternalAccess := Read/Write)"
TAG,Valve:AOI,Inner,"","DINT","","(RADIX := Decimal)"
TYPE,SCOPE,ROUTINE,COMMENT,OWNING_ELEMENT,LOCATION
RCOMMENT,Main,Start,"A rung","XIC(Start)",0
"""
CSV_TAGS = {
    "Level": "REAL",
    "Grid[0,0]": "DINT",
    "Grid[0,1]": "DINT",
    "Start": "BOOL",
    "Flow": "",
    **{f"Program:Main.Delay.{name}": "DINT" for name in ("PRE", "ACC")},
    **{f"Program:Main.Delay.{name}": "BOOL" for name in ("EN", "TT", "DN")},
    **{f"Program:Main.Cells[0,{at}]": "DINT" for at in range(2)},
}
TYPES = """<DataTypes>
<DataType Name="Label" Family="StringFamily"><Members>
<Member Name="LEN" DataType="DINT" Dimension="0"/><Member Name="DATA" DataType="SINT" Dimension="20"/>
</Members></DataType>
<DataType Name="Motor"><Members>
<Member Name="ZZZZZZZZZZMotor0" DataType="SINT" Dimension="0" Hidden="true"/>
<Member Name="On" DataType="BIT" Dimension="0" Hidden="false" Target="ZZZZZZZZZZMotor0" BitNumber="0"/>
<Member Name="Secret" DataType="DINT" Dimension="0" ExternalAccess="None"/>
<Member Name="Names" DataType="Label" Dimension="2"/>
</Members></DataType>
<DataType Name="Loop"><Members><Member Name="Again" DataType="Loop"/></Members></DataType>
</DataTypes>
<AddOnInstructionDefinitions><AddOnInstructionDefinition Name="Valve"><Parameters>
<Parameter Name="Open" DataType="BOOL" Usage="Output"/><Parameter Name="Drive" DataType="Motor" Usage="InOut"/>
</Parameters><LocalTags><LocalTag Name="Step" DataType="DINT" ExternalAccess="None"/></LocalTags>
</AddOnInstructionDefinition></AddOnInstructionDefinitions>"""
MOTOR = {"On": "BOOL", "Names[0]": "STRING", "Names[1]": "STRING"}


def l5x(tags, programs=""):
    return (
        '<?xml version="1.0" encoding="UTF-8" standalone="yes"?>\r\n<RSLogix5000Content SchemaRevision="1.0">'
        f"<Controller>{TYPES}<Tags>{tags}</Tags><Programs>{programs}</Programs></Controller></RSLogix5000Content>"
    )


def imported(file, **answers):
    return import_tags(file, Answers(**({"scheme": "enip"} | answers)))


def types_of(result):
    assert not result.error, result.report()
    assert all(tag.name == tag.address for tag in result.tags)
    return {tag.name: tag.type for tag in result.tags}


def as_a_spreadsheet_saves(text, separator):
    saved = io.StringIO()
    csv.writer(saved, delimiter=separator).writerows(
        row + [""] * (7 - len(row)) for row in csv.reader(text.splitlines())
    )
    return saved.getvalue()


@pytest.mark.parametrize(("separator", "encoding"), [(",", "utf-8-sig"), (";", "utf-8"), ("\t", "utf-16")])
def test_the_csv_list_gives_each_value_however_it_was_saved(separator, encoding):
    result = imported(as_a_spreadsheet_saves(CSV, separator).encode(encoding))
    assert types_of(result) == types_of(imported(CSV)) == CSV_TAGS
    assert [remark.place for remark in result.remarks] == ["line 5 (Local:1:I)", "line 9 (Hidden)"]


def test_columns_that_are_added_to_the_csv_list_apply_or_stop_the_import():
    text = "TYPE;SCOPE;NAME;DESCRIPTION;DATATYPE;SPECIFIER;ATTRIBUTES;{};Deadband\nTAG;;Heat;;INT[2];;;{};2\nTGA;;Typo"
    result = imported(text.format("Scale", "0,1"))
    assert [(tag.scale, tag.deadband) for tag in result.tags] == [("0,1", "2")] * 2
    assert "line 3 (Typo)" in result.report()[0]
    assert "column 'Scle'" in imported(text.format("Scle", "0,1")).report()[-1]
    assert "thousands" in imported(text.format("Scale", "1.000")).report()[-1]


def test_a_structure_in_the_csv_list_needs_its_type():
    text = CSV + 'TAG,,Pump,"","Motor","",""\n'
    assert "export the controller as L5X" in imported(text).report()[-1]
    assert types_of(imported(text, skip_unreadable=True)) == CSV_TAGS
    pump = {f"Pump.{name}": kind for name, kind in MOTOR.items()}
    assert types_of(imported(text, udts=l5x("") + "\n" + l5x(""))) == CSV_TAGS | pump


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_an_l5x_file_gives_members_aliases_and_the_tags_of_programs(encoding):
    tags = """<Tag Name="Pumps" DataType="Motor" Dimensions="1"/><Tag Name="Inlet" DataType="Valve"/>
    <Tag Name="Loop1" DataType="PID"><Data Format="Decorated"><Structure DataType="PID">
    <DataValueMember Name="SP" DataType="REAL" Value="0.0"/></Structure></Data></Tag>
    <Tag Name="Send" DataType="MESSAGE"/>"""
    programs = '<Program Name="Main"><Tags><Tag Name="First" TagType="Alias" AliasFor="Pumps[0]"/></Tags></Program>'
    result = imported(l5x(tags, programs).encode(encoding))
    motors = {f"{tag}.{name}": kind for tag in ("Pumps[0]", "Program:Main.First") for name, kind in MOTOR.items()}
    assert types_of(result) == motors | {"Inlet.Open": "BOOL", "Loop1.SP": "REAL"}
    assert result.report() == ["note: tag Send: left out, as the members of MESSAGE are unknown"]


@pytest.mark.parametrize(
    ("file", "cause"),
    [
        (l5x(""), "has no tags"),
        (l5x('<Tag Name="A" DataType="DINT"/>')[:-9], "damaged"),
        (l5x("").replace("\r\n", '<!DOCTYPE a [<!ENTITY b "c">]>'), "damaged"),
        (l5x('<Tag Name="A" DataType="Loop"/>'), "more than 32 levels"),
        (l5x('<Tag Name="A" DataType="DINT" Dimensions="999999 999999"/>'), "more than 20000 tags"),
        (l5x('<Tag Name="A b" DataType="DINT"/>'), "expected a name"),
        (l5x('<Tag Name="A"/><Tag Name="A"/>').replace('"A"/><', '"A" DataType="INT"/><', 1), "two tags have the name"),
    ],
    ids=range(7),
)
def test_an_unusable_file_gets_a_clear_message(file, cause):
    result = imported(file)
    assert result.error and cause in " ".join([result.error, *result.report()])


def test_a_large_array_does_not_crowd_out_other_tags():
    tags = '<Tag Name="Log" DataType="DINT" Dimensions="20000"/><Tag Name="Speed" DataType="REAL"/>'
    assert types_of(imported(l5x(tags), skip_unreadable=True)) == {"Speed": "REAL"}


def test_an_export_needs_its_protocol():
    assert "begins with enip://" in imported(CSV, scheme="modbus").error
    assert types_of(imported(CSV, scheme="")) == CSV_TAGS


@pytest.mark.parametrize("headings", ["name,address,type,deadband", "Signal,Address,Data Type,Deadband"])
def test_an_ordinary_table_may_have_arrays_and_names_that_other_protocols_reserve(headings):
    result = imported(f"{headings}\nZone,Program:Oven.T,REAL[2],0.5\nTimer,T4,DINT,")
    assert [(tag.name, tag.address, tag.deadband) for tag in result.tags] == [
        ("Zone[0]", "Program:Oven.T[0]", "0.5"),
        ("Zone[1]", "Program:Oven.T[1]", "0.5"),
        ("Timer", "T4", ""),
    ]


def test_an_array_of_an_unknown_type_is_not_read_as_its_first_element():
    assert "members of Motor" in imported("name,address,type\nPumps,Pumps,Motor[3]").report()[0]


def test_kepwares_export_keeps_an_index_and_names_a_text():
    lines = ["Tag Name,Address,Data Type,Respect Data Type", "a,Zones[3],Float,1", "b,Recipe.DATA/82,String,1"]
    assert [tag.address for tag in imported("\n".join(lines)).tags] == ["Zones[3]", "Recipe"]
    assert imported("\n".join([*lines, "c,Zones[0]{4},Float Array,1"])).error
    assert "the type BCD cannot be read" in str(imported("\n".join([*lines, "c,Thumbwheel,BCD,1"])).report())


def test_kepwares_unsigned_type_gets_a_note():
    result = imported("Tag Name,Address,Data Type,Respect Data Type\na,Count,Word,1\nb,Level,Short,1")
    assert [tag.name for tag in result.tags] == ["a", "b"]
    assert str(result.report()).count("can be negative") == 1


def test_array_type_of_a_single_tag_is_refused_instead_of_reading_one_element():
    with pytest.raises(TagError, match=r"give a tag for each element, as in Levels\[0\]"):
        point_of(Tag("a", "Levels", type="REAL[10]"))


@pytest.mark.parametrize(
    ("cells", "column"), [("0,1;1.000;", "offset"), ("0,1;;1.000", "deadband"), ("1.000;0,5;", "scale")]
)
def test_thousands_beside_a_decimal_comma_are_questioned_in_each_column(cells, column):
    result = imported(f"name;address;scale;offset;deadband\nRaw;Raw;{cells}\n")
    assert result.error
    assert f"{column} 1.000: write 1000 if these are thousands" in str(result.report())


def test_alias_of_a_modules_data_warns_that_it_may_be_an_array():
    result = imported(CSV + 'ALIAS,,Counts,"","","Local:2:I.Data","(RADIX := Decimal)"\n')
    assert str(result.report()).count("only its first element is read") == 1


@pytest.mark.parametrize("text_type", ["STRING_16", "STRING_32", "STRING_99"])
def test_a_text_type_that_the_export_does_not_declare_is_one_value(text_type):
    tag = f"""<Tag Name="Steam" DataType="Drive"><Data Format="Decorated"><Structure DataType="Drive">
    <StructureMember Name="Label" DataType="{text_type}"><DataValueMember Name="LEN" DataType="DINT"/>
    <DataValueMember Name="DATA" DataType="{text_type}"/></StructureMember>
    <DataValueMember Name="Position" DataType="REAL"/></Structure></Data></Tag>
    <Tag Name="Note" DataType="STRING_16"/>"""
    assert types_of(imported(l5x(tag))) == {"Steam.Label": "STRING", "Steam.Position": "REAL", "Note": "STRING"}


@pytest.fixture
def small_limits(monkeypatch):
    monkeypatch.setattr(large_file, "BYTES_MAX", 3000)
    monkeypatch.setattr(large_file, "STREAM_BYTES_MAX", 30_000)
    monkeypatch.setattr(large_file, "_PART_BYTES", 1001)


def with_logic(rungs):
    logic = "<Rung><Comment><![CDATA[Öl prüfen]]></Comment></Rung>" * rungs
    program = f'<Program Name="Main"><Routines>{logic}</Routines><Tags><Tag Name="B" DataType="INT"/></Tags></Program>'
    return l5x('<Tag Name="A" DataType="REAL"/>', program).encode("utf-8-sig")


@pytest.mark.parametrize("packed", [bytes, gzip.compress])
def test_a_large_l5x_file_is_read_in_parts_up_to_its_limit(small_limits, packed):
    assert types_of(imported(io.BytesIO(packed(with_logic(400))))) == {"A": "REAL", "Program:Main.B": "INT"}
    assert "export single programs" in imported(io.BytesIO(packed(with_logic(600)))).error


def test_a_packed_file_that_is_cut_off_or_understates_its_size_is_refused(small_limits):
    assert "cannot be read" in imported(gzip.compress(with_logic(10))[:-20]).error
    assert "export single programs" in imported(gzip.compress(with_logic(600)) + gzip.compress(b" ")).error


def test_the_declarations_and_levels_of_an_l5x_file_have_limits(monkeypatch):
    assert "more than 200 levels" in imported(l5x("<a>" * 200 + "</a>" * 200)).error
    monkeypatch.setattr(l5x_reader, "DECLARATIONS_MAX", 20)
    tags = "".join(f'<Tag Name="A{at}" DataType="INT"/>' for at in range(20))
    assert "more than 20 tags and members" in imported(l5x(tags)).error


def test_the_limit_of_an_input_applies_to_the_chosen_tags():
    file = l5x('<Tag Name="Pumps" DataType="Motor" Dimensions="7000"/>')
    assert "choose some with --match" in imported(file).report()[0]
    assert list(types_of(imported(file, match=("pumps[699?].on", "[12].Names[1]")))) == [
        "Pumps[12].Names[1]",
        *(f"Pumps[{at}].On" for at in range(6990, 7000)),
    ]
    assert imported(file, match=("*.Off",)).error == "no tag matches '*.Off'"


def test_a_list_may_be_longer_than_an_input(monkeypatch):
    monkeypatch.setattr(account, "TAGS_MAX", 10)
    monkeypatch.setattr(account, "LISTED_MAX", 20)
    file = l5x('<Tag Name="Pumps" DataType="Motor" Dimensions="6"/><Tag Name="Log" DataType="INT" Dimensions="9"/>')
    assert len(list_tags(file, Answers(match=("Pumps",))).tags) == 18
    assert "it gives 18 tags" in imported(file, match=("Pumps",)).error
    assert "a list can have 20 tags" in list_tags(file, Answers(match=("*",))).error


def test_a_pattern_also_chooses_in_an_ordinary_table():
    assert [tag.name for tag in imported("name,address\nOil,A\nWater,B\n", match=("OIL",)).tags] == ["Oil"]


def test_a_pattern_that_matches_nothing_is_named():
    file = l5x('<Tag Name="Speed" DataType="INT"/>')
    assert imported(file, match=("Speed", "Presure*")).report() == ["note: no tag matches 'Presure*'"]


def test_unreadable_tags_that_were_not_chosen_share_one_line():
    hidden = "".join(f'<Tag Name="{name}" DataType="INT" ExternalAccess="None"/>' for name in ("Key", "Pin", "Speed2"))
    chosen, others = imported(l5x(f'<Tag Name="Speed" DataType="INT"/>{hidden}'), match=("Speed*",)).report()
    assert chosen.startswith("note: tag Speed2: left out") and "cannot be read: 2;" in others
