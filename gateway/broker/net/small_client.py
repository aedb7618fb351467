"""The small MQTT client of Forebay's own processes and checks.

It has one connection and never reconnects, and it acknowledges a message only when told to. It runs on an event loop,
over any transport or over the control socket (``through_tunnel``). A thread without an event loop gives it a socket
with ``use_blocking``, and then calls only ``send``, ``write`` and ``packets``.
"""

import asyncio
import contextlib
import socket
import time
from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Final, cast, final

from gateway.mqtt.decode import Decoder
from gateway.mqtt.encode import encode, encode_ack, encode_publish
from gateway.mqtt.errors import PacketError
from gateway.mqtt.packets import (
    PUBACK,
    V5,
    Ack,
    Connack,
    Connect,
    Disconnect,
    Filter,
    Packet,
    Pingreq,
    Pingresp,
    Publish,
    Suback,
    Subscribe,
)
from gateway.mqtt.reasons import reason_name

FAILURE: Final = 0x80  # the lowest reason code of a failure
UNREAD_BYTES_MAX: Final = 1_048_576  # then the socket is not read until the caller asks for more packets
_RECEIVE_BYTES: Final = 262_144


class ClientError(Exception):
    """A step failed. ``code`` is the broker's reason code, if it sent one."""

    def __init__(self, step: str, why: str, code: int = 0) -> None:
        super().__init__(f"{step}: {why}")
        self.step, self.why, self.code = step, why, code


class RejectedError(ClientError):
    """The broker refused a SUBSCRIBE or a PUBLISH. The connection is still open."""


@final
class SmallClient(asyncio.Protocol):
    """Its methods raise ClientError on a refusal, a lost connection, or no answer within ``timeout_s``.

    Several tasks may wait at once, each for another kind of packet.
    """

    def __init__(self, version: int, timeout_s: float | None) -> None:
        self.closed = asyncio.Event()
        self.write: Callable[[bytes], None]  # sends an encoded packet
        self._version = version
        self._timeout_s = timeout_s
        self._decoder = Decoder(0, version)
        self._decoder.any_failure_code = True
        self._transport: asyncio.Transport
        self._socket: socket.socket
        self._is_paused = False
        self._arrived = asyncio.Event()
        self._unclaimed: defaultdict[type[Packet], deque[Packet]] = defaultdict(deque)
        self._end_reason = ""  # why no more packets will come
        self._end_code = 0
        self._close_reason = ""  # becomes the end reason when all that was received has been decoded
        self._publishing = asyncio.Lock()

    @classmethod
    async def through_tunnel(cls, tunnel: socket.socket, timeout_s: float | None) -> SmallClient:
        """Return an MQTT 5.0 client that owns a socket from ``control_client.open_tunnel``."""
        client = cls(V5, timeout_s)
        await asyncio.get_running_loop().create_unix_connection(lambda: client, sock=tunnel)
        return client

    # The transport's callbacks

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self.write = self._transport.write

    def data_received(self, data: bytes) -> None:
        self._decoder.feed(data)
        if self._decoder.buffered > UNREAD_BYTES_MAX and not self._is_paused:
            self._is_paused = True
            self._transport.pause_reading()
        self._arrived.set()

    def connection_lost(self, exc: Exception | None) -> None:
        self._close_reason = f"the connection is closed: {exc}" if exc else "the connection is closed"
        self.write = lambda packet: None  # uvloop would raise; the next wait for a packet reports the end
        self.closed.set()
        self._arrived.set()

    # Sending

    def send(self, packet: Packet) -> None:
        self.write(encode(packet, self._version))

    def acknowledge(self, message: Publish) -> None:
        """Send the PUBACK of a QoS 1 message. A QoS 0 message needs none."""
        if message.qos:
            self.send(Ack(PUBACK, message.packet_id))

    def acknowledge_all(self, packet_ids: Iterable[int]) -> None:
        """Send many PUBACKs in one write. A QoS 0 message has the id 0, and needs none."""
        self.write(b"".join([encode_ack(PUBACK, packet_id, 0, self._version) for packet_id in packet_ids if packet_id]))

    def close(self) -> None:
        """Close the connection without a DISCONNECT, after what was written has been sent."""
        self._transport.close()

    # Requests and their answers

    async def connect(self, packet: Connect) -> Connack:
        self.send(packet)
        connack = await self.expect("CONNECT", Connack)
        if connack.reason:
            raise ClientError("CONNECT", describe(connack.reason), connack.reason)
        return connack

    async def subscribe(self, topic: str, qos: int) -> int:
        """Return the granted QoS."""
        self.send(Subscribe(1, [Filter(topic, qos)]))
        code = (await self.expect("SUBSCRIBE", Suback)).reasons[0]
        if code >= FAILURE:
            raise RejectedError("SUBSCRIBE", f"{topic}: {describe(code)}", code)
        return code

    async def publish(self, topic: str, payload: bytes) -> None:
        """Publish at QoS 1 and wait for the PUBACK. Concurrent calls take turns."""
        async with self._publishing:
            self.write(encode_publish(self._version, topic.encode(), payload, 1, False, False, 1, b""))
            code = (await self.expect("PUBLISH", Ack)).reason
        if code >= FAILURE:
            raise RejectedError("PUBLISH", f"{topic}: {describe(code)}", code)

    async def publish_all(self, topic: str, payloads: Sequence[bytes]) -> list[bytes]:
        """Publish at QoS 1 in one write, and wait for all PUBACKs. Return the payloads that were rejected."""
        async with self._publishing:
            packets = [
                encode_publish(self._version, topic.encode(), payload, 1, False, False, packet_id, b"")
                for packet_id, payload in enumerate(payloads, 1)
            ]
            self.write(b"".join(packets))
            answers = [await self.expect("PUBLISH", Ack) for _ in payloads]
        return [payloads[answer.packet_id - 1] for answer in answers if answer.reason >= FAILURE]

    async def keep_alive(self, interval_s: float) -> None:
        """Send a PINGREQ at intervals, until the connection ends."""
        while True:
            await asyncio.sleep(interval_s)
            self.send(Pingreq())
            await self.expect("PINGREQ", Pingresp)

    # Receiving

    async def receive(self) -> Publish:
        """Wait for the next message, without a timeout. It is safe to cancel: no message is lost."""
        return await self._wait_for("delivery", Publish)

    def receive_arrived(self) -> Publish | None:
        """Return the next message if it has already arrived."""
        waiting = self._unclaimed[Publish]
        if waiting:
            return cast(Publish, waiting.popleft())
        while (packet := self._decode("delivery")) is not None:
            if isinstance(packet, Publish):
                return packet
            self._unclaimed[type(packet)].append(packet)
        return None

    def ping(self) -> None:
        """Send a PINGREQ without reading on to its answer, which would pile up the messages before it."""
        self._unclaimed[Pingresp].clear()
        self.send(Pingreq())

    async def expect[P: Packet](self, step: str, kind: type[P]) -> P:
        """Return the next packet of this kind, and save the others for later calls."""
        if self._timeout_s is None:
            return await self._wait_for(step, kind)
        try:
            async with asyncio.timeout(self._timeout_s):
                return await self._wait_for(step, kind)
        except TimeoutError:
            raise ClientError(step, f"no answer within {self._timeout_s:g} s") from None

    async def outlasts(self, step: str, seconds: float) -> None:
        """Wait, and raise ClientError if the connection ends meanwhile."""
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(self.closed.wait(), seconds)
            await self.expect(step, Connect)  # never comes: this raises with the reason

    async def _wait_for[P: Packet](self, step: str, kind: type[P]) -> P:
        waiting = self._unclaimed[kind]
        while not waiting:
            if (packet := self._decode(step)) is not None:
                self._unclaimed[type(packet)].append(packet)
                continue
            if self._is_paused:
                self._is_paused = False
                self._transport.resume_reading()
            self._arrived.clear()
            await self._arrived.wait()
        return cast(P, waiting.popleft())

    def _decode(self, step: str) -> Packet | None:
        """Return the next packet that has arrived whole, or None if more bytes are needed."""
        if not self._end_reason:
            try:
                packet = self._decoder.next()
            except PacketError as error:
                self._end_reason = f"the response is not valid MQTT: {error.text}"
            else:
                if isinstance(packet, Disconnect):
                    self._end_reason = f"disconnected by the broker: {describe(packet.reason)}"
                    self._end_code = packet.reason
                elif packet is None and self._close_reason:
                    self._end_reason = self._close_reason
                else:
                    return packet
        raise ClientError(step, self._end_reason, self._end_code)

    # Without an event loop

    def use_blocking(self, connection: socket.socket) -> None:
        """Use a connected socket, which the caller closes."""
        self._socket = connection
        self.write = connection.sendall

    def packets(self, seconds: float) -> Iterator[Packet]:
        """Block, and yield the packets that arrive within this time. The rest waits for the next call."""
        end = time.monotonic() + seconds
        while True:
            packet = self._decode("delivery")
            if packet is not None:
                yield packet
            left = end - time.monotonic()
            if left <= 0:
                return
            if packet is None:
                self._socket.settimeout(left)
                try:
                    data = self._socket.recv(_RECEIVE_BYTES)
                except TimeoutError:
                    return
                if data:
                    self._decoder.feed(data)
                else:
                    self.connection_lost(None)


def describe(code: int) -> str:
    return f"{reason_name(code)} (0x{code:02x})"
