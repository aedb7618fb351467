"""A receiver of values gets a source's values with their tags, and with the keys that they have without them."""

import json
import random
import re

import pytest

from gateway.broker.features.conversion.state import conversion_of
from gateway.common.base.acl import READ, WRITE, Acl, Rule
from gateway.common.base.limits import Collector
from gateway.common.base.stamp import NO_STAMP, line_values, with_values
from gateway.common.base.value_options import DEFAULTS, SourceOptions
from gateway.common.settings.groups.source_tags import read_source_tags, tag_set_of
from gateway.values.plans.cache import Plans
from tests.support.core.core_rig import broker, connect, core_of
from tests.support.sparkplug.messages import ID, T0, data, metric, nbirth
from tests.support.sparkplug.value_rig import install

NODE = f"spBv1.0/{ID.group}/+/{ID.node}/#"
TABLE = """name,address,scale,offset,unit,store
Pressure,ai1,0.01,-1,bar,
Pressure,analog1,0.1,,bar,
On,run,2,,,
State,mode,2,,,
rssi,rssi,,,,no
"""
LINES = line_values(DEFAULTS, "db", True)


def start(stamp=LINES, table=TABLE, filter="m/2/#", series="m/1", **limits):
    sources = SourceOptions([], [tag_set_of(filter, series, read_source_tags(table))] if table else [])
    b = broker(declared=[Collector("db", "db", ("#",), stamp=stamp)], source_options=sources, **limits)
    b.utc_offset_ms, b.era = T0 - b.now, "boot 1"
    b.crash()
    install(b)
    collector = connect(b, "db", username="db", expiry=10**6)
    collector.subscribe("#", qos=1)
    collector.disconnect()
    return b, connect(b, "plc", clean=True, expiry=0)


def backlog(b):
    return [packet.payload.decode() for packet in connect(b, "db", username="db", expiry=10**6).take_all()]


def delivered(payloads, **options):
    b, plc = start(**options)
    for payload in payloads:
        plc.put("m/2/data", json.dumps(payload | {"timestamp": T0}).encode())
    return backlog(b)


def test_only_numbers_are_scaled_and_an_unlisted_value_passes():
    (lines,) = delivered([{"ai1": 350, "run": True, "mode": "auto", "rssi": -60, "temp": 20}])
    assert [line.removeprefix("values,topic=m/1/data,").rsplit(" ", 1)[0] for line in lines.splitlines()] == [
        'metric=Pressure value=2.5,quality=192i,unit="bar"',
        "metric=On value_bool=true,quality=192i",
        'metric=State value_string="auto",quality=192i',
        "metric=temp value=20,quality=192i",
    ]


@pytest.mark.parametrize(("field", "label"), [("id", {"id": "a"}), ("meta/id", {"meta": {"id": "a"}})])
def test_a_row_still_applies_after_the_answer_that_there_are_several_devices(field, label):
    stamp = with_values(NO_STAMP, DEFAULTS._replace(device_field=field))
    last = delivered([label | {"ai1": 350}] * 40, stamp=stamp)[-1]
    assert [(one["name"], one["value"]) for one in json.loads(last)["metrics"]][-1] == ("a/Pressure", 2.5)


def test_json_receiver_gets_the_tags_and_a_message_without_values_is_still_sent():
    found = delivered([{"rssi": 1, "ai1": 350}, {"rssi": 1}], stamp=with_values(NO_STAMP, DEFAULTS))
    metrics = [[(one["name"], one["value"], one["unit"]) for one in json.loads(text)["metrics"]] for text in found]
    assert metrics == [[("Pressure", 2.5, "bar")], []]


@pytest.mark.parametrize("exact_times", [True, False])
def test_tags_move_no_row_of_a_stopped_clock(exact_times):
    payloads = [{"rssi": number % 2, "ai1": number // 2, "temp": number} for number in range(6)]
    stamp = line_values(DEFAULTS, "db", exact_times)
    tagged, raw = ("".join(delivered(payloads, stamp=stamp, table=table)).splitlines() for table in (TABLE, ""))
    assert [line.split()[-1] for line in tagged] == [line.split()[-1] for line in raw if "=rssi " not in line]


@pytest.mark.parametrize("as_fields", [False, True])
@pytest.mark.parametrize("further", [{}, {"analog1": 7}, {"Pressure": 7}])
def test_plans_give_the_same_tagged_points(as_fields, further):
    found = []
    for plans in (Plans(), Plans(bytes_max=0)):
        b, plc = start(line_values(DEFAULTS, "db", True, as_fields))
        conversion_of(core_of(b)).plans, chance = plans, random.Random(1)
        for number in range(25):
            raw = chance.choice([number, -number / 8, chance.random(), 0.0, 1e21, 12.3])
            values = {"ai1": raw, "run": number % 2 == 0, "mode": "auto", "rssi": number, "temp": number}
            plc.put("m/2/data", json.dumps(values | further | {"timestamp": T0 + number}).encode())
        found.append(backlog(b))
    assert found[0] == found[1] and len(found[0]) == 25
    assert len(re.findall("Pressure[ =]", found[0][-1])) == 1


def test_node_is_stored_under_its_series_with_or_without_exact_times():
    found = []
    for exact_times in (True, False):
        b, plc = start(line_values(DEFAULTS, "db", exact_times), filter=NODE, series="G/Old")
        plc.put(*nbirth(metrics=[metric("ai1", 1, 200), metric("rssi", 2, 20), metric("a/b", 3, None)]))
        for number in (1, 2):
            plc.put(*data(T0 + number, number, 300 + number))
        found.append([line.rsplit(" ", 1)[0] for line in "".join(backlog(b)).splitlines()])
    pressure = 'values,topic=uns/G/Old/_/Pressure,metric=Pressure value={},quality=192i,unit="bar"'
    assert found[0] == found[1]
    assert found[0][2:] == [pressure.format(2.01), pressure.format(2.02)]
    assert found[0][1].startswith("values,topic=uns/G/Old/_/a/b,metric=a/b ")


@pytest.mark.parametrize("denied", [f"uns/{ID.group}/{ID.node}/_/ai1", "uns/G/Old/_/ai1", "uns/G/Old/_/Pressure"])
def test_neither_a_name_nor_a_new_device_shows_a_denied_value(denied):
    acl = Acl([Rule(True, READ | WRITE, "#"), Rule(False, READ, denied, "db")], [], {})
    b, plc = start(filter=NODE, series="G/Old", acl=acl)
    plc.put(*nbirth(metrics=[metric("ai1", 1, 200), metric("temp", 2, 20)]))
    plc.put(*data(T0 + 1, 1, 300))
    assert [line.split()[0].rpartition("=")[2] for line in "".join(backlog(b)).splitlines()] == ["temp"]
