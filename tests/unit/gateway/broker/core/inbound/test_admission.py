"""What a full store still admits, and what a refusal means for the report."""

import pytest

from gateway.broker.core.model.outcomes import LOST, UNCERTAIN
from gateway.common.base.uplink_config import IN, Rule
from gateway.mqtt.packets import Ack
from tests.support.core.core_rig import backlog_of, broker, connect, core_of, pretend_usage
from tests.support.core.declared_collector import DeclaredCollectorRig
from tests.support.core.pressure_rig import MIB, collect, offline
from tests.unit.gateway.broker.core.known_state import assert_items
from tests.unit.gateway.broker.features.uplink.connected_uplink import ConnectedUplink


@pytest.mark.parametrize(
    ("topic", "body", "waits"),
    [
        ("kept", b"22", False),
        ("kept", b"333", True),
        ("new", b"1", True),
        ("new", b"", False),
        ("q/kept", b"1", True),
        ("q/kept", b"", False),
        ("q/new", b"", True),
    ],
)
def test_full_store_admits_only_retained_messages_that_need_no_room(topic, body, waits):
    b = broker(store_bytes_max=MIB)
    offline(b, "s", "q/#")
    plc = connect(b, "plc")
    for kept in ("kept", "q/kept"):
        plc.put(kept, b"11", retain=True)
    pretend_usage(b, MIB)
    plc.publish(topic, body, 1, retain=True)
    assert bool(core_of(b).paused_connections) == waits


@pytest.mark.parametrize(("version", "kind"), [(4, UNCERTAIN), (5, LOST)])
@pytest.mark.parametrize("topic", ["t", "$delayed/5/t"])
def test_refusal_is_a_certain_gap_unless_the_publisher_repeats_the_message(version, kind, topic):
    b = broker(retained_bytes_max=1, delayed_bytes_max=1)
    plc = connect(b, "plc", version)
    core_of(b).outcomes.on = True
    plc.publish(topic, b"1", 1, retain=True)
    assert [(loss.topic, loss.kind) for loss in core_of(b).outcomes.take_losses()] == [(b"t", kind)]
    assert plc.link.closed == (version == 4)


@pytest.mark.parametrize("qos", [1, 2])
def test_mqtt_311_publisher_waits_at_the_receive_maximum(qos):
    b = broker(receive_maximum=2)
    offline(b, "s", "t")
    plc = connect(b, "plc", 4)
    b.hold()
    for _ in range(5):
        plc.publish("t", b"1", qos)
    assert backlog_of(b, "s").count == 2
    b.release()
    assert [ack.pid for ack in plc.drain()] == [1, 2, 3, 4, 5]


def test_qos_0_for_a_collector_waits_for_room():
    rig = DeclaredCollectorRig(store_bytes_max=MIB)
    plc = connect(rig.b, "plc")
    pretend_usage(rig.b, 2 * MIB)
    plc.publish("line/a", b"1")
    assert rig.row()["matched"] == 0
    pretend_usage(rig.b, 0)
    rig.b.pump()
    assert_items(rig.row(), queue_messages=1, drops={})


def test_remote_brokers_message_is_delivered_even_if_it_cannot_be_retained():
    up = ConnectedUplink(rules=[Rule(IN, "t")])
    up.peer.grant()
    up.b.limits.retained_bytes_max = 1
    offline(up.b, "s", "t")
    up.peer.publish("t", b"1", 1, 7, retain=True)
    assert (up.peer.expect(Ack).reason, collect(up.b, "s"), up.b.router.drops(0)) == (0, [1], {"retained_full": 1})


def test_retransmission_of_a_looped_message_is_counted_once():
    up = ConnectedUplink()
    peer = connect(up.b, "other")
    for dup in (False, True):
        peer.publish("t", b"1", 2, pid=7, dup=dup, user_property=[("uplink-origin", "g1")])
        peer.expect("PUBREC", pid=7)
    assert up.b.router.drops(0) == {"loop": 1}
