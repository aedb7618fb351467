"""The network check that confirms an update: the network must come up as it did before the update."""

import contextlib
import ipaddress
import json
import re
import time
from pathlib import Path
from typing import Final, NamedTuple

from gateway.common.system.addresses import addresses, interfaces
from gateway.common.util.files import replace_durably, text_or_empty

FILE: Final = "network-before.json"  # beside the update journal
FIREWALL_STATE: Final = "run/forebay-firewall.json"  # exists once the rules are loaded
_LINKS: Final = "sys/class/net"
_NETWORK_FILES: Final = "data/appliance/network/*.network"
_WIFI_FILE: Final = "data/appliance/wifi/wpa_supplicant-wlan0.conf"


class Link(NamedTuple):
    """A network interface. ``ip`` is the IPv4 address if there is one, else an IPv6 address or ""."""

    name: str
    mac: str
    has_carrier: bool
    ip: str


class Configured(NamedTuple):
    """The stored network settings."""

    static_ips: frozenset[str] = frozenset()
    has_wifi: bool = False


def configured(root: Path) -> Configured:
    text = "\n".join(text_or_empty(path) for path in root.glob(_NETWORK_FILES))
    ips = set()
    for address in re.findall(r"^Address=(.+/\d+)$", text, re.MULTILINE):
        with contextlib.suppress(ValueError):  # networkd ignores it too
            ips.add(str(ipaddress.ip_interface(address).ip))
    return Configured(frozenset(ips), (root / _WIFI_FILE).exists())


def links(root: Path) -> list[Link]:
    """List the interfaces. The link-local address that a port takes while DHCP fails does not count as an address."""
    folder, static_ips = root / _LINKS, configured(root).static_ips
    ips = {name: ip for ip, name in reversed(addresses()) if ip in static_ips or not ip.startswith("169.254.")}
    return [
        Link(
            name,
            text_or_empty(folder / name / "address"),
            text_or_empty(folder / name / "carrier") == "1",
            ips.get(name, ""),
        )
        for name in interfaces(folder)
    ]


def remember(root: Path, folder: Path, boot_id: str) -> None:
    """Record the network state, to compare it during the trial boot of the version installed now. Raises OSError."""
    replace_durably(folder / FILE, json.dumps({"boot_id": boot_id, "links": links(root)}).encode(), 0o644)


def wait_for_network(root: Path, folder: Path, boot_id: str, seconds: float) -> str:
    """Wait until the network is in the state recorded for boot ``boot_id``. Return "", or the problem after
    ``seconds``.
    """
    if not (root / _LINKS).is_dir():
        return ""
    if (root / "usr/sbin/nft").exists() and not (root / FIREWALL_STATE).exists():
        return "the firewall was not loaded"
    before, end = _recall(folder, boot_id), time.monotonic() + seconds
    while True:
        reason = problem(before, links(root), configured(root), {address.ip for address in addresses()})
        if not reason or time.monotonic() >= end:
            return reason
        time.sleep(1)


def problem(before: list[Link] | None, now: list[Link], stored: Configured, ips: set[str]) -> str:
    """Describe how the network is worse than ``before``, which is None if the previous version kept no record. ``ips``
    has all current addresses.
    """
    if before is None:
        return _problem_without_record(now, stored, ips)
    names = {link.name for link in before}
    for old in (link for link in before if link.ip):
        # DHCP may give another address, and a driver may rename its port
        same = [link for link in now if link.name == old.name or (link.mac == old.mac and link.name not in names)]
        if not any(link.ip and (":" in old.ip or ":" not in link.ip) for link in same):
            state = "has no address" if same else "is missing"
            return f"the network did not come up as before: {old.name} had {old.ip}, and now {state}"
        if old.ip in stored.static_ips - ips:  # its entry no longer matches, so the port has fallen back to DHCP
            return f"the network did not come up as before: {old.name} had the static address {old.ip}, and lost it"
    return ""


def _problem_without_record(now: list[Link], stored: Configured, ips: set[str]) -> str:
    """Check the network without an earlier record, assuming that everything configured was working."""
    if not now:
        return "the network did not come up: no port was found"
    if not any(link.ip for link in now):
        return "the network did not come up: no port has an address"
    if missing := stored.static_ips - ips:
        return f"the network did not come up: no port has the static address {min(missing)}"
    if stored.has_wifi and not any(link.ip for link in now if link.name == "wlan0"):
        return "the network did not come up: Wi-Fi is configured, but wlan0 has no address"
    return ""


def _recall(folder: Path, boot_id: str) -> list[Link] | None:
    with contextlib.suppress(OSError, ValueError, TypeError, KeyError):
        record = json.loads((folder / FILE).read_bytes())
        if record["boot_id"] == boot_id:
            return [Link(*row) for row in record["links"]]
    return None
