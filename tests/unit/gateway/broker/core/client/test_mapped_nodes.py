"""A receiver of values gets each value once, although a mapping repeats it as Sparkplug."""

import pytest

from gateway.broker.features.mapped_port import MappedNodePort
from gateway.common.base.acl import READ, WRITE, Acl, Rule
from tests.support.core.core_rig import connect, core_of
from tests.support.sparkplug.messages import T0, data, nbirth, ndeath
from tests.support.sparkplug.named_values_rig import NamedValuesRig

LINE = ("line/+", "spBv1.0/g/+/+/#")
HALL = ("hall/+", "spBv1.0/g/+/e/#")
ELSEWHERE = ("hall/+", "spBv1.0/other/+/e/#")


def mapping_one_value(rig):
    """Return the topics that the collector gets."""
    b = rig.b
    port = b.router.port(MappedNodePort)
    rig.send(("line/temp", b"21.5"), qos=1)
    port.claim_node("g", "e")
    port.begin_node("g/e", 0, ndeath()[1], b.now)
    for topic, payload in (nbirth(), data(T0 + 1, 1, 21)):
        port.publish_for_node(topic, payload, T0, 1, b.now)
    return topics_of(rig)


def topics_of(rig):
    rig.b.advance(1000)
    collector = connect(rig.b, "historian", expiry=10**6)
    topics = [packet.topic for packet in collector.take_all()]
    collector.disconnect()
    return topics


@pytest.mark.parametrize(
    ("filters", "mappings", "gets_node"),
    [
        (["#"], [LINE], False),
        (["line/#", "spBv1.0/g/#"], [LINE, ELSEWHERE], False),
        (["spBv1.0/#"], [LINE], True),
        (["line/temp", "spBv1.0/#"], [LINE], True),
        (["line/#", "spBv1.0/#"], [LINE, HALL], True),
        (["#", "spBv1.0/g/+/e/#"], [LINE], True),
        (["#"], [], False),  # the mapping was removed during a stop
        (["line/#", "spBv1.0/#"], [], True),
    ],
)
def test_node_is_left_out_only_if_all_its_plain_topics_arrive_and_no_filter_names_it(filters, mappings, gets_node):
    topics = mapping_one_value(NamedValuesRig(filters=filters, mappings=mappings))
    assert ("spBv1.0/g/NDATA/e" in topics) == gets_node
    assert ("line/temp" in topics) == (filters != ["spBv1.0/#"])


def test_receiver_of_the_original_messages_gets_both():
    rig = NamedValuesRig(mappings=[LINE])
    other = connect(rig.b, "other", expiry=10**6)
    other.subscribe("#", qos=1)
    assert mapping_one_value(rig) == ["line/temp"]
    assert [packet.topic for packet in other.take_all()] == ["line/temp", "spBv1.0/g/NBIRTH/e", "spBv1.0/g/NDATA/e"]


def test_receiver_that_may_not_read_a_plain_topic_gets_the_node():
    acl = Acl([Rule(True, READ | WRITE, "#"), Rule(False, READ, "line/temp")], [], {})
    assert mapping_one_value(NamedValuesRig(mappings=[LINE], acl=acl)) == ["spBv1.0/g/NBIRTH/e", "spBv1.0/g/NDATA/e"]


def test_decoded_topics_of_the_node_are_left_out_too():
    rig = NamedValuesRig(sparkplug=False, filters=["line/#", "uns/#"], mappings=[LINE], decoded_prefix="uns")
    mapping_one_value(rig)
    policy = core_of(rig.b).sessions["historian"].policy
    assert (policy.withholds("uns/g/e/_/temp"), policy.withholds("uns/g/real/_/temp")) == (True, False)


@pytest.mark.parametrize("qos", [0, 1])
def test_real_node_that_takes_over_the_id_arrives_from_its_birth_on(qos):
    rig = NamedValuesRig(mappings=[LINE])
    assert mapping_one_value(rig) == ["line/temp"]
    rig.send(nbirth(), data(T0 + 5000, 1, 7), qos=qos)
    assert topics_of(rig) == ["spBv1.0/g/NBIRTH/e", "spBv1.0/g/NDATA/e"]
