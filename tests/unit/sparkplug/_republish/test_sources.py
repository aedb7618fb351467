from dataclasses import replace

from sparkplug._republish.sources import shape
from sparkplug.datatypes import DataType
from sparkplug.model import PropertySet, PropertyValue
from tests.support.sparkplug.messages import metric


def test_birth_comparison_ignores_metric_values_and_order() -> None:
    a, b = metric("a"), metric("b")
    unit = PropertySet({"unit": PropertyValue(DataType.String, "mm")})
    assert shape([a, b]) == shape([replace(b, value=7, timestamp=9), replace(a, alias=4)])
    for other in (replace(a, name="c"), replace(a, datatype=DataType.Int64), replace(a, properties=unit)):
        assert shape([a, b]) != shape([other, b])
