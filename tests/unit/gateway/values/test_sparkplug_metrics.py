"""The reader of usual Sparkplug metrics."""

import pytest

from gateway.common.base.value_options import DEFAULTS
from gateway.values.sparkplug_metrics import Definitions, Layout, UsualReader
from sparkplug.sparkplug_b_pb2 import Payload as Pb
from tests.support.sparkplug import spb_bytes as spb

T = 1_772_439_300_000


def reader_of(*metrics, of_node=True, time=T):
    payload = spb.payload(*metrics, time=time, seq=0)
    reader = UsualReader(payload, Definitions(payload, of_node, Layout("d", False, 0)), T + 1, T + 2, True, DEFAULTS)
    assert reader.advance()
    return reader


@pytest.mark.parametrize(
    ("datatype", "varint", "values"),
    [
        (1, "7f", [127]),
        (1, "8001", [-128]),
        (1, "8002", []),
        (1, "80ffffff0f", [-128]),
        (1, "fffeffff0f", []),
        (2, "808002", [-32768]),
        (3, "8080808008", [-(2**31)]),
        (5, "ff01", [255]),
        (5, "8002", []),
    ],
)
def test_an_integer_beyond_its_width_is_left_to_the_full_decoder(datatype, varint, values):
    reader = reader_of(bytes.fromhex(f"0a0161 20{datatype:02x} 50{varint}"))
    assert ([value.value for value in reader.result.values], reader.has_failed) == (values, not values)


@pytest.mark.parametrize(("of_node", "time", "times"), [(True, T, []), (False, T, [T]), (False, 0, [T + 1])])
def test_a_device_may_have_a_metric_with_the_name_of_a_nodes_own(of_node, time, times):
    assert [
        value.time for value in reader_of(b"\x0a\x05bdSeq\x20\x03\x50\x01", of_node=of_node, time=time).result.values
    ] == times


def encoded(name="a", **fields):
    return Pb.Metric(name=name, **fields).SerializeToString()


@pytest.mark.parametrize(
    ("fields", "value"),
    [
        ({"datatype": 3}, None),
        ({"datatype": 8, "long_value": 5}, 5),
        ({"datatype": 7, "long_value": 2**32 - 1}, 2**32 - 1),
        ({"datatype": 3, "int_value": 5, "is_transient": True}, 5),
    ],
)
def test_rare_but_plain_metric_is_read(fields, value):
    assert [found.value for found in reader_of(encoded(**fields)).result.values] == [value]


@pytest.mark.parametrize(
    "fields",
    [
        {"int_value": 1},
        {"datatype": 16},
        {"datatype": 3, "double_value": 1.5},
        {"datatype": 10, "float_value": 1.5},
        {"datatype": 3, "boolean_value": True},
        {"datatype": 3, "string_value": "1"},
        {"datatype": 4, "int_value": 1},
        {"datatype": 8, "int_value": 1},
        {"datatype": 7, "long_value": 2**32},
        {"datatype": 13, "long_value": 2**63},
        {"datatype": 3, "long_value": 1},
        {"datatype": 3, "timestamp": 2**63 + T},
        {"datatype": 3, "name": "", "alias": 1},
        {"datatype": 3, "properties": {"keys": ["Quality"], "values": [{"type": 12, "string_value": "bad"}]}},
        {"datatype": 3, "properties": {"keys": ["engUnit"], "values": [{"type": 12, "string_value": "u" * 65}]}},
    ],
)
def test_metric_that_does_not_fit_its_declaration_is_left_to_the_full_decoder(fields):
    reader = reader_of(encoded(**fields))
    assert (reader.has_failed, reader.result.values) == (True, [])


def test_one_metric_of_a_birth_can_be_read_alone():
    payload = spb.payload(*(encoded(name, datatype=3) for name in ("bdSeq", "a", "b", "c")), time=T, seq=0)
    definitions = Definitions(payload, True, Layout("d", True, 0))
    reader = UsualReader(payload, definitions, T, T, True, DEFAULTS)
    reader.only_name = "b"
    assert reader.advance()
    assert (definitions.names(), [value.topic for value in reader.result.values]) == (["a", "b", "c"], ["d/b"])
