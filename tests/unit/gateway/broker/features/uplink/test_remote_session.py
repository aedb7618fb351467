"""A QoS 2 message is kept until its PUBCOMP, and is resent only if the remote session might be a different one."""

import pytest

from gateway.broker.core.pressure.write_errors import HANG_MS
from gateway.broker.features.uplink import remote_session
from gateway.broker.features.uplink.port import UplinkPort
from gateway.broker.features.uplink.remote_session import META_KEY
from gateway.broker.features.uplink.session_probe import ABANDONED_MAX, FAILURES_MAX
from gateway.broker.features.uplink.state import uplinks_of
from gateway.mqtt.packets import PUBCOMP, PUBREC, PUBREL, Ack, Connack, Connect, Disconnect, Pingreq, Pingresp, Publish
from tests.support.core.core_rig import connect, core_of, fill
from tests.support.uplink.uplink_rig import Peer, dial, gateway, login
from tests.unit.gateway.broker.core.fields import changed
from tests.unit.gateway.broker.core.known_state import jump, with_fields
from tests.unit.gateway.broker.features.uplink.connected_uplink import ConnectedUplink
from tests.unit.gateway.broker.features.uplink.qos2_uplink import UP, finish, restart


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


@pytest.mark.parametrize("crash", [False, True])
@pytest.mark.parametrize("doubt", ["none", "address", "takeover", "no CONNACK", "second session"])
def test_qos_2_is_resent_if_the_remote_session_may_be_a_different_one(doubt: str, crash: bool) -> None:
    b = gateway(UP)
    if doubt == "second session":
        dial(b).accept(False)
    b, peer, packet_id = released(b)
    row = b.router.port(UplinkPort).row("up", b.now)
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
    assert b.router.port(UplinkPort).row("up", b.now)["possible_duplicates"] == len(payloads)


def reconnect(b, ip="10.0.0.1", version=5, expiry_s=60, heartbeat=""):
    made = login(version=version)
    made.ip, made.session_expiry_s, made.beat_topic = ip, expiry_s, heartbeat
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
def test_session_present_is_distrusted_after_an_ip_change_or_lost_connack(earlier: str, crash: bool) -> None:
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
def test_remote_broker_is_trusted_again_once_its_other_sessions_have_expired(version: int, lasts_s: int) -> None:
    b = gateway(UP)
    reconnect(b, version=version).accept(False)
    peer = reconnect(b, version=version)
    peer.accept(False)
    b.advance(1000 * lasts_s)
    assert repeats_after_a_cut(b, peer, version=version) == (lasts_s < 60 or version == 4)


def probed(b, version: int):
    """Connect and wait for the heartbeat that probes the session; return the peer and the heartbeat."""
    peer = reconnect(b, version=version, heartbeat="beat")
    peer.accept(True)
    beat = peer.expect(Publish)
    peer.expect(Pingreq)
    peer.nothing()
    return peer, beat


@pytest.mark.parametrize("version", [4, 5])
@pytest.mark.parametrize("earlier", ["nothing", "crash", "cut during the probe", "used session"])
@pytest.mark.parametrize("session", ["used", "used, routes late", "empty"])
def test_heartbeat_shows_whether_an_unanswered_connect_created_a_session(
    session: str, earlier: str, version: int
) -> None:
    b = gateway(UP)
    peer = reconnect(b, version=version)
    peer.accept(False)
    fill(b, "t", 1, qos=2)
    peer.send(Ack(PUBREC, peer.expect(Publish).packet_id))
    peer.link.close()
    reconnect(b, version=version).link.close()
    if earlier == "crash":
        restart(b)
    elif earlier != "nothing":
        peer, beat = probed(b, version)
        if earlier == "used session":
            peer.publish("beat", beat.payload)
        peer.link.close()
    peer, beat = probed(b, version)
    if session != "used":
        peer.send(Pingresp())
        b.advance(2000)
        peer.expect(Pingreq)
    if session != "empty":
        peer.publish("beat", beat.payload)
    peer.send(Pingresp())
    peer.grant()
    assert finish(b, peer)[1] == ([b"0"] if session == "empty" else [])


def test_qos_2_is_resent_if_the_session_probe_keeps_causing_disconnects() -> None:
    b, peer, _ = released()
    peer.link.close()
    reconnect(b).link.close()
    for _ in range(FAILURES_MAX):
        probed(b, 5)[0].link.close()
    peer = reconnect(b, heartbeat="beat")
    peer.accept(True)
    peer.grant()
    assert finish(b, peer)[1] == [b"0"]


def leave_probes_unanswered(b, count: int) -> None:
    for _ in range(count):
        peer, _ = probed(b, 5)
        b.advance(login().connack_timeout_ms + 2000)
        assert peer.link.closed


def test_qos_2_is_not_resent_because_the_remote_hung_during_the_probes() -> None:
    b, peer, _ = released()
    peer.link.close()
    reconnect(b).link.close()
    leave_probes_unanswered(b, FAILURES_MAX + 1)
    peer, beat = probed(b, 5)
    peer.publish("beat", beat.payload)
    peer.send(Pingresp())
    peer.grant()
    assert finish(b, peer)[1] == []
    assert b.router.port(UplinkPort).row("up", b.now)["possible_duplicates"] == 0


def test_a_remote_that_hangs_at_every_probe_does_not_block_the_uplink_for_ever() -> None:
    b, peer, _ = released()
    peer.link.close()
    reconnect(b).link.close()
    leave_probes_unanswered(b, ABANDONED_MAX)
    peer = reconnect(b, heartbeat="beat")
    peer.accept(True)
    peer.grant()
    assert finish(b, peer)[1] == [b"0"]


def test_resend_of_a_qos_2_message_downgraded_to_qos_1_is_counted() -> None:
    b, made = gateway(UP), login()
    made.contested = True
    peer = Peer(b.dial(made))
    peer.accept(False)
    fill(b, "t", 1, qos=2)
    assert peer.expect(Publish).qos == 1
    peer.link.close()
    peer = dial(b)
    peer.accept(True)
    assert peer.take().payload == b"0"
    assert b.router.port(UplinkPort).row("up", b.now)["possible_duplicates"] == 1


def test_uncertain_remote_session_state_is_committed_even_without_traffic() -> None:
    b, peer, _ = released()
    b.advance(10_000)
    peer.send(Disconnect(0x8E))
    restart(b)
    peer = dial(b)
    peer.accept(True)
    assert finish(b, peer)[1] == [b"0"]


def test_connection_attempt_is_committed_before_connect_is_sent() -> None:
    b, made = gateway(UP), login()
    made.records_first = True
    b.hold()
    peer = Peer(b.dial(made))
    peer.nothing()
    b.release()
    assert "there:1883" in b.store.meta[META_KEY]
    peer.expect(Connect)


def test_open_packet_ids_are_released_when_the_earlier_broker_is_reconnected() -> None:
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


def test_pubcomp_with_packet_id_not_found_resends_the_message() -> None:
    b, peer, packet_id = released()
    peer.send(Ack(PUBCOMP, packet_id, 0x92))
    b.advance(3000)
    assert finish(b, peer)[1] == [b"0"]


def test_purge_keeps_only_the_pending_pubrel() -> None:
    b, peer, packet_id = released()
    peer.link.close()
    assert b.router.discard("$uplink/up", b.now) == 1
    peer = dial(b)
    peer.accept(True)
    assert finish(b, peer) == ([packet_id], [])


def test_damaged_remote_session_state_causes_a_resend() -> None:
    b, _, _ = released()
    b.store.meta[META_KEY] = "[[1"
    restart(b)
    peer = dial(b)
    peer.accept(True)
    assert finish(b, peer)[1] == [b"0"]


def test_whole_record_of_the_remote_sessions_survives_a_crash():
    up = ConnectedUplink()
    fields = {
        "last_address": "a",
        "last_ip": "b",
        "doubted": True,
        "open_ids": {"c": [1, 65_535]},
        "ambiguous": ["d"],
        "duplicates": 7,
        "pending_connects": ["e"],
        "possibly_empty": ["f"],
    }
    changed(uplinks_of(up.core).sessions[up.session.sid], **fields)
    remote_session.save(up.core)
    up.send(1)
    up.b.crash()
    assert {name: getattr(uplinks_of(core_of(up.b)).sessions[up.session.sid], name) for name in fields} == fields


def test_connection_that_works_forgives_the_failed_probes():
    up = ConnectedUplink()
    record = changed(uplinks_of(up.core).sessions[up.session.sid], failed_probes=2, abandoned_probes=9)
    up.connect()
    assert (record.failed_probes, record.abandoned_probes) == (0, 0)


def test_unknown_ip_address_is_no_sign_of_another_session():
    b = gateway(UP)
    peer = reconnect(b)
    peer.accept(False)
    assert not repeats_after_a_cut(b, peer, ip="")


def test_broker_without_qos_2_gets_no_pubrel_and_no_duplicates_are_blamed_on_its_qos_1():
    b, peer, _ = released()
    for _ in range(2):
        peer.link.close()
        peer = dial(b, remote="other:1883")
        peer.accept(True, maximum_qos=1)
        assert [packet.qos for packet in peer.publishes()] == [1]
    assert b.router.port(UplinkPort).row("up", b.now)["possible_duplicates"] == 1


def test_purged_message_is_not_sent_to_a_new_remote_session():
    b, peer, _ = released()
    peer.link.close()
    b.router.discard("$uplink/up", b.now)
    peer = dial(b)
    peer.accept(False)
    assert (finish(b, peer), b.router.port(UplinkPort).row("up", b.now)["possible_duplicates"]) == (([], []), 0)


def test_connect_does_not_wait_for_a_hanging_disk():
    b = gateway(UP)
    plc = connect(b, "plc")
    b.hold()
    plc.publish("t", b"1", 1)
    jump(b, HANG_MS)
    Peer(b.dial(with_fields(login(), records_first=True))).expect(Connect)


def test_new_session_at_the_address_that_an_older_version_used_is_a_sign_of_several_sessions():
    b = gateway(UP)
    reconnect(b).accept(False)
    b.advance(10_000)
    del b.store.meta[META_KEY]  # older versions do not write it
    restart(b)
    peer = reconnect(b)
    peer.accept(False)
    assert repeats_after_a_cut(b, peer)
