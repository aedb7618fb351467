"""A plan gives exactly what the general reader gives, or nothing. Both are compared on seeded variations."""

import json
import random
import re
import struct

import pytest

from gateway.common.base.stamp import DAY_MS, iso8601
from gateway.common.base.value_options import DEFAULTS
from gateway.common.settings.groups.values import VALUES
from gateway.values import forms
from gateway.values.line_writer import LineWriter, spelled
from gateway.values.plans import cache, learning
from gateway.values.plans.plan import VALID_MS, Match
from gateway.values.reader import read
from gateway.values.sparkplug_metrics import Definitions, Layout, UsualReader
from gateway.values.ties.readings import readings_in
from sparkplug.sparkplug_b_pb2 import Payload as Pb
from tests.support.value_forms import as_json
from tests.unit.gateway.values.shapes import ARRIVED, SHAPES, general_lines

TOPIC = "plant/line 1/press"
NOW_S = ARRIVED // 1000
# Shapes in which a number can change the meaning of others, beside those of the reader's tests
DELICATE = [
    "21.5",
    "true",
    '{"v":230,"i":4.5}',
    '{"t":21.5,"h":40}',
    '{"t":{"value":21.5},"h":40}',
    '{"code":200,"data":5}',
    '{"Type":40,"Value":5}',
    '{"value":5,"error":0,"valid":1}',
    '{"value":5,"statusFlags":[0,0,0,0]}',
    '{"value":1,"type":"bool"}',
    '{"values":{"a":1},"errors":{"b":0}}',
    '{"status":{"Code":0},"values":{"a":1}}',
    '{"columns":["value","error"],"values":[5,0]}',
    '[["a",5],["b",6.5]]',
    "[[1,2],[3,4]]",
    f'[["a",5,{NOW_S}],["b",6,{NOW_S}]]',
    f'{{"name":"a","datapoints":[[{ARRIVED},5,77]]}}',
    f'{{"rx_metadata":{{"timestamp":{ARRIVED},"rssi":-60}}}}',
    f'{{"{iso8601(ARRIVED)}":{{"a":1,"b":2}}}}',
    f'[{{"name":"a","id":"x","value":1,"ts":{ARRIVED}}},{{"name":"a","id":"y","value":2,"ts":{ARRIVED}}}]',
    f'{{"a":1,"big":9007199254740993,"text":"x \\"1\\", y","none":null,"nan":NaN,"ts":"{ARRIVED}"}}',
    '{"Größe":1.5,"a=b, c":2,"say \\"x\\"":3,"x:unit":4,"part":5}',
]
ODD_NUMBERS = (
    "0 1 2 3 -0 -0.0 0.0 1.0 1.50 64 100 192 404 31 -1 007 1. .5 - +1 1e3 1E-7 2.5e+21 1e999 1e 0.0001 0.00001 0.000 "
    "999999999 1073741824 2147483648 999999999999999 9007199254740993 123456789012345.5 0.1234567890123456789 "
    f'{NOW_S} {NOW_S}.25 {ARRIVED} {ARRIVED}000000 1.7724456e9 true false null NaN "5" 1,5 [] {"9" * 400}'
).split()
CHANGING = re.compile(r'"\d{4}-\d\d-\d\d[^"]*"|"(?:[^"\\]|\\.)*"|-?\d+(?:\.\d+)?(?:[eE][+-]?\d+)?|true|false')


def assert_same_lines(planned, topic, result):
    """Return whether the plan has written any."""
    for as_fields in (False, True):
        writer = LineWriter(as_fields)
        if not planned.write_lines(writer):
            return False
        assert (result.error, result.rejected_times) == ("", 0)
        assert writer.finish() == general_lines(topic, result.values, as_fields)
        assert (writer.count, writer.needs_clock) == (len(result.values), result.needs_clock())
    return True


def test_a_float_is_spelled_as_repr_spells_it():
    """Plans and the general reader share this function, so comparing them cannot check it."""
    chance = random.Random(1)
    numbers = [0.0, -0.0, 0.001, 0.0009, 1.0, 1e14, 1e15, 1e16, 0.1 + 0.2, float("inf"), float("nan")]
    for _ in range(20_000):
        number = chance.uniform(-1, 1) * 10 ** chance.randint(-4, 17)
        numbers.append(round(number, chance.randint(0, 12)))
    assert [number for number in numbers if spelled(number) != repr(number)] == []


# JSON


def learned(topic, payload, options=DEFAULTS, synchronised=True):
    if not learning.may_have_plan(payload, ARRIVED, options):
        return None
    learner = learning.Learner(topic, payload, ARRIVED, synchronised, options)
    while not learner.advance():
        pass
    return learner.plan


def usual_number(chance):
    return chance.choice(
        [
            str(chance.randint(-5, 300)),
            f"{chance.uniform(-1000, 1000):.{chance.randint(1, 6)}f}",
            repr(chance.uniform(-1, 1) * 10 ** chance.randint(-6, 12)),
        ]
    )


def other_time(token, chance):
    time = ARRIVED - chance.choice([0, 1000, chance.randrange(10**7)])
    if chance.random() < 0.05:
        time += chance.choice([-4 * 366, 2]) * DAY_MS
    if not token.startswith('"'):
        return chance.choice([str(time), str(time // 1000), str(time / 1000), f"{time}123"])
    text = iso8601(time)
    odd = [text[:-1], text.replace("-03-", "-13-"), text.replace("Z", "\\u005a"), str(time), ""]
    return f'"{chance.choice([text, text[:19] + "Z", text[:19] + "+01:00"] if chance.random() < 0.9 else odd)}"'


def varied(payload, chance):
    """Change some numbers, booleans and times, now and then to an odd one. Rarely, change any byte."""
    share, odd_share = chance.choice([0.2, 0.5, 1]), chance.choice([0, 0.1, 0.5])

    def changed(found):
        token = found[0]
        is_time = re.match(r'"\d{4}-|"?177\d{7}', token)
        if chance.random() > share or (token.startswith('"') and not is_time):
            return token
        if chance.random() < odd_share:
            return chance.choice(ODD_NUMBERS)
        if is_time:
            return other_time(token, chance)
        return chance.choice(["true", "false"]) if token in ("true", "false") else usual_number(chance)

    data = CHANGING.sub(changed, payload).encode()
    if chance.random() < 0.05:
        at = chance.randrange(len(data) + 1)
        data = data[:at] + chance.choice([b"", b"0", b" ", b'"', b"\0", b"\xff"]) + data[at + chance.randrange(2) :]
    return data


def for_ties(reading):
    return reading.series.source, reading.series.names, reading.time, reading.content, reading.is_dated


def matches_as_the_reader_reads(plan, payload, arrived):
    match = plan.match(payload, arrived, plan.synchronised, plan.options)
    if match is None:
        return False
    result = read(plan.topic, payload, arrived, plan.synchronised, plan.options)
    assert assert_same_lines(match, plan.topic, result), payload
    readings, only = readings_in(plan.topic, result.values).readings, match.only_reading()
    assert (only is None) if len(readings) > 1 else (for_ties(only) == for_ties(readings[0]))
    assert match.advance()
    assert as_json(match.result.values, arrived) == as_json(result.values, arrived), payload
    assert general_lines(plan.topic, match.result.values, False) == general_lines(plan.topic, result.values, False)
    assert [value.from_device for value in match.result.values] == [value.from_device for value in result.values]
    return True


def samples():
    """Yield each shape with the default options, and with its own."""
    for shape in SHAPES:
        yield shape["topic"], shape["payload"], DEFAULTS
        if "options" in shape:
            yield shape["topic"], shape["payload"], VALUES.parse(shape["options"])
    for payload in DELICATE:
        yield TOPIC, payload, DEFAULTS
        yield TOPIC, payload, DEFAULTS._replace(arrival_time=True, decimal_comma=True)


@pytest.mark.parametrize(
    ("step", "variations", "matches_min"),
    [pytest.param(7, 10, 150, id="few"), pytest.param(1, 800, 100_000, id="all", marks=pytest.mark.slow)],
)
@pytest.mark.timeout(1800)
def test_json_plan_gives_what_the_reader_gives(step, variations, matches_min):
    chance, plans, matches = random.Random(1), 0, 0
    for topic, payload, options in list(samples())[::step]:
        plan = learned(topic, payload.encode(), options, synchronised=chance.random() < 0.8)
        if plan is None:
            continue
        plans += 1
        assert matches_as_the_reader_reads(plan, payload.encode(), ARRIVED)
        for _ in range(variations):
            arrived = ARRIVED + chance.choice([0, chance.randint(-VALID_MS, VALID_MS)])
            matches += matches_as_the_reader_reads(plan, varied(payload, chance), arrived)
    assert plans >= 250 // step
    assert matches >= matches_min


def flat(number, name="speed"):
    return json.dumps(
        {name: number / 8, "count": number, "on": number % 2 == 0, "timestamp": ARRIVED - number}
    ).encode()


def tags(number):
    tag = {"value": number / 8, "timestamp": ARRIVED - number, "quality": 192, "unit": "bar"}
    return json.dumps({"tags": [{"name": f"tag{index}"} | tag for index in range(3)]}).encode()


def is_planned(plans, payload, topic=TOPIC, arrived=ARRIVED, options=DEFAULTS):
    return isinstance(plans.reading(topic, payload, arrived, True, options), Match)


def warmed(plans, topic=TOPIC, shape=flat):
    return [is_planned(plans, shape(number), topic) for number in range(40)][-1]


@pytest.mark.parametrize("shape", [flat, tags])
def test_a_steady_device_soon_has_a_plan(shape):
    assert warmed(cache.Plans(), shape=shape)


def test_a_plan_holds_only_for_its_topic_options_and_day():
    plans = cache.Plans()
    warmed(plans)
    assert not is_planned(plans, flat(1), topic="other")
    assert not is_planned(plans, flat(1), options=DEFAULTS._replace(arrival_time=True))
    assert not is_planned(plans, flat(1), arrived=ARRIVED + VALID_MS + 1)


def test_a_row_with_two_dates_is_dated_as_the_reader_does_also_in_a_backlog():
    def row(age_days):
        return json.dumps([["a", 5, iso8601(ARRIVED - age_days * DAY_MS), iso8601(ARRIVED - 3 * DAY_MS)]]).encode()

    plans = cache.Plans()
    warmed(plans, shape=lambda _: row(0))
    reading = plans.reading(TOPIC, row(5), ARRIVED, True, DEFAULTS)
    assert reading.advance()
    assert {value.time for value in reading.result.values} == {ARRIVED - 3 * DAY_MS}


def test_each_copy_of_a_fixed_text_counts_towards_the_memory():
    plans = cache.Plans()
    assert warmed(plans, shape=lambda number: json.dumps({"count": number, "recipe": "x" * 10_000}).encode())
    assert plans.size > 40_000


def test_a_topic_can_have_several_shapes():
    plans = cache.Plans()
    planned = [is_planned(plans, flat(number, "abc"[number % 3] * 4)) for number in range(600)]
    assert all(planned[-3:])


def test_a_device_that_always_changes_its_shape_causes_few_further_readings():
    plans, messages = cache.Plans(), 3 * cache.LEARNING_PRICE
    assert not any(is_planned(plans, flat(number, f"name{number}")) for number in range(messages))
    assert 0 < plans.learning_steps < messages / 50
    assert plans.size < 1000  # its useless plans are gone


def test_memory_is_limited_and_silent_topics_make_room():
    plans = cache.Plans(bytes_max=10_000, sweep_messages=1000)
    planned = [warmed(plans, f"plant/{number}") for number in range(20)]
    assert planned[0] and not planned[-1]
    assert plans.size <= 10_000
    assert [is_planned(plans, flat(number), "plant/new") for number in range(1500)][-1]


def test_a_payload_beyond_the_limits_has_no_plan():
    assert learned(TOPIC, json.dumps(list(range(learning.VALUES_MAX + 1))).encode()) is None
    assert learned(TOPIC, json.dumps({"a": 1, "b": "x" * (forms.PART_CHARS + 1)}).encode()) is None


# Sparkplug

LAYOUT = Layout("uns/plant/press/_", True, 0)
FIELD_OF_TYPE = {
    **dict.fromkeys([1, 2, 3, 5, 6, 7], "int_value"),
    **dict.fromkeys([4, 8, 13], "long_value"),
    **{9: "float_value", 10: "double_value", 11: "boolean_value", 12: "string_value"},
}


def content(field, chance):
    if field == "string_value":
        return chance.choice(["", "on", 'a "b"\n', "x" * (forms.PART_CHARS + 1 if chance.random() < 0.05 else 9)])
    if field == "boolean_value":
        return chance.random() < 0.5
    if field in ("int_value", "long_value"):
        large = [2**32 - 1] if field == "int_value" else [2**53, 2**53 + 1, 2**64 - 2**53, 2**64 - 1]
        return chance.choice([chance.randrange(128), chance.randrange(256), *large[: chance.randrange(5)]])
    if chance.random() < 0.2:
        form = "<f" if field == "float_value" else "<d"
        return chance.choice([*struct.unpack(form, chance.randbytes(struct.calcsize(form))), float("inf"), 0.0, -0.0])
    return round(chance.uniform(-1, 1) * 10 ** chance.randint(-4, 16), chance.randint(0, 10))


def add_property(metric, key, **fields):
    metric.properties.keys.append(key)
    metric.properties.values.add(**fields)


def birth():
    payload = Pb(timestamp=ARRIVED)
    for datatype in FIELD_OF_TYPE:
        metric = payload.metrics.add(name=f"folder/tag {datatype}", alias=datatype, datatype=datatype)
        if datatype % 3 == 0:
            add_property(metric, "engUnit", type=12, string_value="°C")
    return payload.SerializeToString()


def data(chance):
    payload = Pb(timestamp=ARRIVED - chance.randrange(2000), seq=1)
    for datatype in chance.choices([*FIELD_OF_TYPE, 9, 9, 10, 10], k=chance.randrange(8)):
        metric = payload.metrics.add(**chance.choice([{"alias": datatype}, {"name": f"folder/tag {datatype}"}]))
        oddity = chance.randrange(40)
        if oddity == 0:
            datatype = metric.datatype = chance.choice(list(FIELD_OF_TYPE))
        elif oddity == 1:
            add_property(metric, "Quality", type=3, int_value=chance.choice([0, 192, 500]))
        elif oddity == 2:
            add_property(metric, "engUnit", type=12, string_value="bar")
        elif oddity == 3:
            metric.is_null = True
        elif oddity == 4:
            metric.alias = 99
        elif oddity == 5:
            metric.is_historical = True
        elif oddity < 15:
            metric.timestamp = chance.choice([ARRIVED, ARRIVED, ARRIVED - 5, ARRIVED - 5, 1000])
        setattr(metric, FIELD_OF_TYPE[datatype], content(FIELD_OF_TYPE[datatype], chance))
    encoded = payload.SerializeToString()
    return encoded[: chance.randrange(len(encoded))] if chance.random() < 0.02 else encoded


@pytest.mark.parametrize("variations", [500, pytest.param(100_000, marks=pytest.mark.slow)])
@pytest.mark.timeout(1800)
def test_sparkplug_plan_gives_what_the_reader_gives(variations):
    chance, definitions, written = random.Random(1), Definitions(birth(), True, LAYOUT), 0
    for _ in range(variations):
        payload, options = data(chance), DEFAULTS._replace(arrival_time=chance.random() < 0.1)
        general, planned = (UsualReader(payload, definitions, ARRIVED, ARRIVED, True, options) for _ in range(2))
        assert general.advance()
        if general.has_failed:
            assert not planned.write_lines(LineWriter(False)) and planned.only_reading("node") is None
            continue
        for value in general.result.values:
            value.time = value.time or ARRIVED
        if assert_same_lines(planned, LAYOUT.base, general.result):
            written += 1
            readings, only = readings_in("node", general.result.values).readings, planned.only_reading("node")
            if len(readings) == 1:
                assert (for_ties(only), only.is_historical) == (for_ties(readings[0]), readings[0].is_historical)
            else:
                assert only is None
    assert written > variations / 2


def test_a_small_payload_with_very_many_long_names_is_read_in_steps():
    born, sent = Pb(timestamp=ARRIVED), Pb(timestamp=ARRIVED)
    for alias in range(1100):
        born.metrics.add(name=str(alias).ljust(1000, "x"), alias=alias, datatype=11)
        sent.metrics.add(alias=alias, boolean_value=True)
    definitions = Definitions(born.SerializeToString(), True, LAYOUT)
    reader = UsualReader(sent.SerializeToString(), definitions, ARRIVED, ARRIVED, True, DEFAULTS)
    assert reader.only_reading("node") is None and not reader.advance()
