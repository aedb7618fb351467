"""A receiver with ``values`` gets them in place of the payload, and never loses a message by that."""

import json

import pytest

from gateway.common.base.limits import Collector
from gateway.common.base.stamp import JSON_VALUES, LINE_VALUES, NO_STAMP, with_values
from gateway.common.base.value_options import DEFAULTS
from gateway.values import forms
from gateway.values.model import PAYLOAD_BYTES_MAX
from gateway.values.reader import read
from tests.support.core.core_rig import broker, connect, core_of
from tests.support.value_forms import as_lines

T = 1_767_225_600_000
TAGS = json.dumps({"values": [{"id": "Temp", "v": 181.5, "q": False, "t": T - 5}, {"id": "On", "v": True, "t": 9}]})


def queued(place, *payloads, topic="line/oven", **limits):
    b = broker(
        declared=[Collector("historian", "historian", (), stamp=with_values(NO_STAMP, DEFAULTS, place))], **limits
    )
    b.utc_offset_ms, b.era = T - b.now, "boot 1"
    b.crash()
    collector = connect(b, "historian", expiry=10**6)
    collector.subscribe("#", qos=1)
    collector.disconnect()
    plc = connect(b, "plc", clean=True, expiry=0)
    for payload in payloads:
        plc.put(topic, payload if isinstance(payload, bytes) else payload.encode())
    return b


def test_json_has_the_fields_of_decoded_topics_and_a_second_gateway_reads_the_same_values():
    b = queued(JSON_VALUES, TAGS)
    payload = connect(b, "historian").take().payload
    document = json.loads(payload)
    rest = {"unit": None, "historical": False}
    assert document["metrics"] == [
        {"name": "Temp", "datatype": "Double", "value": 181.5, "timestamp": T - 5, "quality": 0, **rest},
        {
            "name": "On",
            "datatype": "Boolean",
            "value": True,
            "timestamp": document["timestamp"],
            "quality": 192,
            **rest,
        },
    ]
    assert core_of(b).counters.device_times_rejected == 1
    assert list(map(forms.metric_of, read("a", payload, T + 9000).values)) == document["metrics"]


@pytest.mark.parametrize("place", [JSON_VALUES, LINE_VALUES])
def test_redelivery_after_a_crash_is_the_same(place):
    b = queued(place, TAGS)
    first = connect(b, "historian", expiry=10**6).expect("PUBLISH").payload
    b.advance(60_000)
    b.crash()
    assert connect(b, "historian").take().payload == first


@pytest.mark.parametrize("payload", [b"1,5", b"\x01\x02", b"[" + b"1," * 40 + b"1]"])
def test_unreadable_or_too_large_message_is_sent_whole_and_counted(payload):
    b = queued(JSON_VALUES, payload)
    connect(b, "historian", maximum_packet_size=300).take(payload=payload)
    assert core_of(b).counters.values_unconverted == 1


def test_values_may_exceed_the_gateways_own_limit_for_a_collector_that_announces_none():
    b = queued(JSON_VALUES, "[" + "1," * 99 + "1]", max_packet_bytes=500)
    assert len(json.loads(connect(b, "historian", 4).take().payload)["metrics"]) == 100
    assert core_of(b).counters.values_unconverted == 0


@pytest.mark.parametrize(("limit", "gaps"), [(300, [("refused", 1)]), (30_000, [])])
def test_values_over_the_limit_of_the_connection_that_acknowledges_them_are_a_gap(limit, gaps):
    b = queued(JSON_VALUES, "[" + "1," * 40 + "1]")
    outcomes = core_of(b).outcomes
    outcomes.on = True
    connect(b, "historian", expiry=10**6, maximum_packet_size=300).expect("PUBLISH")
    connect(b, "historian", maximum_packet_size=limit).take()
    assert [(loss.cause, loss.count) for loss in outcomes.losses] == gaps


@pytest.mark.slow
@pytest.mark.parametrize("place", [JSON_VALUES, LINE_VALUES])
@pytest.mark.parametrize(
    ("payload", "gaps"),
    [
        pytest.param(b"[" + b"1," * 50_000 + b"1]", [("refused", 1)], id="too many values"),
        pytest.param(b"\xff\xd8\x01", [], id="an image"),
    ],
)
def test_values_beyond_the_readers_limits_are_a_gap(place, payload, gaps):
    b = queued(place, payload)
    outcomes = core_of(b).outcomes
    outcomes.on = True
    collector = connect(b, "historian", expiry=10**6)
    for _ in range(200):  # it is read in steps
        b.advance(1)
    collector.take()
    assert [(loss.cause, loss.count) for loss in outcomes.losses] == gaps
    assert core_of(b).counters.values_unconverted == 1


@pytest.mark.parametrize(
    ("beginning", "is_too_large"),
    [(b'{"metrics":[', True), ('{"metrics":['.encode("utf-16"), True), (b"\xff\xd8\x01", False)],
)
def test_only_text_counts_as_too_large(beginning, is_too_large):
    result = read("t", beginning + b" " * PAYLOAD_BYTES_MAX, T)
    assert "is larger than" in result.error
    assert result.is_too_large == is_too_large


def test_telegraf_gets_only_line_protocol_whatever_the_size_and_content():
    b = queued(LINE_VALUES, "1,5", b"\x01\x02", "[" + "1," * 99 + "1]", max_packet_bytes=500)
    telegraf = connect(b, "historian", 4)
    assert telegraf.take().payload.startswith(b'values,topic=line/oven payload="1,5",error="a number has a comma')
    assert telegraf.take().payload.startswith(b'values,topic=line/oven payload_base64="AQI="')
    assert telegraf.take().payload.count(b" value=1,") == 100


def test_sparkplug_that_cannot_be_named_reaches_telegraf_whole_and_is_counted():
    by_alias_alone = b"\x08\x01\x12\x04\x10\x01\x50\x07"
    b = queued(LINE_VALUES, by_alias_alone, topic="site/spBv1.0/g/NDATA/n")
    assert b"payload_base64" in connect(b, "historian", 4).take().payload
    assert core_of(b).counters.values_unconverted == 1


def points(payload, serial=0, topic="t"):
    return as_lines(topic, read(topic, json.dumps(payload).encode(), T).values, serial).decode().splitlines()


def test_device_text_stays_text_and_each_field_has_one_type():
    found = points({"a b,c=\\\n%41": 'x" value=1', "time": 2, "on": True, "n": 2**63, "none": None}, 7, "a b")
    assert [line.removeprefix("values,topic=a\\ b,metric=").removesuffix(f" {T}000007") for line in found] == [
        'a\\ b\\,c\\=%5C%0A%2541 value_string="x\\" value=1",quality=192i',
        "time value=2,quality=192i",
        "on value_bool=true,quality=192i",
        f'n value={2**63},digits="{2**63}",quality=192i',
        "none quality=0i",
    ]


def test_different_readings_of_one_time_do_not_overwrite_each_other_and_a_repeated_one_does():
    times = [points({"ts": T, "a": value}, serial)[0].split()[-1] for serial, value in enumerate((1, 2, 1), 1)]
    assert times[0] == times[2] != times[1]
    assert {int(time) // 10**6 for time in times} == {T}
    assert points({"a": 1}, 1) != points({"a": 1}, 2)


def test_long_text_is_split_below_the_limit_of_influxdb():
    found = points({"a": "€" * 40_000})
    assert [line.split()[0][-6:] for line in found] == ["part=1", "part=2", "part=3"]
    assert sum(line.count("€") for line in found) == 40_000


def test_decoded_sparkplug_value_becomes_a_point():
    metric = {"name": "Oven/Temp", "datatype": "FloatArray", "value": [1.5, "NaN"], "timestamp": T, "quality": 500}
    found = points(metric | {"unit": "K", "historical": False, "group": "g", "node": "n", "device": None, "id": 1})
    assert [line.rpartition(" ")[0] for line in found] == [
        'values,topic=t,metric=Oven/Temp/0 value=1.5,quality=500i,unit="K"',
        'values,topic=t,metric=Oven/Temp/1 quality=0i,unit="K"',
    ]
