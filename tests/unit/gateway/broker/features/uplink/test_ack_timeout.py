"""A missing acknowledgement counts only once the remote broker has read the message."""

import pytest

from gateway.broker.features.uplink.ack_timeout import is_overdue
from gateway.mqtt.packets import Pingresp
from tests.unit.gateway.broker.core.fields import changed
from tests.unit.gateway.broker.features.uplink.connected_uplink import ConnectedUplink


def seconds_until_overdue(up, pong_after=2, start=0):
    for second in range(100):
        if second == pong_after:
            up.peer.send(Pingresp())
        if is_overdue(up.core, up.session, up.connection, up.remote, up.b.now + 1000 * (start + second)):
            return second
    return None


@pytest.mark.parametrize(
    ("progress", "pong_after", "seconds"),
    [
        ({}, 2, 10),
        ({}, 20, 25),
        ({"pause_count": 1}, 2, 20),
        ({"pause_count": 9}, 2, 80),
        ({"pause_count": 2, "paused_for_probe": True}, 2, 10),
    ],
)
def test_each_message_gets_its_own_timeout_which_grows_on_a_slow_link(progress, pong_after, seconds):
    up = ConnectedUplink(ack_timeout_ms=10_000)
    changed(up.progress, **progress)
    first, _ = up.send(2)
    assert seconds_until_overdue(up, pong_after) == seconds
    up.peer.puback(first)
    assert seconds_until_overdue(up, pong_after, start=100) == seconds


@pytest.mark.parametrize("remote", [{"is_gateway": True}, {"ack_timeout_ms": 0}])
def test_no_timeout_applies_to_another_gateway_or_without_the_setting(remote):
    up = ConnectedUplink(ack_timeout_ms=10_000)
    changed(up.remote, **remote)
    up.send(1)
    assert seconds_until_overdue(up) is None


def test_stall_is_named_after_the_timeout_and_only_while_a_message_waits():
    up = ConnectedUplink(ack_timeout_ms=3000)
    [packet_id] = up.send(1)
    up.b.advance(3000)
    assert up.row()["blocked"] is None
    up.b.advance(1000)
    assert up.row()["blocked"] == "no acknowledgement for 3 s"
    up.peer.puback(packet_id)
    up.b.advance(5000)
    assert up.row()["blocked"] is None
