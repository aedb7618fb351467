"""``forebay profile``: device profiles."""

import json
from pathlib import Path
from typing import Annotated

import typer
from rich.table import Table

from gateway.cli.common.options import ConfigOption, DataDirOption, UsageError
from gateway.cli.common.target import gateway_at
from gateway.cli.common.terminal import say, stdout
from gateway.cli.monitor.status import JsonOption
from gateway.commission import profiles
from gateway.commission.profiles import ProfileError
from gateway.manage.operations import profiles as operations
from gateway.util import typed_toml

app = typer.Typer(help="Look up, add and validate Sparkplug device profiles.", no_args_is_help=True)


@app.command("list")
def list_profiles(config: ConfigOption = None, data_dir: DataDirOption = None, as_json: JsonOption = False) -> None:
    """List built-in profiles and custom ones from profiles/ in the data folder."""
    found = gateway_at(config, data_dir).call(operations.list_)
    if as_json:
        _print_json(found)
        return
    table = Table(box=None, pad_edge=False)
    for heading in ("name", "verdict", "confidence", "QoS 1", "stores", "source"):
        table.add_column(heading, overflow="fold")
    for brief in found:
        can, stores = brief["qos1_can_be_set"], brief["stores"]
        table.add_row(
            brief["name"], brief["verdict"], brief["confidence"], "yes" if can else "-", "yes" if stores else "-",
            "custom" if brief["own"] else "built-in",
        )  # fmt: skip
    stdout().print(table)


@app.command()
def show(name: str, config: ConfigOption = None, data_dir: DataDirOption = None, as_json: JsonOption = False) -> None:
    """Print a profile's file."""
    found = gateway_at(config, data_dir).call(operations.show, name)
    if as_json:
        _print_json(found["profile"])
    else:
        typer.echo(f"# {found['profile']['path']}\n{found['text']}", nl=False)


@app.command()
def add(
    file: Annotated[Path, typer.Argument(help="Profile file; its name is the profile's name.", show_default=False)],
    config: ConfigOption = None,
    data_dir: DataDirOption = None,
    as_json: JsonOption = False,
) -> None:
    """Store a custom profile on the gateway, replacing one of the same name. It applies immediately."""
    if faults := _faults(file):
        raise UsageError("; ".join(faults))
    stored = gateway_at(config, data_dir).call(operations.add, file.stem, typed_toml.repaired(file.read_bytes()))
    say(as_json, f"{stored['name']}: added", **stored)


@app.command()
def remove(name: str, config: ConfigOption = None, data_dir: DataDirOption = None, as_json: JsonOption = False) -> None:
    """Remove a custom profile."""
    say(as_json, f"{name}: removed", **gateway_at(config, data_dir).call(operations.remove, name))


@app.command()
def check(
    files: Annotated[list[Path], typer.Argument(metavar="FILE", show_default=False)], as_json: JsonOption = False
) -> None:
    """Validate profile files. Exit code 2 if any is invalid."""
    found = [(path, _faults(path)) for path in files]
    if as_json:
        _print_json([{"file": str(path), "faults": faults} for path, faults in found])
    for path, faults in () if as_json else found:
        for fault in faults:
            typer.echo(f"forebay: {fault}", err=True)
        if not faults:
            typer.echo(f"{path}: valid")
    if any(faults for _, faults in found):
        raise typer.Exit(2)


def _faults(path: Path) -> list[str]:
    try:
        profiles.read(path)
    except ProfileError as error:
        return list(error.faults)
    return []


@app.command()
def match(
    node: Annotated[str, typer.Argument(metavar="GROUP/NODE", help="A node that the running broker knows.")] = "",
    client_id: Annotated[str, typer.Option("--client-id", help="The MQTT client id.")] = "",
    make: Annotated[str, typer.Option("--make", help="Properties/Hardware Make of its birth.")] = "",
    model: Annotated[str, typer.Option("--model", help="Properties/Hardware Model of its birth.")] = "",
    topic: Annotated[str, typer.Option("--topic", help="One of its topics, or GROUP/NODE.")] = "",
    config: ConfigOption = None,
    data_dir: DataDirOption = None,
    as_json: JsonOption = False,
) -> None:
    """Find the profiles that match a device, best first. Exit code 1 if none does."""
    found = gateway_at(config, data_dir).call(operations.match, node, client_id, make, model, topic)
    if as_json:
        _print_json(found)
    for one in () if as_json else found:
        typer.echo(
            f"{one['name']}: {one['verdict']}, confidence {one['confidence']}, matched by {', '.join(one['by'])}"
        )
    if not found:
        typer.echo("forebay: no profile matches", err=True)
        raise typer.Exit(1)


def _print_json(value: object) -> None:
    typer.echo(json.dumps(value, indent=2, ensure_ascii=False, default=str))
