"""Receivers of values that share the reading of a message each get what they would get alone."""

import json

import pytest

from gateway.broker.features.conversion.state import conversion_of
from gateway.common.base.acl import READ, WRITE, Acl, Rule
from gateway.common.base.limits import Collector
from gateway.common.base.stamp import JSON_VALUES, LINE_VALUES, NO_STAMP, with_values
from gateway.common.base.value_options import DEFAULTS, Options
from gateway.values.reader import Reading
from gateway.values.shared_readings import LAST_WORK_MAX, WORK_MAX, SharedReadings
from tests.support.core.core_rig import broker, connect, core_of
from tests.support.sparkplug.messages import T0, data, metric, nbirth
from tests.support.sparkplug.value_rig import install

STAMPS = {
    "denied": with_values(NO_STAMP, DEFAULTS, LINE_VALUES, True),
    "lines": with_values(NO_STAMP, DEFAULTS, LINE_VALUES, True),
    "json": with_values(NO_STAMP, DEFAULTS, JSON_VALUES, True),
    "arrival": with_values(NO_STAMP, Options(arrival_time=True), LINE_VALUES, True),
    "more lines": with_values(NO_STAMP, DEFAULTS, LINE_VALUES, True),
}
STOPPED = T0 - 3_600_000
MESSAGES = [
    nbirth(metrics=[metric("a", 1, 1), metric("b", 2, 2)]),
    *(data(STOPPED, seq, state, alias=2) for seq, state in enumerate((1, 0, 1), 1)),
    data(T0, 4, 7),
    data(T0, 5, 7, alias=9),
    *(("press", json.dumps({"running": state, "note": "a", "timestamp": STOPPED}).encode()) for state in (1, 0, 1)),
    ("press", b"21.5"),
    ("oven", b"21.5"),
    ("press", b"{"),
    ("spindle", json.dumps({"wave": list(range(1200))}).encode()),
]


def plant(*names):
    acl = Acl([Rule(True, READ | WRITE, "#"), Rule(False, READ, "uns/g/e/_/a", client_id="denied")], [], {})
    b = broker(declared=[Collector(name, "", (), stamp=STAMPS[name]) for name in names], acl=acl)
    b.utc_offset_ms, b.era = T0 - b.now, "boot 1"
    b.crash()
    install(b)
    collectors = {name: connect(b, name, expiry=10**6) for name in names}
    for collector in collectors.values():
        collector.subscribe("#", qos=1)
    return b, collectors


def received(*names):
    b, collectors = plant(*names)
    device = connect(b, "device", clean=True, expiry=0)
    for topic, payload in MESSAGES:
        device.put(topic, payload)
        for _ in range(20):
            b.advance(1)
    return {name: [packet.payload for packet in collector.take_all()] for name, collector in collectors.items()}


@pytest.mark.parametrize("names", [list(STAMPS), list(reversed(STAMPS))])
def test_each_receiver_gets_what_it_gets_alone(names):
    together = received(*names)
    for name in names:
        assert len(together[name]) >= len(MESSAGES)
        assert together[name] == received(name)[name]
    assert b"metric=a " in b"".join(together["lines"])
    assert b"metric=a " not in b"".join(together["denied"])


def test_a_message_is_read_once():
    b, collectors = plant("lines", "json")
    connect(b, "device", clean=True, expiry=0).put("oven", b"21.5")
    assert all(collector.take() for collector in collectors.values())
    assert len(conversion_of(core_of(b)).shared_readings._by_inputs) == 1


def test_readings_are_forgotten_at_the_limit():
    shared, reading = SharedReadings(), Reading("oven", b"21.5", T0, True, DEFAULTS)
    shared.add("inputs", reading, 4)
    shared.count(WORK_MAX // 2)
    shared.add("second", reading, 4)
    assert shared.find("inputs") is reading
    shared.count(WORK_MAX // 2)
    shared.add("third", reading, 4)
    assert [shared.find(inputs) for inputs in ("inputs", "second", "third")] == [None, None, reading]


def test_the_last_reading_has_a_higher_limit():
    shared, reading = SharedReadings(), Reading("oven", b"21.5", T0, True, DEFAULTS)
    shared.add("inputs", reading, 4)
    shared.count(LAST_WORK_MAX - 1)
    assert shared.find("inputs") is reading
    shared.count(1)
    assert shared.find("inputs") is None


def test_readings_do_not_pile_up_definitions_that_the_cache_has_dropped():
    b, collectors = plant("lines")
    core, device = core_of(b), connect(b, "device", clean=True, expiry=0)
    device.put(*nbirth(metrics=[metric(f"tag{alias}", 1, alias) for alias in range(1, 201)]))
    for seq in range(1, 41):
        b.advance(5)
        assert collectors["lines"].take_all()
        for birth in list(conversion_of(core).naming._definitions):  # as when a plant has more metrics than fit
            conversion_of(core).naming.forget(birth)
        device.put(*data(T0 + seq, seq, seq, alias=2))
    held = {reading._definitions for reading in conversion_of(core).shared_readings._by_inputs.values()}
    assert sum(definitions.size for definitions in held) < 2 << 20


def test_long_topics_count_towards_the_limit():
    b, collectors = plant("lines")
    device = connect(b, "device", clean=True, expiry=0)
    for number in range(40):
        device.put(f"{number}/" + "a" * 60_000, b"{")
        b.advance(5)
        assert collectors["lines"].take_all()
    assert sum(len(inputs[0]) for inputs in conversion_of(core_of(b)).shared_readings._by_inputs) < 1 << 20
