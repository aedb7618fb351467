"""Retained delivery pauses when a new subscription matches more retained messages than its queue or connection can
take.
"""

import pytest

from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.message import Message
from gateway.broker.core.model.retained import RetainedCursor
from gateway.broker.core.model.session import Connection, Session
from gateway.broker.core.outbound import retained_delivery
from gateway.broker.core.outbound.retained_delivery import QUEUE_MESSAGES
from gateway.broker.features.builtin import FEATURES
from gateway.common.base.limits import Limits
from gateway.common.base.stamp import REQUEST
from gateway.common.base.topics import Subscription
from tests.support.core.core_rig import broker, connect, core_of
from tests.support.core.memory import UTC_OFFSET_MS, MemoryBroker
from tests.support.sparkplug.memory_plant import envelope
from tests.unit.gateway.broker.core.known_state import with_fields


@pytest.fixture
def core() -> Core:
    limits = Limits()
    limits.max_mqueue_len = 10
    core = Core(limits, 0, 1, FEATURES)
    for i in range(100):
        core.retained.set(f"t/{i}", Message(f"t/{i}".encode(), b"x" * 100, 1, True, b"", 0))
    return core


def subscribed(core: Core, qos: int) -> tuple[Session, Connection]:
    s, c = Session(1, "s"), Connection(None, "peer", 1000, 0)
    c.connected, c.version, c.window = True, 4, 3
    s.connection, c.session = c, s
    sub = Subscription(1, "t/#", qos)
    s.subscriptions["t/#"] = sub
    s.retained.cursors.append(RetainedCursor(sub, core.retained.scan("t/#")))
    return s, c


def test_retained_qos_1_delivery_fills_the_inflight_window_and_half_the_queue(core: Core) -> None:
    s, _ = subscribed(core, 1)
    retained_delivery.send_pending_retained(core, s, 0)
    assert len(s.inflight) == 3 and len(s.queue.qos12) == 5
    assert s.routed_count == 8 and core.counters.dropped(1) == 0
    s.queue.qos12.clear()
    retained_delivery.send_pending_retained(core, s, 0)
    assert s.routed_count == 13


def test_retained_qos_0_delivery_pauses_when_the_connection_is_congested(core: Core) -> None:
    core.limits.out_high_bytes = 1000
    s, c = subscribed(core, 0)
    retained_delivery.send_pending_retained(core, s, 0)
    first = s.delivered_count
    assert 0 < first < 20 and c.congested and not s.queue.qos0
    while s.retained.cursors:
        c.take()
        c.congested = False
        retained_delivery.send_pending_retained(core, s, 0)
    assert s.delivered_count == 100


def test_offline_session_gets_no_retained_delivery(core: Core) -> None:
    s, _ = subscribed(core, 0)
    s.connection = None
    retained_delivery.send_pending_retained(core, s, 0)
    assert s.routed_count == 0 and s.retained.cursors


def test_replaced_or_cleared_messages_are_not_sent_twice(core: Core) -> None:
    s, _ = subscribed(core, 0)
    core.retained.set("t/0", Message(b"t/0", b"new", 0, True, b"", 0))
    core.retained.remove("t/1")
    retained_delivery.send_pending_retained(core, s, 0)
    assert s.delivered_count == 98 and not s.retained.cursors


def test_unsubscribe_ends_the_retained_delivery(core: Core) -> None:
    s, _ = subscribed(core, 0)
    del s.subscriptions["t/#"]
    retained_delivery.send_pending_retained(core, s, 0)
    assert s.routed_count == 0 and not s.retained.cursors


def test_resubscribe_restarts_the_retained_delivery(core: Core) -> None:
    core.limits.out_high_bytes = 1000
    s, c = subscribed(core, 0)
    retained_delivery.send_pending_retained(core, s, 0)
    first = s.delivered_count
    sub = Subscription(1, "t/#", 0)
    s.subscriptions["t/#"] = sub
    retained_delivery.start_retained(core, s, [sub], 0)
    core.limits.out_high_bytes = 1_000_000
    c.take()
    c.congested = False
    retained_delivery.send_pending_retained(core, s, 0)
    assert s.delivered_count == first + 100


def test_expired_retained_message_is_skipped(core: Core) -> None:
    core.retained.set("t/0", Message(b"t/0", b"x", 0, True, b"", 50))
    s, _ = subscribed(core, 0)
    retained_delivery.send_pending_retained(core, s, 60)
    assert s.delivered_count == 99


def persistent_subscriber(topics):
    """Subscribe to retained messages of which two fill a batch."""
    b = MemoryBroker()
    device = connect(b, "device", clean=True, expiry=0)
    for number in range(topics):
        device.put(f"t/{number}", bytes(retained_delivery.BATCH_BYTES // 2), retain=True)
    client = connect(b, "s")
    client.subscribe("t/#", qos=1)
    return b, client


def is_pending_on_disk(b):
    b.advance(3_000)
    [(options, _)] = b.store.subscriptions.values()
    return bool(options & retained_delivery.RETAINED_PENDING)


def test_delivery_stays_pending_on_disk_until_the_last_message_is_acknowledged():
    b, client = persistent_subscriber(5)
    b.advance(4_000)
    for _ in range(4):
        client.take()
    last = client.expect("PUBLISH", topic="t/4")
    assert is_pending_on_disk(b)
    client.ack("PUBACK", last.pid)
    assert not is_pending_on_disk(b)


@pytest.mark.parametrize(("topics", "acknowledged"), [(1, 0), (5, 0), (5, 2), (5, 4)])
def test_crash_during_the_delivery_loses_no_retained_message_and_a_later_one_repeats_none(topics, acknowledged):
    b, client = persistent_subscriber(topics)
    received = [client.take() for _ in range(acknowledged)]
    b.crash()
    received += connect(b, "s").take_all()
    assert {got.topic for got in received if got.retain} == {f"t/{number}" for number in range(topics)}
    b.advance(3_000)
    b.crash()
    assert connect(b, "s").take_all() == []


def test_retained_messages_leave_half_of_the_queues_bytes_to_live_ones(core):
    core.limits.max_mqueue_bytes = 700
    session, _ = subscribed(core, 1)
    retained_delivery.send_pending_retained(core, session, 0)
    assert len(session.queue.qos12) == 3


@pytest.mark.parametrize("expiry", [0, 1000])
def test_retained_message_keeps_its_arrival_time_and_its_deadline(expiry):
    b = broker()
    arrived = b.now + UTC_OFFSET_MS
    connect(b, "plc").put("t", b"1", retain=True, message_expiry_interval=50)
    b.advance(3000)
    client = connect(b, "s", expiry=expiry, user_property=[REQUEST])
    client.subscribe("t", qos=1)
    got = client.take()
    assert (envelope(got)["forebay-received"], got.props["message_expiry_interval"]) == (str(arrived), 47)


def test_stored_copy_has_the_identifier_of_its_subscription():
    b = broker()
    connect(b, "plc").put("t", b"1", retain=True)
    client = connect(b, "s")
    client.subscribe("t", qos=1, identifier=7)
    assert client.take().props["subscription_identifier"] == [7]


def test_queue_without_limits_takes_a_limited_number_at_a_time(core):
    with_fields(core.limits, max_mqueue_len=0, max_mqueue_bytes=0)
    for number in range(2 * QUEUE_MESSAGES):
        core.retained.set(f"t/{number}", Message(b"t/%d" % number, b"1", 1, True))
    session, _ = subscribed(core, 1)
    retained_delivery.send_pending_retained(core, session, 0)
    assert len(session.queue.qos12) == QUEUE_MESSAGES


def test_nothing_precedes_the_connack(core):
    session, connection = subscribed(core, 0)
    connection.connected = False
    retained_delivery.send_pending_retained(core, session, 0)
    assert (session.routed_count, len(session.retained.cursors)) == (0, 1)


def test_unsubscribe_during_the_delivery_does_not_store_the_subscription_again():
    b, client = persistent_subscriber(5)
    inflight = [got.pid for got in client.drain()]
    client.unsubscribe("t/#")
    client.ack_many("PUBACK", inflight)
    b.advance(3000)
    assert (b.store.subscriptions, core_of(b).awaiting_retained) == ({}, {})
