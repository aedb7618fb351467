from decimal import Decimal

import pytest

from gateway.common.settings.entry import RowError
from gateway.common.settings.groups import source_tags
from gateway.common.settings.groups.source import SourceRules
from gateway.common.settings.groups.source_tags import (
    CellError,
    SourceTag,
    read_source_tags,
    rule_of,
    tag_set_of,
    write_source_tags,
)
from gateway.common.settings.plc.tag_table import TagError
from gateway.common.settings.row_kinds import table_of


def test_table_of_a_german_spreadsheet_is_read_and_written_in_one_form():
    text = "\ufeffZähler\r\nName;Field;Factor;Unit;Store;Comment\r\nDruck;ai1;0,01;bar;Ja;links\r\n;rssi;;;NEIN;\r\n"
    tags = read_source_tags(text)
    assert tags == [SourceTag("Druck", "ai1", scale="0,01", unit="bar"), SourceTag("rssi", "rssi", store="no")]
    assert write_source_tags(tags) == 'name,address,scale,unit,store\nDruck,ai1,"0,01",bar,\nrssi,rssi,,,no\n'
    assert read_source_tags(write_source_tags(tags)) == tags


@pytest.mark.parametrize(
    ("table", "column"),
    [
        ("name,address,scale\nP,ai1,1/10", "scale"),
        ("name,address,scale\nP,ai1,0", "scale"),
        ("name,address,offset\nP,ai1,3 bar", "offset"),
        ("name,address,store\nP,ai1,perhaps", "store"),
        ("name,address,topic\nP,ai1,a/#/b", "topic"),
        ("name,address\nP,ai1\nQ,ai1", "address"),
        ("name,address\nai2,ai1\nQ,ai2", "name"),
    ],
)
def test_error_names_its_cell(table, column):
    with pytest.raises(CellError) as raised:
        read_source_tags(table)
    assert raised.value.column == column


@pytest.mark.parametrize(
    ("table", "cause"),
    [
        ("name,address,scal\nP,ai1,2", "the column 'scal' is unknown"),
        ("name,address,type\nP,ai1,int16", "the column 'type' is unknown"),
        ("name,address\nP,", "line 2: the address is missing"),
        ("name,address\nP,ai1,0.1", "line 2: '0.1' is in no column"),
        ("P,ai1", "no header"),
        ("name,address\nA,a\nB,b\nC,c", "a source can have 2 tags"),
    ],
)
def test_unusable_table_is_refused(table, cause, monkeypatch):
    monkeypatch.setattr(source_tags, "TAGS_MAX", 2)
    with pytest.raises(TagError, match=cause):
        read_source_tags(table)


@pytest.mark.parametrize(
    ("scale", "offset", "raw", "expected"),
    [("0.1", "", 12.3, 1.23), ("0.1", "", 3, 0.3), ("0.01", "-40", 4321, 3.21), ("1e9", "", 1e308, None)],
)
def test_scale_calculates_in_decimals(scale, offset, raw, expected):
    assert rule_of(SourceTag("P", "a", scale=scale, offset=offset)).scaled(raw) == expected


@pytest.mark.parametrize("scale", ["0.1", "-3", "0.000123456789", "1e-20", "1e18", "27648.5"])
@pytest.mark.parametrize("offset", ["0", "-273.15", "1e17"])
def test_short_and_long_numbers_are_scaled_alike(scale, offset):
    rule = rule_of(SourceTag("P", "a", scale=scale, offset=offset))
    for raw in (0, -0.0, 1, -7, 0.001, -12.35, 1e-05, 4e22, 999999999999999, -1234567.891234, 0.1 + 0.2, 2**53 + 1):
        expected = float(Decimal(repr(raw)) * Decimal(scale) + Decimal(offset))
        assert repr(rule.scaled(raw)) == repr(expected), raw


@pytest.mark.parametrize(
    ("subject", "series", "topic", "stored"),
    [
        ({"topic": "meters/SN2/#"}, "meters/SN1", "meters/SN2/power", "meters/SN1/power"),
        ({"topic": "meters/SN2/#"}, "old", "meters/SN2", "old"),
        ({"topic": "SN2/up"}, "hall/SN1/up", "SN2/up", "hall/SN1/up"),
        ({"topic": "+/SN2/+"}, "site/+/SN1", "tele/SN2/state", "site/tele/SN1/state"),
        ({"node": "G/New"}, "H/Old", "spBv1.0/G/DDATA/New/pump", "spBv1.0/H/DDATA/Old/pump"),
    ],
)
def test_series_stands_in_for_the_device(subject, series, topic, stored):
    row = SourceRules().row({"name": "m", "series": series, **subject}, "")
    assert tag_set_of(row.filter, row.series, row.tags).for_topic(topic).topic == stored


@pytest.mark.parametrize(
    "keys",
    [
        {"topic": "a/b/#", "series": "a/c/#"},
        {"topic": "a/+/b", "series": "a/c"},
        {"topic": "#", "series": "a"},
        {"topic": "a", "series": "spBv1.0/G"},
        {"node": "G/N", "series": "G"},
    ],
)
def test_series_must_fit_its_source(keys):
    with pytest.raises(RowError, match="series"):
        SourceRules().row({"name": "m", **keys}, "")


def test_row_with_a_topic_wins_on_that_topic():
    tags = read_source_tags("name,address,topic\nOuter,t,m/+/out\nLeft,t,m/1/out\nTemp,t,")
    tag_set = tag_set_of("m/#", "", tags)
    names = [tag_set.for_topic(topic).rules["t"].name for topic in ("m/1/out", "m/2/out", "m/1/in")]
    assert names == ["Left", "Outer", "Temp"]


@pytest.mark.parametrize("row_topic", ["meters/SN1/power", "meters/SN2/power"])
def test_replaced_device_gets_the_rows_of_its_former_and_its_present_topic(row_topic):
    tags = read_source_tags(f"name,address,scale,topic\nPower,v,0.1,{row_topic}\nOther,v,2,")
    tag_set = tag_set_of("meters/SN2/#", "meters/SN1", tags)
    rules = [tag_set.for_topic(topic).rules["v"] for topic in ("meters/SN2/power", "meters/SN2/voltage")]
    assert [(rule.name, rule.scaled(100)) for rule in rules] == [("Power", 10), ("Other", 200)]


@pytest.mark.parametrize(
    ("addresses", "outranked"),
    [(["ai1"], set()), (["analog1", "ai1"], {"ai1"}), (["ai1", "P", "analog1"], {"ai1", "analog1"})],
)
def test_two_values_of_a_message_never_get_one_name(addresses, outranked):
    tags = tag_set_of("m", "", read_source_tags("name,address\nP,ai1\nP,analog1")).for_topic("m")
    assert tags.outranked(addresses) == outranked


def test_keys_are_shown_as_they_were_given():
    given = {"name": "m", "topic": "a/2", "series": "a/1", "tags": "name,address\nP,ai1\n"}
    assert table_of(SourceRules().show_row(SourceRules().row(given, ""))) == given
