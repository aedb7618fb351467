"""``forebay network``: the host name and network of a flashed gateway."""

import dataclasses
import ipaddress
from typing import Annotated, Any

import typer

from gateway.cli.common import logins
from gateway.cli.common.command import Invocation, command
from gateway.cli.common.options import PasswordFileOption, read_password
from gateway.cli.common.remote import Remote, first_reachable
from gateway.cli.common.target import for_target
from gateway.cli.common.terminal import json_text, print_note, shown
from gateway.common.errors import RefusedError, UsageError
from gateway.manage.operations import machine, pair

app = typer.Typer(help="Show and change the host name and network of a flashed gateway.")


@command(app)
def show(cli: Invocation) -> None:
    """Show the host name, the network settings and the current addresses."""
    found = cli.call(machine.network)
    if cli.as_json:
        typer.echo(json_text(found, indent=2))
    for name, value in () if cli.as_json else found.items():
        typer.echo(f"{name:<10} {shown(value) if isinstance(value, str) else json_text(value)}")


@command(app, "set")
def set_(
    cli: Invocation,
    hostname: Annotated[str, typer.Option(help="New host name.")] = "",
    address: Annotated[str, typer.Option(help="dhcp, or an address such as 192.168.1.5/24.")] = "",
    interface: Annotated[str, typer.Option(help="Port to change or add, such as eth0.")] = "",
    vlan: Annotated[int | None, typer.Option(metavar="ID", help="Change or add this VLAN on --interface.")] = None,
    allow: Annotated[
        str | None, typer.Option(metavar="LIST", help="Services on this port: mqtt,management,ssh,ntp, or none.")
    ] = None,
    route: Annotated[
        list[str] | None, typer.Option(help="Such as '10.2.0.0/16 via 192.168.1.1', or none; may be repeated.")
    ] = None,
    remove: Annotated[bool, typer.Option("--remove", help="Delete the entry of this port or VLAN.")] = False,
    router: Annotated[str, typer.Option(help="Default gateway for a static address.")] = "",
    dns: Annotated[list[str] | None, typer.Option(help="Name server; may be repeated.")] = None,
    domain: Annotated[list[str] | None, typer.Option(help="DNS search domain, or none; may be repeated.")] = None,
    ntp: Annotated[list[str] | None, typer.Option(help="Time server; may be repeated.")] = None,
    ssid: Annotated[str, typer.Option(help="Wi-Fi network; its password comes from --password-file.")] = "",
    country: Annotated[str, typer.Option(help="Wi-Fi country code, such as DE.")] = "",
    password_file: PasswordFileOption = None,
    revert_after: Annotated[
        int, typer.Option(metavar="SECONDS", min=20, max=3600, help="Revert unless confirmed within this time.")
    ] = 120,
) -> None:
    """Change the given values of one port or VLAN. They revert unless the gateway is reachable afterwards.

    This command reconnects and confirms the change. If it cannot know the new address, as with DHCP, log in there and
    run forebay network confirm.
    """
    gateway = cli.gateway
    given = _set({"address": address, "gateway": router, "dns": dns, "ntp": ntp})
    if allow is not None:
        given["allow"] = [] if allow == "none" else allow
    if domain:
        given["domains"] = [] if domain == ["none"] else domain
    if route:
        given["routes"] = [] if route == ["none"] else route
    changes: dict[str, object] = {"hostname": hostname} if hostname else {}
    if given or interface or vlan is not None or remove:
        now = gateway.call(machine.network)
        changes["network"] = _entries(dict(now), interface, vlan, None if remove else given)
    if ssid:
        password = read_password(password_file, f"Password for {ssid}") or b""
        changes["wifi"] = _set({"ssid": ssid, "country": country, "password": password.decode(errors="replace")})
    if not changes:
        raise UsageError("nothing to change: expected --hostname, --address, --allow, --dns, --domain, --ntp or --ssid")
    may_move_login = isinstance(gateway, Remote) and bool(gateway.name) and not _is_pair(gateway)
    trial = gateway.call(machine.set_network, changes, revert_after)
    if not isinstance(gateway, Remote):
        line = f"changed; it reverts in {revert_after} s unless you run forebay network confirm"
        cli.say(line, **trial, confirmed=False)
        return
    reached = _confirm(gateway, trial["id"], hostname, address, revert_after)
    if reached != gateway and may_move_login:
        logins.save(reached)
    cli.say(f"changed and confirmed at {reached.url}", **trial, confirmed=True)


@command(app)
def confirm(cli: Invocation) -> None:
    """Keep a network change that would otherwise revert."""
    cli.say("confirmed", **cli.call(machine.confirm_network))


def _set(values: dict[str, object]) -> dict[str, object]:
    return {key: value for key, value in values.items() if value}


def _entries(
    now: dict[str, Any], interface: str, vlan: int | None, given: dict[str, Any] | None
) -> list[dict[str, Any]]:
    """Return the gateway's network entries with one entry changed or added, or removed if ``given`` is None."""
    stored = now["network"] or []
    entries = [stored] if isinstance(stored, dict) else stored
    if not interface and (len(entries) > 1 or vlan is not None):
        raise UsageError(f"expected --interface: one of {', '.join(now['ports'])}")
    if interface and entries and not entries[0]["interface"]:
        # the first release chose no port for a static address, so look where it is in use
        using = (
            address["interface"]
            for address in now["addresses"]
            if address["ip"] == entries[0]["address"].partition("/")[0]
        )
        entries[0]["interface"] = now["chosen_port"] or next(using, interface)
    entry = next((e for e in entries if not interface or (e["interface"], e.get("vlan")) == (interface, vlan)), None)
    if given is None:
        if entry is None:
            raise UsageError(for_target("--remove: there is no such entry: see forebay network show"))
        return [other for other in entries if other is not entry]
    if entry is None:
        entry = {"interface": interface} | ({} if vlan is None else {"vlan": vlan})
        entries.append(entry)
    address = str(given.get("address", entry.get("address", "")))
    if address != entry.get("address", "") and not _reaches(address, entry.get("gateway", "")):
        entry.pop("gateway", None)  # it belongs to the old subnet
    entry.update(given)
    return entries


def _reaches(address: str, router: str) -> bool:
    """Tell whether a static address can use a router."""
    try:
        own, other = ipaddress.ip_interface(address), ipaddress.ip_address(router)
    except ValueError:
        return False
    return other != own.ip and (other in own.network or (own.version == other.version == 6 and other.is_link_local))


def _confirm(remote: Remote, trial: str, hostname: str, address: str, within_s: int) -> Remote:
    """Confirm a network change at the gateway's old or new address, and return the one that works. Raises
    RefusedError.
    """
    hosts = [address.partition("/")[0] or "dhcp"]
    if hostname and remote.host.endswith(".local"):
        hosts.append(f"{hostname}.local")
    moved = [dataclasses.replace(remote, host=host, server_name="") for host in hosts if host.lower() != "dhcp"]
    print_note("waiting for the gateway with its new settings")
    reached = first_reachable(
        [remote, *moved], within_s, lambda candidate: candidate.call(machine.confirm_network, trial)
    )
    if reached is None:
        raise RefusedError("the gateway was not reachable with the new settings, so it reverts to the previous ones")
    return reached


def _is_pair(remote: Remote) -> bool:
    """A login to a pair keeps the floating address, which is gone for a moment while a box's own changes."""
    try:
        remote.call(pair.status)
    except RefusedError:
        return False
    return True
