"""Poison messages are found however the remote broker rejects them, and valid messages are never dead-lettered."""

import random
from collections.abc import Collection
from typing import Any

import pytest

from gateway.broker.features.uplink import isolation
from gateway.broker.features.uplink.port import UplinkPort
from gateway.broker.features.uplink.progress import UplinkProgress
from gateway.common.base.uplink_config import HEARTBEAT, OUT, STATUS, UNWELCOME, Rule, TopicLimits
from gateway.mqtt.packets import Publish
from tests.support.core.core_rig import connect, fill, session_of
from tests.support.core.memory import MemoryBroker
from tests.support.uplink.scripted_remote import CLOSE, IGNORE, ScriptedRemote, Verdict
from tests.support.uplink.uplink_rig import Peer, dial, events, gateway, login, uplink
from tests.unit.gateway.broker.core.fields import changed
from tests.unit.gateway.broker.features.uplink.connected_uplink import ConnectedUplink, suspect_of

pytestmark = pytest.mark.slow

NACKS = [("nack", code) for code in (0x80, 0x83, 0x87, 0x90, 0x95, 0x97, 0x99, 0xEE)]
DISCONNECTS = [("disconnect", code) for code in (0x00, 0x82, 0x83, 0x87, 0x90, 0x95, 0x97, 0x98)]
REJECTIONS = [*NACKS, *DISCONNECTS, CLOSE, IGNORE]
KINDS = [("nack", 0x80), ("nack", 0x87), ("nack", 0x97), ("disconnect", 0x95), ("disconnect", 0x97), CLOSE, IGNORE]


def backlog(count: int, qos: int = 1, **values: object) -> MemoryBroker:
    up = uplink(Rule(OUT, "t/#", qos=2))
    up.ack_timeout_ms = 10_000
    for name, value in values.items():
        setattr(up, name, value)
    b = gateway(up)
    fill(b, "t", count, qos)
    return b


def row(b: MemoryBroker) -> dict[str, Any]:
    return b.router.port(UplinkPort).row("up", b.now) or {}


def drain(remote: ScriptedRemote, seconds: int = 600) -> None:
    s = session_of(remote.b, "$uplink/up")
    remote.run(seconds, lambda: s.backlog_length() == 0 and not s.inflight)
    assert s.backlog_length() == 0, row(remote.b)["blocked"]


def rejecting(b: MemoryBroker, bad: Collection[int], how: Verdict, **options: Any) -> ScriptedRemote:
    return ScriptedRemote(b, lambda p: how if p.topic == b"t" and int(p.payload) in bad else None, **options)


@pytest.mark.parametrize("how", REJECTIONS, ids=str)
@pytest.mark.parametrize(("qos", "present"), [(1, False), (2, True)])
def test_only_the_poison_messages_are_dead_lettered(how: Verdict, qos: int, present: bool) -> None:
    bad = {0, 40, 41, 75}
    remote = rejecting(backlog(150, qos), bad, how, present=present)
    drain(remote)
    assert remote.numbers() == [n for n in range(150) if n not in bad]
    assert (row(remote.b)["dead_letters"], row(remote.b)["drops"]) == (4, {"refused": 4})
    assert qos == 1 or len(remote.got) == 146
    remote.run(2)
    assert (row(remote.b)["window"], row(remote.b)["blocked"]) == (32, None)


@pytest.mark.parametrize("how", [("nack", 0x87), CLOSE], ids=str)
@pytest.mark.parametrize("bad", [range(5, 45), range(0, 60, 2)], ids=["run", "every other"])
def test_many_poison_messages_are_all_dead_lettered(how: Verdict, bad: range) -> None:
    remote = rejecting(backlog(80), bad, how)
    drain(remote)
    assert remote.numbers() == [n for n in range(80) if n not in bad]
    assert row(remote.b)["dead_letters"] == len(bad)


@pytest.mark.parametrize("how", [("nack", 0x87), ("nack", 0x95)], ids=str)
def test_last_queued_message_is_dead_lettered_based_on_the_refusal_reason_code(how: Verdict) -> None:
    made = login()
    made.beat_topic, made.status_topic = "beat", "status"
    remote = rejecting(backlog(3), {2}, how, made=made)
    drain(remote, 60)
    assert (remote.numbers(), row(remote.b)["dead_letters"]) == ([0, 1], 1)


def with_tail(tail: list[tuple[str, int]], how: Verdict, beat_topic: str = "beat") -> ScriptedRemote:
    """Queue 60 messages that the remote broker accepts, then the rejected ``tail`` of topics and payload sizes."""
    b = backlog(60)
    publisher = connect(b, "tail")
    for topic, size in tail:
        publisher.put(topic, b"x" * size, 1)
    made = login()
    made.beat_topic = beat_topic
    return ScriptedRemote(b, lambda p: how if p.payload.startswith(b"x") else None, made)


@pytest.mark.parametrize("how", [("nack", 0x87), ("disconnect", 0x95)], ids=str)
def test_poison_messages_at_the_end_of_the_queue_are_dead_lettered(how: Verdict) -> None:
    remote = with_tail([("t", 2000), ("t/forbidden", 1)] * 5, how)
    drain(remote)
    assert (remote.numbers(), row(remote.b)["dead_letters"]) == (list(range(60)), 10)


def test_run_of_oversized_messages_beyond_the_look_ahead_is_dead_lettered() -> None:
    remote = with_tail([("t", 300_000)] * 20, ("nack", 0x95))
    connect(remote.b, "last").put("t", b"60", 1)
    drain(remote)
    assert (remote.numbers(), row(remote.b)["dead_letters"]) == (list(range(61)), 20)


@pytest.mark.parametrize(
    ("tail", "how", "beat_topic"),
    [
        ([("t/new", 1), ("t", 1)], ("nack", 0x87), "beat"),
        ([("t/new", 1), ("t", 1)], CLOSE, "beat"),
        ([("t/new", 1)] * 17, ("nack", 0x87), "beat"),
        ([("t/new", 1)] * 2, ("nack", 0x97), "beat"),
        ([("t/new", 1)] * 2, CLOSE, ""),
    ],
    ids=["permission revoked", "revoked with a close", "a backlog", "throttled", "link unproven"],
)
def test_last_queued_messages_are_kept_unless_proven_to_be_poison(
    tail: list[tuple[str, int]], how: Verdict, beat_topic: str
) -> None:
    remote = with_tail(tail, how, beat_topic)
    remote.run(120)
    assert (row(remote.b)["dead_letters"], row(remote.b)["rejecting"]) == (0, True)


@pytest.mark.parametrize("how", KINDS, ids=str)
@pytest.mark.parametrize("count", [5, 100])
def test_no_message_is_lost_if_the_remote_broker_rejects_everything(how: Verdict, count: int) -> None:
    b = backlog(count)
    remote = rejecting(b, range(2, count), how)
    remote.run(120)
    found = row(b)
    assert (found["dead_letters"], found["drops"], found["rejecting"]) == (0, {}, True)
    assert "rejects every message" in found["blocked"]
    assert f"{count - 2} messages stay queued" in found["blocked"]
    assert remote.connections < 150
    if how != IGNORE:  # recover during a pause, as is likely
        remote.run(60, lambda: row(b)["pause_ms"])
    remote.judge = lambda _: None
    drain(remote)
    assert (sorted(remote.numbers()), row(b)["dead_letters"], row(b)["rejecting"]) == (list(range(count)), 0, False)
    assert how == IGNORE or remote.numbers() == list(range(count))


@pytest.mark.parametrize("how", [CLOSE, ("nack", 0x80), ("nack", 0x97)], ids=str)
@pytest.mark.parametrize("share", [0.1, 0.5])
@pytest.mark.parametrize("seed", range(3))
def test_random_failures_cause_no_dead_letters(how: Verdict, share: float, seed: int) -> None:
    rng = random.Random(seed)
    remote = ScriptedRemote(backlog(100), lambda _: how if rng.random() < share else None)
    drain(remote, 3000)
    assert (sorted(remote.numbers()), row(remote.b)["dead_letters"]) == (list(range(100)), 0)


@pytest.mark.parametrize("how", [IGNORE, ("nack", 0x97), ("disconnect", 0x96)], ids=str)
def test_send_rate_is_reduced_when_the_remote_broker_throttles(how: Verdict) -> None:
    b = backlog(1000)
    times: list[int] = []

    def judge(_: Publish) -> Verdict:
        if len(times) >= 100 and b.now - times[-100] < 1000:
            return how
        times.append(b.now)
        return None

    remote = ScriptedRemote(b, judge)
    remote.run(30, lambda: row(b)["throttled_rate"])
    assert 0 < row(b)["throttled_rate"] <= 50
    drain(remote, 120)
    assert (sorted(remote.numbers()), row(b)["dead_letters"]) == (list(range(1000)), 0)
    assert remote.attempts < 1150
    remote.run(150)
    assert row(b)["throttled_rate"] is None


def test_slow_link_is_reported_as_stalled_but_not_timed_out() -> None:
    b = backlog(1)
    peer = dial(b)
    peer.accept()
    for _ in range(60):
        b.advance(1000)
    assert not peer.link.closed
    assert row(b)["blocked"].startswith("no acknowledgement for")
    peer.take()
    b.advance(1000)
    assert row(b)["blocked"] is None


@pytest.mark.parametrize("culprit", [STATUS, HEARTBEAT])
@pytest.mark.parametrize("count", [0, 20])
def test_rejected_status_or_heartbeat_causes_no_dead_letters(culprit: str, count: int) -> None:
    made = login()
    made.beat_topic, made.status_topic = HEARTBEAT, STATUS
    remote = ScriptedRemote(backlog(count), lambda p: CLOSE if p.topic.decode() == culprit else None, made)
    remote.run(30)
    assert {event.text for event in events(remote.b) if event.kind == UNWELCOME} == {culprit}
    assert (remote.numbers(), row(remote.b)["dead_letters"]) == (list(range(count)), 0)


def test_known_limits_of_the_remote_broker_are_enforced_before_sending() -> None:
    b = backlog(0, max_payload=10, max_qos=1, topic_limits=TopicLimits(3, 12))
    publisher = connect(b, "p")
    for topic, size in (("t/a/b/c", 1), ("t/" + "x" * 11, 1), ("t/big", 11), ("t/a/b", 10)):
        publisher.put(topic, bytes(size), 2)
    remote = ScriptedRemote(b, lambda _: None)
    drain(remote)
    assert [(p.topic, p.qos) for p in remote.got] == [(b"t/a/b", 1)]
    assert (row(b)["dead_letters"], row(b)["drops"]) == (3, {"refused": 2, "too_large": 1})


@pytest.mark.parametrize(("count", "dead"), [(3, 3), (50, 0)])
def test_a_few_refused_messages_are_dead_lettered_but_not_a_whole_backlog(count: int, dead: int) -> None:
    remote = rejecting(backlog(count, dead_topic="dead"), range(count), ("nack", 0x87))
    remote.run(30)
    assert (row(remote.b)["dead_letters"], row(remote.b)["refused"]) == (dead, {"0x87": count})


def test_isolated_large_message_gets_more_time_than_the_keep_alive() -> None:
    b = backlog(0)
    connect(b, "p").put("t", bytes(100_000), 1)
    lasted = []
    for _ in range(3):
        peer = Peer(b.dial(login(keep_alive_s=4)))
        peer.accept(True)
        start = b.now
        while not peer.link.closed:
            b.advance(1000)
        lasted.append((b.now - start) // 1000)
    assert max(lasted[:2]) < 10
    assert lasted[2] > 100


def test_disconnect_after_a_refusal_does_not_block_the_last_message() -> None:
    """mosquitto refuses an oversized message, and closes the connection while the next one is in flight."""
    refused_on = set()

    def judge(p: Publish) -> Verdict:
        if remote.connections in refused_on:
            return CLOSE
        if p.payload == b"0":
            refused_on.add(remote.connections)
            return ("nack", 0x95)
        return None

    remote = ScriptedRemote(backlog(1), judge)
    remote.run(10, lambda: refused_on)
    connect(remote.b, "late").put("t", b"1", 1)
    drain(remote, 120)
    assert (remote.numbers(), row(remote.b)["dead_letters"]) == ([1], 1)


@pytest.mark.parametrize("how", [("nack", 0x95), ("disconnect", 0x95), CLOSE], ids=str)
@pytest.mark.parametrize("closes_late", [False, True])
@pytest.mark.parametrize("qos", [1, 2])
def test_link_cut_during_poison_message_isolation_keeps_the_order(how: Verdict, closes_late: bool, qos: int) -> None:
    """With ``closes_late``, the remote broker closes the connection after a refusal, as mosquitto does. The first two
    refusals are lost with the link.
    """

    def run(cut_at: int) -> list[int]:
        refused_on = set()

        def judge(p: Publish) -> Verdict:
            if remote.attempts == cut_at or (closes_late and remote.connections in refused_on):
                return CLOSE
            if p.payload == b"2":
                refused_on.add(remote.connections)
                return CLOSE if closes_late and len(refused_on) <= 2 else how
            return None

        remote = ScriptedRemote(backlog(12, qos), judge)
        drain(remote)
        return remote.numbers()

    for cut_at in range(30):
        assert run(cut_at) == [n for n in range(12) if n != 2], cut_at


@pytest.mark.parametrize("how", [CLOSE, IGNORE], ids=str)
def test_poison_is_confirmed_by_later_accepted_messages_but_not_by_heartbeats(how: Verdict) -> None:
    made = login()
    made.beat_topic = "beat"
    remote = rejecting(backlog(3), {2}, how, made=made)
    remote.run(200)
    assert (remote.numbers(), row(remote.b)["dead_letters"]) == ([0, 1], 0)
    fill(remote.b, "t", 20, start=3)
    drain(remote)
    assert (len(remote.numbers()), row(remote.b)["dead_letters"]) == (22, 1)


def test_unacknowledged_message_that_blocks_all_others_is_not_dead_lettered() -> None:
    """Under backpressure, a broker may still accept a message that it need not store, provided that this message is
    sent first.
    """
    blocked_on = set()

    def judge(p: Publish) -> Verdict:
        if p.payload == b"0":
            blocked_on.add(remote.connections)
        return IGNORE if remote.connections in blocked_on else None

    remote = ScriptedRemote(backlog(30), judge)
    remote.run(600)
    assert row(remote.b)["dead_letters"] == 0


@pytest.mark.parametrize("code", [0x80, 0x87, 0x97])
@pytest.mark.parametrize("qos", [1, 2])
@pytest.mark.parametrize("burst", [1, 10])
def test_one_refusal_in_a_hundred_causes_no_pause(code: int, qos: int, burst: int) -> None:
    bad = {n for n in range(2000) if n % (100 * burst) < burst}
    remote = rejecting(backlog(2000, qos), bad, ("nack", code))
    remote.run(0.1)  # one step, in which the remote answers at once
    assert (len(remote.numbers()), row(remote.b)["throttled_rate"]) == (1980, None)
    assert remote.attempts < 2400


@pytest.mark.parametrize(("size", "most"), [(1, 1000), (131_072, 32), (300_000, 16)])
def test_suspects_are_limited_by_count_and_size_and_give_their_room_back(size, most):
    progress = UplinkProgress()
    for offset in range(most):
        assert not isolation.is_full(progress)
        delivery = suspect_of(offset, size=size).delivery
        assert isolation.add_suspect(progress, delivery) is isolation.add_suspect(progress, delivery)
    assert isolation.is_full(progress)
    isolation.prune(progress)
    assert (progress.suspects, progress.suspect_bytes) == ({}, 0)


def test_accepted_message_ends_the_alarm_and_the_backoff():
    up = ConnectedUplink()
    [packet_id] = up.send(1)
    failing = {"rejecting": True, "stuck_since": 5, "failed_probes": 3, "pause_count": 4, "dead_lettered_in_a_row": 2}
    changed(up.progress, accepted=199, extra_proofs=3, **failing)
    up.peer.puback(packet_id)
    assert [name for name in failing if getattr(up.progress, name)] == []
    assert (up.progress.extra_proofs, up.progress.rate.count) == (2, 1)
    assert up.b.router.take_alarms() == ["$uplink/up: the remote broker accepts messages again"]


def test_emptied_queue_ends_the_isolation():
    up = ConnectedUplink()
    changed(up.progress, isolating=True, rejecting=True, stuck_since=5, left_to_send_alone=9)
    up.b.advance(1000)
    assert (len(up.send(3)), up.row()["rejecting"], up.row()["blocked"]) == (3, False, None)


def test_message_is_overtaken_only_by_a_later_one_also_when_packet_ids_wrap():
    up = ConnectedUplink({"id_offset": 65_534})
    packet_ids = up.send(3)
    assert packet_ids == [65_535, 1, 2]
    up.peer.puback(1)
    assert [isolation.is_overtaken(up.session, up.remote, one) for one in up.session.inflight.by_id.values()] == [
        True,
        False,
    ]


def test_refused_message_expires_instead_of_being_retried():
    up = ConnectedUplink()
    connect(up.b, "plc").put("t", b"1", message_expiry_interval=1)
    up.b.advance(500)
    up.peer.puback(up.peer.expect(Publish).packet_id, 0x80)
    up.b.advance(4000)
    assert (up.peer.publishes(), up.row()["drops"], up.row()["suspects"]) == ([], {"expired": 1}, 0)


def test_poison_message_is_counted_once_and_lifts_no_other_limit():
    up = ConnectedUplink()
    up.progress.rate.limit = 500
    bad, good = up.send(2)
    up.peer.puback(bad, 0x99)
    up.peer.puback(good)
    up.peer.puback(up.peer.expect(Publish).packet_id, 0x99)
    assert (up.row()["refused"], up.row()["throttled_rate"]) == ({"0x99": 1}, 500)
    assert (up.progress.dead_lettered, up.progress.stuck_since) == (1, 0)
