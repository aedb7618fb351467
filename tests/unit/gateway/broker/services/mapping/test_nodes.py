"""The stored form and the messages of a mapped node."""

import json

from gateway.broker.services.mapping.nodes import MappedNode, Metric, Source
from gateway.broker.services.mapping.steps import finish
from gateway.values.model import BAD
from sparkplug.datatypes import DataType
from sparkplug.sparkplug_b_pb2 import Payload as Pb
from sparkplug.topic import NodeId


def device():
    return Source(MappedNode(NodeId("g", "n"), "m", 255), "d", "t", None)


def test_every_stored_field_of_a_source_is_restored():
    source, restored = device(), device()
    source.alive, source.heard, source.saved, source.heard_once = True, 11, 12, True
    source.metrics = {
        "x": Metric(DataType.Double, 1.5, 100, "m", BAD, "bar", 3, (4, 5), 6),
        "y": Metric(DataType.Int64, 2, 7, "other"),
    }
    source.pending = {"x": [Metric(DataType.Double, 0.5, 90, "m", BAD, "psi")], "y": []}
    restored.restore(json.loads(source.pack()))
    assert vars(restored) | {"node": source.node} == vars(source)


def test_sequence_numbers_wrap_and_a_rebirth_keeps_its_session():
    source = device()
    for _ in range(2):
        finish(source.node.births(0))
        assert source.node.bd_seq == 0
    assert [Pb.FromString(finish(source.node.data(source, [], 0, False))[1]).seq for _ in range(256)] == [
        *range(1, 256),
        0,
    ]


def test_all_superseded_readings_are_sent_even_if_equal_and_uncertain_ones_are_stale():
    source = device()
    source.pending["x"] = [Metric(DataType.Int64, 1, at, "m", quality=64) for at in range(1002)]
    source.metrics["x"] = source.pending["x"][-1]
    sent = [
        metric for _, payload in finish(source.node.superseded(source, 0)) for metric in Pb.FromString(payload).metrics
    ]
    assert [metric.timestamp for metric in sent] == list(range(1001))
    assert sent[0].properties.values[0].int_value == 500
