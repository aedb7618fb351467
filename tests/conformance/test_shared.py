"""Shared subscriptions: one receiver for each message, and what happens when that receiver disconnects."""

import itertools

import pytest

from tests.conformance.client import Client
from tests.conformance.peer import Peer


def member(peer: Peer, name: str, qos: int = 1, expiry: int | None = 1000, **options: int) -> Client:
    client = peer.connect(name, clean=False, expiry=expiry, **options)
    if not client.connack.session_present:
        client.subscribe(f"$share/g/{peer.topic}", qos=qos)
    return client


def payloads(client: Client) -> list[bytes]:
    """Acknowledge the received messages and return their payloads."""
    return [got.payload for got in client.take_all()]


@pytest.mark.parametrize("expiry", [None, 1000])
def test_each_message_goes_to_one_member(peer: Peer, expiry: int | None) -> None:
    """Every member gets some messages; another group and a plain subscription get all of them [MQTT-4.8.2-1]."""
    members = [member(peer, name, expiry=expiry) for name in "abc"]
    other = peer.connect("other")
    other.subscribe(f"$share/h/{peer.topic}", qos=1)
    plain = peer.connect("plain")
    plain.subscribe(peer.topic, qos=1)
    publisher = peer.connect("p")
    sent = [str(n).encode() for n in range(30)]
    for payload in sent:
        publisher.put(peer.topic, payload)
    got = [payloads(client) for client in members]
    assert sorted(itertools.chain.from_iterable(got)) == sorted(sent)
    assert all(got)
    assert payloads(other) == sent
    assert payloads(plain) == sent


def test_delivery_uses_the_granted_qos_of_the_member(peer: Peer) -> None:
    """A shared subscription delivers at no more than the member's granted QoS [MQTT-4.8.2-3]."""
    client = member(peer, "a", qos=0)
    peer.connect("p").put(peer.topic, b"x", qos=1)
    client.expect("PUBLISH", payload=b"x", qos=0)


@pytest.mark.parametrize("expiry", [None, 1000])
@pytest.mark.parametrize("flag", [False, True])
def test_delivery_uses_the_subscription_options_of_the_member(peer: Peer, flag: bool, expiry: int | None) -> None:
    """Each member's own Retain As Published option and subscription identifier apply [MQTT-3.3.1-12],
    [MQTT-3.3.1-13].
    """
    client = peer.connect("a", expiry=expiry)
    client.subscribe(f"$share/g/{peer.topic}", qos=1, as_published=flag, identifier=12)
    peer.connect("p").put(peer.topic, b"x", retain=True)
    client.take(payload=b"x", retain=flag, props={"subscription_identifier": [12]})


def test_connected_members_are_preferred(peer: Peer) -> None:
    """Messages go to an online member rather than wait for an offline one."""
    member(peer, "away").disconnect()
    here = member(peer, "here")
    publisher = peer.connect("p")
    for number in range(10):
        publisher.put(peer.topic, str(number).encode())
    assert payloads(here) == [str(n).encode() for n in range(10)]


@pytest.mark.parametrize("restart", [False, True])
def test_messages_are_queued_while_all_members_are_offline(peer: Peer, restart: bool) -> None:
    """A group with a persistent member is durable; the first member to reconnect gets the messages."""
    member(peer, "a").disconnect()
    member(peer, "b").disconnect()
    publisher = peer.connect("p")
    sent = [str(n).encode() for n in range(10)]
    for payload in sent:
        publisher.put(peer.topic, payload)
    if restart:
        peer.restart()
    back = member(peer, "b")
    assert payloads(back) == sent
    assert payloads(member(peer, "a")) == []


def test_nothing_is_queued_for_a_group_of_non_persistent_members(peer: Peer) -> None:
    """The shared subscription ends with the last member's session."""
    member(peer, "a", expiry=None).disconnect()
    peer.connect("p").put(peer.topic, b"x")
    member(peer, "a", expiry=None).expect_nothing()


def test_disconnect_keeps_an_inflight_message_with_its_member(peer: Peer) -> None:
    """An inflight QoS 2 delivery is completed with the same member when it reconnects [MQTT-4.8.2-4]."""
    first = member(peer, "a", qos=2)
    peer.connect("p").put(peer.topic, b"x", qos=2)
    pid = first.expect("PUBLISH", qos=2).pid
    second = member(peer, "b", qos=2)
    first.drop()
    second.expect_nothing()
    back = member(peer, "a", qos=2)
    back.expect("PUBLISH", payload=b"x", pid=pid, dup=True)


def test_inflight_message_stays_with_its_group_member_after_a_takeover(peer: Peer) -> None:
    """The session continues on the new connection."""
    first = member(peer, "a")
    peer.connect("p").put(peer.topic, b"x")
    pid = first.expect("PUBLISH").pid
    second = member(peer, "b")
    again = member(peer, "a")
    again.expect("PUBLISH", payload=b"x", pid=pid, dup=True)
    second.expect_nothing()


@pytest.mark.parametrize("expiry", [None, 1000])
def test_qos_1_of_a_session_that_ended_goes_to_another_member(peer: Peer, expiry: int | None) -> None:
    """Section 4.8.2 recommends redelivery to another member."""
    first = member(peer, "a", expiry=expiry)
    publisher = peer.connect("p")
    publisher.put(peer.topic, b"1")
    publisher.put(peer.topic, b"2")
    first.recv_many("PUBLISH", 2)
    second = member(peer, "b")
    if expiry is None:
        first.drop()
    else:
        first.disconnect(expiry=0)
    assert sorted(payloads(second)) == [b"1", b"2"]


def test_inflight_qos_2_of_an_ended_session_is_not_redelivered(peer: Peer) -> None:
    """A message that was sent but has no PUBREC goes to no other member [MQTT-4.8.2-5]."""
    first = member(peer, "a", qos=2)
    peer.connect("p").put(peer.topic, b"x", qos=2)
    first.expect("PUBLISH", qos=2)
    second = member(peer, "b", qos=2)
    first.disconnect(expiry=0)
    second.expect_nothing()


@pytest.mark.parametrize(("qos", "answer"), [(1, "PUBACK"), (2, "PUBREC")])
def test_message_rejected_by_a_group_member_is_discarded(peer: Peer, qos: int, answer: str) -> None:
    """After a reason code of 0x80 or more, the message is not sent to any member again [MQTT-4.8.2-6]."""
    first = member(peer, "a", qos=qos)
    peer.connect("p").put(peer.topic, b"x", qos=qos)
    first.ack(answer, first.expect("PUBLISH").pid, reason=0x83)
    second = member(peer, "b", qos=qos)
    first.ping()
    first.disconnect(expiry=0)
    second.expect_nothing()


def test_durable_group_keeps_messages_unacknowledged_by_a_transient_member(peer: Peer) -> None:
    """A message sent to a non-persistent member is kept until acknowledged, even after that session ends and the broker
    crashes.
    """
    memory = member(peer, "memory", expiry=None)
    member(peer, "persistent").disconnect()
    publisher = peer.connect("p")
    publisher.put(peer.topic, b"acknowledged")
    memory.take(payload=b"acknowledged")
    publisher.put(peer.topic, b"not")
    memory.expect("PUBLISH", payload=b"not")
    memory.ping()
    peer.advance(1.5, tcp=1.3)
    peer.restart()
    assert payloads(member(peer, "persistent")) == [b"not"]


def test_overlapping_shared_and_plain_subscriptions_deliver_two_copies(peer: Peer) -> None:
    """A shared subscription is independent of the client's other subscriptions (section 4.8.2)."""
    client = peer.connect("s")
    client.subscribe(peer.topic, qos=1, identifier=1)
    client.subscribe(f"$share/g/{peer.topic}", qos=1, identifier=2)
    peer.connect("p").put(peer.topic, b"x")
    got = [client.take(payload=b"x") for _ in range(2)]
    assert sorted(identifier for packet in got for identifier in packet.props["subscription_identifier"]) == [1, 2]
    client.expect_nothing()


@pytest.mark.parametrize("name", ["$share/g", "$share//x", "$share/a+b/x", "$share/a#/x", "$share/g/"])
def test_a_bad_share_name_is_refused(peer: Peer, name: str) -> None:
    """A share name has at least one character and no wildcard, and is followed by a filter [MQTT-4.8.2-1],
    [MQTT-4.8.2-2].
    """
    client = peer.connect("s")
    data = name.encode()
    body = b"\x00\x01\x00" + len(data).to_bytes(2, "big") + data + b"\x01"
    client.send(bytes([0x82, len(body)]) + body)
    got = client.recv()
    if got.type == "SUBACK":
        assert got.reasons == [0x8F]
        client.ping()
    else:
        assert got.type == "DISCONNECT"
        assert got.reason in (0x81, 0x82, 0x8F)


def test_unsubscribed_member_gets_no_more_messages(peer: Peer) -> None:
    """UNSUBSCRIBE names the whole $share filter [MQTT-3.10.4-1]."""
    first, second = member(peer, "a"), member(peer, "b")
    assert first.unsubscribe(f"$share/g/{peer.topic}") == [0]
    publisher = peer.connect("p")
    for number in range(6):
        publisher.put(peer.topic, str(number).encode())
    assert len(payloads(second)) == 6
    first.expect_nothing()


def test_member_with_a_full_inflight_window_does_not_block_the_group(peer: Peer) -> None:
    """Messages that one member cannot take go to the others."""
    slow = member(peer, "slow", receive_maximum=1)
    quick = member(peer, "quick")
    publisher = peer.connect("p")
    for number in range(20):
        publisher.put(peer.topic, str(number).encode())
    waiting = slow.drain()
    assert len(waiting) == 1
    assert len(payloads(quick)) == 19
