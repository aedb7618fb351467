"""A durable queue: inflight messages, redelivery, and out-of-order acknowledgements."""

import pytest

from gateway.broker.core.log import durable_queue
from gateway.broker.core.log.deferred_write import append_copy
from gateway.broker.core.model.backlog import AHEAD_MAX, Backlog, Delivery
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.message import Message, Segment
from gateway.broker.core.model.session import Connection, Target
from gateway.broker.features.builtin import FEATURES
from gateway.common.base.limits import Limits
from tests.support.core.core_rig import broker, connect, fill
from tests.support.core.pressure_rig import collect, offline
from tests.support.core.timed_client import TimedClient
from tests.unit.gateway.broker.core.known_state import (
    START,
    assert_fields,
    assert_items,
    bare_core,
    dated_message,
    persistent_session,
    stored_segment,
)


def entry(seq: int, segment: Segment | None = None) -> Delivery:
    m = Message(b"t", b"", 1, False)
    m.offset = seq
    m.segment = segment
    return Delivery(m, 1, False, None, None)


def test_requeued_message_keeps_its_position() -> None:
    core = Core(Limits(), 0, 1, FEATURES)
    b = Backlog(1, 0)
    first, third = entry(1), entry(3)
    durable_queue.push(b, entry(2))
    durable_queue.push(b, entry(4))
    b.inflight.add(third)
    b.inflight.add(first)
    b.loaded_offset = 4
    durable_queue.requeue(core, b, third)
    durable_queue.requeue(core, b, first)
    assert [d.message.offset for d in b.loaded_deliveries] == [1, 2, 3, 4]
    assert not b.inflight


def test_acknowledgement_that_overtakes_a_requeued_message_is_stored_separately() -> None:
    """The acknowledgement must be stored separately, since the cursor stays at the older message."""
    core = Core(Limits(), 0, 1, FEATURES)
    b = Backlog(1, 0)
    written = Segment(1)
    first, second = entry(1, written), entry(2, written)
    b.loaded_offset = 2
    for d in (first, second):
        b.inflight.add(d)
        b.count += 1
    durable_queue.requeue(core, b, first)
    b.inflight.add(durable_queue.pop(b))
    assert [d.message.offset for d in b.inflight] == [2, 1]
    durable_queue.settle(core, b, second, 0)
    assert b.settled_ahead == {2}
    assert b.first_pending_offset(3) == 1


def test_message_requeued_to_a_queue_not_in_memory_is_reread_from_disk() -> None:
    core = Core(Limits(), 0, 1, FEATURES)
    b = Backlog(1, 0)
    d = entry(5)
    b.inflight.add(d)
    b.is_fully_loaded, b.loaded_offset = False, 2
    durable_queue.requeue(core, b, d)
    assert not b.loaded_deliveries
    assert not b.inflight


def test_one_unacknowledged_message_does_not_cause_unbounded_state_growth() -> None:
    core = Core(Limits(), 0, 1, FEATURES)
    b = Backlog(1, 0)
    written = Segment(1)
    b.inflight.add(entry(1, written))
    for seq in range(2, 3 * AHEAD_MAX):
        d = entry(seq, written)
        core.log.next_offset = seq + 1
        b.loaded_offset = seq
        b.inflight.add(d)
        b.count += 1
        durable_queue.settle(core, b, d, 0)
        assert len(b.settled_ahead) <= AHEAD_MAX + 1
    assert len(b.settled_ahead) > 1
    assert b.first_pending_offset(core.log.next_offset) == 1


@pytest.mark.parametrize(("tight", "loaded"), [(False, 16), (True, 1)])
def test_window_is_limited_in_bytes_and_shrinks_under_memory_pressure(tight, loaded):
    core = bare_core(window_bytes=32)
    session, core.memory.tight = persistent_session(core), tight
    session.attach(Connection(None, "", 100, START))
    for _ in range(20):
        append_copy(core, Target(session, None, 1, False, False, None), dated_message())
    assert_fields(session.backlog, count=20, loaded_bytes=2 * loaded, loaded_offset=loaded, is_fully_loaded=False)
    durable_queue.unload(core, session.backlog)
    assert_fields(session.backlog, count=20, loaded_bytes=0, loaded_offset=0)


@pytest.mark.parametrize(("expires_at", "dropped"), [(0, 0), (START + 1, 0), (START, 1)])
def test_expiry_drops_only_an_expired_message_and_only_once(expires_at, dropped):
    core = bare_core()
    queue = persistent_session(core).backlog
    message = dated_message(offset=12, expires_at=expires_at, segment=stored_segment(core, 1, queue))
    for _ in range(2):
        durable_queue.drop_entry(core, queue, message, "expired", START)
    assert (queue.count, core.counters.dropped(1)) == (10 - dropped, dropped)


@pytest.mark.parametrize("restarts", [False, True])
def test_discarded_queue_loses_its_sent_stored_and_unwritten_messages_and_takes_new_ones(restarts):
    b = broker()
    offline(b, "other", "t")
    client, plc = connect(b, "s", receive_maximum=1), connect(b, "plc")
    client.subscribe("t", qos=1)
    fill(b, "t", 2)
    client.drop()
    b.hold()
    for payload in (b"2", b"3"):
        plc.publish("t", payload, 1)
    assert b.router.discard("s", b.now) == 4
    b.release()
    fill(b, "t", 1, start=4)
    if restarts:
        b.crash()
    assert (collect(b, "s"), collect(b, "other")) == ([4], [0, 1, 2, 3, 4])
    b.advance(3000)
    assert (b.router.drops(0), b.store.segments) == ({"discarded": 4}, {})


def test_inflight_message_whose_row_is_damaged_after_a_restart_is_counted_and_frees_its_id():
    b = broker()
    connect(b, "s").subscribe("t", qos=1)
    fill(b, "t", 3)
    b.router.shutdown(b.now)
    b.pump()
    b.crash()
    b.store.segments[2] = (*b.store.segments[2][:2], b"")
    assert collect(b, "s") == [0, 2]
    assert_items(b.router.session("s", b.now), inflight=0, queue_messages=0, drops={"damaged": 1})


def test_session_that_ends_after_its_puback_does_not_cancel_the_write_for_another():
    b = broker(commit_window_ms=20)
    quick, slow = TimedClient(b, "quick"), TimedClient(b, "slow")
    for client in (quick, slow):
        client.subscribe("t")
    TimedClient(b, "plc").publish("t", b"1")
    assert (quick.take(), b.store.segments) == ([b"1"], {})
    quick.disconnect(0)
    b.advance(20)
    b.crash()
    assert (collect(b, "slow"), b.router.drops(0)) == ([1], {})
