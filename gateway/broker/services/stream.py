"""The interface through which a service reads a durable queue, and publishes with a durable confirmation."""

import asyncio
from typing import Final, NamedTuple, final

from gateway.broker.core.log.arrival import adopt_time, set_time
from gateway.broker.core.model.message import ROW_TIME, Message, Segment
from gateway.broker.core.model.provenance import Provenance
from gateway.broker.features.arrival_port import ArrivalPort
from gateway.broker.features.dead_letter_port import DeadLetterPort
from gateway.broker.features.live_stream_port import LiveStreamPort
from gateway.broker.features.state_port import StatePort
from gateway.broker.features.stream_port import StreamPort
from gateway.broker.net.connection import Turn
from gateway.common.base.carried_decisions import definitions_in, hints_in
from gateway.common.base.destinations import stream_id
from gateway.common.base.ingest_properties import is_late
from gateway.common.base.stamp import time_properties
from sparkplug._cache.stored_message import Origin, Record

READ_BYTES: Final = 262_144


class StreamError(Exception):
    """The messages could not be read from disk. They are kept, so the read can be repeated."""


class Batch(NamedTuple):
    """All messages in the offset range (``after``, ``upto``]. ``more`` is set if further messages were
    already on disk.
    """

    records: list[Record]
    after: int
    upto: int
    more: bool


class Confirmation(NamedTuple):
    """The state of a message that a service has published."""

    message: Message

    @property
    def durable(self) -> bool:
        """Whether the message is acknowledged or stored on disk for every persistent subscriber."""
        return self.message.is_durable()


@final
class Stream:
    """The messages that the gateway has queued for one service, as the session ``$sparkplug/NAME``.

    Reading consumes nothing: a message stays until ``release``, or until the quota or a limit drops it. To lose
    nothing in a crash, release a message only when the confirmations of its output are ``durable``.
    The owner must call ``wake`` from ``Service.wake``. ``with_arrivals`` fills in each record's arrival times and QoS.
    """

    def __init__(self, turn: Turn, name: str, with_arrivals: bool = False) -> None:
        self.name = name
        self._with_arrivals = with_arrivals
        self.client_id = stream_id(name)
        self._turn = turn
        self._port = turn.router.port(StreamPort)
        self.live = turn.router.port(LiveStreamPort)
        self._news = asyncio.Event()
        self._rows: dict[int, int] = {}  # where recent reads ended: offset -> stored row

    def open(self, filters: list[str], max_bytes: int = 0, max_age_s: int = 0) -> bool:
        """Subscribe to these topic filters at QoS 1. Return True if the stream is new."""
        new = self._port.open(self.name, filters, max_bytes, max_age_s, self._turn.now())
        self._turn.touch()
        return new

    def rename(self, name: str) -> None:
        """Rename the stream to an unused name, keeping its messages. Call ``open`` afterwards."""
        self._port.rename(self.name, name, self._turn.now())
        self.name, self.client_id = name, stream_id(name)
        self._turn.touch()

    @property
    def start(self) -> int:
        """The offset up to which messages are released or dropped."""
        return self._port.start(self.name)

    def wake(self) -> None:
        self._news.set()

    async def wait(self, seconds: float) -> None:
        """Wait until ``wake`` has been called since the last wait, or until the timeout."""
        timer = asyncio.get_running_loop().call_later(seconds, self._news.set)
        try:
            await self._news.wait()
        finally:
            timer.cancel()
        self._news.clear()

    async def read(self, after: int) -> Batch | None:
        """Return the next committed messages after an offset, or None if there are none. Raises StreamError."""
        row = max((row for offset, row in self._rows.items() if offset <= after), default=0)
        read = self._port.read(self.name, after, row, READ_BYTES)
        if read is None:
            return None
        self._turn.touch()
        while not read.arrived:
            await self.wait(1)
        self._news.set()  # the wait may have swallowed other news
        self._port.finish(read, self._turn.now())
        self._rows.pop(after, None)
        if read.failed:
            self._rows.clear()
            raise StreamError(f"the stored messages after offset {after} cannot be read")
        if len(self._rows) > 8:
            self._rows.clear()
        self._rows[read.upto] = read.row
        if self._with_arrivals:
            records = [
                self.record_of(message, segment) for message, segment in zip(read.messages, read.segments, strict=True)
            ]
        else:
            records = [_record(message, read.origins.get(message.offset)) for message in read.messages]
        return Batch(records, after, read.upto, read.more)

    def read_ahead(self, after: int) -> list[tuple[Message, Record]]:
        """Return the next Sparkplug messages that are not written yet, as far as they may precede their commit."""
        found = []
        for message in self.live.unwritten(self.client_id, after) or ():
            if message.awaits_commit or message.is_copy or is_late(message.ingest_flags):
                break
            found.append((message, _record(message, None)))
        return found

    def record_of(self, message: Message, segment: Segment | None) -> Record:
        """Return a record with arrival times. A message that is not written yet has no segment."""
        router = self._turn.router
        requeued = message.is_copy and message.qos > 0  # a QoS 0 message is a copy for one session too
        if requeued and message.clock_state == ROW_TIME:  # that would be the time of the requeue
            adopt_time(message)
        arrived, clock = router.port(ArrivalPort).time_of(message)
        if segment is None:
            queued = self._turn.now()
        else:
            queued = min(
                max(arrived - router.port(StatePort).utc_ms(0), segment.first_commit_at), segment.last_commit_at
            )
        origin = Origin.REQUEUED if requeued else Origin.UNKNOWN
        return Record(
            message.offset,
            message.topic.decode(),
            message.payload,
            message.ingested_utc,
            requeued,
            origin,
            0,
            arrived,
            clock,
            queued,
            message.qos,
            hints=hints_in(message.props),
        )

    def claim(self, record: Record) -> bool:
        """Call before handling a record. If it returns False, the record was dropped and counted as lost since it was
        read, and the rest of the batch must be read again.
        """
        return self._port.claim(self.name, record.offset)

    def release(self, offset: int) -> None:
        """Acknowledge the messages up to an offset. Some may be read again, also after a restart."""
        self._port.release(self.name, offset, self._turn.now())
        self._turn.touch()

    def has_room(self) -> bool:
        """Return whether the store accepts messages. While it does not, wait instead of publishing."""
        return self._port.has_room()

    def publish(self, topic: str, payload: bytes, retain: bool = False) -> Confirmation:
        """Publish at QoS 1 as the gateway, also on a topic that is closed to clients."""
        message = self._port.publish(topic, payload, retain, self._turn.time())
        self._turn.touch()
        return Confirmation(message)

    def dead_letter(self, record: Record, why: str, keep: bool = True) -> list[Confirmation]:
        """Count a message as refused. With ``keep``, store a dead-letter copy, which is on disk before or when the
        original is released.
        """
        self._port.refused(self.name, record.topic, record.arrived or record.received, keep)
        copies = []
        if keep:
            props = time_properties(b"", record.arrived, record.clock)  # for a store without arrival times
            message = Message(record.topic.encode(), record.payload, 1, False, props)
            if record.clock:
                set_time(message, record.arrived, record.clock)
            elif record.received:
                set_time(message, record.received, "estimated")
            if record.origin is Origin.FOREIGN:
                message.provenance = Provenance(0, False, True, Origin.FOREIGN.value, 0)
            copies.append(self._turn.router.port(DeadLetterPort).add(self.client_id, message, why, self._turn.now()))
        self._turn.touch()
        return [Confirmation(copy) for copy in copies]


def _record(message: Message, late: tuple[int, int] | None) -> Record:
    if message.is_foreign():  # also after a requeue
        late = Origin.FOREIGN.value, 0
    if late is None or (message.is_copy and Origin(late[0]) is Origin.UNKNOWN):
        return Record(
            message.offset,
            message.topic.decode(),
            message.payload,
            message.ingested_utc,
            message.is_copy,
            Origin.REQUEUED if message.is_copy else Origin.UNKNOWN,
            definitions=definitions_in(message.props),
        )
    origin, since = late
    return Record(
        message.offset,
        message.topic.decode(),
        message.payload,
        message.ingested_utc,
        True,
        Origin(origin),
        since,
        definitions=definitions_in(message.props),
    )
