"""Open the broker's listeners, and update them when settings or certificate files change."""

import socket
import ssl
from collections.abc import Callable
from pathlib import Path
from typing import Final, NamedTuple, final

from gateway.broker.net.binding import address_text, bind
from gateway.broker.net.connection import Turn
from gateway.broker.net.listeners import MTLS, TCP, TLS, UNIX, WS, WSS, Listener, bind_unix
from gateway.broker.net.pending import PendingConnections
from gateway.broker.net.throttle import Throttle, network_of
from gateway.broker.net.tls import Files, Stamp, TlsError
from gateway.common.base.acl import DEFAULT_REALM
from gateway.common.base.token_bucket import Bucket
from gateway.common.settings.ports import displaced
from gateway.common.settings.realm_kinds import UNIX_SOCKET
from gateway.common.settings.table import Settings
from gateway.common.system.sd_daemon import InheritedSockets
from gateway.common.util.log import Log

POLL_MS: Final = 1000  # for certificate file changes
HANDSHAKE_MIN_S: Final = 10.0  # a short mqtt.connect_timeout does not cut off the slower TLS handshake

type Contexts = dict[str, ssl.SSLContext]
"""By kind of listener."""


class _Bound(NamedTuple):
    """A socket that is bound, but does not accept yet."""

    kind: str
    sock: socket.socket
    path: Path | None = None  # of a Unix socket
    is_inherited: bool = False  # systemd has created that Unix socket


@final
class Listeners:
    """The broker's listeners. Call in this order: ``bind``, ``open``, ``apply``, ``start``, ``close``."""

    def __init__(self, log: Log) -> None:
        self.all: list[Listener] = []
        self._log = log
        self._bound: list[_Bound] = []
        self._realms: dict[socket.socket, int] = {}
        self._files: Files | None = None
        self._tried: Stamp = ()  # the files as they were last read
        self._seen: Stamp = ()  # as they were at the last poll
        self._look_at = 0
        self._arrivals = Throttle(0, 1)
        self._pending = PendingConnections()
        self._banned: Callable[[str], bool]
        self._turn: Turn

    def bind(self, settings: Settings, handed: InheritedSockets) -> None:
        """Bind the addresses without accepting yet. Raises ListenError.

        Inherited sockets are matched by address, or else by a name that is a listener kind, regardless of the settings.
        This allows ports below 1024 without privileges.
        """
        ways = [(TCP, settings.listen), (TLS, settings.listeners_tls), (MTLS, settings.listeners_mtls)]
        ways += [(WS, settings.listeners_ws), (WSS, settings.listeners_wss)]
        realms = {address: row.id for row in settings.realm for address in row.listeners}
        closed = {(port.host, port.number) for port in displaced(settings)}
        for kind, addresses in ways:
            for host, port in (address for address in addresses if address not in closed):
                for sock in bind(host, port, handed):
                    self._bound.append(_Bound(kind, sock))
                    self._realms[sock] = realms.get((host, port), DEFAULT_REALM)
        path = settings.listeners_unix
        if path is not None:
            given = handed.take(socket.AF_UNIX, str(path))
            sock = given or bind_unix(path, settings.listeners_unix_mode)
            self._bound.append(_Bound(UNIX, sock, path, is_inherited=given is not None))
            self._realms[sock] = realms.get(UNIX_SOCKET, DEFAULT_REALM)
        for kind, _ in ways:
            self._bound += [_Bound(kind, sock) for sock in handed.named(kind)]
        for address in handed.left():
            text = address_text(*address[:2]) if isinstance(address, tuple) else address
            self._log.warning(f"{text} was opened by systemd but is unused: no listener is configured for that address")

    def open(self, turn: Turn, banned: Callable[[str], bool]) -> None:
        """Create the listeners. ``banned(host)`` rejects addresses."""
        self._turn, self._banned = turn, banned
        self.all = [
            Listener(sock, turn, self._log, kind, path, is_inherited) for kind, sock, path, is_inherited in self._bound
        ]
        for listener, bound in zip(self.all, self._bound, strict=True):
            listener.refuses, listener.pending = self._refuses, self._pending
            listener.realm = self._realms.get(bound.sock, DEFAULT_REALM)

    def read(self, settings: Settings) -> Contexts:
        """Load the certificate files that the listeners need. Raises TlsError."""
        files = self._files_of(settings)
        self._tried = self._seen = () if files is None else files.stamp()
        return {} if files is None else self._contexts(files)

    def apply(self, settings: Settings, users: bool, contexts: Contexts) -> None:
        """Apply the settings to new connections. ``users`` is whether a password file exists."""
        self._files = self._files_of(settings)
        if (self._arrivals.count, self._arrivals.seconds) != (settings.address_connection_rate, 1):
            self._arrivals = Throttle(settings.address_connection_rate, 1)
        self._pending.limit = settings.address_pending_connections
        rate = settings.connection_rate
        for listener in self.all:
            listener.bucket = Bucket(rate, 1, self._turn.now()) if rate else None
            listener.handshake_s = max(settings.mqtt_connect_timeout / 1000, HANDSHAKE_MIN_S)
            listener.origins = settings.websocket_origins
            listener.anonymous = settings.allow_anonymous == "true" or (
                settings.allow_anonymous == "auto" and listener.local
            )
            listener.anonymous |= any(_is_at(listener, *address) for address in settings.listeners_anonymous)
            by_certificate = listener.secure and settings.tls_client_ca and settings.tls_certificate_user != "off"
            if not users and not listener.anonymous and not by_certificate and listener.realm == DEFAULT_REALM:
                self._log.warning(
                    f"{listener} rejects all clients: no users in {settings.passwords} (forebay user add NAME)"
                )
        self._put(contexts)

    def start(self) -> None:
        """Start accepting connections. Raises ListenError."""
        for listener in self.all:
            listener.start()

    def close(self) -> None:
        for listener in self.all:
            listener.close()

    def look(self, now: int) -> None:
        """Reload changed certificate files once they are stable. On error, log once and keep the previous ones."""
        self._pending.sweep()
        files = self._files
        if files is None or now < self._look_at:
            return
        self._look_at = now + POLL_MS
        stamp = files.stamp()
        if stamp == self._tried:
            return
        if stamp != self._seen:
            self._seen = stamp
            return
        self._tried = stamp
        try:
            contexts = self._contexts(files)
        except TlsError as e:
            self._log.error(f"{e}; TLS continues with the previous files")
            return
        self._put(contexts)
        self._log.info("certificate files have changed: reloaded for new connections")

    def _contexts(self, files: Files) -> Contexts:
        asked = files.context()
        if not any(listener.kind == MTLS for listener in self.all):
            return {TLS: asked, WSS: asked}
        return {TLS: asked, WSS: asked, MTLS: files.context(required=True)}

    def _put(self, contexts: Contexts) -> None:
        for listener in self.all:
            if listener.kind in contexts:
                listener.tls = contexts[listener.kind]

    def _refuses(self, host: str) -> str:
        if self._banned(host):
            return "banned"
        if self._pending.is_full(host):
            return "too many connections from this address have not sent CONNECT (address_pending_connections)"
        now, address = self._turn.now(), network_of(host)
        if self._arrivals.is_spent(address, now):
            return "too many connections from this address"
        self._arrivals.spend(address, now)
        return ""

    def _files_of(self, settings: Settings) -> Files | None:
        """Return the TLS files, or None if no listener needs them."""
        if settings.tls_cert is None or settings.tls_key is None:
            return None
        if not any(listener.secure for listener in self.all):
            return None
        return Files(
            settings.tls_cert,
            settings.tls_key,
            settings.tls_client_ca,
            settings.tls_crl,
            settings.tls_min_version,
            settings.tls_ciphers,
            settings.tls_optional_client_certificate,
        )


def _is_at(listener: Listener, host: str, port: int) -> bool:
    hosts = {"localhost": ("127.0.0.1", "::1"), "": ("0.0.0.0", "::")}.get(host, (host,))
    return listener.port == port and listener.host in hosts
