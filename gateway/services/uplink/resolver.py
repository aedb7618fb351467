"""Resolve a remote broker's name, and order its IP addresses so that an address that has failed is tried last."""

import socket
from typing import Any, Final, final

from gateway.util.threads import in_thread

NAMES_MAX: Final = 256

# By host and port, the IP addresses that have failed, the latest last. All connections of the process share it.
_failed: dict[tuple[str, int], list[str]] = {}


@final
class Candidate:
    """One of the ``count`` IP addresses of a name."""

    def __init__(self, name: tuple[str, int], family: int, address: tuple[Any, ...], count: int) -> None:
        self.family, self.address, self.count = family, address, count
        self.ip = str(address[0])
        self._name = name

    def failed(self) -> None:
        """Prefer the name's other addresses from now on."""
        if self.count > 1:
            _failed[self._name] = [*(ip for ip in _failed.pop(self._name, ()) if ip != self.ip), self.ip][-self.count :]
            if len(_failed) > NAMES_MAX:
                del _failed[next(iter(_failed))]


async def resolve(host: str, port: int) -> list[Candidate]:
    """Resolve a host name. Raises OSError or UnicodeError. A lookup that hangs delays neither other lookups nor the
    gateway's exit.
    """
    try:
        found = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=socket.AI_NUMERICHOST)
    except socket.gaierror:
        found = await in_thread(lambda: socket.getaddrinfo(host, port, type=socket.SOCK_STREAM))
    families = {address: family for family, _, _, _, address in found}
    candidates = [Candidate((host, port), family, address, len(families)) for address, family in families.items()]
    failed = _failed.get((host, port), [])
    return sorted(candidates, key=lambda one: failed.index(one.ip) if one.ip in failed else -1)
