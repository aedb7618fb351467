"""Parse and store the card's ``[pair]``, which makes a new box one half of a standby pair."""

import dataclasses
import ipaddress
import json
import re
from collections.abc import Collection, Sequence
from pathlib import Path
from typing import Final, final

from gateway.appliance.provisioning.network import (
    DHCP,
    INTERFACE,
    NO_PASSWORD,
    CardError,
    KeyedCardError,
    Network,
    Section,
)
from gateway.common.messages import message
from gateway.common.util.files import replace_durably

FOLDER: Final = "pair"  # in the machine's own folder; it exists if the first boot has left room for the pair's volume
_FILE: Final = "section.json"
_ADDRESSES_MAX: Final = 16
_PASSWORD_CHARS_MIN: Final = 8
_EXPECTED: Final = {
    "box": '"a" in one setup file and "b" in the other',
    "address": 'the floating IPv4 address with its prefix length, such as "192.168.10.10/24"',
    "interface": 'the port of each address, such as "eth0"',
    "link": 'a port of its own for the direct cable, such as "eth1"',
    "password": f"at least {_PASSWORD_CHARS_MIN} characters, the same in both setup files",
}
# Its header or one of its keys, also in a file that is not valid TOML.
_ON_CARD: Final = re.compile(rb"(^|[\r\n])[^\w#\r\n]*(pair[ \t\"']*[].=]|(box|link)[ \t]*=)", re.IGNORECASE)


@final
@dataclasses.dataclass(frozen=True, slots=True)
class PairSection:
    """``interface`` has the port of each floating ``address``. An empty password was wiped from the card."""

    box: str
    address: tuple[str, ...]
    interface: tuple[str, ...]
    link: str
    password: str = dataclasses.field(repr=False)

    @property
    def ips(self) -> list[str]:
        return [address.partition("/")[0] for address in self.address]


def parse_pair(value: object) -> PairSection:
    """Raises CardError, which never shows the password."""
    table = Section("pair", value, tuple(_EXPECTED))
    for key, expected in _EXPECTED.items():
        if key not in table.values:
            raise CardError(f"pair.{key} is missing: expected {expected}")
    box, link, password = table.text("box").strip().lower(), table.text("link").strip(), table.text("password")
    addresses = tuple(map(_floating, table.texts("address")))
    ports = tuple(port.strip() for port in table.texts("interface"))
    is_valid = {
        "box": box in ("a", "b"),
        "address": all(addresses) and 1 <= len(set(addresses)) == len(addresses) <= _ADDRESSES_MAX,
        "interface": len(ports) == len(addresses) and all(map(INTERFACE.fullmatch, ports)),
        "link": INTERFACE.fullmatch(link) and link not in ports,
        "password": not password or len(password) >= _PASSWORD_CHARS_MIN,
    }
    for key, expected in _EXPECTED.items():
        if not is_valid[key]:
            shown = "" if key == "password" else f" = {json.dumps(table.values[key])}"
            raise CardError(f"pair.{key}{shown}: expected {expected}")
    return PairSection(box, addresses, ports, link, password)


def _floating(text: str) -> str:
    """Return the address with its prefix length, or "" if it cannot be a floating address."""
    try:
        address = ipaddress.IPv4Interface(text.replace(" ", ""))
    except ValueError:
        return ""
    subnet, ip = address.network, address.ip
    if not subnet.prefixlen or ip in (subnet[0], subnet[-1]) or ip.is_multicast or ip.is_loopback or ip.is_link_local:
        return ""
    return address.with_prefixlen


def is_on_card(fat: Path) -> bool:
    """Tell whether the card's author seems to want a pair. A typing error must not make the box a single gateway."""
    for name in ("forebay.toml", "forebay.toml.txt", "forebay.toml.toml", "forebay.txt"):
        try:
            with (fat / name).open("rb") as file:
                if _ON_CARD.search(file.read(1 << 20).replace(b"\0", b"")):
                    return True
        except OSError:
            continue
    return False


def stored(own: Path) -> PairSection | None:
    try:
        return parse_pair(json.loads((own / FOLDER / _FILE).read_bytes()))
    except OSError, ValueError:
        return None


def store(own: Path, section: PairSection, networks: Sequence[Network], ports: Collection[str]) -> None:
    """Keep the section for this and later boots. ``ports`` is empty if they are unknown. Raises CardError."""
    if not (own / FOLDER).is_dir():
        raise CardError(
            "this box stays a single gateway: a pair is chosen before the first boot, and needs a disk of 4 GB or "
            "more. Take a backup, flash the box again, and restore the backup on the pair"
        )
    vlans = {network.link for network in networks if network.vlan}
    for key, port in (("link", section.link), *(("interface", port) for port in section.interface)):
        if ports and port not in ports and port not in vlans:
            raise KeyedCardError(f'pair.{key} = "{port}": no such port; this machine has {", ".join(sorted(ports))}')
    require_compatible(section, networks)
    if not section.password:
        if (before := stored(own)) is None:
            text = "pair.password: it is empty and this box has none stored: type the password in the setup file"
            raise KeyedCardError(message(NO_PASSWORD, text))
        section = dataclasses.replace(section, password=before.password)
    replace_durably(own / FOLDER / _FILE, json.dumps(dataclasses.asdict(section)).encode(), 0o600)


def require_compatible(section: PairSection | None, networks: Sequence[Network]) -> None:
    """Raise CardError if the box's own network conflicts with its pair, if it is in one."""
    if section is None:
        return
    for network in networks:
        if section.link in (network.interface, network.link):
            raise KeyedCardError(f'pair.link = "{section.link}": [network] uses this port, but the link needs its own')
        if network.address == DHCP:
            continue
        if not network.interface:
            raise KeyedCardError("network.interface: a box of a pair has several ports, so a static address needs one")
        if network.address.partition("/")[0] in section.ips:
            raise KeyedCardError(
                f'network.address = "{network.address}": this is pair.address; each box needs another of its own'
            )
