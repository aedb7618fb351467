"""The policy for a full store: backpressure, eviction and compaction."""

import pytest

from gateway.broker.core.pressure import full_store
from tests.support.core.core_rig import backlog_of, broker, connect, core_of
from tests.support.core.pressure_rig import MIB, break_reads, collect, drops, numbers, offline, payload, send, status


def small(**limits):
    return broker(store_bytes_max=MIB, push_back_ms=3000, **limits)


def test_backpressure_is_applied_once_and_not_again_after_a_restart():
    b = small()
    offline(b, "laptop", "#")
    waits = send(b, "t", range(300), wait_ms=10_000)
    b.advance(2000)
    b.crash()
    waits += send(b, "t", range(300, 400), wait_ms=10_000)
    assert len(waits) == 400
    assert [3000 <= wait <= 5000 for wait in waits if wait] == [True]
    assert 0.9 * MIB < b.store.used_bytes() < 1.07 * MIB
    assert collect(b, "laptop") == list(range(drops(b, "laptop")["evicted"], 400))


def test_block_policy_never_evicts():
    b = small(when_full="block")
    offline(b, "collector", "#")
    taken = len(send(b, "t", range(300), wait_ms=100_000))
    assert 100 < taken < 110
    assert status(b)["store"]["evict_in_s"] is None
    assert collect(b, "collector") == list(range(taken))
    assert len(send(b, "t", range(5), wait_ms=2000)) == 5


def test_eviction_takes_non_collector_queues_first_and_spares_small_queues():
    b = small(collectors=["hist*"])
    for name in ("alarms", "historian", "laptop"):
        offline(b, name, name)
    send(b, "alarms", range(5))
    send(b, "historian", range(55))
    assert len(send(b, "laptop", range(200), wait_ms=10_000)) == 200
    assert drops(b, "historian") == {}
    assert status(b)["store"]["evict_from"] == ["laptop", "historian"]
    assert len(send(b, "historian", range(55, 200), wait_ms=10_000)) == 145
    assert drops(b, "historian")["evicted"] > 100
    assert len(collect(b, "laptop")) >= 30, "it keeps about a third"
    assert collect(b, "alarms") == list(range(5))


def test_log_and_status_name_the_session_to_evict_and_the_time_left():
    b = small()
    offline(b, "laptop", "#")
    for number in range(60):
        send(b, "t", [number])
        b.advance(1000)
    store = status(b)["store"]
    assert store["evict_from"] == ["laptop"]
    assert 40 <= store["full_in_s"] <= 48 and store["evict_in_s"] == store["full_in_s"] + 3
    assert 35 <= store["lasts_s"] <= 55
    assert any("oldest messages of laptop will be evicted" in line for line in b.router.take_alarms())


@pytest.mark.parametrize("policy", ["drop_oldest", "block"])
def test_session_with_few_messages_does_not_keep_log_space_from_being_freed(policy):
    b = small(when_full=policy)
    offline(b, "alarms", "alarm")
    offline(b, "historian", "plant")
    for turn in range(30):
        publisher = connect(b, "p", clean=True, expiry=0)
        for number in range(10):
            publisher.buffer_publish("plant", payload(number, 20_000), 1)
        publisher.buffer_publish("alarm", payload(turn, 1), 1)
        publisher.flush()
        assert collect(b, "historian") == list(range(10))
        b.advance(1100)
        if turn % 7 == 0:
            b.crash()
    assert collect(b, "alarms") == list(range(30))
    assert status(b)["drops"] == {}


@pytest.mark.parametrize("connected", [True, False])
def test_unacknowledged_deliveries_do_not_block_eviction_from_a_full_store(connected):
    b = small()
    stalled = connect(b, "stalled")
    stalled.subscribe("t", qos=1)
    send(b, "t", range(10), 100_000)
    if not connected:
        stalled.drop()
    assert len(send(b, "t", range(10, 60), 100_000, 10_000)) == 50
    b.advance(1000)
    assert len(send(b, "t", range(60, 70), 100_000, 10_000)) == 10
    assert len(backlog_of(b, "stalled").settled_ahead) < 5
    assert len(collect(b, "stalled")) + drops(b, "stalled")["evicted"] >= 70


def test_eviction_continues_while_reads_fail():
    b = small()
    offline(b, "laptop", "#")
    bad = break_reads(b)
    bad.update(range(1000))
    assert len(send(b, "t", range(200), wait_ms=10_000)) == 200
    bad.clear()
    assert collect(b, "laptop") == list(range(drops(b, "laptop")["evicted"], 200))


def test_full_store_accepts_deletes_and_due_delayed_messages():
    b = small(when_full="block")
    offline(b, "collector", "#")
    display = connect(b, "display", clean=True, expiry=0)
    display.subscribe("job", qos=1)
    client = connect(b, "p")
    client.put("recipe", b"1", 1, retain=True)
    client.put("$delayed/20/job", b"7", 1)
    send(b, "t", range(200))
    assert client.put("recipe", b"", 1, retain=True).reason == 0
    b.advance(21_000)
    assert status(b)["store"]["full"] and numbers(display) == [7]


def test_tiny_queues_do_not_shrink_the_quota_share_of_other_queues():
    b = small(collectors=["historian"])
    offline(b, "historian", "t")
    offline(b, "alarms", "alarm")
    for number in range(100):
        offline(b, f"device{number}", "command")
    send(b, "command", [0], 10)
    send(b, "alarm", range(50), 1000)
    assert len(send(b, "t", range(120), wait_ms=10_000)) == 120
    assert collect(b, "alarms") == list(range(50))


def test_compaction_keeps_the_log_size_accurate():
    b = small(message_expiry_s=900_000)
    offline(b, "alarms", "alarm")
    offline(b, "historian", "plant")
    send(b, "alarm", range(60))
    for _ in range(5):
        publisher = connect(b, "p", clean=True, expiry=0)
        for number in range(200):
            publisher.buffer_publish("plant" if number else "alarm", payload(number, 50), 1)
        publisher.flush()
        b.router.discard("historian", b.now)
        b.advance(1100)
    assert b.store.used_bytes() < 610_000
    assert abs(core_of(b).quota.log_bytes - b.store.used_bytes()) < 500


def test_a_compaction_whose_commit_failed_is_repeated():
    b = small(row_bytes_max=MIB)  # both messages share a row
    offline(b, "alarms", "alarm")
    offline(b, "historian", "plant")
    publisher = connect(b, "p", clean=True, expiry=0)
    publisher.buffer_publish("plant", payload(0, 700_000), 1)
    publisher.buffer_publish("alarm", payload(1, 1), 1)
    publisher.flush()
    b.hold()
    b.router.remove_session("historian", b.now)
    b.advance(1000)
    assert b.submitted.compacted
    b.fail()
    b.release()
    b.advance(5000)
    assert b.store.used_bytes() < 1000
    assert collect(b, "alarms") == [1]


def stay_at(b, percent, seconds=1):
    """Run the checks of a store with a quota of a million bytes, and return their alarms."""
    quota = core_of(b).quota
    for _ in range(seconds):
        b.now += 1000
        quota.used_bytes = quota.log_bytes = percent * 10_000
        full_store.check(core_of(b), b.now)
    return b.router.take_alarms()


def test_store_that_has_had_room_for_a_minute_gets_a_new_period_of_backpressure():
    b = broker(store_bytes_max=10**6, push_back_ms=3000)
    quota = core_of(b).quota
    for _ in range(2):
        assert len(stay_at(b, 100, 3)) == 1
        assert (quota.evicting, full_store.status(core_of(b))["evict_in_s"]) == (False, 1)
        stay_at(b, 100)
        stay_at(b, 90, 70)
        stay_at(b, 89, 59)
        assert quota.evicting and not full_store.status(core_of(b))["evicting"]
        assert stay_at(b, 89) == ["the store has room again: eviction has stopped"]
    assert len(quota.samples) == len(quota.entered) == 60


def test_switch_to_blocking_ends_the_eviction():
    b = broker(store_bytes_max=10**6, push_back_ms=0)
    stay_at(b, 100)
    b.limits.when_full = "block"
    b.router.reload(b.limits, b.now)
    shown = full_store.status(core_of(b))
    assert (shown["full"], shown["evicting"], shown["evict_in_s"]) == (True, False, None)


def test_each_level_warns_once_until_the_store_has_drained():
    b = broker(store_bytes_max=10**6)
    offline(b, "laptop", "t")
    send(b, "t", range(3), 100_000)
    for _ in range(2):
        assert [level for level in (10, 49, 50, 40, 60, 75, 89, 90, 95) if stay_at(b, level)] == [50, 75, 90]


def test_forecasts_follow_a_sudden_growth_and_the_compression():
    b = broker(store_bytes_max=10**6)
    quota = core_of(b).quota
    stay_at(b, 10, 20)
    quota.entered_bytes, quota.recent_bytes, quota.recent_disk_bytes = 80_000, 400, 100
    stay_at(b, 20)
    shown = full_store.status(core_of(b))
    assert [shown[key] for key in ("full_in_s", "evict_in_s", "lasts_s", "stored_share")] == [40, 70, 800, 0.25]


def run_on_disk(b, seconds, free_bytes=1000 * MIB):
    """Report the free space each second, as the store's driver does, and return the disk limit."""
    for _ in range(seconds):
        b.router.on_store_usage(b.store.used_bytes(), b.now)
        limit = b.router.on_free_space(free_bytes, 1000 * MIB, b.now)
        b.advance(1000)
    return limit


def edit_limit(b, max_bytes, restarts):
    b.limits.store_bytes_max = max_bytes
    if restarts:
        b.crash()
    else:
        b.router.reload(b.limits, b.now)


def started_with(max_bytes, **limits):
    b = broker(store_min_free_bytes=0, push_back_ms=3000, **limits)
    edit_limit(b, max_bytes, restarts=True)
    return b


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("before", [0, 8 * MIB], ids=["auto", "size"])
def test_a_lower_limit_waits_until_the_queues_fit(before, restarts):
    b = started_with(before)
    earlier = run_on_disk(b, 1)
    offline(b, "laptop", "#")
    send(b, "t", range(200))
    edit_limit(b, MIB, restarts)
    assert run_on_disk(b, 10) >= earlier
    assert sum("store.max_bytes applies once" in line for line in b.router.take_alarms()) == 1
    edit_limit(b, MIB, restarts=True)
    run_on_disk(b, 10)
    assert send(b, "t", range(200, 250)) == [0] * 50
    assert collect(b, "laptop") == list(range(250))
    assert run_on_disk(b, 10) == MIB


def test_a_return_to_a_lower_automatic_limit_waits_too():
    b = started_with(20 * MIB)
    run_on_disk(b, 1, free_bytes=40 * MIB)
    offline(b, "laptop", "#")
    send(b, "t", range(120), size=100_000)
    edit_limit(b, 0, restarts=True)
    assert run_on_disk(b, 10, free_bytes=28 * MIB) == 20 * MIB
    assert collect(b, "laptop") == list(range(120))


@pytest.mark.parametrize("after", [0, MIB, 8 * MIB], ids=["auto", "same", "higher"])
def test_a_full_store_gets_a_higher_limit_at_once_and_none_by_a_restart(after):
    b = started_with(MIB)
    run_on_disk(b, 1)
    offline(b, "laptop", "#")
    send(b, "t", range(200), wait_ms=10_000)
    b.advance(2000)
    evicted = drops(b, "laptop")["evicted"]
    edit_limit(b, after, restarts=True)
    limit = run_on_disk(b, 1)
    assert limit == after or (after == 0 and limit > 100 * MIB)
    assert drops(b, "laptop")["evicted"] == evicted


def test_messages_that_are_only_kept_for_a_resend_do_not_delay_a_lower_limit():
    b = started_with(8 * MIB, log_keep_bytes=4 * MIB)
    run_on_disk(b, 1)
    offline(b, "laptop", "#")
    send(b, "t", range(200))
    collect(b, "laptop")
    run_on_disk(b, 5)
    assert b.store.used_bytes() > MIB
    edit_limit(b, MIB, restarts=False)
    assert run_on_disk(b, 1) == MIB
