"""Listening sockets: accept connections within the limits and pass them to the event loop."""

import asyncio
import contextlib
import errno
import os
import socket
import ssl
import struct
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final, cast, final

from gateway.broker.features.source_port import SourcePort
from gateway.broker.net.binding import ACCEPT_PAUSE_S, ListenError, address_text, is_loopback
from gateway.broker.net.connection import MqttProtocol, Turn
from gateway.broker.net.control_path import ShortPath
from gateway.broker.net.pending import PendingConnections
from gateway.broker.net.tls_accept import accept_tls
from gateway.common.base.acl import DEFAULT_REALM, NETWORK_REALM
from gateway.common.base.token_bucket import Bucket
from gateway.common.status.sessions import NOT_ADMITTED, TLS_FAILED
from gateway.common.util.log import Log
lazy from gateway.broker.net.websocket import ServerWebSocket

BACKLOG: Final = 4096  # the kernel cuts it to net.core.somaxconn
ACCEPTS_PER_TURN: Final = 16  # so that a connection burst does not delay connected clients
SHORT_OF_MEANS: Final = (errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM)

# listener kinds
TCP: Final = "tcp"
TLS: Final = "tls"
MTLS: Final = "mtls"
WS: Final = "ws"
WSS: Final = "wss"
UNIX: Final = "unix"
_ADDRESS_SUFFIXES: Final = {
    TCP: "",
    TLS: " (TLS)",
    MTLS: " (TLS with certificates)",
    WS: " (WebSocket)",
    WSS: " (WebSocket, TLS)",
    UNIX: "",
}
_NOT_TLS: Final = {  # OpenSSL's error -> the protocol that usually causes it
    "WRONG_VERSION_NUMBER": "plain MQTT",
    "RECORD_LAYER_FAILURE": "plain MQTT",  # from OpenSSL 3.2
    "HTTP_REQUEST": "plain HTTP or WebSocket",
}


def bind_unix(path: Path, mode: str) -> socket.socket:
    """Bind a Unix socket with the octal ``mode``, replacing a stale one. Raises ListenError."""
    sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    sock.setblocking(False)
    try:
        _remove_stale(path)
        with ShortPath(path) as short:
            sock.bind(short)
        path.chmod(int(mode, 8))
    except OSError as e:
        sock.close()
        raise ListenError(f"cannot listen on {path}: {e.strerror or e}") from e
    return sock


def _remove_stale(path: Path) -> None:
    """Remove a stale socket. Raises OSError if it is in use or is not a socket."""
    if not path.is_socket():
        return  # bind reports the error
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as probe, ShortPath(path) as short:
        try:
            probe.connect(short)
        except ConnectionRefusedError:
            path.unlink()
            return
    raise OSError(errno.EADDRINUSE, os.strerror(errno.EADDRINUSE))


@final
class Listener:
    """One listening socket.

    These attributes may change at any time and apply to new connections: ``tls`` (None = no usable certificate),
    ``anonymous`` (no user name needed), ``origins`` (allowed WebSocket origins), ``bucket`` (accept rate limit),
    ``handshake_s`` (for each of TLS and WebSocket) and ``refuses(host)`` (returns a rejection reason).
    """

    def __init__(
        self,
        sock: socket.socket,
        turn: Turn,
        log: Log,
        kind: str = TCP,
        path: Path | None = None,
        is_inherited: bool = False,
    ) -> None:
        """Wrap a listening socket. ``path`` is a Unix socket's file. With ``is_inherited``, the next process gets
        the socket, so the file is not removed.
        """
        self.kind = kind
        self.path = path
        self._is_inherited = is_inherited
        self.secure = kind in (TLS, MTLS, WSS)
        self.anonymous = False
        self.realm = DEFAULT_REALM
        self.tls: ssl.SSLContext | None = None
        self.handshake_s = 10.0
        self.origins: Sequence[str] = ()
        self.bucket: Bucket | None = None
        self.pending = PendingConnections()
        self.refuses: Callable[[str], str] = _welcome
        self.host: str = "unix" if kind == UNIX else sock.getsockname()[0]
        self.port: int = 0 if kind == UNIX else sock.getsockname()[1]
        self._sock = sock
        self._turn = turn
        self._log = log
        self._loop = asyncio.get_running_loop()
        self._starting: set[asyncio.Task[None]] = set()  # accepted, but the transport or TLS handshake is pending
        self._pause: asyncio.TimerHandle | None = None
        self._short = False

    @property
    def local(self) -> bool:
        """Whether the listener is reachable only from this machine."""
        return self.kind == UNIX or is_loopback(self.host)

    def __str__(self) -> str:
        address = str(self.path) if self.kind == UNIX else address_text(self.host, self.port)
        return address + _ADDRESS_SUFFIXES[self.kind]

    def start(self) -> None:
        """Start accepting connections. Raises ListenError if another process took the port after the bind."""
        try:
            self._sock.listen(BACKLOG)
        except OSError as e:
            raise ListenError(f"cannot listen on {self}: {e.strerror or e}") from e
        self._loop.add_reader(self._sock.fileno(), self._on_acceptable)

    def close(self) -> None:
        """Stop accepting and cancel TLS handshakes. Other accepted connections open within one loop iteration."""
        if self._sock.fileno() < 0:
            return
        if self._pause is not None:
            self._pause.cancel()
        self._loop.remove_reader(self._sock.fileno())
        self._sock.close()
        if self.path is not None and not self._is_inherited:
            with contextlib.suppress(OSError):  # the next start replaces it
                self.path.unlink()
        if self.secure:
            for task in self._starting:
                task.cancel()

    def _on_acceptable(self) -> None:
        for _ in range(ACCEPTS_PER_TURN):
            wait_ms = self.bucket.wait(self._turn.now()) if self.bucket is not None else 0
            if wait_ms:
                self._rest(wait_ms / 1000)  # connections wait in the listen backlog
                return
            try:
                sock, address = self._sock.accept()
            except BlockingIOError, InterruptedError:
                self._short = False  # the backlog is empty
                return
            except OSError as e:
                if e.errno in SHORT_OF_MEANS:
                    self._run_short(e)
                    return
                continue  # this one peer went away before it was accepted
            if self.bucket is not None:
                self.bucket.spend()
            if self.kind == UNIX:
                self._admit(sock, "unix", _peer_process(sock))
            else:
                self._admit(sock, address[0], address_text(address[0], address[1]))

    def _admit(self, sock: socket.socket, host: str, peer: str) -> None:
        why = "max_connections reached" if self._turn.router.full() else self.refuses(host)
        if self.secure and self.tls is None:
            why = "there is no usable certificate"
        if why:
            sock.close()
            self._log.noise(f"refused: {why}", f"{peer} refused: {why}")
            self._note_refusal(peer, why)
            return
        sock.setblocking(False)
        mqtt = MqttProtocol(self._turn, peer, self.anonymous)
        mqtt.realm, mqtt.is_encrypted = self.realm, self.secure
        is_on_network = self.realm == DEFAULT_REALM and not self.local
        mqtt.anonymous_realm = NETWORK_REALM if is_on_network else self.realm
        self.pending.add(host, sock, mqtt)
        task = self._loop.create_task(self._begin(sock, peer, mqtt))
        self._starting.add(task)
        task.add_done_callback(self._starting.discard)

    async def _begin(self, sock: socket.socket, peer: str, mqtt: MqttProtocol) -> None:
        tls = self.tls
        try:
            connection = cast(asyncio.Protocol, mqtt)  # a compiled class cannot inherit from asyncio.Protocol
            if self.kind in (WS, WSS):
                connection = self._over_websocket(mqtt, peer)
            elif tls is None:
                mqtt.descriptor = sock.fileno()
            if tls is None:
                await self._loop.connect_accepted_socket(lambda: connection, sock)
            else:
                await accept_tls(sock, connection, tls, self.handshake_s)
        except (OSError, TimeoutError) as e:  # ssl.SSLError is an OSError
            sock.close()
            self._log.noise("no connection", f"{peer} handshake failed: {_why(e)}")
            if tls is None:
                self._note_refusal(peer, f"the handshake failed: {_why(e)}")
            else:
                self._note_refusal(peer, f"the TLS handshake failed: {_why(e)}", TLS_FAILED)
        except asyncio.CancelledError:
            sock.close()

    def _note_refusal(self, peer: str, why: str, code: str = NOT_ADMITTED) -> None:
        self._turn.router.port(SourcePort).refusals.add(peer, "", "", why, self._turn.now(), code)

    def _over_websocket(self, mqtt: MqttProtocol, peer: str) -> asyncio.Protocol:
        def refused(why: str) -> None:
            self._log.noise("no connection", f"{peer} handshake failed: {why}")
            self._note_refusal(peer, f"the WebSocket handshake failed: {why}")

        def require_login() -> None:
            mqtt.anonymous = False

        return ServerWebSocket(cast(asyncio.Protocol, mqtt), self.origins, refused, require_login, self.handshake_s)

    def _run_short(self, error: OSError) -> None:
        """Pause accepting when out of descriptors or memory: the socket stays readable, so watching it would spin the
        loop.
        """
        self._rest(ACCEPT_PAUSE_S)
        if not self._short:
            self._short = True
            self._log.warning(f"{self} temporarily cannot accept connections: {error.strerror}")

    def _rest(self, seconds: float) -> None:
        self._loop.remove_reader(self._sock.fileno())
        self._pause = self._loop.call_later(seconds, self._wake)

    def _wake(self) -> None:
        self._pause = None
        self._loop.add_reader(self._sock.fileno(), self._on_acceptable)


def _welcome(host: str) -> str:
    return ""


def _peer_process(sock: socket.socket) -> str:
    """Identify the peer process of a Unix socket."""
    pid, uid, _ = struct.unpack("3i", sock.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, struct.calcsize("3i")))
    return f"unix:pid={pid},uid={uid}"


def _why(error: Exception) -> str:
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"certificate verify failed: {error.verify_message}"
    if isinstance(error, ssl.SSLError) and error.reason:
        protocol = _NOT_TLS.get(error.reason)
        hint = f" (the client may be using {protocol} on a TLS port)" if protocol else ""
        return error.reason.replace("_", " ").lower() + hint
    return str(error) or type(error).__name__
