"""Commands have their datatypes, and a UInt32 in the node's own field."""

import pytest

from sparkplug.commands import encode_command
from sparkplug.datatypes import DataType
from sparkplug.model import Metric
from sparkplug.payload import decode
from sparkplug.sparkplug_b_pb2 import Payload as Pb


@pytest.mark.parametrize(
    ("born", "field"),
    [
        ({"datatype": DataType.UInt32, "long_value": 0}, "long_value"),
        ({"datatype": DataType.UInt32, "int_value": 0}, "int_value"),
        ({"datatype": DataType.UInt32, "is_null": True}, "int_value"),
        ({"datatype": DataType.Int64, "long_value": 0}, "int_value"),
    ],
)
def test_uint32_is_in_the_field_of_the_birth(born, field):
    birth = decode(Pb(metrics=[Pb.Metric(name="QoS", **born)]).SerializeToString())
    payload = encode_command([Metric("QoS", None, 5, DataType.UInt32, 1)], 5, birth.metrics)
    assert list(Pb.FromString(payload).metrics) == [Pb.Metric(name="QoS", timestamp=5, datatype=7, **{field: 1})]
