"""Wills: when they are sent, when they are not, and persistence of a pending will."""

from typing import Any

import pytest

from tests.conformance.client import Client
from tests.conformance.peer import Peer


def watch(peer: Peer) -> Client:
    client = peer.connect("w", clean=False, expiry=1000)
    if not client.connack.session_present:
        client.subscribe(f"{peer.topic}/#", qos=2)
    return client


def mortal(peer: Peer, *, qos: int = 1, retain: bool = False, **options: Any) -> Client:
    """Connect a client whose will has the payload "gone". ``delay`` is in seconds, and ``will`` has other will
    properties.
    """
    props = options.pop("will", {})
    return peer.connect("m", will=(f"{peer.topic}/will", b"gone", qos, retain, props), **options)


@pytest.mark.parametrize("version", [3, 4, 5])
@pytest.mark.parametrize("qos", [0, 1, 2])
def test_a_lost_connection_sends_the_will(peer: Peer, version: int, qos: int) -> None:
    """The will is published when the connection closes without a DISCONNECT [MQTT-3.1.2-8]."""
    watcher = watch(peer)
    mortal(peer, version=version, qos=qos).drop()
    watcher.take(payload=b"gone", qos=qos, retain=False)
    watcher.expect_nothing()


@pytest.mark.parametrize("version", [4, 5])
def test_a_normal_disconnect_drops_the_will(peer: Peer, version: int) -> None:
    """A DISCONNECT with reason 0x00 discards the will [MQTT-3.14.4-3]."""
    watcher = watch(peer)
    mortal(peer, version=version).disconnect()
    watcher.expect_nothing()


@pytest.mark.parametrize("reason", [0x04, 0x80, 0x81, 0x93])
def test_disconnect_with_a_nonzero_reason_code_sends_the_will(peer: Peer, reason: int) -> None:
    """Reason 0x04 requests the will, and only 0x00 discards it [MQTT-3.14.4-3], [MQTT-3.1.2-8]."""
    watcher = watch(peer)
    mortal(peer).disconnect(reason)
    watcher.take(payload=b"gone")


def test_a_protocol_error_sends_the_will(peer: Peer) -> None:
    """The will is sent because the broker closed the connection, not the client [MQTT-3.1.2-8]."""
    watcher = watch(peer)
    client = mortal(peer)
    client.send(b"\x00\x00")
    client.expect_closed((0x81, 0x82))
    watcher.take(payload=b"gone")


def test_will_honours_its_retain_flag_and_message_expiry(peer: Peer) -> None:
    """The will's retain flag applies [MQTT-3.1.2-15], [MQTT-3.1.2-16], and its properties are forwarded (section
    3.1.3.2).
    """
    watcher = watch(peer)
    properties = {"message_expiry_interval": 100, "content_type": "c", "user_property": [("k", "v"), ("k", "v")]}
    expiry = peer.timer(100)
    mortal(peer, retain=True, will=properties).drop()
    got = watcher.take(payload=b"gone", retain=False)
    assert expiry.whole_seconds_left() <= got.props.pop("message_expiry_interval") <= 100
    assert got.props == {"content_type": "c", "user_property": [("k", "v"), ("k", "v")]}
    reader = peer.connect("r")
    reader.subscribe(f"{peer.topic}/will", qos=1)
    reader.take(payload=b"gone", retain=True)
    mortal(peer, retain=True, will={"message_expiry_interval": 1}).drop()
    peer.advance(1.6)
    late = peer.connect("late")
    late.subscribe(f"{peer.topic}/will", qos=1)
    late.expect_nothing()


def test_will_is_published_only_after_its_delay(peer: Peer) -> None:
    """The will is published when its delay has passed, and not before [MQTT-3.1.3.2.2]."""
    watcher = watch(peer)
    delay = peer.timer(1)
    mortal(peer, expiry=100, will={"will_delay_interval": 1}).drop()
    peer.advance(0.6)
    delay.expect_nothing_early(watcher)
    peer.advance(0.8, tcp=0)
    watcher.take(payload=b"gone")
    watcher.expect_nothing()


def test_a_reconnect_cancels_a_delayed_will(peer: Peer) -> None:
    """A reconnect within the delay cancels the will permanently [MQTT-3.1.3-9]."""
    watcher = watch(peer)
    delay = peer.timer(1)
    mortal(peer, expiry=100, will={"will_delay_interval": 1}).drop()
    peer.advance(0.4)
    peer.connect("m", clean=False, expiry=100)
    delay.skip_if_expired()
    peer.advance(1.2)
    watcher.expect_nothing()


def test_session_expiry_cuts_the_will_delay_short(peer: Peer) -> None:
    """The will is sent at the earlier of will delay and session expiry; expiry 0 sends it at once [MQTT-3.1.2-8]."""
    watcher = watch(peer)
    mortal(peer, expiry=0, will={"will_delay_interval": 100}).drop()
    watcher.take(payload=b"gone")
    expiry = peer.timer(1)
    mortal(peer, expiry=1, will={"will_delay_interval": 100}).drop()
    peer.advance(0.5)
    expiry.expect_nothing_early(watcher)
    peer.advance(1.0, tcp=0)
    watcher.take(payload=b"gone")


def test_disconnect_with_expiry_0_sends_a_delayed_will_at_once(peer: Peer) -> None:
    """Reason 0x04 requests the will, and expiry 0 ends the session with the connection [MQTT-3.1.2-8]."""
    watcher = watch(peer)
    mortal(peer, expiry=100, will={"will_delay_interval": 100}).disconnect(0x04, expiry=0)
    watcher.take(payload=b"gone")


@pytest.mark.parametrize("version", [4, 5])
def test_a_takeover_sends_the_will_of_the_old_connection(peer: Peer, version: int) -> None:
    """A will without a delay is sent, since the broker closed the connection (section 3.1.4)."""
    watcher = watch(peer)
    mortal(peer, version=version, clean=False, expiry=100)
    peer.connect("m", version=version, clean=False, expiry=100)
    watcher.take(payload=b"gone")
    watcher.expect_nothing()


def test_a_takeover_within_the_delay_sends_no_will(peer: Peer) -> None:
    """The new connection arrives before the delay has passed [MQTT-3.1.3-9]."""
    watcher = watch(peer)
    mortal(peer, clean=False, expiry=100, will={"will_delay_interval": 1})
    peer.connect("m", clean=False, expiry=100)
    peer.advance(1.3)
    watcher.expect_nothing()


@pytest.mark.parametrize("connected", [True, False])
def test_a_clean_start_sends_a_delayed_will_at_once(peer: Peer, connected: bool) -> None:
    """Clean Start ends the old session, whether it is still connected or its will is pending [MQTT-3.1.2-8],
    [MQTT-3.1.2-4].
    """
    watcher = watch(peer)
    client = mortal(peer, clean=False, expiry=100, will={"will_delay_interval": 100})
    if not connected:
        client.drop()
    peer.connect("m", clean=True, expiry=100)
    watcher.take(payload=b"gone")
    watcher.expect_nothing()


def test_new_connection_replaces_the_will_of_the_old_connection(peer: Peer) -> None:
    """The old connection's will is replaced, even if the new one has none [MQTT-3.1.2-10]."""
    watcher = watch(peer)
    mortal(peer, clean=False, expiry=100).disconnect()
    peer.connect("m", clean=False, expiry=100).drop()
    watcher.expect_nothing()


def test_a_pending_will_survives_a_restart(peer: Peer) -> None:
    """The will delay keeps running during the restart [MQTT-3.1.2-8]."""
    watcher = watch(peer)
    delay = peer.timer(2)
    mortal(peer, expiry=100, will={"will_delay_interval": 2}).drop()
    delay.expect_nothing_early(watcher)
    watcher.disconnect()
    peer.advance(1.3)
    if peer.kind == "tcp":  # the PUBACK shows that a commit has followed the will
        peer.connect("p").put(f"{peer.prefix}/commit", b"x", retain=True)
    peer.restart()
    watcher = watch(peer)
    peer.advance(1.3, tcp=0)
    watcher.take(payload=b"gone")
    watcher.expect_nothing()


def test_a_cancelled_will_stays_cancelled_after_a_restart(peer: Peer) -> None:
    """The cancellation by a reconnect is persisted like the will itself [MQTT-3.1.3-9]."""
    watch(peer).disconnect()
    delay = peer.timer(1)
    mortal(peer, expiry=100, will={"will_delay_interval": 1}).drop()
    peer.connect("m", clean=False, expiry=100).disconnect()
    delay.skip_if_expired()
    peer.restart()
    peer.advance(1.5)
    watch(peer).expect_nothing()


@pytest.mark.parametrize(("expiry", "delay"), [(100, 1), (100, 0), (0, 0)])
def test_a_crash_of_the_broker_sends_the_will(peer: Peer, expiry: int, delay: int) -> None:
    """The crash closed the connection and the client may never return, so exactly one will is sent [MQTT-3.1.2-8]."""
    watch(peer).disconnect()
    mortal(peer, clean=False, expiry=expiry, will={"will_delay_interval": delay})
    peer.restart()
    peer.advance(1.5)
    watcher = watch(peer)
    watcher.take(payload=b"gone")
    watcher.expect_nothing()


def test_will_reaches_an_offline_persistent_session(peer: Peer) -> None:
    """A will is queued like any other message until its subscriber reconnects [MQTT-4.5.0-1]."""
    watch(peer).disconnect()
    mortal(peer, qos=1).drop()
    peer.advance(1.5, tcp=0.3)
    peer.restart()
    watcher = watch(peer)
    watcher.take(payload=b"gone")
    watcher.expect_nothing()


def test_no_local_applies_to_the_will(peer: Peer) -> None:
    """A client's own will is not delivered to its No Local subscription [MQTT-3.8.3-3]."""
    client = peer.connect("m", expiry=100, will=(f"{peer.topic}/will", b"gone", 1, False))
    client.subscribe(f"{peer.topic}/#", qos=1, no_local=True)
    client.drop()
    back = peer.connect("m", clean=False, expiry=100)
    assert back.connack.session_present
    back.expect_nothing()
