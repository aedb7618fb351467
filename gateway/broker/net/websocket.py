"""MQTT over WebSocket, server and client side. Imported only if a listener or uplink uses it.

Packets need not align with frames [MQTT-6.0.0-2], so partial frames are forwarded and at most one read is buffered.
"""

import asyncio
import contextlib
import ipaddress
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from typing import Any, Final, cast, final
from urllib.parse import urlsplit

from wsproto import ConnectionType, WSConnection
from wsproto.events import (
    AcceptConnection,
    BytesMessage,
    CloseConnection,
    Event,
    Ping,
    RejectConnection,
    Request,
    TextMessage,
)
from wsproto.frame_protocol import CloseReason
from wsproto.utilities import LocalProtocolError, RemoteProtocolError

from gateway.broker.net.unread import unread_input
from gateway.mqtt.wrong_protocol import HTTP, protocol_of

SUBPROTOCOL: Final = "mqtt"  # [MQTT-6.0.0-3]
OLD_SUBPROTOCOL: Final = "mqttv3.1"  # used by clients older than 3.1.1
HANDSHAKE_TIMEOUT_S: Final = 10.0


class WebSocketError(ConnectionError):
    """The other side does not speak MQTT over WebSocket; the text is one line."""


@final
class WebSocketStream(asyncio.Transport):
    """A WebSocket connection as a byte stream. Each ``write`` is one binary frame [MQTT-6.0.0-1]."""

    def __init__(self, socket: asyncio.Transport, session: WSConnection) -> None:
        super().__init__()
        self._socket = socket
        self._session = session
        self._sent_close = False
        self._is_ending = False  # the peer has ended the connection, so reading no longer pauses

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        return self._socket.get_extra_info(name, default)

    def write(self, data: bytes | bytearray | memoryview) -> None:
        if data and not self._sent_close and not self._socket.is_closing():
            self._socket.write(self._session.send(BytesMessage(data=bytes(data))))

    def can_write_eof(self) -> bool:
        return True

    def write_eof(self) -> None:
        """Send the close frame, and keep reading until the peer responds."""
        self.send_close(CloseReason.NORMAL_CLOSURE)

    def close(self) -> None:
        """Send the close frame, flush and close."""
        self.send_close(CloseReason.NORMAL_CLOSURE)
        self._socket.close()

    def abort(self) -> None:
        self._socket.abort()

    def send_close(self, code: int) -> None:
        """Send the close frame at most once."""
        if self._sent_close or self._socket.is_closing():
            return
        self._sent_close = True
        with contextlib.suppress(LocalProtocolError):  # both sides have closed
            self._socket.write(self._session.send(CloseConnection(code=code)))

    def is_closing(self) -> bool:
        return self._sent_close or self._socket.is_closing()

    def pause_reading(self) -> None:
        if not self._is_ending:
            self._socket.pause_reading()

    def read_to_end(self) -> None:
        self._is_ending = True
        if not self._socket.is_closing():
            self._socket.resume_reading()

    def resume_reading(self) -> None:
        self._socket.resume_reading()

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        self._socket.set_write_buffer_limits(high, low)

    def get_write_buffer_size(self) -> int:
        return self._socket.get_write_buffer_size()

    def send_event(self, event: Event) -> None:
        """Send a control frame."""
        if not self._sent_close and not self._socket.is_closing():
            self._socket.write(self._session.send(event))


class WebSocket(asyncio.Protocol, ABC):
    """Drives the asyncio protocol ``inner`` once the handshake is complete."""

    def __init__(self, inner: asyncio.Protocol, role: ConnectionType, handshake_s: float) -> None:
        self._handshake_s = handshake_s
        self._inner = inner
        self._session = WSConnection(role)
        self._socket: asyncio.Transport | None = None
        self._descriptor = -1  # of a socket without TLS
        self._stream: WebSocketStream | None = None  # once it is open
        self._timer: asyncio.TimerHandle | None = None
        self._over = False  # discard further input

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._socket = cast(asyncio.Transport, transport)  # uvloop's transport is duck-typed
        sock = transport.get_extra_info("socket")
        if sock is not None and transport.get_extra_info("ssl_object") is None:
            self._descriptor = sock.fileno()
        self._timer = asyncio.get_running_loop().call_later(self._handshake_s, self._too_late)

    def data_received(self, data: bytes) -> None:
        if self._over:
            return
        try:
            self._session.receive_data(data)
            for event in self._session.events():
                if not self._over:
                    self._on_event(event)
        except RemoteProtocolError as e:
            protocol = "" if self._session.client else protocol_of(data)
            wrong = f"the client uses {protocol}, but this port expects WebSocket" if protocol not in ("", HTTP) else ""
            self._fail(wrong or str(e), e.event_hint)
        except (LocalProtocolError, UnicodeError) as e:  # header lines are decoded by the library
            self._fail(str(e), None)

    def read_to_end(self) -> None:
        """Like ``MqttProtocol.read_to_end``."""
        if self._stream is not None:
            self._stream.read_to_end()

    def eof_received(self) -> bool:
        return False

    def connection_lost(self, exc: Exception | None) -> None:
        if isinstance(exc, ConnectionError) and self._stream is not None and self._descriptor >= 0:
            self.data_received(unread_input(self._descriptor))
        self._over = True
        self._stop_timer()
        if self._stream is not None:
            self._inner.connection_lost(exc)
        else:
            self._failed(str(exc) if exc is not None else "closed during the handshake")
        self._socket = self._stream = None

    def pause_writing(self) -> None:
        if self._stream is not None:
            self._inner.pause_writing()

    def resume_writing(self) -> None:
        if self._stream is not None:
            self._inner.resume_writing()

    @abstractmethod
    def _on_handshake(self, event: Event) -> None:
        """Handle an event received before the connection is open."""

    @abstractmethod
    def _failed(self, why: str) -> None:
        """Report a failed handshake."""

    def _on_event(self, event: Event) -> None:
        stream = self._stream
        if stream is None:
            self._on_handshake(event)
        elif isinstance(event, BytesMessage):
            if event.data:
                self._inner.data_received(bytes(event.data))
        elif isinstance(event, Ping):
            stream.send_event(event.response())
        elif isinstance(event, CloseConnection):  # from the peer, or from wsproto after a protocol error
            self._end(stream, event.code)
        elif isinstance(event, TextMessage):
            self._end(stream, CloseReason.UNSUPPORTED_DATA)

    def _end(self, stream: WebSocketStream, code: int) -> None:
        self._over = True
        stream.send_close(code)
        if self._socket is not None:
            self._socket.close()

    def _open(self) -> None:
        assert self._socket is not None
        self._stop_timer()
        self._stream = WebSocketStream(self._socket, self._session)
        self._inner.connection_made(self._stream)

    def _fail(self, why: str, answer: Event | None) -> None:
        """Abort the handshake."""
        self._over = True
        socket = self._socket
        if socket is None:
            return
        if self._stream is not None:
            socket.abort()
            return
        if isinstance(answer, RejectConnection) and not self._session.client:
            with contextlib.suppress(LocalProtocolError):  # the request is too malformed for a response
                socket.write(self._session.send(answer))
        self._failed(why)
        socket.close()

    def _too_late(self) -> None:
        if self._socket is not None:
            self._over = True
            self._failed("timed out")
            self._socket.abort()

    def _stop_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None


@final
class ServerWebSocket(WebSocket):
    """The server side. ``refused`` is called once with the reason of a failed handshake.

    A browser's ``Origin`` must be the address that it connects to or be in ``origins`` ("*" = any), because the browser
    may be on a network where clients need no password. An unlisted origin with the listener's host name may be a
    client library, or a page that uses DNS rebinding; it is let through after a call of ``require_login``.
    """

    def __init__(
        self,
        inner: asyncio.Protocol,
        origins: Sequence[str],
        refused: Callable[[str], None],
        require_login: Callable[[], None],
        handshake_s: float = HANDSHAKE_TIMEOUT_S,
    ) -> None:
        super().__init__(inner, ConnectionType.SERVER, handshake_s)
        self._require_login = require_login
        self._origins = origins
        self._refused: Callable[[str], None] | None = refused

    def _on_handshake(self, event: Event) -> None:
        if not isinstance(event, Request):
            return
        offered = [name for name in event.subprotocols if name in (SUBPROTOCOL, OLD_SUBPROTOCOL)]
        headers = {name.lower(): value for name, value in event.extra_headers}
        origin = headers.get(b"origin", b"").decode("latin-1")
        allowed = origin_allowed(origin, event.host, self._origins)
        if not offered:
            self._fail("WebSocket without the subprotocol mqtt", RejectConnection(status_code=400))
        elif not allowed and not _own_host(origin, event.host):
            self._fail(
                f"WebSocket origin {origin[:200]!r} is not allowed (see websocket.origins)",
                RejectConnection(status_code=403),
            )
        else:
            if not allowed:
                self._require_login()
            assert self._socket is not None
            self._socket.write(self._session.send(AcceptConnection(subprotocol=offered[0])))
            self._open()

    def _failed(self, why: str) -> None:
        refused, self._refused = self._refused, None
        if refused is not None and not self._stream:
            refused(why)


@final
class ClientWebSocket(WebSocket):
    """The client side. ``opened`` resolves to the stream or to WebSocketError."""

    def __init__(self, inner: asyncio.Protocol, host: str, path: str) -> None:
        super().__init__(inner, ConnectionType.CLIENT, HANDSHAKE_TIMEOUT_S)
        self.opened: asyncio.Future[WebSocketStream] = asyncio.get_running_loop().create_future()
        self.refused_with = 0  # the HTTP status, if the server refuses the handshake
        self._request = Request(host=host, target=path, subprotocols=[SUBPROTOCOL])

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        assert self._socket is not None
        self._socket.write(self._session.send(self._request))

    def _on_handshake(self, event: Event) -> None:
        if isinstance(event, AcceptConnection):
            if event.subprotocol != SUBPROTOCOL:
                self._fail("the server did not accept the subprotocol mqtt", None)
                return
            self._open()
            if not self.opened.done():
                assert self._stream is not None
                self.opened.set_result(self._stream)
        elif isinstance(event, RejectConnection):
            self.refused_with = event.status_code
            self._fail(f"the server answers with HTTP status {event.status_code}", None)

    def _failed(self, why: str) -> None:
        if not self.opened.done():
            self.opened.set_exception(WebSocketError(f"no WebSocket: {why}"))


def origin_allowed(origin: str, host: str, origins: Sequence[str]) -> bool:
    """Check ``origin`` ("" = not a browser) against the request's ``host``.

    An unlisted host name is not trusted, because of DNS rebinding.
    """
    if not origin or "*" in origins or origin in origins:
        return True
    name = _own_host(origin, host)
    try:
        return name == "localhost" or ipaddress.ip_address(name) is not None
    except ValueError:
        return False


def _own_host(origin: str, host: str) -> str:
    """Return the origin's host if the request is addressed to it, or else ""."""
    try:
        name = urlsplit(origin).hostname
        return name if name and name == urlsplit("//" + host).hostname else ""
    except ValueError:
        return ""
