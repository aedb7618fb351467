"""An MQTT 5.0 and 3.1.1 client with manual acknowledgements.

gmqtt manages the connection; this package handles message flow (docs/design/architecture.md). An incoming message is
acknowledged only on ``Delivery.ack``. An outgoing one is retransmitted until the broker acknowledges it.
"""

import asyncio
import contextlib
import ssl
import uuid
from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final, final

from gateway.client.backoff import retry_for, until_closed
from gateway.client.gmqtt_session import Session
from gateway.client.inbound import Delivery, Incoming
from gateway.client.outbound import Sending
from gateway.client.outbox import Outbox
from gateway.client.subscriptions import Subscriptions
from gateway.client.types import (
    ENDED_FOR_GOOD,
    PERMANENT,
    LostError,
    Peer,
    RefusedError,
    Subscription,
    Will,
    named,
    peer_of,
    reason_of,
)
from gateway.mqtt import reasons
from gateway.mqtt.packets import V5, Connack, Properties

_RESPONSE_TIMEOUT_S: Final = 20.0
_CLOSE_TIMEOUT_S: Final = 1.0
_STEADY_S: Final = 10.0  # a connection that lasts this long resets the backoff
_UNLIMITED: Final = 65535  # the Receive Maximum that applies when none is given


@final
class Client:
    """An MQTT client whose session spans reconnects.

    Either call ``open`` (and ``reopen`` after ``lost``), or let ``run`` reconnect automatically.

    ``deliver`` receives each Delivery in order and may settle it later. ``on_connected`` receives Session Present
    before the first delivery. ``on_lost`` receives a readable reason when a connection is lost or ``run`` fails to
    connect. Callbacks must not block.

    ``receive_maximum`` limits unsettled deliveries (5.0 only; 0 = 65535). ``max_inflight`` limits outgoing messages,
    within the broker's Receive Maximum. An ``outbox`` persists them across restarts. ``clean`` applies only to the
    first connection; later ones resume the session if the broker still has it.
    """

    def __init__(
        self,
        host: str,
        port: int = 1883,
        *,
        client_id: str = "",
        version: int = V5,
        clean: bool = True,
        expiry_s: int = 0,
        receive_maximum: int = 0,
        packet_bytes_max: int = 0,
        max_inflight: int = 100,
        keepalive_s: int = 30,
        username: str | None = None,
        password: bytes | None = None,
        tls: ssl.SSLContext | None = None,
        will: Will | None = None,
        user_properties: Sequence[tuple[str, str]] = (),
        deliver: Callable[[Delivery], object] | None = None,
        on_connected: Callable[[bool], object] | None = None,
        on_lost: Callable[[str], object] | None = None,
        outbox: Outbox | None = None,
    ) -> None:
        self.where: str = f"{host}:{port}"
        self.client_id: str = client_id or f"forebay-{uuid.uuid4().hex[:16]}"
        self.version: int = version
        self.lost: asyncio.Event = asyncio.Event()  # the connection has ended
        self.connected: asyncio.Event = asyncio.Event()  # connected and subscribed
        self.session_present: bool = False  # on this connection
        self.peer: Peer = Peer()  # of this connection
        self.connections: int = 0  # total established
        self._address, self._tls, self._keepalive_s = (host, port), tls, keepalive_s
        self._expiry_s = expiry_s
        self._on_connected, self._on_lost = on_connected, on_lost
        self._changed = asyncio.Event()
        self._closing = asyncio.Event()
        self._connack: asyncio.Future[Connack] | None = None
        self._connecting: asyncio.Future[None] | None = None
        self._reason, self._text = 0, ""
        self._is_up = False  # accepted by CONNACK and still open
        self._loss_reported = False
        self._incoming = Incoming(version, receive_maximum or _UNLIMITED, deliver)
        properties: dict[str, Any] = {}
        if expiry_s:
            properties["session_expiry_interval"] = expiry_s
        if receive_maximum:
            properties["receive_maximum"] = receive_maximum
        if packet_bytes_max:
            properties["maximum_packet_size"] = packet_bytes_max
        if user_properties:
            properties["user_property"] = list(user_properties)
        self._session = Session(
            self.client_id,
            version,
            self._incoming,
            clean=clean,
            will=will,
            properties=properties,
            packet_bytes_max=packet_bytes_max,
        )
        self._session.on_connack, self._session.on_over = self._begin, self._end
        self._session.on_pong = self._changed.set
        if username is not None:
            self._session.set_auth_credentials(username, password)
        self._subscriptions = Subscriptions(self._session, self.where)
        self._sending = self._session.sending = Sending(version, self._session.ids, max_inflight, outbox)

    # Connections

    async def open(self) -> None:
        """Connect once and resume inflight messages. Raises LostError or RefusedError."""
        self._closing.clear()
        self.lost.clear()
        self._reason, self._text, self._loss_reported = 0, "", False
        answer = self._connack = asyncio.get_running_loop().create_future()
        connecting = self._connecting = asyncio.ensure_future(
            self._session.connect(
                *self._address, ssl=self._tls or False, keepalive=self._keepalive_s, version=self.version
            )
        )
        try:
            async with asyncio.timeout(_RESPONSE_TIMEOUT_S):
                waiting: set[asyncio.Future[Any]] = {connecting, answer}
                await asyncio.wait(waiting, return_when=asyncio.FIRST_COMPLETED)
                if connecting.done() and not connecting.cancelled():
                    connecting.result()
                if not connecting.cancelled():
                    self._check_connack(await answer)
                await connecting
            await self._subscriptions.restore(self.peer)
            self._sending.ready()
            if self.lost.is_set():
                raise self._loss()
        except BaseException as error:
            self._session.abort()
            self.lost.set()
            if isinstance(error, TimeoutError):
                raise LostError(f"{self.where}: no response to CONNECT") from None
            if isinstance(error, asyncio.CancelledError) and not _is_cancelled():
                raise LostError(f"{self.where}: closed while connecting") from None
            if isinstance(error, OSError):
                reason = error.strerror or str(error) or "the connection was closed"  # during the TLS handshake
                raise LostError(f"{self.where}: cannot connect: {reason}") from None
            raise
        finally:
            connecting.cancel()
            if answer.done() and not answer.cancelled():
                answer.exception()
            self._connack = self._connecting = None
        self.connected.set()

    def _check_connack(self, connack: Connack) -> None:
        """Raise RefusedError for a permanent refusal, LostError for a temporary one."""
        code = reason_of(connack, self.version)
        if code:
            reason_string = connack.properties.reason_string if connack.properties is not None else None
            text = f"{self.where}: connection refused ({named(code)}{': ' + reason_string if reason_string else ''})"
            raise RefusedError(text, code) if code in PERMANENT else LostError(text)

    def _begin(self, connack: Connack) -> None:
        """Set up the connection's state on CONNACK, before the next packet is handled."""
        if connack.reason == 0:
            assert self._session.wire is not None
            self.peer = peer_of(connack, self.version)
            self.session_present = connack.session_present
            self.connections += 1
            self._is_up = True
            if not connack.session_present:
                self._subscriptions.forget()
            if self._expiry_s and self.version == V5:
                self._session._clean_session = False
            self._incoming.connected(self._session.wire, connack.session_present)
            if self._on_connected is not None:
                self._on_connected(connack.session_present)
            self._sending.connected(self._session.wire, self.peer, connack.session_present)
        if self._connack is not None and not self._connack.done():
            self._connack.set_result(connack)

    def _end(self, reason: int, text: str) -> None:
        self._reason, self._text = reason, text
        was_up, self._is_up = self._is_up, False
        self._incoming.disconnected()
        self._sending.disconnected()
        self.connected.clear()
        self.lost.set()
        self._changed.set()
        if self._connack is not None and not self._connack.done():
            refused = f"{self.where}: connection refused ({named(reason)}{': ' + text if text else ''})"
            no_answer = LostError(f"{self.where}: no response to CONNECT")
            self._connack.set_exception(RefusedError(refused, reason) if reason in ENDED_FOR_GOOD else no_answer)
        elif was_up:
            self._report_loss(self.lost_reason())

    def _report_loss(self, why: str) -> None:
        """Report the loss of the connection, once per connection."""
        if self._on_lost is not None and not self._loss_reported and not self._closing.is_set():
            self._loss_reported = True
            self._on_lost(why)

    async def reopen(self, retry_s: float) -> None:
        """Reconnect with backoff for at most ``retry_s``. Raises LostError or RefusedError."""
        await retry_for(self.open, retry_s)

    async def run(self) -> None:
        """Stay connected until ``close``, reconnecting with a backoff of 100 ms to 30 s.

        Raises RefusedError on a permanent error. Session takeover counts as one: otherwise two clients with the same id
        would disconnect each other for ever.
        """
        await until_closed(self._run_connection, self._closing)

    async def _run_connection(self) -> None:
        """Run one connection. Raises LostError if it was short-lived, or RefusedError."""
        loop = asyncio.get_running_loop()
        if self._closing.is_set():
            return
        try:
            await self.open()
        except LostError as error:
            if not self._closing.is_set():
                self._report_loss(str(error))
            raise
        began = loop.time()
        await self.lost.wait()
        if self._closing.is_set():
            return
        if self._reason in ENDED_FOR_GOOD or loop.time() - began < _STEADY_S:
            raise self._loss()

    def _loss(self) -> LostError | RefusedError:
        if self._reason in ENDED_FOR_GOOD:
            return RefusedError(self.lost_reason(), self._reason)
        return LostError(self.lost_reason())

    def lost_reason(self) -> str:
        """Describe why the connection ended."""
        code = f" ({named(self._reason)}{': ' + self._text if self._text else ''})" if self._reason else ""
        return f"{self.where}: connection lost{code}"

    # Publishing

    async def send(
        self, topic: str, payload: bytes, qos: int = 1, retain: bool = False, properties: Properties | None = None
    ) -> asyncio.Future[int]:
        """Wait for room in the inflight window, send, and return a future of the broker's reason code.

        0x10 (no subscribers) is success; 0x80 and above is failure. The future fails with LostError if the client is
        closed first. QoS 1 and 2 are accepted while offline, up to the window size. Raises RefusedError if the message
        exceeds the broker's announced limits, ValueError if it cannot be encoded.
        """
        return await self._sending.publish(topic, payload, qos, retain, properties)

    async def publish(
        self, topic: str, payload: bytes, qos: int = 1, retain: bool = False, properties: Properties | None = None
    ) -> int:
        """Send, wait for the acknowledgement, and return its reason code (0 or 0x10).

        Raises RefusedError with the broker's code if the message is rejected; otherwise like ``send``.
        """
        code = await (await self._sending.publish(topic, payload, qos, retain, properties))
        if code >= 0x80:
            raise RefusedError(f"{self.where}: message to {topic} refused ({named(code)})", code)
        return code

    # Subscribing

    async def subscribe(self, subscriptions: Iterable[Subscription]) -> list[int]:
        """Subscribe, now and in every new session, and return the granted reason codes.

        Returns [] while offline, and raises LostError if the connection breaks; in both cases the next connection
        subscribes. Raises RefusedError, naming the filter, if the broker rejects one.
        """
        return await self._subscriptions.add(list(subscriptions), self.peer)

    async def unsubscribe(self, filters: Sequence[str]) -> None:
        """Remove the subscriptions. While offline, or after a LostError, the next connection does so."""
        await self._subscriptions.remove(filters, self.peer)

    # State

    @property
    def received(self) -> int:
        """The total number of deliveries."""
        return self._incoming.received

    @property
    def unsettled(self) -> int:
        """The number of QoS 1 and 2 deliveries on this connection that await ``ack`` or ``leave``, or are queued behind
        such a delivery.
        """
        return self._incoming.unsettled

    @property
    def left(self) -> int:
        """The number of deliveries left unacknowledged on this connection; each uses a ``receive_maximum`` slot."""
        return self._incoming.left

    @property
    def under_way(self) -> int:
        """The number of outgoing QoS 1 and 2 messages not yet acknowledged."""
        return self._sending.under_way

    def hold(self, is_held: bool) -> None:
        """Pause or resume reading: backpressure for QoS 0 and 3.1.1, which Receive Maximum does not limit."""
        self._session.hold(is_held)

    async def passed(self) -> None:
        """Ping the broker to confirm that it has read everything sent, including QoS 0. Raises LostError."""
        if not self._session.is_open:
            raise LostError(self.lost_reason())
        wire, wanted = self._session.wire, self._session.ping()
        while self._session.wire is wire and self._session.answers < wanted:
            self._changed.clear()
            await self._changed.wait()
        if self._session.wire is not wire:
            raise LostError(self.lost_reason())

    async def close(self, *, end_session: bool = False, with_will: bool = False) -> None:
        """Flush acknowledgements, disconnect and end ``run``. Unacknowledged messages stay in a persistent session.

        ``end_session`` discards the session (5.0 only). ``with_will`` makes the broker publish the will.
        """
        self._closing.set()
        if self._connecting is not None:
            self._connecting.cancel()
        session = self._session
        if session.is_open:
            with contextlib.suppress(TimeoutError, LostError):
                async with asyncio.timeout(_CLOSE_TIMEOUT_S):
                    await self._flush_acks()
        if session.is_open and not (with_will and self.version != V5):
            end = {"session_expiry_interval": 0} if end_session and self._expiry_s else {}
            code = reasons.DISCONNECT_WITH_WILL_MESSAGE if with_will else 0
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_CLOSE_TIMEOUT_S):
                    await session.disconnect(reason_code=code, **end)
        session.abort()
        await self._sending.close()

    async def _flush_acks(self) -> None:
        """Wait until the broker has read the last acknowledgements and QoS 2 flows are complete.

        Closing a socket with unread data sends a TCP reset, which may discard data that the broker has not read.
        """
        if self._incoming.received:
            await self.passed()
        while self._incoming.unreleased:
            await self.passed()
            await asyncio.sleep(0.005)


def _is_cancelled() -> bool:
    """Return whether this task was cancelled, rather than one that it awaits."""
    task = asyncio.current_task()
    return task is not None and task.cancelling() > 0
