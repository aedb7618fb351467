"""A stream reads messages before they are written."""

from gateway.broker.features.live_stream_port import LiveStreamPort
from gateway.broker.features.stream_port import StreamPort
from tests.support.core.core_rig import core_of, fill
from tests.support.core.pressure_rig import offline
from tests.unit.gateway.broker.core.known_state import assert_items, jump, started, taken_totals

STREAM = "$sparkplug/decoded"


def with_deferred_messages():
    """The offsets 1 and 2 are for the stream, and 3 is for another."""
    b = started(shares_commits=True, commit_window_ms=20)
    port = b.router.port(LiveStreamPort)
    for name in ("decoded", "other"):
        b.router.port(StreamPort).open(name, [name], 0, 0, b.now)
        port.defer_writes("$sparkplug/" + name)
    assert port.unwritten(STREAM, 0) is None, "the offsets are not reserved on disk yet"
    jump(b, 2000)
    return (
        b,
        port,
        [b.router.port(StreamPort).publish(topic, b"1", False, b.now) for topic in ("decoded", "decoded", "other")],
    )


def test_unwritten_message_is_acknowledged_once():
    b, port, (first, second, _) = with_deferred_messages()
    assert (port.unwritten(STREAM, 0), port.unwritten(STREAM, 1)) == ([first, second], [second])
    assert [port.acknowledge(STREAM, first, b.now) for _ in range(2)] == [True, False]
    assert_items(b.router.session(STREAM, b.now), acknowledged=1, queue_messages=1)
    assert list(taken_totals(core_of(b).outcomes).values()) == [[1, 0, 0, 0]]


def test_written_messages_must_be_read_from_the_disk():
    b, port, messages = with_deferred_messages()
    port.include_deferred()
    b.router.port(StreamPort).hurry(b.now)
    b.pump()
    assert (port.has_written(STREAM), port.unwritten(STREAM, 1), port.unwritten(STREAM, 3)) == (True, None, [])
    assert not port.acknowledge(STREAM, messages[0], b.now)


def test_failing_store_ends_the_reading_of_unwritten_messages():
    b, port, _ = with_deferred_messages()
    core_of(b).health.failed("I/O error", b.now)
    assert port.unwritten(STREAM, 0) is None


def test_commit_for_another_queue_takes_the_earlier_messages_of_a_stream_along():
    b, port, messages = with_deferred_messages()
    offline(b, "s", "t")
    assert not port.has_written(STREAM)
    fill(b, "t", 1, qos=2)
    assert [message.is_durable() for message in messages] == [True] * 3


def test_stream_that_does_not_exist_has_no_messages():
    b, port, messages = with_deferred_messages()
    assert (port.has_written("gone"), port.unwritten("gone", 0)) == (False, None)
    assert not port.acknowledge("gone", messages[0], b.now)
