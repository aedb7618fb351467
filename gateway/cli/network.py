"""``forebay network``: the host name and network of a flashed gateway."""

import dataclasses
from typing import Annotated, Any

import typer

from gateway.cli.common import logins
from gateway.cli.common.options import ConfigOption, DataDirOption, PasswordFileOption, read_password
from gateway.cli.common.remote import Remote, first_reachable
from gateway.cli.common.target import gateway_at
from gateway.cli.common.terminal import JsonOption, json_text, print_error, say, shown
from gateway.manage.errors import RefusedError, UsageError
from gateway.manage.operations import machine

app = typer.Typer(help="Show and change the host name and network of a flashed gateway.", no_args_is_help=True)


@app.command()
def show(config: ConfigOption = None, data_dir: DataDirOption = None, as_json: JsonOption = False) -> None:
    """Show the host name, the network settings and the current addresses."""
    found = gateway_at(config, data_dir).call(machine.network)
    if as_json:
        typer.echo(json_text(found, indent=2))
    for name, value in () if as_json else found.items():
        typer.echo(f"{name:<10} {shown(value) if isinstance(value, str) else json_text(value)}")


@app.command("set")
def set_(
    hostname: Annotated[str, typer.Option(help="New host name.")] = "",
    address: Annotated[str, typer.Option(help="dhcp, or an address such as 192.168.1.5/24.")] = "",
    interface: Annotated[str, typer.Option(help="Port for --address, such as eth0.")] = "",
    router: Annotated[str, typer.Option(help="Default gateway for a static address.")] = "",
    dns: Annotated[list[str] | None, typer.Option(help="Name server; may be repeated.")] = None,
    ntp: Annotated[list[str] | None, typer.Option(help="Time server; may be repeated.")] = None,
    ssid: Annotated[str, typer.Option(help="Wi-Fi network; its password comes from --password-file.")] = "",
    country: Annotated[str, typer.Option(help="Wi-Fi country code, such as DE.")] = "",
    password_file: PasswordFileOption = None,
    revert_after: Annotated[int, typer.Option(metavar="SECONDS", min=20, max=3600, help="Time to confirm.")] = 120,
    config: ConfigOption = None,
    data_dir: DataDirOption = None,
    as_json: JsonOption = False,
) -> None:
    """Change the given values. They revert unless the gateway is reachable afterwards.

    This command reconnects and confirms the change. If it cannot know the new address, as with DHCP, log in there and
    run forebay network confirm.
    """
    gateway = gateway_at(config, data_dir)
    given = {"address": address, "interface": interface, "gateway": router, "dns": dns, "ntp": ntp}
    changes: dict[str, Any] = {"hostname": hostname} if hostname else {}
    if any(given.values()):
        current = gateway.call(machine.network).get("network") or {}
        if address:
            current.pop("gateway", None)  # it belongs to the old subnet
        changes["network"] = {key: value for key, value in (current | _set(given)).items() if value}
    if ssid:
        password = read_password(password_file, f"Password for {ssid}") or b""
        changes["wifi"] = _set({"ssid": ssid, "country": country, "password": password.decode(errors="replace")})
    if not changes:
        raise UsageError("nothing to change: expected --hostname, --address, --dns, --ntp or --ssid")
    trial = gateway.call(machine.set_network, changes, revert_after)
    if not isinstance(gateway, Remote):
        line = f"changed; it reverts in {revert_after} s unless you run forebay network confirm"
        say(as_json, line, **trial, confirmed=False)
        return
    reached = _confirm(gateway, trial["id"], changes, revert_after)
    say(as_json, f"changed and confirmed at {reached.url}", **trial, confirmed=True)


@app.command()
def confirm(config: ConfigOption = None, data_dir: DataDirOption = None, as_json: JsonOption = False) -> None:
    """Keep a network change that would otherwise revert."""
    say(as_json, "confirmed", **gateway_at(config, data_dir).call(machine.confirm_network))


def _set(values: dict[str, Any]) -> dict[str, Any]:
    return {key: value for key, value in values.items() if value}


def _confirm(remote: Remote, trial: str, changes: dict[str, Any], within_s: int) -> Remote:
    """Confirm at the old address or a new one, and save the one that works. Raises RefusedError."""
    hosts = [str(changes.get("network", {}).get("address", "dhcp")).partition("/")[0]]
    if "hostname" in changes and remote.host.endswith(".local"):
        hosts.append(f"{changes['hostname']}.local")
    moved = [dataclasses.replace(remote, host=host, server_name="") for host in hosts if host.lower() != "dhcp"]
    print_error("waiting for the gateway with its new settings")
    reached = first_reachable([remote, *moved], within_s, lambda one: one.call(machine.confirm_network, trial))
    if reached is None:
        raise RefusedError("the gateway was not reachable with the new settings, so it reverts to the previous ones")
    if reached != remote and remote.name:
        logins.save(reached)
    return reached
