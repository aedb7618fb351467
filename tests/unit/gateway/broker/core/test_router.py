"""The router ignores input that arrives too early or too late, and returns each output only once."""

import pytest

from gateway.broker.core.log.scan import schedule_read
from gateway.broker.core.model.broker_state import SegmentRead
from gateway.broker.core.model.commit import Commit
from gateway.broker.core.model.outcomes import NOW, UNCERTAIN
from gateway.broker.core.model.session import Connection
from gateway.broker.core.router import READS_MAX, Router
from gateway.broker.features.builtin import FEATURES
from gateway.broker.features.source_port import SourcePort
from gateway.common.base.acl import VIEW_ONLY, WRITE, Permissions, Rule
from gateway.common.base.limits import Limits
from gateway.mqtt.packets import Pingreq
from tests.conformance.client import Client
from tests.support.core.core_rig import broker, connect, core_of, fill, session_of
from tests.support.core.pressure_rig import offline
from tests.unit.gateway.broker.core.known_state import assert_items, started, taken_losses, with_fields


def test_output_is_returned_once() -> None:
    router = Router(Limits(), None, 0, 1, FEATURES)
    c = router.open(None, "peer", 0)
    router.core.schedule_write(c)
    router.core.schedule_write(c)
    assert router.take_sends() == [c]
    assert router.take_sends() == []
    router.core.schedule_write(c)
    assert router.take_sends() == [c]


def test_the_first_packet_must_be_a_connect() -> None:
    router = Router(Limits(), None, 0, 1, FEATURES)
    c = router.open(None, "peer", 0)
    router.on_packet(c, Pingreq(), 0)
    assert c.closing
    assert len(router.take_log()) == 1
    router.on_packet(c, Pingreq(), 0)  # what was decoded already
    assert router.take_log() == []


def test_router_reports_full_at_the_connection_limit() -> None:
    limits = Limits()
    limits.max_connections = 2
    router = Router(limits, None, 0, 1, FEATURES)
    first = router.open(None, "a", 0)
    assert not router.full()
    router.open(None, "b", 0)
    assert router.full()
    router.on_closed(first, 0)
    assert not router.full()


def test_late_read_and_commit_results_are_ignored() -> None:
    """Covers a read result for an unloaded queue and a commit result for a disconnected client."""
    b = broker(window_messages=2)
    client = connect(b, "s", receive_maximum=1)
    client.subscribe("t", qos=1)
    client.drop()
    fill(b, "t", 5)
    router = b.router
    late = Client(b.open(), 5)
    b.holding = True
    late.send_connect("s", clean=False, expiry=1000, receive_maximum=1)
    batch = b.submitted
    assert batch is not None
    b.submitted = None
    b.store.apply(batch)
    router.on_committed(batch.number, b.now)
    reads = router.take_reads()
    assert reads
    late.drop()
    for token, ids in reads:
        router.on_segments(token, b.store.read_now(ids), b.now)
        router.on_segments(token, b.store.read_now(ids), b.now)
    assert len(session_of(b, "s").backlog.loaded_deliveries) == 0  # type: ignore[union-attr]
    b.release()
    client = connect(b, "s", receive_maximum=1)
    assert [int(client.take().payload) for _ in range(5)] == list(range(5))


def test_reloaded_limits_apply_to_cached_topics() -> None:
    b = broker()
    client = connect(b, "s")
    client.subscribe("t", qos=0)
    publisher = connect(b, "p")
    publisher.put("t", b"a", 1)
    assert client.expect("PUBLISH").qos == 0
    limits = Limits()
    limits.upgrade_qos = True
    limits.commit_window_ms = 0
    b.router.reload(limits, b.now)
    publisher.put("t", b"b", 1)
    assert client.expect("PUBLISH").qos == 1


def test_operator_can_remove_a_session() -> None:
    b = broker()
    client = connect(b, "s")
    client.subscribe("t", qos=1)
    fill(b, "t", 2)
    client.drain()
    assert b.router.remove_session("s", b.now)
    b.pump()
    client.expect_closed(0x98)
    assert not b.router.remove_session("s", b.now)
    b.advance(2_000)
    assert not b.store.sessions
    assert not b.store.segments
    assert core_of(b).counters.drops(0) == {"session_end": 2}


@pytest.mark.parametrize("version", [4, 5])
def test_shutdown_disconnects_clients_and_commits_everything(version: int) -> None:
    b = broker()
    client = connect(b, "s", version)
    client.subscribe("t", qos=1)
    fill(b, "t", 2)
    client.take()
    client.take()
    b.router.shutdown(b.now)
    b.pump()
    client.expect_closed(0x8B if version == 5 else None, silent=version == 4)
    assert b.router.take_batch(b.now) is None
    b.crash()
    assert not connect(b, "s", version).drain()


@pytest.mark.parametrize(
    ("reason", "role", "gaps"), [(0x95, "", 1), (0x90, "", 1), (0x82, "", 0), (0x95, VIEW_ONLY, 0)]
)
def test_rejected_publish_is_a_possible_gap_unless_a_viewer_sent_it(reason, role, gaps):
    b = started()
    connection = connect(b, "plc", username="press").link.client
    connection.session.permissions = Permissions("", "", [Rule(False, WRITE, "#", role=role)])
    for _ in range(2):
        b.router.on_bad_packet(connection, reason, "bad", b.now)
    assert taken_losses(core_of(b).outcomes) == [(0, "rejected", UNCERTAIN, b"$client/plc", NOW, NOW, 1)] * gaps
    why = "bad (mqtt.max_packet_size)" if reason == 0x95 else "bad"
    assert_items(*b.router.port(SourcePort).recent_refusals(b.now), client_id="plc", user="press", why=why, count=1)


def test_reads_in_progress_are_limited():
    router = Router(Limits(), None, 0, 1, FEATURES)
    tokens = [schedule_read(router.core, SegmentRead(None, [], None)) for _ in range(READS_MAX + 2)]
    assert [len(router.take_reads()) for _ in range(2)] == [READS_MAX, 0]
    router.on_segments(tokens[0], [], 0)
    assert router.take_reads() == [(tokens[READS_MAX], [])]


@pytest.mark.parametrize(
    "work",
    [
        {"alarms": ["x"]},
        {"log_lines": ["x"]},
        {"wake_at": 5},
        {"reads": [(1, [])]},
        {"must_wake_services": True},
        {"may_resume_publishers": True},
        {"resumed": [Connection(None, "", 100, 0)]},
        {"acks_to_send": [Connection(None, "", 100, 0)]},
        {"committing": Commit(1)},
        {"open_commit": with_fields(Commit(1), lazy_at=1)},
    ],
)
def test_driver_hears_of_each_kind_of_work(work):
    router = Router(Limits(), None, 0, 1, FEATURES)
    assert router.is_settled(1)
    with_fields(router.core, **work)
    assert not router.is_settled(1)


@pytest.mark.parametrize("times", [(5, 0), (0, 5), (5, 9), (9, 5)])
def test_urgent_tick_is_the_earlier_of_a_flush_and_a_conversion(times):
    router = Router(Limits(), None, 0, 1, FEATURES)
    router.core.buffering_until, router.core.periodic.converting_at = times
    assert router.urgent_at() == 5


def test_client_that_reads_no_responses_is_paused_and_its_memory_is_freed_at_the_close():
    b = started(out_high_bytes=1000, max_packet_bytes=500)
    client = connect(b, "s")
    for unsent, blocked in ((2500, False), (2501, True), (0, False), (2501, True)):
        b.router.on_writable(client.link.client, unsent, b.now)
        assert (client.link.client.blocked, core_of(b).memory.queued_bytes) == (blocked, unsent)
    client.drop()
    assert core_of(b).memory.queued_bytes == 0


def test_group_sends_again_when_the_congestion_of_its_member_ends():
    b = started()
    client = connect(b, "s")
    client.subscribe("$share/g/t", qos=1)
    b.router.on_writable(client.link.client, b.limits.out_high_bytes + 1, b.now)
    fill(b, "t", 1)
    assert not client.link.inbox
    client.link.read_on()
    client.take(payload=b"0")


def test_only_the_commit_in_progress_has_waiting_publishers():
    b = started()
    offline(b, "s", "t")
    publishers = [connect(b, name) for name in ("first", "second")]
    b.hold()
    for publisher in publishers:
        publisher.publish("t", b"1", 1)
    assert (b.router.awaiting_commit(), b.router.acks_in_commits()) == ({"first"}, 2)


def test_ban_disconnects_only_that_client_and_raises_its_alarm():
    b = broker()
    banned, other = connect(b, "s"), connect(b, "other")
    for name in ("s", "unknown"):
        b.router.on_banned(name, f"{name} is flapping", b.now)
    banned.expect_closed()
    other.ping()
    assert b.router.take_alarms() == ["s is flapping", "unknown is flapping"]


def test_operator_can_remove_a_session_that_ends_with_its_connection():
    b = broker()
    connect(b, "s", expiry=0).subscribe("t", "$share/g/u", qos=1)
    fill(b, "t", 2)
    assert b.router.remove_session("s", b.now)
    assert (b.router.drops(0), b.router.session("$share/g/u", b.now)) == ({"session_end": 2}, None)


def test_publishes_that_are_read_after_a_close_are_counted_up_to_an_invalid_packet():
    b = broker()
    plc = connect(b, "plc", 4)
    plc.drop()
    publish, ping, invalid = b"\x30\x04\x00\x01t1", b"\xc0\x00", b"\x00\x00"
    b.router.on_unread(plc.link.client, publish + ping + publish + invalid + publish)
    assert b.router.drops(0) == {"backpressure": 2}


def test_publisher_that_has_left_does_not_await_the_commit():
    b = broker()
    offline(b, "s", "t")
    plc = connect(b, "plc")
    b.hold()
    plc.publish("t", b"1", 1)
    plc.drop()
    assert b.router.awaiting_commit() == set()
