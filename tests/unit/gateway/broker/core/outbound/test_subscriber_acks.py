"""A subscriber's acknowledgements, and the states in which each is valid."""

import pytest

from gateway.broker.core.model.backlog import RELEASED, RELEASING
from gateway.broker.features.dead_letter_port import DeadLetterPort
from tests.conformance.client import Client
from tests.support.core.core_rig import backlog_of, broker, connect, core_of, fill, session_of
from tests.support.core.declared_collector import NEW, DeclaredCollectorRig
from tests.support.core.pressure_rig import numbers
from tests.unit.gateway.broker.core.known_state import assert_fields


def test_pubrel_is_sent_after_the_pubrec_is_committed() -> None:
    b = broker()
    client = connect(b, "s")
    client.subscribe("t", qos=2)
    fill(b, "t", 1, qos=2)
    pid = client.expect("PUBLISH").pid
    b.hold()
    client.ack("PUBREC", pid)
    client.ack("PUBREC", pid)
    client.expect_nothing()
    assert session_of(b, "s").inflight.by_id[pid].state == RELEASING
    b.release()
    client.expect("PUBREL", pid=pid)
    assert session_of(b, "s").inflight.by_id[pid].state == RELEASED
    client.ack("PUBCOMP", pid)
    assert not session_of(b, "s").inflight


def test_pubrel_to_a_non_persistent_member_of_a_durable_group_awaits_the_commit() -> None:
    """Otherwise the member's message would be redelivered to another member after a crash."""
    b = broker()
    connect(b, "durable").subscribe("$share/g/t", qos=2)
    connect(b, "durable").drop()
    client = connect(b, "memory", clean=True, expiry=0)
    client.subscribe("$share/g/t", qos=2)
    fill(b, "t", 1, qos=2)
    pid = client.expect("PUBLISH").pid
    b.hold()
    client.ack("PUBREC", pid)
    client.expect_nothing()
    b.release()
    client.expect("PUBREL", pid=pid)


@pytest.mark.parametrize("kind", ["PUBACK", "PUBREC", "PUBCOMP"])
def test_unknown_packet_id_acknowledges_nothing(kind: str) -> None:
    b = broker()
    client = connect(b, "s")
    client.subscribe("t", qos=2)
    fill(b, "t", 1, qos=2)
    pid = client.expect("PUBLISH").pid
    client.ack(kind, pid + 1)
    if kind == "PUBREC":
        client.expect("PUBREL", pid=pid + 1, reason=0x92)
    client.expect_nothing()
    assert backlog_of(b, "s").count == 1


@pytest.mark.parametrize(("qos", "kind"), [(1, "PUBREC"), (1, "PUBCOMP"), (2, "PUBACK")])
def test_acknowledgement_for_the_wrong_qos_is_a_protocol_error(qos: int, kind: str) -> None:
    b = broker()
    client = connect(b, "s")
    client.subscribe("t", qos=qos)
    fill(b, "t", 1, qos=qos)
    client.ack(kind, client.expect("PUBLISH").pid)
    client.expect_closed(0x82)


def test_pubrec_with_an_error_code_drops_the_qos_2_message() -> None:
    b = broker()
    client = connect(b, "s")
    client.subscribe("t", qos=2)
    fill(b, "t", 1, qos=2)
    client.ack("PUBREC", client.expect("PUBLISH").pid, 0x80)
    client.expect_nothing()
    s = session_of(b, "s")
    assert (s.inflight.by_id, s.inflight.used, int(s.delivered_count), backlog_of(b, "s").count) == ({}, 0, 0, 0)
    assert core_of(b).counters.drops(s.sid) == {"refused": 1}


def test_message_awaiting_retransmission_after_a_crash_can_be_refused() -> None:
    b = broker()
    client = connect(b, "s", receive_maximum=2)
    client.subscribe("t", qos=2)
    fill(b, "t", 2, qos=2)
    pids = [got.pid for got in client.drain()]
    b.crash()
    client = connect(b, "s", receive_maximum=1)
    assert client.expect("PUBLISH").pid == pids[0]
    client.ack("PUBREC", pids[1], 0x80)
    client.ack("PUBREC", pids[0])
    client.expect("PUBREL", pid=pids[0])
    client.ack("PUBCOMP", pids[0])
    client.expect_nothing()
    assert backlog_of(b, "s").count == 0
    assert core_of(b).counters.drops(session_of(b, "s").sid) == {"refused": 1}


def test_acknowledgements_out_of_turn_change_nothing_and_the_end_is_stored():
    b = broker()
    client = connect(b, "s")
    client.subscribe("t", qos=2)
    fill(b, "t", 1, qos=2)
    pid = client.expect("PUBLISH").pid
    client.ack("PUBCOMP", pid)
    for _ in range(2):
        client.ack("PUBREC", pid)
        client.expect("PUBREL", pid=pid, reason=0)
    client.ack("PUBREC", pid, 0x80)
    client.ack("PUBREC", pid + 1, 0x80)
    client.expect_nothing()
    client.ack("PUBCOMP", pid)
    b.advance(2000)
    b.crash()
    connect(b, "s").expect_nothing()


@pytest.mark.parametrize("filter", ["t", "$share/g/t"])
@pytest.mark.parametrize(("reason", "dropped"), [(0x10, 0), (0x80, 1)])
def test_any_puback_frees_the_slot_and_only_a_failure_is_a_drop(filter, reason, dropped):
    b = broker()
    client = connect(b, "s", receive_maximum=1)
    client.subscribe(filter, qos=1)
    fill(b, "t", 2)
    client.ack("PUBACK", client.expect("PUBLISH").pid, reason)
    client.expect("PUBLISH", payload=b"1")
    assert (core_of(b).counters.dropped(0), session_of(b, "s").delivered_count) == (dropped, 1 - dropped)


@pytest.mark.parametrize("expiry", [0, 1000])
def test_each_step_of_a_delivery_is_counted_once(expiry):
    b = broker()
    client = connect(b, "s", expiry=expiry)
    client.subscribe("t", qos=2)
    fill(b, "t", 1)
    fill(b, "t", 2, qos=2)
    client.take_all()
    assert_fields(core_of(b).counters, puback_received=1, pubrec_received=2, pubrel_sent=2, pubcomp_received=2)


def test_client_that_reconnects_while_its_pubrec_is_committed_gets_one_pubrel_after_the_connack():
    b = broker()
    client = connect(b, "s")
    client.subscribe("t", qos=2)
    fill(b, "t", 1, qos=2)
    pid = client.expect("PUBLISH").pid
    b.hold()
    client.ack("PUBREC", pid)
    client = Client(b.open(), 5)
    client.send_connect("s", clean=False, expiry=1000)
    b.release()
    assert [(got.type, got.pid) for got in client.drain()] == [("CONNACK", 0), ("PUBREL", pid)]


def test_pubrec_for_a_message_that_was_not_sent_yet_does_not_remove_it():
    b = broker()
    client, plc = connect(b, "s"), connect(b, "plc")
    client.subscribe("t", qos=2)
    b.hold()
    plc.publish("t", b"1", 2)
    [pid] = session_of(b, "s").inflight.by_id
    client.ack("PUBREC", pid)
    client.expect("PUBREL", reason=0x92)
    b.release()
    assert numbers(client) == [1]


def test_refusal_of_an_output_is_a_dead_letter_also_without_a_reason_string():
    rig = DeclaredCollectorRig(NEW._replace(is_output=True))
    rig.publish(qos=1)
    output = rig.connect()
    output.puback(*rig.read(output), code=0x99)
    assert (rig.row()["drops"], rig.b.router.port(DeadLetterPort).count("$collector/historian")) == ({"refused": 1}, 1)
