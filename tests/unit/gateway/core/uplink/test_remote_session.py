"""A QoS 2 message is kept until its PUBCOMP, and repeated exactly when the remote session is in doubt."""

import pytest

from gateway.core.base.uplink_config import OUT, Rule
from gateway.core.uplink.remote_session import META_KEY
from gateway.mqtt.packets import PUBCOMP, PUBREC, PUBREL, Ack, Connack, Connect, Disconnect, Publish
from tests.core_rig import connect, fill, session_of
from tests.uplink_rig import Peer, configure, dial, gateway, login, uplink

UP = uplink(Rule(OUT, "t", qos=2))


def released(b=None):
    """Return a gateway and its peer with one message between PUBREL and PUBCOMP, and the packet id."""
    b = b or gateway(UP)
    peer = dial(b)
    peer.accept(False)
    fill(b, "t", 1, qos=2)
    packet_id = peer.expect(Publish).packet_id
    peer.send(Ack(PUBREC, packet_id))
    assert peer.expect(Ack).type == PUBREL
    return b, peer, packet_id


def finish(b, peer):
    """Answer everything; return the PUBRELs' ids and the payloads."""
    ids, payloads = [], []
    while packets := peer.packets():
        for p in packets:
            if isinstance(p, Publish):
                payloads.append(p.payload)
                peer.send(Ack(PUBREC, p.packet_id))
            else:
                ids.append(p.packet_id)
                peer.send(Ack(PUBCOMP, p.packet_id))
    s = session_of(b, "$uplink/up")
    assert (s.owed(), len(s.inflight)) == (0, 0)
    assert s.matched == s.settled + b.router.core.ledger.dropped(s.sid)
    return ids, payloads


def restart(b):
    b.crash()
    configure(b, UP)


@pytest.mark.parametrize("crash", [False, True])
@pytest.mark.parametrize("doubt", ["none", "address", "takeover", "no CONNACK", "second session"])
def test_session_present_is_trusted_only_without_a_doubt(doubt: str, crash: bool) -> None:
    b = gateway(UP)
    if doubt == "second session":
        dial(b).accept(False)
    b, peer, packet_id = released(b)
    row = b.router.uplinks.row("up", b.now)
    assert (row["queue_messages"], row["inflight"], row["acknowledged"]) == (0, 1, 0)
    if doubt == "takeover":
        peer.send(Disconnect(0x8E))
    peer.link.close()
    if doubt == "no CONNACK":
        dial(b).link.close()
    if crash:
        restart(b)
    peer = dial(b, remote="other:1883" if doubt == "address" else "there:1883")
    assert not peer.accept(True).clean_start
    ids, payloads = finish(b, peer)
    assert (ids[0], payloads) == (packet_id, [] if doubt == "none" else [b"0"])
    assert b.router.uplinks.row("up", b.now)["possible_duplicates"] == len(payloads)


def reconnect(b, ip="10.0.0.1", version=5, expiry_s=60):
    made = login(version=version)
    made.ip, made.session_expiry_s = ip, expiry_s
    return Peer(b.dial(made))


def repeats_after_a_cut(b, peer, **how):
    """Cut the connection between PUBREL and PUBCOMP, and tell whether the message is sent again."""
    fill(b, "t", 1, qos=2)
    peer.send(Ack(PUBREC, peer.expect(Publish).packet_id))
    peer.link.close()
    peer = reconnect(b, **how)
    peer.accept(True)
    return bool(finish(b, peer)[1])


@pytest.mark.parametrize("crash", [False, True])
@pytest.mark.parametrize("earlier", ["cut", "refusal", "no CONNACK", "other IP address"])
def test_a_session_that_was_never_announced_is_not_trusted_later(earlier: str, crash: bool) -> None:
    b = gateway(UP)
    peer = reconnect(b)
    peer.accept(False)
    peer.link.close()
    peer = reconnect(b, "10.0.0.2" if earlier == "other IP address" else "10.0.0.1")
    if earlier == "refusal":
        peer.expect(Connect)
        peer.send(Connack(False, 0x88, None))
    elif earlier != "no CONNACK":
        peer.accept(True)
    if earlier != "no CONNACK":
        b.advance(10_000)
    if crash:
        restart(b)
    else:
        peer.link.close()
    peer = reconnect(b)
    peer.accept(True)
    assert repeats_after_a_cut(b, peer) == (earlier not in ("cut", "refusal"))


@pytest.mark.parametrize("version", [4, 5])
@pytest.mark.parametrize("lasts_s", [50, 70])
def test_the_doubt_ends_when_a_connection_outlasts_the_other_sessions(version: int, lasts_s: int) -> None:
    b = gateway(UP)
    reconnect(b, version=version).accept(False)
    peer = reconnect(b, version=version)
    peer.accept(False)
    b.advance(1000 * lasts_s)
    assert repeats_after_a_cut(b, peer, version=version) == (lasts_s < 60)


def test_ids_left_at_another_broker_are_released_on_return() -> None:
    b, peer, packet_id = released()
    peer.link.close()
    peer = dial(b, remote="other:1883")
    peer.accept(False)
    assert finish(b, peer)[1] == [b"0"]
    b.advance(2000)
    restart(b)
    peer = dial(b)
    peer.accept(True)
    assert finish(b, peer) == ([packet_id], [])


def test_a_pubcomp_that_denies_the_pubrec_repeats_the_message() -> None:
    b, peer, packet_id = released()
    peer.send(Ack(PUBCOMP, packet_id, 0x92))
    b.advance(3000)
    assert finish(b, peer)[1] == [b"0"]


def test_a_purge_leaves_only_the_pubrel() -> None:
    b, peer, packet_id = released()
    peer.link.close()
    assert b.router.discard("$uplink/up", b.now) == 1
    peer = dial(b)
    peer.accept(True)
    assert finish(b, peer) == ([packet_id], [])


def test_damaged_state_is_a_doubt() -> None:
    b, _, _ = released()
    b.store.meta[META_KEY] = "[[1"
    restart(b)
    peer = dial(b)
    peer.accept(True)
    assert finish(b, peer)[1] == [b"0"]


@pytest.mark.parametrize(
    ("crash", "second", "delivered"),
    [(False, b"after", [b"before", b"after"]), (False, b"before", [b"before"]), (True, b"before", [b"before"])],
)
def test_an_open_id_without_dup_delivers_only_new_content(crash: bool, second: bytes, delivered: list[bytes]) -> None:
    b = gateway(UP)
    for payload in (b"before", second):
        device = connect(b, "esp")
        device.link.send(bytes([0x34, 6 + len(payload), 0, 1, ord("t"), 0, 1, 0]) + payload)
        device.expect("PUBREC")
        if crash:
            restart(b)
    peer = dial(b)
    peer.accept(False)
    assert finish(b, peer)[1] == delivered
