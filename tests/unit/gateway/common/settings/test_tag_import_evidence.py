"""An import asks only where a file has two meanings, and never drops a column that contradicts the tags."""

import pytest

from gateway.cli.inputs.options import TagOptions
from gateway.manage.tag_import.answers import Answers
from gateway.manage.tag_import.tag_import import import_tags

MAP = "Signal,Address,Type"


def load(text, table="holding", skip=False, **keys):
    columns = "name=Signal" if MAP in text else ""  # unknown columns are then only noted
    return import_tags(text, Answers(columns, table, skip_unreadable=skip).with_keys({"first_address": 0, **keys}))


def shown(imported):
    assert not imported.error, imported.report()
    return "; ".join(" ".join(filter(None, tag)) for tag in imported.tags).replace(" holding", "")


@pytest.mark.parametrize(
    ("text", "options", "expected"),
    [
        ("Name,Address,Scale,Unit,Comment\na,1,10,V,x", {}, "a 1 10 V"),
        ("name,address,scale\na,1,1.000", {}, "a 1 1.000"),
        (f"{MAP},Scale\na,1,u16,1.000\nb,2,u16,2.000", {}, "a 1 u16; b 2 u16 2"),
        (f"{MAP},Multiplier,Unit\na,1,u16,10,V", {}, "a 1 u16 10 V"),
        (f"{MAP},Scale,Unit\na,1,float,100,%", {}, "a 1 float 100 %"),
        (f"{MAP},Scale,Step\na,1,u16,0.01,0.1", {}, "a 1 u16 0.01"),
        (f"{MAP},Min Value,Stale,Actor\na,1,u16,5,60,7", {}, "a 1 u16"),
        (f"{MAP},Scale,Stale,Ofset,State\na,1,u16,0.5,60,0,2", {}, "a 1 u16 0.5"),
        (f"{MAP}\na,1,int\nb,2,short", {}, "a 1 int; b 2 int16"),
        (f"{MAP}\na,1,dint\nb,3,short\nc,4,int", {}, "a 1 dint; b 3 int16; c 4 int"),
        (f"{MAP}\na,1,string[4]\nb,3,string[4]\nc,7,u16", {}, "a 1 string:4; b 3 string:4; c 7 u16"),
        (f"{MAP},Length\na,1,string:6,6", {}, "a 1 string:6"),
        (f"{MAP},Signed\na,1,s16,yes\nb,2,u16,no", {}, "a 1 s16; b 2 u16"),
        (f"{MAP},Kind,Write FC,Array,Mask,Bit\na,1,u16,Holding,6/16,1,0xFFFF,16", {}, "a 1 u16"),
        (f"{MAP},Reg type\na,30001,u16,Input", {"table": "", "first_address": None}, "a 30001 u16"),
        (f"{MAP},Device ID\na,1,u16,1", {}, "a 1 u16"),
        (f"{MAP},Device ID\na,1,u16,247", {"unit_id": 5}, "a 1 u16"),
        (f"{MAP},Endian\na,1,u32,little", {"word_order": "low-first"}, "a 1 u32"),
        (f"{MAP}\na,1,u16\nHeating coils\nb,2,u16\nInput regulator\nc,3,u16", {}, "a 1 u16; b 2 u16; c 3 u16"),
        (f"{MAP}\nInput registers\na,1,u16", {}, "a 1 u16"),
        ("Name,Data Type,Logical Address\n#1 pump,Bool,%I0.0", {"table": ""}, "#1 pump %I0.0 Bool"),
    ],
)
def test_a_file_with_one_meaning_needs_no_further_option(text, options, expected):
    assert shown(load(text, **options)) == expected


@pytest.mark.parametrize(
    ("text", "options", "expected"),
    [
        (f"{MAP},Format\na,1,input,s16\nb,2,holding,u16", {}, "a 1 input s16; b 2 u16"),
        (f"{MAP},Data type\na,1,3x,s16", {}, "a 1 input s16"),
        (f"{MAP},Device ID\na,1,u16,2\nb,2,u16,", {"unit_id": 5}, "a 1 u16 2; b 2 u16"),
        (f"{MAP},Endian\na,1,u32,CDAB\nb,3,u32,", {"word_order": "high-first"}, "a 1 u32 CDAB; b 3 u32"),
        (f"Input registers\n{MAP}\na,1,u16\nHolding registers\nb,2,u16", {"table": ""}, "a 1 input u16; b 2 u16"),
        (f"Input registers\n{MAP}\na,1,u16\nHolding registers\nb,2,u16", {"skip": True}, "b 2 u16"),
        (f"{MAP}\na,1,int\nb,3,int\nc,5,float", {"skip": True}, "c 5 float"),
        (f"{MAP},FC\na,1,int,3\nb,2,short,4", {"skip": True}, "b 2 input int16"),
    ],
)
def test_lines_that_differ_from_the_options_are_not_misread(text, options, expected):
    assert shown(load(text, **options)) == expected


@pytest.mark.parametrize(
    ("heading", "cell", "role"),
    [
        ("Area", "3x", "table"),
        ("Access", "input", "table"),
        ("Read FC", "4", "table"),
        ("Mult", "0.1", "scale"),
        ("Sacle", "0.5", "scale"),
        ("Ofset (K)", "-40", "offset"),
        ("Order", "low-first", "word_order"),
        ("Signed", "yes", "type"),
        ("Mask", "0xFF", "bit"),
    ],
)
def test_a_column_that_contradicts_the_tags_is_questioned(heading, cell, role):
    imported = load(f"{MAP},{heading}\na,1,u32,{cell}", skip=True)
    assert not imported.tags
    assert f"--columns '{role}={heading}'" in imported.report()[-1]


def test_collapsed_structures_of_a_copied_block_are_listed():
    imported = load(
        'Name\tData type\tOffset\tStart value\np\tStruct\t0.0\nq\tArray[0..1] of "Pump"\t4.0\nv\tInt\t8.0', "DB5"
    )
    assert shown(imported) == "v P#DB5.DBX8.0 Int"
    assert "line 2 (p), line 3 (q): left out" in imported.report()[-1]


def test_a_block_with_var_is_optimised_unless_it_says_otherwise():
    source = "DATA_BLOCK DB 5\n@\nVAR a : Bool; b : Int; END_VAR\nBEGIN\nEND_DATA_BLOCK"
    standard = source.replace("@", "{ S7_Optimized_Access := 'FALSE' }")
    assert shown(load(standard, "")) == "a P#DB5.DBX0.0 Bool; b P#DB5.DBX2.0 Int"
    assert "an optimised block" in load(source.replace("@", ""), "").report()[-1]


def test_repeated_options_add_up(tmp_path):
    file = tmp_path / "map.csv"
    file.write_text(f"{MAP},K,Colour\na,40001,INT,10,red\nb,40003,N,1,red")
    options = TagOptions(tags=file, columns=["divisor=K", "comment=Colour"], types=["INT=int32", "N=int16"])
    tags = options.all_tags(browse=None, keys={})
    assert [(tag.type, tag.scale) for tag in tags] == [("int32", "0.1"), ("int16", "")]


@pytest.mark.parametrize("causes", [1, 2, 2000])
def test_a_report_on_thousands_of_lines_is_short_and_accounts_for_them(causes):
    imported = load(MAP + "".join(f"\nsignal{n},{n},odd{n % causes}x" for n in range(2000)))
    report = "\n".join(imported.report())
    assert len(imported.remarks) == 2000 and len(report) < 5000
    assert {1: "1995 more (lines 7-2001)", 2: "995 more (lines 12, 14,", 2000: "causes (1975)"}[causes] in report


def test_a_word_order_that_is_being_removed_does_not_replace_the_column():
    assert shown(load(f"{MAP},Endian\na,1,u32,CDAB", word_order=None)) == "a 1 u32 CDAB"


def test_a_factor_for_writing_is_not_taken_for_the_scale():
    def with_role(role):
        text = f"{MAP},Unit,Factor\nflow,40001,s16,°C,1/10\ntarget,40002,s16,°C,*10"
        return import_tags(text, Answers(f"{role}=Factor"))

    assert with_role("scale").error and "both divides and multiplies °C" in with_role("scale").report()[-1]
    assert [tag.scale for tag in with_role("divisor").tags] == ["0.1", "0.1"]
    assert [tag.scale for tag in with_role("formula").tags] == ["0.1", "10"]
