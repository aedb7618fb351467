"""A clean MQTT session that publishes at QoS 0 and uses PINGREQ to confirm that the broker received the messages.

A broker answers PINGREQ only after it has read everything before it. A busy Forebay also answers a ping that has waited
for long, so only a prompt answer is a proof. Unlike the general client, this one writes whole batches, and uses
connections opened by the uplink's connection code.

``HostWatch`` and ``EdgeSession`` use a ``Link`` for one connection: they await ``open``, then call ``ping`` and
``check`` periodically. Every end goes through ``abort``, which drops the callbacks of unanswered pings, so that they
confirm nothing.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Iterable
from typing import Final, NamedTuple, cast, final

from gateway.broker.services.uplink.connect import OpenConnection, why
from gateway.broker.services.uplink.core_config import refusal
from gateway.common.base.stamp import REQUEST
from gateway.mqtt.decode import Decoder
from gateway.mqtt.encode import encode, encode_ack, encode_publish
from gateway.mqtt.errors import PacketError
from gateway.mqtt.packets import (
    PUBACK,
    V5,
    Connack,
    Connect,
    Disconnect,
    Filter,
    Packet,
    Pingresp,
    Properties,
    Publish,
    Suback,
    Subscribe,
)
from gateway.mqtt.pings import ping_hold_ms
from gateway.mqtt.reasons import reason_name

RESPONSE_TIMEOUT_S: Final = 20.0  # timeout for a CONNACK or SUBACK
PING_TIMEOUT_MS_MIN: Final = 5000  # shortest timeout for a PINGRESP
CLOSE_S: Final = 2.0
CLOCKS_DIFFER_PERCENT: Final = 10  # by which a time that the broker measures may be longer
INBOUND_BYTES_MAX: Final = 1_048_576
_PINGREQ: Final = b"\xc0\x00"
_WITH_WILL: Final = 0x04  # the MQTT 5 reason code "Disconnect with Will Message"


class LinkError(Exception):
    """The session could not be opened. ``lasting``: an early retry would not help. ``code`` is that of a CONNACK."""

    def __init__(self, text: str, lasting: bool = False, code: int = 0) -> None:
        super().__init__(text)
        self.lasting = lasting
        self.code = code


class Ping(NamedTuple):
    at: int
    on_response: Callable[[int], None] | None  # gets the time at which it was sent


@final
class Link(asyncio.Protocol):
    """A QoS 0 MQTT session. ``now`` returns monotonic ms. ``on_message`` gets the topic, payload and retain flag.

    The future ``closed`` is resolved with the reason for closing. Any data that arrives now was sent by the broker
    after the time ``fresh_at``.
    """

    def __init__(self, version: int, now: Callable[[], int], on_message: Callable[[str, bytes, bool], None]) -> None:
        self.closed: asyncio.Future[str] = asyncio.get_running_loop().create_future()
        self.sent_connect = False  # a CONNECT was sent
        self.accepted = False  # a CONNACK has accepted the connection
        self.is_trusted = False  # the broker is a Forebay that has admitted the login
        self.max_bytes = 0  # the broker's Maximum Packet Size; 0 = no limit
        self.keep_alive_ms = 0
        self.fresh_at = self.pinged_at = now()
        self._version = version
        self._now = now
        self._on_message = on_message
        self._decoder = Decoder(INBOUND_BYTES_MAX, version)
        self._decoder.passes_over = True
        self._decoder.any_failure_code = True
        self._transport: asyncio.Transport | None = None
        self._response: asyncio.Future[Packet | None] | None = None
        self._pings: deque[Ping] = deque()

    async def open(self, connection: OpenConnection, connect: Connect, filters: list[str]) -> list[str]:
        """Connect and subscribe; return the filters that were refused. Raises LinkError."""
        connection.take(self)
        self.sent_connect = True
        response = await self._request(connect, "CONNECT")
        if not isinstance(response, Connack):
            raise LinkError("CONNECT: the answer is not a CONNACK")
        if response.reason:
            text, lasting = refusal(response.reason, self._version)
            raise LinkError(f"CONNECT: {text}", lasting, response.reason)
        self.accepted = True
        properties = response.properties or Properties()
        self.is_trusted = REQUEST in properties.user_properties
        self.max_bytes = max(properties.maximum_packet_size, 0)
        self.keep_alive_ms = 1000 * (
            properties.server_keep_alive if properties.server_keep_alive > 0 else connect.keep_alive
        )
        if not filters:
            return []
        response = await self._request(Subscribe(1, [Filter(name, 1) for name in filters]), "SUBSCRIBE")
        if not isinstance(response, Suback) or len(response.reasons) != len(filters):
            raise LinkError("SUBSCRIBE: the answer is not its SUBACK")
        return [name for name, reason in zip(filters, response.reasons, strict=True) if reason >= 0x80]

    @property
    def buffered(self) -> int:
        """The number of bytes not yet written to the socket."""
        return 0 if self._transport is None else self._transport.get_write_buffer_size()

    @property
    def waiting_ms(self) -> int | None:
        """How long the oldest unanswered ping has waited; None if there is none."""
        return self._now() - self._pings[0].at if self._pings else None

    def publish(self, messages: Iterable[tuple[str, bytes]]) -> int:
        """Write the messages at once, and return their size."""
        version = self._version
        frames = b"".join(
            [
                encode_publish(version, topic.encode(), data, qos=0, retain=False, dup=False, packet_id=0, props=b"")
                for topic, data in messages
            ]
        )
        self._write(frames)
        return len(frames)

    def ping(self, on_response: Callable[[int], None] | None = None) -> None:
        self.pinged_at = self._now()
        self._pings.append(Ping(self.pinged_at, on_response))
        self._write(_PINGREQ)

    def is_proof(self, round_trip_ms: int) -> bool:
        """Tell whether a ping's answer has come so soon that the broker must have handled all earlier messages."""
        return round_trip_ms < ping_hold_ms(self.keep_alive_ms // 1000) * (100 - CLOCKS_DIFFER_PERCENT) // 100

    def check(self) -> None:
        """Close the connection if a ping has waited longer than the keep alive."""
        waited, timeout_ms = self.waiting_ms, max(self.keep_alive_ms, PING_TIMEOUT_MS_MIN)
        if waited is not None and waited > timeout_ms:
            self.abort(f"no answer within {timeout_ms / 1000:g} s")

    def publish_death(self, topic: str, payload: bytes) -> None:
        self._write(
            encode_publish(
                self._version, topic.encode(), payload, qos=1, retain=False, dup=False, packet_id=2, props=b""
            )
        )

    def disconnect(self, with_will: bool = False) -> None:
        """Close gracefully. ``with_will`` has an effect in MQTT 5 only."""
        transport = self._transport
        if transport is not None and self.accepted:
            self._write(encode(Disconnect(_WITH_WILL if with_will and self._version == V5 else 0), self._version))
            self._transport = None
            asyncio.get_running_loop().call_later(CLOSE_S, transport.abort)  # closing now could reset unsent bytes
        self.abort("closed by this gateway")

    def abort(self, reason: str) -> None:
        transport, self._transport = self._transport, None
        self._pings.clear()
        if not self.closed.done():
            self.closed.set_result(reason)
        if self._response is not None and not self._response.done():
            self._response.set_result(None)
        if transport is not None:
            transport.abort()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)

    def connection_lost(self, exc: Exception | None) -> None:
        self._transport = None
        self.abort("the remote has closed the connection" if exc is None else why(exc))

    def data_received(self, data: bytes) -> None:
        if self.closed.done():
            return
        self._decoder.feed(data)
        try:
            while not self.closed.done() and (packet := self._decoder.next()) is not None:
                self._on_packet(packet)
        except PacketError as e:
            self.abort(f"protocol error: {e.text}")

    def _on_packet(self, packet: Packet) -> None:
        if isinstance(packet, Publish):
            if packet.qos:
                self._write(encode_ack(PUBACK, packet.packet_id, 0, self._version))
            self._on_message(
                packet.topic.decode(errors="replace"), b"" if packet.cut else packet.payload, packet.retain
            )
        elif isinstance(packet, Pingresp) and self._pings:
            ping = self._pings.popleft()
            self.fresh_at = ping.at
            if ping.on_response is not None:
                ping.on_response(ping.at)
        elif isinstance(packet, Disconnect):
            self.abort(f"disconnected by the broker: {reason_name(packet.reason)} (0x{packet.reason:02x})")
        elif self._response is not None and not self._response.done():
            self._response.set_result(packet)

    async def _request(self, packet: Packet, name: str) -> Packet:
        response = self._response = asyncio.get_running_loop().create_future()
        self._write(encode(packet, self._version))
        if not self.closed.done():
            await asyncio.wait([response], timeout=RESPONSE_TIMEOUT_S)
        found: Packet | None = response.result() if response.done() else None
        if found is None:
            cause = self.closed.result() if self.closed.done() else f"no answer within {RESPONSE_TIMEOUT_S:g} s"
            raise LinkError(f"{name}: {cause}")
        return found

    def _write(self, data: bytes) -> None:
        if self._transport is not None and not self._transport.is_closing():
            self._transport.write(data)
