"""Faults that the simulation found, each reduced to a few steps."""

import pytest

from tests.support.core.core_rig import broker, connect, pretend_usage
from tests.support.core.pressure_rig import break_reads, collect, drops, numbers, offline, payload, send, status
from tests.support.mqtt import wire_format as mqtt

pytestmark = pytest.mark.both_builds


def test_a_retried_commit_stores_no_cursor_without_its_drop_count():
    b = broker()
    offline(b, "collector", "t")
    send(b, "t", range(3))
    publisher = connect(b, "p", clean=True, expiry=0)
    b.hold()
    b.router.core.dirty_session(b.router.core.sessions["collector"])
    publisher.publish("t", b"3", 1)
    b.router.discard("collector", b.now)
    b.fail()
    b.release_one()
    b.crash()
    assert collect(b, "collector") == [0, 1, 2]


def test_puback_of_a_dropped_message_waits_until_the_drop_count_is_stored():
    b = broker()
    offline(b, "collector", "t")
    publisher = connect(b, "p", clean=True, expiry=0)
    b.hold()
    publisher.publish("t", b"0", 1)
    publisher.publish("t", b"1", 1)
    b.router.discard("collector", b.now)
    b.release_one()
    publisher.expect("PUBACK")
    publisher.expect_nothing()
    b.release()
    publisher.expect("PUBACK")
    b.crash()
    assert drops(b, "collector") == {"discarded": 2}


@pytest.mark.parametrize("commits", [1, 3])
def test_retained_messages_survive_a_crash_after_the_suback(commits):
    b = broker()
    connect(b, "p").put("t", b"7", 1, retain=True)
    client = connect(b, "collector")
    b.hold()
    client.link.send(mqtt.subscribe([("t", 1)], 1, 5))
    for _ in range(commits):
        b.release_one()
    client.expect("SUBACK")
    b.crash()
    assert collect(b, "collector") == [7]


def test_retained_messages_wait_for_room_under_the_memory_limit():
    b = broker(waiting_bytes_max=20_000, max_inflight=1)
    publisher = connect(b, "p")
    for number in range(20):
        publisher.put(f"t/{number}", payload(number, 10_000), 1, retain=True)
    client = connect(b, "panel", clean=True, expiry=0)
    client.subscribe("t/#", qos=1)
    assert numbers(client) == list(range(20))


def test_qos_2_packet_id_is_released_if_its_record_is_corrupt_at_startup():
    b = broker()
    connect(b, "collector").subscribe("t", qos=2)
    connect(b, "p").put("t", b"0", 2)
    b.store.segments[1] = (*b.store.segments[1][:2], b"")
    b.crash()
    connect(b, "collector").expect("PUBREL")


def test_queued_bytes_are_not_negative_after_corruption():
    b = broker()
    offline(b, "collector", "t")
    send(b, "t", [0], 10_000)
    send(b, "t", [1], 10)
    b.store.segments[2] = (*b.store.segments[2][:2], b"")
    connect(b, "collector")
    assert drops(b, "collector") == {"damaged": 1}
    assert status(b)["queue"]["bytes"] == 0


def test_requeued_message_that_was_never_stored_does_not_hide_later_ones():
    b = broker(error_hold_ms=1000, max_inflight=1)
    offline(b, "second", "$share/g/t")
    connect(b, "first").subscribe("$share/g/t", qos=1)
    publisher = connect(b, "p", clean=True, expiry=0)
    b.hold()
    publisher.publish("t", b"0", 1)
    for _ in range(6):
        if b.submitted is not None:
            b.fail()
        b.advance(500)
    publisher.expect("PUBACK", reason=0x97)
    b.release()
    b.advance(2000)
    publisher.put("t", b"1", 1)
    b.router.remove_session("first", b.now)
    assert collect(b, "second") == [1]
    assert status(b)["queue"]["messages"] == 0


def test_a_batch_of_retained_messages_fits_a_small_store():
    b = broker(store_bytes_max=65_536)
    publisher = connect(b, "p")
    for number in range(40):
        publisher.put(f"t/{number}", payload(number, 900), 1, retain=True)
    offline(b, "collector", "t/#")
    assert status(b)["queue"]["bytes"] < 65_536 // 8
    assert status(b)["inflight"] < 20


def with_readable_gap():
    b = broker()
    offline(b, "collector", "t")
    send(b, "t", range(2))
    bad = break_reads(b)
    bad.add(1)
    client = connect(b, "collector")
    b.advance(12_000)
    assert numbers(client) == [1]
    client.drop()
    b.advance(2000)
    bad.clear()
    return b


def test_messages_recovered_from_a_log_gap_are_not_requeued_after_a_restart():
    b = with_readable_gap()
    b.advance(1000)
    b.crash()
    b.advance(3000)
    assert collect(b, "collector") == [0]


def test_full_store_postpones_log_gap_recovery_for_an_offline_session():
    b = with_readable_gap()
    b.limits.store_bytes_max = 1 << 30
    pretend_usage(b, b.limits.store_bytes_max)
    b.hold()
    b.advance(2000)
    assert status(b)["store"]["unreadable_messages"] == 1
