"""The systemd protocols sd_notify(3), sd_listen_fds(3) and sd_watchdog_enabled(3).

Without systemd's environment variables, every call is a no-op.
"""

import asyncio
import contextlib
import os
import socket
import time
from collections.abc import Callable, Mapping, MutableMapping
from typing import Final, final

FIRST_DESCRIPTOR: Final = 3  # SD_LISTEN_FDS_START
EXIT_RESTART: Final = 75  # exit status that requests a restart
BEATS: Final = 3  # per watchdog timeout
_OURS: Final = (
    "NOTIFY_SOCKET",
    "WATCHDOG_USEC",
    "WATCHDOG_PID",
    "LISTEN_PID",
    "LISTEN_FDS",
    "LISTEN_FDNAMES",
)


@final
class InheritedSockets:
    """Listening sockets inherited from systemd, which stay open across restarts."""

    def __init__(self, sockets: list[tuple[str, socket.socket]]) -> None:
        """Take the sockets, each paired with its name in the socket unit (``FileDescriptorName``)."""
        self._sockets = sockets

    def take(self, family: int, address: object) -> socket.socket | None:
        """Claim the socket with this ``getsockname`` address."""
        host_and_port = address[:2] if isinstance(address, tuple) else address
        for number, (_, sock) in enumerate(self._sockets):
            own = sock.getsockname()
            if sock.family == family and (own[:2] if isinstance(own, tuple) else own) == host_and_port:
                del self._sockets[number]
                return sock
        return None

    def named(self, name: str) -> list[socket.socket]:
        """Claim all sockets with this name."""
        found = [sock for own, sock in self._sockets if own == name]
        self._sockets = [(own, sock) for own, sock in self._sockets if own != name]
        return found

    def left(self) -> list[object]:
        """List the unclaimed addresses."""
        return [sock.getsockname() for _, sock in self._sockets]


@final
class Systemd:
    """The interface to systemd for a unit of ``Type=notify``."""

    def __init__(self, environ: MutableMapping[str, str]) -> None:
        """Remove systemd's variables from ``environ``, so that child processes do not use them."""
        variables = {name: environ.pop(name) for name in _OURS if name in environ}
        self._address = variables.get("NOTIFY_SOCKET", "")
        self.supervises = is_supervised(variables)
        self.was_ready = False
        self._socket: socket.socket | None = None
        if self._address:
            self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_CLOEXEC)
            self._socket.setblocking(False)
        self.beat_s = _watchdog_s(variables) / BEATS
        """Seconds between two beats; 0 where nobody waits for them."""
        self.handed = InheritedSockets(_sockets(variables))

    def close(self) -> None:
        if self._socket is not None:
            self._socket.close()

    def tell(self, *lines: str) -> None:
        """Send assignments such as ``STATUS=...``, ignoring errors."""
        if self._socket is not None:
            address = "\0" + self._address[1:] if self._address[0] == "@" else self._address
            with contextlib.suppress(OSError):
                self._socket.sendto("\n".join(lines).encode(), address)

    def ready(self, status: str) -> None:
        """Report readiness after start-up or a reload. ``status`` appears in ``systemctl status``."""
        self.was_ready = True
        self.tell("READY=1", f"STATUS={' '.join(status.split())}")

    def started(self, status: str, through: Callable[[Callable[[], None]], None]) -> None:
        """Report readiness from the thread that ``through`` calls, and begin to ``beat``.

        The watchdog's time runs from then on, so it does not include that thread's own start-up.
        """
        self.was_ready = True
        through(lambda: self.ready(status))
        self.beat(through)

    def reloading(self) -> None:
        self.tell("RELOADING=1", f"MONOTONIC_USEC={time.monotonic_ns() // 1000}")

    def stopping(self, status: str) -> None:
        """From now on, systemd's stop timeout replaces the watchdog, and the thread of ``beat`` may end."""
        self.beat_s = 0.0
        self.tell("STOPPING=1", f"STATUS={status}")

    def beat(self, through: Callable[[Callable[[], None]], None]) -> None:
        """Send a watchdog keep-alive via the event loop and the thread that ``through`` calls, so that a hang in either
        triggers the watchdog.
        """
        if self.beat_s:
            through(self._alive)
            asyncio.get_running_loop().call_later(self.beat_s, self.beat, through)

    def _alive(self) -> None:
        self.tell("WATCHDOG=1")


def is_supervised(environ: Mapping[str, str]) -> bool:
    """Return whether a service manager has started this process, and so will start it again."""
    return bool(environ.get("NOTIFY_SOCKET"))


def inherited_ports(environ: Mapping[str, str]) -> list[int]:
    """List the TCP ports of the inherited sockets, without closing the sockets."""
    sockets = [sock for _, sock in _sockets(environ)]
    ports = [sock.getsockname()[1] for sock in sockets if sock.family != socket.AF_UNIX]
    for sock in sockets:
        sock.detach()
    return ports


def _watchdog_s(variables: Mapping[str, str]) -> float:
    if variables.get("WATCHDOG_PID", str(os.getpid())) != str(os.getpid()):
        return 0.0
    text = variables.get("WATCHDOG_USEC", "")
    return int(text) / 1e6 if text.isdecimal() else 0.0


def _sockets(variables: Mapping[str, str]) -> list[tuple[str, socket.socket]]:
    text = variables.get("LISTEN_FDS", "")
    if variables.get("LISTEN_PID") != str(os.getpid()) or not text.isdecimal():
        return []
    names = variables.get("LISTEN_FDNAMES", "").split(":")
    found = []
    for number in range(int(text)):
        try:
            os.set_inheritable(FIRST_DESCRIPTOR + number, False)
            sock = socket.socket(fileno=FIRST_DESCRIPTOR + number)
        except OSError:
            continue  # not a socket
        if sock.type == socket.SOCK_STREAM and sock.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN):
            sock.setblocking(False)
            if sock.family != socket.AF_UNIX:
                sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)  # accepted sockets inherit it
            found.append((names[number] if number < len(names) else "", sock))
        else:
            sock.detach()
    return found
