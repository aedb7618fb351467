"""The settings of inputs, and tag files as spreadsheets save them."""

import pytest

from gateway.common.settings.entry import RowError
from gateway.common.settings.groups.input import Inputs
from gateway.common.settings.plc.modbus_tags import points_of
from gateway.common.settings.plc.tag_table import (
    Tag,
    TagDefaults,
    TagError,
    decode,
    read_option,
    read_table,
    write_table,
)

TAGS = [Tag("Öl, heiß", "ns=2;s=Oil", unit="°C"), Tag("Speed", "ns=2;i=5")]


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be"])
@pytest.mark.parametrize("separator", ",;\t")
@pytest.mark.parametrize("before", ["", "Tags of line 4{0}{0}\r\n\r\n", "sep={0}\n"])
@pytest.mark.parametrize("header", [("name", "address", "unit"), ("Tag Name", "NODE ID", " Units ")])
def test_a_tag_file_gives_the_same_tags_however_it_was_saved(encoding, separator, before, header):
    rows = [header, ('"Öl, heiß"', '"ns=2;s=Oil"', "°C"), ("", "", ""), (), ("Speed", '"ns=2;i=5"', "")]
    text = before.format(separator) + "\r\n".join(map(separator.join, rows))
    assert read_table(decode(text.encode(encoding))) == TAGS == read_table(write_table(TAGS))


@pytest.mark.parametrize(
    ("data", "cause"),
    [
        (b"PK\x03\x04", "workbook"),
        (b"Speed,40001", "no header"),
        (b"name,address,scal\na,40001,2", "'scal' is unknown"),
        (b"name;address\na;ns=2;s=a", "line 2: 's=a' is in no column"),
        (b"name,address\na,40001\n,40002", "line 3: the name is missing"),
        (b"name,address\na,40001\na,40002", "two tags have the name 'a'"),
        (b"name,tag,address", "two columns give the name"),
    ],
)
def test_an_unusable_tag_file_names_the_cause(data, cause):
    with pytest.raises(TagError, match=cause):
        read_table(decode(data))


@pytest.mark.parametrize(
    ("option", "first_address", "place"),
    [
        ("a=40001", None, ("holding", 0, 1)),
        ("a=40001", 1, ("holding", 0, 1)),
        ("a=465536", None, ("holding", 65535, 1)),
        ("a=00001", None, ("coil", 0, 1)),
        ("a=30010,type=REAL", None, ("input", 9, 2)),
        ("a=holding:5", None, ("holding", 5, 1)),
        ("a=holding:5", 1, ("holding", 4, 1)),
        ("a=0x10,table=Holding Registers,type=string:5", None, ("holding", 16, 3)),
        ("a=holding:40001", 0, ("holding", 40001, 1)),
    ],
)
def test_both_ways_of_numbering_modbus_addresses(option, first_address, place):
    assert points_of([read_option(option)], TagDefaults(1, "high-first", first_address))[0].span[1:] == place


@pytest.mark.parametrize(
    ("keys", "cause"),
    [
        ({"tags": "name,address\na,1"}, "names no table"),
        ({"tags": "name,address\na,holding:40001"}, "ambiguous"),
        ({"tags": "name,address,type\na,00001,int16"}, "a single bit is a bool"),
        ({"tags": "name;address;scale\na;40001;1,000"}, "thousands separator"),
        ({"tags": "name,address,scale\na,40001,10/27648"}, "not 1/10"),
        ({"tags": "Name,Register,Offset,Type,R/W\na,40001,0,U16,R\nb,40003,2,INT32U,R"}, "repeats the addresses"),
        ({"tags": "Name,Unit,Register\na,1,40001\nb,2,40001"}, "call it unit_id"),
        ({"user": "lab"}, "only with an address that begins with opc.tcp"),
        ({"baud": 9600}, "only with an address that begins with modbus-rtu://"),
        ({"address": "modbus:///dev/ttyUSB0"}, "an address such as"),
        ({"tags": "name,address,no_value\na,40001,0xFFFFFFFF"}, "has only 16 bits"),
        ({"tags": "name,address,scale_register\na,40001,A_SF"}, "the name of a tag, or an address"),
        ({"address": "s7://plc", "tags": "name,address\na,%DB1.DBD0"}, "needs a type, such as Real or DInt"),
        ({"address": "s7://plc", "tags": "name,address,type\na,%MW0,Real"}, "does not fit the type Real"),
        ({"address": "s7://plc", "tags": "name,address,type\na,%M0.1,Int"}, "does not fit the type Int"),
        ({"address": "s7://plc", "tags": "name,address\na,Data.Speed"}, "A symbolic name cannot be read"),
        ({"topic": "a/#"}, "a topic without"),
        ({"address": "opc.tcp://lab:secret@plc"}, "without user and password"),
        ({"address": "opc.tcp://plc", "tags": "name,address\na,Speed"}, "no node id"),
        ({"address": "opc.tcp://plc", "password": "secret"}, "the user whose password is given"),
    ],
)
def test_an_unusable_input_names_the_cause_and_no_password(keys, cause):
    with pytest.raises(RowError, match=cause) as raised:
        Inputs().parse([{"name": "plc", "address": "modbus://plc", **keys}])
    assert "secret" not in str(raised.value)


def test_one_input_too_many_names_the_limit():
    with pytest.raises(RowError, match=r"\[257\].*at most 256 PLCs"):
        Inputs().parse([{}] * 257)
