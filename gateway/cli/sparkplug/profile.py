"""``forebay profile``: device profiles."""

import dataclasses
import json
from pathlib import Path
from typing import Annotated, Any

import typer
from rich.table import Table

from gateway.bridge import profiles
from gateway.bridge.profiles import Profile, ProfileError
from gateway.cli.common.control import RefusedError, ask
from gateway.cli.common.options import ConfigOption, DataDirOption, UsageError, settings_from
from gateway.cli.common.terminal import stdout
from gateway.cli.status import JsonOption

app = typer.Typer(help="Look up and validate Sparkplug device profiles.", no_args_is_help=True)


@app.command("list")
def list_profiles(config: ConfigOption = None, data_dir: DataDirOption = None, as_json: JsonOption = False) -> None:
    """List built-in profiles and custom ones from profiles/ in the data folder."""
    found = _load(config, data_dir)
    if as_json:
        _print_json([_brief(profile) for profile in found.values()])
        return
    table = Table(box=None, pad_edge=False)
    for heading in ("name", "verdict", "confidence", "QoS 1", "stores", "source"):
        table.add_column(heading, overflow="fold")
    for profile in found.values():
        brief = _brief(profile)
        can, stores = brief["qos1_can_be_set"], brief["stores"]
        table.add_row(
            profile.name, brief["verdict"], brief["confidence"], "yes" if can else "-", "yes" if stores else "-",
            "custom" if brief["own"] else "built-in",
        )  # fmt: skip
    stdout().print(table)


@app.command()
def show(name: str, config: ConfigOption = None, data_dir: DataDirOption = None, as_json: JsonOption = False) -> None:
    """Print a profile's file."""
    found = _load(config, data_dir)
    if name not in found:
        raise UsageError(f"{name} is not a profile: expected one of {', '.join(found)}")
    profile = found[name]
    if as_json:
        _print_json(dataclasses.asdict(profile))
        return
    assert profile.path is not None
    typer.echo(f"# {profile.path}\n{profile.path.read_text(encoding='utf-8-sig')}", nl=False)


@app.command()
def check(
    files: Annotated[list[Path], typer.Argument(metavar="FILE...", show_default=False)], as_json: JsonOption = False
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
    node: Annotated[str, typer.Argument(metavar="[GROUP/NODE]", help="A node that the running broker knows.")] = "",
    client_id: Annotated[str, typer.Option("--client-id", help="The MQTT client id.")] = "",
    make: Annotated[str, typer.Option("--make", help="Properties/Hardware Make of its birth.")] = "",
    model: Annotated[str, typer.Option("--model", help="Properties/Hardware Model of its birth.")] = "",
    topic: Annotated[str, typer.Option("--topic", help="One of its topics, or GROUP/NODE.")] = "",
    config: ConfigOption = None,
    data_dir: DataDirOption = None,
    as_json: JsonOption = False,
) -> None:
    """Find the profiles that match a device, best first. Exit code 1 if none does."""
    facts = {"client_id": client_id, "make": make, "model": model, "topic": _node(topic)}
    if node:
        rows = ask(settings_from(config, data_dir).control_socket, {"cmd": "sparkplug_nodes"})
        row = next((row for row in rows if row["node"] == node), None)
        if row is None:
            raise RefusedError(f"{node} is not a known node")
        live = {"client_id": row["client_id"], "make": row["make"], "model": row["model"], "topic": node}
        facts = {name: value or live[name] for name, value in facts.items()}
    if not any(facts.values()):
        raise UsageError("nothing to match: expected GROUP/NODE, --client-id, --make, --model or --topic")
    found = profiles.match(_load(config, data_dir).values(), **facts)
    if as_json:
        _print_json([{**_brief(one.profile), "by": one.by} for one in found])
    for one in () if as_json else found:
        evidence = one.profile.evidence
        told = (
            f"{one.profile.name}: {evidence.verdict}, confidence {evidence.confidence}, matched by {', '.join(one.by)}"
        )
        typer.echo(told)
    if not found:
        typer.echo("forebay: no profile matches", err=True)
        raise typer.Exit(1)


def _load(config: Path | None, data_dir: str | None) -> dict[str, Profile]:
    found, faults = profiles.load(settings_from(config, data_dir).data_dir / "profiles")
    for fault in faults:
        typer.echo(f"forebay: {fault}: ignored", err=True)
    return found


def _node(topic: str) -> str:
    """Extract GROUP/NODE from a Sparkplug topic. Input already in that form is returned unchanged."""
    parts = topic.split("/")
    if len(parts) >= 4 and parts[0].startswith("sp"):
        return f"{parts[1]}/{parts[3]}"
    if topic and len(parts) != 2:
        raise UsageError(f"--topic {topic}: expected spBv1.0/GROUP/TYPE/NODE or GROUP/NODE")
    return topic


def _brief(profile: Profile) -> dict[str, Any]:
    return {
        "name": profile.name,
        "title": profile.title,
        "verdict": profile.evidence.verdict,
        "confidence": profile.evidence.confidence,
        "qos1_can_be_set": profile.upgrade.possible,
        "stores": profile.native.available,
        "fallback": profile.evidence.fallback,
        "own": profile.own,
        "path": str(profile.path),
    }


def _print_json(value: object) -> None:
    typer.echo(json.dumps(value, indent=2, ensure_ascii=False, default=str))
