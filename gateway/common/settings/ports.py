"""The TCP listeners that the settings name, and which of them compete for a port."""

import contextlib
import ipaddress
from typing import Final, NamedTuple

from gateway.common.settings.table import TABLE, Settings

MQTT_KEYS: Final = ("listen", "listeners.tls", "listeners.mtls", "listeners.ws", "listeners.wss")
MANAGEMENT_KEYS: Final = ("http.listen", "http.listen_tls")


class Port(NamedTuple):
    key: str
    host: str
    number: int

    @property
    def is_management(self) -> bool:
        return self.key in MANAGEMENT_KEYS

    def overlaps(self, other: Port) -> bool:
        """Return whether two listener addresses conflict.

        A host name other than localhost conflicts only with itself.
        """
        if self.number != other.number or not self.number:
            return False
        pairs = [(own, theirs) for own in _addresses(self.host) for theirs in _addresses(other.host)]
        return self.host == other.host or any(
            own.version == theirs.version and (own == theirs or own.is_unspecified or theirs.is_unspecified)
            for own, theirs in pairs
        )

    def __str__(self) -> str:
        return f"[{self.host}]:{self.number}" if ":" in self.host else f"{self.host}:{self.number}"


def ports_of(settings: Settings) -> list[Port]:
    """List all listeners, the management listeners first."""
    keys = (*MANAGEMENT_KEYS, *MQTT_KEYS)
    return [Port(key, *address) for key in keys for address in getattr(settings, TABLE[key].field)]


def displaced(settings: Settings) -> list[Port]:
    """List the MQTT listeners that stay closed because a management listener uses their port."""
    ports = ports_of(settings)
    management = [port for port in ports if port.is_management]
    return [port for port in ports if not port.is_management and any(map(port.overlaps, management))]


def _addresses(host: str) -> list[ipaddress.IPv4Address | ipaddress.IPv6Address]:
    with contextlib.suppress(ValueError):
        return [ipaddress.ip_address(address) for address in (("127.0.0.1", "::1") if host == "localhost" else (host,))]
    return []
