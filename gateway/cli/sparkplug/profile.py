"""``forebay profile``: device profiles."""

from pathlib import Path
from typing import Annotated

import typer

from gateway.cli.common.command import Invocation, command
from gateway.cli.common.options import UsageError
from gateway.cli.common.target import for_target
from gateway.cli.common.terminal import JsonOption, json_text, stdout, table
from gateway.common.problems.problem import argument
from gateway.common.util import toml_file
from gateway.manage.commission import profiles
from gateway.manage.commission.profiles import EVIDENCE_KINDS, ProfileError
from gateway.manage.operations import nodes
from gateway.manage.operations import profiles as operations

app = typer.Typer(help="Look up, add and validate Sparkplug device profiles.")


@command(app, "list")
def list_profiles(cli: Invocation) -> None:
    """List built-in profiles and custom ones from profiles/ in the data folder."""
    found = cli.call(operations.list_)
    if cli.printed_json(found):
        return
    rows = []
    for profile in sorted(found, key=lambda profile: EVIDENCE_KINDS.index(profile["evidence"])):
        flags = ["yes" if flag else "-" for flag in (profile["qos1_can_be_set"], profile["stores"])]
        rows.append(
            [
                profile["name"],
                profile["evidence"],
                profile["verdict"],
                "-" if profile["verdict"] == "unknown" else profile["confidence"],
                *flags,
                "custom" if profile["own"] else "built-in",
            ]
        )
    stdout().print(
        table(("name", "evidence", "by default", "confidence", "QoS 1 option", "own buffer", "source"), rows)
    )


@command(app)
def show(cli: Invocation, name: str) -> None:
    """Print a profile's file."""
    found = cli.call(operations.show, name)
    if not cli.printed_json(found["profile"]):
        typer.echo(f"# {found['profile']['path']}\n{found['text']}", nl=False)


@command(app)
def add(
    cli: Invocation,
    file: Annotated[Path, typer.Argument(help="Profile file; its name is the profile's name.")],
) -> None:
    """Store a custom profile on the gateway, replacing one of the same name. It applies immediately."""
    if faults := _faults(file):
        raise UsageError("; ".join(faults))
    stored = cli.call(operations.add, file.stem, toml_file.text_of(file.read_bytes()))
    cli.say(f"{stored['name']}: added", **stored)


@command(app)
def use(
    cli: Invocation,
    node: Annotated[str, typer.Argument(metavar="GROUP/NODE")],
    name: Annotated[str, typer.Argument(help="A profile, or none. Without it, the choices are listed.")] = "",
) -> None:
    """Choose the profile of a node's product, and show its advice."""
    if not name:
        choices = cli.call(operations.list_)
        if not cli.printed_json(choices):
            stdout().print(table(("name", "product"), [(row["name"], row["title"]) for row in choices]))
            typer.echo(for_target(f"next: forebay profile use {argument(node)} NAME"))
        return
    chosen = cli.call(operations.use, node, "" if name == "none" else name)
    (row,) = cli.call(nodes.ladder, node)
    cli.say(
        f"{node}: has the profile {row['profile']}\n{row['answer']}\nnext: {for_target(row['next_step'])}", **chosen
    )


@command(app)
def remove(cli: Invocation, name: str) -> None:
    """Remove a custom profile."""
    cli.say(f"{name}: removed", **cli.call(operations.remove, name))


@app.command()
def check(files: Annotated[list[Path], typer.Argument(metavar="FILE")], as_json: JsonOption = False) -> None:
    """Validate profile files. Exit code 2 if any is invalid."""
    found = [(path, _faults(path)) for path in files]
    if as_json:
        typer.echo(json_text([{"file": str(path), "faults": faults} for path, faults in found], indent=2))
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


@command(app)
def match(
    cli: Invocation,
    node: Annotated[str, typer.Argument(metavar="GROUP/NODE", help="A node that the running broker knows.")] = "",
    client_id: Annotated[str, typer.Option(help="The MQTT client id.")] = "",
    make: Annotated[str, typer.Option(help="Hardware make that the node reports in its NBIRTH.")] = "",
    model: Annotated[str, typer.Option(help="Hardware model that the node reports in its NBIRTH.")] = "",
    topic: Annotated[str, typer.Option(help="One of its topics, or GROUP/NODE.")] = "",
) -> None:
    """Find the profiles that match a device, best first. Exit code 1 if none does."""
    found = cli.call(operations.match, node, client_id, make, model, topic)
    for profile in () if cli.printed_json(found) else found:
        typer.echo(
            f"{profile['name']}: {profile['verdict']}, confidence {profile['confidence']}, "
            f"matched by {', '.join(profile['by'])}"
        )
    if not found:
        typer.echo("forebay: no profile matches", err=True)
        raise typer.Exit(1)
