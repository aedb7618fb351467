"""Start-up from stored data, also if damaged: readable data is kept and the rest is reported."""

from gateway.broker.core.router import Router
from gateway.broker.features.builtin import FEATURES
from gateway.broker.features.conversion.state import conversion_of
from tests.support.core.core_rig import backlog_of, broker, connect, core_of, fill, session_of
from tests.support.core.memory import MemoryBroker
from tests.support.core.pressure_rig import offline
from tests.unit.gateway.broker.core.known_state import START, acl_of, assert_items, jump, started


def filled() -> MemoryBroker:
    b = broker()
    for name in ("a", "b"):
        client = connect(b, name)
        client.subscribe("t", qos=1)
        client.drop()
    fill(b, "t", 3)
    return b


def read(b: MemoryBroker, name: str) -> list[bytes]:
    return [got.payload for got in connect(b, name).take_all()]


def test_all_state_is_restored() -> None:
    b = filled()
    b.crash()
    assert backlog_of(b, "a").count == 3
    assert read(b, "a") == [b"0", b"1", b"2"]
    assert read(b, "b") == [b"0", b"1", b"2"]
    b.advance(2000)
    assert not b.store.segments


def test_damaged_session_state_row_causes_redelivery_of_all_messages() -> None:
    b = filled()
    sid = session_of(b, "a").sid
    b.store.cursors[sid] = b.store.cursors[sid][:-1]
    b.crash()
    assert read(b, "a") == [b"0", b"1", b"2"]
    assert any("damaged" in line for line in b.router.take_log() + b.router.take_alarms())


def test_damaged_target_list_is_rebuilt_from_the_records() -> None:
    b = filled()
    id = next(iter(b.store.segments))
    last, targets, records = b.store.segments[id]
    b.store.segments[id] = last, targets[:-1], records
    b.crash()
    assert read(b, "a") == [b"0", b"1", b"2"]
    assert read(b, "b") == [b"0", b"1", b"2"]


def test_segment_with_damaged_targets_and_records_is_reported_and_dropped() -> None:
    b = filled()
    id = next(iter(b.store.segments))
    last, targets, records = b.store.segments[id]
    b.store.segments[id] = last, targets[:-1], records[:-1]
    b.crash()
    assert any("damaged" in line for line in b.router.take_log() + b.router.take_alarms())
    assert read(b, "a") == [b"1", b"2"]
    b.advance(2000)
    assert id not in b.store.segments


def test_damaged_retained_message_and_will_are_skipped_at_startup() -> None:
    b = broker()
    connect(b, "p").put("r", b"kept", 1, retain=True)
    connect(b, "s", will=("w", b"gone", 1, False))
    b.store.retained["r"] = b.store.retained["r"][:-1]
    b.store.wills["s"] = b"\x00"
    b.crash()
    assert core_of(b).retained.get("r") is None
    assert not core_of(b).stored_wills
    log = b.router.take_log() + b.router.take_alarms()
    assert len([line for line in log if "damaged" in line]) == 2


def test_shared_group_without_members_is_removed_at_startup() -> None:
    """The group has no durable member left, so its queue could never be drained."""
    b = broker()
    client = connect(b, "s")
    client.subscribe("$share/g/t", qos=1)
    client.drop()
    fill(b, "t", 2)
    for key in list(b.store.subscriptions):
        del b.store.subscriptions[key]
    b.crash()
    b.advance(2000)
    assert not core_of(b).groups
    assert not b.store.segments


def test_shared_group_whose_row_is_lost_is_recreated() -> None:
    b = broker()
    client = connect(b, "s")
    client.subscribe("$share/g/t", qos=1)
    client.drop()
    sid = core_of(b).groups["$share/g/t"].sid
    del b.store.sessions[sid]
    b.store.cursors.pop(sid, None)
    b.crash()
    fill(b, "t", 2)
    b.crash()
    assert read(b, "s") == [b"0", b"1"]


def test_session_ids_and_log_offsets_are_never_reused() -> None:
    b = filled()
    sids = set(b.store.sessions)
    b.crash()
    fill(b, "t", 1, start=3)
    connect(b, "c")
    assert session_of(b, "c").sid not in sids
    assert read(b, "a") == [b"0", b"1", b"2", b"3"]


def test_second_restart_does_not_extend_the_expiry_of_a_session():
    b = started()
    connect(b, "s", expiry=60, will=("w", b"gone", 1, False, {"will_delay_interval": 40}))
    b.crash()
    assert session_of(b, "s").will_at == START + 40_000
    jump(b, 5000)
    b.crash()
    assert session_of(b, "s").expires_at == START + 60_000
    jump(b, 55_000)
    assert "s" not in core_of(b).sessions


def test_quota_counts_the_compressed_size_of_stored_rows():
    b = filled()
    snapshot = b.store.snapshot()
    snapshot.stored.extend([1, 20, 300])
    snapshot.meta["clock.wall_ms"] = 777
    core = Router(b.limits, snapshot, b.now, 1, FEATURES).core
    assert (
        core.quota.log_bytes,
        conversion_of(core).exact_times.last_run_end,
        conversion_of(core).checksum_ties.has_seen_all,
    ) == (321, 777, False)


def test_unreadable_rows_that_have_vanished_are_counted_as_lost_once():
    b = filled()
    b.store.meta["log.gaps"] = f"{session_of(b, 'a').sid} 0 9 4 0;77 78;"
    for _ in range(2):
        b.crash()
        assert_items(b.router.session("a", b.now), drops={"damaged": 4}, matched=7)
        jump(b, 2000)


def test_new_session_does_not_inherit_the_messages_of_a_removed_one():
    b = filled()
    sid = session_of(b, "b").sid
    b.router.remove_session("b", b.now)
    jump(b, 2000)
    b.crash()
    connect(b, "new")
    assert session_of(b, "new").sid > sid


def test_retained_message_that_expired_during_the_downtime_leaves_the_disk():
    b = broker()
    for topic, seconds in (("short", 10), ("long", 100), ("always", None)):
        connect(b, "plc").put(topic, b"1", retain=True, message_expiry_interval=seconds)
    b.now += 10_000
    b.crash()
    b.advance(2000)
    assert set(b.store.retained) == {"long", "always"}


def test_queued_messages_still_expire_after_a_restart_and_their_priority_keeps_the_count():
    b = started(mqueue_priorities=[("t", 9)])
    offline(b, "s", "t")
    connect(b, "plc").put("t", b"1", message_expiry_interval=3)
    for _ in range(2):
        b.crash()
        b.advance(6000)
        assert_items(b.router.session("s", b.now), queue_messages=0, matched=1, drops={"expired": 1})


def test_invalid_group_and_rows_of_a_lost_session_do_not_stop_the_start():
    b = filled()
    del b.store.sessions[session_of(b, "a").sid]
    b.store.sessions[99] = (99, "$share/g", 1, 0, 0)
    b.store.subscriptions[session_of(b, "b").sid, "$share/g"] = (1, 0)
    b.limits.acl = acl_of("t")
    b.crash()
    assert b.router.take_alarms() == ["stored group '$share/g' is not a shared subscription: skipped"]
    assert read(b, "b") == [b"0", b"1", b"2"]
