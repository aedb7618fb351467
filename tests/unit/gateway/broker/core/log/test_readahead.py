"""A durable queue's window in RAM, and reading ahead from disk in slices."""

import pytest

from gateway.broker.core.log import durable_queue, readahead
from gateway.broker.core.log.scan import READ_BYTES, schedule_read
from gateway.broker.core.model.backlog import Backlog, Delivery
from gateway.broker.core.model.broker_state import Core, SegmentRead
from gateway.broker.core.model.log_row import LogRow
from gateway.broker.core.model.message import Message, Segment
from gateway.broker.core.model.record_format import TargetSet, number, pack_message, pack_segment_records, pack_target
from gateway.broker.features.builtin import FEATURES
from gateway.common.base.limits import Limits
from tests.conformance.client import Client
from tests.support.core.core_rig import backlog_of, broker, connect, core_of, fill, session_of
from tests.support.core.memory import MemoryBroker
from tests.support.core.pressure_rig import break_reads, drops, offline
from tests.support.core.timed_client import TimedClient
from tests.unit.gateway.broker.core.known_state import (
    START,
    bare_core,
    jump,
    persistent_session,
    started,
    stored_segment,
)


def test_offline_queue_keeps_nothing_in_ram_and_is_read_back_in_order() -> None:
    b = broker(window_messages=4)
    client = connect(b, "s", receive_maximum=1)
    client.subscribe("t", qos=1)
    client.drop()
    fill(b, "t", 20)
    queue = backlog_of(b, "s")
    assert (queue.count, len(queue.loaded_deliveries), queue.is_fully_loaded) == (20, 0, False)
    assert sum(queue.pending_by_segment.values()) == 20
    client = connect(b, "s", receive_maximum=1)
    assert queue.loaded_deliveries
    assert [int(client.take().payload) for _ in range(20)] == list(range(20))
    b.advance(2000)
    assert (queue.count, queue.bytes, queue.pending_by_segment) == (0, 0, {})
    assert not core_of(b).log.segments
    assert not b.store.segments


def test_slow_client_keeps_at_most_one_window_of_messages_in_ram() -> None:
    b = broker(window_messages=4)
    client = connect(b, "s", receive_maximum=1)
    client.subscribe("t", qos=1)
    fill(b, "t", 50)
    queue = backlog_of(b, "s")
    assert len(queue.loaded_deliveries) <= 4
    assert queue.count == 50
    assert [int(client.take().payload) for _ in range(50)] == list(range(50))


def test_uncommitted_end_of_the_log_is_read_from_ram() -> None:
    b = broker(window_messages=2)
    client = connect(b, "s", receive_maximum=1)
    client.subscribe("t", qos=1)
    publisher = connect(b, "p", clean=True)
    b.hold()
    for n in range(9):
        publisher.publish("t", str(n).encode(), 1)
    assert [int(client.take().payload) for _ in range(9)] == list(range(9))
    b.release()
    client.expect_nothing()


def test_delivery_resumes_from_a_cursor_inside_a_segment_after_a_crash() -> None:
    """Partly acknowledged segments are counted last at start-up, but must be read first."""
    b = broker(window_messages=2)
    client = connect(b, "s", receive_maximum=1)
    client.subscribe("t", qos=1)
    publisher = connect(b, "p", clean=True)
    b.hold()
    for n in range(6):
        publisher.publish("t", str(n).encode(), 1)
    b.release()
    fill(b, "t", 6, start=6)
    assert client.take().payload == b"0"
    b.advance(2000)
    b.crash()
    queue = backlog_of(b, "s")
    assert queue.count == 11
    assert list(queue.pending_by_segment) == sorted(queue.pending_by_segment)
    client = connect(b, "s", receive_maximum=1)
    assert [int(client.take().payload) for _ in range(11)] == list(range(1, 12))


def test_damaged_segment_is_counted_and_skipped() -> None:
    b = broker(window_messages=2)
    connect(b, "s").subscribe("t", qos=1)
    client = connect(b, "s")
    client.drop()
    fill(b, "t", 6)
    id = list(b.store.segments)[2]
    last, targets, records = b.store.segments[id]
    b.store.segments[id] = last, targets, records[:-2]
    client = connect(b, "s", receive_maximum=1)
    assert [int(client.take().payload) for _ in range(5)] == [0, 1, 3, 4, 5]
    assert core_of(b).counters.drops(session_of(b, "s").sid) == {"damaged": 1}
    b.advance(2000)
    assert not core_of(b).log.segments


def test_dropping_a_damaged_segment_skips_no_other_messages() -> None:
    b = broker(window_messages=2)
    client = connect(b, "s")
    client.subscribe("t", qos=1)
    client.drop()
    for n in range(6):
        fill(b, "t", 1, start=n)
        b.advance(11_000)  # so that each has a segment of its own
    core = core_of(b)
    fifth = list(core.log.segments.values())[4]
    reading = schedule_read(core, SegmentRead(None, [fifth], readahead.expire))
    core.reads.clear()
    b.router.on_segments(reading, [(fifth.id, b"")], b.now)
    client = connect(b, "s", receive_maximum=1)
    assert [int(client.take().payload) for _ in range(5)] == [0, 1, 2, 3, 5]


def one_commit(b: MemoryBroker, count: int) -> None:
    """Queue this many messages for an offline persistent session, in one segment."""
    client = connect(b, "s")
    client.subscribe("t", qos=1)
    client.drop()
    publisher = TimedClient(b, "p", persistent=False)
    b.hold()
    publisher.publish("t", b"first")
    for n in range(count):
        publisher.publish("t", b"%d" % n)
    b.release()
    b.advance(2_000)


def test_large_commit_is_read_in_slices() -> None:
    b = broker(receive_maximum=10_000)
    one_commit(b, 3_000)
    queue = backlog_of(b, "s")
    client = TimedClient(b, "s", props=[])
    got = client.take()
    assert len(queue.loaded_deliveries) <= b.limits.window_messages // 2 + 1
    longest = 0
    while more := client.take():
        got += more
        longest = max(longest, len(queue.loaded_deliveries))
    assert got == [b"first", *(b"%d" % n for n in range(3_000))]
    assert longest <= b.limits.window_messages // 2 + 1
    assert not queue.fetched_rows


def test_client_that_disconnects_midway_through_a_batch_gets_the_rest_later() -> None:
    b = broker(receive_maximum=10_000)
    one_commit(b, 1_000)
    got: list[bytes] = []
    for turn in range(30):
        client: Client = connect(b, "s", receive_maximum=1 + turn * 5)
        got.extend(client.take().payload for _ in range(min(40, 1_001 - len(got))))
        client.drop()
        b.advance(2_000)
        if turn == 11:
            b.crash()
    assert got == [b"first", *(b"%d" % n for n in range(1_000))]


def test_window_of_one_message_still_delivers_everything_in_order() -> None:
    b = broker(receive_maximum=10_000, window_messages=1)
    one_commit(b, 50)
    client = connect(b, "s", receive_maximum=1)
    assert [client.take().payload for _ in range(51)] == [b"first", *(b"%d" % n for n in range(50))]


def test_read_ahead_slice_is_also_limited_in_bytes() -> None:
    b = broker(receive_maximum=10_000, window_bytes=100)
    one_commit(b, 500)
    client = connect(b, "s", receive_maximum=1)
    assert backlog_of(b, "s").loaded_bytes < 100
    assert len([client.take() for _ in range(501)]) == 501


@pytest.mark.parametrize("seq", [2, 3, 4])
def test_read_ahead_skips_inflight_messages_and_they_can_be_requeued(seq: int) -> None:
    """A shared subscription's delivery that is requeued after its batch was read keeps its position."""
    core = Core(Limits(), 0, 1, FEATURES)
    b = Backlog(1, 0)
    segment = Segment(1)
    segment.committed = True
    core.log.segments[1] = segment
    b.pending_by_segment[1] = 3
    b.is_fully_loaded, b.loaded_offset = False, 1
    set_ = TargetSet(0, pack_target(1, 1, False, None), [])
    rows = [piece for _ in range(3) for piece in (number(1), set_.index, pack_message(Message(b"t", b"x", 1, False)))]
    b.fetched_rows[1] = LogRow(segment, pack_segment_records([set_], 1, rows))
    m = Message(b"t", b"x", 1, False)
    m.offset, m.segment = seq, segment
    flying = Delivery(m, 1, False, None, None)
    b.inflight.add(flying)
    assert readahead.fill_window(core, b, 0)
    assert [d.message.offset for d in b.loaded_deliveries] == [n for n in (2, 3, 4) if n != seq]
    durable_queue.requeue(core, b, flying)
    assert [d.message.offset for d in b.loaded_deliveries] == [2, 3, 4]


def test_wait_after_a_read_error_grows_with_the_fault_up_to_a_second():
    core, queue = bare_core(), Backlog(1, 0)
    assert [readahead.retry_later(core, queue, START + ms).due - START for ms in (0, 300, 9000)] == [50, 600, 10_000]
    assert core.wake_at == START + 50


@pytest.mark.parametrize(("fault", "end"), [({}, 5), ({"faulty": True}, 9), ({"damaged": True}, 9)])
def test_large_segment_is_read_in_parts_unless_it_has_a_fault(fault, end):
    core = bare_core()
    queue = persistent_session(core).backlog
    stored_segment(core, 1, queue, last_row_id=8, bytes=4 * READ_BYTES, **fault)
    readahead.fetch(core, queue, 2)
    assert core.reads == [(queue.read_token, list(range(3, end)))]


def test_expiry_is_tried_again_after_a_read_error():
    b = started(message_expiry_s=1)
    offline(b, "s", "t")
    fill(b, "t", 1)
    bad = break_reads(b)
    bad.add(1)
    jump(b, 1000)
    assert drops(b, "s") == {}
    bad.clear()
    jump(b, 10_000)
    assert drops(b, "s") == {"expired": 1}
