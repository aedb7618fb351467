"""Failure reason codes from the remote broker. Poison messages are in test_uplink_isolation.py."""

from itertools import pairwise

import pytest

from gateway.broker.core.pressure.eviction import drop_head, victims
from gateway.broker.features.uplink.isolation import PAUSE_MS, PAUSE_MS_MAX, SUBACK_MS
from gateway.broker.features.uplink.port import UplinkPort
from gateway.common.base.uplink_config import IN, OUT, Rule
from gateway.mqtt.packets import Disconnect, Publish, Subscribe
from tests.support.core.core_rig import connect, fill, session_of
from tests.support.uplink.scripted_remote import ScriptedRemote
from tests.support.uplink.uplink_rig import Peer, dial, events, gateway, uplink
from tests.unit.gateway.broker.core.known_state import assert_items, jump
from tests.unit.gateway.broker.features.uplink.connected_uplink import ConnectedUplink

SESSION = "$uplink/up"


def pause(b, peer: Peer, ms: int) -> list[Publish]:  # type: ignore[no-untyped-def]
    """Check that nothing is sent during the delay, and return the messages sent in the following second."""
    b.advance(ms - 1)
    peer.nothing()
    b.advance(1001)
    return peer.publishes()


@pytest.mark.parametrize("code", [0x80, 0x83, 0x91, 0x97])
@pytest.mark.parametrize("qos", [1, 2])
def test_temporarily_refused_message_is_retried_without_delaying_other_messages(code: int, qos: int) -> None:
    up = uplink(Rule(OUT, "t", qos=2))
    up.window = 3
    b = gateway(up)
    fill(b, "t", 5, qos=qos)
    remote = ScriptedRemote(b, lambda _: ("nack", code) if remote.attempts <= 2 else None)
    remote.run(0.1)
    row = b.router.port(UplinkPort).row("up", b.now)
    assert row is not None
    assert (row["pause_ms"], row["refused"], remote.numbers()) == (0, {f"0x{code:02X}": 2}, [2, 3, 4])
    remote.run(4)
    assert remote.numbers() == [2, 3, 4, 0, 1]
    assert not any(p.dup for p in remote.got)
    assert b.router.core.counters.drops(session_of(b, SESSION).sid) == {}


def test_retry_delays_grow_up_to_a_limit() -> None:
    b = gateway(uplink(Rule(OUT, "t")))
    fill(b, "t", 1)
    times: list[int] = []
    ScriptedRemote(b, lambda _: (times.append(b.now), ("nack", 0x97))[1]).run(150)
    gaps = [later - earlier for earlier, later in pairwise(times)]
    assert gaps[0] <= 2 * PAUSE_MS
    assert PAUSE_MS_MAX <= gaps[-1] <= PAUSE_MS_MAX + 1100
    assert session_of(b, SESSION).backlog_length() == 1


def test_new_connection_retries_a_refused_message_immediately() -> None:
    b = gateway(uplink(Rule(OUT, "t")))
    peer = dial(b)
    peer.accept()
    fill(b, "t", 1)
    peer.puback(peer.expect(Publish).packet_id, 0x80)
    peer.link.close()
    peer = dial(b)
    peer.accept(True)
    assert [(p.payload, p.dup) for p in peer.publishes()] == [(b"0", False)]


def test_reason_code_0x10_counts_as_success() -> None:
    b = gateway(uplink(Rule(OUT, "t")))
    peer = dial(b)
    peer.accept()
    fill(b, "t", 1)
    peer.puback(peer.expect(Publish).packet_id, 0x10)
    s = session_of(b, SESSION)
    assert (s.backlog_length(), s.delivered_count) == (0, 1)


def test_remote_disconnect_for_an_unrelated_reason_drops_no_message() -> None:
    b = gateway(uplink(Rule(OUT, "t")))
    fill(b, "t", 1)
    peer = dial(b)
    peer.accept()
    peer.expect(Publish)
    peer.send(Disconnect(0x8B))
    assert session_of(b, SESSION).backlog_length() == 1
    assert b.router.core.counters.drops(session_of(b, SESSION).sid) == {}


def test_refused_message_with_a_deferred_write_is_stored_and_retried() -> None:
    """The message's publisher is acknowledged after the commit, and the message is retransmitted."""
    b = gateway(uplink(Rule(OUT, "t")), commit_window_ms=20)
    peer = dial(b)
    peer.accept()
    fill(b, "t", 1)  # returns when it is acknowledged: time passes for that
    peer.puback(peer.expect(Publish).packet_id, 0x97)
    assert [p.payload for p in pause(b, peer, PAUSE_MS)] == [b"0"]


@pytest.mark.parametrize(("sent", "accepted", "unprovoked"), [(0, 0, True), (2, 0, False), (2, 1, True)])
def test_one_lost_connection_blames_no_message(sent, accepted, unprovoked):
    up = ConnectedUplink()
    up.peer.puback(up.send(1)[0])
    up.connect()
    for packet_id in up.send(sent)[:accepted]:
        up.peer.puback(packet_id)
    up.peer.link.close()
    [lost] = events(up.b)
    assert (lost.blamed, lost.moved, lost.unprovoked) == (False, accepted > 0, unprovoked)


@pytest.mark.parametrize("has_moved", [False, True])
def test_messages_are_sent_alone_after_two_losses_at_the_same_one(has_moved):
    up = ConnectedUplink()
    first = up.send(4)[0]
    up.peer.link.close()
    up.connect()
    if has_moved:
        up.peer.puback(first)
    up.peer.link.close()
    up.connect()
    assert len(up.peer.publishes()) == (3 if has_moved else 1)


def test_unanswered_subscribe_holds_up_the_isolation_only_for_a_while():
    up = ConnectedUplink(rules=[Rule(OUT, "t"), Rule(IN, "in")])
    fill(up.b, "t", 1)
    up.peer.send(Disconnect(0x95))
    up.connect()
    up.peer.expect(Subscribe)
    assert len(pause(up.b, up.peer, SUBACK_MS)) == 1


@pytest.mark.parametrize(
    ("wait_ms", "limits", "reason"), [(31_000, {}, "expired"), (0, {"maximum_packet_size": 50}, "too_large")]
)
def test_suspect_that_may_no_longer_be_sent_is_dropped_and_the_queue_goes_on(wait_ms, limits, reason):
    up = ConnectedUplink(rules=[Rule(OUT, "#")])
    connect(up.b, "host").put("spBv1.0/g/NCMD/e", bytes(100))
    for _ in range(2):
        up.peer.link.close()
        up.connect()
    up.peer.link.close()
    assert up.row()["suspects"] == 1
    jump(up.b, wait_ms)
    fill(up.b, "t", 1)
    peer = dial(up.b)
    peer.accept(True, **limits)
    up.b.advance(2000)
    assert ([packet.payload for packet in peer.publishes()], up.row()["drops"]) == ([b"0"], {reason: 1})


def test_refusal_of_an_evicted_message_is_no_second_drop():
    up = ConnectedUplink()
    [packet_id] = up.send(1)
    drop_head(up.core, victims(up.core)[0], 100, up.b.now + 1000)
    up.peer.puback(packet_id, 0x87)
    assert_items(up.row(), matched=1, inflight=0, suspects=0, dead_letters=0, drops={"evicted": 1})
