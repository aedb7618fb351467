"""Reconnecting to a remote broker that has lost the session."""

import pytest

from gateway.broker.core.model.backlog import RELEASED, SENT, STAGED
from gateway.broker.features.uplink.port import UplinkPort
from gateway.common.base.uplink_config import IN, OUT, Rule
from gateway.mqtt.packets import PUBCOMP, PUBREC, PUBREL, Ack
from tests.support.core.core_rig import connect, fill, session_of
from tests.support.uplink.uplink_rig import dial, gateway, uplink

SESSION = "$uplink/up"


@pytest.mark.parametrize("crash", [False, True])
@pytest.mark.parametrize("qos", [1, 2])
@pytest.mark.parametrize("elsewhere", [False, True])
def test_inflight_messages_are_resent_as_new(qos: int, elsewhere: bool, crash: bool) -> None:
    """Inflight messages are also resent as new after a failover to a broker with an older session of that client id."""
    up = uplink(Rule(OUT, "t", qos=2))
    b = gateway(up)
    peer = dial(b)
    peer.accept(receive_maximum=3)
    fill(b, "t", 6, qos=qos)
    sent = peer.publishes()
    assert [p.payload for p in sent] == [b"0", b"1", b"2"]
    if crash:
        b.crash()
        b.router.port(UplinkPort).configure([up], "g1", 8, b.now)
    else:
        peer.link.close()
    peer = dial(b, remote="other:1883" if elsewhere else "there:1883")
    peer.accept(elsewhere)
    for one in sent if elsewhere and qos == 2 else ():
        release = peer.expect(Ack)
        assert (release.type, release.packet_id) == (PUBREL, one.packet_id)
        peer.send(Ack(PUBCOMP, one.packet_id))
    again = []
    while found := peer.publishes():
        assert not any(p.dup for p in found)
        again += found
        for p in found:
            assert p.packet_id not in [one.packet_id for one in sent]
            if qos == 1:
                peer.puback(p.packet_id)
            else:
                peer.send(Ack(PUBREC, p.packet_id))
                assert peer.expect(Ack).type == PUBREL
                peer.send(Ack(PUBCOMP, p.packet_id))
    assert [p.payload for p in again] == [b"%d" % n for n in range(6)]
    s = session_of(b, SESSION)
    assert (s.backlog_length(), len(s.inflight), s.inflight.used, s.inflight.staged) == (0, 0, 0, 0)
    assert s.routed_count == s.delivered_count == 6


def test_qos_2_deliveries_are_resent_as_new_in_every_handshake_state() -> None:
    """Each delivery without a PUBCOMP is resent in its original order."""
    b = gateway(uplink(Rule(OUT, "t", qos=2)))
    peer = dial(b)
    peer.accept()
    fill(b, "t", 2, qos=2)
    first, second = peer.publishes()
    peer.send(Ack(PUBREC, first.packet_id))
    peer.expect(Ack)
    s = session_of(b, SESSION)
    assert [d.state for d in s.inflight.by_id.values()] == [RELEASED, SENT]
    peer.link.close()
    peer = dial(b)
    peer.accept(False)
    found = peer.publishes()
    assert [(p.payload, p.dup) for p in found] == [(b"0", False), (b"1", False)]
    assert found[1].packet_id != second.packet_id
    assert (s.delivered_count, s.routed_count) == (0, 2)


def test_uncommitted_delivery_gets_a_new_packet_id_after_session_loss() -> None:
    b = gateway(uplink(Rule(OUT, "t", qos=2)))
    peer = dial(b)
    peer.accept()
    b.hold()
    publisher = connect(b, "p", clean=True, expiry=0)
    publisher.publish("t", b"x", 2)
    s = session_of(b, SESSION)
    assert [d.state for d in s.inflight.by_id.values()] == [STAGED]
    ids = set(s.inflight.by_id)
    peer.link.close()
    peer = dial(b)
    peer.accept(False)
    assert (s.inflight.staged, len(s.inflight)) == (1, 1)  # with another id
    assert not ids & set(s.inflight.by_id)
    b.release()
    p = peer.take()
    assert (p.payload, p.dup, p.qos) == (b"x", False, 2)
    assert (s.backlog_length(), len(s.inflight), s.inflight.used, s.inflight.staged) == (0, 0, 0, 0)


@pytest.mark.parametrize("window", [1, 2, 5])
def test_uncommitted_delivery_keeps_its_order_across_a_reconnect(window: int) -> None:
    b = gateway(uplink(Rule(OUT, "t", qos=2)))
    peer = dial(b)
    peer.accept(receive_maximum=1)
    peer.link.close()
    fill(b, "t", 3, qos=2)
    b.hold()
    peer = dial(b)
    peer.accept(True, receive_maximum=1)
    assert session_of(b, SESSION).inflight.staged == 1
    peer.link.close()
    peer = dial(b)
    peer.accept(True, receive_maximum=window)
    b.release()
    assert [p.payload for p in peer.publishes()] == [b"0", b"1", b"2"][:window]


def test_inbound_packet_ids_are_cleared_if_the_remote_session_is_lost() -> None:
    b = gateway(uplink(Rule(IN, "t")))
    reader = connect(b, "r")
    reader.subscribe("t", qos=2)
    for present, new in ((False, True), (True, False), (False, True)):
        peer = dial(b)
        peer.accept(present)
        peer.grant()
        peer.publish("t", b"x", 2, 5)
        assert peer.expect(Ack).type == PUBREC
        if new:
            assert reader.take().payload == b"x"
        else:
            reader.expect_nothing()
        peer.link.close()
