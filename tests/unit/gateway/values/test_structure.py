"""Each rule for the structure of JSON, beside the nearest payload to which it must not apply."""

import json

import pytest

from gateway.common.base.value_options import Options
from gateway.values.model import BAD, GOOD, UNCERTAIN
from gateway.values.reader import read

T = 1_772_439_300_000


def summary(payload, **options):
    """Write each value as NAME=VALUE, with its unit, its device time after T, and its quality unless that is good."""
    result = read("plant/top", json.dumps(payload).encode(), T + 9000, True, Options(**options))
    words = []
    for value in result.values:
        time = f"@{value.time - T}" if value.from_device else ""
        quality = {GOOD: "", UNCERTAIN: ":uncertain", BAD: ":bad"}[value.quality]
        words.append(f"{value.name}={value.value!r}{value.unit}{time}{quality}")
    return result.error or " ".join(words)


@pytest.mark.parametrize(
    ("payload", "expected"),
    [
        ({"tag": "a", "value": ["1", "2"], "unit": "K"}, "a/0=1K a/1=2K"),
        ({"tag": "a", "value": {"x": "1"}, "unit": "K"}, "a/x='1'"),
        ({"tag": "a", "unit": "K", "values": [{"ts": T, "v": "1"}]}, "a=1K@0"),
        ({"tag": "a", "value": [0, "TRUE", "1", 2], "type": "Bit"}, "a/0=False a/1=True a/2=True a/3=2"),
        ({"tag": "a", "value": "1", "type": "String", "unit": "K"}, "a='1'K"),
        ({"tag": "a", "value": "1", "unit": ""}, "a='1'"),
        ({"tag": "a", "value": "1 kg", "err": "0"}, "a='1 kg' a/err='0'"),
        ({"tag": "a", "value": "1", "lot": "7"}, "a='1' a/lot='7'"),
        ({"tag": "a", "value": "UNAVAILABLE", "category": "SAMPLE"}, "a='UNAVAILABLE':bad a/category='SAMPLE'"),
        ({"tag": "a", "value": 1, "properties": {"engUnit": {"value": "K"}, "max": 9}}, "a=1K a/properties/max=9"),
        ({"temp": 1, "unit": "K", "ts": T}, "temp=1K@0 unit='K'@0"),
        ({"temp": 1, "rh": 2, "unit": "K"}, "temp=1 rh=2 unit='K'"),
        ({"tag": "a", "value": "x", "max": 2, "unit": "K"}, "a='x'K a/max=2"),
        ({"a": {"Type": 11, "Value": 1}}, "a=1"),
        ({"a": {"Type": 32, "Value": 1}}, "a/Type=32 a=1"),
        ({"Name": "a", "Type": 3, "Value": 1}, "a/Type=3 a=1"),
    ],
)
def test_a_unit_and_a_type_reach_only_their_own_values(payload, expected):
    assert summary(payload) == expected


@pytest.mark.parametrize(
    ("payload", "expected"),
    [
        ({"q": 0, "values": [{"id": "a", "v": 1, "q": 192}]}, "q=0 a=1:bad"),
        ({"valid": False, "x": [["a", 1, "good"]]}, "valid=False x/a=1:bad"),
        ({"q": False, "a": 1}, "q=False a=1"),
        ({"quality": 0, "a": 1}, "quality=0 a=1"),
        ({"quality": "0", "a": 1}, "quality='0' a=1"),
        ({"quality": "0x40", "a": 1}, "quality='0x40' a=1:uncertain"),
        ({"quality": False, "a": 1, "b": 2, "c": 3, "e": 4}, "quality=False a=1:bad b=2:bad c=3:bad e=4:bad"),
        ({"valid": 7, "a": 1}, "valid=7 a=1"),
        ({"Status": 0x4000_0000, "data": {"a": 1}}, "Status=1073741824 a=1:uncertain"),
        ({"Status": 0x4000_1000, "data": {"a": 1}}, "Status=1073745920 a=1"),
        ({"tag": "a", "v": 1, "q": None}, "a=1 a/q=None:bad"),
        ({"tag": "a", "v": 1, "status": 5}, "a=1 a/status=5"),
        ({"tag": "a", "v": 1, "status": "stale"}, "a=1:uncertain"),
        ({"tag": "a", "v": 1, "status": "ok", "error": 3}, "a=1:bad a/status='ok' a/error=3"),
        ({"code": 503, "value": 1}, "code=503 value=1"),
        ({"oee": {"quality": 50}}, "oee/quality=50"),
        ({"error": 3, "ts": T}, "error=3@0"),
        ([{"id": "a", "error": 3, "x": 1}], "a/error=3 a/x=1"),
        ({"tag": "a", "q": 0, "unit": "K", "ts": T}, "a=NoneK@0:bad"),
        ({"values": {"a": 1}, "errors": {"a": 3, "b": 0}}, "a=1 errors/a=3 errors/b=0"),
        ({"x": [[T, 5, 0]]}, "x/0=5@0 x/1=0@0"),
        ({"x": [[T, 5, "0"]]}, "x/0=5@0 x/1='0'@0"),
        ({"name": "x", "datapoints": [[T, 5, 1], [T + 1, 6, 192]]}, "x=5@0:uncertain x=6@1"),
        ({"name": "x", "datapoints": [[T, 5, 7]]}, "x/0=5@0 x/1=7@0"),
    ],
)
def test_only_a_true_quality_lowers_that_of_a_reading(payload, expected):
    assert summary(payload) == expected


@pytest.mark.parametrize(
    ("payload", "expected"),
    [
        ({"ServerTimestamp": T + 5, "SourceTimestamp": T, "a": 1}, "a=1@0"),
        ({"SourceTimestamp": "1970-01-01T00:00Z", "ServerTimestamp": T + 5, "a": 1}, "a=1@5"),
        ({"ts": T, "meta": {"ts": T + 5}, "a": 1}, "a=1@0"),
        ({"Meta": {"ts": T}, "a": 1}, "a=1@0"),
        ({"meta": {"boot": T}, "a": 1}, f"meta/boot={T} a=1"),
        ({"jobMeta": {"ts": T}, "a": 1}, "a=1"),
        ({"ts": T, "x": [[None, 1], [T + 5, 2], [T + 6, 3]]}, "x=1@0 x=2@5 x=3@6"),
        ({str(T // 1000): {"a": 1}}, "a=1@0"),
        ({"tag": "a", "v": 1, "t": 21.5}, "a=1 a/t=21.5"),
        ({"rx_metadata": {"timestamp": T, "a": 1}}, "rx_metadata/a=1@0"),
        ({"times": [T, T + 5], "a": [1, 2], "b": [3]}, "b/0=3 a=1@0 a=2@5"),
        ({"a": [[T + 1, 3], [T, 1], [T, 2]]}, "a=3@2 a=1@0 a=2@1"),
    ],
)
def test_a_reading_has_the_nearest_credible_time(payload, expected):
    assert summary(payload) == expected


@pytest.mark.parametrize(
    ("payload", "expected"),
    [
        ({"name": "n", "tag": "/a/", "v": 1, "value": 2}, "a/name='n' a/v=1 a=2"),
        ({"tag": "", "id": 0, "value": 1}, "0/tag='' 0=1"),
        ({"flag": 1, "value": 2}, "flag=1 top=2"),
        ({"sensor": "s", "x": 1}, "s/x=1"),
        ({"m": {"value": 1, "x": 2}}, "m=1 m/x=2"),
        ({"m": {"v": 1, "x": 2}}, "m/v=1 m/x=2"),
        ({"tag": "m", "value": 1, "p": 2}, "m=1 m/p=2"),
        ([{"a": 1}, {"a": 2}], "0/a=1 1/a=2"),
        ([{"state": "on", "x": 1}], "0/state='on' 0/x=1"),
        ([{"aName": "a", "bName": "b"}], "0/aName='a' 0/bName='b'"),
        ([{"id": "a", "type": "pump", "x": 1}], "a/type='pump' a/x=1"),
        ([["a", "b"]], "top/0/0='a' top/0/1='b'"),
        ({"d": {"a": [1], "b": 2}}, "a/0=1 b=2"),
        ({"cols": ["a", "b"], "rows": [1]}, "cols/0='a' cols/1='b' rows/0=1"),
        ({"a/b": 1, "a": {"b": 2}, "c/d": 3}, "a%2Fb=1 a/b=2 c/d=3"),
        ([{"name": "a", "id": n, "v": n, "t": T + n} for n in (1, 2)], "a/id=1@1 a=1@1 a/id=2@2 a=2@2"),
    ],
)
def test_a_name_has_only_the_fields_that_identify_a_reading(payload, expected):
    assert summary(payload) == expected


@pytest.mark.parametrize(
    ("payload", "options", "expected"),
    [
        ({"ts": T, "at": T + 5}, {"time_field": "at"}, f"ts={T}@5"),
        ({"jobMeta": {"at": T}, "a": 1}, {"time_field": "at"}, "a=1@0"),
        ({"x": [{"at": T}, {"at": T + 5}], "a": 1}, {"time_field": "x/1/at"}, "a=1@5"),
        ({"hm": "08:15Z", "day": "2026-03-02", "a": 1}, {"time_field": "day,hm"}, "a=1@0"),
        ({"a": 1}, {"device_field": "x/y"}, "a=1"),
        ({"tag": "a", "v": 1, "ok": 1, "error": 3}, {"quality_field": "ok"}, "a=1 a/error=3"),
        ({"a": 1, "status": "bad"}, {"quality_field": "status"}, "a=1:bad"),
        ({"tag": "m", "v": 1, "i": 2}, {"value_field": "v"}, "m=1 m/i=2"),
        ({"x": [1, 2], "y": [3]}, {"columns": "-, b"}, "x/b=2 y/0=3"),
        ({"x": "[1]", "a": 1, "b": 2, "c": 3, "e": "1;2"}, {"quoted_json": True}, "x/0=1 a=1 b=2 c=3 e='1;2'"),
        ({"x": "[1]", "y": "1;2"}, {"split_text": True}, "x='[1]' y/0=1 y/1=2"),
        ({"tag": "a", "v": "1", "type": "String"}, {"quoted_numbers": True}, "a='1'"),
        ({"a": 1, "a_u": "K", "b": 2, "c_u": "V"}, {"unit_field": "*_u", "value_field": "x"}, "a=1K b=2 c_u='V'"),
        ({"a": 1, "m": {"b": 2, "c": 3}, "at": {"a": T, "b": T + 5}}, {"time_field": "at/*"}, "a=1@0 m/b=2@5 m/c=3"),
        ({"l": {"z": 1, "__name__": "up", "b": 2}, "v": 1}, {"name_field": "l"}, "up/b=2/z=1=1"),
        ({"a": 1, "b": 2, "c": 3, "e": 4, "k": "m"}, {"device_field": "k"}, "m/a=1 m/b=2 m/c=3 m/e=4"),
    ],
)
def test_an_option_replaces_the_usual_rule_and_no_other(payload, options, expected):
    assert summary(payload, **options) == expected


@pytest.mark.parametrize("last", [{"ts": T}, {"Header": {"ts": T}}])
def test_the_last_field_of_a_wide_object_dates_all(last):
    assert summary({f"x{n}": n for n in range(1001)} | last) == " ".join(f"x{n}={n}@0" for n in range(1001))


@pytest.mark.parametrize(
    ("payload", "options", "expected"),
    [
        ({"measurement": "oven", "a": 1, "b": 2}, {"name_field": "measurement"}, "oven/a=1 oven/b=2"),
        ({"measurement": 7, "a": 1}, {"name_field": "measurement"}, "7/a=1"),
        ({"dataItemId": "x", "result": 5, "timestamp": T}, {}, "x=5@0"),
        ({"tag": "a", "value": "5", "category": "EVENT"}, {}, "a='5' a/category='EVENT'"),
        ({"tag": "a", "value": "5", "type": "string", "err": "0"}, {}, "a='5' a/err='0'"),
        ({"tag": "/", "value": 5}, {}, "_=5"),
        ({"day": "2026-03-02", "a": 1}, {"time_field": "day,hour"}, "day='2026-03-02' a=1"),
        ({"columns": ["a"], "rows": [[1], 2]}, {}, "columns/0='a' rows/0/0=1 rows/1=2"),
        ({"a": "[alarm", "b": "{}", "c": '{"x":1}'}, {"quoted_json": True}, "a='[alarm' b='{}' c/x=1"),
        ({"a": "😀\ud800\\ud800"}, {}, "a=" + repr("😀\ufffd\\ud800")),
    ],
)
def test_fields_that_only_resemble_a_convention_keep_their_values(payload, options, expected):
    assert summary(payload, **options) == expected


def test_the_items_of_an_unnamed_list_keep_its_unit():
    values = read("t", b'{"unit":"C","value":[1,2]}', T).values
    assert [(value.name, value.value, value.unit) for value in values] == [("t/0", 1, "C"), ("t/1", 2, "C")]


def test_the_items_of_an_unnamed_list_stay_numbers_as_they_were_stored():
    values = read("t", b'{"type":"Boolean","value":[1,0]}', T).values
    assert [type(value.value) for value in values] == [int, int]
