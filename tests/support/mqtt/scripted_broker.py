"""A scripted broker on a real listener, whose packets the test supplies as bytes."""

import asyncio
import ssl
from collections.abc import Awaitable, Callable
from typing import Self, final

CONNECT, PUBLISH, PUBACK, PUBREC, PUBREL, PUBCOMP, SUBSCRIBE, UNSUBSCRIBE, PINGREQ, DISCONNECT = (
    1,
    3,
    4,
    5,
    6,
    7,
    8,
    10,
    12,
    14,
)
CONNACK = "20 03 00 00 00"
RESUMED = "20 03 01 00 00"
CONNACK_4 = "20 02 00 00"
WAIT_S = 60.0


@final
class Peer:
    """One client connection. ``seen`` has all packets received from it."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, version: int) -> None:
        self.seen: list[bytes] = []
        self.version = version
        self._reader, self._writer = reader, writer

    async def packet(self) -> bytes:
        """Return the next packet. Raises IncompleteReadError at the end of the stream."""
        async with asyncio.timeout(WAIT_S):
            frame = await self._reader.readexactly(2)
            while frame[-1] & 0x80:
                frame += await self._reader.readexactly(1)
            left = sum((byte & 0x7F) << 7 * i for i, byte in enumerate(frame[1:]))
            frame += await self._reader.readexactly(left)
        self.seen.append(frame)
        return frame

    async def until(self, kind: int) -> bytes:
        """Return the next packet of a type. Earlier packets are recorded and skipped."""
        while True:
            frame = await self.packet()
            if frame[0] >> 4 == kind:
                return frame

    async def over(self) -> None:
        """Read until the client closes."""
        try:
            while True:
                await self.packet()
        except asyncio.IncompleteReadError, ConnectionError:
            pass

    def send(self, *packets: str | bytes) -> None:
        """Send bytes, or a hex string."""
        for packet in packets:
            self._writer.write(bytes.fromhex(packet) if isinstance(packet, str) else packet)

    async def greet(self, connack: str = "") -> bytes:
        """Read the CONNECT and send a CONNACK."""
        connect = await self.until(CONNECT)
        self.send(connack or (CONNACK if self.version == 5 else CONNACK_4))
        return connect

    async def nothing(self) -> None:
        """Check that the client sends nothing for a short time."""
        try:
            async with asyncio.timeout(0.1):
                frame = await self._reader.readexactly(1)
        except TimeoutError:
            return
        raise AssertionError(f"it sent {frame.hex()}")

    def cut(self) -> None:
        self._writer.transport.abort()


@final
class Scripted:
    """A listener that runs one script per connection, in order. A failing script fails the test."""

    def __init__(
        self,
        *scripts: Callable[[Peer], Awaitable[None]],
        version: int = 5,
        tls: ssl.SSLContext | None = None,
    ) -> None:
        self.port = 0
        self.peers: list[Peer] = []
        self._scripts = list(scripts)
        self._version = version
        self._tls = tls
        self._tasks: list[asyncio.Task[None]] = []

    async def __aenter__(self) -> Self:
        self._server = await asyncio.start_server(self._accept, "127.0.0.1", 0, ssl=self._tls)
        self.port = self._server.sockets[0].getsockname()[1]
        return self

    async def __aexit__(self, *_: object) -> None:
        self._server.close()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    async def played(self) -> None:
        """Wait for the started scripts, and raise the first exception."""
        async with asyncio.timeout(WAIT_S):
            await asyncio.gather(*self._tasks)

    def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if not self._scripts:
            writer.transport.abort()
            return
        peer = Peer(reader, writer, self._version)
        self.peers.append(peer)
        self._tasks.append(asyncio.ensure_future(self._play(self._scripts.pop(0), peer, writer)))

    async def _play(self, script: Callable[[Peer], Awaitable[None]], peer: Peer, writer: asyncio.StreamWriter) -> None:
        try:
            await script(peer)
        finally:
            writer.close()
