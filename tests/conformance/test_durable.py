"""No acknowledgement precedes its commit. The tests delay commits and check that the response waits.

They run in memory only. The crash tests check that commits reach the disk.
"""

from collections.abc import Iterator

import pytest

from tests.conformance.client import Client
from tests.conformance.peer import MemoryHost, Peer
from tests.support.core.memory import MemoryBroker


@pytest.fixture
def broker(request: pytest.FixtureRequest) -> MemoryBroker:
    marker = request.node.get_closest_marker("settings")
    return MemoryBroker(marker.args[0] if marker else {})


@pytest.fixture
def peer(broker: MemoryBroker) -> Iterator[Peer]:
    made = Peer(MemoryHost(broker), "d")
    yield made
    made.close()


def subscriber(peer: Peer, qos: int = 2, **options: int) -> Client:
    client = peer.connect("s", clean=False, expiry=1000, **options)
    if not client.connack.session_present:
        client.subscribe(f"{peer.topic}/#", qos=qos)
    return client


@pytest.mark.parametrize(("qos", "answer"), [(1, "PUBACK"), (2, "PUBREC")])
@pytest.mark.parametrize("online", [False, True])
def test_acknowledgement_to_the_publisher_waits_for_the_commit(
    peer: Peer, broker: MemoryBroker, qos: int, answer: str, online: bool
) -> None:
    """PUBACK and PUBREC wait for the commit if a persistent session must get the message [MQTT-4.3.2-4],
    [MQTT-4.3.3-8].
    """
    client = subscriber(peer)
    if not online:
        client.drop()
    publisher = peer.connect("p")
    broker.hold()
    publisher.publish(f"{peer.topic}/a", b"x", qos=qos)
    publisher.expect_nothing()
    peer.advance(5)
    publisher.expect_nothing()
    broker.release()
    publisher.expect(answer)


def test_uncommitted_message_is_lost_in_a_crash(peer: Peer, broker: MemoryBroker) -> None:
    """An unacknowledged message may be lost, and its packet id is then free again."""
    subscriber(peer).drop()
    publisher = peer.connect("p", expiry=1000)
    broker.hold()
    publisher.publish(f"{peer.topic}/a", b"x", qos=2, pid=7)
    publisher.expect_nothing()
    peer.restart()
    publisher = peer.connect("p", clean=False, expiry=1000)
    publisher.publish(f"{peer.topic}/a", b"x", qos=2, pid=7, dup=True)
    publisher.expect("PUBREC", pid=7, reason=0)
    client = subscriber(peer)
    client.take(payload=b"x", qos=2)
    client.expect_nothing()


@pytest.mark.parametrize("qos", [1, 2])
def test_retained_message_is_durable_even_without_subscribers(peer: Peer, broker: MemoryBroker, qos: int) -> None:
    """A retained message, or its removal by an empty payload, is durable once acknowledged [MQTT-3.3.1-5]."""
    publisher = peer.connect("p")
    for payload in (b"kept", b""):
        broker.hold()
        publisher.publish(peer.topic, payload, qos=qos, retain=True)
        publisher.expect_nothing()
        broker.release()
        publisher.expect("PUBACK" if qos == 1 else "PUBREC")


def test_no_commit_wait_without_persistent_sessions(peer: Peer, broker: MemoryBroker) -> None:
    """With only non-persistent sessions, QoS 1 and 2 are acknowledged without a commit."""
    client = peer.connect("s")
    client.subscribe(f"{peer.topic}/#", qos=2)
    publisher = peer.connect("p")
    broker.hold()
    publisher.put(f"{peer.topic}/a", b"one", qos=1)
    publisher.put(f"{peer.topic}/a", b"two", qos=2)
    client.take(payload=b"one")
    client.take(payload=b"two")


def test_incoming_qos_2_id_is_durable_before_pubrec_without_subscribers(peer: Peer, broker: MemoryBroker) -> None:
    """A persistent publisher's QoS 2 id must outlive a crash [MQTT-4.3.3-10]."""
    publisher = peer.connect("p", expiry=1000)
    broker.hold()
    publisher.publish(peer.topic, b"x", qos=2, pid=7)
    publisher.expect_nothing()
    broker.release()
    publisher.expect("PUBREC", pid=7)
    peer.restart()
    publisher = peer.connect("p", clean=False, expiry=1000)
    publisher.ack("PUBREL", 7)
    publisher.expect("PUBCOMP", pid=7, reason=0)


def test_pubrec_for_a_duplicate_publish_waits_for_the_original_commit(peer: Peer, broker: MemoryBroker) -> None:
    """The PUBREC for a duplicate must not be sent before the original message is committed."""
    subscriber(peer).drop()
    publisher = peer.connect("p", expiry=1000)
    broker.hold()
    publisher.publish(f"{peer.topic}/a", b"x", qos=2, pid=7)
    publisher.publish(f"{peer.topic}/a", b"x", qos=2, pid=7, dup=True)
    publisher.expect_nothing()
    broker.release_one()
    publisher.expect("PUBREC", pid=7)
    publisher.expect("PUBREC", pid=7)


def test_pubcomp_waits_until_the_packet_id_removal_is_committed(peer: Peer, broker: MemoryBroker) -> None:
    """After PUBCOMP the packet id stays free, even after a crash [MQTT-4.3.3-12]."""
    publisher = peer.connect("p", expiry=1000)
    publisher.publish(peer.topic, b"x", qos=2, pid=7)
    publisher.expect("PUBREC", pid=7)
    broker.hold()
    publisher.ack("PUBREL", 7)
    publisher.expect_nothing()
    broker.release()
    publisher.expect("PUBCOMP", pid=7, reason=0)


def test_qos_2_publish_is_sent_after_its_packet_id_is_durable(peer: Peer, broker: MemoryBroker) -> None:
    """Message and packet id are on disk before the subscriber sees them; QoS 1 does not wait."""
    client = subscriber(peer)
    publisher = peer.connect("p")
    broker.hold()
    publisher.publish(f"{peer.topic}/a", b"two", qos=2)
    client.expect_nothing()
    while broker.release_one():
        pass
    client.expect("PUBLISH", payload=b"two", qos=2)


def test_pubrel_is_sent_after_pubrec_is_durable(peer: Peer, broker: MemoryBroker) -> None:
    """Waiting for the commit ensures that the PUBLISH is not resent after a crash [MQTT-4.3.3-6]."""
    client = subscriber(peer)
    peer.connect("p").put(f"{peer.topic}/a", b"x", qos=2)
    pid = client.expect("PUBLISH").pid
    broker.hold()
    client.ack("PUBREC", pid)
    client.expect_nothing()
    broker.release()
    client.expect("PUBREL", pid=pid)


def test_a_crash_between_pubrec_and_its_commit_sends_the_publish_again(peer: Peer, broker: MemoryBroker) -> None:
    """PUBREL was not sent, so the client still has the packet id and drops the duplicate [MQTT-4.3.3-10]."""
    client = subscriber(peer)
    peer.connect("p").put(f"{peer.topic}/a", b"x", qos=2)
    pid = client.expect("PUBLISH").pid
    broker.hold()
    client.ack("PUBREC", pid)
    peer.restart()
    subscriber(peer).expect("PUBLISH", pid=pid, dup=True)


@pytest.mark.parametrize("expiry", [1000, None])
def test_connack_waits_for_a_new_persistent_session(peer: Peer, broker: MemoryBroker, expiry: int | None) -> None:
    """A session survives a crash once CONNACK is sent. A non-persistent session needs no commit."""
    broker.hold()
    client = peer.open()
    client.send_connect("d-s", clean=True, expiry=expiry)
    if expiry is None:
        client.expect("CONNACK", reason=0)
        return
    client.expect_nothing()
    broker.release()
    client.expect("CONNACK", reason=0)
    peer.restart()
    assert peer.connect("s", clean=False, expiry=1000).connack.session_present


def test_connack_of_a_clean_start_waits_until_the_old_session_is_deleted(peer: Peer, broker: MemoryBroker) -> None:
    """After Session Present 0, a crash does not bring the old session back [MQTT-3.1.2-4]."""
    subscriber(peer).drop()
    broker.hold()
    client = peer.open()
    client.send_connect("d-s", clean=True)
    client.expect_nothing()
    broker.release()
    client.expect("CONNACK", session_present=False)
    peer.restart()
    assert not peer.connect("s", clean=False).connack.session_present


@pytest.mark.parametrize("expiry", [1000, None])
def test_suback_and_unsuback_wait_for_the_commit(peer: Peer, broker: MemoryBroker, expiry: int | None) -> None:
    """Only a persistent session waits; a non-persistent one is answered at once [MQTT-3.8.4-1], [MQTT-3.10.4-4]."""
    client = peer.connect("s", expiry=expiry)
    for packet, answer in (("8206000100", "SUBACK"), ("a205000200", "UNSUBACK")):
        topic = b"\x00\x01a" + (b"\x01" if answer == "SUBACK" else b"")
        head = bytearray.fromhex(packet)
        head[1] = len(head) - 2 + len(topic)
        broker.hold()
        client.send(bytes(head) + topic)
        if expiry is not None:
            client.expect_nothing()
        broker.release()
        client.expect(answer)


def test_one_publisher_does_not_wait_for_another(peer: Peer, broker: MemoryBroker) -> None:
    """Only messages for persistent sessions wait for the commit, and order is kept per connection."""
    subscriber(peer).drop()
    slow, quick = peer.connect("slow"), peer.connect("quick")
    broker.hold()
    slow.publish(f"{peer.topic}/a", b"x", qos=1, pid=1)
    slow.publish("nobody", b"x", qos=1, pid=2)
    quick.put("nobody", b"x")
    slow.expect_nothing()
    broker.release()
    slow.expect("PUBACK", pid=1)
    slow.expect("PUBACK", pid=2)


def test_pending_pubrec_does_not_delay_a_puback(peer: Peer, broker: MemoryBroker) -> None:
    """PUBACK and PUBREC are ordered independently [MQTT-4.6.0-2], [MQTT-4.6.0-3]."""
    publisher = peer.connect("p", expiry=1000)
    broker.hold()
    publisher.publish("nobody", b"x", qos=2, pid=1)  # waits: its id must be durable
    publisher.publish("nobody", b"x", qos=1, pid=2)
    publisher.expect("PUBACK", pid=2)
    publisher.expect_nothing()
    broker.release()
    publisher.expect("PUBREC", pid=1)


def test_a_failed_commit_acknowledges_nothing_and_is_tried_again(peer: Peer, broker: MemoryBroker) -> None:
    """After a disk error the publish stays pending, and is stored and acknowledged once the disk works."""
    subscriber(peer).drop()
    publisher = peer.connect("p")
    broker.hold()
    publisher.publish(f"{peer.topic}/a", b"x", qos=1, pid=1)
    broker.fail()
    publisher.expect_nothing()
    peer.advance(2)
    publisher.expect_nothing()
    broker.release()
    peer.advance(2)
    publisher.expect("PUBACK", pid=1, reason=0)
    peer.restart()
    subscriber(peer).take(payload=b"x")


@pytest.mark.settings({"store.error_hold_s": 5})
@pytest.mark.parametrize("version", [4, 5])
def test_lasting_disk_failure_refuses_the_publish(peer: Peer, broker: MemoryBroker, version: int) -> None:
    """After store.error_hold_s, a 5.0 client gets 0x97 and a 3.1.1 client is disconnected so that it resends. Neither
    gets a successful acknowledgement.
    """
    subscriber(peer).drop()
    publisher = peer.connect("p", version=version, clean=True)
    bystander = peer.connect("b")
    broker.hold()
    publisher.publish(f"{peer.topic}/a", b"x", qos=1, pid=1)
    for _ in range(8):
        if broker.submitted is not None:
            broker.fail()
        bystander.put("nobody", b"x")
        peer.advance(1)
    if version == 5:
        publisher.expect("PUBACK", pid=1, reason=0x97)
        publisher.ping()
    else:
        publisher.expect_closed(silent=True)


def test_will_is_published_and_removed_in_one_transaction(peer: Peer, broker: MemoryBroker) -> None:
    """The will is sent exactly once, whichever commit is the last before a crash [MQTT-3.1.2-10]."""
    for commits in range(4):
        subscriber(peer).drop()
        mortal = peer.connect("m", expiry=1000, will=(f"{peer.topic}/w", b"gone", 1, False, {"will_delay_interval": 1}))
        mortal.drop()
        broker.hold()
        peer.advance(1.5)
        for _ in range(commits):
            broker.release_one()
        peer.restart()
        peer.advance(1.5)
        client = subscriber(peer)
        client.take(payload=b"gone")
        client.expect_nothing()
        client.drop()
        peer.connect("m", clean=True).disconnect()


def test_packet_ids_are_not_used_before_their_reservation_is_committed(peer: Peer, broker: MemoryBroker) -> None:
    """No packet id from before a crash identifies another message after it [MQTT-2.2.1-4]."""
    client = subscriber(peer, qos=1)
    publisher = peer.connect("p")
    before: dict[int, bytes] = {}
    for number in range(1500):
        publisher.put(f"{peer.topic}/a", str(number).encode())
        got = client.take(payload=str(number).encode())
        before[got.pid] = got.payload
    assert len(before) == 1500
    broker.hold()
    for number in range(1500, 4000):
        publisher.buffer_publish(f"{peer.topic}/a", str(number).encode(), qos=1)
    publisher.flush()
    early = {got.pid for got in client.take_all()}  # delivered before durable, but only as far as ids are reserved
    assert len(early) > 100
    peer.restart()
    publisher = peer.connect("p")
    client = subscriber(peer, qos=1)
    client.take_all()
    for number in range(2000, 2600):
        publisher.put(f"{peer.topic}/a", str(number).encode())
        got = client.take(payload=str(number).encode())
        assert got.pid not in before
        assert got.pid not in early


@pytest.mark.settings({"mqtt.receive_maximum": 3})
def test_reads_from_an_mqtt_311_client_pause_at_the_receive_maximum(peer: Peer, broker: MemoryBroker) -> None:
    """Reading pauses at the receive maximum and resumes after the commit."""
    subscriber(peer).drop()
    publisher = peer.connect("p", version=4)
    broker.hold()
    publisher.send(b"".join(publisher.wire.publish(f"{peer.topic}/a", b"x", 1, pid=n) for n in range(1, 9)))
    connection = next(link.client for link in broker.links.values() if link.client.peer.endswith(":2"))
    assert connection.blocked
    publisher.expect_nothing()
    broker.release()
    assert [got.pid for got in publisher.recv_many("PUBACK", 8)] == list(range(1, 9))
    assert not connection.blocked


def test_only_fully_acknowledged_segments_are_deleted(peer: Peer, broker: MemoryBroker) -> None:
    """Log segments are deleted once all their messages are acknowledged or dropped, and not before."""
    client = subscriber(peer, qos=1)
    publisher = peer.connect("p")
    for number in range(300):
        publisher.put(f"{peer.topic}/a", bytes(2000))
        client.take()
        if number % 100 == 99:
            peer.advance(2)
    peer.advance(2)
    assert broker.store.used_bytes() < 20_000
    publisher.put(f"{peer.topic}/a", b"last")
    peer.restart()
    subscriber(peer, qos=1).take_all()


def test_message_acknowledged_by_all_subscribers_is_not_written(peer: Peer, broker: MemoryBroker) -> None:
    """QoS 1 is acknowledged without a commit once every persistent subscriber has sent its PUBACK."""
    first = subscriber(peer, qos=1)
    second = peer.connect("t", expiry=1000)
    second.subscribe(f"{peer.topic}/#", qos=1)
    publisher = peer.connect("p")
    broker.hold()
    publisher.publish(f"{peer.topic}/a", b"x", qos=1, pid=1)
    first.take(payload=b"x")
    assert publisher.link.receive(0) is None
    second.take(payload=b"x")
    publisher.expect("PUBACK", pid=1)


@pytest.mark.parametrize("way", ["drop", "takeover", "disconnect"])
def test_subscriber_disconnecting_before_its_puback_forces_a_commit(peer: Peer, broker: MemoryBroker, way: str) -> None:
    """A disconnecting subscriber's deferred messages are committed before the publisher is acknowledged."""
    client = subscriber(peer, qos=1)
    publisher = peer.connect("p")
    broker.hold()
    publisher.publish(f"{peer.topic}/a", b"x", qos=1, pid=1)
    client.expect("PUBLISH", payload=b"x")
    if way == "drop":
        client.drop()
    elif way == "disconnect":
        client.disconnect()
    else:
        again = peer.open()
        again.send_connect(client.client_id, clean=False, expiry=1000)
    assert broker.submitted is not None, "it waits for the end of its hold"
    publisher.expect_nothing()
    broker.release()
    publisher.expect("PUBACK", pid=1)
    peer.restart()
    assert [got.payload for got in subscriber(peer, qos=1).take_all()] == [b"x"]


def test_message_is_stored_only_for_subscribers_that_have_not_acknowledged(peer: Peer, broker: MemoryBroker) -> None:
    """After a crash, a subscriber that has acknowledged a message does not get it again."""
    quick, slow = subscriber(peer, qos=1), peer.connect("slow", expiry=1000)
    slow.subscribe(f"{peer.topic}/#", qos=1)
    publisher = peer.connect("p")
    publisher.publish(f"{peer.topic}/a", b"x", qos=1, pid=1)
    quick.take(payload=b"x")
    publisher.expect("PUBACK", pid=1)  # the hold has expired and the commit has come
    peer.restart()
    subscriber(peer, qos=1).expect_nothing()
    peer.connect("slow", clean=False, expiry=1000).take(payload=b"x")


def test_ending_the_last_subscriber_session_drops_the_message_and_sends_puback(
    peer: Peer, broker: MemoryBroker
) -> None:
    """When a session ends, the publisher is acknowledged and the drop is counted."""
    client = subscriber(peer, qos=1)
    publisher = peer.connect("p")
    publisher.publish(f"{peer.topic}/a", b"x", qos=1, pid=1)
    client.expect("PUBLISH", payload=b"x")
    client.disconnect(expiry=0)
    publisher.expect("PUBACK", pid=1)
    assert peer.status()["drops"] == {"session_end": 1}
