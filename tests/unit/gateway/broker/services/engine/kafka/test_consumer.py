"""Tracking of uncommitted records. The system tests cover the cursor against a real Kafka."""

from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock, create_autospec

import pytest
from aiokafka import TopicPartition
from hypothesis import given
from hypothesis import strategies as st

from gateway.broker.services.engine.base.protocol import EngineDown
from gateway.broker.services.engine.kafka import consumer
from gateway.broker.services.engine.kafka.consumer import ApplicationState, KafkaCursor, Uncommitted
from gateway.broker.services.engine.kafka.options import KafkaOptions
from gateway.broker.services.engine.kafka.producer import Lane


def test_offset_advances_only_over_consecutive_acknowledgements() -> None:
    given_ = Uncommitted(1)
    positions = [given_.add(offset) for offset in (10, 11, 15, 16)]
    assert positions == [1, 2, 3, 4]
    given_.settle(2)
    assert given_.end == -1
    given_.settle(1)
    assert given_.end == 12
    given_.settle(4)
    assert (given_.end, len(given_)) == (12, 2)
    given_.settle(3)
    assert (given_.end, len(given_)) == (17, 0)


def test_acknowledgements_for_positions_of_another_cursor_are_ignored() -> None:
    given_ = Uncommitted(100)
    assert given_.add(5) == 100
    for position in (0, 1, 99, 101):
        given_.settle(position)
    assert (given_.end, len(given_)) == (-1, 1)


@given(st.lists(st.integers(1, 5), min_size=1, max_size=30), st.randoms())
def test_offset_is_correct_for_any_acknowledgement_order(steps: list[int], chance: object) -> None:
    given_ = Uncommitted(7)
    offsets: list[int] = []
    at = 0
    for step in steps:
        at += step
        offsets.append(at)
    positions = [given_.add(offset) for offset in offsets]
    order = list(range(len(positions)))
    chance.shuffle(order)  # type: ignore[attr-defined]
    done: set[int] = set()
    for index in order:
        given_.settle(positions[index])
        given_.settle(positions[index])
        done.add(index)
        row = next((i for i in range(len(offsets)) if i not in done), len(offsets))
        assert given_.end == (offsets[row - 1] + 1 if row else -1)
        assert len(given_) == len(offsets) - row


@pytest.mark.parametrize(
    ("saved", "committed", "unsaved", "start", "lost"),
    [
        (15, 12, False, 15, 0),
        (15, 12, True, 12, 0),
        (None, 12, False, 12, 0),
        (None, -1, False, 10, 0),
        (4, -1, False, 10, 6),
        (20, -1, False, 20, 0),
        (21, -1, False, 10, 0),
    ],
)
def test_reading_starts_at_the_best_known_offset_that_still_exists(saved, committed, unsaved, start, lost):
    place = ApplicationState("a", Lane("t"))
    place.committed, place.unsaved = committed, unsaved
    assert (place.start(saved, 10, 20), place.lost) == (start, lost)


def test_each_lost_record_is_counted_once_also_in_a_recreated_topic():
    place = ApplicationState("a", Lane("t"))
    place.committed, place.lane.end = 4, 20
    place.lose(4, 10)
    place.lose(4, 12)
    place.recreated()
    assert place.lost == 16
    assert (place.start(7, 2, 9), place.lost) == (2, 18)


class Reading:
    """A cursor on a mock topic with the offsets 5 to 20, whose group is at 10."""

    def __init__(self):
        self.place, self.kafka = ApplicationState("a", Lane("t")), AsyncMock(seek=Mock(), highwater=lambda _: 20)
        self.partition = TopicPartition("t", 0)
        self.kafka.committed.return_value = 10
        self.kafka.beginning_offsets.return_value = {self.partition: 5}
        self.kafka.end_offsets.return_value = {self.partition: 20}
        self.cursor = KafkaCursor(self.place, KafkaOptions(servers=[], pack=10), Mock())

    async def read(self, *offsets):
        records = [SimpleNamespace(offset=at, key=b"t", value=b"", headers=[("mqtt", b"\1")]) for at in offsets]
        self.kafka.getmany.return_value = {self.partition: records} if records else {}
        return [entry.position for entry in await self.cursor.read(100, 2)]

    def commits(self):
        return [commit.args[0][self.partition] for commit in self.kafka.commit.call_args_list]


@pytest.fixture
async def reading(monkeypatch):
    reading = Reading()
    monkeypatch.setattr(consumer, "consumer_of", create_autospec(consumer.consumer_of, return_value=reading.kafka))
    await reading.cursor.open()
    return reading


async def test_reconnect_continues_after_the_last_record_with_the_remaining_room(reading):
    assert await reading.read(10, 11, 12) == [1, 2, 3]
    reading.cursor.ack(1)
    assert (await reading.cursor.lag(), reading.cursor.at_end()) == (9, False)
    await reading.cursor.resume()
    reading.kafka.seek.assert_called_with(reading.partition, 13)
    await reading.read(19)
    reading.kafka.getmany.assert_called_with(reading.partition, timeout_ms=2000, max_records=7)
    assert (reading.place.lost, reading.place.position, reading.cursor.at_end()) == (6, 5, True)


async def test_acknowledgement_during_a_commit_is_in_the_next_and_an_idle_offset_is_refreshed(reading):
    await reading.read(10, 11)
    reading.place.unsaved = True
    reading.cursor.ack(1)
    reading.kafka.commit.side_effect = lambda _: reading.cursor.ack(2)
    for _ in range(3):
        await reading.cursor.save(3600)
    assert (reading.commits(), reading.place.committed, reading.place.unsaved) == ([11, 12], 12, False)
    reading.place.committed_s -= 3601
    await reading.cursor.save(3600)
    assert reading.commits() == [11, 12, 12]


async def test_deleted_end_of_a_topic_is_counted_and_committed(reading):
    reading.kafka.position.return_value = 20
    await reading.read()
    await reading.cursor.committed()
    assert (reading.place.lost, reading.commits()) == (10, [20])


async def test_old_offset_is_not_committed_to_a_recreated_topic(reading):
    await reading.read(10)
    reading.cursor.ack(1)
    for offset in (5, 11):
        with pytest.raises(EngineDown, match="recreated"):
            await reading.read(offset)
    await reading.cursor.committed()
    await reading.cursor.resume()
    await reading.cursor.committed()
    assert reading.commits() == [5]


async def test_closing_a_cursor_leaves_its_successor(reading):
    successor = KafkaCursor(reading.place, KafkaOptions(servers=[]), Mock())
    await reading.cursor.close()
    assert reading.place.cursor is successor
    await successor.close()
    assert reading.place.cursor is None


async def test_full_pack_is_continued_only_by_what_was_acknowledged_and_committed(reading):
    await reading.read(*range(10, 20))
    assert (await reading.cursor.read(100, 0), reading.kafka.getmany.call_count) == ([], 1)
    reading.cursor.ack(1)
    await reading.read(20)
    assert (reading.commits(), reading.kafka.getmany.call_args.kwargs["max_records"]) == ([11], 1)


async def test_foreign_record_is_skipped_and_a_failed_commit_is_repeated(reading):
    foreign = SimpleNamespace(topic="t", offset=10, key=None, value=b"", headers=[])
    reading.kafka.getmany.return_value = {reading.partition: [foreign]}
    assert await reading.cursor.read(100, 0) == []
    reading.kafka.commit.side_effect = [TimeoutError(), None]
    with pytest.raises(EngineDown):
        await reading.cursor.committed()
    assert reading.place.committed == 10
    await reading.cursor.committed()
    assert reading.commits() == [11, 11]


async def test_commit_during_which_the_topic_is_recreated_skips_nothing_in_the_new_one(reading):
    await reading.read(10)
    reading.cursor.ack(1)
    reading.kafka.commit.side_effect = lambda _: reading.place.recreated()
    await reading.cursor.committed()
    assert (reading.place.committed, reading.place.unsaved) == (0, True)
