"""Retransmission on a live connection, and the timeout of incoming QoS 2 packet ids."""

import pytest

from gateway.broker.core.model.broker_state import Core
from tests.conformance.client import Client
from tests.support.core.core_rig import broker, connect, core_of, fill, session_of
from tests.support.core.pressure_rig import send
from tests.support.core.timed_client import TimedClient
from tests.support.mqtt import wire_format as mqtt
from tests.unit.gateway.broker.core.known_state import jump
from tests.unit.gateway.broker.features.uplink.connected_uplink import ConnectedUplink


@pytest.mark.parametrize("clean", [True, False], ids=["memory", "persistent"])
def test_mqtt_311_client_gets_retransmissions(clean: bool) -> None:
    b = broker(retry_ms=5000)
    client = connect(b, "s", 4, clean=clean)
    client.subscribe("t", qos=2)
    fill(b, "t", 1, qos=1)
    fill(b, "t", 1, qos=2, start=1)
    first = [client.expect("PUBLISH", dup=False) for _ in range(2)]
    b.advance(4000)
    client.expect_nothing()
    b.advance(2100)
    for got in first:
        client.expect("PUBLISH", dup=True, pid=got.pid, payload=got.payload, qos=got.qos)
    client.expect_nothing()
    client.ack("PUBACK", first[0].pid)
    client.ack("PUBREC", first[1].pid)
    client.expect("PUBREL", pid=first[1].pid)
    b.advance(6100)
    client.expect("PUBREL", pid=first[1].pid)
    client.expect_nothing()
    client.ack("PUBCOMP", first[1].pid)
    b.advance(20_000)
    client.expect_nothing()


@pytest.mark.parametrize(("version", "interval"), [(5, 5000), (4, 0)])
def test_no_retransmission_for_mqtt_5_or_by_default(version: int, interval: int) -> None:
    """MQTT 5.0 allows resending only on reconnect [MQTT-4.4.0-1]."""
    b = broker(retry_ms=interval)
    client = connect(b, "s", version)
    client.subscribe("t", qos=2)
    fill(b, "t", 2, qos=1)
    client.recv_many("PUBLISH", 2)
    b.advance(60_000)
    client.expect_nothing()


def test_no_retransmission_while_the_client_has_not_read_the_first_transmission() -> None:
    b = broker(retry_ms=2000)
    client = connect(b, "s", 4)
    client.subscribe("t", qos=1)
    client.stall()
    fill(b, "t", 1)
    b.advance(10_000)
    link = client.link
    assert hasattr(link, "read_on")
    link.read_on()
    client.expect("PUBLISH", dup=False)
    client.expect_nothing()
    b.advance(2000)
    client.expect("PUBLISH", dup=True)


def test_new_connection_resets_the_retransmission_timer() -> None:
    b = broker(retry_ms=5000)
    client = connect(b, "s", 4)
    client.subscribe("t", qos=1)
    fill(b, "t", 1)
    client.expect("PUBLISH")
    client.drop()
    b.advance(60_000)
    client = connect(b, "s", 4)
    client.expect("PUBLISH", dup=True)
    b.advance(4000)
    client.expect_nothing()
    b.advance(2100)
    client.expect("PUBLISH", dup=True)


def awaiting(b_core: Core, client: Client) -> list[int]:
    return list(b_core.sessions[client.client_id].awaiting_pubrel.commits)


@pytest.mark.parametrize("clean", [True, False], ids=["memory", "persistent"])
def test_incoming_qos_2_id_is_released_if_its_pubrel_times_out(clean: bool) -> None:
    b = broker(await_rel_ms=5000)
    sub = connect(b, "s")
    sub.subscribe("t", qos=1)
    client = connect(b, "p", clean=clean)
    client.publish("t", b"x", 2, pid=7)
    client.expect("PUBREC", pid=7)
    sub.take(payload=b"x")
    b.advance(4000)
    client.publish("t", b"x", 2, pid=7, dup=True)
    client.expect("PUBREC", pid=7)
    sub.expect_nothing()
    b.advance(2100)
    assert awaiting(core_of(b), client) == []
    assert session_of(b, "p").awaiting_pubrel.since == {}
    client.ack("PUBREL", 7)
    client.expect("PUBCOMP", pid=7, reason=0x92)
    client.publish("t", b"x", 2, pid=7, dup=True)  # an unknown id is a new message
    client.expect("PUBREC", pid=7)
    sub.take(payload=b"x")
    client.ack("PUBREL", 7)
    client.expect("PUBCOMP", pid=7, reason=0)
    assert session_of(b, "p").awaiting_pubrel.since == {}


def test_restored_qos_2_packet_ids_get_the_full_pubrel_timeout() -> None:
    b = broker(await_rel_ms=5000)
    client = connect(b, "p")
    client.publish("t", b"x", 2, pid=7)
    client.expect("PUBREC", pid=7)
    b.advance(4000)
    b.crash()
    b.advance(3000)
    client = connect(b, "p")
    assert awaiting(core_of(b), client) == [7]
    b.advance(4000)
    assert awaiting(core_of(b), client) == []


def test_incoming_qos_2_packet_id_does_not_time_out_by_default() -> None:
    b = broker()
    client = connect(b, "p")
    client.publish("t", b"x", 2, pid=7)
    client.expect("PUBREC", pid=7)
    b.advance(1_000_000)
    assert awaiting(core_of(b), client) == [7]


@pytest.mark.parametrize("clean", [True, False])
def test_each_transmission_starts_a_whole_interval(clean):
    b = broker(retry_ms=5000)
    client = connect(b, "s", 4, clean=clean)
    client.subscribe("t", qos=2)
    fill(b, "t", 1, qos=2)
    for kind, answer in (("PUBLISH", "PUBREC"), ("PUBREL", "PUBCOMP")):
        pid = client.expect(kind).pid
        b.advance(4000)
        client.expect_nothing()
        b.advance(5000)
        client.expect(kind, pid=pid)
        client.expect_nothing()
        client.ack(answer, pid)
    counters = core_of(b).counters
    assert (counters.pubrec_received, counters.pubrel_sent, counters.pubcomp_received) == (1, 2, 1)


def test_expired_command_is_not_retransmitted():
    b = broker(retry_ms=5000, command_expiry_ms=2000)
    client = connect(b, "s", 4)
    client.subscribe("spBv1.0/g/NCMD/e", qos=1)
    fill(b, "spBv1.0/g/NCMD/e", 1)
    client.expect("PUBLISH", qos=1)
    b.advance(7000)
    client.expect_nothing()


def test_timed_out_packet_id_stays_free_after_a_crash():
    b = broker(await_rel_ms=2000)
    client = connect(b, "p")
    client.publish("t", b"x", 2, pid=7)
    b.advance(5000)
    b.crash()
    assert awaiting(core_of(b), client) == []


def test_uplink_does_not_retransmit_on_a_live_connection():
    up = ConnectedUplink({"version": 4})
    up.b.limits.retry_ms = 1000
    up.b.open()  # a connection without a session
    up.send(1)
    up.b.advance(2000)
    up.peer.nothing()


def test_no_pubrel_is_retransmitted_before_the_connack():
    b = broker(retry_ms=1000)
    client = connect(b, "s", 4)
    client.subscribe("t", qos=2)
    fill(b, "t", 1, qos=2)
    client.ack("PUBREC", client.expect("PUBLISH").pid)
    b.hold()
    again = TimedClient(b, "s", 4)
    b.advance(2000)
    assert again.come() == []


def test_retransmissions_stop_when_they_congest_the_connection():
    b = broker(retry_ms=1000, out_high_bytes=150)
    client = TimedClient(b, "s", 4)
    client.subscribe("t")
    send(b, "t", range(4), 100)
    sent = client.pids(mqtt.PUBLISH)
    jump(b, 1000)
    assert (len(sent), client.pids(mqtt.PUBLISH)) == (4, sent[:2])


def test_packet_id_does_not_time_out_before_its_pubrec_is_sent():
    b = broker(await_rel_ms=1000)
    plc = connect(b, "plc")
    b.hold()
    plc.publish("t", b"1", 2, pid=7)
    b.advance(3000)
    assert awaiting(core_of(b), plc) == [7]
