"""Flushing on the three outbound paths (direct, DEVICE and APPLICATION), through the router with a simulated clock."""

from typing import Any

import pytest

from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.connection import APPLICATION
from gateway.broker.core.model.message import Message
from gateway.broker.core.model.session import Connection
from gateway.broker.core.model.session_parts import TIMELY_ACKS
from gateway.broker.core.outbound import flush_policy
from gateway.broker.core.outbound.flush_policy import (
    add_to_batch,
    buffer,
    flush_buffering,
    flush_cache,
    output_due,
    set_path,
)
from gateway.broker.features.builtin import FEATURES
from gateway.common.base.limits import ClientRule, Limits
from tests.support.core.core_rig import core_of, fill, session_of
from tests.support.core.declared_collector import NEW, DeclaredCollectorRig
from tests.support.core.memory import MemoryBroker
from tests.support.core.pressure_rig import collect, drops, offline
from tests.support.core.timed_client import TimedClient
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire_format import Packet
from tests.unit.gateway.broker.core.fields import changed
from tests.unit.gateway.broker.core.known_state import START, bare_core, started

DIRECT = {"mqtt.write-and-flush": False}
DEVICE = {"mqtt.persistent-session.device.persisted-messages.write-and-flush": False}
APPLICATIONS = {"client_type": "app*=application"}
BOUND_MS = 300  # idle time and interval


def broker(settings: dict[str, Any]) -> MemoryBroker:
    return MemoryBroker({"store.commit_window_ms": 0, "sys_interval": 0, **settings})


def taker(b: MemoryBroker, name: str, qos: int, version: int = 5, filter: str = "t", **options: Any) -> TimedClient:
    made = TimedClient(b, name, version, **options)
    made.subscribe(filter, qos=qos)
    made.come()
    return made


def numbers(packets: list[Packet]) -> list[int]:
    return [int(packet["payload"]) for packet in packets if packet.type == mqtt.PUBLISH]


def publish(giver: TimedClient, count: int, qos: int = 0, start: int = 0, **options: Any) -> None:
    """Publish one message per event-loop iteration."""
    for number in range(start, start + count):
        giver.publish("t", str(number).encode(), qos, **options)


PATHS = [("direct", DIRECT, 0), ("direct", DIRECT, 1), ("device", DEVICE, 0), ("device", DEVICE, 1)]


@pytest.fixture(params=PATHS, ids=[f"{name} QoS {qos}" for name, _, qos in PATHS])
def path(request: pytest.FixtureRequest) -> tuple[dict[str, Any], int, bool]:
    name, settings, qos = request.param
    return settings, qos, name == "device"


Path = tuple[dict[str, Any], int, bool]

# Gathering on the direct and the device path


def test_messages_are_buffered_until_the_count_is_reached(path: Path) -> None:
    settings, qos, persistent = path
    b = broker(settings)
    c, giver = taker(b, "c", qos, persistent=persistent), TimedClient(b, "p", persistent=False)
    publish(giver, 4, qos)
    assert c.come() == []
    publish(giver, 1, qos, start=4)
    assert numbers(c.come()) == [0, 1, 2, 3, 4]
    publish(giver, 4, qos, start=5)
    assert c.come() == []


def test_remaining_messages_are_flushed_after_the_idle_timeout(path: Path) -> None:
    settings, qos, persistent = path
    b = broker(settings)
    c, giver = taker(b, "c", qos, persistent=persistent), TimedClient(b, "p", persistent=False)
    publish(giver, 2, qos)
    assert b.router.wake_at() == b.now + 100  # the driver must not sleep longer
    b.advance(BOUND_MS - 1)
    assert c.come() == []
    b.advance(1)
    assert numbers(c.come()) == [0, 1]
    b.advance(1000)
    publish(giver, 1, qos, start=2)
    b.advance(100)  # the last flush is long ago: the next look takes it
    assert numbers(c.come()) == [2]


def test_another_packet_flushes_buffered_messages_in_order(path: Path) -> None:
    settings, qos, persistent = path
    b = broker(settings)
    c, giver = taker(b, "c", qos, persistent=persistent), TimedClient(b, "p", persistent=False)
    publish(giver, 3, qos)
    c.link.send(b"\xc0\x00")
    came = c.come()
    assert [packet.type for packet in came] == [mqtt.PUBLISH] * 3 + [mqtt.PINGRESP]
    assert numbers(came) == [0, 1, 2]
    publish(giver, 4, qos, start=3)
    assert c.come() == []  # counted anew


def test_retained_messages_after_a_subscribe_are_sent_immediately(path: Path) -> None:
    settings, qos, persistent = path
    b = broker(settings)
    c, giver = taker(b, "c", qos, persistent=persistent), TimedClient(b, "p", persistent=False)
    giver.publish("kept", b"7", qos, retain=True)
    publish(giver, 2, qos)
    assert c.come() == []
    c.link.send(mqtt.subscribe([("kept", qos)], 9, 5, []))
    came = c.come()
    assert numbers(came) == [0, 1, 7]
    assert mqtt.SUBACK in [packet.type for packet in came]


def test_retained_message_is_sent_immediately_after_its_commit() -> None:
    """At QoS 2 the retained message follows the SUBACK, once the message and packet id are stored."""
    b = broker(DEVICE)
    c, giver = taker(b, "c", 2), TimedClient(b, "p", persistent=False)
    giver.publish("kept", b"7", 2, retain=True)
    c.link.send(mqtt.subscribe([("kept", 2)], 9, 5, []))
    assert numbers(c.come()) == [7]


def test_pubrel_flushes_buffered_messages() -> None:
    for settings, persistent in ((DIRECT, False), (DEVICE, True)):
        b = broker({**settings, "mqtt.buffered-msg-count": 2})
        c, giver = taker(b, "c", 2, persistent=persistent), TimedClient(b, "p", persistent=False)
        giver.publish("t", b"0", 2)
        b.advance(BOUND_MS)
        (first,) = c.come()
        giver.publish("t", b"1", 0)
        assert c.come() == []
        c.link.send(mqtt.ack(mqtt.PUBREC, first["pid"], 5))
        assert [packet.type for packet in c.come()] == [mqtt.PUBLISH, mqtt.PUBREL]


def test_full_inflight_window_triggers_a_flush() -> None:
    for settings, persistent in ((DIRECT, False), (DEVICE, True)):
        key = next(iter(settings)).replace("write-and-flush", "buffered-msg-count")
        b = broker({**settings, key: 50, "mqtt.max_inflight": 3})
        c, giver = taker(b, "c", 1, persistent=persistent), TimedClient(b, "p", persistent=False)
        publish(giver, 2, 1)
        assert c.come() == []
        publish(giver, 2, 1, start=2)
        assert c.take() == [b"0", b"1", b"2"]
        b.advance(BOUND_MS)
        assert c.take() == [b"3"]


def test_flush_cache_evicts_the_least_recently_used_client_and_logs_it(path: Path) -> None:
    settings, qos, persistent = path
    b = broker({**settings, "mqtt.buffered-delivery.session-cache-max-size": 2})
    takers = [taker(b, f"c{i}", qos, filter=f"t/{i}", persistent=persistent) for i in range(3)]
    giver = TimedClient(b, "p", persistent=False)
    giver.publish("t/0", b"0", qos)
    giver.publish("t/1", b"1", qos)
    giver.publish("t/0", b"2", qos)
    b.router.take_log()
    giver.publish("t/2", b"3", qos)
    assert [numbers(c.come()) for c in takers] == [[], [1], []]
    assert b.router.take_log() == ["Client session was evicted due to cache size limit: 2"]


def test_expiry_of_a_flush_cache_entry_flushes_its_client(path: Path) -> None:
    settings, qos, persistent = path
    times = {"session-cache-expiration-ms": 40, "idle-session-flush-timeout-ms": 60_000}
    b = broker({**settings, **{f"mqtt.buffered-delivery.{name}": ms for name, ms in times.items()}})
    c, giver = taker(b, "c", qos, persistent=persistent), TimedClient(b, "p", persistent=False)
    publish(giver, 1, qos)
    b.advance(39)
    assert c.come() == []
    b.advance(1)
    assert numbers(c.come()) == [0]
    flush = core_of(b).flush
    assert flush is not None
    assert len(flush) == 0


def test_shutdown_flushes_all_buffers(path: Path) -> None:
    settings, qos, persistent = path
    for version in (4, 5):
        b = broker(settings)
        c, giver = taker(b, "c", qos, version, persistent=persistent), TimedClient(b, "p", persistent=False)
        publish(giver, 3, qos)
        assert c.come() == []
        b.router.shutdown(b.now)
        b.pump()
        came = c.come()
        assert numbers(came) == [0, 1, 2]
        assert c.link.closed
        assert (came[-1].type == mqtt.DISCONNECT) == (version == 5)


def test_reconnect_leaves_no_stale_cache_entry(path: Path) -> None:
    settings, qos, persistent = path
    b = broker(settings)
    c, giver = taker(b, "c", qos, persistent=persistent), TimedClient(b, "p", persistent=False)
    flush = core_of(b).flush
    assert flush is not None
    for _ in range(3):
        publish(giver, 1, qos)
        assert len(flush) == 1
        c.drop()
        assert (len(flush), flush.due()) == (0, 0)
        c = taker(b, "c", qos, persistent=persistent)
    publish(giver, 1, qos)
    taker(b, "c", qos, persistent=persistent)  # takes over
    assert len(flush) == 0


@pytest.mark.parametrize("count", [0, 1])
def test_buffered_message_count_of_zero_or_one_disables_buffering(count: int) -> None:
    b = broker({**DIRECT, "mqtt.buffered-msg-count": count})
    c, giver = taker(b, "c", 0, persistent=False), TimedClient(b, "p", persistent=False)
    publish(giver, 1)
    assert numbers(c.come()) == [0]


def test_buffered_bytes_count_towards_congestion() -> None:
    b = broker({**DIRECT, "mqtt.buffered-msg-count": 1000})
    b.limits.out_high_bytes = 2000
    c, giver = taker(b, "c", 0, persistent=False), TimedClient(b, "p", persistent=False)
    publish(giver, 1)
    assert c.come() == []
    giver.publish("t", b"1".zfill(2000))
    giver.publish("t", b"1".zfill(2000), 0)
    assert len(c.come()) >= 2
    assert not session_of(b, "c").connection.congested  # type: ignore[union-attr]


def test_messages_in_one_loop_iteration_are_counted_individually(path: Path) -> None:
    settings, qos, persistent = path
    b = broker(settings)
    c, giver = taker(b, "c", qos, persistent=persistent), TimedClient(b, "p", persistent=False)
    giver.link.send(b"".join(mqtt.publish("t", b"%d" % n, qos, False, False, n + 1, 5, []) for n in range(7)))
    assert numbers(c.come()) == list(range(7))  # the turn's write takes all of it


# At once


def test_no_flush_cache_is_used_if_direct_and_device_paths_flush_every_write() -> None:
    assert flush_cache(Limits()) is None
    for persistent in (False, True):
        b = broker({})
        c, giver = taker(b, "c", 1, persistent=persistent), TimedClient(b, "p", persistent=False)
        publish(giver, 1, 1)
        assert numbers(c.come()) == [0]
        assert core_of(b).flush is None


def test_direct_and_device_paths_have_separate_buffering_flags() -> None:
    for settings, waits in ((DIRECT, [True, False]), (DEVICE, [False, True])):
        b = broker(settings)
        direct, device = taker(b, "a", 1, persistent=False), taker(b, "b", 1)
        publish(TimedClient(b, "p", persistent=False), 1, 1)
        assert [not numbers(c.come()) for c in (direct, device)] == waits


def test_reload_flushes_buffers_and_applies_to_connected_clients(path: Path) -> None:
    settings, qos, persistent = path
    b = broker(settings)
    c, giver = taker(b, "c", qos, persistent=persistent), TimedClient(b, "p", persistent=False)
    publish(giver, 1, qos)
    b.router.reload(broker({}).limits, b.now)
    b.pump()
    publish(giver, 1, qos, start=1)
    assert numbers(c.come()) == [0, 1]
    assert core_of(b).flush is None
    b.router.reload(b.limits, b.now)
    publish(giver, 1, qos, start=2)
    assert c.come() == []
    b.advance(BOUND_MS)
    assert numbers(c.come()) == [2]


# The application path


def application(b: MemoryBroker, queued: int, qos: int = 1, **options: Any) -> TimedClient:
    """Return an APPLICATION-type client that resumes a session with a backlog."""
    taker(b, "app", qos).disconnect()
    publish(TimedClient(b, "p", persistent=False), queued, qos)
    return TimedClient(b, "app", **options)


def test_end_of_a_batch_is_flushed_regardless_of_message_count_and_idle_time() -> None:
    quiet = {"mqtt.buffered-delivery.idle-session-flush-timeout-ms": 60_000}
    for count in (0, 1, 7, 50, 1000):
        key = "mqtt.persistent-session.app.persisted-messages.buffered-msg-count"
        b = broker({**APPLICATIONS, **DIRECT, **quiet, key: count})
        c = application(b, 25)
        assert numbers(c.early) == list(range(25))
        c.take()
        giver = TimedClient(b, "p", persistent=False)
        publish(giver, 1, 1, start=25)
        publish(giver, 1, 0, start=26)  # QoS 0 is a batch of its own
        assert numbers(c.come()) == [25, 26]


def test_only_packets_within_a_batch_count_towards_its_size() -> None:
    core, c = Core(Limits(), 0, 0, FEATURES), Connection(object(), "peer", 1000, 0)
    c.flush.path = APPLICATION
    set_path(core, c, c.flush.path)
    for in_batch, count in ((True, 1), (True, 2), (False, 2)):
        c.flush.in_batch, c.is_write_scheduled = in_batch, False
        add_to_batch(core, c)
        assert (c.is_write_scheduled, c.flush.batch) == (True, count)


def writes(b: MemoryBroker, name: str) -> list[list[int]]:
    """Return the message numbers in each write to this client, per event-loop iteration. The first write has its
    CONNACK.
    """
    batch, b.submitted = b.submitted, None
    assert batch is not None
    b.store.apply(batch)
    b.router.on_committed(batch.number, b.now)
    found = []
    for _ in range(20):
        for token, ids in b.router.take_reads():
            b.router.on_segments(token, b.store.read_now(ids), b.now)
        for client in b.router.take_sends():
            assert client is session_of(b, name).connection
            data, numbers_in = client.take(), []
            while data:
                size = mqtt.frame_size(data)
                numbers_in += numbers([mqtt.parse(data[:size], 5)])
                data = data[size:]
            found.append(numbers_in)
            b.router.on_writable(client, 0, b.now)
    return found


def test_backlog_is_written_in_batches_of_200_messages() -> None:
    for settings, sizes in ((APPLICATIONS, [200, 200, 50]), ({}, [256, 194])):
        b = broker({**settings, "mqtt.max_inflight": 65_535})
        taker(b, "app", 1).disconnect()
        publish(TimedClient(b, "p", persistent=False), 450, 1)
        b.hold()
        TimedClient(b, "app")
        found = writes(b, "app")
        assert [len(one) for one in found] == sizes
        assert [number for one in found for number in one] == list(range(450))


def test_a_rate_limited_drain_uses_the_same_batch_size() -> None:
    b = broker({**APPLICATIONS, "mqtt.max_inflight": 65_535, "application_log.drain_rate": 20_000})
    taker(b, "app", 1).disconnect()
    publish(TimedClient(b, "p", persistent=False), 250, 1)
    b.hold()
    TimedClient(b, "app")
    found = writes(b, "app")
    assert [len(one) for one in found] == [200, 50]
    assert [number for one in found for number in one] == list(range(250))


def test_pubrels_and_publishes_of_a_batch_share_a_write() -> None:
    b = broker(APPLICATIONS)
    c = application(b, 3, 2)
    first = [packet for packet in [*c.early, *c.come()] if packet.type == mqtt.PUBLISH]
    assert numbers(first) == [0, 1, 2]
    c.link.send(mqtt.ack(mqtt.PUBREC, first[0]["pid"], 5))
    assert [packet.type for packet in c.come()] == [mqtt.PUBREL]
    c.drop()
    back = TimedClient(b, "app")
    kinds = [packet.type for packet in back.early]
    assert kinds == [mqtt.PUBREL, mqtt.PUBLISH, mqtt.PUBLISH]


# Types


def test_non_persistent_application_client_uses_the_direct_path() -> None:
    b = broker({**APPLICATIONS, **DIRECT})
    for persistent, shown in ((False, "direct"), (True, "application")):
        c = taker(b, "app", 0, persistent=persistent, clean=True)
        row = b.router.session("app", b.now)
        assert row is not None
        assert row["path"] == shown
        publish(TimedClient(b, "p", persistent=False), 1)
        assert bool(numbers(c.come())) == persistent


def test_changing_client_type_keeps_the_queue() -> None:
    b = broker({})
    taker(b, "c", 1).disconnect()
    giver = TimedClient(b, "p", persistent=False)
    publish(giver, 3, 1)
    for rules, shown, queued in (
        ([ClientRule("c", "", True)], "application", 3),
        ([], "device", 4),
        ([ClientRule("c", "", True)], "application", 5),
    ):
        b.limits.client_types = rules
        back = TimedClient(b, "c")
        row = b.router.session("c", b.now)
        assert row is not None
        assert row["path"] == shown
        assert numbers(back.early) == list(range(queued))
        back.drop()
        publish(giver, 1, 1, start=queued)


# What a device's queue keeps


def test_device_queue_limit_keeps_the_newest_messages_and_counts_drops() -> None:
    limit = {"mqtt.persistent-session.device.persisted-messages.limit": 4}
    for settings, kept in (({}, [6, 7, 8, 9]), (APPLICATIONS, list(range(10)))):
        b = broker({**limit, **settings})
        c = application(b, 10)
        assert numbers(c.early) == kept
        row = b.router.session("app", b.now)
        assert row is not None
        assert row["drops"] == ({"queue_full": 6} if len(kept) == 4 else {})


def test_device_queue_limit_excludes_inflight_messages() -> None:
    b = broker({"mqtt.persistent-session.device.persisted-messages.limit": 2, "mqtt.max_inflight": 3})
    c, giver = taker(b, "c", 1), TimedClient(b, "p", persistent=False)
    publish(giver, 8, 1)
    taken = c.take()
    while more := c.take():
        taken += more
    assert taken == [b"0", b"1", b"2", b"6", b"7"]


def test_default_expiry_applies_to_messages_without_an_expiry() -> None:
    ttl = {"mqtt.persistent-session.device.persisted-messages.ttl": 60}
    for settings, kept in (({}, [1, 2]), (APPLICATIONS, [0, 1, 2])):
        b = broker({**ttl, **settings})
        taker(b, "app", 1).disconnect()
        giver = TimedClient(b, "p", persistent=False)
        giver.publish("t", b"0")
        giver.publish("t", b"1", props=[(mqtt.MESSAGE_EXPIRY, 3600)])
        b.advance(50_000)
        giver.publish("t", b"2")
        b.advance(11_000)
        assert numbers(TimedClient(b, "app").early) == kept


APP = "mqtt.persistent-session.app.persisted-messages."
DATA = "spBv1.0/g/NDATA/n"


def buffering(filter: str = "#", **settings: Any) -> tuple[MemoryBroker, TimedClient, TimedClient]:
    b = MemoryBroker({"sys_interval": 0, **APPLICATIONS, **settings})
    app, node = taker(b, "app", 1, filter=filter), TimedClient(b, "node", persistent=False)
    node.publish(DATA, b"", 0)  # the first message of a new log waits for its commit
    b.advance(1000)
    app.take()
    b.advance(5000)
    return b, app, node


@pytest.mark.parametrize(
    ("settings", "count"), [({}, 10), ({APP + "buffered-msg-count": 3}, 3), ({APP + "write-and-flush": True}, 1)]
)
def test_upgraded_messages_are_flushed_by_count(settings: dict[str, Any], count: int) -> None:
    _, app, node = buffering(**settings)
    sizes = []
    for number in range(2 * count):
        node.publish(DATA, b"%d" % number, 0)
        sizes.append(len(app.take()))
    assert sizes == ([0] * (count - 1) + [count]) * 2


@pytest.mark.parametrize(("delay_ms", "wait_ms"), [(70, 20), (500, 20), (30, 10)])
def test_a_buffered_message_leaves_time_for_its_acknowledgement_and_is_not_written(delay_ms: int, wait_ms: int) -> None:
    b, app, node = buffering(**{"store.qos0_delay_ms": delay_ms})
    stored = core_of(b).open_commit.number
    node.publish(DATA, b"1", 0)
    b.advance(wait_ms - 1)
    node.publish(DATA, b"2", 0)
    assert app.take() == []
    b.advance(1)
    assert app.take() == [b"1", b"2"]
    b.advance(delay_ms - wait_ms)
    assert core_of(b).open_commit.number == stored and not core_of(b).open_commit.messages


@pytest.mark.parametrize(("ack_ms", "slow"), [(5, False), (45, False), (55, True)])
def test_a_collector_that_was_late_once_stops_causing_writes(ack_ms: int, slow: bool) -> None:
    b, app, node = buffering()
    for delay_ms in (500, *[ack_ms] * (TIMELY_ACKS + 1)):
        stored = core_of(b).open_commit.number
        node.publish(DATA, b"1", 0)
        b.advance(20 + delay_ms)
        assert app.take() == [b"1"]
    assert session_of(b, "app").ack_pace.slow == slow
    assert slow or (core_of(b).open_commit.number == stored and not core_of(b).open_commit.messages)


def two_collectors() -> tuple[MemoryBroker, TimedClient, TimedClient, TimedClient]:
    b, app, node = buffering("spBv1.0/#")
    other = taker(b, "other", 1, filter="plain")
    b.advance(5000)
    return b, app, other, node


def test_a_settled_message_of_another_collector_does_not_cause_a_write() -> None:
    b, app, other, node = two_collectors()
    stored = core_of(b).open_commit.number
    node.publish(DATA, b"1", 0)
    node.publish("plain", b"2", 1)
    assert other.take() == [b"2"]
    b.advance(60)
    assert app.take() == [b"1"]
    b.advance(100)
    assert core_of(b).open_commit.number == stored and not session_of(b, "app").ack_pace.slow


@pytest.mark.parametrize(("awaited", "due_ms"), [(False, 70), (True, 45)])
def test_a_lifted_deadline_delays_no_commit(awaited: bool, due_ms: int) -> None:
    b, _, other, node = two_collectors()
    stored = core_of(b).open_commit.number
    node.publish(DATA, b"1", 0)
    node.publish("plain", b"2", 1)
    other.take()
    b.advance(25)
    if awaited:
        node.publish("plain", b"3", 1)
    b.advance(due_ms - 26)
    assert core_of(b).open_commit.number == stored
    b.advance(1)
    assert core_of(b).open_commit.number > stored


def test_a_flush_by_count_restarts_the_wait() -> None:
    b, app, node = buffering(**{APP + "buffered-msg-count": 2})
    node.publish(DATA, b"1", 0)
    b.advance(15)
    node.publish(DATA, b"2", 0)
    node.publish(DATA, b"3", 0)
    b.advance(19)
    assert app.take() == [b"1", b"2"]
    b.advance(1)
    assert app.take() == [b"3"]


@pytest.mark.parametrize(("topic", "qos"), [("spBv1.0/g/NCMD/n", 0), ("spBv1.0/g/NCMD/n", 1), ("plain", 1), (DATA, 1)])
@pytest.mark.parametrize("client_type", ["app=application", "app=device"])
def test_a_command_or_a_waiting_publisher_flushes_at_once(topic: str, qos: int, client_type: str) -> None:
    _, app, node = buffering(client_type=client_type)
    node.publish(DATA, b"1", 0)
    assert app.take() == []
    node.publish(topic, b"2", qos)
    assert app.take() == [b"1", b"2"]


def test_messages_that_were_buffered_when_the_connection_broke_are_sent_again() -> None:
    b, app, node = buffering()
    node.publish(DATA, b"1", 0)
    app.drop()
    b.advance(100)
    assert TimedClient(b, "app").take() == [b"1"]


@pytest.mark.parametrize(
    ("fields", "due"),
    [
        ({}, 5150),
        ({"commit_due_at": 5300}, 5100),
        ({"commit_due_at": 9000}, 5150),
        ({"arrived_at": 0}, 0),
        ({"size": 16_385}, 0),
        ({"is_awaited": True}, 0),
    ],
)
def test_only_small_live_messages_wait_for_an_outputs_batch(fields, due):
    core = Core(changed(Limits(), shares_commits=True), 0, 1, FEATURES)
    assert output_due(core, changed(Message(b"t", b"1", 1, False), **{"arrived_at": 5000, **fields})) == due


def test_outputs_wait_for_their_own_time_while_other_clients_are_flushed_together():
    core = Core(Limits(), 0, 1, FEATURES)
    connections = {until: Connection(None, "", 100, 0) for until in (20, 10, 70, 90)}
    for until, connection in connections.items():
        connection.flush.is_output = until > 50
        flush_policy.buffer(core, connection, until)
    for now, next_at, flushed in ((9, 10, []), (10, 70, [20, 10]), (70, 90, [20, 10, 70]), (90, 999, [20, 10, 70, 90])):
        assert flush_buffering(core, 999, now) == next_at
        assert [until for until, connection in connections.items() if connection.is_write_scheduled] == flushed


def test_message_with_an_earlier_deadline_brings_the_flush_forward():
    core, connection = bare_core(), Connection(None, "", 1000, 0)
    for ms in (20, 5, 10):
        buffer(core, connection, START + ms)
    assert (flush_buffering(core, START + 1000, START + 4), core.scheduled_writes) == (START + 5, [])
    assert (flush_buffering(core, START + 1000, START + 5), core.scheduled_writes) == (START + 1000, [connection])


def test_output_gets_its_batch_as_soon_as_its_window_is_full():
    rig = DeclaredCollectorRig(NEW._replace(is_output=True), client_types=[ClientRule("historian", "", True)])
    output = rig.connect(props=[(mqtt.RECEIVE_MAXIMUM, 2)])
    for written in (0, 2):
        rig.publish()
        assert len(rig.read(output)) == written


def test_device_queue_limit_drops_stored_qos_0_before_older_qos_1():
    b = started(device_limit=3, mqueue_store_qos0_persistent=True)
    offline(b, "s", "t")
    fill(b, "t", 2)
    fill(b, "t", 3, qos=0, start=2)
    assert (sorted(collect(b, "s")), drops(b, "s")) == ([0, 1, 4], {"queue_full": 2})
