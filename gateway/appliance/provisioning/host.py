"""The host name, wired network and Wi-Fi of a flashed gateway.

The files that systemd-networkd and wpa_supplicant read are the only record. Changes from the card, the API and a backup
are all validated here and written anew, so that none of them can pass raw configuration to a root process.
"""

import dataclasses
import re
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, Final, final

from gateway.appliance.provisioning import topology
from gateway.appliance.provisioning.network import (
    CardError,
    Network,
    Wifi,
    chosen_port,
    network_from_file,
    parse_hostname,
    parse_wifi,
    wifi_file,
    wifi_from_file,
    with_stored_password,
)
from gateway.common.status.appliance import HostTables
from gateway.common.util.files import make_folder, remove_durably, replace_durably

HOSTNAME: Final = "hostname"
WIFI: Final = "wifi/wpa_supplicant-wlan0.conf"
_DAMAGED: Final = "# unreadable\n"  # in place of a network file's text

type Ports = Callable[[], list[str]]
"""Returns the wired ports, best first."""


@final
@dataclasses.dataclass(frozen=True, slots=True)
class Host:
    """The host settings. Ports that ``networks`` does not name use DHCP."""

    hostname: str
    networks: tuple[Network, ...] = ()
    wifi: Wifi | None = None

    def as_tables(self, secrets: bool) -> HostTables:
        """Return the form that ``changed`` accepts."""
        wifi = None if self.wifi is None else dataclasses.asdict(self.wifi)
        if wifi is not None and not secrets:
            del wifi["password"]
        return {"hostname": self.hostname, "network": topology.as_tables(self.networks), "wifi": wifi}

    def changed(self, changes: Mapping[str, Any]) -> Host:
        """Replace the given parts; None removes a table. Raises CardError."""
        host = self
        for key, value in changes.items():
            if key == "hostname":
                host = dataclasses.replace(host, hostname=parse_hostname(value))
            elif key == "network":
                host = dataclasses.replace(host, networks=() if value is None else topology.parse_networks(value))
            elif key == "wifi":
                wifi = None if value is None else with_stored_password(parse_wifi(value), self.wifi)
                host = dataclasses.replace(host, wifi=wifi)
            else:
                raise CardError(f"{key}: unknown key; expected hostname, network, wifi")
        return host


def read_host(folder: Path) -> Host:
    """Read the host settings, skipping damaged files. Raises OSError."""
    files = read_files(folder)
    name, wifi = files[HOSTNAME], files[WIFI]
    return Host(
        (name or "forebay").strip(),
        topology.from_files({name: text for name, text in files.items() if text != _DAMAGED}),
        None if wifi is None else wifi_from_file(wifi),
    )


def write_host(folder: Path, host: Host, ports: Ports) -> None:
    """Write the parts that differ from the stored ones. Raises OSError."""
    stored = read_host(folder)
    files: dict[str, str | None] = {}
    if host.hostname != stored.hostname:
        files[HOSTNAME] = f"{host.hostname}\n"
    if host.networks != stored.networks:
        files |= dict.fromkeys(_network_files(folder)) | topology.files_of(
            host.networks, lambda: _chosen_first(folder, stored, host, ports())
        )
    if host.wifi != stored.wifi:
        files[WIFI] = None if host.wifi is None else wifi_file(host.wifi)
    write_files(folder, files)


def prepare_new_installation(folder: Path) -> None:
    """Prepare a new installation; call this before the host name is set. An updated gateway instead keeps its DHCP
    client identifier, and so its address.
    """
    if not (folder / HOSTNAME).exists():
        write_files(folder, topology.dhcp_by_mac())


def _chosen_first(folder: Path, stored: Host, host: Host, ports: list[str]) -> list[str]:
    """Keep a static address on its previously chosen port while its subnet is unchanged, whichever ports are cabled
    now.
    """
    chosen = chosen_port(_text(folder / topology.FIRST) or "")
    if chosen in ports and topology.subnets(stored.networks) == topology.subnets(host.networks):
        return [chosen]
    return ports


def read_files(folder: Path) -> dict[str, str | None]:
    """Return the text of each file, or None if it does not exist.

    An unreadable host name or Wi-Fi file counts as missing. A damaged network file does not count as missing, because
    its port would then offer the default services.
    """
    files = {name: _text(folder / name) for name in (HOSTNAME, WIFI)} | {topology.FIRST: None}
    for name in _network_files(folder):
        text = _text(folder / name)
        files[name] = text if text is not None and _is_intact(name, text) else _DAMAGED
    return files


def damaged_networks(folder: Path) -> list[str]:
    """Return the names of the network files that cannot be used."""
    return [name for name, text in read_files(folder).items() if text == _DAMAGED]


def _text(path: Path) -> str | None:
    try:
        return path.read_text(encoding="utf-8")
    except OSError, UnicodeDecodeError:
        return None


def _is_intact(name: str, text: str) -> bool:
    if not name.endswith("-forebay.network"):  # only the entries are read back
        return True
    try:
        link = network_from_file(text).link
    except ValueError:
        return False
    return "[Match]" in text and re.fullmatch(r"[\w.:@+-]{0,15}", link, re.ASCII) is not None


def restore_files(folder: Path, files: Mapping[str, str | None]) -> None:
    """Restore the files to a state that ``read_files`` returned."""
    write_files(folder, {**dict.fromkeys(_network_files(folder)), **files})


def _network_files(folder: Path) -> list[str]:
    return sorted(path.relative_to(folder).as_posix() for path in folder.glob(topology.PATTERN))


def write_files(folder: Path, files: Mapping[str, str | None]) -> None:
    for name, text in files.items():
        path = folder / name
        make_folder(path.parent)
        if text is None:
            remove_durably(path, missing_ok=True)
        else:
            replace_durably(path, text.encode(), 0o600 if name == WIFI else 0o644)
