"""Each record is written once, and a broken producer is replaced. Kafka is a mock."""

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
from aiokafka.errors import (
    CorruptRecordException,
    GroupAuthorizationFailedError,
    InvalidTopicError,
    RecordListTooLargeError,
    SaslAuthenticationFailed,
    UnknownError,
)

from gateway.broker.services.engine.base.credentials import Login
from gateway.broker.services.engine.base.protocol import EngineDown, EngineRecord, EngineRefused, Rejected, Unconfirmed
from gateway.broker.services.engine.kafka import producer
from gateway.broker.services.engine.kafka.options import KafkaOptions
from gateway.broker.services.engine.kafka.producer import Writer, fault


class Batch(list):
    def append(self, value, **_):
        self.extend(value)
        return True

    def record_count(self):
        return len(self)


class Rig:
    def __init__(self):
        self.batches, self.started, self.answers = [], 0, True
        self.client = AsyncMock()
        self.writer = Writer(KafkaOptions(servers=[], timeout_s=0))
        self.lane = self.writer.lane("t")

    def new_producer(self, **_):
        self.started += 1
        sender = SimpleNamespace(sender_task=asyncio.Future())
        return AsyncMock(create_batch=Batch, send_batch=self.send, client=self.client, _sender=sender)

    async def send(self, batch, topic, partition):
        self.sent = asyncio.Future()
        if self.answers:
            self.sent.set_result(SimpleNamespace(offset=100 + sum(map(len, self.batches))))
        self.batches.append(batch)
        return self.sent

    async def put(self, *numbers, ahead=False):
        return await self.writer.put(
            self.lane, [(n, EngineRecord("a", bytes([n]), 1, False, b"", 0)) for n in numbers], ahead
        )

    async def time_out(self, *numbers):
        self.answers = False
        with pytest.raises(Unconfirmed):
            await self.put(*numbers)
        self.answers = True


@pytest.fixture
async def rig(monkeypatch):
    rig = Rig()
    monkeypatch.setattr(producer, "AIOKafkaProducer", rig.new_producer)
    await rig.writer.connect()
    return rig


async def test_batches_fit_the_topic_and_omit_only_the_record_that_went_ahead(rig):
    rig.lane.largest = 300
    assert [await rig.put(3, ahead=True), await rig.put(1, 2, 3, 4, 5), await rig.put(5)] == [True, True, False]
    assert (rig.batches, rig.lane.end, rig.lane.ahead) == ([[3], [1, 2], [4, 5]], 105, set())


async def test_batch_that_is_answered_late_is_not_sent_again(rig):
    await rig.time_out(1, 2)
    assert not rig.lane.awaits_only(2)
    await rig.writer.connect()
    await rig.writer.restart(False)
    rig.sent.set_result(None)
    await rig.put(1, 2, 3)
    assert (rig.batches, rig.started) == ([[1, 2], [3]], 1)


@pytest.mark.parametrize("cause", ["rejected", "abandoned", "deleted"])
async def test_producer_is_replaced_once_after_a_batch_that_cannot_complete(rig, cause):
    await rig.time_out(1)
    if cause == "rejected":
        rig.sent.set_exception(CorruptRecordException())
        with pytest.raises(Rejected):
            await rig.put(1)
    if cause == "deleted":
        rig.writer.drop(rig.lane)
        rig.lane = rig.writer.lane("other")
    for _ in range(2):
        await rig.writer.connect()
        await rig.writer.restart(cause == "abandoned")
    assert (await rig.put(1), rig.started) == (True, 2)


async def test_producer_is_replaced_after_ten_unanswered_checks_in_a_row(rig):
    rig.client.force_metadata_update.side_effect = [False] * 9 + [True] + [False] * 10
    for started in (1, 2):
        for _ in range(9):
            with pytest.raises(EngineDown):
                await rig.writer.connect()
        await rig.writer.connect()
        assert rig.started == started


@pytest.mark.parametrize(
    ("error", "kind"),
    [
        (RecordListTooLargeError, Rejected),
        (UnknownError, Rejected),
        (GroupAuthorizationFailedError, EngineRefused),
        (InvalidTopicError, EngineRefused),
        (OSError, EngineDown),
    ],
)
def test_errors_are_blamed_on_the_record_the_settings_or_the_link(error, kind):
    assert type(fault(error(), "t")) is kind


async def test_record_that_a_full_batch_refuses_begins_the_next(rig, monkeypatch):
    append = Batch.append
    monkeypatch.setattr(Batch, "append", lambda batch, **record: append(batch, **record) if len(batch) < 2 else None)
    await rig.put(1, 2, 3)
    assert rig.batches == [[1, 2], [3]]


async def test_rejected_batch_replaces_the_producer_without_a_reconnect(rig):
    await rig.time_out(1)
    rig.sent.set_exception(CorruptRecordException())
    with pytest.raises(Rejected):
        await rig.put(1)
    await rig.writer.restart(False)
    assert rig.started == 2


@pytest.mark.parametrize(("error", "kind"), [(SaslAuthenticationFailed, EngineRefused), (OSError, EngineDown)])
async def test_wrong_password_is_told_from_an_outage(monkeypatch, error, kind):
    monkeypatch.setattr("aiokafka.conn.AIOKafkaConnection.connect", AsyncMock(side_effect=error))
    options = KafkaOptions(servers=["127.0.0.1:1"], login=lambda: Login(user="u", password="wrong"))
    with pytest.raises(kind):
        await Writer(options).connect()
