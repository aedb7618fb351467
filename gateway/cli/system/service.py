"""``forebay service``: manage the systemd service."""

import json
import sys
from collections import defaultdict
from collections.abc import Iterable
from pathlib import Path
from typing import Annotated, NotRequired, TypedDict

import typer

from gateway.appliance.service_install import (
    CONFIG,
    SERVICE,
    SOCKET,
    Machine,
    ServiceError,
    Step,
    do,
    held,
    ignored_paths,
    install,
    uninstall,
)
from gateway.broker.net.control_path import NOT_STARTED
from gateway.cli.common.terminal import JsonOption, print_error, say
from gateway.common.settings.table import SettingsOrigins, load
lazy from gateway.appliance.service_install import listening

app = typer.Typer(help="Install and manage the systemd service, using the current Python environment.")

ConfigFile = Annotated[
    Path, typer.Option("--config", "-c", envvar="FOREBAY_CONFIG", help="Settings file of the service, TOML.")
]
RootOption = Annotated[Path, typer.Option("--root", metavar="DIR", help="Root folder of an offline system to modify.")]
DryRun = Annotated[bool, typer.Option("--dry-run", help="Show the steps without running them.")]

_PROPERTIES = "ActiveState,SubState,UnitFileState,MainPID,NRestarts,ActiveEnterTimestamp,StatusText,Result,FragmentPath"


class Listener(TypedDict):
    address: str
    held: bool  # by systemd, so it stays open across a restart


class ServiceState(TypedDict):
    active: str
    sub: str
    enabled: str
    pid: int
    restarts: int
    since: str
    text: str
    result: str
    unit: str
    installed: bool
    listeners: NotRequired[list[Listener]]


@app.command("install")
def install_service(
    config: ConfigFile = Path(CONFIG),
    root: RootOption = Path("/"),
    dry_run: DryRun = False,
    as_json: JsonOption = False,
) -> None:
    """Create any missing units, user and folders, then enable and start the service.

    Run it again after changing listeners, because systemd owns their sockets. It fails if the broker cannot start.
    """
    machine = Machine(root)
    machine.check()
    for warning in ignored_paths(machine, config.absolute()):
        print_error(warning)
    _run_steps(install(machine, Path(sys.prefix), Path(sys.base_prefix), config.absolute()), dry_run, as_json)
    if machine.runs and not dry_run and _is_standing_by(found := _state(machine)):
        raise ServiceError(f"the service is installed, but {found['text']}")


@app.command("uninstall")
def uninstall_service(root: RootOption = Path("/"), dry_run: DryRun = False, as_json: JsonOption = False) -> None:
    """Stop the service and remove its units. Keeps messages, settings and the user."""
    machine = Machine(root)
    machine.check()
    _run_steps(uninstall(machine), dry_run, as_json)


@app.command("status")
def service_status(config: ConfigFile = Path(CONFIG), as_json: JsonOption = False) -> None:
    """Show the service state and which listeners stay open across a restart. Exit code 3 if no broker runs."""
    machine = Machine()
    if not Path("/run/systemd/system").is_dir():
        raise ServiceError("systemd is not running")
    found = _state(machine)
    found["listeners"] = _listeners(machine, config)
    if as_json:
        typer.echo(json.dumps(found))
    else:
        state = (
            f"{found['active']} ({found['sub']})" if found["installed"] else "not installed: forebay service install"
        )
        typer.echo(f"forebay.service: {state}")
        for name in ("text", "since", "pid", "restarts", "enabled", "unit"):
            if found["installed"] and found.get(name):
                typer.echo(f"  {name}: {found.get(name)}")
        for row in found["listeners"]:
            typer.echo(f"  {row['address']}: " + ("held by systemd" if row["held"] else "opened by the broker"))
    if found["active"] != "active" or _is_standing_by(found):
        raise typer.Exit(3)


def _is_standing_by(shown: ServiceState) -> bool:
    """Tell whether only management runs, without the broker. systemd reports the service as active in that case too."""
    return bool(shown["active"] == "active" and shown["text"].startswith(NOT_STARTED))


def _state(machine: Machine) -> ServiceState:
    lines = machine.asks("show", SERVICE, "-p", f"{_PROPERTIES},LoadState").splitlines()
    properties = defaultdict(str, (line.partition("=")[::2] for line in lines))
    pid, restarts = (int(properties[key]) if properties[key].isdecimal() else 0 for key in ("MainPID", "NRestarts"))
    return ServiceState(
        active=properties["ActiveState"],
        sub=properties["SubState"],
        enabled=properties["UnitFileState"],
        pid=pid,
        restarts=restarts,
        since=properties["ActiveEnterTimestamp"],
        text=properties["StatusText"],
        result=properties["Result"],
        unit=properties["FragmentPath"],
        installed=properties["LoadState"] == "loaded",
    )


def _listeners(machine: Machine, config: Path) -> list[Listener]:
    """List the socket unit's listeners, then the listeners that are only in the settings."""
    held_ports = held(machine.asks("show", SOCKET, "-p", "Listen"))
    rows: list[Listener] = [{"address": address, "held": True} for address in held_ports]
    if config.exists():
        settings = load(SettingsOrigins(config), {})
        wanted = [line.partition("=")[2] for line in listening(settings).splitlines() if line[-1] != "="]
        rows += [{"address": address, "held": False} for address in wanted[1:] if address not in held_ports]
    return rows


def _run_steps(steps: Iterable[Step], dry_run: bool, as_json: bool) -> None:
    done = []
    for step in steps:
        if not as_json:
            typer.echo(step)
        if not dry_run:
            do(step)
        done.append(str(step))
    if as_json or not done:
        say(as_json, "nothing to do", steps=done)
