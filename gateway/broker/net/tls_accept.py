"""Run TLS on an accepted socket, so that the gateway can also read that socket itself.

The gateway does that for batched reads, and after a failed write: a client that publishes, disconnects and closes
while the gateway sends to it resets the connection, and the event loop would close the socket with the client's last
records unread. Only the loop's own TLS protocol can decrypt such records, so it is extended here. The path of ordinary
reads and writes stays as it is.
"""

import asyncio
import asyncio.sslproto
import functools
import socket
import ssl
from typing import Any

lazy import uvloop.loop

from gateway.broker.net.connection import MqttProtocol, TlsSocket
from gateway.broker.net.unread import unread_input


async def accept_tls(
    sock: socket.socket, protocol: asyncio.Protocol | MqttProtocol, context: ssl.SSLContext, timeout_s: float
) -> asyncio.Transport:
    """Complete the server's handshake, connect ``protocol``, and return the transport of the socket.

    Raises OSError or TimeoutError.
    """
    loop = asyncio.get_running_loop()
    handshake: asyncio.Future[None] = loop.create_future()
    tls_class = _with_direct_reads(_tls_class_of(loop))
    tls = tls_class(loop, protocol, context, handshake, server_side=True, ssl_handshake_timeout=timeout_s)
    tls.descriptor, tls.handshake = sock.fileno(), handshake
    tls.reader = protocol  # MQTT, or the WebSocket around it
    tls.mqtt = protocol if isinstance(protocol, MqttProtocol) else None  # None with WebSocket
    transport, _ = await loop.connect_accepted_socket(lambda: tls, sock)
    try:
        await handshake
    except BaseException:
        transport.close()
        raise
    return transport


def _tls_class_of(loop: asyncio.AbstractEventLoop) -> type:
    if isinstance(loop, asyncio.BaseEventLoop):
        return asyncio.sslproto.SSLProtocol
    tls_class: type = getattr(uvloop.loop, "SSLProtocol")  # noqa: B009  # uvloop's type stubs omit it
    return tls_class


@functools.cache
def _with_direct_reads(tls_class: Any) -> Any:
    class WithDirectReads(tls_class):  # type: ignore[misc]
        __slots__ = ("descriptor", "handshake", "mqtt", "reader")

        def connection_made(self, transport: asyncio.Transport) -> None:
            if self.mqtt is not None:
                self.mqtt.attach_tls(self.descriptor, TlsSocket(transport, functools.partial(_feed, self)))
            super().connection_made(transport)

        def eof_received(self) -> object:
            self._pass_on_records()
            return super().eof_received()

        def _pass_on_records(self) -> None:
            """Decrypt what was read while the connection was paused, which the loop would discard at its end."""
            if self.handshake.done():
                self.reader.read_to_end()
                self.get_buffer(1)
                self.buffer_updated(0)

        def connection_lost(self, error: Exception | None) -> None:
            try:
                if self.mqtt is not None:
                    self.mqtt.release_socket()
                if isinstance(error, ConnectionError) and self.handshake.done():
                    self._pass_on_records()
                    _feed(self, unread_input(self.descriptor))
            finally:
                super().connection_lost(error)

    return WithDirectReads


def _feed(tls: asyncio.BufferedProtocol, records: bytes) -> None:
    while records:
        with memoryview(tls.get_buffer(len(records))) as buffer:
            size = min(len(buffer), len(records))
            buffer[:size] = records[:size]
        tls.buffer_updated(size)
        records = records[size:]
