"""Payload shapes of devices, gateways and clouds give the values that a user expects, or the reader states a doubt.

The cases in shapes.jsonl are model-labelled, and their names and numbers are made up. The ``source`` of a shape is a
public "document" or the model's "memory", which may differ from the product. A case has:

- ``values``: the readings that matter. The topic or the name holds each part of ``name``. ``second`` counts from
  2026-03-02T10:00:00Z, and is null for the arrival time.
- ``options``, if it needs any. The reader must suggest them, in this order. ``device_field`` is an exception: a
  single device keeps its names, and several get their prefixes without the option.
- ``misread_with``, if no suggested option gives these values: the doubts that the reader states instead.
"""

import pytest

from gateway.common.base.value_options import DEFAULTS
from gateway.common.settings.groups.values import VALUES
from gateway.manage.value_review.review import explain
from gateway.values.model import GOOD
from tests.unit.gateway.values.shapes import ARRIVED, SHAPES, START

READABLE = [shape for shape in SHAPES if "misread_with" not in shape]
MISREAD = [shape for shape in SHAPES if "misread_with" in shape]


def explained(topic, payload, options=None):
    return explain(topic, payload.encode(), ARRIVED, True, VALUES.parse(options) if options else DEFAULTS)


def matches(value, expected, topic):
    time = ARRIVED if expected["second"] is None else START + 1000 * expected["second"]
    return (
        all(part in f"{topic}/{value.name}" for part in expected["name"])
        and ("not_in_name" not in expected or expected["not_in_name"] not in value.name)
        and expected["value"] in (value.value, value.charted())
        and (value.time, value.quality) == (time, expected.get("quality", GOOD))
        and value.unit == expected.get("unit", value.unit)
    )


def missing(shape, result):
    topic = shape["topic"]
    return [wanted for wanted in shape["values"] if not any(matches(value, wanted, topic) for value in result.values)]


@pytest.mark.parametrize("shape", READABLE, ids=lambda shape: shape["id"])
def test_shape_is_right_by_default_or_with_suggested_options(shape):
    applied = {}
    suggested = set()
    result = explained(shape["topic"], shape["payload"])
    for option, setting in shape.get("options", {}).items():
        suggested.update(pair for doubt in result.doubts.values() for pair in doubt.options.items())
        is_suggested = (option, setting) in suggested or (option, "") in suggested  # the user fills in an empty one
        assert is_suggested or option == "device_field"
        applied[option] = setting
        result = explained(shape["topic"], shape["payload"], applied)
    assert missing(shape, result) == []


@pytest.mark.parametrize("shape", MISREAD, ids=lambda shape: shape["id"])
def test_misread_shape_gets_a_note(shape):
    doubts = explained(shape["topic"], shape["payload"]).doubts
    assert doubts
    assert list(doubts) == shape["misread_with"]


@pytest.mark.parametrize(
    "payload",
    [
        '{"temperature":21.5,"humidity":40}',
        '{"id":7,"temperature":21.5}',
        '{"id":"oven","temperature":21.5}',
        '{"status":"running","speed":120}',
        '{"state":"ON","power":12.5}',
        '{"name":"oven","temp":180,"door":false}',
        '{"status":1,"count":4411}',
        '{"timestamp":1772445600000,"rpm":1450,"state":2}',
        '{"time":"2026-03-02T10:00:00Z","good":410,"scrap":3,"order":"A-1009"}',
        '{"voltage":230.1,"current":4.2,"power_factor":0.93,"frequency":50}',
        '{"status":"ok","uptime":86400,"rssi":-61,"version":"1.4.2"}',
        '{"id":"m-17","name":"Lathe","status":"idle","state":0,"load":0.0}',
        '{"battery":97,"linkquality":120,"contact":true,"mode":"auto","error":false}',
        '{"source":"mains","volts":230}',
        '{"order_id":"A-1009","part_id":"P7","cycles":1771000000}',
        '{"line_id":"line1","speed":120}',
        '{"time":{"value":15,"unit":"s"}}',
        '{"place":"Hall 2, line 4","text":"Error: 5","url":"http://plc:8080","shift":"06:00-14:00","load":3}',
        '{"link":1,"link_quality":120,"run":true,"run_time":86400,"door":1,"door_status":"open"}',
    ],
)
def test_flat_json_gets_no_note(payload):
    assert explained("plant/line1/cell", payload).notes == []


def test_time_with_a_unit_is_a_reading():
    result = explained("plant/oven", '{"time":{"value":15,"unit":"s"},"temp":180}')
    assert [(value.name, value.value, value.unit) for value in result.values] == [("time", 15, "s"), ("temp", 180, "")]
    assert result.rejected_times == 0
