"""List this machine's IP addresses and wired ports without netlink, which the broker's sandbox forbids."""

import contextlib
import ipaddress
import socket
import struct
from collections.abc import Iterator
from pathlib import Path
from typing import Final, NamedTuple
lazy import fcntl  # the remote CLI imports this module on any system

from gateway.common.util.files import text_or_empty

INTERFACES: Final = Path("/sys/class/net")
PAIR_LINK: Final = ("169.254.0.1", "169.254.0.2")  # the cable of a standby pair, which no client can reach
_IPV6: Final = Path("/proc/self/net/if_inet6")
_SIOCGIFADDR: Final = 0x8915
_SIOCGIFFLAGS: Final = 0x8913
_SIOCSIFFLAGS: Final = 0x8914
_IFF_UP: Final = 1
_GLOBAL_SCOPE: Final = 0
_IFA_F_TEMPORARY: Final = 1


class Address(NamedTuple):
    ip: str
    interface: str


def addresses() -> list[Address]:
    """Return each interface's IPv4 address, then the stable global IPv6 addresses."""
    found = [Address(ip, name) for name in interfaces() if (ip := ipv4_of(name))]
    for line in text_or_empty(_IPV6).splitlines():
        digits, _, _, scope, flags, name = line.split()
        if int(scope, 16) == _GLOBAL_SCOPE and not int(flags, 16) & _IFA_F_TEMPORARY:
            found.append(Address(str(ipaddress.IPv6Address(int(digits, 16))), name))
    return [address for address in found if address.ip not in PAIR_LINK]


def ipv4_of(interface: str) -> str:
    """Return an interface's first IPv4 address, or ""."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
        try:
            answer = _ioctl(sock, _SIOCGIFADDR, struct.pack("256s", interface.encode()[:15]))
        except OSError:
            return ""
    return socket.inet_ntoa(answer[20:24])


def wired_ports() -> list[str]:
    """Return the Ethernet ports by name, those with a cable first."""
    ports = [name for name in interfaces() if name.startswith(("en", "eth"))]
    return sorted(ports, key=lambda name: not has_cable(name))


def has_cable(port: str) -> bool:
    return text_or_empty(INTERFACES / port / "carrier") == "1"  # it cannot be read while the port is down


@contextlib.contextmanager
def switched_on(port: str) -> Iterator[None]:
    """Bring a port up for the block, so that it can detect a cable. Needs root. Raises OSError."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
        _, flags = struct.unpack("16sH22x", _ioctl(sock, _SIOCGIFFLAGS, struct.pack("16s24x", port.encode())))
        _ioctl(sock, _SIOCSIFFLAGS, struct.pack("16sH22x", port.encode(), flags | _IFF_UP))
        try:
            yield
        finally:
            _ioctl(sock, _SIOCSIFFLAGS, struct.pack("16sH22x", port.encode(), flags))


def interfaces(folder: Path | None = None) -> list[str]:
    try:
        return sorted(path.name for path in (folder or INTERFACES).iterdir() if path.name != "lo")
    except OSError:
        return []


def _ioctl(sock: socket.socket, request: int, argument: bytes) -> bytes:
    return fcntl.ioctl(sock, request, argument)
