"""Run TLS on an accepted socket, so that a failed write ends only the writing.

A client that publishes, disconnects and closes while the gateway sends to it resets the connection. The event loop
then closes the socket with the client's last records unread. Only the loop's own TLS protocol can decrypt them, so it
is extended here. The path of ordinary reads and writes stays as it is.
"""

import asyncio
import asyncio.sslproto
import functools
import socket
import ssl
from typing import Any

from gateway.broker.net.unread import unread_input


async def accept_tls(
    sock: socket.socket, protocol: asyncio.Protocol, context: ssl.SSLContext, timeout_s: float
) -> None:
    """Complete the server's handshake, and connect ``protocol``. Raises OSError or TimeoutError."""
    loop = asyncio.get_running_loop()
    handshake: asyncio.Future[None] = loop.create_future()
    tls_class = _reading_after_reset(_tls_class_of(loop))
    tls = tls_class(loop, protocol, context, handshake, server_side=True, ssl_handshake_timeout=timeout_s)
    tls.descriptor, tls.handshake = sock.fileno(), handshake
    transport, _ = await loop.connect_accepted_socket(lambda: tls, sock)
    try:
        await handshake
    except BaseException:
        transport.close()
        raise


def _tls_class_of(loop: asyncio.AbstractEventLoop) -> type:
    if isinstance(loop, asyncio.BaseEventLoop):
        return asyncio.sslproto.SSLProtocol
    import uvloop.loop

    tls_class: type = getattr(uvloop.loop, "SSLProtocol")  # noqa: B009  # uvloop's type stubs omit it
    return tls_class


@functools.cache
def _reading_after_reset(tls_class: Any) -> Any:
    class ReadingAfterReset(tls_class):  # type: ignore[misc]
        __slots__ = ("descriptor", "handshake")

        def connection_lost(self, error: Exception | None) -> None:
            try:
                if isinstance(error, ConnectionError) and self.handshake.done():
                    _feed(self, unread_input(self.descriptor))
            finally:
                super().connection_lost(error)

    return ReadingAfterReset


def _feed(tls: asyncio.BufferedProtocol, records: bytes) -> None:
    while records:
        with memoryview(tls.get_buffer(len(records))) as buffer:
            size = min(len(buffer), len(records))
            buffer[:size] = records[:size]
        tls.buffer_updated(size)
        records = records[size:]
