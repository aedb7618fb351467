from dataclasses import replace

import pytest

from sparkplug._metrics.metric_table import is_definition
from sparkplug._republish.device_names import own_device, to_own, to_source
from sparkplug.datatypes import DataType
from sparkplug.model import Metric, PropertySet, PropertyValue, Template
from sparkplug.topic import NodeId
from tests.support.sparkplug.messages import metric

ID = NodeId("g", "e")


def test_no_two_sources_get_the_same_name() -> None:
    ids = [("a", "b", None), ("a", "b", "c"), ("a:b", "c", None), ("a", "b:c", None), ("a%3Ab", "c", None)]
    names = [own_device(NodeId(group, node), device) for group, node, device in ids]
    assert names == ["a:b", "a:b:c", "a%3Ab:c", "a:b%3Ac", "a%253Ab:c"]


def test_template_references_round_trip() -> None:
    inner = Metric("in", datatype=DataType.Template, value=Template(template_ref="Inner"))
    outer = Metric("Outer", datatype=DataType.Template, value=Template(metrics=[inner], is_definition=True))
    own = to_own(outer, ID)
    assert isinstance(own.value, Template)
    assert own.name == "g:e:Outer"
    member = own.value.metrics[0].value
    assert isinstance(member, Template)
    assert member.template_ref == "g:e:Inner"
    assert to_source(own, ID) == outer
    assert is_definition(outer)
    assert not is_definition(inner)


def test_non_template_metrics_are_unchanged() -> None:
    one = metric("Axis", 1)
    assert to_own(one, ID) is one
    assert replace(one) == to_source(one, ID)


@pytest.mark.parametrize(("code", "standard"), [(191, 0), (192, 192), (255, 192), (256, 0), (500, 500)])
def test_quality_of_a_member_becomes_a_standard_int32(code, standard):
    quality = PropertyValue(DataType.UInt16, code)
    member = Metric("m", properties=PropertySet({"Quality": quality}))
    (own,) = to_own(Metric("t", value=Template(metrics=[member])), ID).value.metrics
    assert own.properties.values == {"Quality": PropertyValue(DataType.Int32, standard), "VendorQuality": quality}


@pytest.mark.parametrize("code", [None, 0, 192, 500])
def test_standard_or_null_quality_gets_no_vendor_copy(code):
    given = Metric("m", properties=PropertySet({"Quality": PropertyValue(DataType.Int32, code)}))
    assert to_own(given, ID) == given
