"""Write records to Kafka in order, one batch per topic at a time, without duplicates.

The producer is idempotent and retries indefinitely. After a timeout, the next call waits for the pending batch instead
of resending it, so a Kafka restart neither loses nor duplicates records.
"""

import asyncio
import contextlib
from collections.abc import Sequence
from typing import Final, NamedTuple, final

from aiokafka import AIOKafkaProducer
from aiokafka.conn import collect_hosts, create_conn
from aiokafka.errors import (
    ClusterAuthorizationFailedError,
    CorruptRecordException,
    GroupAuthorizationFailedError,
    InvalidTopicError,
    KafkaConnectionError,
    KafkaError,
    MessageSizeTooLargeError,
    RecordListTooLargeError,
    SaslAuthenticationFailed,
    TopicAuthorizationFailedError,
    UnknownError,
)

from gateway.broker.services.engine.base.protocol import EngineDown, EngineRecord, EngineRefused, Rejected, Unconfirmed
from gateway.broker.services.engine.kafka.options import KafkaOptions
from gateway.broker.services.engine.kafka.record import pack

REBOOTSTRAP_AFTER: Final = 10  # failed checks before all bootstrap addresses are tried again
STOP_S: Final = 2.0
RECORD_BYTES: Final = 128  # upper bound of the overhead of a record and its batch

type Numbered = tuple[int, EngineRecord]


class PendingBatch(NamedTuple):
    """An inflight batch; ``last`` is the number of its last record."""

    sent: asyncio.Future[object]
    last: int
    records: int
    ahead: bool


@final
class Lane:
    """The write state of one topic."""

    def __init__(self, topic: str) -> None:
        self.topic = topic
        self.last = 0  # number of the last stored record
        self.ahead: set[int] = set()  # numbers of later records that are stored already
        self.largest = 0  # bytes per batch, 0 = unknown
        self.end = -1  # the offset after it, -1 = unknown
        self.pending: PendingBatch | None = None

    def awaits_only(self, number: int) -> bool:
        """Return whether this record is the only one inflight, or nothing is inflight."""
        return self.pending is None or (self.pending.last, self.pending.records) == (number, 1)


@final
class Writer:
    """Writes records to Kafka on the event loop, with one ``put`` at a time for each topic."""

    def __init__(self, options: KafkaOptions) -> None:
        self._options = options
        self._producer: AIOKafkaProducer | None = None
        self._lanes: list[Lane] = []
        self._unanswered = 0
        self._stuck = False  # retrying forever on a deleted topic
        self._rejected = False  # a failed batch left a gap in the producer's sequence numbers

    def lane(self, topic: str) -> Lane:
        lane = Lane(topic)
        self._lanes.append(lane)
        return lane

    def drop(self, lane: Lane) -> None:
        """Stop writing to the topic."""
        if lane in self._lanes:
            self._lanes.remove(lane)
        if lane.pending is not None and not lane.pending.sent.done():
            self._stuck = True

    def servers(self) -> int:
        """Return the number of known Kafka brokers."""
        return 0 if self._producer is None else len(self._producer.client.cluster.brokers())

    async def connect(self) -> None:
        """Check that the cluster responds. Raises EngineDown and EngineRefused."""
        producer = self._producer
        broken = self._stuck or self._rejected
        if producer is not None and (broken or producer._sender is None or producer._sender.sender_task.done()):
            await self._discard()
            producer = None
        if producer is not None:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(self._options.timeout_s):
                    if await producer.client.force_metadata_update():
                        self._unanswered = 0
                        return
            self._unanswered += 1
            if self._unanswered < REBOOTSTRAP_AFTER:
                raise EngineDown(f"no answer from {', '.join(self._options.servers)}")
            await self._discard()
        await self._start()

    async def restart(self, abandon: bool) -> None:
        """Replace the producer if a batch was rejected, or to ``abandon`` batches that it is still retrying."""
        waiting = any(lane.pending is not None and not lane.pending.sent.done() for lane in self._lanes)
        if self._rejected or (abandon and waiting):
            await self._discard()
            await self._start()

    async def _start(self) -> None:
        producer = AIOKafkaProducer(**self._options.link(), **self._options.writing())
        try:
            async with asyncio.timeout(2 * self._options.timeout_s):
                await producer.start()
        except (KafkaError, OSError, TimeoutError) as e:
            await stop(producer)
            if isinstance(e, KafkaConnectionError):
                await _check_login(self._options)
            raise fault(e, f"no answer from {', '.join(self._options.servers)}") from e
        self._producer = producer
        self._unanswered = 0

    async def _discard(self) -> None:
        """Discard the producer. Its inflight records may still arrive: the only source of duplicates here."""
        producer, self._producer = self._producer, None
        self._unanswered, self._stuck, self._rejected = 0, False, False
        for lane in self._lanes:
            lane.pending = None
        if producer is not None:
            await stop(producer)

    async def put(self, lane: Lane, records: Sequence[Numbered], ahead: bool = False) -> bool:
        """Store all records, and return whether any was new. Raises EngineDown or EngineRefused, possibly after storing
        some.
        """
        before = lane.last, len(lane.ahead)
        try:
            async with asyncio.timeout(self._options.timeout_s):
                await self._put(lane, records, ahead)
        except TimeoutError:
            raise Unconfirmed(f"no answer for topic {lane.topic}") from None
        except KafkaError as e:
            lane.pending = None
            self._rejected = True
            raise fault(e, f"topic {lane.topic}") from e
        return before != (lane.last, len(lane.ahead))

    async def _put(self, lane: Lane, records: Sequence[Numbered], ahead: bool) -> None:
        while True:
            pending = lane.pending
            if pending is not None:
                found = await asyncio.shield(pending.sent)
                lane.pending = None
                if pending.ahead:
                    lane.ahead.add(pending.last)
                else:
                    lane.last = max(lane.last, pending.last)
                    lane.ahead = {number for number in lane.ahead if number > lane.last}
                lane.end = getattr(found, "offset", -1 - pending.records) + pending.records
            records = [record for record in records if record[0] > lane.last and record[0] not in lane.ahead]
            if not records:
                return
            await self._send(lane, records, ahead)

    async def _send(self, lane: Lane, records: Sequence[Numbered], ahead: bool) -> None:
        producer = self._producer
        if producer is None or self._stuck:
            raise EngineDown("the producer must restart")
        batch = producer.create_batch()
        last = size = 0
        for number, record in records:
            key, value, headers = pack(record)
            size += len(key) + len(value) + len(record.props) + RECORD_BYTES
            if last and 0 < lane.largest < size:
                break
            if batch.append(timestamp=None, key=key, value=value, headers=headers) is None:
                break
            last = number
        sent = await producer.send_batch(batch, lane.topic, partition=0)
        sent.add_done_callback(_retrieve_exception)
        lane.pending = PendingBatch(sent, last, batch.record_count(), ahead)

    async def close(self) -> None:
        await self._discard()


async def _check_login(options: KafkaOptions) -> None:
    """Raise EngineRefused if a server refuses the password, which aiokafka's bootstrap only logs."""
    link = options.link()
    if "sasl_mechanism" not in link:
        return
    for host, port, _ in collect_hosts(link.pop("bootstrap_servers")):
        try:
            (await create_conn(host, port, **link)).close()
            return
        except SaslAuthenticationFailed as e:
            raise EngineRefused(f"{host}:{port}: {e}") from e
        except KafkaError, OSError, TimeoutError:
            continue


def _retrieve_exception(sent: asyncio.Future[object]) -> None:
    """Retrieve the exception of a future that may have no waiter left."""
    if not sent.cancelled():
        sent.exception()


async def stop(producer: AIOKafkaProducer) -> None:
    """Stop immediately; a normal stop would wait for the cluster to return."""
    task = asyncio.ensure_future(producer.stop())
    await asyncio.wait([task], timeout=STOP_S)
    if not task.done():
        sender = producer._sender
        if sender is not None and sender.sender_task is not None:
            sender.sender_task.cancel()
        await asyncio.wait([task], timeout=STOP_S)
        task.cancel()
    with contextlib.suppress(KafkaError, OSError, asyncio.CancelledError):
        await task


def fault(error: Exception, what: str) -> EngineDown | EngineRefused:
    """Classify a Kafka error as caused by a record (Rejected), permanent or temporary."""
    text = f"{what}: {str(error) or type(error).__name__}"
    if isinstance(error, MessageSizeTooLargeError | RecordListTooLargeError):
        return Rejected(f"{text}; it exceeds max.message.bytes or segment.bytes", too_large=True)
    if isinstance(error, CorruptRecordException | UnknownError):  # aiokafka does not name INVALID_RECORD
        return Rejected(text)
    denied = TopicAuthorizationFailedError | GroupAuthorizationFailedError | ClusterAuthorizationFailedError
    return EngineRefused(text) if isinstance(error, denied | InvalidTopicError) else EngineDown(text)
