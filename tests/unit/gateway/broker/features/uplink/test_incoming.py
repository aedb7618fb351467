"""What an uplink receives but does not route."""

import pytest

from gateway.common.base.uplink_config import BOTH, IN, Rule
from gateway.mqtt.packets import Ack
from tests.support.core.core_rig import core_of
from tests.support.core.pressure_rig import collect, offline
from tests.support.uplink.uplink_rig import dial, gateway, uplink
from tests.unit.gateway.broker.features.uplink.connected_uplink import ConnectedUplink


def test_replayed_topics_are_acknowledged_and_neither_routed_nor_forwarded():
    up = ConnectedUplink(rules=[Rule(BOTH, "#", "", "site/")])
    up.b.limits.withheld = {"$uplink/up": ["t"]}
    up.peer.grant()
    offline(up.b, "s", "#")
    for number, topic in enumerate(("site/t", "site/u"), 1):
        up.peer.publish(topic, b"%d" % number, 1, number)
        assert up.peer.expect(Ack).packet_id == number
    assert (collect(up.b, "s"), up.send(1)) == ([2], [])


def test_oversized_message_is_one_gap_on_its_local_topic():
    b = gateway(uplink(Rule(IN, "#", "here/", "there/", 2)), max_packet_bytes=200)
    peer = dial(b, version=4)
    peer.accept()
    core_of(b).outcomes.on = True
    for _ in range(2):
        peer.publish("there/a", bytes(500), 2, 1)
    assert [(loss.topic, loss.count) for loss in core_of(b).outcomes.take_losses()] == [(b"here/a", 1)]


@pytest.mark.parametrize(
    ("topic", "expiry_ms", "routed"),
    [("spBv1.0/g/NCMD/e", 1000, []), ("spBv1.0/g/NCMD/e", 0, [1]), ("line/NCMD/e", 1000, [1])],
)
def test_only_a_command_that_can_expire_is_dropped_for_its_unknown_age(topic, expiry_ms, routed):
    up = ConnectedUplink(rules=[Rule(IN, "#")])
    up.b.limits.command_expiry_ms = expiry_ms
    offline(up.b, "s", "#")
    up.connect()
    up.peer.publish(topic, b"1", 1, 7)
    assert collect(up.b, "s") == routed


def test_heartbeat_topic_is_not_routed_at_qos_1_either():
    up = ConnectedUplink({"beat_topic": "beat"}, rules=[Rule(IN, "#")])
    offline(up.b, "s", "#")
    up.peer.publish("beat", b"1", 1, 7)
    assert collect(up.b, "s") == []
