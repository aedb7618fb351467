"""A connection is replaced only when its successor works and its own handshakes have ended."""

import pytest

from gateway.common.base.uplink_config import CONNECTED, FORGOTTEN, IN, LOST, Rule
from gateway.mqtt.packets import Disconnect, Pingreq, Pingresp, Unsuback, Unsubscribe
from tests.support.core.core_rig import fill, pretend_usage
from tests.support.core.pressure_rig import offline
from tests.support.uplink.uplink_rig import Peer, dial, events, kinds, login
from tests.unit.gateway.broker.core.fields import changed
from tests.unit.gateway.broker.features.uplink.connected_uplink import ConnectedUplink


def replacement(up, **fields):
    peer = Peer(up.b.dial(changed(login(remote="other:1883"), replaces=True, **fields)))
    peer.accept()
    up.peer.nothing()
    peer.expect(Pingreq)
    peer.send(Pingresp())
    return peer


def test_old_connection_finishes_its_messages_and_leaves_new_ones_to_its_successor():
    up = ConnectedUplink()
    [packet_id] = up.send(1)
    new = replacement(up)
    fill(up.b, "t", 1, start=1)
    up.peer.expect(Pingreq)
    up.peer.puback(packet_id)
    up.peer.send(Pingresp())
    up.peer.nothing()
    up.b.advance(1000)
    up.peer.expect(Pingreq)
    up.peer.send(Pingresp())
    lost, connected = events(up.b)
    assert (lost.replaced, lost.vacated, lost.moved, connected.kind) == (True, True, True, CONNECTED)
    assert [packet.payload for packet in new.publishes()] == [b"1"]


def test_old_connection_waits_for_its_unsuback():
    up = ConnectedUplink()
    replacement(up, ends_filters=["in/#"])
    request = up.peer.expect(Unsubscribe)
    up.peer.send(Pingresp())
    up.peer.send(Unsuback(request.packet_id, [0]))
    up.b.advance(1000)
    assert (request.filters, kinds(up.b)) == (["in/#"], [FORGOTTEN, LOST, CONNECTED])


@pytest.mark.parametrize(
    ("is_busy", "keep_alive_s", "seconds"), [(False, 0, 2), (True, 0, 10), (True, 60, 10), (True, 4, 4)]
)
def test_silent_or_busy_old_connection_is_closed_in_time_but_is_not_vacated(is_busy, keep_alive_s, seconds):
    up = ConnectedUplink()
    up.b.advance(3000)
    replacement(up, keep_alive_s=keep_alive_s)
    for _ in range(seconds):
        assert not up.peer.link.closed
        if is_busy:
            up.peer.publish("in/a", b"1")
            up.peer.send(Pingresp())
        up.b.advance(1000)
    assert [(event.kind, event.vacated) for event in events(up.b)] == [(LOST, False), (CONNECTED, False)]


@pytest.mark.parametrize("action", ["abandon", "close"])
def test_waiting_replacement_is_closed_alone_or_with_the_uplink(action):
    up = ConnectedUplink()
    new = up.b.dial(changed(login(), replaces=True))
    getattr(up.port, action)("up", up.b.now)
    up.b.pump()
    assert (new.closed, up.peer.link.closed) == (True, action == "close")


@pytest.mark.parametrize("wait", ["pubrel", "commit", "room"])
def test_old_connection_stays_while_an_incoming_message_is_unfinished(wait):
    up = ConnectedUplink(rules=[Rule(IN, "t", qos=2)])
    up.peer.grant()
    offline(up.b, "s", "t")
    up.b.holding = wait != "pubrel"
    if wait == "room":
        up.b.limits.store_bytes_max = 1 << 20
        pretend_usage(up.b, 1 << 20)
    up.peer.publish("t", b"1", 2 if wait == "pubrel" else 1, 7)
    up.peer.packets()
    replacement(up)
    up.peer.send(Pingresp())
    assert not up.peer.link.closed


def test_takeover_by_the_replacement_vacates_the_old_connection():
    up = ConnectedUplink()
    replacement(up)
    up.peer.send(Disconnect(0x8E))
    lost, connected = events(up.b)
    assert (lost.vacated, lost.blamed, connected.kind) == (True, False, CONNECTED)


@pytest.mark.parametrize("is_dialing", [False, True])
def test_replacement_without_a_working_connection_starts_at_once(is_dialing):
    up = ConnectedUplink()
    up.peer.link.close()
    if is_dialing:
        dial(up.b)
    up.login_fields = {"replaces": True}
    up.connect()
    assert (len(up.send(1)), len(up.b.links)) == (1, 1)
