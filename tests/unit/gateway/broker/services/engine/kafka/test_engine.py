"""One application's topic neither blocks nor loses the records of another. Kafka is a mock."""

import asyncio
from unittest.mock import ANY, AsyncMock, Mock, create_autospec

import pytest

from gateway.broker.services.engine.base.protocol import (
    EngineDown,
    EngineError,
    EngineRecord,
    EngineRefused,
    Rejected,
    Unconfirmed,
)
from gateway.broker.services.engine.kafka import consumer, topics
from gateway.broker.services.engine.kafka.engine import CHUNK_BYTES, RETRY_S, KafkaEngine
from gateway.broker.services.engine.kafka.options import KafkaOptions
from gateway.broker.services.engine.kafka.producer import PendingBatch, Writer


def record(topic="both"):
    return EngineRecord(topic, b"", 1, False, b"", 0)


class Rig:
    """The applications a and b, whose names end those of their topics."""

    def __init__(self, monkeypatch):
        self.errors, self.written, self.in_sync, self.kafka = {}, [], [1, 2], AsyncMock(describe=self.describe)
        self.kafka.make.return_value = set(), {}
        self.kafka.delete.return_value = self.kafka.delete_records.return_value = ""
        for name in ("make", "describe", "delete", "delete_records", "synchronize"):
            monkeypatch.setattr(topics, name, getattr(self.kafka, name))
        monkeypatch.setattr(Writer, "put", self.put)
        self.engine = KafkaEngine(KafkaOptions(servers=[]))
        self.places = self.engine._places

    async def describe(self, options, names):
        return dict.fromkeys(names, (topics.Replicas([1, 2, 3], self.in_sync, True), {"min.insync.replicas": "2"}))

    async def put(self, lane, records, ahead):
        if error := self.errors.get(lane.topic[-1]):
            raise error
        self.written += [f"{lane.topic[-1]}{number}" for number, _ in records]
        lane.last = records[-1][0]
        return True

    async def append(self, number):
        """Return the type of the error, or what was reported as stored."""
        on_stored = Mock()
        try:
            await self.engine.append(number, [record()], on_stored)
        except EngineError as error:
            return type(error)
        return on_stored.call_args.args


@pytest.fixture
async def rig(monkeypatch):
    rig = Rig(monkeypatch)
    for name in "ab":
        await rig.engine.declare(name, [name, "both"], False)
    return rig


async def test_topic_is_bypassed_after_three_refusals_until_a_retry_succeeds(rig):
    for number in (1, 4):
        rig.errors = {"a": EngineRefused("denied")}
        assert [await rig.append(number) for _ in range(3)] == [Rejected, Rejected, (1, {number: "denied"})]
        assert [rig.engine.can_witness(record(topic)) for topic in ("a", "b", "unread")] == [False, True, False]
        rig.errors = {}
        assert await rig.append(number + 1) == (1, {number + 1: "denied"})
        rig.places["a"].retry_s -= RETRY_S + 1
        assert await rig.append(number + 2) == (1,)


async def test_nothing_is_bypassed_while_all_topics_are_refused(rig):
    rig.errors = dict.fromkeys("ab", EngineRefused("denied"))
    assert {await rig.append(1) for _ in range(5)} == {Rejected}


async def test_silence_is_blamed_on_a_record_only_while_its_topic_has_enough_replicas(rig):
    rig.errors = {"a": Unconfirmed("no answer")}
    for rig.in_sync, error, witnesses in [([1], EngineDown, []), ([1, 2], Unconfirmed, ["a"])]:
        await rig.engine.stats()
        assert await rig.append(1) is error
        assert [topic for topic in "ab" if rig.engine.can_witness(record(topic))] == witnesses


async def test_ended_application_gets_no_records_and_its_losses_stay_counted(rig):
    await rig.append(1)
    rig.places["a"].lost, rig.places["b"].lost, rig.places["b"].committed, rig.places["b"].lane.end = 4, 5, 10, 17
    await rig.engine.forget("a", False)
    await rig.append(2)
    assert rig.written == ["a1", "b1", "b2"]
    assert await rig.engine.stats() == {
        "servers": 0,
        "topics": 1,
        "messages": 7,
        "replicas": 3,
        "replicas_behind": ["server 3"],
        "min_insync_replicas": 2,
        "fallen_off": 9,
        "warnings": [],
        "refused": {},
    }


async def test_new_session_cannot_begin_before_the_records_of_the_ended_one_are_skipped(rig):
    rig.kafka.delete.return_value, rig.kafka.synchronize.side_effect = "disabled", EngineDown("away")
    await rig.engine.forget("a", False)
    with pytest.raises(EngineDown):
        await rig.engine.declare("a", ["a"], False)
    assert "cannot be deleted: disabled" in (await rig.engine.stats())["warnings"][0]


async def test_committed_records_are_deleted_once_although_another_topic_fails(rig):
    place = rig.places["b"]
    place.committed, place.lane.end, place.committed_s = 10, 17, asyncio.get_running_loop().time()
    rig.kafka.synchronize.side_effect = [EngineDown("away"), None] * 2
    for _ in range(2):
        with pytest.raises(EngineDown):
            await rig.engine.trim()
    rig.kafka.delete_records.assert_called_once_with(ANY, "tbmq.msg.app.b", 10)


async def test_topic_that_was_deleted_during_an_outage_is_created_again_and_its_backlog_counted(rig, monkeypatch):
    monkeypatch.setattr(Writer, "connect", AsyncMock())
    for place in rig.places.values():
        place.committed, place.lane.end = 10, 17
    rig.kafka.make.return_value = {"tbmq.msg.app.a"}, {}
    rig.kafka.synchronize.side_effect = EngineDown("the offset can be saved later")
    await rig.engine.connect()
    assert ((await rig.engine.stats())["fallen_off"], rig.kafka.synchronize.call_count) == (7, 1)


async def test_topic_that_cannot_be_created_is_reported_and_not_written(rig):
    rig.kafka.make.return_value = set(), {"tbmq.msg.app.c": "denied"}
    with pytest.raises(EngineRefused, match="denied"):
        await rig.engine.declare("c", ["both"], False)
    assert (await rig.append(1), rig.written) == (Rejected, ["a1", "b1"])
    assert (await rig.engine.stats())["refused"] == {"c": "denied"}


async def test_rejected_record_is_not_blamed_on_its_topic(rig):
    rig.errors = {"a": Rejected("too large")}
    assert {await rig.append(1) for _ in range(5)} == {Rejected}


async def test_record_that_waited_behind_another_batch_gets_its_own_attempt(rig, monkeypatch):
    monkeypatch.setattr(Writer, "restart", AsyncMock(side_effect=lambda abandon: abandon and rig.errors.clear()))
    for records, result in [(1, Unconfirmed), (2, (1,))]:
        rig.errors, rig.places["a"].lane.pending = (
            {"a": Unconfirmed("")},
            PendingBatch(asyncio.Future(), 1, records, False),
        )
        assert await rig.append(1) == result


async def test_each_chunk_is_confirmed_even_if_nobody_reads_it(rig):
    stored = []
    await rig.engine.append(1, [record("a")._replace(payload=bytes(CHUNK_BYTES)), record("unread")], stored.append)
    assert (stored, rig.written) == ([1, 2], ["a1"])


@pytest.mark.parametrize("fresh", [False, True])
async def test_only_a_clean_start_moves_the_offset_of_a_reader_and_its_new_filters_apply(rig, monkeypatch, fresh):
    monkeypatch.setattr(
        consumer, "consumer_of", create_autospec(consumer.consumer_of, side_effect=EngineDown("the reader retries"))
    )
    await rig.engine.forget("b", False)
    cursor = await rig.engine.open("a", ["both"], False, fresh)
    await rig.append(1)
    await cursor.narrow(["other"])
    await rig.append(2)
    await rig.engine.trim()
    assert (rig.written, rig.kafka.synchronize.call_count) == (["a1"], fresh)
