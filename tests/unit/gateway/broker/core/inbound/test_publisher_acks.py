"""Acknowledgements are sent in order, per queue. A PINGRESP confirms that earlier QoS 0 messages are stored."""

from typing import Any

import pytest

from gateway.broker.core.inbound.publisher_acks import release_acks
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.connection import PendingAck
from gateway.broker.core.model.session import Connection
from gateway.broker.features.builtin import FEATURES
from gateway.broker.features.import_port import ImportPort
from gateway.common.base.limits import Limits
from gateway.mqtt.packets import PUBACK, PUBREC
from tests.support.core.core_rig import broker, connect, core_of, session_of
from tests.support.core.memory import MemoryBroker
from tests.support.core.pressure_rig import collect, offline
from tests.unit.gateway.broker.core.known_state import assert_fields


def waiting(c: Connection, type: int, *ids: int) -> list[PendingAck]:
    made = [PendingAck(c, type, id) for id in ids]
    for a in made:
        (c.pending_pubacks if type == PUBACK else c.pending_pubrecs).append(a)
    if type == PUBACK:
        c.unacked += len(made)
    return made


def test_acknowledgements_are_sent_only_from_the_completed_head_of_the_queue() -> None:
    core = Core(Limits(), 0, 1, FEATURES)
    c = Connection(None, "", 100, 0)
    c.version = 4
    acks = waiting(c, PUBACK, 1, 2, 300)
    recs = waiting(c, PUBREC, 7)
    acks[1].done = True
    release_acks(core, c)
    assert c.take() == b""
    recs[0].done = True  # QoS 2 does not wait for QoS 1
    release_acks(core, c)
    assert c.take() == b"\x50\x02\x00\x07"
    acks[0].done = acks[2].done = True
    release_acks(core, c)
    assert c.take() == b"\x40\x02\x00\x01\x40\x02\x00\x02\x40\x02\x01\x2c"
    assert c.unacked == 0


def test_puback_carries_its_reason_code() -> None:
    core = Core(Limits(), 0, 1, FEATURES)
    c = Connection(None, "", 100, 0)
    c.version = 5
    a = waiting(c, PUBACK, 1)[0]
    a.done, a.reason = True, 0x97
    release_acks(core, c)
    assert c.take() == b"\x40\x03\x00\x01\x97"


def test_disconnected_publisher_gets_no_acknowledgement() -> None:
    core = Core(Limits(), 0, 1, FEATURES)
    c = Connection(None, "", 100, 0)
    waiting(c, PUBACK, 1)[0].done = True
    c.closing = True
    release_acks(core, c)
    assert c.take() == b""


PING = b"\xc0\x00"


def collected(**limits: Any) -> MemoryBroker:
    b = broker(**limits)
    historian = connect(b, "historian")
    historian.subscribe("#", qos=1)
    historian.drop()
    return b


@pytest.mark.parametrize(
    ("topic", "retain", "limits"),
    [
        ("spBv1.0/g/NDATA/n", False, {}),
        ("t", False, {"mqueue_store_qos0_persistent": True}),
        ("t", False, {"upgrade_qos": True}),
        ("t", True, {}),
        ("$delayed/60/t", False, {}),
    ],
)
def test_pingresp_waits_until_earlier_qos_0_messages_are_stored(
    topic: str, retain: bool, limits: dict[str, Any]
) -> None:
    b = collected(**limits)
    node, other = connect(b, "node", 4), connect(b, "other", 4)
    b.hold()
    for _ in range(2):  # the first is on its way, the second in the open commit
        node.publish(topic, b"x", 0, retain=retain)
        node.send(PING)
        other.ping()
        node.expect_nothing()
    assert b.release_one()
    node.expect("PINGRESP")
    node.expect_nothing()
    b.release()
    node.expect("PINGRESP")
    b.hold()
    node.ping()


def test_pingresp_does_not_wait_for_messages_that_need_no_storage() -> None:
    b = collected()
    node = connect(b, "node", 4)
    b.hold()
    node.publish("t", b"x", 0)  # kept for nobody
    node.ping()


def test_pings_are_answered_while_the_disk_fails() -> None:
    b = collected()
    node = connect(b, "node", 4)
    b.hold()
    node.publish("spBv1.0/g/NDATA/n", b"x", 0)
    b.fail()
    node.ping()


def test_pings_are_answered_while_the_disk_hangs() -> None:
    b = collected()
    node = connect(b, "node", 4)
    b.hold()
    for _ in range(2):  # the first is on its way, the second in the open commit
        node.publish("spBv1.0/g/NDATA/n", b"x", 0)
        node.send(PING)
    b.advance(11_000)
    node.expect_nothing()
    b.advance(2000)
    node.expect("PINGRESP")
    node.expect("PINGRESP")
    node.send(PING)
    b.advance(11_000)
    node.expect_nothing()  # a prompt answer would confirm the messages
    b.advance(2000)
    node.expect("PINGRESP")
    assert b.router.take_alarms() == ["the disk is not responding"]
    b.release()
    node.expect_nothing()
    assert b.router.take_alarms() == ["the disk is responding again"]
    b.hold()
    node.publish("spBv1.0/g/NDATA/n", b"x", 0)
    node.send(PING)
    node.expect_nothing()


def test_pending_ping_is_answered_when_the_disk_fails() -> None:
    b = collected()
    node = connect(b, "node", 4)
    b.hold()
    node.publish("spBv1.0/g/NDATA/n", b"x", 0)
    node.send(PING)
    b.fail()
    b.advance(1000)
    node.expect("PINGRESP")


def test_repeated_pubrec_waits_for_the_commit_of_its_own_message():
    b = collected()
    plc = connect(b, "plc")
    b.hold()
    for pid in (1, 2):  # the first is on its way, the second in the open commit
        for dup in (False, True):
            plc.publish("t", b"x", 2, pid=pid, dup=dup)
    plc.expect_nothing()
    for pid in (1, 2):
        b.release_one()
        assert [got.pid for got in plc.drain()] == [pid, pid]
    plc.publish("t", b"x", 2, pid=2, dup=True)
    plc.expect("PUBREC", pid=2)


@pytest.mark.parametrize(
    ("topic", "payload", "dup", "queued", "doubtful"),
    [("t", b"x", False, 1, 0), ("t", b"y", False, 2, 0), ("u", b"x", False, 2, 0), ("t", b"y", True, 1, 1)],
)
def test_open_packet_id_carries_a_new_message_only_with_other_content_and_no_dup(topic, payload, dup, queued, doubtful):
    b = collected()
    plc = connect(b, "plc")
    plc.publish("t", b"x", 2, pid=7)
    plc.publish(topic, payload, 2, pid=7, dup=dup)
    assert b.router.session("historian", b.now)["queue_messages"] == queued
    assert core_of(b).counters.qos2_doubtful == len(b.router.take_log()) == doubtful


def test_repeated_pubrel_is_not_answered_before_the_release_is_on_disk():
    b = collected()
    plc = connect(b, "plc")
    plc.expect("PUBREC", pid=plc.publish("t", b"x", 2))
    b.hold()
    for _ in range(2):
        plc.ack("PUBREL", 1)
    plc.expect_nothing()
    b.release()
    assert [(got.type, got.reason) for got in plc.drain()] == [("PUBCOMP", 0), ("PUBCOMP", 0x92)]


def test_hanging_disk_answers_the_ping_and_keeps_the_other_responses_for_later():
    b = collected()
    node = connect(b, "node")
    node.expect("PUBREC", pid=node.publish("t", b"x", 2))
    b.hold()
    node.publish("t", b"x", 0, retain=True)
    node.ack("PUBREL", 1)
    node.send(PING)
    b.advance(13_000)
    assert [got.type for got in node.drain()] == ["PINGRESP"]
    b.release()
    assert [got.type for got in node.drain()] == ["PUBCOMP"]


@pytest.mark.parametrize("make", [broker, collected])
def test_messages_and_acknowledgements_are_counted_by_qos_with_or_without_a_commit(make):
    b = make()
    plc = connect(b, "plc", clean=True, expiry=0)
    for qos in (0, 1, 1, 2, 2, 2):
        plc.put("t", bytes(10), qos)
    counters = core_of(b).counters
    assert_fields(counters, received_qos0=1, received_qos1=2, received_qos2=3)
    assert_fields(counters, received_bytes_qos0=10, received_bytes_qos1=20, received_bytes_qos2=30)
    assert_fields(counters, puback_sent=2, pubrec_sent=3, pubrel_received=3, pubcomp_sent=3)


def test_dup_of_a_message_whose_content_is_unknown_is_not_doubtful():
    b = broker()
    offline(b, "s", "t")
    plc = connect(b, "plc")
    b.router.port(ImportPort).at(b.now).await_release(session_of(b, "plc"), 7)
    plc.put("t", b"1", 2, pid=7, dup=True)
    assert (collect(b, "s"), core_of(b).counters.qos2_doubtful) == ([], 0)
