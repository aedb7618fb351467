"""The direct cable between the boxes: its addresses, its keys and its firewall rules."""

import hmac
from typing import Final, NamedTuple

from gateway.appliance.provisioning.pair_section import PairSection
from gateway.common.system.addresses import PAIR_LINK

MIRROR_PORT: Final = 7788  # DRBD
PEER_PORT: Final = 7789  # heartbeats over UDP, and requests over TCP


class Ends(NamedTuple):
    own: str
    other: str
    key: bytes

    def key_for(self, purpose: str) -> bytes:
        return hmac.digest(self.key, purpose.encode(), "sha256")


def ends_of(section: PairSection) -> Ends:
    """The key covers the floating addresses, since the pairs of a plant may share a password."""
    own, other = PAIR_LINK if section.box == "a" else reversed(PAIR_LINK)
    return Ends(own, other, hmac.digest(section.password.encode(), " ".join(section.ips).encode(), "sha256"))


def network_file(section: PairSection) -> str:
    """Return the file for systemd-networkd. The address stays without a cable, since DRBD gives up without it."""
    return f"""\
[Match]
Name={section.link}

[Network]
Address={ends_of(section).own}/30
ConfigureWithoutCarrier=yes
LinkLocalAddressing=no
IPv6AcceptRA=no

[Link]
RequiredForOnline=no
"""


def firewall_rules(section: PairSection) -> list[str]:
    """Admit only the pair's traffic on the link, and nothing for the link's address on another port."""
    ends, ports = ends_of(section), f"{{ {MIRROR_PORT}, {PEER_PORT} }}"
    from_peer = f'iifname "{section.link}" ip saddr {ends.other}'
    return [
        f"{from_peer} tcp dport {ports} accept",
        f"{from_peer} udp dport {PEER_PORT} accept",
        f'iifname "{section.link}" drop',
        f"ip daddr {ends.own} drop",
    ]
