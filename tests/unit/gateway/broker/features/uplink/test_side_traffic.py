"""The status message and the heartbeat are tried alone once connections keep ending after them."""

import pytest

from gateway.broker.features.uplink.side_traffic import EARLY_MS
from gateway.common.base.uplink_config import HEARTBEAT, UNWELCOME
from gateway.mqtt.packets import Disconnect, Publish
from tests.support.uplink.uplink_rig import events
from tests.unit.gateway.broker.features.uplink.connected_uplink import ConnectedUplink


def after_early_disconnects(count):
    up = ConnectedUplink({"status_topic": "status", "beat_topic": "beat"})
    for _ in range(count):
        reconnect(up)
    return up


def reconnect(up):
    up.peer.link.close()
    up.connect()


def published(up):
    return [
        (packet.topic, packet.payload, packet.retain) for packet in up.peer.packets() if isinstance(packet, Publish)
    ]


def test_withheld_messages_are_sent_one_by_one_with_the_latest_heartbeat():
    up = after_early_disconnects(2)
    assert not any(up.port.beat("up", data, up.b.now) for data in (b"old", b"new"))
    for expected in ([], [(b"beat", b"new", False)], [], [(b"status", b"1", True)], [], []):
        up.b.advance(1000)
        assert published(up) == expected
    assert up.remote.on_trial == ""


@pytest.mark.parametrize(("proof", "count"), [("time", 0), ("heartbeat", 1), ("own close", 1)])
def test_disconnect_with_another_cause_is_not_counted(proof, count):
    up = after_early_disconnects(1)
    if proof == "time":
        up.b.advance(EARLY_MS)
    elif proof == "heartbeat":
        up.peer.publish("beat", b"1")
    else:
        up.port.close("up", up.b.now)
    reconnect(up)
    assert (up.progress.early_disconnects, len(published(up))) == (count, 1)


@pytest.mark.parametrize(("code", "trials"), [(0, 3), (0x87, 2)])
def test_heartbeat_is_reported_after_repeated_trials(code, trials):
    up = after_early_disconnects(2)
    for trial in range(1, trials + 2):
        up.b.advance(2000)
        up.peer.send(Disconnect(code))
        *reported, lost = events(up.b)
        assert lost.blamed
        assert [(one.kind, one.text) for one in reported] == ([(UNWELCOME, HEARTBEAT)] if trial == trials else [])
        up.connect()


def test_passed_trial_cancels_the_failed_ones():
    up = after_early_disconnects(2)
    up.b.advance(2000)
    reconnect(up)
    up.b.advance(4000)
    assert up.progress.trial_disconnects == {}
