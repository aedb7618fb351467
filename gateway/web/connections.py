"""Deadlines and limits for HTTP connections, so that unauthenticated clients cannot block the management port."""

import asyncio
import contextlib
import socket
from collections import Counter
from collections.abc import Iterator
from typing import Any, Final, final

from starlette.requests import Request
from starlette.types import Scope
from uvicorn.protocols.http.h11_impl import H11Protocol

from gateway.broker.net.throttle import network_of

REQUEST_HEADS: Final = 3  # an exchange without a login may take this many times as long as a request's head
CONNECTIONS_MAX: Final = 256
PER_ADDRESS_MAX: Final = 64  # without a login
_STATE: Final = "connection"


def trust(request: Request) -> None:
    """Exempt the connection of an authenticated request from the limits."""
    if (connection := request.scope.get("state", {}).get(_STATE)) is not None:
        connection.is_trusted = True


@contextlib.contextmanager
def without_deadline(scope: Scope) -> Iterator[None]:
    """Stop the clock of a request's connection, while the delay is the gateway's own."""
    connection = scope.get("state", {}).get(_STATE)
    if connection is not None:
        connection.is_kept_waiting = True
    try:
        yield
    finally:
        if connection is not None:
            connection.is_kept_waiting = False


@final
class Connection:
    """One accepted socket, from before its TLS handshake."""

    def __init__(self, sock: socket.socket, host: str, among: dict[Connection, None]) -> None:
        self.sock = sock
        self.address = network_of(host)
        self.is_trusted = False
        self.is_kept_waiting = False
        self.transport: asyncio.Transport | None = None
        self._among = among
        among[self] = None

    def forget(self) -> None:
        self._among.pop(self, None)

    def abort(self) -> None:
        self.forget()
        if self.transport is not None:
            self.transport.abort()
        else:
            with contextlib.suppress(OSError):  # the handshake then fails, and closes the socket
                self.sock.shutdown(socket.SHUT_RDWR)


@final
class Connections:
    """The open HTTP connections. At a limit, the oldest unauthenticated one is closed, since refusing new ones would
    lock an admin out.
    """

    def __init__(self) -> None:
        self._open: dict[Connection, None] = {}  # oldest first

    def admit(self, sock: socket.socket, host: str) -> Connection | None:
        """Make room for a new connection. Return None if the limit is reached and all open connections are
        authenticated.
        """
        strangers = [connection for connection in self._open if not connection.is_trusted]
        counts, address = Counter(stranger.address for stranger in strangers), network_of(host)
        if len(self._open) >= CONNECTIONS_MAX or counts[address] >= PER_ADDRESS_MAX:
            if not strangers:
                return None
            busiest = address if counts[address] >= PER_ADDRESS_MAX else counts.most_common(1)[0][0]
            next(stranger for stranger in strangers if stranger.address == busiest).abort()
        return Connection(sock, host, self._open)


@final
class Protocol(H11Protocol):
    """uvicorn's HTTP protocol with a deadline for every request, because uvicorn's own timer stops at a request's first
    byte.
    """

    def __init__(self, connection: Connection, head_s: float, **arguments: Any) -> None:
        super().__init__(app_state={_STATE: connection}, **arguments)
        self._connection = connection
        self._head_s = head_s
        self._deadline: asyncio.TimerHandle | None = None

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        super().connection_made(transport)
        self._connection.transport = transport
        self._wait(REQUEST_HEADS)

    def connection_lost(self, exc: Exception | None) -> None:
        self._connection.forget()
        if self._deadline is not None:
            self._deadline.cancel()
        super().connection_lost(exc)

    def on_response_complete(self) -> None:
        self._wait(REQUEST_HEADS)
        super().on_response_complete()

    def _wait(self, periods: int) -> None:
        if self._deadline is not None:
            self._deadline.cancel()
        self._deadline = self.loop.call_later(self._head_s, self._expire, periods - 1)

    def _expire(self, periods: int) -> None:
        cycle: Any = self.cycle
        is_answering = cycle is not None and not cycle.response_complete
        if self._connection.is_kept_waiting:
            self._wait(REQUEST_HEADS)
        elif self._connection.is_trusted:
            if not is_answering:
                self.transport.close()  # after the rest of a download
        elif is_answering and periods:
            self._wait(periods)
        else:
            self._connection.abort()
