"""Inflight outgoing messages and the interface that persists them."""

import asyncio
import logging
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from typing import NamedTuple, Protocol, final

from gateway.client.types import LostError

_log = logging.getLogger("forebay.client")


class Change(NamedTuple):
    """An outbox update for one packet id. It stores ``frame`` if given, or marks PUBREL as due if ``released``;
    otherwise it deletes the entry.
    """

    packet_id: int
    frame: bytes | None
    released: bool = False


class Outbox(Protocol):
    """Persistent storage for unacknowledged outgoing messages."""

    def load(self) -> list[tuple[int, bytes, bool]]:
        """Return (packet id, PUBLISH, PUBREL is due) for each message, in the original send order."""

    def apply(self, changes: Sequence[Change]) -> None:
        """Persist all changes before returning. Called from a dedicated thread, one call at a time."""

    def close(self) -> None:
        """Release the storage. No further calls follow."""


@final
class Message:
    """An unacknowledged QoS 1 or 2 PUBLISH."""

    __slots__ = ("done", "frame", "packet_id", "pending", "released", "tried")

    def __init__(self, packet_id: int, frame: bytes) -> None:
        self.packet_id, self.frame = packet_id, frame  # DUP is not set
        self.done: asyncio.Future[int] | None = None
        self.pending = 0  # changes to persist before the next packet is sent
        self.released = False  # PUBREC came, PUBREL is due
        self.tried = False  # it was sent in this session

    def finish(self, code: int) -> None:
        if self.done is not None and not self.done.done():
            self.done.set_result(code)

    def fail(self, text: str) -> None:
        if self.done is not None and not self.done.done():
            self.done.set_exception(LostError(text))
            self.done.exception()  # suppress asyncio's "never retrieved" warning


@final
@dataclass(eq=False)
class OutboxWriter:
    """Writes changes to an outbox from a thread, with group commit.

    ``_on_disk`` receives the messages whose changes are all persisted. ``_failed`` receives the messages of a failed
    batch, and the error.
    """

    _outbox: Outbox
    _on_disk: Callable[[list[Message]], None]
    _failed: Callable[[list[Message], str], None]
    _changes: list[Change] = field(default_factory=list)
    _waiting: list[Message] = field(default_factory=list)
    _writing: asyncio.Task[None] | None = None
    _thread: ThreadPoolExecutor = field(default_factory=lambda: ThreadPoolExecutor(1, "outbox"))

    def load(self) -> list[Message]:
        """Load the previous run's inflight messages. Outbox errors propagate."""
        found = []
        for packet_id, frame, released in self._thread.submit(self._outbox.load).result():
            message = Message(packet_id, frame)
            message.released, message.tried = released, True
            found.append(message)
        return found

    def keep(self, message: Message, change: Change) -> None:
        """Persist a change; the message waits until it is on disk."""
        message.pending += 1
        self._changes.append(change)
        self._waiting.append(message)
        if self._writing is None:
            self._writing = asyncio.get_running_loop().create_task(self._write())

    def forget(self, packet_id: int) -> None:
        """Delete an acknowledged message with the next write. Losing the deletion only causes a duplicate."""
        self._changes.append(Change(packet_id, None))

    async def _write(self) -> None:
        loop = asyncio.get_running_loop()
        while self._waiting:
            changes, self._changes = self._changes, []
            waiting, self._waiting = self._waiting, []
            why = ""
            try:
                await loop.run_in_executor(self._thread, self._outbox.apply, changes)
            except Exception as error:
                _log.exception("the outbox cannot be written")
                why = f"the outbox cannot be written: {error}"
            for message in waiting:
                message.pending -= 1
            if why:
                self._failed(waiting, why)
            else:
                self._on_disk([message for message in waiting if message.pending == 0])
        self._writing = None

    async def close(self) -> None:
        """Write the pending changes and close the outbox."""
        if self._writing is not None:
            await self._writing
        await asyncio.get_running_loop().run_in_executor(self._thread, self._end)
        self._thread.shutdown()

    def _end(self) -> None:
        try:
            if self._changes:
                self._outbox.apply(self._changes)
        except Exception:
            _log.exception("the outbox cannot be written")
        self._outbox.close()
