"""Read and change the host name, wired network and Wi-Fi of a flashed gateway."""

import contextlib
import sys
import time
from functools import partial

from gateway.appliance import systemd
from gateway.appliance.provisioning import firewall, network_trial, pair_section, topology
from gateway.appliance.provisioning.host import Host, damaged_networks, read_files, read_host
from gateway.appliance.provisioning.network import chosen_port
from gateway.appliance.root_service.call import Call, System
from gateway.appliance.updates.network_check import FIREWALL_STATE
from gateway.common.status.appliance import HostTables, NetworkChange, NetworkStatus
from gateway.common.system.addresses import addresses, interfaces, wired_ports


def backup(call: Call) -> HostTables:
    call.system.require_appliance()
    return read_host(call.system.own).as_tables(secrets=True)


def get(call: Call) -> NetworkStatus:
    call.system.require_appliance()
    host = read_host(call.system.own)
    sides = firewall.sides(host.networks, bool(damaged_networks(call.system.own)))
    return {
        **host.as_tables(secrets=False),
        "ports": ports_of(call.system),
        "chosen_port": chosen_port(read_files(call.system.own)[topology.FIRST] or ""),
        "firewall": sides if (call.system.root / FIREWALL_STATE).exists() else None,
        "addresses": [address._asdict() for address in addresses()],
        "trial": network_trial.pending(call.system.own),
    }


def change(call: Call) -> NetworkChange:
    system = call.system
    system.require_appliance()
    seconds = call.number("revert_after_s", 1, 3600)
    before = read_host(system.own)
    host = before.changed(call.value("changes", dict))
    if host.networks != before.networks:
        pair_section.require_compatible(pair_section.stored(system.own), host.networks)
        topology.require_ports(host.networks, ports_of(system))
        current = [address for address in addresses() if address.interface in ports_of(system)]
        topology.require_free_subnets(host.networks, before.networks, current)
    trial = network_trial.begin(system.own, host, wired_ports, seconds)
    call.afterwards = partial(_watch, system, before, trial)
    return {"id": trial, "revert_after_s": seconds}


def ports_of(system: System) -> list[str]:
    return interfaces(system.root / "sys/class/net")


def confirm(call: Call) -> None:
    call.system.require_appliance()
    network_trial.confirm(call.system.own, call.value("trial", str))


def revert(system: System, trial: str = "") -> None:
    """Restore the previous network settings if the change is still unconfirmed."""
    if network_trial.pending(system.own) is None:
        return
    before = read_host(system.own)
    if network_trial.revert(system.own, trial):
        print("the network change was not confirmed in time and is reverted", file=sys.stderr)
        activate(system, before)


def activate(system: System, before: Host) -> None:
    """Make the running system follow the stored settings."""
    host = read_host(system.own)
    if host.hostname != before.hostname:
        (system.root / "etc/hostname").write_text(f"{host.hostname}\n")
        (system.root / "proc/sys/kernel/hostname").write_text(host.hostname)
    if host.wifi != before.wifi and (system.root / "sys/class/net/wlan0").exists():
        systemd.run("systemctl", "--no-block", "restart", "wpa_supplicant@wlan0.service")
    if host.networks != before.networks:
        wanted = {(network.link, network.interface) for network in host.networks}
        for gone in (
            network for network in before.networks if network.vlan and (network.link, network.interface) not in wanted
        ):
            with contextlib.suppress(OSError):  # a reload deletes no VLAN; this one may never have been created
                systemd.run("networkctl", "delete", gone.link)
        try:
            systemd.run("systemctl", "restart", firewall.UNIT)
        finally:
            systemd.run("networkctl", "reload")


def _watch(system: System, before: Host, trial: str) -> None:
    try:
        activate(system, before)
        time.sleep(system.grace_s)  # networkd reconfigures the ports after it has answered
        network_trial.mark_in_effect(system.own)
        while (state := network_trial.pending(system.own)) and state["id"] == trial and state["revert_in_s"]:
            time.sleep(min(1.0, state["revert_in_s"]))
    finally:
        revert(system, trial)
