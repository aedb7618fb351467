"""Several ``[[network]]`` entries: the checks between them, and their files for systemd-networkd."""

import contextlib
import ipaddress
import itertools
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Final

from gateway.appliance.provisioning.network import (
    DHCP,
    CardError,
    KeyedCardError,
    Network,
    network_file,
    network_from_file,
    parse_network,
)
from gateway.common.status.appliance import NetworkTable
from gateway.common.system.addresses import Address

FIRST: Final = "network/10-forebay.network"
PATTERN: Final = "network/[1-4][0-9]-forebay*.net[wd]*[kv]"  # all our files; they sort before the image's DHCP default
ENTRIES_MAX: Final = 16
_TRUNK: Final = "network/40-forebay-trunk-"


def parse_networks(value: object) -> tuple[Network, ...]:
    """Parse one network table or a list of them. Any invalid entry raises CardError, since a partial configuration
    could make the gateway unreachable.
    """
    rows = value if isinstance(value, list | tuple) else [value]
    if len(rows) > ENTRIES_MAX:
        raise CardError(f"network: expected {ENTRIES_MAX} entries at most")
    networks = []
    for number, row in enumerate(rows, 1):
        try:
            networks.append(parse_network(row))
        except CardError as error:
            text = f"{error} (entry {number})" if len(rows) > 1 else str(error)
            raise CardError(text, unknown_key=error.unknown_key) from None
    for network, other in itertools.combinations(networks, 2):
        _require_compatible(network, other)
    return tuple(networks)


def _require_compatible(network: Network, other: Network) -> None:
    if not network.interface or not other.interface:
        raise KeyedCardError("network.interface: expected in each entry when there are several")
    if network.link == other.link:
        if network.vlan and other.vlan and network.interface != other.interface:
            raise KeyedCardError(
                f"network.vlan = {network.vlan}: {network.interface} and {other.interface} cannot both have it, "
                "because their names are too long to tell the VLANs apart"
            )
        raise KeyedCardError(f"network.interface: {network.link} appears twice")
    if DHCP in (network.address, other.address):
        return
    first, second = ipaddress.ip_interface(network.address), ipaddress.ip_interface(other.address)
    if first.version == second.version and first.network.overlaps(second.network):
        raise KeyedCardError(
            f"network.address: {network.address} on {network.link} and {other.address} on {other.link} overlap: "
            "expected a subnet of its own for each"
        )
    if network.gateway and other.gateway and (":" in network.gateway) == (":" in other.gateway):
        raise KeyedCardError(
            f"network.gateway: {network.link} and {other.link} both have one: expected routes for one of them"
        )


def require_ports(networks: Sequence[Network], present: Collection[str]) -> None:
    """Raise CardError if an entry names a port that is not ``present``, which is empty if the ports are unknown."""
    for network in networks:
        if present and network.interface and network.interface not in present:
            names = ", ".join(sorted(set(present) - {"lo"})) or "none"
            raise KeyedCardError(f'network.interface = "{network.interface}": no such port; this machine has {names}')


def require_free_subnets(networks: Sequence[Network], before: Sequence[Network], current: Sequence[Address]) -> None:
    """Raise CardError if a new static subnet contains the DHCP address of another wired link that stays on DHCP."""
    dhcp = {network.link for network in networks if network.address == DHCP}
    old_vlans = {network.link for network in before if network.vlan}
    leased = {name for _, name in current if name.startswith(("en", "eth"))} - old_vlans
    leased = (leased - {name for network in networks for name in (network.interface, network.link)}) | dhcp
    old, static = {(network.link, network.address) for network in before}, static_addresses(before)
    for network in networks:
        if network.interface and network.address != DHCP and (network.link, network.address) not in old:
            subnet = ipaddress.ip_interface(network.address).network
            for ip, name in current:
                if name in leased and ip not in static and ipaddress.ip_address(ip) in subnet:
                    raise KeyedCardError(
                        f"network.address: {network.address} on {network.link} and {ip}, which {name} has from DHCP, "
                        "overlap: expected a subnet of its own for each"
                    )


def as_tables(networks: Sequence[Network]) -> NetworkTable | list[NetworkTable] | None:
    """Invert ``parse_networks``."""
    tables = [network.as_table() for network in networks]
    return tables if len(tables) > 1 else next(iter(tables), None)


def static_addresses(networks: Sequence[Network]) -> list[str]:
    return [network.address.partition("/")[0] for network in networks if network.address != DHCP]


def subnets(networks: Sequence[Network]) -> list[str]:
    """Return the subnets of the static addresses, except damaged ones."""
    found = []
    for network in networks:
        with contextlib.suppress(ValueError):
            found.append(str(ipaddress.ip_interface(network.address).network))
    return found


def files_of(networks: Sequence[Network], ports: Callable[[], list[str]]) -> dict[str, str]:
    """Return the text of each file. A port that only carries VLANs gets no address."""
    files: dict[str, str] = {}
    vlans: dict[str, list[str]] = {}
    for network in networks:
        if network.vlan:
            vlans.setdefault(network.interface, []).append(network.link)
            text = f"[NetDev]\nName={network.link}\nKind=vlan\n\n[VLAN]\nId={network.vlan}\n"
            files[f"network/40-forebay-{network.link}.netdev"] = text
    for port in vlans.keys() - {network.link for network in networks}:
        lines = ["[Match]", f"Name={port}", "", "[Network]", *(f"VLAN={name}" for name in vlans[port])]
        lines += ["LinkLocalAddressing=no", "IPv6AcceptRA=no", "", "[Link]", "RequiredForOnline=no", ""]
        files[f"{_TRUNK}{port}.network"] = "\n".join(lines)
    for number, network in enumerate(networks, 10):
        files[f"network/{number}-forebay.network"] = network_file(network, ports, vlans.get(network.link, ()))
    return files


def dhcp_by_mac() -> dict[str, str]:
    """Return systemd-networkd drop-ins that set the DHCP client identifier to the MAC address, for every possible entry
    and the image's default.
    """
    numbers = (*range(10, 10 + ENTRIES_MAX), 80)
    return {f"network/{number}-forebay.network.d/dhcp.conf": "[DHCPv4]\nClientIdentifier=mac\n" for number in numbers}


def from_files(files: Mapping[str, str | None]) -> tuple[Network, ...]:
    """Invert ``files_of``."""
    entries = ((name, text) for name, text in sorted(files.items()) if name.endswith("-forebay.network"))
    return tuple(network_from_file(text) for _, text in entries if text is not None)
