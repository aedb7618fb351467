"""Timers, and the conditions under which a commit is due."""

import pytest

from gateway.broker.core.model.broker_state import (
    CHECKPOINT_MS,
    PACED,
    SEGMENT_EXPIRED,
    SESSION_END,
    WILL,
    Core,
    RowCache,
)
from gateway.broker.core.model.commit import Commit
from gateway.broker.core.model.connection import PENDING_MAX, WAIT_FOR_RATE, PendingAck
from gateway.broker.core.model.log_row import LogRow
from gateway.broker.core.model.message import Segment
from gateway.broker.core.model.session import Connection, Session
from gateway.broker.features.builtin import FEATURES
from gateway.common.base.limits import Limits
from gateway.mqtt.packets import PUBACK
from tests.support.core.core_rig import broker, connect, core_of, session_of
from tests.unit.gateway.broker.core.known_state import bare_core, persistent_session, stored_segment, with_fields


def core() -> Core:
    return Core(Limits(), 1000, 1, FEATURES)


def test_timers_of_ended_objects_do_not_accumulate() -> None:
    c = core()
    s = Session(7, "s")
    c.by_sid[7] = s
    for n in range(10_000):
        s.expires_at = 5000 + n
        c.add_timer(s.expires_at, SESSION_END, 7)  # put off again and again
        c.add_timer(9000, SESSION_END, 1000 + n)  # of a session that is gone
    assert len(c.timers) <= 200
    assert (14_999, SESSION_END, 7) in c.timers


def test_flapping_client_leaves_no_timers() -> None:
    b = broker()
    for n in range(300):
        b.now += 1
        connect(b, f"c{n % 3}", clean=True).drop()
    assert len(core_of(b).timers) <= 64 + 3


def test_earliest_wake_up_time_wins() -> None:
    c = core()
    c.wake(50)
    c.wake(70)
    assert c.wake_at == 50
    c.wake(20)
    assert c.wake_at == 20


def test_driver_is_woken_only_for_earlier_deadlines() -> None:
    b = broker()
    c = core_of(b)
    due = b.router.on_tick(b.now)
    c.wake(due)
    assert b.router.wake_at() == 0
    c.wake(due - 5)
    assert b.router.wake_at() == due - 5
    c.wake(due - 5)
    c.wake(due - 1)
    assert b.router.wake_at() == 0
    c.wake(due - 6)
    assert b.router.wake_at() == due - 6


def test_commit_without_pending_changes_is_idle() -> None:
    from gateway.broker.core.model.session import Connection

    commit = Commit(1)
    a = PendingAck(Connection(None, "", 100, 0), PUBACK, 1)
    commit.acks.append(a)
    assert not commit.idle()
    a.done = True
    assert commit.idle()


def test_will_row_is_deleted_only_if_a_will_was_stored() -> None:
    c = core()
    c.store_will("a", None)
    assert not c.open_commit.wills
    c.store_will("a", b"w")
    c.store_will("a", None)
    assert c.open_commit.wills == {"a": None}
    assert not c.stored_wills


def test_reading_pauses_with_too_many_pending_acknowledgements() -> None:
    """A client floods PUBRELs with unknown ids during a commit. Reading resumes afterwards, and every PUBREL is
    answered.
    """
    b = broker()
    client = connect(b, "s")
    publisher = connect(b, "p", clean=True, expiry=0)
    client.subscribe("t", qos=1)
    b.hold()
    publisher.publish("t", b"x", 1)
    client.send(b"".join(client.wire.ack("PUBREL", pid) for pid in range(1, 9_001)))
    served = session_of(b, "s").connection
    assert served is not None
    assert (bool(served.blocked), served.gate._pending <= PENDING_MAX + 1) == (True, True)
    b.release()
    assert bool(served.blocked) is False
    answers = [got for got in client.drain() if got.type == "PUBCOMP"]
    assert [got.pid for got in answers] == list(range(1, 9_001))
    assert served.gate._pending == 0


def test_sweep_keeps_the_current_timer_of_each_kind():
    c = bare_core()
    session = with_fields(persistent_session(c), expires_at=10, will_at=20)
    session.attach(Connection(None, "", 100, 0))
    c.pause(session.connection, WAIT_FOR_RATE)
    stored_segment(c, 5, expires_at=30)
    current = [(10, SESSION_END, 1), (20, WILL, 1), (30, SEGMENT_EXPIRED, 5), (40, PACED, 1)]
    c.timers = [*reversed(current), (10, WILL, 1), (29, SEGMENT_EXPIRED, 5), (40, PACED, 2)]
    c.sweep_timers()
    assert c.timers == current


@pytest.mark.parametrize(("method", "deadline"), [("commit_by", "lazy_at"), ("commit_unless_idle_by", "due_at")])
def test_commit_keeps_its_earliest_deadline(method, deadline):
    c = core()
    for due in (500, 300, 400):
        getattr(c, method)(due)
    c.commit_lazily(100)
    assert getattr(c.open_commit, deadline) == c.wake_at == 300


def test_commit_delay_includes_the_wait_in_the_socket():
    assert [with_fields(core(), waited_ms=ms).qos0_due(1000) for ms in (20, 70)] == [1050, 0]


@pytest.mark.parametrize(("limit", "watermark"), [(0, 1600), (60, 1600), (59, 100)])
def test_watermark_falls_above_half_of_the_memory_limit(limit, watermark):
    c = bare_core(waiting_bytes_max=limit, out_high_bytes=1600)
    with_fields(c.memory, queued_bytes=10, inflight_bytes=20)
    assert c.high_watermark() == watermark


def test_row_cache_gives_up_its_oldest_rows_but_never_the_newest():
    cache = RowCache()
    for id, size, kept, total in ((1, 40, [1], 40), (2, 60, [1, 2], 100), (3, 30, [2, 3], 90), (4, 500, [4], 500)):
        cache.add(id, LogRow(Segment(id), bytes(size)), 100)
        assert (list(cache.rows), cache.bytes) == (kept, total)


def test_replaced_will_frees_its_share_of_the_quota():
    b = broker()
    for size in (5000, 10):
        client = connect(b, "s", will=("t", bytes(size), 1, False, {"will_delay_interval": 60}))
        assert size < core_of(b).quota.wills.used < 3 * size + 1000
    client.disconnect()
    assert core_of(b).quota.wills.used == 0


def test_each_checkpoint_needs_its_own_acknowledgements_and_keeps_its_distance():
    state = bare_core()
    session = persistent_session(state)
    session.policy.checkpoint_acks = 2
    for due in (0, 500, 500, 500 + CHECKPOINT_MS):
        state.cursor_advanced(session.backlog, 500)
        assert session.checkpoint.due == due


def test_checkpoints_keep_up_with_a_fast_drain():
    state = bare_core()
    session = persistent_session(state)
    session.policy.checkpoint_acks = 2
    for now in range(500, 600):
        for _ in range(10):
            state.cursor_advanced(session.backlog, now)
        assert now <= session.checkpoint.due <= now + CHECKPOINT_MS
