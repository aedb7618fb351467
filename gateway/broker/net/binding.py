"""Bind TCP addresses: for the broker's listeners, for the web server, and to check that a port is free."""

import errno
import ipaddress
import socket
from typing import Final

from gateway.common.system.container import is_container
from gateway.common.system.sd_daemon import InheritedSockets

ACCEPT_PAUSE_S: Final = 1.0  # after accept() has failed, for example for lack of descriptors


class ListenError(Exception):
    """An address cannot be bound or listened on."""


def is_loopback(host: str) -> bool:
    """Whether only this machine can reach the address; a name counts only when it is ``localhost``."""
    if host == "localhost":
        return True
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return False


def address_text(host: str, port: int) -> str:
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def bind(host: str, port: int, handed: InheritedSockets | None = None) -> list[socket.socket]:
    """Bind every address of ``host`` ("" = all interfaces), reusing inherited sockets. Raises ListenError."""
    name = address_text(host or "*", port)
    bound: list[socket.socket] = []
    try:
        found = socket.getaddrinfo(host or None, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
        for family, kind, proto, _, address in dict.fromkeys(found):
            given = handed.take(family, address) if handed is not None else None
            bound.append(given or _bind_one(family, kind, proto, address))
    except OSError as e:
        for sock in bound:
            sock.close()
        if host == "::" and e.errno == errno.EAFNOSUPPORT and is_container():
            return []  # a container's first settings name both families, and its host may have no IPv6
        raise ListenError(f"cannot listen on {name}: {e.strerror or e}") from e
    return bound


def _bind_one(family: int, kind: int, proto: int, address: tuple[object, ...]) -> socket.socket:
    sock = socket.socket(family, kind, proto)
    try:
        sock.setblocking(False)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)  # accepted sockets inherit it
        if family == socket.AF_INET6:
            sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)  # its IPv4 twin has a socket of its own
        sock.bind(address)
    except OSError:
        sock.close()
        raise
    return sock
