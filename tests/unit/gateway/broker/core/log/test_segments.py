"""Small adjacent segments are merged in RAM, and a segment is read and unpacked once for all queues."""

import pytest

from gateway.broker.core.log import segments
from gateway.broker.core.log.segments import MERGE_ROWS, can_merge
from gateway.broker.core.model.message import Segment
from gateway.broker.core.router import READS_MAX
from gateway.broker.core.store_events import AFTER_READ_MAX
from tests.property.audit import audit, audit_idle
from tests.support.core.core_rig import backlog_of, broker, connect, core_of, fill
from tests.support.core.memory import MemoryBroker
from tests.support.core.timed_client import TimedClient
from tests.support.mqtt import wire_format as mqtt
from tests.unit.gateway.broker.core.known_state import (
    START,
    START_UTC,
    assert_fields,
    bare_core,
    stored_segment,
    with_fields,
)


def away(b: MemoryBroker, *names: str) -> None:
    for name in names:
        client = connect(b, name)
        client.subscribe("t", qos=1)
        client.drop()


def taken(b: MemoryBroker, name: str) -> list[int]:
    client = TimedClient(b, name)
    got: list[int] = []
    while more := client.take():
        got += [int(payload) for payload in more]
    client.drop()
    return got


def test_small_commits_merge_into_one_segment_and_are_deleted_together() -> None:
    b = broker(sys_interval_ms=0)
    away(b, "s")
    fill(b, "t", 200)
    core = core_of(b)
    assert len(b.store.segments) == 200
    assert len(core.log.segments) == 1
    assert len(backlog_of(b, "s").pending_by_segment) == 1
    audit(core, b.store)
    assert taken(b, "s") == list(range(200))
    b.advance(2000)
    audit_idle(core, b.store)


def test_small_commits_are_merged_after_a_restart_too() -> None:
    b = broker(sys_interval_ms=0)
    away(b, "s")
    fill(b, "t", 100)
    client = TimedClient(b, "s")
    got = [int(payload) for payload in client.take()[:20]]
    b.advance(2000)
    b.crash()
    core = core_of(b)
    assert len(core.log.segments) == 1
    audit(core, b.store)
    got = taken(b, "s")
    assert got[-1] == 99
    assert got == list(range(got[0], 100))
    b.advance(2000)
    audit_idle(core, b.store)


def test_segment_that_grows_while_it_is_read_loses_no_message() -> None:
    b = broker(window_messages=4, sys_interval_ms=0)
    away(b, "s")
    fill(b, "t", 10)
    client = TimedClient(b, "s", props=[(mqtt.RECEIVE_MAXIMUM, 2)])
    got: list[int] = []
    for turn in range(30):
        got += [int(payload) for payload in client.take()]
        fill(b, "t", 1, start=10 + turn)
        audit(core_of(b), b.store)
    while more := client.take():
        got += [int(payload) for payload in more]
    assert got == list(range(40))


def test_messages_of_different_queues_share_a_segment() -> None:
    b = broker(sys_interval_ms=0)
    for name in ("x", "y"):
        client = connect(b, name)
        client.subscribe(name, qos=1)
        client.drop()
    for number in range(10):
        fill(b, "xy"[number % 2], 1, start=number)
    core = core_of(b)
    assert len(core.log.segments) == 1
    assert taken(b, "x") == [0, 2, 4, 6, 8]
    audit(core, b.store)
    assert len(core.log.segments) == 1
    assert taken(b, "y") == [1, 3, 5, 7, 9]
    b.advance(2000)
    audit_idle(core, b.store)


@pytest.mark.parametrize(
    ("change", "joins"),
    [
        ({}, True),
        ({"id": 8}, False),
        ({"bytes": segments.MERGE_BYTES}, False),
        ({"last_commit_at": 1000 + segments.MERGE_MS + 1}, False),
        ({"expires_at": 5000}, False),
        ({"damaged": True}, False),
    ],
)
def test_segments_are_merged_only_if_all_merge_conditions_hold(change: dict[str, int], joins: bool) -> None:
    before, segment = Segment(5), Segment(7)
    before.last_row_id = 6
    before.first_commit_at = before.last_commit_at = segment.last_commit_at = 1000
    before.bytes = segment.bytes = 100
    for name, value in change.items():
        setattr(segment, name, value)
    assert segments.can_merge(core_of(broker()), before, segment) == joins


def test_segment_size_stays_far_below_the_disk_quota() -> None:
    b = broker(store_bytes_max=20_000, sys_interval_ms=0)
    away(b, "s")
    fill(b, "t", 50)
    assert len(core_of(b).log.segments) > 5
    assert taken(b, "s") == list(range(50))


def test_damage_to_one_stored_batch_loses_only_that_batch() -> None:
    b = broker(sys_interval_ms=0, window_messages=4)
    away(b, "s", "other")
    fill(b, "t", 30)
    third = list(b.store.segments)[2]
    last, targets, _ = b.store.segments[third]
    b.store.segments[third] = last, targets, b""
    want = [number for number in range(30) if number != 2]
    assert taken(b, "s") == want
    fill(b, "t", 5, start=30)
    assert taken(b, "other") == [*want, 30, 31, 32, 33, 34]
    assert core_of(b).counters.drops(0) == {"damaged": 2}
    audit(core_of(b), b.store)


def test_stored_batch_is_read_and_unpacked_once_for_many_readers() -> None:
    b = broker(sys_interval_ms=0, window_messages=50)
    names = [f"s{number}" for number in range(5)]
    away(b, *names)
    fill(b, "t", 300)
    read: list[int] = []
    real = b.store.read_now

    def counting(ids: list[int]) -> list[tuple[int, bytes]]:
        read.extend(ids)
        return real(ids)

    b.store.read_now = counting  # type: ignore[method-assign, assignment]
    clients = [TimedClient(b, name) for name in names]
    got: dict[str, list[int]] = {name: [] for name in names}
    while any(core_of(b).log.segments.values()) and any(backlog_of(b, name).count for name in names):
        for name, client in zip(names, clients, strict=True):
            got[name] += [int(payload) for payload in client.take()]
    assert all(numbers == list(range(300)) for numbers in got.values())
    assert len(read) == len(set(read)) == 300
    assert core_of(b).row_cache.bytes <= segments.ROW_CACHE_BYTES


def test_single_reader_leaves_nothing_in_the_unpacked_cache() -> None:
    b = broker(sys_interval_ms=0)
    away(b, "s")
    fill(b, "t", 100)
    assert taken(b, "s") == list(range(100))
    assert not core_of(b).row_cache.rows


def test_unpacked_cache_is_bounded() -> None:
    b = broker(sys_interval_ms=0)
    away(b, "one", "two")
    giver = connect(b, "giver", clean=True, expiry=0)
    for number in range(40):
        giver.put("t", str(number).encode().ljust(60_000), 1)
    assert taken(b, "one") == list(range(40))
    core = core_of(b)
    assert 0 < core.row_cache.bytes <= segments.ROW_CACHE_BYTES
    assert sum(part.size for part in core.row_cache.rows.values()) == core.row_cache.bytes
    assert taken(b, "two") == list(range(40))


def leave_own_orders(b: MemoryBroker, devices: int, rounds: int, size: int) -> list[str]:
    names = [f"agv{number}" for number in range(devices)]
    for name in names:
        client = connect(b, name)
        client.subscribe(name, qos=1)
        client.drop()
    giver = connect(b, "giver", clean=True, expiry=0)
    for order in range(rounds):
        payload = str(order).encode().ljust(size)
        giver.send(b"".join(mqtt.publish(name, payload, 1, pid=at + 1, version=5) for at, name in enumerate(names)))
    return names


def test_devices_with_their_own_backlogs_read_each_row_once_and_leave_no_cache() -> None:
    b = broker(sys_interval_ms=0)
    names = leave_own_orders(b, devices=20, rounds=30, size=4000)  # twice what the cache has of decoded rows
    read: list[int] = []
    real = b.store.read_now
    b.store.read_now = lambda ids: read.extend(ids) or real(ids)
    assert [taken(b, name) for name in names] == [list(range(30))] * 20
    assert len(read) == len(set(read))
    assert (core_of(b).row_cache.rows, core_of(b).row_cache.bytes) == ({}, 0)


def test_queues_that_share_a_read_continue_a_few_at_a_time() -> None:
    b = broker(sys_interval_ms=0)
    names = leave_own_orders(b, devices=100, rounds=2, size=10)
    core = core_of(b)
    core.reads_by_token.update(dict.fromkeys(range(-READS_MAX, 0)))  # the disk is busy while they return
    clients = [TimedClient(b, name) for name in names]
    for token in range(-READS_MAX, 0):
        del core.reads_by_token[token]
    b.pump()
    assert len(core.periodic.after_read) == 100 - AFTER_READ_MAX
    b.advance(10)
    assert not core.periodic.after_read
    assert [[int(payload) for payload in client.take()] for client in clients] == [[0, 1]] * 100


def test_cache_of_divided_rows_is_bounded() -> None:
    b = broker(sys_interval_ms=0)
    names = leave_own_orders(b, devices=2, rounds=180, size=50_000)
    assert taken(b, names[0]) == list(range(180))
    assert 15 << 20 < sum(row.size for row in core_of(b).row_cache.rows.values()) <= 16 << 20
    assert taken(b, names[1]) == list(range(180))


def test_reader_skips_cached_batches_of_other_queues() -> None:
    b = broker(sys_interval_ms=0)
    for name in ("x1", "x2", "y"):
        client = connect(b, name)
        client.subscribe(name[0], qos=1)
        client.drop()
    fill(b, "x", 10)
    fill(b, "y", 5, start=10)
    assert taken(b, "x1") == list(range(10))
    assert core_of(b).row_cache.rows
    assert taken(b, "y") == [10, 11, 12, 13, 14]
    assert taken(b, "x2") == list(range(10))


def test_merged_segment_covers_both_parts():
    core = bare_core()
    first = stored_segment(core, 1, expires_at=90, references=1)
    segments.absorb(
        first, stored_segment(core, 2, first_offset=8, last_offset=9, last_row_id=3, expires_at=80, references=2)
    )
    assert_fields(
        first,
        last_row_id=3,
        first_offset=8,
        last_offset=19,
        first_commit_at=START + 1000,
        last_commit_at=START + 2500,
        bytes=2000,
        disk_bytes=800,
        expires_at=90,
        messages=20,
        references=3,
    )


@pytest.mark.parametrize(
    "first",
    [
        {"damaged": True},
        {"messages": segments.MERGE_MESSAGES},
        {"first_commit_at": START - segments.MERGE_MS},
        {"expires_at": 60_001},
    ],
)
def test_earlier_segment_can_prevent_a_merge(first):
    core = bare_core()
    before, after = (stored_segment(core, id, expires_at=50_000) for id in (1, 2))
    assert segments.can_merge(core, before, after)
    assert not segments.can_merge(core, with_fields(before, **first), after)


def test_damaged_segment_leaves_a_hole_only_if_the_history_lacks_it():
    core = bare_core()
    with_fields(core.log.history, on=True, unmoved=[(10, 20)])
    core.quota.log_bytes = 900
    for id in (1, 2):
        segments.retire(core, stored_segment(core, id, damaged=True), START)
    assert_fields(*core.log.history.coverage.holes, first=START_UTC + 1000, last=START_UTC + 1500, cause="damage")
    assert (core.quota.log_bytes, core.open_commit.deleted_row_ids) == (100, [1, 2])


@pytest.mark.parametrize(("rows", "merges"), [(MERGE_ROWS, True), (MERGE_ROWS + 1, False)])
def test_rows_of_a_merged_segment_are_limited(rows, merges):
    core = bare_core()
    assert can_merge(core, stored_segment(core, 1), stored_segment(core, 2, last_row_id=rows)) == merges
