"""An import lists all that it leaves out, and skipping never changes the meaning of the other lines."""

import cProfile

import pytest

from gateway.manage.tag_import.answers import Answers
from gateway.manage.tag_import.tag_import import import_tags

KEPWARE = "Tag Name,Address,Data Type,Respect Data Type\n"
BLOCK = "Name\tData type\tOffset\tStart value\n"
MAP = "Signal,Address,Type"
HOLDING = {"table": "holding", "first_address": 0}
MOTOR = 'TYPE "Motor"\nVERSION : 0.1\nSTRUCT\nOn : Bool;\nSpeed : Real;\nMode : Byte;\nEND_STRUCT;\nEND_TYPE\n'


def source(members, name="Line", optimised="FALSE"):
    header = f"DATA_BLOCK \"{name}\"\n{{ S7_Optimized_Access := '{optimised}' }}\nNON_RETAIN\n"
    return f"{header}STRUCT\n{members}\nEND_STRUCT;\nBEGIN\nx := 'END_DATA_BLOCK';\nEND_DATA_BLOCK\n"


def tags(text, **answers):
    imported = import_tags(text, Answers(**answers))
    assert not imported.error, imported.report()
    return (
        "; ".join(" ".join(filter(None, tag)) for tag in imported.tags).replace(" holding", "").replace("P#DB5.DBX", "")
    )


def test_one_run_lists_every_line_and_column_and_skipping_imports_the_rest():
    text = f"Meter\n{MAP},Colour\nGrid\na,1,u16,red\nb,2,odd\nReserved,3,u16\nc,4-5,INT\n,6,u16\nd,70000,u16\ne,8,u16\n"
    refused = import_tags(text, Answers(**HOLDING))
    assert not refused.tags
    assert "--skip-unreadable" in refused.error
    assert [remark.line for remark in refused.remarks if remark.kind == "note"] == [1, 3, 6]
    assert [remark.line for remark in refused.remarks if remark.kind == "unreadable"] == [0, 5, 7, 8, 9]
    skipped = import_tags(text, Answers(skip_unreadable=True, **HOLDING))
    assert [tag.name for tag in skipped.tags] == ["a", "e"]
    assert skipped.remarks == refused.remarks


@pytest.mark.parametrize(
    ("text", "answers", "expected"),
    [
        (f"{MAP},Slave address,Byte order\na,1,u32,2,CDAB", {}, "a 1 u32 CDAB 2"),
        (f"{MAP},Slave\na,1,u16,1\na,1,u16,2", {}, "a 1 unit 1 1 u16 1; a 1 unit 2 1 u16 2"),
        (f"{MAP}\na,70-71,INT", {"types": "INT=int32/cdab*0.1"}, "a 70 int32 cdab 0.1"),
        (f"{MAP}\na,1,string[6]\nb,7,u16", {"types": "string=registers"}, "a 1 string:12; b 7 u16"),
        (f"{MAP}\na,1,string[6]\nb,4,u16", {}, "a 1 string:6; b 4 u16"),
        (f"{MAP}\na,1~6,string[6]\nb,0AH-0BH,ASCII", {}, "a 1 string:12; b 0x0A string:4"),
        (
            f"{MAP}\na,0010,floatsw\nb,001A,32-bit signed",
            {"columns": "hex_address=Address"},
            "a 0x0010 float32 low-first; b 0x001a int32",
        ),
        (f"{MAP},Scale\na,1,u16,1/10\nb,2,u16,x0.5", {}, "a 1 u16 0.1; b 2 u16 0.5"),
        (f"{MAP},Bit\na,1,bool,0\nb,1,bool,3\nc,2,u16,0", {}, "a 1.0 bool; b 1.3 bool; c 2 u16"),
        (f"{MAP}\na,8,float[2]", {}, "a[0] 8 float; a[1] 10 float"),
        ("0;a\n2;b", {"columns": "address=#1,name=#2", "types": "default=f32"}, "a 0 f32; b 2 f32"),
    ],
)
def test_register_maps(text, answers, expected):
    assert tags(text, **HOLDING, **answers) == expected


@pytest.mark.parametrize(
    ("text", "question"),
    [
        (f"{MAP}\na,0010,u16\nb,001A,u16", "hex_address=Address"),
        ("name,address\na,0010\nb,001A", "hex_address=address"),
        (f"{MAP},Scale\na,1,u16,-1\nb,2,u16,2", "exponent=Scale"),
        (f'{MAP},Scale\na,1,u16,"0,1"\nb,2,u16,1.000', "thousands"),
        (f"{MAP},Scale,Unit\na,1,u16,10,V", "divisor=Scale"),
        (f"{MAP},Swapped\na,1,u32,yes", "word_order=Swapped"),
        (f"{MAP},Kind\na,1,u16,Input register", "table=Kind"),
        (f"{MAP},Size\na,1,u16,2\nb,2,string,8", "bytes=Size"),
        (f"{MAP},Bit\na,1,bool,1\nb,1,bool,16", "from 1 to 16"),
        (f"{MAP}\na,1,string[6]\nb,7,u16", "string=registers"),
    ],
)
def test_a_question_cannot_be_skipped(text, question):
    imported = import_tags(text, Answers(skip_unreadable=True, **HOLDING))
    assert not imported.tags
    assert any(question in remark.cause for remark in imported.remarks if remark.kind == "question")


@pytest.mark.parametrize(
    "lines",
    [
        "b,2,float\nc,3,float",
        "b,2,int",
        "b,2,bool\nc,2,bool",
        "b,3-2,u32",
        "Input registers\nb,2,u16",
        "Address,Signal,Type\n5,6,u16",
        'b,2,u16,"open\nc,3,u16,',
    ],
)
def test_doubtful_lines_are_never_read(lines):
    text = f"{MAP},Comment\na,1,short\n{lines}"
    assert import_tags(text, Answers(**HOLDING)).error
    assert tags(text, skip_unreadable=True, **HOLDING) == "a 1 int16"


@pytest.mark.parametrize(
    ("members", "expected"),
    [
        (
            "a : Bool; b : Bool; c : Byte; d : Char; e : LReal;",
            "a 0.0 Bool; b 0.1 Bool; c 1.0 Byte; d 2.0 Char; e 4.0 LReal",
        ),
        ("a : Bool; b : Array[-1..0] of Bool; c : Bool;", "a 0.0 Bool; b[-1] 2.0 Bool; b[0] 2.1 Bool; c 4.0 Bool"),
        ("a : String[3] := ';'; (* x : Int; *) \"b c\" { S := 'x' } : Int;", "a 0.0 String[3]; b c 6.0 Int"),
        ("a : Struct b : Struct c : Byte; END_STRUCT; END_STRUCT; d : Byte;", "a.b.c 0.0 Byte; d 2.0 Byte"),
        ("a : Array[0..1, 1..2] of Int;", "a[0,1] 0.0 Int; a[0,2] 2.0 Int; a[1,1] 4.0 Int; a[1,2] 6.0 Int"),
        (
            'm : Array[1..2] of "Motor";',
            "m[1].On 0.0 Bool; m[1].Speed 2.0 Real; m[1].Mode 6.0 Byte; "
            "m[2].On 8.0 Bool; m[2].Speed 10.0 Real; m[2].Mode 14.0 Byte",
        ),
        ("a : LDT; b : TOD := TOD#12:30:00;", "b 8.0 TOD"),
        ('a : Int; b : "Missing"; c : Int;', "a 0.0 Int"),
        ("a : Int; b : Array[0..1, 0..2] of Bool; c : Int;", "a 0.0 Int"),
        ("a : Array[1..30000] of Byte; b : Int;", "b 30000.0 Int"),
    ],
)
def test_offsets_of_a_source(members, expected):
    assert tags(MOTOR + source(members), table="DB5", skip_unreadable=True) == expected
    assert tags(source(members), udts=MOTOR, table="DB5", skip_unreadable=True) == expected


@pytest.mark.parametrize(
    ("text", "table", "expected"),
    [
        (source("a : Int;", "A") + source("a : Int;", "B"), "A=DB5,B=DB6", "A.a 0.0 Int; B.a P#DB6.DBX0.0 Int"),
        (
            "TYPE UDT 1\nSTRUCT a : INT ; END_STRUCT ;\nEND_TYPE\n"
            "DATA_BLOCK DB 5\nTITLE =it's\nUDT 1\nBEGIN\nEND_DATA_BLOCK",
            "",
            "a 0.0 INT",
        ),
        (
            BLOCK + 'P1\t"Pump"\t0.0\nv\tInt\t0.0\nP2\tStruct\t2.0\nv\tInt\t2.0\nn\tInt\t4.0',
            "DB5",
            "P1.v 0.0 Int; P2.v 2.0 Int; n 4.0 Int",
        ),
        (BLOCK + "z\tArray[1..2] of Real\t4.0", "DB5", "z[1] 4.0 Real; z[2] 8.0 Real"),
        ("Name,Address,Bit,Type\na,2,3,Bool", "DB5", "a 2.3 Bool"),
        (f"126,{'Belt on':24}E       4.1 BOOL      x\n126,{'Main':24}OB      1   OB      1", "", "Belt on E4.1 BOOL"),
        ('"Main  ","OB   1","OB   1",""\n"Level ","MW  10 ","INT  ","BCD"', "", "Level MW10 INT"),
        ("\tI 0.1\tStart\tbutton", "", "Start I0.1"),
        (KEPWARE + 'z,"DB5,INT0[2]",Short Array,1\nz[1],"DB5,INT0",Short,1', "", "z[1] 0.0 Int"),
        (KEPWARE + "z,39999[2],Short Array,1", "", "z[0] 39999 int16; z[1] 310000 int16"),
    ],
)
def test_exports(text, table, expected):
    assert tags(text, table=table) == expected


REFUSED = {
    "an optimised block": source("a : Int;", optimised="TRUE"),
    "has no offsets": "Name\tData type\tStart value\na\tInt\t0",
    "expand it": BLOCK + "Pump\tStruct\t0.0",
    "expected ; before": source("a : Int := 1\nb : Int;"),
    "levels deep": source("a : Struct " * 5000),
    "contain themselves": MOTOR.replace("Real", '"Motor"') + source('m : "Motor";'),
    "with its elements": source("a : Array[0..2000000000, 0..2000000000] of Int;"),
    "more than 20000 tags": KEPWARE + "z,40001[999999999],Short Array,1",
    "200000 lines": "\n" * 200_001,
    "1500000 cells": "," * 1_500_001,
    "256 columns": "name,address\n" + "a," * 300,
    "40000 rows": "name,address\n" + "a\n" * 40_001,
}


@pytest.mark.parametrize("cause", REFUSED)
def test_refusals_name_their_cause(cause):
    imported = import_tags(REFUSED[cause], Answers(table="DB5", skip_unreadable=True))
    assert not imported.tags
    assert cause in " ".join([*imported.report(), imported.error])


@pytest.mark.parametrize(
    ("frame", "line", "table"),
    [
        (MAP + "\n@", "same,{0},u16", "holding"),
        (MAP + "\n@", "t{0},{0},odd{0}", "holding"),
        (KEPWARE + "@", "t{0},MB{0}[2],Byte Array,1", ""),
        (BLOCK + "@", "s{0}\tStruct\t{0}.0\nv\tByte\t{0}.0", "DB5"),
        (source("@"), "t{0} : Int;", "DB5"),
    ],
    ids=["map", "unreadable", "kepware", "block", "source"],
)
def test_the_number_of_calls_grows_linearly(frame, line, table):
    def calls(count):
        text = frame.replace("@", "\n".join(map(line.format, range(count))))
        with cProfile.Profile() as profile:
            imported = import_tags(text, Answers(table=table))
            assert len(imported.tags) + len(imported.remarks) >= count
            assert imported.report() or imported.tags
        return sum(entry.callcount for entry in profile.getstats())

    calls(1)  # compiles the patterns
    small, medium, large = calls(100), calls(200), calls(400)
    assert large - medium < 2.05 * (medium - small)
