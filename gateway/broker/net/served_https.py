"""The last HTTPS addresses of the management interface, used as a fallback if no configured address has ever worked.

They are recorded beside the settings file. Addresses that have worked once never fall back, even if they fail later.
"""

import contextlib
import json
from collections.abc import Iterable
from pathlib import Path

from gateway.broker.net.binding import address_text
from gateway.common.settings.kinds import Addresses
from gateway.common.settings.ports import ports_of
from gateway.common.settings.table import Settings
from gateway.common.util.files import replace_durably

type Address = tuple[str, int]


def record(config: Path, addresses: Iterable[Address]) -> None:
    """Record the addresses that are being served. Raises OSError."""
    if (new := sorted(addresses)) != _read(config):
        replace_durably(_file(config), json.dumps([address_text(*address) for address in new]).encode(), 0o600)


def fallback(settings: Settings) -> list[Address]:
    """List the recorded addresses that are no longer configured for HTTPS, except those whose port MQTT now uses."""
    config = settings.sources.config
    earlier = _read(config) if config is not None and settings.http_listen_tls else []
    taken = {port.number for port in ports_of(settings) if port.key != "http.listen_tls"}
    return [address for address in earlier if address[1] not in taken and address not in settings.http_listen_tls]


def _file(config: Path) -> Path:
    return Path(f"{config}.https")


def _read(config: Path) -> list[Address]:
    with contextlib.suppress(OSError, ValueError, TypeError):
        return list(Addresses().parse(json.loads(_file(config).read_bytes())))
    return []
