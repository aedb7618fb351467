"""Append the core's messages to the external log engine in order, and acknowledge them once stored.

While the engine is down, the core queues them in the local store. When one record keeps failing, the driver sends a
later one ahead of it, as a "witness" that the engine works. Only then is the failing record a dead letter.
"""

import asyncio
import contextlib
import itertools
import random
from collections import deque
from collections.abc import Awaitable, Callable, Mapping
from typing import Final, NamedTuple, final

from gateway.broker.core.client.engine_state import EngineEvent
from gateway.broker.features.dead_letter_port import DeadLetterPort
from gateway.broker.features.engine_port import EnginePort
from gateway.broker.net.connection import Turn
from gateway.broker.services.engine.application import Application
from gateway.broker.services.engine.base.isolation import Isolation
from gateway.broker.services.engine.base.protocol import (
    CursorTaken,
    EngineDown,
    EngineError,
    EngineRecord,
    EngineRefused,
    Rejected,
    Unconfirmed,
)
from gateway.broker.services.engine.factory import make
from gateway.common.base.backoff import backoff
from gateway.common.base.destinations import ENGINE_ID
from gateway.common.settings.table import Settings
from gateway.common.status import drop_reasons
from gateway.common.status.engine import EngineLog, ExternalEngine
from gateway.common.system.clock import read_clocks
from gateway.common.util.events import wait_at_most
from gateway.common.util.log import Log
from gateway.mqtt.packets import Publish

WINDOW: Final = 16_384  # maximum messages inflight to the engine
BATCH: Final = 2048  # maximum records in one append
REPEATS_MAX: Final = 1024  # maximum locally stored messages that a crash can duplicate
HELD_S: Final = 1.0  # interval of checks for a local disk failure while waiting for a commit
RETRY_S_MAX: Final = 5.0
REFUSED_S: Final = 30.0  # retry delay after the engine has refused the connection
AGAIN_S: Final = 5.0  # retry delay after an application's cursor was refused
UPKEEP_S: Final = 10.0  # interval at which the engine's log is trimmed and measured
STOP_S: Final = 3.0  # time allowed for closing the engine's connection
FLUSH_S: Final = 2.0  # time allowed before that for appending QoS 0 messages
FLUSH_POLL_S: Final = 0.01
ALARM_MS: Final = 5000  # an alarm is raised when appends have failed for so long
DROPS_MAX: Final = 3  # rejected QoS 0 messages in a row that count as a stall
WITNESSES_MAX: Final = 64  # tried in a row before a pause
SEARCH_BYTES: Final = 8 * 1024 * 1024  # backlog that may be loaded to find a witness

CONNECTING: Final = "connecting"
UP: Final = "up"
DOWN: Final = "down"
REFUSED: Final = "refused"
STALLED: Final = "stalled"  # connected, but appends fail
DEGRADED: Final = "degraded"  # appends work, but not every application gets its messages


class QueuedRecord(NamedTuple):
    """A message on its way to the engine."""

    number: int  # counts up from 1; a retransmitted message keeps its number
    packet_id: int  # by which the core knows it; 0 at QoS 0
    record: EngineRecord


@final
class Driver:
    """Feeds the core's messages to the log engine. Runs on the event loop from ``start`` to ``stop``."""

    def __init__(self, settings: Settings, turn: Turn, log: Log) -> None:
        self._turn = turn
        self._log = log
        self._port = turn.router.port(EnginePort)
        self._engine = make(settings, self._lost)
        self._up = asyncio.Event()  # set while the engine is connected
        self._wake = asyncio.Event()  # there may be work for ``_work``
        self._queue: deque[QueuedRecord] = deque()
        self._bytes = 0  # of the records that were taken from the core and are not stored yet
        self._number = 0
        self._numbers: dict[int, int] = {}  # packet ID -> number, for unacknowledged records
        self._batch: list[QueuedRecord] = []  # the records of the append in progress
        self._stored = 0  # how many of them are stored
        self._applications: dict[str, Application] = {}
        self._tasks: list[asyncio.Task[None]] = []
        self._state = CONNECTING
        self._since = turn.now()
        self._error = ""
        self._tries = 0  # for the backoff; a stored record resets it
        self._stats: EngineLog = {}
        self._upkeep_now = asyncio.Event()
        self._isolation = Isolation()  # decides from the failures which record is poison
        self._failing_since: int | None = None  # the first failed append since the last stored record
        self._witness_due = 0  # number of the record that needs a witness next
        self._alarmed = False
        self._dead_letters = 0
        self._drops = 0  # rejected QoS 0 messages in a row

    def start(self) -> None:
        self._tasks = [asyncio.create_task(self._run()), asyncio.create_task(self._run_upkeep())]

    async def stop(self) -> None:
        """Leave unappended messages to the local store, and commit pending acknowledgements."""
        self.run()
        await self._flush_qos0()
        for task in self._tasks:
            task.cancel()
        self._down()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(STOP_S):
                await asyncio.gather(
                    *(application.close() for application in self._applications.values()), return_exceptions=True
                )
                await self._engine.close()

    async def _flush_qos0(self) -> None:
        """Let a working engine take the QoS 0 messages in memory, since the local store does not have them."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(FLUSH_S):
                while self._state == UP and self._holds_qos0():
                    await asyncio.sleep(FLUSH_POLL_S)
                    self.run()

    def _holds_qos0(self) -> bool:
        unconfirmed = itertools.chain(self._batch[self._stored :], self._queue)
        return any(not queued.packet_id for queued in unconfirmed)

    # from the core

    def run(self) -> None:
        """Process pending work. Call after each event-loop iteration."""
        port = self._port
        for event in port.take_events():
            self._on_event(event)
        for client_id, position in port.take_settled():  # what the clients have acknowledged, or the core has dropped
            application = self._applications.get(client_id)
            if application is not None:
                application.settled(position)
        taken = port.take()
        if taken:
            utc = read_clocks().wall_ms
            for packet in taken:
                self._enqueue(packet, utc)
            self._wake.set()
            port.unsent(self._bytes, self._turn.now())
        if port.take_news():  # ``repeats()`` may have fallen
            self._wake.set()

    def _enqueue(self, packet: Publish, utc: int) -> None:
        number = self._numbers.get(packet.packet_id, 0) if packet.dup else 0  # otherwise the packet ID was reused
        if not number:
            self._number += 1
            number = self._number
            if packet.packet_id:
                self._numbers[packet.packet_id] = number
        expires_ms = utc + 1000 * packet.expiry if packet.expiry >= 0 else 0
        record = EngineRecord(
            packet.topic.decode(), packet.payload, min(packet.qos, 1), packet.retain, packet.props, expires_ms
        )
        self._queue.append(QueuedRecord(number, packet.packet_id, record))
        self._bytes += _size(record)

    def _on_event(self, event: EngineEvent) -> None:
        application = self._applications.get(event.client_id)
        if application is None:
            application = Application(event.client_id, self._engine, self._turn, self._log, self._up)
            self._applications[event.client_id] = application
        application.on_event(event)
        self._wake.set()

    # to the engine

    async def _run(self) -> None:
        while True:
            try:
                await self._engine.connect()
                await self._settle()
                await self._work()
            except EngineRefused as e:
                self._fail(REFUSED, str(e))
                await asyncio.sleep(REFUSED_S)
            except EngineDown as e:
                self._fail(DOWN, str(e))
                self._tries += 1
                await asyncio.sleep(self._pause_s())
            except Exception as e:
                self._log.defect(f"engine {self._engine.name}", e)
                self._fail(DOWN, str(e))
                await asyncio.sleep(RETRY_S_MAX)

    async def _work(self) -> None:
        """Append until the engine fails. Raises EngineDown.

        Each round first passes on the changes of subscriptions. It then appends a batch, or after a failure one record.
        """
        self._attach()
        while True:
            await self._settle()
            if not self._port.attached:  # an operator has removed the internal session
                self._numbers.clear()
                self._down()
                self._attach()
                continue
            # A crash repeats the messages whose confirmation is not on disk yet. Wait for a commit if they are too
            # many.
            room = REPEATS_MAX - self._port.repeats()
            if not self._queue or room <= 0:
                self._wake.clear()
                if not self._up.is_set():
                    raise EngineDown("the connection was lost")
                failing = self._failing_since is not None and self._drops < DROPS_MAX
                if failing and not self._queue and not self._port.backlog():  # nothing is left that could fail
                    self._recovered()
                await wait_at_most(self._wake, HELD_S if self._queue or failing else None)
                continue
            if self._isolation.alone(self._queue[0].number):
                await self._isolate()
            else:
                await self._append(self._next(min(BATCH, room)))

    def _attach(self) -> None:
        self._up.set()
        if self._failing_since is None:
            self._recovered()
        else:
            self._upkeep_now.set()  # trimming may make room
        self._port.attach(self, self._engine.name, WINDOW, self._turn.now())
        self._port.failing(self._failing_since is not None)
        self._turn.touch()
        self.run()

    async def _append(self, batch: list[QueuedRecord], ahead: bool = False) -> Rejected | None:
        """Append a batch, and return the error if the engine rejects a record. The remaining records are then queued
        again, unless they were sent ``ahead``.
        """
        self._batch, self._stored = batch, 0
        try:
            if ahead:
                await self._engine.append_ahead(batch[0].number, batch[0].record, self._on_stored)
            else:
                await self._engine.append(batch[0].number, [queued.record for queued in batch], self._on_stored)
        except EngineError as e:
            if self._failing_since is None:
                self._failing_since = self._turn.now()
                self._port.failing(True)
                self._turn.touch()
            rest = batch[self._stored :]
            if isinstance(e, Rejected | Unconfirmed) and rest:
                if len(batch) == 1:
                    self._isolation.failed(rest[0].number, e)
                else:
                    self._isolation.batch_failed(rest[0].number, len(rest))
            if not isinstance(e, Rejected):
                raise
            self._batch = []
            if not ahead:
                self._queue.extendleft(reversed(rest))
            return e
        self._isolation.stored(batch[0].number, self._turn.now(), ahead)
        return None

    # poison messages

    async def _isolate(self) -> None:
        """Send the first record alone, and decide what to do if it fails.

        It is tried again until ``Isolation`` asks for a witness, which the next call sends. If it still fails after
        enough witnesses, it becomes a dead letter. A rejected QoS 0 record is dropped at once.
        """
        isolation = self._isolation
        number, packet_id, record = head = self._queue[0]
        if self._witness_due == number:
            self._witness_due = 0
            await self._find_witness(number)
            return
        self._queue.popleft()
        try:
            error = await self._append([head])
        except Unconfirmed as e:
            if isolation.is_poison(number):
                self._batch = []
                self._dead_letter(head, drop_reasons.REFUSED, str(e))
                self._tries = 0
            elif isolation.needs_witness(number, self._turn.now()):
                self._witness_due = number
            raise
        if error is None:
            return
        if not packet_id or isolation.is_poison(number):  # ``_append`` has put the rejected record back
            self._queue.popleft()
            self._dead_letter(head, drop_reasons.TOO_LARGE if error.too_large else drop_reasons.REFUSED, str(error))
            self._release([head])
            if not packet_id:
                self._drops += 1
            if self._drops >= DROPS_MAX:
                self._report(STALLED, str(error))
        elif isolation.needs_witness(number, self._turn.now()):
            self._report(STALLED, f"a message on {record.topic[:200]!r} is rejected: {error}")
            self._witness_due = number

    async def _find_witness(self, head: int) -> None:
        """Send later records ahead of the failing record, in order, until one is stored, which proves that the engine
        works.

        Pause if none is stored.
        """
        for _ in range(WITNESSES_MAX):
            witness = self._witness() or await self._await_witness()
            if witness is None:
                self._isolation.retry_witnesses(head)
                return
            if any(application.dirty for application in self._applications.values()):
                self._witness_due = head  # after the engine knows the new subscriptions
                return
            if await self._append([witness], ahead=True) is None:
                self._queue.remove(witness)
                return
        raise EngineDown(self._error)

    def _witness(self) -> QueuedRecord | None:
        for queued in itertools.islice(self._queue, 1, None):
            if self._isolation.may_witness(queued.number) and self._engine.can_witness(queued.record):
                return queued
        return None

    async def _await_witness(self) -> QueuedRecord | None:
        """Wait for a record to send ahead as a test, from the backlog or from new traffic."""
        self._tries += 1
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(self._pause_s()):
                while self._up.is_set() and self._port.attached:
                    self._wake.clear()
                    if self._bytes < SEARCH_BYTES:
                        # Report an empty buffer, so that the core hands over more backlog.
                        self._port.unsent(0, self._turn.now())
                        self._turn.touch()
                    await self._wake.wait()
                    if (witness := self._witness()) is not None:
                        return witness
        return None

    def _dead_letter(self, queued: QueuedRecord, reason: str, cause: str) -> None:
        """Move a record to the dead-letter queue; QoS 0 is dropped and counted."""
        number, packet_id, record = queued
        self._isolation.forget(number)
        self._numbers.pop(packet_id, 0)
        what = f"engine {self._engine.name}: a message on {record.topic[:200]!r}"
        self._turn.touch()
        if not packet_id:
            self._port.dropped(reason, record.topic)
            self._log.noise("engine", f"{what} with QoS 0 was dropped: {cause}", "warning")
            return
        if not self._turn.router.port(DeadLetterPort).reject(ENGINE_ID, packet_id, cause, reason):
            return  # it expired or was evicted meanwhile
        self._dead_letters += 1
        self._log.noise("engine", f"{what} was moved to the dead-letter queue: {cause}", "warning")

    # progress

    def _next(self, most: int) -> list[QueuedRecord]:
        """Take the next consecutively numbered records; engines may rely on the numbering."""
        queue = self._queue
        batch = [queue.popleft()]
        while queue and len(batch) < most and queue[0].number == batch[-1].number + 1:
            batch.append(queue.popleft())
        return batch

    def _on_stored(self, n: int, undelivered: Mapping[int, str] = frozendict(), /) -> None:
        """Acknowledge the first ``n`` records of the batch. ``undelivered`` has causes of failure, by number."""
        done = self._batch[self._stored : n]
        self._stored = n
        if undelivered:
            for queued in done:
                if queued.number in undelivered:
                    self._dead_letter(queued, drop_reasons.REFUSED, undelivered[queued.number])
        ids = [packet_id for number, packet_id, _ in done if packet_id and number not in undelivered]
        for packet_id in ids:
            self._numbers.pop(packet_id, 0)
        self._port.confirm(ids, self._turn.now())
        self._release(done)
        self._tries = self._drops = 0
        self._recovered()

    def _release(self, done: list[QueuedRecord]) -> None:
        self._bytes -= sum(_size(queued.record) for queued in done)
        self._port.unsent(self._bytes, self._turn.now())
        self._turn.touch()

    def _recovered(self) -> None:
        if self._failing_since is not None:
            self._failing_since = None
            self._port.failing(False)
        if self._state != UP:
            self._set(UP, "")
            self._log.info(f"engine {self._engine.name}: up")
        if self._alarmed:
            self._alarmed = False
            self._port.alarm(f"engine {self._engine.name}: messages are accepted again")

    async def _settle(self) -> None:
        """Send subscription changes to the engine, and forget the applications that have nothing left.

        Do not await between this and the next append: a subscription made meanwhile would miss those records.
        """
        while dirty := [other for other in self._applications.values() if other.dirty]:
            for application in dirty:
                try:
                    await application.settle()
                except (EngineRefused, CursorTaken) as e:
                    application.failed("subscribe", str(e))
                    application.dirty = False
                    asyncio.get_running_loop().call_later(AGAIN_S, self._again, application)
        self._applications = {key: other for key, other in self._applications.items() if not other.over}

    def _again(self, application: Application) -> None:
        application.dirty = True
        self._wake.set()

    def _lost(self) -> None:
        self._up.clear()
        self._wake.set()

    def _down(self) -> None:
        """Forget the records in memory. The core sends the unconfirmed ones again later, except those of QoS 0."""
        self._up.clear()
        self._count_lost_qos0()
        self._queue.clear()
        self._batch = []
        self._bytes = self._drops = 0
        self._port.detach(self._turn.now())
        self._turn.touch()

    def _count_lost_qos0(self) -> None:
        """Count as dropped each QoS 0 message that the core has sent and the engine has not confirmed."""
        held = itertools.chain(self._batch, self._queue)  # a witness is in both
        topics = {number: record.topic for number, packet_id, record in held if not packet_id}
        for stored in self._batch[: self._stored]:
            topics.pop(stored.number, None)
        untaken = [packet.topic.decode() for packet in self._port.take() if not packet.packet_id]
        for topic in (*topics.values(), *untaken):
            self._port.dropped(drop_reasons.QOS0_OFFLINE, topic)

    def _fail(self, state: str, error: str) -> None:
        self._down()
        self._report(STALLED if self._state == STALLED and error == self._error else state, error)

    def _report(self, state: str, error: str) -> None:
        if error != self._error:
            self._log.noise("engine state", f"engine {self._engine.name}: {state}: {error}", "warning")
        self._set(state, error)
        since = self._failing_since
        if since is not None and not self._alarmed and self._turn.now() - since >= ALARM_MS:
            self._alarmed = True
            self._port.alarm(f"engine {self._engine.name} accepts no messages; they stay queued locally: {error}")
            self._turn.touch()

    def _set(self, state: str, error: str) -> None:
        if state != self._state:
            self._state, self._since = state, self._turn.now()
        if error or state == UP:
            self._error = error

    def _pause_s(self) -> float:
        return backoff(0.1, RETRY_S_MAX, self._tries - 1) * random.uniform(0.5, 1)

    # status

    async def _run_upkeep(self) -> None:
        while True:
            await self._up.wait()
            self._upkeep_now.clear()
            for step in (
                self._engine.trim,
                self._measure,
                *(application.measure for application in self._applications.values()),
            ):
                await self._upkeep(step)
            await wait_at_most(self._upkeep_now, UPKEEP_S)

    async def _upkeep(self, step: Callable[[], Awaitable[None]]) -> None:
        """Run one maintenance step. Its failure must not prevent the other steps."""
        try:
            await step()
        except EngineError as e:
            self._log.noise("engine", f"engine {self._engine.name}: {e}")
        except Exception as e:
            self._log.defect(f"engine {self._engine.name}", e)

    async def _measure(self) -> None:
        self._stats = await self._engine.stats()

    def losses(self) -> int:
        """Return a count that rises whenever the engine may have lost unread messages."""
        return self._stats.get("fallen_off", 0) + self._stats.get("streams_lost", 0)

    def log_created(self) -> str:
        """Return what identifies this instance of the engine's log; "" while that is unknown."""
        return self._stats.get("created", "")

    def view(self, now: int) -> ExternalEngine:
        """Return the engine's part of ``forebay status``."""
        row = self._port.row(now)
        refused = self._stats.get("refused", {})
        applications = [application.view() for application in self._applications.values()]
        for application in applications:
            application["error"] = application["error"] or refused.get(application["client_id"])
        state, error = self._state, self._error
        failing = next((application for application in applications if application["error"]), None)
        if state == UP and failing is not None:
            state, error = DEGRADED, f"{failing['client_id']}: {failing['error']}"
        return {
            "name": self._engine.name,
            "state": state,
            "since_s": max(0, now - self._since) // 1000,
            "error": error or None,
            "waiting": row["queue_messages"] if row else 0,
            "waiting_bytes": row["queue_bytes"] if row else 0,
            "in_flight": row["inflight"] if row else 0,
            "log": self._stats,
            "dead_letters": self._dead_letters,
            "applications": applications,
        }


def _size(record: EngineRecord) -> int:
    return len(record.topic) + len(record.payload) + len(record.props)
