"""Store a broker's messages in a file, and acknowledge each only after it is on disk."""

import asyncio
import os
import time
import uuid
from collections.abc import Callable
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path
from typing import Any, Final, final

from gateway.client import Client, Delivery
from gateway.common.base.carried_decisions import HINTS_KEY
from gateway.common.errors import os_errors_as
from gateway.common.util.files import BINARY, lock_now, sync_folder
from gateway.connectors.collect.files import File
from gateway.connectors.collect.output import FileError, Row

_BATCH_S: Final = 0.02  # a batch waits so long for more
_AGAIN_S: Final = 1.0  # before a file that cannot be written is tried again
_HELD: Final = 10  # pending batches before reading pauses
_ID: Final = "forebay-id"
_DIGITS: Final = 20  # limit for an ingest id; longer text is not parsed
_RECEIVED: Final = "forebay-received"
_HINTS: Final = HINTS_KEY.decode()
_CLOCK: Final = "forebay-clock"
_TIME_DIGITS: Final = 18  # the most that SQLite stores as an integer


@final
@dataclass(slots=True)
class Totals:
    """The counters of a run. ``lag_ms``: the age of the newest message with an arrival time, or -1."""

    stored: int = 0
    repeated: int = 0
    lag_ms: int = -1


@final
class ClientIdFile:
    """The client id of an output file. It is stored in a file beside it, which stays locked while in use."""

    def __init__(self, output: Path) -> None:
        self._path = output.with_name(output.name + ".id")
        self._file = -1
        self.client_id = ""
        self.is_new = False  # take() generated the id

    def take(self, wanted: str = "") -> str:
        """Return the stored client id.

        If there is none yet, store ``wanted`` or a random id first. Raises FileError.
        """
        with os_errors_as(FileError, f"{self._path}: cannot be written"):
            self._file = os.open(self._path, os.O_RDWR | os.O_CREAT | BINARY, 0o666)
            try:
                lock_now(self._file)
            except BlockingIOError:
                raise FileError(f"{self._path}: in use by another collector") from None
            client_id = os.read(self._file, 200).decode(errors="replace").strip()
            if not client_id:
                client_id = wanted or f"collect-{uuid.uuid4()}"
                self.is_new = True
                os.lseek(self._file, 0, os.SEEK_SET)
                os.write(self._file, client_id.encode() + b"\n")
                os.fsync(self._file)
                sync_folder(self._path.parent)
        if not client_id.isprintable() or "\ufffd" in client_id:
            raise FileError(f"{self._path}: expected a client id, found {client_id!r}")
        if wanted and client_id != wanted:  # the other session would go on queuing messages that nobody collects
            raise FileError(f"{self._path}: this output belongs to the client id {client_id}, not {wanted}")
        self.client_id = client_id
        return client_id

    def release(self) -> None:
        if self._file >= 0:
            os.close(self._file)
            self._file = -1


@final
class Collector:
    """Writes messages in batches, collecting the next batch while one is written.

    A batch closes at ``batch`` messages, 20 ms after its first one, or at the size of the last two batches if they were
    equal: that size is probably the broker's inflight limit.

    A failed write is retried indefinitely and reported through ``notify``; the broker keeps the unacknowledged ones.
    With ``count``, the run ends after that many messages (0 = no limit).
    """

    def __init__(self, file: File, batch: int, notify: Callable[[str], object], count: int | None = None) -> None:
        self.totals = Totals()
        self.ended = asyncio.Event()
        self._file, self._batch, self._notify, self._left = file, batch, notify, count
        self._client: Client | None = None
        self._waiting: list[Delivery] = []
        self._came = asyncio.Event()  # a message has arrived
        self._full = asyncio.Event()  # the batch has reached its goal
        self._is_broken = False  # writing the file fails, and that has been reported
        self._goal = batch  # messages at which this batch closes
        self._last = 0  # of the batch before

    def attach(self, client: Client) -> None:
        """Set the MQTT client. The collector pauses the client's reads for backpressure where Receive Maximum does not
        apply.
        """
        self._client = client

    def deliver(self, delivery: Delivery) -> None:
        """Add a message to the current batch."""
        if self._left is not None:
            if self._left <= 0:
                return
            self._left -= 1
        self._waiting.append(delivery)
        self._came.set()
        waiting = len(self._waiting)
        if waiting >= self._goal or self._left == 0:
            self._full.set()
            if waiting >= self._batch * _HELD and self._client is not None:
                self._client.hold(True)

    def stop(self) -> None:
        """Store the received messages and stop."""
        self.ended.set()
        self._left = 0
        self._came.set()
        self._full.set()

    async def run(self) -> None:
        """Run until stopped or ``count`` is reached, and all received messages are stored and acknowledged."""
        while True:
            while not self._waiting:
                if self.ended.is_set():
                    return
                self._came.clear()
                await self._came.wait()
            await self._wait_for_batch()
            taken, self._waiting = self._waiting[: self._batch], self._waiting[self._batch :]
            await self._store([row_of(delivery) for delivery in taken])
            for delivery in taken:
                delivery.ack()
            if self._client is not None and len(self._waiting) < self._batch:
                self._client.hold(False)
            if self._left == 0 and not self._waiting:
                self.ended.set()

    async def _wait_for_batch(self) -> None:
        """Wait until the batch is complete."""
        is_late = False
        if len(self._waiting) < self._goal and not self.ended.is_set():
            self._full.clear()
            try:
                async with asyncio.timeout(_BATCH_S):
                    await self._full.wait()
            except TimeoutError:
                is_late = True
        count = min(len(self._waiting), self._batch)
        if is_late or count != self._goal:
            self._goal = count if count == self._last else self._batch
        self._last = count

    async def _store(self, rows: list[Row]) -> None:
        while True:
            try:
                fresh = await asyncio.to_thread(self._file.write, rows)
                break
            except FileError as error:
                if not self._is_broken:
                    self._notify(f"{error}; retrying while the broker queues new messages")
                self._is_broken = True
                await asyncio.sleep(_AGAIN_S)
        if self._is_broken:
            self._is_broken = False
            self._notify("the file can be written again")
        self.totals.stored += fresh
        self.totals.repeated += len(rows) - fresh
        for row in reversed(rows):
            if row.arrived is not None:
                self.totals.lag_ms = max(0, row.received - row.arrived)
                break


def row_of(delivery: Delivery) -> Row:
    """Convert a delivery to the row that is stored."""
    properties, ingest = _properties(delivery)
    row = Row(
        delivery.topic, delivery.payload, delivery.qos, delivery.retain, time.time_ns() // 1_000_000, properties, ingest
    )
    user = dict(delivery.properties.user_properties)
    if _HINTS in user:
        row = row._replace(hints=user[_HINTS].encode())
    arrived = user.get(_RECEIVED, "")
    if not (ingest or _CLOCK in user) or not arrived.isdecimal() or len(arrived) > _TIME_DIGITS:
        return row
    return row._replace(arrived=int(arrived), clock=user.get(_CLOCK))


def _properties(delivery: Delivery) -> tuple[dict[str, Any], str]:
    """Return the MQTT 5.0 properties, and the gateway's ingest id and arrival time."""
    found = delivery.properties
    document: dict[str, Any] = {}
    user = dict(found.user_properties)
    # The arrival time has its own fields. It stays here only as part of a Sparkplug message's ingest properties.
    if pairs := [
        list(pair) for pair in found.user_properties if _ID in user or pair[0] not in (_RECEIVED, _CLOCK, _HINTS)
    ]:
        document["user"] = pairs
    if found.content_type is not None:
        document["content_type"] = found.content_type
    if found.response_topic is not None:
        document["response_topic"] = found.response_topic
    if found.correlation_data is not None:
        document["correlation_data"] = found.correlation_data.hex()
    if found.payload_format_indicator >= 0:
        document["payload_format"] = found.payload_format_indicator
    if found.message_expiry_interval >= 0:
        document["expiry_s"] = found.message_expiry_interval
    id, received = user.get(_ID, ""), user.get(_RECEIVED, "")
    # A later gateway passes the id on, but appends a time of its own. That pair is not unique among the first gateways.
    together = ((_ID, id), (_RECEIVED, received)) in pairwise(found.user_properties)
    is_ours = together and all(number.isdecimal() and len(number) <= _DIGITS for number in (id, received))
    return document, f"{id}/{received}" if is_ours else ""
