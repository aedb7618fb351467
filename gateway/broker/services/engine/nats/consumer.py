"""JetStream consumers: one per application, recreated each time it is opened.

They are named APPLICATION_NUMBER. The highest number is current and the others are deleted. A new consumer starts after
the highest acknowledgement floor of its predecessors.
"""

import asyncio
import contextlib
import hashlib
import json
import logging
import re
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Final, TypedDict, cast, final

import nats.errors
from nats.aio.client import Client as Connection
from nats.aio.msg import Msg
from nats.aio.subscription import Subscription

from gateway.broker.services.engine.base.protocol import (
    CursorTaken,
    EngineDown,
    EngineEntry,
    EngineError,
    EngineRecord,
    EngineRefused,
)
from gateway.broker.services.engine.nats.subjects import cover
from gateway.common.errors import reraised

PENDING_MAX: Final = 10_000  # unacknowledged messages per consumer
ACK_WAIT_S: Final = 3_600  # long, because automatic redelivery would break the order
BEAT_S: Final = 1.0  # heartbeat interval of a pull
PULL_S: Final = 30.0  # after which the server ends a pull request
SILENCE_S: Final = 3.0  # without a message or heartbeat, after which a pull counts as lost
READ_BYTES: Final = 1_048_576  # per pull, but at least one message

NO_CONSUMER: Final = 10014  # JetStream's error code for a consumer that does not exist

log: Final = logging.getLogger(__name__)


class ApiError(TypedDict, total=False):
    """The ``error`` of a JetStream response."""

    code: int
    err_code: int
    description: str


class ConsumerInfo(TypedDict):
    """The fields of JetStream's description of a consumer that are used here."""

    created: str
    config: dict[str, Any]  # an update must send back the options that are unknown here
    delivered: dict[str, int]
    ack_floor: dict[str, int]
    num_pending: int
    num_ack_pending: int
    num_waiting: int


@final
class Consumers:
    """Manages the JetStream consumers. ``request(subject, payload, timeout_s)`` sends a request to the server. Raises
    EngineDown.
    """

    def __init__(
        self, stream: str, identity: str, timeout_s: float, request: Callable[[str, bytes, float], Awaitable[bytes]]
    ) -> None:
        self.stream = stream
        self.connection: Connection | None = None
        self.timeout_s = timeout_s
        self.request = request
        self.identity = identity  # this gateway's suffix for consumer names
        self.epoch = ""  # the stream's creation time; positions are valid within one epoch
        self.rested: dict[str, tuple[str, set[int]]] = {}  # application -> epoch, out-of-order acks
        self.reserved: dict[str, int] = {}  # name prefix -> start of a consumer that could not be created yet
        self.fallen_off = 0
        self.streams_lost = 0
        self._offline: dict[str, Sequence[str]] = {}  # application -> filters
        self._stranded: set[str] = set()  # offline applications whose consumer was lost with the stream
        self._idle: dict[str, tuple[object, int]] = {}  # consumer -> its state and backlog when last seen idle
        self._cursors: dict[NatsCursor, Subscription | None] = {}

    def lost(self) -> None:
        """Handle a lost connection."""
        self.connection = None
        for cursor in self._cursors:
            cursor.wake()

    async def enter(self, cursor: NatsCursor) -> str:
        """Create a new inbox subject, so that deliveries to earlier inboxes are ignored."""
        await self.leave(cursor)
        connection = self.connection
        if connection is None:
            raise EngineDown("not connected")
        inbox = connection.new_inbox()
        self._cursors[cursor] = None
        with reraised((OSError, nats.errors.Error), as_=EngineDown):
            self._cursors[cursor] = await connection.subscribe(inbox, cb=cursor.heard, pending_bytes_limit=0)
        return inbox

    async def leave(self, cursor: NatsCursor) -> None:
        heard = self._cursors.pop(cursor, None)
        if heard is not None:
            with contextlib.suppress(OSError, nats.errors.Error):
                await heard.unsubscribe()

    async def api(self, what: str, /, **body: object) -> Any:
        """Call the JetStream API, and return its JSON response."""
        return json.loads(await self.request(f"$JS.API.{what}", json.dumps(body).encode(), self.timeout_s))

    async def names(self) -> list[str]:
        found: list[str] = []
        while True:
            answer = await self.api(f"CONSUMER.NAMES.{self.stream}", offset=len(found))
            if "error" in answer:
                raise EngineDown(str(answer["error"].get("description")))
            page = answer.get("consumers") or []
            found += page
            if not page or len(found) >= answer["total"]:
                return found

    async def of(self, application: str) -> list[str]:
        """List an application's consumers, the current one last."""
        start = base(application) + "_"
        return sorted(
            name for name in await self.names() if name.startswith(start) and _NUMBER.fullmatch(name[len(start) :])
        )

    async def info(self, name: str) -> ConsumerInfo | None:
        answer = await self.api(f"CONSUMER.INFO.{self.stream}.{name}")
        error = answer.get("error")
        if error is None:
            self._count_losses(name, answer)
            return cast(ConsumerInfo, answer)
        if error.get("err_code") == NO_CONSUMER:
            return None
        raise _fault(name, error)

    def _count_losses(self, name: str, info: ConsumerInfo) -> None:
        """Count messages that left the backlog without being delivered. New arrivals can mask losses, so this is a
        lower bound.
        """
        before = self._idle.pop(name, None)
        if info["num_waiting"] or any(cursor.name == name for cursor in self._cursors):
            return
        state = (info["created"], info["delivered"]["consumer_seq"], subjects_of(info))
        self._idle[name] = state, info["num_pending"]
        if before is None:
            return
        state_before, pending_before = before
        lost = pending_before - info["num_pending"]
        if state_before == state and lost > 0:
            self.fallen_off += lost
            log.warning("stream %s: %d messages fell off unread by consumer %s", self.stream, lost, name)

    async def all(self) -> list[ConsumerInfo]:
        """Describe all consumers, including those of other gateways.

        Raises EngineDown if one disappears meanwhile, because it may have been replaced.
        """
        names = await self.names()
        self._idle = {name: self._idle[name] for name in names if name in self._idle}
        infos: list[ConsumerInfo] = []
        for name in names:
            info = await self.info(name)
            if info is None:
                raise EngineDown(f"consumer {name} is gone")
            infos.append(info)
        return infos

    async def make(self, name: str, application: str, filters: Sequence[str], begin: int, earliest: bool) -> None:
        """Create a consumer at position ``begin``; 0 = the default position for a new consumer."""
        config = {
            "durable_name": name,
            "name": name,
            "ack_policy": "explicit",
            "ack_wait": ACK_WAIT_S * 1_000_000_000,
            "max_deliver": -1,
            "max_ack_pending": PENDING_MAX,
            "replay_policy": "instant",
            "filter_subjects": cover(self.stream, filters),
            "metadata": {"application": application, "filters": json.dumps(list(filters))},
        }
        if not begin and not earliest:
            begin = self.reserved.get(base(application), 0)
        if begin:
            config |= {"deliver_policy": "by_start_sequence", "opt_start_seq": begin}
        else:
            config["deliver_policy"] = "all" if earliest else "new"
        await self._create(name, config, "create")

    async def change(self, name: str, filters: Sequence[str]) -> None:
        """Update a consumer. Raises EngineDown, also if it was deleted."""
        info = await self.info(name)
        if info is None:
            raise EngineDown(f"consumer {name} is gone")
        config = info["config"]
        config["filter_subjects"] = cover(self.stream, filters)
        config.pop("filter_subject", None)
        config.setdefault("metadata", {})["filters"] = json.dumps(list(filters))
        await self._create(name, config, "update")

    async def _create(self, name: str, config: dict[str, Any], action: str) -> None:
        body = {"stream_name": self.stream, "config": config, "action": action}
        answer = await self.api(f"CONSUMER.CREATE.{self.stream}.{name}", **body)
        if "error" in answer:
            raise _fault(name, answer["error"])

    async def delete(self, names: Sequence[str]) -> None:
        for name in names:
            await self.api(f"CONSUMER.DELETE.{self.stream}.{name}")

    def numbered(self, application: str, number: int) -> str:
        """Build a consumer name that is unique even if two gateways pick the same number."""
        return f"{base(application)}_{number:08d}{self.identity}"

    def found_stream(self, epoch: str) -> None:
        """Note the stream's creation time. Another one means that its messages and consumers are gone."""
        if self.epoch and epoch != self.epoch:
            log.warning("stream %s was lost and created again: its unread messages are gone", self.stream)
            self.streams_lost += 1
            self.fallen_off += sum(pending for _, pending in self._idle.values())
            self._idle = {}
            self._stranded = set(self._offline)
        self.epoch = epoch

    def stranded(self) -> dict[str, Sequence[str]]:
        """Return the filters of the applications that must be declared again before the next append."""
        return {name: filters for name, filters in self._offline.items() if name in self._stranded}

    def opened(self, application: str) -> None:
        self._offline.pop(application, None)
        self._stranded.discard(application)

    async def declare(self, application: str, filters: Sequence[str], earliest: bool) -> None:
        self._offline[application] = filters
        earliest = earliest or application in self._stranded  # the new stream has nothing that it has seen
        if filters and not await self.of(application):
            await self.make(self.numbered(application, 1), application, filters, 0, earliest)
        self._stranded.discard(application)

    async def forget(self, application: str, wherever: bool) -> None:
        self.rested.pop(application, None)
        self._offline.pop(application, None)
        found = await self.of(application)
        await self.delete([name for name in found if wherever or name.endswith(self.identity)])


_NUMBER: Final = re.compile(r"\d{8}[0-9a-f]{8}")
_SAFE: Final = re.compile(r"[A-Za-z0-9-]{1,64}")


def _fault(name: str, error: ApiError) -> EngineError:
    """Classify a JetStream API error. Only status 503 indicates a problem beyond this consumer."""
    kind = EngineDown if error.get("code") == 503 else EngineRefused
    return kind(f"consumer {name}: {error.get('description')}")


def base(application: str) -> str:
    """Return the application's prefix for consumer names."""
    if _SAFE.fullmatch(application):
        return application
    return "x_" + hashlib.sha256(application.encode()).hexdigest()[:40]


def floor(info: ConsumerInfo) -> int:
    """Return the position up to which all messages are acknowledged or are older than the consumer's start."""
    acked: int = info["ack_floor"]["stream_seq"]
    begun: int = info["config"].get("opt_start_seq", 0)
    return max(acked, begun - 1)


def subjects_of(info: ConsumerInfo) -> list[str]:
    config = info["config"]
    return list(config.get("filter_subjects") or [config.get("filter_subject") or ">"])


def filters_of(info: ConsumerInfo) -> list[str]:
    try:
        found = json.loads((info["config"].get("metadata") or {}).get("filters", "[]"))
    except ValueError:
        return []
    return [name for name in found if isinstance(name, str)] if isinstance(found, list) else []


@final
class NatsCursor:
    """Implements ``engine.base.protocol.Cursor``.

    ``resume`` creates the consumer. ``read`` sends pull requests, whose messages arrive at ``heard``. ``ack`` only
    notes an acknowledgement, and ``committed`` sends them. ``before`` has the filters of the previous consumer, which
    apply too until ``narrow``.
    """

    def __init__(
        self,
        consumers: Consumers,
        application: str,
        filters: Sequence[str],
        earliest: bool,
        fresh: bool,
        record: Callable[[Msg], EngineRecord],
    ) -> None:
        self.before: Sequence[str] = ()
        self._consumers = consumers
        self._application = application
        self._filters = list(filters)
        self._earliest = earliest
        self._fresh = fresh
        self._record = record
        self._name = ""
        self._inbox = ""
        self._last = 0  # last position read
        self._handed: dict[int, str] = {}  # unacknowledged position -> reply subject
        self._done: set[int] = set()  # acknowledged, possibly out of order
        self._epoch = ""
        self._acks: list[str] = []  # not sent yet
        self._given = 0  # the server's number of the last delivery of this consumer
        self._came: deque[Msg] = deque()  # delivered by the server, and not yet returned by ``read``
        self._left = 0  # messages left in the current pull
        self._heard = 0.0
        self._at_end = False
        self._event = asyncio.Event()
        self._trouble: EngineError | None = None  # what the next ``read`` raises

    @property
    def name(self) -> str:
        """The name of this cursor's JetStream consumer."""
        return self._name

    # opening

    async def resume(self) -> None:
        """Create this gateway's consumer, starting after the acknowledged messages."""
        consumers = self._consumers
        await self._drop()
        self._recall()
        names = await consumers.of(self._application)
        if self._name and names and names[-1] > self._name and not names[-1].endswith(consumers.identity):
            raise self._taken()
        begin = 0
        filters = self._filters
        if not self._fresh:
            infos = [info for name in names if (info := await consumers.info(name)) is not None]
            if infos:
                begin = max(floor(info) for info in infos) + 1
                if not self._name:
                    self.before = filters_of(infos[-1])
                    filters = [*filters, *(filter for filter in self.before if filter not in filters)]
            elif self._name:  # somebody has deleted it
                begin = min([*self._handed, *self._done, self._last + 1])
        number = int(names[-1][-16:-8]) + 1 if names else 1
        name = consumers.numbered(self._application, number)
        await consumers.make(name, self._application, filters, begin, self._earliest)
        self._name, self._fresh = name, False
        names = await consumers.of(self._application)
        await consumers.delete([other for other in names if other < name])
        if names and names[-1] > name:
            raise self._taken()
        self._given = 0
        self._trouble = None
        self._inbox = await consumers.enter(self)

    def _taken(self) -> CursorTaken:
        self._trouble = CursorTaken(f"{self._application} is connected to another gateway")
        return self._trouble

    def _recall(self) -> None:
        """Restore the known acknowledgements, unless the stream was recreated."""
        consumers = self._consumers
        epoch, ahead = consumers.rested.pop(self._application, ("", set()))
        if not self._fresh and epoch == consumers.epoch:
            self._done |= ahead
        if self._epoch and self._epoch != consumers.epoch:
            self._last = 0
            self._handed.clear()
            self._done.clear()
        self._epoch = consumers.epoch

    async def _drop(self) -> None:
        """Forget inflight messages. Messages that this gateway already acknowledged are acknowledged again on
        redelivery.
        """
        await self._consumers.leave(self)
        self._came.clear()
        self._acks.clear()
        self._left = 0
        self._event.clear()

    async def narrow(self, filters: Sequence[str]) -> None:
        if set(filters) != set(self._filters) or self.before:
            self._filters = list(filters)
            await self._consumers.change(self._name, filters)
            self.before = ()

    # reading

    async def heard(self, message: Msg) -> None:
        """Handle a message on the inbox."""
        self._heard = asyncio.get_running_loop().time()
        if message.reply.startswith("$JS.ACK."):
            self._came.append(message)
            self._left -= 1
        else:
            self._status(message)
        self._event.set()

    def _status(self, message: Msg) -> None:
        headers = message.headers or {}
        code, text = headers.get("Status", ""), headers.get("Description", "")
        if code == "100":
            return
        self._left = 0
        if code == "503" or (code == "409" and "deleted" in text.lower()):
            self._trouble = EngineDown(f"consumer {self._name} is gone, or has no leader")

    def wake(self) -> None:
        """Wake the reader after a lost connection."""
        self._trouble = EngineDown("the connection was lost")
        self._event.set()

    async def read(self, most: int, wait_s: float) -> list[EngineEntry]:
        loop = asyncio.get_running_loop()
        end = loop.time() + wait_s
        while True:
            self._event.clear()
            if self._trouble is not None:
                raise self._trouble
            entries = self._entries()
            if entries:
                return entries
            if self._left > 0 and loop.time() - self._heard > SILENCE_S:
                self._left = 0  # the server that had it is gone
            if self._left <= 0:
                await self._pull(most)
            if loop.time() >= end:
                self._at_end = True
                return []
            try:
                async with asyncio.timeout(min(end - loop.time(), SILENCE_S)):
                    await self._event.wait()
            except TimeoutError:
                continue

    def at_end(self) -> bool:
        return self._at_end

    async def _pull(self, most: int) -> None:
        connection = self._consumers.connection
        if connection is None:
            raise EngineDown("not connected")
        self._left = most
        self._heard = asyncio.get_running_loop().time()
        body = {
            "batch": most,
            "expires": int(PULL_S * 1e9),
            "idle_heartbeat": int(BEAT_S * 1e9),
            "max_bytes": max(READ_BYTES, connection.max_payload) + 65_536,
        }
        stream = self._consumers.stream
        with reraised((OSError, nats.errors.Error), as_=EngineDown):
            await connection.publish(
                f"$JS.API.CONSUMER.MSG.NEXT.{stream}.{self._name}", json.dumps(body).encode(), self._inbox
            )

    def _entries(self) -> list[EngineEntry]:
        entries: list[EngineEntry] = []
        while self._came:
            message = self._came.popleft()
            # The reply subject is $JS.ACK.STREAM.CONSUMER.DELIVERIES.STREAM_SEQ.CONSUMER_SEQ.TIME.PENDING. Its longer
            # form has a domain and an account hash before the stream.
            fields = message.reply.split(".")
            stream_seq, consumer_seq, _time, pending = fields[5:9] if len(fields) == 9 else fields[7:11]
            position, given = int(stream_seq), int(consumer_seq)
            if given > self._given + 1:  # a sequence gap: the missing messages must be delivered first
                self._trouble = EngineDown("messages were lost in transit")
                self._came.clear()
                break
            self._given = max(self._given, given)
            self._at_end = pending == "0"
            if position in self._handed:
                self._handed[position] = message.reply
            elif position <= self._last or position in self._done:
                self._acks.append(message.reply)
            else:
                self._last = position
                self._handed[position] = message.reply
                entries.append(EngineEntry(position, self._record(message)))
        return entries

    # acknowledging

    def ack(self, position: int) -> None:
        reply = self._handed.pop(position, None)
        if reply is not None:
            self._done.add(position)
            self._acks.append(reply)

    async def committed(self) -> None:
        connection = self._consumers.connection
        if connection is None:
            raise EngineDown("not connected")
        acks, self._acks = self._acks, []
        if not acks:
            return
        first = min(self._handed, default=self._last + 1)
        try:
            for reply in acks[:-1]:
                await connection.publish(reply, b"+ACK")
            await self._consumers.request(acks[-1], b"+ACK", self._consumers.timeout_s)
        except BaseException as e:
            self._acks[:0] = acks  # duplicate acks are harmless
            if isinstance(e, OSError | nats.errors.Error):
                raise EngineDown(str(e)) from e
            raise
        self._done = {position for position in self._done if position > first}

    async def lag(self) -> int:
        info = await self._consumers.info(self._name)
        return 0 if info is None else info["num_pending"] + info["num_ack_pending"] - len(self._acks)

    async def close(self) -> None:
        self._consumers.rested[self._application] = self._epoch, self._done
        await self._drop()
        self._handed.clear()
