"""keepalived, which gives the floating addresses to one of the candidates."""

import socket
from pathlib import Path
from typing import Final

from gateway.appliance.provisioning.pair_section import PairSection
from gateway.common.system.addresses import has_cable
from gateway.common.util.files import replace

CONFIG: Final = "keepalived.conf"  # both are in the runtime folder
_CANDIDACY: Final = "candidacy"  # keepalived adds this file's number to its priority
_WITHDRAWN: Final = -254
_GROUP: Final = "224.0.0.254"  # not that of VRRP, where the plant's routers may use the same router id


def configure(section: PairSection, runtime: Path) -> None:
    """Only the first port decides the election, so that a dead switch on another side does not take its address."""
    first, *others = (f"{address} dev {port}" for address, port in zip(section.address, section.interface, strict=True))
    further = "\n".join(f"        {address} no_track" for address in others)
    text = f"""\
global_defs {{
    vrrp_version 3
    vrrp_mcast_group4 {_GROUP}
    vrrp_garp_master_refresh 10
    vrrp_higher_prio_send_advert true
    vrrp_no_swap
    max_auto_priority -1
    dynamic_interfaces
}}
track_file candidacy {{
    file {runtime / _CANDIDACY}
}}
vrrp_instance forebay {{
    state BACKUP
    nopreempt
    interface {section.interface[0]}
    virtual_router_id {int(section.ips[0].rpartition(".")[2]) or 255}
    priority 100
    advert_int 0.4
    track_file {{
        candidacy weight 1
    }}
    virtual_ipaddress {{
        {first}
{further}
    }}
}}
"""
    stand(runtime, None)
    replace(runtime / CONFIG, text.encode())


def stand(runtime: Path, priority: int | None) -> None:
    """Stand for election with this priority, or withdraw."""
    replace(runtime / _CANDIDACY, b"%d\n" % (_WITHDRAWN if priority is None else priority), lasting=False)


def is_elected(section: PairSection) -> bool:
    return _is_local(section.ips[0])


def lacks_address(section: PairSection) -> bool:
    """Tell whether a further port has lost its address, which keepalived adds only at an election."""
    further = zip(section.ips[1:], section.interface[1:], strict=True)
    return any(has_cable(port) and not _is_local(ip) for ip, port in further)


def _is_local(ip: str) -> bool:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        try:
            probe.bind((ip, 0))
        except OSError:
            return False
    return True


def firewall_rule(section: PairSection) -> str:
    """Admit only advertisements of this pair's first address, since another pair may have the same router id."""
    first_address = f"@nh,224,32 0x{socket.inet_aton(section.ips[0]).hex()}"  # behind the headers of IP and VRRP
    return f'iifname "{section.interface[0]}" ip daddr {_GROUP} ip protocol 112 {first_address} accept'
