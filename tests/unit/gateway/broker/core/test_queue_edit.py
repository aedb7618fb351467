"""Single messages are dropped from a queue, and dead letters return to their uplink."""

import pytest

from gateway.broker.core.log.scan import READ_BYTES
from gateway.broker.core.model.outcomes import REQUEUED
from gateway.broker.core.queue_edit import NO_QUEUE
from gateway.broker.features.dead_letter_port import DeadLetterPort
from gateway.broker.store.driver import STAMP_ALONE
from gateway.common.base.store_batch import Batch
from gateway.common.base.uplink_config import OUT, Rule
from gateway.mqtt.packets import Publish
from tests.support.core.core_rig import backlog_of, broker, connect, core_of, fill, session_of
from tests.support.core.memory import MemoryBroker
from tests.support.core.pressure_rig import break_reads, collect, numbers, offline, send
from tests.support.uplink.scripted_remote import ScriptedRemote
from tests.support.uplink.uplink_rig import configure, gateway, uplink
from tests.unit.gateway.broker.core.known_state import assert_fields, assert_items, dated_message, started


def finished(b: MemoryBroker, refusal: str) -> int:
    assert refusal == ""
    b.pump()
    edit = b.router.queue_editor.edit
    assert edit is not None
    assert (edit.is_done(), edit.error) == (True, "")
    return edit.count


@pytest.mark.parametrize("qos", [1, 2])
@pytest.mark.parametrize("connected", [False, True])
def test_queued_and_inflight_messages_are_dropped(qos: int, connected: bool) -> None:
    b = gateway()
    reader = connect(b, "reader", receive_maximum=2)
    reader.subscribe("t", qos=qos)
    first = b.router.core.log.next_offset
    fill(b, "t", 6, qos)
    if not connected:
        reader.drop()
    assert finished(b, b.router.queue_editor.drop("reader", [first, first + 4, first + 99], b.now)) == 2
    s = session_of(b, "reader")
    assert (s.connection, s.backlog_length(), b.router.core.counters.drops(s.sid)) == (None, 4, {"discarded": 2})
    assert finished(b, b.router.queue_editor.drop("reader", [first, first + 4], b.now)) == 0
    b.crash()
    assert session_of(b, "reader").backlog_length() == 4
    if qos == 1:
        again = connect(b, "reader")
        assert [again.take().payload for _ in range(4)] == [b"1", b"2", b"3", b"5"]


def with_dead_letters(topic: str, qos: int = 2) -> ScriptedRemote:
    up = uplink(Rule(OUT, "t", qos=qos))
    up.dead_topic = topic
    b = gateway(up)
    publisher = connect(b, "p")
    for number in range(6):
        publisher.put("t", b"%d" % number, 2, content_type="text")
    remote = ScriptedRemote(b, lambda p: ("nack", 0x87) if p.payload in (b"1", b"2") else None)
    remote.run(5)
    assert b.router.port(DeadLetterPort).count("$uplink/up") == 2
    remote.judge = lambda _: None
    return remote


@pytest.mark.parametrize("topic", ["", "dead/up"])
def test_requeued_dead_letters_go_only_to_their_uplink(topic: str) -> None:
    remote = with_dead_letters(topic)
    b = remote.b
    connect(b, "other").subscribe("t", qos=1)
    assert finished(b, b.router.port(DeadLetterPort).requeue("$dead/up", None, b.now)) == 2
    remote.run(2)

    def shown(p: Publish) -> tuple[bytes, int, bytes]:
        return p.topic, p.qos, p.props

    assert remote.numbers() == [0, 3, 4, 5, 1, 2]
    assert shown(remote.got[-1]) == shown(remote.got[0])
    assert (b.router.port(DeadLetterPort).count("$uplink/up"), session_of(b, "other").routed_count) == (0, 0)


def test_a_requeue_ends_when_its_copies_are_delivered_before_their_commit() -> None:
    remote = with_dead_letters("", qos=1)
    b = remote.b
    b.advance(5000)
    b.hold()
    b.submitted = Batch(STAMP_ALONE)  # the store is busy with a commit that the router never hears of
    assert b.router.port(DeadLetterPort).requeue("$dead/up", None, b.now) == ""
    b.pump()
    remote.run(1)
    assert remote.numbers()[-2:] == [1, 2]
    b.submitted = None
    b.advance(2000)  # and no later commit ends
    assert finished(b, "") == 2


def test_crash_during_a_dead_letter_requeue_loses_nothing() -> None:
    remote = with_dead_letters("")
    b = remote.b
    assert remote.peer is not None
    remote.peer.link.close()
    b.advance(2000)
    b.hold()
    assert b.router.port(DeadLetterPort).requeue("$dead/up", None, b.now) == ""
    b.pump()
    assert "being changed" in b.router.port(DeadLetterPort).requeue("$dead/up", None, b.now)
    b.crash()
    configure(b, uplink(Rule(OUT, "t")))
    assert session_of(b, "$dead/up").backlog_length() + session_of(b, "$uplink/up").backlog_length() == 2


def test_suspected_poison_message_can_be_dropped() -> None:
    b = gateway(uplink(Rule(OUT, "t")))
    first = b.router.core.log.next_offset
    fill(b, "t", 2)
    remote = ScriptedRemote(b, lambda _: ("nack", 0x87))
    remote.run(10)
    assert finished(b, b.router.queue_editor.drop("$uplink/up", [first], b.now)) == 1
    remote.judge = lambda _: None
    remote.run(40)
    assert (remote.numbers(), session_of(b, "$uplink/up").backlog_length()) == ([1], 0)


def test_positions_may_be_in_any_order_and_priority():
    b = started(mqueue_priorities=[("high", 9)])
    offline(b, "s", "#")
    fill(b, "high", 2, start=1)
    fill(b, "plain", 2, start=3)
    assert finished(b, b.router.queue_editor.drop("s", [4, 1], b.now)) == 2
    b.crash()
    assert collect(b, "s") == [2, 3]


def test_purge_of_all_priorities_survives_a_crash():
    b = started(mqueue_priorities=[("high", 9)])
    for name in ("s", "other"):
        offline(b, name, "#")
    fill(b, "high", 2)
    assert b.router.discard("s", b.now) == 2
    b.pump()
    b.crash()
    assert_items(b.router.session("s", b.now), queue_messages=0, matched=2, drops={"discarded": 2})


@pytest.mark.parametrize("fault", ["read", "write", "removed"])
def test_move_that_fails_says_so_and_keeps_its_messages(fault):
    b = started()
    offline(b, "from", "t")
    offline(b, "to", "other")
    fill(b, "t", 1)
    b.router.queue_editor.move("from", None, session_of(b, "to"), b.now)
    if fault == "read":
        break_reads(b).add(1)
    elif fault == "write":
        core_of(b).health.failed("I/O error", b.now)
    else:
        b.router.remove_session("to", b.now)
    b.pump()
    assert b.router.queue_editor.edit.error and not b.router.queue_editor.running()
    assert session_of(b, "from").backlog_length() == 1


def test_requeue_drops_commands_and_cancels_the_gap_of_data():
    b = started()
    configure(b, uplink(Rule(OUT, "#")))
    for topic in (b"spBv1.0/g/NCMD/n", b"t"):
        b.router.port(DeadLetterPort).add("$uplink/up", dated_message(500, topic), "refused", b.now)
    b.pump()
    assert (
        finished(b, b.router.port(DeadLetterPort).requeue("$dead/up", None, b.now))
        == b.router.queue_editor.edit.expired
        == 1
    )
    assert_items(b.router.session("$dead/up", b.now), matched=2, acknowledged=1, drops={"expired": 1})
    assert_items(b.router.session("$uplink/up", b.now), matched=1, queue_messages=1)
    assert_fields(*core_of(b).outcomes.losses, sid=session_of(b, "$uplink/up").sid, kind=REQUEUED, first=500)


def test_session_without_a_queue_on_disk_cannot_be_edited():
    b = broker()
    connect(b, "tool", expiry=0)
    assert b.router.queue_editor.drop("tool", [1], b.now) == "no session for tool with a queue on disk"
    assert b.router.discard("tool", b.now) == NO_QUEUE


def test_edit_goes_on_over_several_reads():
    b = broker()
    offline(b, "s", "t")
    send(b, "t", range(4), READ_BYTES)
    assert finished(b, b.router.queue_editor.drop("s", [1, 2, 4], b.now)) == 3
    assert collect(b, "s") == [2]


def test_message_that_is_sent_while_the_edit_reads_is_still_dropped():
    b = broker()
    reader = connect(b, "s", receive_maximum=1)
    reader.subscribe("t", qos=1)
    fill(b, "t", 3)
    refusal = b.router.queue_editor.drop("s", [2], b.now)
    reader.take(payload=b"0")
    assert (finished(b, refusal), reader.link.closed, collect(b, "s")) == (1, True, [2])


def test_drop_spares_the_inflight_message_of_a_shared_group():
    b = broker()
    reader = connect(b, "s")
    reader.subscribe("$share/g/t", qos=1)
    fill(b, "t", 1)
    assert (finished(b, b.router.queue_editor.drop("s", [1], b.now)), numbers(reader)) == (0, [0])


@pytest.mark.parametrize("is_loaded", [False, True])
def test_message_that_awaits_its_retransmission_after_a_restart_can_be_dropped(is_loaded):
    b = broker()
    connect(b, "s").subscribe("t", qos=1)
    fill(b, "t", 3)
    b.router.shutdown(b.now)
    b.pump()
    b.crash()
    if is_loaded:
        connect(b, "s", receive_maximum=1)
    assert finished(b, b.router.queue_editor.drop("s", [2], b.now)) == 1
    assert (collect(b, "s"), backlog_of(b, "s").count) == ([0, 2], 0)


def test_moved_message_joins_the_queue_of_its_priority():
    b = started(mqueue_priorities=[("high", 9)])
    configure(b, uplink(Rule(OUT, "#")))
    b.router.port(DeadLetterPort).add("$uplink/up", dated_message(topic=b"high"), "refused", b.now)
    b.pump()
    assert finished(b, b.router.port(DeadLetterPort).requeue("$dead/up", None, b.now)) == 1
    rows = b.router.session("$uplink/up", b.now)["priorities"]
    assert [(row["priority"], row["queue_messages"]) for row in rows] == [(9, 1), (0, 0)]
