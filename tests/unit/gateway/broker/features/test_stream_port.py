"""A service reads a stream by offset, and releases it in whole segments."""

import pytest

from gateway.broker.features.dead_letter_port import DeadLetterPort
from gateway.broker.features.stream_port import StreamPort
from tests.support.core.core_rig import core_of, fill
from tests.support.core.pressure_rig import break_reads, offline
from tests.unit.gateway.broker.core.known_state import (
    START,
    START_UTC,
    assert_fields,
    assert_items,
    dated_message,
    jump,
    reload_with,
    started,
    taken_totals,
)


def with_stream(name="decoded"):
    """The offsets 1 and 2 are in one segment, and 3 and 4 in another."""
    b = started()
    assert b.router.port(StreamPort).open(name, ["t"], 9000, 600, b.now)
    for _ in range(2):
        fill(b, "t", 2)
        jump(b, 20_000)
    return b, b.router.port(StreamPort)


def finished_read(b, after, row=0, most_bytes=9000):
    read = b.router.port(StreamPort).read("decoded", after, row, most_bytes)
    b.pump()
    b.router.port(StreamPort).finish(read, b.now)
    return read


def test_reads_continue_each_other_without_consuming():
    b, port = with_stream()
    first = finished_read(b, 1, most_bytes=1)
    second = finished_read(b, first.upto, first.row)
    assert [([m.offset for m in read.messages], read.upto, read.more) for read in (first, second)] == [
        ([2], 2, True),
        ([3, 4], 4, False),
    ]
    assert port.read("decoded", second.upto, second.row, 9000) is None
    assert (port.queued("decoded"), port.take_news(), port.take_news()) == (4, True, False)


@pytest.mark.parametrize(
    ("name", "totals"), [("decoded", [1, 0, 1, 0]), ("host", [0, 1, 1, 0]), ("uplink/up", [0, 1, 1, 0])]
)
def test_release_counts_whole_segments_except_refused_messages(name, totals):
    b, port = with_stream(name)
    port.refused(name, "t", START_UTC)
    port.release(name, 3, b.now)
    assert (port.start(name), port.end(), port.lost(name)) == (2, 4, 0)
    assert (port.claim(name, 2), port.claim(name, 3)) == (False, True)
    assert list(core_of(b).outcomes.read_to.values()) == [3]
    assert_items(port.row(name, b.now), acknowledged=1, queue_messages=2, drops={"refused": 1})
    assert list(taken_totals(core_of(b).outcomes).values()) == [totals]


def test_dropped_message_is_neither_read_nor_claimed():
    b, port = with_stream()
    b.router.queue_editor.drop("$sparkplug/decoded", [3], b.now)
    b.pump()
    assert [message.offset for message in finished_read(b, 0).messages] == [1, 2, 4]
    assert (port.claim("decoded", 3), port.lost("decoded")) == (False, 1)


def test_read_error_fails_the_read_and_loses_nothing():
    b, port = with_stream()
    break_reads(b).add(2)
    assert (finished_read(b, 0).failed, port.lost("decoded")) == (True, 0)


def test_damage_is_counted_by_a_read_of_the_whole_segment():
    b, port = with_stream()
    del b.store.segments[2]
    assert (finished_read(b, 1, row=1).failed, port.lost("decoded")) == (True, 0)
    assert (finished_read(b, 1).failed, port.lost("decoded")) == (False, 1)


def test_removed_stream_returns_with_its_settings():
    b, port = with_stream()
    b.router.remove_session("$sparkplug/decoded", b.now)
    fill(b, "t", 1)
    assert_items(port.row("decoded", b.now), queue_messages=1, max_bytes=9000, max_age_s=600)


def test_retired_stream_keeps_its_messages_until_it_is_removed():
    b, port = with_stream()
    offline(b, "other", "t")
    assert not port.retire("decoded", b.now)
    assert not port.takes("decoded", "t")
    assert "4 messages remain queued" in b.router.take_alarms()[-1]
    b.router.remove_session("$sparkplug/decoded", b.now)
    assert (port.names(), port.lost("decoded")) == ([], -1)


def test_renamed_stream_keeps_its_dead_letters():
    b, port = with_stream("uplink/old")
    b.router.port(DeadLetterPort).add("$sparkplug/uplink/old", dated_message(), "invalid", b.now)
    port.rename("uplink/old", "uplink/new", b.now)
    assert (port.queued("uplink/new"), b.router.port(DeadLetterPort).count("$sparkplug/uplink/new")) == (4, 1)


def test_nothing_counts_as_stored_before_its_commit_ends():
    b, port = with_stream()
    port.publish("t", b"1", False, b.now)
    core_of(b).open_commit.put_state_row("cursor", b"5")
    for advance, is_stored in ((b.hold, False), (b.pump, False), (b.release, True)):
        advance()
        assert port.is_stored("cursor") == (port.committed() >= port.last_commit()) == is_stored


def test_retained_message_of_a_service_expires_and_is_stored_until_cleared():
    b = started(message_expiry_s=60)
    port = b.router.port(StreamPort)
    assert_fields(port.publish("uns/t", b"1", True, b.now), expires_at=START + 60_000, cannot_refuse=True)
    jump(b, 1000)
    assert list(b.store.retained) == ["uns/t"]
    port.clear_retained("uns/#")
    port.hurry(b.now)
    b.pump()
    assert (b.store.retained, len(core_of(b).retained)) == ({}, 0)


def test_unknown_stream_is_empty_and_affects_no_other():
    b, port = with_stream()
    port.release("gone", 4, b.now)
    port.refused("gone")
    assert (port.read("gone", 0, 0, 9000), port.row("gone", b.now), port.start("gone")) == (None, None, 4)
    assert (port.takes("gone", "t"), port.claim("gone", 1), port.queued("decoded")) == (False, False, 4)


def test_segment_that_is_being_committed_is_neither_read_nor_released():
    b, port = with_stream()
    b.hold()
    port.publish("t", b"5", False, b.now)
    b.pump()
    assert_fields(finished_read(b, 0), upto=4, more=False)
    port.release("decoded", 5, b.now)
    assert port.queued("decoded") == 1


def test_stream_has_its_messages_in_order_whatever_their_priority():
    b, _ = with_stream()
    reload_with(b, mqueue_priorities=[("t", 9)])
    fill(b, "t", 1)
    assert [message.offset for message in finished_read(b, 3).messages] == [4, 5]
