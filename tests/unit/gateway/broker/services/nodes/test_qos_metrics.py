"""Which metrics of a birth are taken, or offered, as the setting for a node's QoS."""

import pytest

from gateway.broker.services.nodes.birth_facts import LIKELY_MAX, is_qos_setting, likely_qos_metrics, read_birth
from gateway.broker.services.nodes.facts import NodeFacts
from sparkplug.datatypes import DataType
from sparkplug.model import Metric, Payload
from sparkplug.payload import encode


def integer(name, value=0):
    return Metric(name, datatype=DataType.Int32, value=value)


@pytest.mark.parametrize("name", ["Node Control/QoS", "CMD/Node Control/QoS", "CMD/qos", "Acme/Settings/MQTT QoS"])
def test_setting_is_recognised_under_a_librarys_prefix(name):
    assert is_qos_setting(integer(name))


@pytest.mark.parametrize("name", ["DATA/Settings/QoS", "ATTR/Config/QoS", "Line/QoS", "Settings/Level"])
def test_metric_that_may_be_something_else_is_only_offered(name):
    assert not is_qos_setting(integer(name))
    assert likely_qos_metrics([integer("bdSeq"), integer("Parts"), integer("Settings/Speed", 40), integer(name)]) == [
        name
    ]


def test_list_is_limited_and_begins_with_the_names_that_say_qos():
    metrics = [
        *(integer(f"Settings/{number}") for number in range(100)),
        Metric("qos", None, None, DataType.String, "0"),
    ]
    likely = likely_qos_metrics(metrics)
    assert (likely[0], len(likely)) == ("qos", LIKELY_MAX)


@pytest.mark.parametrize("order", [1, -1])
def test_nodes_own_setting_is_preferred_to_that_of_a_part(order):
    facts = NodeFacts("plant/press")
    read_birth(facts, encode(Payload(1, [integer("Node Control/QoS"), integer("Modem/Config/QoS")][::order])))
    assert facts.qos_setting == {"metric": "Node Control/QoS", "datatype": "Int32", "value": 1}
