"""The Kafka read cursor of one APPLICATION-type client. At most ``pack`` records are read but uncommitted."""

import asyncio
import contextlib
import logging
import math
from collections import deque
from collections.abc import Callable, Sequence
from typing import Final, final

from aiokafka import AIOKafkaConsumer, TopicPartition
from aiokafka.errors import KafkaError

from gateway.broker.services.engine.base.protocol import EngineDown, EngineEntry, EngineRefused
from gateway.broker.services.engine.kafka.options import KafkaOptions
from gateway.broker.services.engine.kafka.producer import Lane, fault
from gateway.broker.services.engine.kafka.record import unpack
from gateway.common.util.events import wait_at_most

log: Final = logging.getLogger(__name__)


@final
class Uncommitted:
    """Uncommitted records in read order. Positions are local counters; offsets are Kafka's."""

    def __init__(self, base: int) -> None:
        self.base = base  # position of the first
        self._offsets: deque[int] = deque()
        self._settled: deque[bool] = deque()
        self.end = -1  # offset after the acknowledged prefix, -1 = unchanged

    def add(self, offset: int) -> int:
        """Add a record and return its position."""
        self._offsets.append(offset)
        self._settled.append(False)
        return self.base + len(self._offsets) - 1

    def settle(self, position: int) -> None:
        at = position - self.base
        if not 0 <= at < len(self._settled):
            return
        self._settled[at] = True
        while self._settled and self._settled[0]:
            self._settled.popleft()
            self.end = self._offsets.popleft() + 1
            self.base += 1

    def __len__(self) -> int:
        return len(self._offsets)


@final
class ApplicationState:
    """An application's state, with or without an open cursor."""

    def __init__(self, application: str, lane: Lane) -> None:
        self.application = application
        self.lane = lane
        self.filters: tuple[str, ...] = ()
        self.ready = False  # its topic exists
        self.fresh = False  # start at the end of the topic
        self.position = 1  # continues across cursors, so that one cannot acknowledge another's records
        self.committed = -1  # offset of its group, -1 = not known
        self.committed_s = -math.inf  # loop time of that commit
        self.unsaved = False  # ``committed`` overrides the offset that Kafka has
        self.first = 0  # the topic's first offset, as last seen
        self.epoch = 0  # counts the creations of the topic, whose offsets then restart
        self.opened = 0  # counts its cursors
        self.cursor: KafkaCursor | None = None
        self.lost = 0  # unread records deleted by retention
        self._counted = 0  # offset up to which losses are counted
        self.settings: dict[str, str] = {}  # of its topic
        self.degraded = ""  # why its partition cannot take writes now
        self.refusal = ""  # why its topic cannot be created or written
        self.refusals = 0
        self.singled_out = False  # another topic has taken a write since the refusals began
        self.retry_s = 0.0  # loop time of the next attempt to write

    def start_at(self, offset: int) -> None:
        """Let a new session skip the records before this offset, which Kafka has yet to be told."""
        self.committed, self.fresh, self.unsaved = offset, False, True

    def note_saved(self, offset: int) -> None:
        self.committed, self.unsaved = offset, False

    def start(self, saved: int | None, first: int, end: int) -> int:
        """Return the offset to read from, given the group's and the topic's offsets. Count records deleted before they
        were read.
        """
        if self.unsaved or saved is None:  # Kafka expires the offsets of a group after an idle week
            saved = self.committed
        if saved > end:
            self.recreated()
            return first
        if saved < 0:
            if first:
                text = "topic %s: its group has no offset; up to %d deleted messages may have been unread"
                log.warning(text, self.lane.topic, first)
            return first
        self.lose(saved, first)
        return max(saved, first)

    def lose(self, start: int, stop: int) -> None:
        """Count the records between two offsets as deleted before they were read. Each record is counted only once."""
        count = stop - max(start, self._counted)
        if count > 0:
            self.lost += count
            self._counted = stop
            log.warning("topic %s: retention limit reached: %d messages fell off unread", self.lane.topic, count)

    def recreated(self) -> None:
        """Start over on a recreated topic. Unread records of the old topic are lost."""
        count = self.lane.end - max(self.committed, self._counted)
        if self.committed >= 0 and count > 0:
            self.lost += count
            log.warning("topic %s was deleted: %d messages fell off unread", self.lane.topic, count)
        self.epoch += 1
        self.committed = self.first = self._counted = self.lane.end = 0
        self.unsaved = True


@final
class KafkaCursor:
    def __init__(
        self, place: ApplicationState, options: KafkaOptions, narrowed: Callable[[Sequence[str]], None]
    ) -> None:
        """Create the cursor. ``narrowed`` is called when the filters change."""
        self._place = place
        self._options = options
        self._narrowed = narrowed
        self._partition = TopicPartition(place.lane.topic, 0)
        self._consumer: AIOKafkaConsumer | None = None
        self._given = Uncommitted(place.position)  # the records that were read and are not acknowledged yet
        self._committed = 0  # offset
        self._next = -1  # next offset to read, -1 = unknown
        self._at_end = False
        self._ack_arrived = asyncio.Event()  # set on each acknowledgement
        self._writing = asyncio.Lock()
        self._epoch = place.epoch  # if these differ, the topic was recreated and this cursor's offsets are void
        place.opened += 1
        place.cursor = self

    @property
    def before(self) -> Sequence[str]:
        return ()

    async def open(self) -> None:
        """Start at the group's committed offset. Raises EngineDown."""
        consumer = self._consumer = await consumer_of(self._place.application, self._options)
        partition, place = self._partition, self._place
        try:
            async with asyncio.timeout(self._options.timeout_s):
                if self._next < 0 or self._epoch != place.epoch:
                    saved = await consumer.committed(partition)
                    first = (await consumer.beginning_offsets([partition]))[partition]
                    end = (await consumer.end_offsets([partition]))[partition]
                    self._committed = self._next = place.committed = place.start(saved, first, end)
                    self._epoch = place.epoch
                    self._given = Uncommitted(place.position)
                    if self._next != saved:
                        self._given.end = self._next
                consumer.seek(partition, self._next)
        except (KafkaError, TimeoutError) as e:
            await self._leave()
            raise EngineDown(f"topic {partition.topic}: {str(e) or 'no answer'}") from e

    async def read(self, most: int, wait_s: float) -> list[EngineEntry]:
        """Read as ``Cursor.read`` does, within the limit of uncommitted records."""
        consumer = self._consumer
        if consumer is None:
            raise EngineDown("no consumer")
        if self._epoch != self._place.epoch:
            raise EngineDown(f"topic {self._partition.topic} was recreated")
        self._at_end = False
        room = self._room()
        if room <= self._options.pack // 2 and self._given.end >= 0:
            await self.committed()
            room = self._room()
        if room <= 0:
            self._ack_arrived.clear()
            await wait_at_most(self._ack_arrived, wait_s)
            return []
        try:
            found = await consumer.getmany(self._partition, timeout_ms=int(1000 * wait_s), max_records=min(most, room))
            if not found:
                await self._skip_deleted(consumer, wait_s)
        except KafkaError as e:
            raise EngineDown(f"topic {self._partition.topic}: {str(e) or type(e).__name__}") from e
        entries: list[EngineEntry] = []
        for record in found.get(self._partition, ()):
            self._look(record.offset)
            position = self._given.add(record.offset)
            self._place.position = position + 1
            mine = unpack(record.key, record.value, record.headers)
            if mine is None:
                log.warning(
                    "topic %s, offset %d: skipped a record that Forebay did not write", record.topic, record.offset
                )
                self._given.settle(position)
            else:
                entries.append(EngineEntry(position, mine))
        end, records = consumer.highwater(self._partition), found.get(self._partition)
        self._at_end = not records or (end is not None and records[-1].offset + 1 >= end)
        return entries

    async def _skip_deleted(self, consumer: AIOKafkaConsumer, wait_s: float) -> None:
        """Skip and count deleted records at the end of the topic, where no later record would reveal the gap."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(wait_s):
                at = await consumer.position(self._partition)
            if at > self._next:
                self._place.lose(self._next, at)
                self._next = at
                position = self._given.add(at - 1)
                self._place.position = position + 1
                self._given.settle(position)

    def _room(self) -> int:
        """Return how many more records may be read. An acknowledged record counts towards the limit until it is
        committed.
        """
        uncommitted = len(self._given)
        if self._given.end >= 0:
            uncommitted += max(self._given.end - self._committed, 0)
        return self._options.pack - uncommitted

    def _look(self, offset: int) -> None:
        """Detect records deleted by retention, and a recreated topic, whose offsets restart at 0."""
        if self._next < offset:
            self._place.lose(self._next, offset)
        elif offset < self._next:
            self._place.recreated()
            raise EngineDown(f"topic {self._partition.topic} was recreated")
        self._next = offset + 1

    def ack(self, position: int) -> None:
        self._given.settle(position)
        self._ack_arrived.set()

    async def committed(self) -> None:
        async with self._writing:
            end, consumer = self._given.end, self._consumer
            if end < 0 or consumer is None or self._epoch != self._place.epoch:
                return
            try:
                async with asyncio.timeout(self._options.timeout_s):
                    await consumer.commit({self._partition: end})
            except (KafkaError, TimeoutError) as e:
                group = self._options.group(self._place.application)
                raise EngineDown(f"group {group}: {str(e) or 'no answer'}") from e
            if self._epoch != self._place.epoch:
                return
            self._committed = end
            self._place.note_saved(end)
            self._place.committed_s = asyncio.get_running_loop().time()
            if self._given.end == end:
                self._given.end = -1

    async def save(self, interval_s: float) -> None:
        """Commit the pending offset. After the interval, commit an unchanged offset again so that Kafka does not expire
        it.
        """
        if (
            self._given.end < 0 <= self._next
            and asyncio.get_running_loop().time() - self._place.committed_s > interval_s
        ):
            self._given.end = self._committed
        await self.committed()

    async def narrow(self, filters: Sequence[str]) -> None:
        self._narrowed(filters)

    async def resume(self) -> None:
        await self._leave()
        await self.open()

    def at_end(self) -> bool:
        return self._at_end

    async def lag(self) -> int:
        consumer = self._consumer
        if consumer is None:
            return 0
        end = consumer.highwater(self._partition)
        return 0 if end is None else max(0, end - max(self._given.end, self._committed))

    async def close(self) -> None:
        if self._place.cursor is self:
            self._place.cursor = None
        await self._leave()

    async def _leave(self) -> None:
        consumer, self._consumer = self._consumer, None
        if consumer is not None:
            await stop(consumer)


async def consumer_of(application: str, options: KafkaOptions) -> AIOKafkaConsumer:
    """Start the only consumer of an application's group. Raises EngineDown."""
    consumer = AIOKafkaConsumer(**options.link(), **options.reading(application))
    consumer.assign([TopicPartition(options.topic(application), 0)])
    try:
        async with asyncio.timeout(2 * options.timeout_s):
            await consumer.start()
    except (KafkaError, OSError, TimeoutError) as e:
        await stop(consumer)
        if isinstance(error := fault(e, f"topic {options.topic(application)}"), EngineRefused):
            raise error from e
        raise EngineDown(f"no answer from {', '.join(options.servers)}: {str(e) or 'no answer'}") from e
    return consumer


async def stop(consumer: AIOKafkaConsumer) -> None:
    """Stop without waiting for an unreachable cluster."""
    with contextlib.suppress(KafkaError, OSError, TimeoutError):
        async with asyncio.timeout(2):
            await consumer.stop()
