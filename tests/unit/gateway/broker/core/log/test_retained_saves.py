"""Saving retained values at the interval that ``store.retained_interval`` sets."""

import pytest

from gateway.broker.core.log.retained_saves import COMMIT_BYTES, retain_unsaved, save_due
from gateway.broker.core.model.message import Message
from gateway.broker.core.model.record_format import RecordReader, read_message
from tests.support.core.memory import MemoryBroker, entries
from tests.support.core.timed_client import TimedClient
from tests.support.mqtt import wire_format as mqtt
from tests.unit.gateway.broker.core.known_state import START, START_UTC, assert_fields, bare_core, dated_message


@pytest.fixture
def broker() -> MemoryBroker:
    return MemoryBroker({"store.retained_interval": "10s"})


@pytest.fixture
def plc(broker: MemoryBroker) -> TimedClient:
    return TimedClient(broker, "plc", 5, persistent=False)


def test_only_the_latest_value_is_saved_after_the_interval(broker: MemoryBroker, plc: TimedClient) -> None:
    collector = TimedClient(broker, "collector", 5)
    collector.subscribe("t/#", qos=1)
    broker.advance(2000)
    broker.hold()
    for value in (b"first", b"second"):
        plc.publish("t/a", value, retain=True)
        assert collector.take() == [value]
    assert len(plc.pids(mqtt.PUBACK)) == 2
    broker.release()
    broker.advance(9000)
    assert not broker.store.retained and not broker.store.segments
    broker.advance(2000)
    assert broker.store.retained["t/a"].endswith(b"second")


def test_a_queued_message_is_still_stored_before_its_puback(broker: MemoryBroker, plc: TimedClient) -> None:
    collector = TimedClient(broker, "collector", 5)
    collector.subscribe("t/#", qos=1)
    broker.crash()
    plc = TimedClient(broker, "plc", 5, persistent=False)
    broker.advance(2000)
    broker.hold()
    plc.publish("t/a", b"value", retain=True)
    assert not plc.pids(mqtt.PUBACK)
    broker.release()
    assert len(plc.pids(mqtt.PUBACK)) == 1
    assert [one.message.payload for row in broker.store.segments.values() for one in entries(row[2])] == [b"value"]


def test_retained_delete_is_stored_at_once_and_cancels_the_unsaved_value(
    broker: MemoryBroker, plc: TimedClient
) -> None:
    plc.publish("t/a", b"saved", retain=True)
    broker.advance(11_000)
    assert "t/a" in broker.store.retained
    plc.publish("t/a", b"unsaved", retain=True)
    plc.publish("t/a", b"", retain=True)
    assert not broker.store.retained
    broker.advance(11_000)
    assert not broker.store.retained


def test_many_retained_values_are_saved_over_several_commits_and_at_shutdown(
    broker: MemoryBroker, plc: TimedClient
) -> None:
    for number in range(30):
        plc.publish(f"t/{number}", bytes(COMMIT_BYTES // 10), retain=True)
    before = len(broker.store.numbers)
    broker.advance(11_000)
    assert len(broker.store.retained) == 30 and len(broker.store.numbers) - before >= 3
    plc.publish("t/last", b"value", retain=True)
    broker.router.shutdown(broker.now)
    broker.pump()
    assert "t/last" in broker.store.retained


def test_deleting_a_retained_topic_discards_its_unsaved_value(broker: MemoryBroker, plc: TimedClient) -> None:
    plc.publish("t/kept", b"value", retain=True)
    for number in range(20):
        plc.publish(f"t/{number}", b"value", retain=True)
        plc.publish(f"t/{number}", b"", retain=True)
    assert list(broker.router.core.retained.unsaved) == ["t/kept"]


def test_steady_updates_do_not_postpone_the_save():
    core = bare_core(retained_interval_ms=10_000)
    for ms in (0, 9000):
        retain_unsaved(core, "t", dated_message(START_UTC + ms, expires_at=77), START + ms)
    save_due(core, START + 10_000)
    assert_fields(
        read_message(RecordReader(core.open_commit.retained["t"])), arrived_utc=START_UTC + 9000, expires_at=77
    )
    assert core.retained.unsaved == {}


def test_failing_disk_puts_off_the_save_until_the_stop_which_takes_everything():
    core = bare_core(retained_interval_ms=1000)
    for topic in "abc":
        retain_unsaved(core, topic, Message(topic.encode(), bytes(COMMIT_BYTES), 1, True), START)
    core.health.failed("disk I/O error", START)
    save_due(core, START + 1000)
    assert core.open_commit.retained == {}
    core.retained.remove("b")
    core.stopping = True
    save_due(core, START + 1000)
    assert sorted(core.open_commit.retained) == ["a", "c"]
