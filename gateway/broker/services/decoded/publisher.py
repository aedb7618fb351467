"""Publish the decoded topics from the stored Sparkplug stream.

The read offset is stored in the commit that has the output up to it, so a crash neither skips nor repeats a message.
Output whose write is deferred has no such commit. The offset then follows within a second, once that output is durable.
Stream messages are released only after that.

Metric names need no state of their own: the gateway keeps a birth for as long as a queued message refers to it. Data
that waits for its node's next birth is passed over, and read again later (postponed.py).

With shared commits, live data is decoded before it is written, and needs no write once its output is durable.
"""

import asyncio
from collections import deque
from typing import Final, final

from gateway.broker.core.model.message import Message
from gateway.broker.core.model.unnamed import Unnamed
from gateway.broker.features.bridge_port import BridgePort
from gateway.broker.features.dead_letter_port import DeadLetterPort
from gateway.broker.services.base import Context
from gateway.broker.services.decoded.decoder import Decoder, Result, Shape
from gateway.broker.services.decoded.postponed import Position, Postponed, stored_position
from gateway.broker.services.nodes.interpreter import awaits_birth
from gateway.broker.services.nodes.next_birth import awaits_next_birth
from gateway.broker.services.stream import Batch, Confirmation
from gateway.broker.services.unwritten import Unwritten
from gateway.broker.services.worker import Worker
from gateway.common.base.destinations import DECODED_ID, POSITION_KEYS
from gateway.common.base.node_filters import node_filters
from gateway.common.settings.groups.decoded import PER_METRIC
from gateway.common.settings.table import Settings
from gateway.common.status.sparkplug import DecodedCounts, DecodedStatus
from sparkplug._cache.interpreter import DATA
from sparkplug._cache.stored_message import Origin, Record
from sparkplug.topic import node_topic

STREAM: Final = "decoded"
POSITION_KEY: Final = POSITION_KEYS[DECODED_ID]  # rows of the state table
POSTPONED_KEY: Final = "decoded postponed"
PREFIX_KEY: Final = "decoded prefix"
IDLE_S: Final = 0.25
ACKNOWLEDGE_S: Final = 0.05  # between checks whether the output of unwritten messages is durable
CHECKPOINT_MS: Final = 1000  # the shortest interval at which the read offset is stored
SLICE: Final = 100  # messages published in one iteration of the event loop


def take_position(rows: dict[str, bytes]) -> Position:
    """Take the position out of the stored rows."""
    complete_to = rows.pop(POSITION_KEY, b"")
    return stored_position(int(complete_to) if complete_to.isdigit() else 0, rows.pop(POSTPONED_KEY, b""))


@final
class Decoding(Worker):
    """Publishes the decoded topics. ``position`` is what the last run stored."""

    def __init__(self, context: Context, settings: Settings, position: Position) -> None:
        super().__init__(context, STREAM)
        self._settings = settings
        self._decoder = Decoder(Shape("", True))
        self._published_to = min(position.published_to, self._port.end())  # except for what is postponed
        self._publishing = 0  # the offset of the last message whose output was begun
        self._postponed = Postponed(position)
        self._stored = self._position()  # the output up to it is durable
        self._in_row = self._stored
        self._is_row_ahead = False  # it was written together with output, since the last checkpoint began
        self._deferred: deque[Confirmation] = deque()  # output that the next commit may lack
        self._storing: tuple[Position, list[Confirmation]] | None = None  # with the output that it waits for
        self._output: list[Confirmation] = []  # later output that is not durable yet
        self._unwritten = Unwritten(self.stream)
        self._checkpoint_at = 0
        self._counts: DecodedCounts = {"decoded": 0, "published": 0, "refused": 0}
        self.configure(settings)
        self._read_to = self.stream.start
        self._lost = self._port.lost(STREAM)
        if context.recorder is not None:
            context.recorder.set_progress(DECODED_ID, self._has_published)

    def _has_published(self, topic: str, offset: int) -> bool:
        """Publishing can itself cause a drop from the stream, so a message counts from its claim on."""
        if offset == self._publishing:
            return True
        return offset <= self._published_to and not self._postponed.may_have(topic, offset)

    def configure(self, settings: Settings) -> None:
        if settings.decoded_nodes != self._settings.decoded_nodes:
            self._decoder.forget()  # a node that returns to the list may have other births
        self._settings = settings
        per_metric = settings.decoded_format == PER_METRIC
        self._decoder.shape = Shape(settings.decoded_prefix, per_metric, self._port.levels_max())
        self.stream.open(node_filters(settings.decoded_nodes))

    def _stopped(self) -> None:
        """Store the position in the same commit as the remaining output."""
        if self.stream.has_room():
            self.stream.live.include_deferred()
            self._stored = self._position()
            self._write_row(self._stored)

    def finish(self) -> Position:
        """Stop permanently, release the stream messages whose decoded output was published, and return the stored
        position.
        """
        self.stop()
        self.stream.release(self._stored.complete_to)
        return self._stored

    def view(self) -> DecodedStatus:
        """Return the ``decoded`` part of the status."""
        turn = self.context.turn
        row = self._port.row(STREAM, turn.now())
        if self._task is None:
            state = "paused"
        elif self._waits_for or self.error:
            state = "waiting"
        else:
            state = "running"
        return {
            "prefix": self._settings.decoded_prefix,
            "format": self._settings.decoded_format,
            "state": state,
            "error": self.error or self._waits_for or None,
            "session": self.stream.client_id,
            "queued": row["queue_messages"] if row else 0,
            **self._counts,
            "dropped": max(self._port.lost(STREAM), 0),
            "dead_letters": turn.router.port(DeadLetterPort).count(self.stream.client_id),
        }

    async def step(self) -> float:
        if not self._port.exists(STREAM):  # an operator removed the session
            self.stream.open(node_filters(self._settings.decoded_nodes))
        self._checkpoint()
        has_more = await self._decode_postponed()
        batch = await self.stream.read(self._read_to)
        wait_s = IDLE_S if batch is None else await self._decode(batch, {})
        self.stream.live.defer_writes(DECODED_ID)
        if ahead := self.stream.read_ahead(self._read_to):
            records = [record for _, record in ahead]
            batch = Batch(records, self._read_to, records[-1].offset, more=False)
            wait_s = await self._decode(batch, {record.offset: message for message, record in ahead})
        if list(self._unwritten.acknowledge(self.context.turn.now())):
            self.context.turn.touch()
        if has_more:
            return 0
        return min(wait_s, ACKNOWLEDGE_S) if self._unwritten else wait_s

    async def _decode_postponed(self) -> bool:
        """Publish one batch of the postponed messages that no longer wait. Return whether there may be more."""
        ready = self._postponed.ready(self._awaits_next_birth)
        if not ready:
            return False
        batch = await self.stream.read(min(ready.values()))
        for record in batch.records if batch else ():
            if record.topic not in ready or not self._postponed.has(record):
                continue
            await self._wait_for_room(self._checkpoint, IDLE_S)
            message = self._describe(record)
            if awaits_birth(message, self.context.utc()):
                self._postponed.still_waits(record)
                del ready[record.topic]
            elif self.stream.claim(record):
                self._publish(record, self._decoded(message), None)
                self._postponed.advance(record.topic, record.offset)
                self._write_row_with_output()
                await asyncio.sleep(0)
        for topic in ready:
            self._postponed.advance(topic, batch.upto if batch else self._port.end())
        return bool(ready)

    def _awaits_next_birth(self, record: Record) -> bool:
        return awaits_next_birth(self._describe(record).node, record, self.context.utc())

    async def _decode(self, batch: Batch, unwritten: dict[int, Message]) -> float:
        """Return the seconds until the next step. ``unwritten`` has the batch's messages that are only in RAM."""
        if self._lost != (lost := self._port.lost(STREAM)):  # births may be among the dropped messages
            self._lost = lost
            self._decoder.forget()
        work = 0
        for record in batch.records:
            await self._wait_for_room(self._checkpoint, IDLE_S)
            message = self._describe(record)
            is_new = record.offset > self._published_to
            must_wait = is_new and (
                self._postponed.is_behind_others(record) or awaits_birth(message, self.context.utc())
            )
            if must_wait and record.origin is Origin.UNSEEN:  # any other waits for a few seconds at most
                self._postponed.add(record)
                self._read_to = self._published_to = record.offset
                continue
            if must_wait or not self.stream.claim(record):
                self.context.turn.touch()
                return IDLE_S if must_wait else 0
            work += self._take(record, message, unwritten.get(record.offset))
            self._read_to = record.offset
            if work >= SLICE:
                work = 0
                self.context.turn.touch()
                await asyncio.sleep(0)
        self._read_to = batch.upto
        self._published_to = max(self._published_to, batch.upto)
        self.context.turn.touch()
        return 0 if batch.more else IDLE_S

    def _take(self, record: Record, message: Unnamed, unwritten: Message | None) -> int:
        """Decode and publish a message, and return the amount of work done. A message that was already published before
        a restart only updates the state of its source.
        """
        result = self._decoded(message)
        if record.offset <= self._published_to:
            return 1
        self._publish(record, result, unwritten)
        self._published_to = record.offset
        self._write_row_with_output()
        return len(result.outputs) + 1

    def _decoded(self, message: Unnamed) -> Result:
        try:
            self.context.turn.router.port(BridgePort).add_births(self.stream.client_id, message)
            return self._decoder.decode(message)
        except Exception as e:  # one message must not block all others
            return Result([], self._defect(e))

    def _publish(self, record: Record, result: Result, unwritten: Message | None) -> None:
        retain = self._settings.decoded_retain
        self._publishing = record.offset
        self._unwritten.output.clear()
        for output in result.outputs:
            confirmation = self.stream.publish(output.topic, output.payload, retain and output.live)
            if not confirmation.durable:
                self._output.append(confirmation)
                self._unwritten.output.append(confirmation.message)
                if confirmation.message.deferred_until:
                    self._deferred.append(confirmation)
        if result.fault:
            self._counts["refused"] += 1
            self._output += self.stream.dead_letter(record, result.fault)
        else:
            self._counts["decoded"] += 1
            if unwritten is not None and not retain and _is_data(record):
                self._unwritten.add(unwritten)
        if result.doubt:
            self.context.log.noise("alias doubt", f"{self.stream.client_id}: {result.doubt}", "warning")
        if result.undefined:
            self.context.request_definitions(result.unnamed, dict.fromkeys(result.undefined, record.offset))
        elif result.unnamed:
            self.context.request_rebirth(result.unnamed)
        self._counts["published"] += len(result.outputs)

    def _position(self) -> Position:
        return self._postponed.position(self._published_to)

    def _checkpoint(self) -> None:
        self._output = [confirmation for confirmation in self._output if not confirmation.durable]
        if self._storing is not None:
            position, confirmations = self._storing
            if all(confirmation.durable for confirmation in confirmations):
                self._stored, self._storing = position, None
                if not self._is_row_ahead:
                    self._write_row(position)
        now = self.context.turn.now()
        if now < self._checkpoint_at or self._storing is not None:
            return
        if not self._is_row_ahead and not self._port.is_stored(POSITION_KEY):
            return
        self._checkpoint_at = now + CHECKPOINT_MS
        self.stream.release(min(self._stored.complete_to, self._read_to))
        if self._position() != self._stored and self.stream.live.has_written(DECODED_ID):
            self._storing, self._output = (self._position(), self._output), []
            self._is_row_ahead = False

    def _write_row_with_output(self) -> None:
        """Output that is repeated after a crash would get new ties, and could double its rows in a database."""
        while self._deferred and self._deferred[0].durable:
            self._deferred.popleft()
        if self._unwritten.output and not self._deferred:
            self._is_row_ahead = True
            self._write_row(self._position())

    def _write_row(self, position: Position) -> None:
        turn = self.context.turn
        if position.spans or self._in_row.spans:
            self.context.keep(POSTPONED_KEY, position.packed())
        self._in_row = position
        self.context.keep(POSITION_KEY, b"%d" % position.complete_to)
        turn.touch()

    def _describe(self, record: Record) -> Unnamed:
        topic = node_topic(record.topic)
        node = None if topic is None else self.context.turn.router.port(BridgePort).node(str(topic.id))
        message = Unnamed(record.topic, record.payload, node)
        message.offset, message.received, message.definitions = record.offset, record.received, record.definitions
        message.late, message.origin, message.since = record.late, record.origin.value, record.since
        return message


def _is_data(record: Record) -> bool:
    topic = node_topic(record.topic)
    return topic is not None and topic.type in DATA
