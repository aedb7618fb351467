"""Test the external log engine against a real Kafka: confirmed records are stored in order, despite kills."""

import asyncio
import logging
import os
import random
import signal
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from typing import Final

import pytest
from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, TopicPartition
from aiokafka.admin import AIOKafkaAdminClient, RecordsToDelete

from gateway.broker.services.engine.base.protocol import Cursor, EngineDown, EngineRecord, EngineRefused
from gateway.broker.services.engine.kafka.engine import CHUNK, KafkaEngine
from gateway.broker.services.engine.kafka.options import KafkaOptions
from tests.support.peers.kafka import Kafka, missing, shared
from tests.support.process.waiting import until

WHY: Final = missing()
pytestmark = pytest.mark.needs(missing=WHY)
# On a busy machine any call can miss this timeout, so these tests retry each one, as the gateway does.
waits_for_a_timeout = pytest.mark.parametrize("timeout_s", [3])

PACK: Final = 20
TIMEOUT_S: Final = 30  # a Kafka that has just started on a busy machine takes seconds to answer
KILLS: Final = int(os.environ.get("FOREBAY_KAFKA_KILLS", "1"))


@pytest.fixture
def kafka() -> Kafka:
    server = shared()
    return server if server.running() else server.start()


@pytest.fixture
def timeout_s() -> float:
    return TIMEOUT_S


@pytest.fixture
async def engine(kafka: Kafka, timeout_s: float, request: pytest.FixtureRequest) -> AsyncIterator[KafkaEngine]:
    """Create an engine with topics unique to the test."""
    made = engine_of(kafka, request.node.name, timeout_s)
    await retried(made.connect)
    yield made
    await made.close()


def engine_of(kafka: Kafka, name: str, timeout_s: float = TIMEOUT_S) -> KafkaEngine:
    prefix = "".join(c if c.isalnum() else "-" for c in name) + "."
    return KafkaEngine(KafkaOptions(servers=[kafka.address], prefix=prefix, pack=PACK, timeout_s=timeout_s))


def records(first: int, count: int, topic: str = "line/7") -> list[EngineRecord]:
    return [EngineRecord(topic, b"%d" % n, 1, False, b"", 0) for n in range(first, first + count)]


async def append(engine: KafkaEngine, number: int, wanted: Sequence[EngineRecord]) -> int:
    """Append records, and return how many were confirmed."""
    said: list[int] = []
    await engine.append(number, wanted, said.append)
    assert said == sorted(said)
    return said[-1]


async def read(cursor: Cursor, count: int, settle: bool = True, most: int = 1000) -> list[int]:
    """Read this many records."""
    got: list[int] = []
    async with asyncio.timeout(120):
        while len(got) < count:
            for position, record in await cursor.read(min(most, count - len(got)), 0.5):
                got.append(int(record.payload))
                if settle:
                    cursor.ack(position)
    return got


async def retried[T](call: Callable[[], Awaitable[T]], recover: Callable[[], Awaitable[None]] | None = None) -> T:
    """Repeat a call until Kafka answers it, with ``recover`` between the attempts."""
    async with asyncio.timeout(240):
        while True:
            try:
                return await call()
            except EngineDown:
                await asyncio.sleep(0.1)
                if recover is not None:
                    await retried(recover)


async def read_with_retries(cursor: Cursor, distinct: int) -> list[int]:
    """Read until this many different records have come, and return them with any repeats."""
    got: list[int] = []
    while remaining := distinct - len(set(got)):
        entries = await retried(lambda: cursor.read(remaining, 0.5), cursor.resume)
        for position, record in entries:
            got.append(int(record.payload))
            cursor.ack(position)
    return got


async def test_appended_records_are_read_once_and_in_order(engine: KafkaEngine) -> None:
    cursor = await engine.open("app", ["line/#"], False, False)
    assert await append(engine, 1, records(0, 3000)) == 3000
    assert await read(cursor, 2500) == list(range(2500))
    await cursor.committed()
    await cursor.close()
    cursor = await engine.open("app", ["line/#"], False, False)
    assert await read(cursor, 500) == list(range(2500, 3000))
    await cursor.committed()
    assert (await engine.stats())["messages"] == 0
    await cursor.close()


async def test_record_is_read_back_unchanged(engine: KafkaEngine) -> None:
    sent = [
        EngineRecord("a/ä", b"", 0, True, b"\x26\0\x01k\0\x01v", 0),
        EngineRecord("a/b", bytes(range(256)), 1, False, b"", 1_800_000_000_123),
        EngineRecord("a", b"x" * 1_000_000, 1, True, b"\x01\x01", 1),
    ]
    cursor = await engine.open("app", ["a/#"], False, False)
    await append(engine, 1, sent)
    got: list[EngineRecord] = []
    while len(got) < len(sent):
        got += [record for _, record in await cursor.read(10, 1)]
    assert got == sent
    await cursor.close()


async def test_at_most_one_batch_is_read_ahead_of_the_committed_offset(engine: KafkaEngine) -> None:
    """An unacknowledged message blocks reading beyond its batch, so a crash repeats at most one batch."""
    cursor = await engine.open("app", ["#"], False, False)
    await append(engine, 1, records(0, 3 * PACK))
    entries = await cursor.read(1000, 5)
    assert len(entries) <= PACK
    while len(entries) < PACK:
        entries += await cursor.read(1000, 1)
    for position, _ in entries[1:]:
        cursor.ack(position)
    assert await cursor.read(1000, 0.1) == []
    await cursor.close()
    again = await engine.open("app", ["#"], False, False)
    assert await read(again, 3 * PACK) == list(range(3 * PACK))
    await again.close()


async def test_filters_apply_at_append_time(engine: KafkaEngine) -> None:
    one = await engine.open("one", ["line/1", "line/+/x"], False, False)
    await engine.declare("two", ["line/#"], False)
    await append(engine, 1, records(0, 5, "line/1"))
    await append(engine, 6, records(5, 5, "line/2"))
    await append(engine, 11, records(10, 5, "elsewhere"))
    await one.narrow(["line/2"])
    await append(engine, 16, records(15, 5, "line/2"))
    two = await engine.open("two", ["line/#"], False, False)
    assert await read(one, 10) == [*range(5), *range(15, 20)]
    assert await read(two, 15) == [*range(10), *range(15, 20)]
    await one.close()
    await two.close()


async def test_fresh_cursor_skips_earlier_records(engine: KafkaEngine) -> None:
    cursor = await engine.open("app", ["#"], False, False)
    await append(engine, 1, records(0, 50))
    await cursor.close()
    cursor = await engine.open("app", ["#"], False, True)
    await append(engine, 51, records(50, 5))
    assert await read(cursor, 5) == list(range(50, 55))
    await cursor.close()
    await engine.forget("app", False)
    cursor = await engine.open("app", ["#"], False, False)
    await append(engine, 56, records(55, 5))
    assert await read(cursor, 5) == list(range(55, 60))
    await cursor.close()


async def test_retried_record_is_stored_once(engine: KafkaEngine) -> None:
    cursor = await engine.open("app", ["#"], False, False)
    await append(engine, 1, records(0, 10))
    await append(engine, 6, records(5, 10))
    assert await read(cursor, 15) == list(range(15))
    assert await cursor.read(10, 0.3) == []
    await cursor.close()


async def test_records_from_other_producers_are_skipped(engine: KafkaEngine, kafka: Kafka) -> None:
    cursor = await engine.open("app", ["#"], False, False)
    await append(engine, 1, records(0, 1))
    async with AIOKafkaProducer(bootstrap_servers=kafka.address) as other:
        for key in (None, b"line/7", b"\xff"):
            await other.send_and_wait(engine._options.topic("app"), b"alien", key=key, headers=[("x", b"y")])
    await append(engine, 2, records(1, 1))
    assert await read(cursor, 2) == [0, 1]
    await cursor.committed()
    await cursor.close()


@waits_for_a_timeout
async def test_session_end_during_a_kafka_outage_blocks_no_other_session(engine: KafkaEngine, kafka: Kafka) -> None:
    """The session's topic is deleted while records for it are in flight."""
    await retried(lambda: engine.declare("gone", ["#"], False))
    await retried(lambda: engine.declare("stays", ["#"], False))
    await retried(lambda: append(engine, 1, records(0, 1)), engine.connect)
    await asyncio.to_thread(kafka.kill9)
    with pytest.raises(EngineDown):
        await append(engine, 2, records(1, 1))
    await asyncio.to_thread(kafka.start)
    async with asyncio.timeout(120):
        await retried(lambda: engine.forget("gone", False))
        await retried(lambda: append(engine, 2, records(1, 3)), engine.connect)
        cursor = await retried(lambda: engine.open("stays", ["#"], False, False))
        assert list(dict.fromkeys(await read_with_retries(cursor, 4))) == list(range(4))
    await cursor.close()


async def test_records_deleted_unread_are_counted(
    engine: KafkaEngine, kafka: Kafka, caplog: pytest.LogCaptureFixture
) -> None:
    cursor = await engine.open("app", ["#"], False, False)
    await append(engine, 1, records(0, 10))
    assert await read(cursor, 2) == [0, 1]
    await cursor.committed()
    await cursor.close()
    admin = AIOKafkaAdminClient(bootstrap_servers=kafka.address)
    await admin.start()
    await admin.delete_records({TopicPartition(engine._options.topic("app"), 0): RecordsToDelete(5)})
    await admin.close()
    cursor = await engine.open("app", ["#"], False, False)
    assert await read(cursor, 5) == [5, 6, 7, 8, 9]
    await cursor.committed()
    found = await engine.stats()
    assert (found["fallen_off"], found["messages"], found["topics"]) == (3, 0, 1)
    assert (found["servers"], found["replicas"], found["replicas_behind"]) == (1, 1, [])
    assert "3 messages fell off unread" in caplog.text
    await cursor.close()


async def test_offset_of_an_offline_application_is_refreshed_after_a_restart(
    kafka: Kafka, monkeypatch: pytest.MonkeyPatch
) -> None:
    before = engine_of(kafka, "refresh")
    await before.connect()
    cursor = await before.open("app", ["#"], False, False)
    await append(before, 1, records(0, 5))
    assert await read(cursor, 2) == [0, 1]
    await cursor.committed()
    await cursor.close()
    await before.close()
    commits: list[int] = []
    commit = AIOKafkaConsumer.commit

    async def spy(consumer: AIOKafkaConsumer, offsets: dict[TopicPartition, int]) -> None:
        await commit(consumer, offsets)
        commits.extend(offsets.values())

    monkeypatch.setattr(AIOKafkaConsumer, "commit", spy)
    after = engine_of(kafka, "refresh")
    await after.connect()
    await after.declare("app", ["#"], False)
    await after.trim()
    await after.trim()
    assert commits == [2]
    assert (await after.stats())["messages"] == 3
    await after.close()


@waits_for_a_timeout
async def test_deleted_topic_is_recreated(engine: KafkaEngine, kafka: Kafka) -> None:
    topic = engine._options.topic("app")
    await retried(lambda: engine.declare("app", ["#"], False))
    await retried(lambda: append(engine, 1, records(0, 1)), engine.connect)
    admin = AIOKafkaAdminClient(bootstrap_servers=kafka.address)
    await admin.start()
    await admin.delete_topics([topic])
    await admin.close()
    await until(lambda: not (kafka.data_dir / f"{topic}-0").exists())  # Kafka answers before it deletes
    async with asyncio.timeout(120):
        await retried(lambda: append(engine, 2, records(1, 3)), engine.connect)
        cursor = await retried(lambda: engine.open("app", ["#"], False, False))
        assert await read_with_retries(cursor, 3) == [1, 2, 3]
    await cursor.close()


@waits_for_a_timeout
async def test_cursor_that_was_opened_while_kafka_hung_can_resume(engine: KafkaEngine, kafka: Kafka) -> None:
    await retried(lambda: engine.declare("app", ["#"], False))
    await retried(lambda: append(engine, 1, records(0, 3)), engine.connect)
    os.kill(kafka.pid, signal.SIGSTOP)
    try:
        cursor = await engine.open("app", ["#"], False, False)
    finally:
        os.kill(kafka.pid, signal.SIGCONT)
    with pytest.raises(EngineDown, match="no consumer"):
        await cursor.read(3, 0.5)
    async with asyncio.timeout(120):
        assert await read_with_retries(cursor, 3) == [0, 1, 2]
    await cursor.close()


async def test_record_rejected_by_its_topic_is_reported(kafka: Kafka) -> None:
    engine = KafkaEngine(KafkaOptions(servers=[kafka.address], prefix="small.", packet_bytes=1, timeout_s=TIMEOUT_S))
    await engine.connect()
    await engine.declare("app", ["#"], False)
    with pytest.raises(EngineRefused, match=r"max\.message\.bytes"):
        await append(engine, 1, [EngineRecord("a", b"x" * 2_000_000, 1, False, b"", 0)])
    await append(engine, 2, records(0, 1))
    await engine.close()


@waits_for_a_timeout
async def test_killing_kafka_under_load_loses_nothing_and_repeats_at_most_one_write(
    engine: KafkaEngine, kafka: Kafka, caplog: pytest.LogCaptureFixture
) -> None:
    """FOREBAY_KAFKA_KILLS sets the number of kills (default 1)."""
    caplog.set_level(logging.CRITICAL, "gateway.broker.store")
    chance = random.Random(7)
    cursor = await retried(lambda: engine.open("app", ["#"], False, False))
    total = 6000
    told = 0

    async def write() -> None:
        nonlocal told
        at = 0
        while at < total:
            batch = records(at, min(chance.randint(1, 200), total - at))
            before = at

            def kept(n: int, before: int = before) -> None:
                nonlocal told
                told = before + n

            try:
                await engine.append(at + 1, batch, kept)
            except EngineDown:
                await retried(engine.connect)
            at = told

    async def kill() -> None:
        for _ in range(KILLS):
            await asyncio.sleep(chance.uniform(0.2, 0.6))
            await asyncio.to_thread(kafka.kill9)
            await asyncio.sleep(chance.choice([0, 1]))
            await asyncio.to_thread(kafka.start)

    async with asyncio.timeout(300):
        _, got, _ = await asyncio.gather(write(), read_with_retries(cursor, total), kill())
    assert list(dict.fromkeys(got)) == list(range(total))
    stored = engine._places["app"].lane.end
    assert total <= stored <= total + KILLS * CHUNK  # a new producer repeats the write that had no answer
    assert len(got) - stored <= KILLS * PACK  # of the readers that began anew
    await cursor.close()
