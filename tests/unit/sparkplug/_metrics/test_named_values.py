"""Named rows from a message and its birth."""

import math

import pytest

from sparkplug._metrics.birth import Birth
from sparkplug._metrics.named_values import Dictionary
from sparkplug.datatypes import DataType
from sparkplug.model import DataSet, Metric, Payload
from sparkplug.payload import encode
from sparkplug.sparkplug_b_pb2 import Payload as Pb


def unit(name):
    return {"keys": ["engUnit"], "values": [{"type": 12, "string_value": name}]}


def born(*metrics):
    return Birth(Pb(metrics=metrics), 1, True)


def test_members_inherit_from_their_instance_and_take_units_from_the_node():
    declared = [Pb.Metric(name=name, properties=unit("l/s")) for name in "ab"]
    node = born(Pb.Metric(name="Pump", template_value={"is_definition": True, "metrics": declared}))
    members = [
        Pb.Metric(name="a", datatype=3, int_value=1),
        Pb.Metric(name="b", datatype=3, timestamp=7, properties=unit("bar")),
    ]
    bad = {"keys": ["Quality"], "values": [{"type": 3, "int_value": 0}]}
    pump = Pb.Metric(
        name="p",
        datatype=19,
        timestamp=6,
        is_historical=True,
        properties=bad,
        template_value={"template_ref": "Pump", "metrics": members},
    )
    rows, _ = Dictionary(born(pump), node).values(Pb(timestamp=5, metrics=[pump]), False)
    assert [tuple(row.values()) for row in rows] == [
        ("p/a", "Int32", 1, 6, 0, "l/s", True),
        ("p/b", "Int32", None, 7, 0, "bar", True),
    ]


@pytest.mark.parametrize(
    ("datatype", "value", "shown"),
    [
        (
            DataType.FloatArray,
            [0.1, 16777215.0, math.inf, -math.inf, math.nan],
            [0.1, 16777215.0, "Infinity", "-Infinity", "NaN"],
        ),
        (DataType.Double, 0.10000000149011612, 0.10000000149011612),
        (DataType.DateTimeArray, [5], [5]),
        (DataType.Bytes, b"\xff", "/w=="),
        (DataType.DataSet, DataSet(["c"], [9], [[0.1]]), {"columns": ["c"], "types": ["Float"], "rows": [[0.1]]}),
    ],
)
def test_values_get_their_shortest_exact_json_form(datatype, value, shown):
    message = Pb.FromString(encode(Payload(1, [Metric("m", datatype=datatype, value=value)])))
    (row,), _ = Dictionary(born(*message.metrics)).values(message, False)
    assert row["value"] == shown


def test_invalid_values_cost_no_other_row_and_the_first_is_reported():
    message = Pb(metrics=[Pb.Metric(alias=1, int_value=value) for value in (300, 400, 7)])
    rows, fault = Dictionary(born(Pb.Metric(name="m", alias=1, datatype=5))).values(message, False)
    assert ([row["value"] for row in rows], fault) == ([7], "alias 1: 300 is out of the range of UInt8")


def test_written_names_keep_a_value_s_own_unit_and_datatype():
    message = Pb(
        metrics=[Pb.Metric(alias=1), Pb.Metric(alias=9), Pb.Metric(alias=1, datatype=4, properties=unit("cm"))]
    )
    Dictionary(born(Pb.Metric(name="m", alias=1, datatype=3, properties=unit("mm")))).write_names(message)
    assert list(message.metrics) == [
        Pb.Metric(name="m", datatype=3, properties=unit("mm")),
        Pb.Metric(name="m", datatype=4, properties=unit("cm")),
    ]


def test_excerpt_defines_each_used_metric_once():
    used = [
        Pb.Metric(name="m", alias=0, datatype=3, properties=unit("mm")),
        Pb.Metric(name="bdSeq", alias=2, datatype=4),
    ]
    message = Pb(metrics=[Pb.Metric(alias=alias) for alias in (0, 0, 2, 9)])
    assert Dictionary(born(*used, Pb.Metric(name="unused"))).excerpt(message) == Pb(seq=0, metrics=used)


@pytest.mark.parametrize(
    ("fields", "cause"),
    [
        ({"datatype": 3}, "no valid name"),
        ({"name": "a"}, "no known datatype"),
        (
            {
                "name": "a",
                "datatype": 19,
                "template_value": {"metrics": [{"name": "x", "datatype": 3}, {"datatype": 3}]},
            },
            "has no name",
        ),
    ],
)
def test_metric_without_a_name_or_type_is_reported_and_the_next_is_read(fields, cause):
    metrics = [Pb.Metric(alias=1, **fields), Pb.Metric(name="b", datatype=3)]
    rows, fault = Dictionary(born(*metrics)).values(Pb(metrics=metrics), False)
    assert [row["name"] for row in rows] == ["b"]
    assert cause in fault


def test_naming_drops_definitions_and_strangers_and_keeps_a_new_member():
    definition = Pb.Metric(name="Pump", datatype=19, template_value={"is_definition": True})
    dictionary = Dictionary(born(definition, Pb.Metric(name="p", alias=1, datatype=19)))
    pump = Pb.Metric(alias=1, template_value={"metrics": [{"name": "new", "datatype": 3, "int_value": 4}]})
    message = Pb(metrics=[definition, Pb.Metric(name="stranger"), pump])
    assert "stranger" not in dictionary.names_in(message)
    dictionary.write_names(message)
    assert [metric.name for metric in message.metrics] == ["p"]
    assert [(row["name"], row["value"]) for row in dictionary.values(message, False)[0]] == [("p/new", 4)]


@pytest.mark.parametrize(("quality", "names"), [(0, ["p/a", "p/inner/b"]), (500, ["p/a", "p/inner/b"]), (192, [])])
def test_quality_of_an_instance_without_members_concerns_them_all(quality, names):
    inner = Pb.Metric(name="inner", datatype=19, template_value={"metrics": [Pb.Metric(name="b", datatype=10)]})
    members = [Pb.Metric(name="a", datatype=3, int_value=1), inner]
    birth = born(Pb.Metric(name="p", datatype=19, template_value={"metrics": members}))
    properties = {"keys": ["Quality"], "values": [{"type": 3, "int_value": quality}]}
    empty = Pb.Metric(name="p", properties=properties, template_value={"is_definition": False})
    rows, fault = Dictionary(birth).values(Pb(timestamp=5, metrics=[empty]), False)
    assert [(row["name"], row["value"], row["quality"]) for row in rows] == [(name, None, quality) for name in names]
    assert not fault
