"""A permanently refused message is stored as a dead letter before it leaves the queue."""

import pytest

from gateway.broker.core.dead_letters import WHY, copy_privately, may_read
from gateway.broker.core.model.message import Message
from gateway.broker.core.model.outcomes import DEAD, LOST
from gateway.broker.core.pressure.eviction import is_declared
from gateway.broker.core.routing.authorize import connect_refusal
from gateway.broker.features.dead_letter_port import DeadLetterPort
from gateway.broker.features.uplink.port import UplinkPort
from gateway.common.base import acl
from gateway.common.base.acl import READ, Permissions
from gateway.common.base.uplink_config import OUT, Rule, Uplink
from gateway.mqtt.packets import Connect, Publish
from gateway.mqtt.user_properties import encode_pair
from tests.support.core.core_rig import backlog_of, broker, connect, core_of, fill, session_of
from tests.support.core.declared_collector import NEW, DeclaredCollectorRig
from tests.support.core.memory import MemoryBroker
from tests.support.uplink.scripted_remote import ScriptedRemote
from tests.support.uplink.uplink_rig import Peer, configure, dial, gateway, uplink
from tests.unit.gateway.broker.core.known_state import (
    START,
    START_UTC,
    acl_of,
    assert_fields,
    bare_core,
    dated_message,
    reload_with,
    started,
    try_connect,
    with_fields,
)

SESSION = "$uplink/up"


def with_dead_letter() -> Uplink:
    up = uplink(Rule(OUT, "t/#"))
    up.dead_topic = "$uplink/up/dead"
    return up


def refuse_until_the_last_time(b: MemoryBroker, peer: Peer, code: int) -> int:
    """Refuse the only queued message once, so that another refusal dead-letters it; return its packet id."""
    peer.puback(peer.expect(Publish).packet_id, code)
    while not peer.link.inbox:
        b.advance(1000)
    return peer.expect(Publish).packet_id


def test_dead_letter_is_kept_for_a_later_reader() -> None:
    b = gateway(with_dead_letter())
    peer = dial(b)
    peer.accept()
    connect(b, "p").put("t/1", b"bad", 1, content_type="text")
    peer.puback(refuse_until_the_last_time(b, peer, 0x99), 0x99)
    s = session_of(b, SESSION)
    assert b.router.core.counters.drops(s.sid) == {"refused": 1}
    assert s.backlog_length() == 0
    b.crash()
    reader = connect(b, "$dead/up")
    assert reader.connack.session_present
    got = reader.take()
    assert (got.topic, got.payload, got.qos) == ("$uplink/up/dead/t/1", b"bad", 1)
    assert got.props["content_type"] == "text"
    assert ("uplink-refused", "0x99") in got.props["user_property"]
    assert ("uplink", "up") in got.props["user_property"]
    row = gateway(with_dead_letter()).router.port(UplinkPort).row("up", 0)
    assert row is not None
    assert (row["dead_topic"], row["dead_session"]) == ("$uplink/up/dead", "$dead/up")


def test_original_message_stays_queued_until_its_dead_letter_is_on_disk() -> None:
    b = gateway(with_dead_letter())
    peer = dial(b)
    peer.accept()
    fill(b, "t/1", 1)
    packet_id = refuse_until_the_last_time(b, peer, 0x99)
    b.hold()
    peer.puback(packet_id, 0x99)
    s = session_of(b, SESSION)
    assert (s.backlog_length(), len(s.inflight), backlog_of(b, "$dead/up").count) == (1, 0, 1)
    assert b.router.core.counters.drops(s.sid) == {}
    b.crash()  # before that: it goes out again
    configure(b, with_dead_letter())
    assert backlog_of(b, "$dead/up").count == 0
    peer = dial(b)
    peer.accept(True)
    peer.puback(refuse_until_the_last_time(b, peer, 0x99), 0x99)
    assert (session_of(b, SESSION).backlog_length(), backlog_of(b, "$dead/up").count) == (0, 1)


def test_oversized_and_unmatched_messages_are_dead_lettered() -> None:
    b = gateway(with_dead_letter())
    connect(b, "p").put("t/big", b"x" * 500, 1)
    fill(b, "t/1", 1)
    peer = dial(b)
    peer.accept(maximum_packet_size=300)
    assert [p.payload for p in peer.publishes()] == [b"0"]
    reader = connect(b, "$dead/up")
    got = reader.take()
    assert (got.topic, len(got.payload)) == ("$uplink/up/dead/t/big", 500)
    assert ("uplink-refused", "too_large") in got.props["user_property"]


def test_dead_letter_is_stored_even_when_the_store_is_full() -> None:
    b = gateway(with_dead_letter())
    fill(b, "t/1", 3)
    b.router.core.limits.store_bytes_max = 1
    ScriptedRemote(b, lambda p: ("nack", 0x99) if p.payload == b"0" else None).run(3)
    s = session_of(b, SESSION)
    assert backlog_of(b, "$dead/up").count == 1
    assert b.router.core.counters.drops(s.sid) == {"refused": 1}


def test_drop_is_counted_once_if_the_session_ends_while_dead_lettering() -> None:
    b = gateway(with_dead_letter())
    peer = dial(b)
    peer.accept()
    fill(b, "t/1", 1)
    packet_id = refuse_until_the_last_time(b, peer, 0x99)
    b.hold()
    peer.puback(packet_id, 0x99)
    sid = session_of(b, SESSION).sid
    b.router.remove_session(SESSION, b.now)
    b.release()
    assert b.router.core.counters.drops(0).get("refused") is None
    assert b.router.core.counters.drops(0)["session_end"] == 1
    assert b.router.core.counters.drops(sid) == {}
    assert not b.router.core.dead_letters.copying


def test_waiting_publisher_is_acknowledged_once_the_dead_letter_is_stored() -> None:
    """The message's write was deferred, so the message is not on disk when the remote broker refuses it."""
    b = gateway(with_dead_letter(), commit_window_ms=20)
    peer = dial(b)
    peer.accept(maximum_packet_size=100)
    publisher = connect(b, "p", clean=True, expiry=0)
    b.hold()
    pid = publisher.publish("t/1", b"x" * 100, 1)
    assert publisher.link.inbox == b""  # type: ignore[attr-defined]
    b.release()
    publisher.expect("PUBACK", pid=pid, reason=0)
    assert backlog_of(b, "$dead/up").count == 1


def test_dead_letter_session_is_recreated_after_a_reader_ends_it() -> None:
    b = gateway(with_dead_letter())
    peer = dial(b)
    peer.accept(maximum_packet_size=100)
    for end in ("expiry", "unsubscribe", "remove"):
        reader = connect(b, "$dead/up", expiry=0 if end == "expiry" else 100)
        if end == "unsubscribe":
            reader.unsubscribe("$uplink/up/dead/#")
        reader.drop()
        if end == "remove":
            b.router.remove_session("$dead/up", b.now)
        connect(b, "p").put("t/1", b"x" * 100, 1)
        assert backlog_of(b, "$dead/up").count == 1
        connect(b, "$dead/up").take()


def test_message_is_dropped_if_its_dead_letter_topic_is_too_long() -> None:
    b = gateway(with_dead_letter())
    peer = dial(b)
    peer.accept()
    connect(b, "p").put("t/" + "x" * 65_533, b"", 1)
    peer.puback(refuse_until_the_last_time(b, peer, 0x99), 0x99)
    assert backlog_of(b, "$dead/up").count == 0
    assert b.router.core.counters.drops(session_of(b, SESSION).sid) == {"refused": 1}


def test_key_value_pairs_are_encoded_as_user_properties() -> None:
    assert encode_pair(b"k", b"v") == b"\x26\x00\x01k\x00\x01v"
    assert broker().router.core.dead_letters.new == []


@pytest.mark.parametrize("others", [False, True])
def test_refused_dead_letter_is_counted_and_not_dead_lettered_again(others: bool) -> None:
    """The rules also forward dead letters to the remote broker; with two uplinks, each forwards the other's dead
    letters.
    """
    ups = [uplink(Rule(OUT, "#"), name=name) for name in (("up", "second") if others else ("up",))]
    for up in ups:
        up.dead_topic = f"dead/{up.name}"
    b = gateway(*ups)
    for up in ups:
        dial(b, up.name).accept(maximum_packet_size=100)
    connect(b, "p").put("t", b"x" * 100, 1)
    b.advance(2000)
    assert session_of(b, SESSION).backlog_length() == 0
    assert b.router.core.counters.drops(session_of(b, SESSION).sid) == {"too_large": 5 if others else 2}


def test_default_dead_letter_queue_is_private_and_durable() -> None:
    b = gateway(uplink(Rule(OUT, "t/#")))
    connect(b, "p").put("t/big", b"x" * 500, 1)
    watcher = connect(b, "watcher")
    watcher.subscribe("#", qos=1)
    dial(b).accept(maximum_packet_size=300)
    assert session_of(b, "watcher").routed_count == 0
    assert session_of(b, SESSION).backlog_length() == 0
    b.crash()
    assert backlog_of(b, "$dead/up").count == 1
    assert is_declared(b.router.core, session_of(b, "$dead/up"))
    assert connect_refusal(b.router.core, Connect(5, "$dead/up", True, 0), 0).startswith("this dead-letter queue")


@pytest.mark.parametrize("expiry", [0, 100])
def test_client_that_uses_the_dead_letter_session_id_receives_no_dead_letters(expiry: int) -> None:
    b = gateway(uplink(Rule(OUT, "t/#")))
    connect(b, "$dead/up", expiry=expiry).subscribe("other", qos=1)
    connect(b, "p").put("t/big", b"x" * 500, 1)
    dial(b).accept(maximum_packet_size=300)
    b.advance(200_000)
    s = session_of(b, "$dead/up")
    assert (s.connection, s.subscriptions, s.backlog_length(), len(s.inflight)) == (None, {}, 1, 0)


def test_refused_message_is_only_counted_if_dead_lettering_is_off() -> None:
    up = uplink(Rule(OUT, "t/#"))
    up.dead_queue = False
    b = gateway(up)
    connect(b, "p").put("t/big", b"x" * 500, 1)
    dial(b).accept(maximum_packet_size=300)
    assert "$dead/up" not in b.router.core.sessions
    assert b.router.core.counters.drops(session_of(b, SESSION).sid) == {"too_large": 1}


def test_driver_can_move_an_inflight_message_to_the_dead_letter_queue() -> None:
    b = gateway(uplink(Rule(OUT, "t/#")))
    peer = dial(b)
    peer.accept()
    fill(b, "t/1", 1)
    packet_id = peer.expect(Publish).packet_id
    assert b.router.port(DeadLetterPort).reject(SESSION, packet_id, "no")
    assert not b.router.port(DeadLetterPort).reject(SESSION, packet_id, "no")
    b.pump()
    assert (session_of(b, SESSION).backlog_length(), b.router.port(DeadLetterPort).count(SESSION)) == (0, 1)


def test_adding_a_dead_letter_topic_does_not_publish_earlier_dead_letters() -> None:
    b = gateway(uplink(Rule(OUT, "t/#")))
    connect(b, "p").put("t/big", b"x" * 500, 1)
    dial(b).accept(maximum_packet_size=300)
    connect(b, "watcher").subscribe("$uplink/up/dead/#", qos=1)
    configure(b, with_dead_letter())
    assert session_of(b, "watcher").routed_count == 0
    got = connect(b, "$dead/up").take()
    assert (got.topic, got.props["user_property"]) == ("t/big", [("dead-letter-reason", "too_large")])


def test_exact_dead_letter_returns_as_its_original():
    core, props = bare_core(), encode_pair(WHY, b"of the publisher")
    message = dated_message(offset=77, qos=0, props=props, expires_at=900, ingested_utc=400, ingest_flags=3)
    copy = copy_privately(core, SESSION, message, True, "a\0" + "b" * 600, START, is_exact=True)
    assert copy.props == props + encode_pair(WHY, b"a " + b"b" * 498)
    original = core.sessions["$dead/up"].policy.original(copy)
    assert_fields(original, qos=1, retain=True, props=props, expires_at=900, ingested_utc=400, ingest_flags=3)
    assert original.provenance.offset == 77


@pytest.mark.parametrize(("keeps", "kind"), [(True, DEAD), (False, LOST)])
def test_report_tells_a_dead_letter_from_a_loss(keeps, kind):
    b = started()
    configure(b, with_fields(uplink(Rule(OUT, "t")), dead_queue=keeps))
    connect(b, "p").put("t", bytes(500))
    dial(b).accept(maximum_packet_size=300)
    assert_fields(*core_of(b).outcomes.losses, cause="too_large", kind=kind, count=1)


def test_reader_needs_access_to_every_topic_of_a_dead_letter_queue():
    b = gateway(with_dead_letter())
    rights = Permissions("", "", [acl.Rule(True, READ, "$uplink/up/dead/#")])
    assert (may_read(core_of(b), "$dead/up", rights), may_read(core_of(b), "$dead/other", rights)) == (True, False)
    connect(b, "$dead/up").subscribe("secret", qos=1)
    assert not may_read(core_of(b), "$dead/up", rights)
    assert "is connected" in b.router.port(DeadLetterPort).requeue("$dead/up", None, b.now)


def test_reader_that_loses_access_is_disconnected_and_dead_letters_are_still_collected():
    b = gateway(with_fields(with_dead_letter(), max_payload=1), acl=acl_of("$uplink/up/dead/#"))
    reader = connect(b, "$dead/up")
    reload_with(b)
    reader.ping()
    reload_with(b, acl=acl_of("$uplink/up/dead/#", denied=["$uplink/up/dead/t/secret"]))
    reader.expect_closed(0x87)
    assert try_connect(b, "$dead/up").connack.reason == 0x87
    dial(b).accept()
    fill(b, "t/secret", 1, start=10)
    assert b.router.port(DeadLetterPort).count(SESSION) == 1


def test_requeue_says_why_it_cannot_start():
    b = gateway(uplink(Rule(OUT, "t")))
    assert [
        b.router.port(DeadLetterPort).requeue(name, None, b.now) for name in (SESSION, "$dead/gone", "$dead/up")
    ] == [
        "$uplink/up is not a dead-letter queue: expected $dead/NAME",
        "the queue $uplink/gone no longer exists",
        "no session for $dead/up with a queue on disk",
    ]


def test_message_that_a_client_published_on_the_dead_letter_topic_is_not_requeued():
    b = gateway(with_dead_letter())
    fill(b, "$uplink/up/dead/t/1", 1)
    assert b.router.port(DeadLetterPort).requeue("$dead/up", None, b.now) == ""
    b.pump()
    assert (backlog_of(b, "$dead/up").count, backlog_of(b, SESSION).count) == (1, 0)


def test_dead_letter_returns_dated_to_its_own_collector():
    rig = DeclaredCollectorRig(users=("historian", "mes"))
    b, port = rig.b, rig.b.router.port(DeadLetterPort)
    reload_with(b, declared=[NEW, NEW._replace(client_id="mes-1", user="mes")])
    copy = port.add("$collector/mes", Message(b"line/a", b"1", 0, False), "refused", b.now)
    b.pump()
    assert (copy.qos, copy.arrived_utc) == (1, START_UTC)
    assert port.requeue("$dead/$collector/mes", None, b.now) == ""
    b.pump()
    assert [backlog_of(b, name).count for name in ("historian", "mes-1")] == [0, 1]
