"""Deliver one APPLICATION-type client's messages from the external log engine to the core, and pass its
acknowledgements back.
"""

import asyncio
import contextlib
from collections.abc import Sequence
from typing import Final, final

from gateway.broker.core.client.engine_state import CLOSED, ENDED, OPENED, Arrived, EngineEvent
from gateway.broker.features.engine_port import EnginePort
from gateway.broker.net.connection import Turn
from gateway.broker.services.engine.base.protocol import (
    Cursor,
    CursorTaken,
    Engine,
    EngineDown,
    EngineEntry,
    EngineError,
)
from gateway.common.status.engine import ApplicationRow
from gateway.common.system.clock import read_clocks
from gateway.common.util.events import wait_at_most
from gateway.common.util.log import Log

UNSETTLED_MAX: Final = 1000  # in memory, per application
READ_S: Final = 1.0  # the longest wait for messages, or for room in the client's queue
COMMIT_S: Final = 0.05  # longest delay before acknowledgements are committed
REJOIN_S: Final = 2.0  # time to resubscribe after moving to another gateway
RETRY_S: Final = 0.2
FAILURES: Final = 3  # in a row before an error is reported; a reconnect causes fewer


@final
class Application:
    """Delivers messages to one APPLICATION-type client, on the event loop. ``up`` is set while the external log engine
    is connected.

    ``on_event`` only notes a change of the session. The driver then calls ``settle``, which tells the engine, and opens
    a cursor while the client is connected and has filters. A cursor has two tasks: ``_read`` and ``_commit``.
    """

    def __init__(self, client_id: str, engine: Engine, turn: Turn, log: Log, up: asyncio.Event) -> None:
        self.client_id = client_id
        self.dirty = True  # has changes that the engine has not seen
        self.lag: int | None = None  # unread messages at the last measurement
        self._engine = engine
        self._turn = turn
        self._port = turn.router.port(EnginePort)
        self._log = log
        self._up = up
        self._filters: list[str] = []
        self._connected = False
        self._fresh = False  # the client asked for a clean start, so the next cursor ignores the saved position
        self._forget: bool | None = None  # the position is to be deleted: True = on all gateways, False = on this one
        self._cursor: Cursor | None = None
        self._retired: list[Cursor] = []  # no longer read; ``settle`` commits and closes them
        self._tasks: list[asyncio.Task[None]] = []
        self._room = asyncio.Event()
        self._filters_changed = asyncio.Event()
        self._acked = asyncio.Event()
        self._errors: dict[str, str] = {}  # by activity
        self._starved = 0  # measurements in a row that found a backlog and no delivery

    @property
    def over(self) -> bool:
        """Return whether the application can be discarded."""
        return not (self.dirty or self._filters or self._connected or self._retired or self._forget is not None)

    def on_event(self, event: EngineEvent) -> None:
        self.dirty = True
        if event.kind == CLOSED:
            self._connected = False
            self._retire()
        elif event.kind == ENDED:
            self._retire()
            self._connected, self._filters, self._fresh = False, [], False
            self._forget = bool(self._forget) or event.fresh
        else:
            self._filters = event.filters
            if event.kind == OPENED:
                self._connected, self._fresh = True, event.fresh
        self._room.set()
        self._filters_changed.set()

    def settled(self, position: int) -> None:
        """Record that the core has acknowledged or dropped this message."""
        cursor = self._cursor
        if cursor is None and self._retired:
            cursor = self._retired[-1]
        if cursor is not None:
            cursor.ack(position)
            self._acked.set()
            self._room.set()

    def failed(self, activity: str, error: str) -> None:
        """Log the error, and show it in the status until the activity succeeds."""
        if self._errors.get(activity) != error:
            text = f"engine {self._engine.name}: {self.client_id}: {error} (cannot {activity})"
            self._log.noise("engine application", text, "warning")
        self._errors[activity] = error

    def _retire(self) -> None:
        self._errors = {activity: error for activity, error in self._errors.items() if activity == "subscribe"}
        self._starved = 0
        for task in self._tasks:
            task.cancel()
        self._tasks = []
        if self._cursor is not None:
            self._retired.append(self._cursor)
            self._cursor = None

    async def settle(self) -> None:
        """Send pending changes to the engine. After EngineDown they remain pending."""
        for cursor in self._retired:
            with contextlib.suppress(EngineError):
                await cursor.committed()
            await cursor.close()
        self._retired = []
        if self._forget is not None:
            await self._engine.forget(self.client_id, self._forget)
            self._forget = None
        self.dirty = False
        try:
            await self._tell()
        except BaseException:
            self.dirty = True
            raise
        self._errors.pop("subscribe", None)

    async def _tell(self) -> None:
        """Bring the engine in line with the client's connection and filters."""
        filters, cursor = self._filters, self._cursor
        earliest = self._port.earliest(self.client_id)
        if not self._connected:
            if filters:
                await self._engine.declare(self.client_id, filters, earliest)
        elif cursor is None:
            if filters:
                cursor = await self._engine.open(self.client_id, filters, earliest, self._fresh)
                if not self._is_connected():
                    self._retired.append(cursor)
                    self.dirty = True
                    return
                self._fresh = False
                self._cursor = cursor
                self._tasks = [asyncio.create_task(self._read(cursor)), asyncio.create_task(self._commit(cursor))]
        elif not filters:
            self._retire()
            self._forget = True
            self.dirty = True
        elif not self._missing(cursor.before):
            await cursor.narrow(filters)

    def _is_connected(self) -> bool:
        """Return whether the client is still connected. It may have disconnected during an await."""
        return self._connected

    def _missing(self, before: Sequence[str]) -> bool:
        """Return whether the application has yet to restore subscriptions that it had on another gateway."""
        return any(filter not in self._filters for filter in before)

    async def close(self) -> None:
        """Shut down. Messages with uncommitted acknowledgements will be redelivered."""
        self._retire()
        for cursor in self._retired:
            with contextlib.suppress(EngineError, TimeoutError):
                async with asyncio.timeout(1):
                    await cursor.committed()
            await cursor.close()
        self._retired = []

    # reading

    async def _read(self, cursor: Cursor) -> None:
        failures = 0
        while True:
            try:
                if failures:
                    await cursor.resume()
                await self._rejoin(cursor)
                await self._turn_of(cursor)
                failures = 0
                self._errors.pop("read", None)
            except CursorTaken as e:
                self._log.info(f"{self.client_id}: {e}")
                self._port.taken(self.client_id, self._turn.now())
                self._turn.touch()
                return
            except Exception as e:
                failures += 1
                if not isinstance(e, EngineError):
                    self._log.defect(f"engine, {self.client_id}", e)
                if failures >= FAILURES or not isinstance(e, EngineDown):
                    self.failed("read", str(e) or type(e).__name__)
                await asyncio.sleep(min(failures, 10) * RETRY_S)
                await self._up.wait()

    async def _rejoin(self, cursor: Cursor) -> None:
        """Give a client from another gateway time to resubscribe before skipping messages for its old filters."""
        if not cursor.before:
            return
        loop = asyncio.get_running_loop()
        end = loop.time() + REJOIN_S
        while self._missing(cursor.before) and loop.time() < end:
            self._filters_changed.clear()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout_at(end):
                    await self._filters_changed.wait()
        await cursor.narrow(self._filters)

    async def _turn_of(self, cursor: Cursor) -> None:
        """Read one batch into the client's queue, or wait for room there. Keep to the client's drain rate."""
        room = self._port.room(self.client_id, UNSETTLED_MAX)
        if room <= 0:
            self._room.clear()
            await wait_at_most(self._room, READ_S)
            return
        rate = self._port.drain_rate(self.client_id)
        entries = await cursor.read(min(room, max(1, rate // 50)) if rate else room, READ_S)
        if cursor.at_end():
            self._port.caught_up(self.client_id, self._turn.now())
        if not entries:
            return
        self._starved = 0
        self._errors.pop("receive", None)
        self._port.bring(self.client_id, self._arrived(entries), self._turn.now())
        self._turn.touch()
        if rate:
            await asyncio.sleep(len(entries) / rate)

    def _arrived(self, entries: Sequence[EngineEntry]) -> list[Arrived]:
        now, utc = self._turn.now(), read_clocks().wall_ms
        out: list[Arrived] = []
        for position, (topic, payload, qos, retain, props, expires_ms) in entries:
            deadline = max(1, now + expires_ms - utc) if expires_ms else 0
            out.append(Arrived(position, topic.encode(), payload, qos, retain, props, deadline))
        return out

    async def _commit(self, cursor: Cursor) -> None:
        failures = 0
        while True:
            await self._acked.wait()
            await asyncio.sleep(COMMIT_S)
            self._acked.clear()
            try:
                await cursor.committed()
                failures = 0
                self._errors.pop("commit", None)
            except EngineError as e:
                failures += self._up.is_set()
                if failures >= FAILURES:
                    self.failed("commit", str(e))
                self._acked.set()  # retry even without new acknowledgements
                await asyncio.sleep(RETRY_S)

    # status

    async def measure(self) -> None:
        """Measure the consumer lag, and detect a cursor that stands still without an error. Raises EngineDown."""
        cursor = self._cursor
        self.lag = None if cursor is None else await cursor.lag()
        idle = self._port.room(self.client_id, UNSETTLED_MAX) == UNSETTLED_MAX
        self._starved = self._starved + 1 if self.lag and idle else 0
        if self._starved >= FAILURES:
            self.failed("receive", "the engine holds unread messages but delivers none")
        else:
            self._errors.pop("receive", None)

    def view(self) -> ApplicationRow:
        return {
            "client_id": self.client_id,
            "connected": self._connected,
            "reads": self._cursor is not None,
            "lag": self.lag,
            "error": next((f"cannot {activity}: {error}" for activity, error in self._errors.items()), None),
        }
