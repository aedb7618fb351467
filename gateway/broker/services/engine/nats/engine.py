"""The NATS JetStream engine: one replicated stream, and one durable pull consumer per application.

Opening an application recreates its consumer. That notifies the gateway that had it, and redelivers its inflight
messages immediately and in order (see consumer.py).
"""

import asyncio
import base64
import contextlib
import json
import logging
import random
import secrets
from collections.abc import Callable, Sequence
from typing import Final, NamedTuple, final

import nats.errors
from nats.aio.client import Client as Connection
from nats.aio.msg import Msg

from gateway.broker.services.engine.base.credentials import Login
from gateway.broker.services.engine.base.protocol import (
    Cursor,
    EngineDown,
    EngineError,
    EngineRecord,
    EngineRefused,
    OnStored,
    Rejected,
    Unconfirmed,
)
from gateway.broker.services.engine.nats.consumer import ApiError, Consumers, NatsCursor
from gateway.broker.services.engine.nats.monitoring import syncs
from gateway.broker.services.engine.nats.stream import Stream
from gateway.broker.services.engine.nats.subjects import is_long, subject, topic
from gateway.common.status.engine import EngineLog

VERSION_MIN: Final = (2, 10)  # several filter subjects for one consumer
BURST: Final = 512  # records inflight
BURST_BYTES: Final = 1_048_576
HEADERS_MAX: Final = 65_535  # JetStream's limit, in bytes
META: Final = "Forebay"
TOPIC: Final = "Forebay-Topic"
ID: Final = "Nats-Msg-Id"
BEHIND: Final = "Nats-Expected-Last-Msg-Id"

# error codes of the server
DENIED: Final = 403  # our own status for a permissions violation
TOO_LARGE: Final = (10054, 10097)
STREAM_FAULTS: Final = (10002, 10109)  # account quota and sealed stream, which have status 400 like a bad message
WRONG_LAST_ID: Final = 10070
IN_PROCESS: Final = 10158
CONFLICTS: Final = (WRONG_LAST_ID, IN_PROCESS)


class NatsOptions(NamedTuple):
    """The NATS engine's options. ``identity`` is this gateway's unique, persistent ID of eight hex digits.
    ``timeout_s`` is per request.
    """

    servers: Sequence[str]
    identity: str
    stream: str
    replicas: int
    max_bytes: int
    monitors: Sequence[str]
    timeout_s: float
    login: Callable[[], Login] = Login


@final
class NatsEngine:
    """Implements ``engine.base.protocol.Engine``. ``lost`` is called when the connection drops."""

    name: Final = "nats"

    def __init__(self, options: NatsOptions, lost: Callable[[], None]) -> None:
        self._options = options
        self._lost = lost
        self._connection: Connection | None = None
        self._consumers = Consumers(options.stream, options.identity, options.timeout_s, self._request)
        self._stream = Stream(options.stream, options.replicas, options.max_bytes, self._consumers)
        self._subjects: list[str] = []  # the subjects of the current burst
        self._requests: dict[asyncio.Timeout, str] = {}  # subjects of pending requests
        self._run = secrets.token_hex(5)  # makes message IDs unique to this process
        self._size = BURST  # records in the next burst; fewer after a conflict with another gateway
        self._answers: dict[int, ApiError | None] = {}  # by index in the burst; None = stored
        self._all: asyncio.Future[None] | None = None  # resolved when the burst has its ``_expected`` answers
        self._expected = 0
        self._inbox = ""
        self._burst = 0  # the number of the current burst, by which late answers are ignored
        self._sync = "unknown"  # whether the servers sync each message to disk
        self._server = ""

    # the connection

    async def connect(self) -> None:
        await self.close()
        login = self._options.login()
        servers = list(self._options.servers)
        random.shuffle(servers)
        for server in servers[:-1]:
            with contextlib.suppress(EngineDown):
                await self._connect(server, login)
                return
        await self._connect(servers[-1], login)

    async def _connect(self, server: str, login: Login) -> None:
        o = self._options
        connection = Connection()
        try:
            await connection.connect(
                [server],
                name="forebay",
                allow_reconnect=False,  # unacknowledged records must be resent before later ones
                max_reconnect_attempts=1,
                reconnect_time_wait=0,
                connect_timeout=max(1, int(o.timeout_s)),
                ping_interval=max(1, int(o.timeout_s)),
                max_outstanding_pings=2,
                error_cb=self._on_error,
                closed_cb=self._closed,
                user=login.user or None,
                password=login.password or None,
                user_jwt_cb=(lambda: bytearray(login.token.encode())) if login.sign is not None else None,
                signature_cb=login.sign,
                tls=login.tls,
                pending_size=64 * 1024 * 1024,
            )
        except nats.errors.AuthorizationError as e:
            await connection.close()
            raise EngineRefused(f"{server}: {e}") from e
        except (OSError, TimeoutError, nats.errors.Error, ValueError) as e:
            await connection.close()
            why = connection.last_error if isinstance(e, nats.errors.NoServersError) else e
            # nats-py raises a plain Error for a login that is refused in the handshake
            kind = EngineRefused if "authorization violation" in str(why).lower() else EngineDown
            raise kind(f"{server}: {str(why) or 'no answer'}") from e
        self._connection = self._consumers.connection = connection
        try:
            await self._check(connection)
        except EngineError:
            await self.close()
            raise

    async def _check(self, connection: Connection) -> None:
        version = connection.connected_server_version
        self._server = f"{version.major}.{version.minor}.{version.patch}"
        if (version.major, version.minor) < VERSION_MIN:
            raise EngineRefused(
                f"nats-server {self._server} is too old: expected 2.10 or newer (several filter subjects)"
            )
        await self._stream.ensure()
        for application, filters in self._consumers.stranded().items():
            with contextlib.suppress(EngineRefused):  # its place is reserved, and the others must not wait for it
                await self.declare(application, filters, True)
        self._sync = await syncs(self._options.monitors)
        self._inbox = connection.new_inbox()
        await connection.subscribe(f"{self._inbox}.*.*", cb=self._on_answer, pending_bytes_limit=0)

    async def close(self) -> None:
        connection, self._connection = self._connection, None
        if connection is not None:
            self._consumers.lost()
            with contextlib.suppress(OSError, TimeoutError, nats.errors.Error):
                await connection.close()

    async def _closed(self) -> None:
        connection = self._connection
        if connection is not None and connection.is_closed:
            self._connection = None
            if self._all is not None and not self._all.done():
                self._all.set_exception(Unconfirmed("the connection was lost"))
            self._consumers.lost()
            self._lost()

    async def _on_error(self, error: Exception) -> None:
        """Fail the requests that the server denied, since they get no other reply. Network errors are also reported
        elsewhere.
        """
        if not isinstance(error, OSError | nats.errors.Error):
            logging.getLogger(__name__).error("nats", exc_info=error)
        _, found, denied = str(error).lower().partition("permissions violation for publish to ")
        if not found:
            return
        denied = denied.strip("\"'")
        for at, to in enumerate(self._subjects):
            if to.lower() == denied:
                self._answers.setdefault(at, {"code": DENIED, "description": f"no permission to publish to {to}"})
        self._finish()
        for timeout, to in self._requests.items():
            if to.lower() == denied and not timeout.expired():
                timeout.reschedule(0)

    # the control interface

    async def _request(self, what: str, payload: bytes, timeout_s: float) -> bytes:
        connection = self._connection
        if connection is None or connection.is_closed:
            raise EngineDown("not connected")
        denial = asyncio.timeout(None)
        try:
            async with denial:
                self._requests[denial] = what
                try:
                    answer = await connection.request(what, payload, timeout=timeout_s)
                finally:
                    del self._requests[denial]
        except nats.errors.NoRespondersError as e:
            raise EngineDown("JetStream does not answer: it is disabled or has no leader") from e
        except (OSError, TimeoutError, nats.errors.Error) as e:
            if denial.expired():
                raise EngineRefused(f"no permission to publish to {what}") from None
            raise EngineDown(str(e) or "no answer") from e
        return answer.data

    # appending

    async def append(self, number: int, records: Sequence[EngineRecord], on_stored: OnStored) -> None:
        done = 0
        while done < len(records):
            n, conflict = await self._send(number + done, records[done : done + self._size])
            done += n
            if n:
                on_stored(done)
            if conflict:  # another gateway appended in between, so the rest was rejected
                self._size = max(1, self._size // 2)
                if not n:
                    await asyncio.sleep(0.002)
            elif self._size < BURST:
                self._size = min(BURST, self._size + 8)

    def can_witness(self, record: EngineRecord) -> bool:
        return True

    async def append_ahead(self, number: int, record: EngineRecord, on_stored: OnStored) -> None:
        await self.append(number, [record], on_stored)

    async def _send(self, number: int, records: Sequence[EngineRecord]) -> tuple[int, bool]:
        """Send a burst of records. Return how many leading records were stored, and whether another gateway wrote in
        between.

        Each record after the first must directly follow its predecessor, so nothing is stored after a gap.
        """
        connection = self._connection
        if connection is None:
            raise EngineDown("not connected")
        self._burst += 1
        self._answers, self._subjects = {}, []
        waits = self._all = asyncio.get_running_loop().create_future()
        self._expected = len(records)
        size = 0
        try:
            for at, record in enumerate(records):
                size += len(record.payload)
                if (at and size > BURST_BYTES) or not await self._publish(connection, number + at, at, record):
                    self._expected = at
                    break
            self._finish()
            async with asyncio.timeout(self._options.timeout_s):
                await waits
        except TimeoutError:
            pass  # use the acknowledgements received so far
        except (OSError, nats.errors.Error) as e:
            raise Unconfirmed(str(e)) from e
        finally:
            self._all = None
        return self._judge()

    async def _publish(self, connection: Connection, number: int, at: int, record: EngineRecord) -> bool:
        """Send a record. If it is oversized, raise Rejected if it is the first of the burst, otherwise return False."""
        stream = self._options.stream
        to = subject(stream, record.topic)
        headers = {ID: f"{self._run}-{number}"}
        if at:
            headers[BEHIND] = f"{self._run}-{number - 1}"
        meta = describe(record)
        if meta:
            headers[META] = meta
        if is_long(stream, to):
            headers[TOPIC] = base64.b64encode(record.topic.encode()).decode()
        header_bytes = 12 + sum(len(key) + len(value) + 4 for key, value in headers.items())
        size = header_bytes + len(record.payload)
        limit = min(connection.max_payload, self._stream.largest(to))  # above max_payload, the server disconnects
        if header_bytes > HEADERS_MAX or size > limit:
            if at:
                return False
            if size > limit:
                raise Rejected(
                    f"{size} bytes exceed the limit of {limit} (max_payload, max_msg_size or max_bytes)", True
                )
            raise Rejected(f"properties and topic need {header_bytes} bytes of headers; JetStream allows 64 KiB", True)
        self._subjects.append(to)
        await connection.publish(to, record.payload, f"{self._inbox}.{self._burst}.{at}", headers)
        return True

    async def _on_answer(self, message: Msg) -> None:
        _, burst, at = message.subject.rsplit(".", 2)
        if int(burst) != self._burst:
            return
        if message.data:
            self._answers[int(at)] = json.loads(message.data).get("error")
        else:
            self._answers[int(at)] = {"code": 503, "description": "the stream has no leader"}
        self._finish()

    def _finish(self) -> None:
        waits = self._all
        if waits is not None and not waits.done() and len(self._answers) >= self._expected:
            waits.set_result(None)

    def _judge(self) -> tuple[int, bool]:
        """Return the result of ``_send`` from the answers. Only a failure of the first record raises."""
        for at in range(self._expected):
            error = self._answers.get(at, {})
            if error is None:
                continue
            conflict = error.get("err_code") in CONFLICTS
            if at or conflict:
                return at, conflict
            raise (
                _fault(self._options.stream, error)
                if at in self._answers
                else Unconfirmed(f"stream {self._options.stream}: no answer")
            )
        return self._expected, False

    # consumers

    async def declare(self, application: str, filters: Sequence[str], earliest: bool) -> None:
        async with self._stream.reserving(application):
            await self._consumers.declare(application, filters, earliest)

    async def open(self, application: str, filters: Sequence[str], earliest: bool, fresh: bool) -> Cursor:
        cursor = NatsCursor(self._consumers, application, filters, earliest, fresh, self._record)
        async with self._stream.reserving(application):
            await cursor.resume()
        self._consumers.opened(application)
        return cursor

    async def forget(self, application: str, wherever: bool) -> None:
        await self._consumers.forget(application, wherever)
        await self._stream.release(application)

    def _record(self, message: Msg) -> EngineRecord:
        headers = message.headers or {}
        stream = self._options.stream
        name = headers.get(TOPIC)
        if name:
            name = base64.b64decode(name).decode()
        else:
            name = topic(stream, message.subject)
        return described(name, message.data, headers.get(META, ""))

    # upkeep

    async def trim(self) -> None:
        await self._stream.trim()

    async def stats(self) -> EngineLog:
        info = await self._stream.info()
        state, cluster = info["state"], info.get("cluster") or {}
        replicas = cluster.get("replicas") or []
        behind = [replica["name"] for replica in replicas if replica.get("offline") or not replica.get("current")]
        return {
            "server": f"nats-server {self._server}",
            "messages": state["messages"],
            "bytes": state["bytes"],
            "replicas": info["config"]["num_replicas"],
            "replicas_behind": behind,
            "sync": self._sync,
            "fallen_off": self._consumers.fallen_off,
            "streams_lost": self._consumers.streams_lost,
            "created": self._consumers.epoch,
            "warnings": list(self._stream.warnings.values()),
        }


def _fault(stream: str, error: ApiError) -> EngineError:
    """Classify the error reply to a message. An unknown "bad request" may be temporary, so it is treated like a missing
    reply.
    """
    text = f"stream {stream}: {error.get('description', 'refused')}"
    too_large = error.get("err_code") in TOO_LARGE or "large" in error.get("description", "")
    if too_large or error.get("code") == DENIED:
        return Rejected(text, too_large)
    return (
        Unconfirmed(text)
        if error.get("code") == 400 and error.get("err_code") not in STREAM_FAULTS
        else EngineDown(text)
    )


def describe(record: EngineRecord) -> str:
    """Encode a record's metadata as a header value; "" = plain QoS 1."""
    parts: list[str] = []
    if not record.qos:
        parts.append("q=0")
    if record.retain:
        parts.append("r=1")
    if record.expires_ms:
        parts.append(f"e={record.expires_ms}")
    if record.props:
        parts.append(f"p={base64.b64encode(record.props).decode()}")
    return ";".join(parts)


def described(topic: str, payload: bytes, text: str) -> EngineRecord:
    """Decode the metadata header written by ``describe``, skipping invalid parts. Messages from other programs do not
    have it.
    """
    qos, retain, props, expires_ms = 1, False, b"", 0
    for part in text.split(";") if text else ():
        key, _, value = part.partition("=")
        try:
            if key == "q":
                qos = 1 if value == "1" else 0
            elif key == "r":
                retain = value == "1"
            elif key == "e":
                expires_ms = int(value)
            elif key == "p":
                props = base64.b64decode(value, validate=True)
        except ValueError:
            continue
    return EngineRecord(topic, payload, qos, retain, props, expires_ms)
