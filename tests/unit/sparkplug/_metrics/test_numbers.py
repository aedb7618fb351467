"""A value changes its datatype only if it stays the same number."""

import math

import pytest

from sparkplug._metrics.numbers import convert
from sparkplug.datatypes import DataType as T
from sparkplug.sparkplug_b_pb2 import Payload as Pb


@pytest.mark.parametrize(
    ("old", "value", "new", "expected"),
    [
        (T.Int64, {"long_value": 2**64 - 5}, T.Double, {"double_value": -5.0}),
        (T.Int64, {"is_null": True}, T.Double, {"is_null": True}),
        (T.UInt64, {"long_value": 2**63}, T.Double, {"double_value": 2.0**63}),
        (T.Double, {"double_value": -5.0}, T.Int64, {"long_value": 2**64 - 5}),
        (T.Int64, {"long_value": 2**53 + 1}, T.Double, None),
        (T.Int64, {"long_value": 2**64 - 5}, T.UInt64, None),
        (T.Double, {"double_value": 0.5}, T.Int64, None),
        (T.Double, {"double_value": math.inf}, T.Int64, None),
        (T.Double, {"string_value": "5"}, T.Int64, None),
        (T.Int64, {"long_value": 5}, T.DateTime, None),
    ],
)
def test_conversion_is_exact_or_refused(old, value, new, expected):
    metric = Pb.Metric(datatype=old, **value)
    assert convert(metric, old, new) == (expected is not None)
    assert metric == (Pb.Metric(datatype=new, **expected) if expected else Pb.Metric(datatype=old, **value))
