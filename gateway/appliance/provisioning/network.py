"""Convert ``[network]`` and ``[wifi]`` to and from the files of systemd-networkd and wpa_supplicant."""

import dataclasses
import ipaddress
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final, final

from gateway.common.messages import message
from gateway.common.status.appliance import NetworkTable
from gateway.common.util.hostname import is_address

DHCP: Final = "dhcp"
MQTT: Final = "mqtt"
MANAGEMENT: Final = "management"
SSH: Final = "ssh"
NTP: Final = "ntp"
SERVICES: Final = (MQTT, MANAGEMENT, SSH, NTP)
_HOST: Final = re.compile(
    r"[A-Za-z0-9]([A-Za-z0-9-]{0,61}[A-Za-z0-9])?(\.[A-Za-z0-9]([A-Za-z0-9-]{0,61}[A-Za-z0-9])?)*"
)
INTERFACE: Final = re.compile(r"[A-Za-z0-9_.-]{1,15}")
_AUTOMATIC: Final = "# the port was chosen automatically"
_ALLOW: Final = "# allow"  # networkd has no key for the firewall
_NAME_MAX: Final = 15
_ROUTES_MAX: Final = 64
_DOMAINS_MAX: Final = 16
_SINGLE_PORT: Final = "eth0 end0 enx*"  # boards whose only port may appear after provisioning
NO_PASSWORD: Final = "password_not_stored"  # the code of an error


class CardError(ValueError):
    """An invalid card entry. The one-line message names the key, the value and the expected form."""

    def __init__(self, *args: object, unknown_key: str = "") -> None:
        super().__init__(*args)
        self.unknown_key = unknown_key  # if the error is a key that its section does not have


class KeyedCardError(CardError):
    """Its message begins with the whole key, so a report does not put the section before it."""


@final
@dataclass(frozen=True, slots=True)
class Network:
    """One wired network entry. ``address`` is "dhcp" or an address with its prefix; ``interface`` is empty for the
    default.

    ``vlan`` is 0 for untagged traffic. ``allow`` lists the reachable services, and is None for the default.
    """

    address: str = DHCP
    interface: str = ""
    gateway: str = ""
    dns: tuple[str, ...] = ()
    ntp: tuple[str, ...] = ()
    vlan: int = 0
    routes: tuple[str, ...] = ()  # "10.20.0.0/16 via 192.168.1.1"
    allow: tuple[str, ...] | None = None
    domains: tuple[str, ...] = ()  # searched for short names

    @property
    def link(self) -> str:
        """The name of the kernel's interface that gets the address."""
        if not self.vlan:
            return self.interface
        name = f"{self.interface}.{self.vlan}"
        return name if len(name) <= _NAME_MAX else f"vlan{self.vlan}"

    def as_table(self) -> NetworkTable:
        """Return the form that ``parse_network`` accepts."""
        unset = {"vlan": 0, "routes": (), "allow": None, "domains": ()}
        return {key: value for key, value in dataclasses.asdict(self).items() if (key, value) not in unset.items()}


@final
@dataclass(frozen=True, slots=True)
class Wifi:
    """The Wi-Fi settings. ``country`` is a two-letter code, without which the radio may be limited to a few channels.
    ``open`` means the network has no password.
    """

    ssid: str
    password: str = dataclasses.field(repr=False)
    country: str = ""
    open: bool = False


def is_host(name: str) -> bool:
    """Tell whether this is a valid host name."""
    return len(name) <= 253 and _HOST.fullmatch(name) is not None


def table_of(name: str, value: object) -> Mapping[str, Any]:
    """Return the value as a TOML table. Raises CardError if it is not one."""
    if not isinstance(value, dict):
        raise CardError(f"{name}: expected a table, [{name}]")
    return value


@final
class Section:
    """A table from the card or the API, whose keys and values are checked. Raises CardError."""

    def __init__(self, where: str, value: object, keys: tuple[str, ...]) -> None:
        self.where, self.values = where, table_of(where, value)
        for key in self.values:
            if key not in keys:
                raise CardError(f"{where}.{key}: unknown key; expected {', '.join(keys)}", unknown_key=key)

    def text(self, key: str, default: str = "") -> str:
        value = self.values.get(key, default)
        if not isinstance(value, str):
            shown = "" if key == "password" else f" = {value}"
            raise CardError(f"{self.where}.{key}{shown}: expected a string in quotes")
        return value

    def texts(self, key: str) -> tuple[str, ...]:
        value = self.values.get(key, [])
        if isinstance(value, str):
            value = re.split(" *, *", value)
        if not isinstance(value, list | tuple) or not all(isinstance(item, str) for item in value):
            raise CardError(f"{self.where}.{key} = {value}: expected a list of strings in quotes")
        return tuple(item for item in value if item)


def parse_hostname(value: object) -> str:
    """Validate a host name. Raises CardError."""
    if not isinstance(value, str) or not is_host(value) or len(value) > 63:
        raise CardError(f"hostname = {value!r}: expected letters, digits and hyphens, 63 at most")
    return value


def parse_network(value: object) -> Network:
    """Parse a ``[network]`` table. Raises CardError."""
    table = Section("network", value, tuple(field.name for field in dataclasses.fields(Network)))
    address = _address(table.text("address", DHCP))
    interface = table.text("interface")
    if interface and not INTERFACE.fullmatch(interface):
        raise CardError(f'network.interface = "{interface}": expected a name such as "eth0"')
    gateway = table.text("gateway")
    if gateway and not _is_address(gateway):
        raise CardError(f'network.gateway = "{gateway}": expected an address such as "192.168.1.1"')
    if gateway and address == DHCP:
        raise CardError(f'network.gateway = "{gateway}": expected network.address as well')
    dns, ntp = table.texts("dns"), table.texts("ntp")
    for name in dns:
        if not _is_address(name):
            raise CardError(f'network.dns = "{name}": expected addresses such as "192.168.1.1"')
    for name in ntp:
        if not (_is_address(name) or (is_host(name) and not name.rpartition(".")[2].isdecimal())):
            raise CardError(f'network.ntp = "{name}": expected addresses or names of time servers')
    if gateway:
        _require_neighbour("gateway", gateway, address)
    vlan = table.values.get("vlan", 0)
    if "vlan" in table.values and (type(vlan) is not int or not 1 <= vlan <= 4094):
        raise CardError(f"network.vlan = {vlan!r}: expected a number from 1 to 4094, without quotes")
    allow = None if "allow" not in table.values else _services(table.texts("allow"))
    if not interface and (vlan or allow is not None):
        raise CardError(f"network.{'vlan' if vlan else 'allow'}: expected network.interface as well")
    routes = tuple(_route(text, address) for text in table.texts("routes"))
    if len(routes) > _ROUTES_MAX:
        raise CardError(f"network.routes: expected {_ROUTES_MAX} at most")
    return Network(address, interface, gateway, dns, ntp, vlan, routes, allow, _domains(table.texts("domains")))


def _domains(texts: tuple[str, ...]) -> tuple[str, ...]:
    names = tuple(dict.fromkeys(text.strip(". ").lower() for text in texts))
    for name in names:
        if not is_host(name) or name.rpartition(".")[2].isdecimal():
            raise CardError(f'network.domains = "{name}": expected search domains such as "plant.example"')
    if len(names) > _DOMAINS_MAX:
        raise CardError(f"network.domains: expected {_DOMAINS_MAX} at most")
    return names


def _services(names: tuple[str, ...]) -> tuple[str, ...]:
    for name in names:
        if name.lower() not in SERVICES:
            raise CardError(f'network.allow = "{name}": expected any of {", ".join(SERVICES)}')
    return tuple(service for service in SERVICES if service in map(str.lower, names))


def _route(text: str, address: str) -> str:
    try:
        subnet, via, router = text.split()
        target = ipaddress.ip_network(subnet)
        if via != "via" or "%" in text or ipaddress.ip_address(router).version != target.version:
            raise ValueError
    except ValueError:
        raise CardError(f'network.routes = "{text}": expected a route such as "10.2.0.0/16 via 192.168.1.1"') from None
    if address != DHCP:
        _require_neighbour("routes", router, address)
    return f"{target} via {router}"


def _require_neighbour(key: str, router: str, address: str) -> None:
    own, other = ipaddress.ip_interface(address), ipaddress.ip_address(router)
    if other == own.ip:
        raise CardError(f'network.{key} = "{router}": this is the port\'s own address; expected that of a router')
    if not (other in own.network or (other.version == 6 and other.is_link_local)):
        raise CardError(f'network.{key} = "{router}": expected the address of a router in {own.network}')


def _address(text: str) -> str:
    """Normalize a dotted netmask to the prefix length that systemd-networkd needs."""
    if text.strip().lower() == DHCP:
        return DHCP
    expected = 'expected "dhcp" or an address such as "192.168.1.5/24"'
    try:
        found = ipaddress.ip_interface(text.replace(" ", ""))
    except ValueError:
        raise CardError(f'network.address = "{text}": {expected}') from None
    subnet = found.network
    if "/" not in text or not subnet.prefixlen:
        raise CardError(f'network.address = "{text}": {expected}: the prefix length or netmask is missing')
    if found.version == 4 and subnet.prefixlen < 31 and found.ip in (subnet[0], subnet[-1]):
        kind = "network" if found.ip == subnet[0] else "broadcast"
        raise CardError(f'network.address = "{text}": this is the {kind} address of {subnet}; expected a host in it')
    if "%" in text or found.ip.is_multicast or found.ip.is_unspecified or found.ip.is_loopback:
        raise CardError(f'network.address = "{text}": a port cannot have this address; {expected}')
    return found.with_prefixlen


def parse_wifi(value: object) -> Wifi:
    """Parse the Wi-Fi table. Raises CardError, which never shows the password."""
    table = Section("wifi", value, ("ssid", "password", "country", "open"))
    ssid, password = table.text("ssid"), table.text("password")
    country = table.text("country").upper()
    if not 1 <= len(ssid.encode()) <= 32 or not ssid.isprintable():
        raise CardError(f'wifi.ssid = "{ssid}": expected the name of the network, 1 to 32 bytes')
    if password and not (8 <= len(password) <= 63 and password.isascii() and password.isprintable()):
        raise CardError("wifi.password: expected 8 to 63 printable ASCII characters")
    if country and not re.fullmatch("[A-Z]{2}", country):
        raise CardError(f'wifi.country = "{country}": expected two letters such as "DE"')
    is_open = table.values.get("open", False)
    if not isinstance(is_open, bool) or (is_open and password):
        raise CardError("wifi.open: expected true or false, and true only without a password")
    return Wifi(ssid, password, country, is_open)


def with_stored_password(wifi: Wifi, stored: Wifi | None) -> Wifi:
    """Fill in a wiped or omitted password. Raises CardError rather than fall back to an open network."""
    if wifi.password or wifi.open:
        return wifi
    if stored is not None and (stored.password or stored.ssid == wifi.ssid):
        return dataclasses.replace(wifi, password=stored.password, open=stored.open)
    raise KeyedCardError(
        message(
            NO_PASSWORD,
            "wifi.password: it is empty and this gateway has none stored: type the password again, or set open = true "
            "for a network without one",
        )
    )


def network_file(network: Network, ports: Callable[[], list[str]] = list, vlans: Sequence[str] = ()) -> str:
    """Return a .network file. A static address without an interface goes to the first of ``ports`` only."""
    if network.interface:
        match = [f"Name={network.link}"]
    elif network.address == DHCP:
        match = ["Name=en* eth* end*"]
    else:
        match = [_AUTOMATIC, f"Name={next(iter(ports()), _SINGLE_PORT)}"]
    lines = ["[Match]", *match, "", "[Network]"]
    if network.address == DHCP:
        lines.append("DHCP=yes")
        if not network.vlan:  # for a laptop on a direct cable; the address exists only while DHCP fails
            lines.append("LinkLocalAddressing=yes")
    else:
        lines.append(f"Address={network.address}")
    if network.gateway:
        lines.append(f"Gateway={network.gateway}")
    lines += [f"DNS={name}" for name in network.dns]
    lines += [f"Domains={name}" for name in network.domains]
    lines += [f"NTP={name}" for name in network.ntp]
    lines += [f"VLAN={name}" for name in vlans]
    lines += ["MulticastDNS=yes", "", "[Link]", "RequiredForOnline=no"]
    if network.vlan:
        lines += [f"# port={network.interface}", f"# vlan={network.vlan}"]
    if network.allow is not None:
        lines.append(f"{_ALLOW}={' '.join(network.allow)}")
    for route in network.routes:
        subnet, _, router = route.split()
        lines += ["", "[Route]", f"Destination={subnet}", f"Gateway={router}"]
    return "".join(line + "\n" for line in lines)


def network_from_file(text: str) -> Network:
    """Invert ``network_file``."""

    def values(key: str) -> tuple[str, ...]:
        return tuple(re.findall(f"^{key}=(.*)$", text, re.MULTILINE))

    routes = tuple(f"{to} via {by}" for to, by in re.findall("^Destination=(.*)\nGateway=(.*)$", text, re.MULTILINE))
    text = text.partition("[Route]")[0]
    names = "".join(values("# port") or values("Name"))
    interface = "" if _AUTOMATIC in text or "*" in names else names
    address = "".join(values("Address")) or DHCP
    allow = tuple(values(_ALLOW)[0].split()) if values(_ALLOW) else None
    vlan = int("".join(values("# vlan")) or 0)
    gateway = "".join(values("Gateway"))
    return Network(address, interface, gateway, values("DNS"), values("NTP"), vlan, routes, allow, values("Domains"))


def chosen_port(text: str) -> str:
    """Return the port that ``network_file`` chose for a static address without an interface, or ""."""
    found = re.search(f"^{_AUTOMATIC}\nName=({INTERFACE.pattern})$", text, re.MULTILINE)
    return found[1] if found else ""


def wifi_from_file(text: str) -> Wifi:
    """Invert ``wifi_file``."""

    def value(pattern: str) -> str:
        return "".join(re.findall(f"^ *{pattern}$", text, re.MULTILINE))

    ssid = bytes.fromhex(value("ssid=((?:[0-9a-f]{2})*)")).decode(errors="replace")
    return Wifi(ssid, value('psk="(.*)"'), value("country=(.*)"), "key_mgmt=NONE\n" in text)


def wifi_file(wifi: Wifi) -> str:
    """Return the wpa_supplicant settings. The SSID is hex-encoded, so that no character needs escaping."""
    lines = ["ctrl_interface=/run/wpa_supplicant"]
    if wifi.country:
        lines.append(f"country={wifi.country}")
    lines += ["network={", f"    ssid={wifi.ssid.encode().hex()}", "    scan_ssid=1"]  # also finds a hidden network
    if wifi.password:
        # quotes inside need no escape there: the last one on the line ends the text
        lines += [f'    psk="{wifi.password}"', "    key_mgmt=WPA-PSK WPA-PSK-SHA256 SAE", "    ieee80211w=1"]
    else:
        lines.append("    key_mgmt=NONE")
    return "".join(line + "\n" for line in [*lines, "}"])


def _is_address(text: str) -> bool:
    return is_address(text) and "%" not in text  # a zone ID may contain any character
