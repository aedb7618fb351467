"""The encoding of a PUBLISH on an uplink."""

import pytest

from gateway.broker.core.model.backlog import Delivery
from gateway.broker.core.model.message import Message
from gateway.broker.features.uplink.forwarding import drop_reason
from gateway.broker.features.uplink.port import UplinkPort
from gateway.common.base.loop_prevention import add_hop, first_mark
from gateway.common.base.uplink_config import OUT, Rule, Uplink
from gateway.mqtt.packets import Publish
from gateway.mqtt.user_properties import encode_pair
from tests.support.core.core_rig import connect, fill, session_of
from tests.support.core.memory import MemoryBroker
from tests.support.mqtt import wire_format as mqtt
from tests.support.uplink.uplink_rig import Peer, configure, dial, gateway, uplink
from tests.unit.gateway.broker.core.fields import changed
from tests.unit.gateway.broker.features.uplink.connected_uplink import ConnectedUplink

MARK = first_mark("g1")


def connected(*rules: Rule, version: int = 5, **allowed: int) -> tuple[MemoryBroker, Peer]:
    b = gateway(uplink(*rules))
    peer = dial(b, version=version)
    peer.accept(False, **allowed)
    return b, peer


def test_publish_has_the_mapped_topic_payload_and_loop_marker() -> None:
    b, peer = connected(Rule(OUT, "a/#", "l/", "r/"))
    publisher = connect(b, "p")
    publisher.put("l/a/1", b"one", 1)
    publisher.put("l/b", b"two", 1)
    publisher.put("l/a/1", b"three", 0)
    found = peer.publishes()
    assert [(p.topic, p.payload, p.qos, p.props) for p in found] == [
        (b"r/a/1", b"one", 1, MARK),
        (b"r/a/1", b"three", 0, MARK),
    ]


def test_qos_is_capped_by_the_rule_and_by_the_remote_broker() -> None:
    for qos, most, got in ((2, 2, [0, 1, 2]), (1, 2, [0, 1, 1]), (0, 2, [0, 0, 0]), (2, 1, [0, 1, 1])):
        allowed = {"maximum_qos": most} if most < 2 else {}
        b, peer = connected(Rule(OUT, "t", qos=qos), **allowed)
        publisher = connect(b, "p")
        for sent in range(3):
            publisher.put("t", b"", sent)
        assert [p.qos for p in peer.publishes()] == got, (qos, most)
        assert len(session_of(b, "$uplink/up").inflight) == len([one for one in got if one])


def test_publisher_properties_and_remaining_expiry_are_forwarded() -> None:
    b, peer = connected(Rule(OUT, "t"))
    connect(b, "p").put("t", b"x", 1, content_type="text", message_expiry_interval=100, user_property=("k", "v"))
    p = peer.take()
    assert p.expiry == 100
    assert p.props == b"\x03\x00\x04text" + encode_pair(b"k", b"v") + MARK
    peer.link.close()
    connect(b, "p").put("t", b"y", 1, message_expiry_interval=100)
    b.advance(40_000)
    peer = dial(b)
    peer.accept(True)
    assert peer.take().expiry == 60


def test_mqtt_311_remote_broker_gets_the_message_without_properties() -> None:
    b, peer = connected(Rule(OUT, "t", "", "r/"), version=4)
    connect(b, "p").put("t", b"x", 1, content_type="text", user_property=("k", "v"))
    p = peer.expect(Publish)
    assert (p.topic, p.payload, p.props) == (b"r/t", b"x", b"")


def test_retain_flag_is_forwarded_if_the_uplink_and_remote_broker_allow_it() -> None:
    for own, allowed, kept in ((True, {}, True), (True, {"retain_available": 0}, False), (False, {}, False)):
        up = uplink(Rule(OUT, "t"))
        up.retain = own
        b = gateway(up)
        peer = dial(b)
        peer.accept(False, **allowed)
        connect(b, "p").put("t", b"x", 1, retain=True)
        assert peer.expect(Publish).retain is kept


def test_existing_retained_messages_are_sent_once() -> None:
    b = gateway()
    connect(b, "p").put("t", b"old", 1, retain=True)
    b.router.port(UplinkPort).configure([uplink(Rule(OUT, "t"))], "g1", 8, b.now)
    b.pump()
    for expected in ([b"old"], []):
        peer = dial(b)
        peer.accept(True)
        found = [peer.take()] if expected else peer.publishes()
        assert [(p.payload, p.retain) for p in found] == [(payload, True) for payload in expected]
        peer.link.close()
        b.router.port(UplinkPort).configure([uplink(Rule(OUT, "t"))], "g1", 8, b.now)


def test_message_one_byte_over_the_size_limit_of_the_remote_broker_is_dropped() -> None:
    for version, props in ((5, len(MARK) + 1), (4, 0)):
        frame = 2 + 2 + 3 + 2 + props  # header, topic, id, properties
        up = uplink(Rule(OUT, "t", "", "r/"))
        b = gateway(up)
        peer = dial(b, version=version)
        if version == 5:
            peer.accept(maximum_packet_size=frame + 10)
        else:
            peer.accept()
            peer.link.client.max_packet = frame + 10
        publisher = connect(b, "p")
        publisher.put("t", b"x" * 11, 1)
        publisher.put("t", b"x" * 10, 1)
        publisher.put("t", b"x" * 13, 0)
        assert [p.payload for p in peer.publishes()] == [b"x" * 10]
        s = session_of(b, "$uplink/up")
        assert b.router.core.counters.drops(s.sid) == {"too_large": 2}
        assert s.backlog_length() == 1


def test_message_at_the_hop_limit_is_not_forwarded() -> None:
    b = gateway(uplink(Rule(OUT, "t")), hops_max=2)
    peer = dial(b)
    peer.accept()
    publisher = connect(b, "p")
    for qos in (0, 1):
        for n in (1, 2, 3):
            value = [("uplink-origin", "g0"), ("uplink-hops", str(n))]
            publisher.put("t", b"%d" % n, qos, user_property=value)
    found = peer.publishes()
    props = encode_pair(b"uplink-origin", b"g0") + encode_pair(b"uplink-hops", b"1")
    assert [(p.payload, p.qos, p.props) for p in found] == [(b"1", qos, add_hop(props, MARK)) for qos in (0, 1)]
    assert b.router.core.counters.drops(session_of(b, "$uplink/up").sid) == {"loop": 4}


def test_queued_message_that_no_longer_matches_a_rule_is_dropped() -> None:
    b = gateway(uplink(Rule(OUT, "a"), Rule(OUT, "b")))
    publisher = connect(b, "p")
    publisher.put("a", b"1", 1)
    publisher.put("b", b"2", 1)
    b.router.port(UplinkPort).configure([Uplink("up", [Rule(OUT, "b")])], "g1", 8, b.now)
    peer = dial(b)
    peer.accept()
    assert [p.payload for p in peer.publishes()] == [b"2"]
    s = session_of(b, "$uplink/up")
    assert b.router.core.counters.drops(s.sid) == {"no_rule": 1}
    assert s.backlog_length() == 1


@pytest.mark.parametrize("limit", [{"max_payload": 1}, {"rules": [Rule(OUT, "other")]}])
def test_retransmission_obeys_new_settings(limit):
    up = ConnectedUplink()
    fill(up.b, "t", 1, start=10)
    configure(up.b, changed(uplink(Rule(OUT, "t/#")), **limit))
    up.connect()
    assert (up.peer.publishes(), up.row()["dead_letters"]) == ([], 1)


@pytest.mark.parametrize("remaining", [16_383, 16_384])
def test_size_limit_counts_the_longer_header_of_a_large_packet(remaining):
    up = ConnectedUplink({"version": 4})
    delivery = Delivery(Message(b"t", bytes(remaining - 5), 1, False), 1, False, None, None)
    size = len(mqtt.publish("t", delivery.message.payload, 1, False, False, 1, 4))
    for max_packet, reason in ((size, ""), (size - 1, "too_large")):
        up.connection.max_packet = max_packet
        assert drop_reason(up.connection, up.remote, delivery, up.b.now) == reason


@pytest.mark.parametrize("retains", [False, True])
def test_new_remote_session_gets_the_retained_messages_again_only_if_it_retains_them(retains):
    up = ConnectedUplink(retain=retains)
    connect(up.b, "plc").publish("t", b"1", retain=True)
    up.connect(present=False)
    assert [packet.payload for packet in up.peer.publishes()] == ([b"1"] if retains else [])
