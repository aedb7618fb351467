"""``forebay config set``, ``unset``, ``get``, ``diff``, ``history`` and ``rollback``."""

import difflib
import json
import tomllib
from pathlib import Path
from typing import Annotated, Any

import typer

from gateway.cli.common import completion
from gateway.cli.common.control import NoBrokerError, RefusedError, ask
from gateway.cli.common.options import ConfigOption, DataDirOption, SetOption, UsageError, settings_from
from gateway.cli.common.remote import broker_at, is_remote
from gateway.cli.common.terminal import time_of
from gateway.cli.status import JsonOption
from gateway.settings.file import changed_lines, check, history, planned, read, write
from gateway.settings.table import TABLE, Settings, as_toml
from gateway.system.clock import read_clocks

DryRunOption = Annotated[bool, typer.Option("--dry-run", help="Only say what would change.")]


def get(
    name: Annotated[str, typer.Argument(metavar="KEY", show_default=False, autocompletion=completion.keys)],
    config: ConfigOption = None,
    data_dir: DataDirOption = None,
    sets: SetOption = None,
    as_json: JsonOption = False,
) -> None:
    """Print the value of one setting as TOML."""
    _known(name)
    if is_remote():
        if sets:
            raise UsageError("--url: expected no --set, which changes the settings of this machine")
        value = broker_at(config, data_dir).ask({"cmd": "settings"}).get(name, '""')
    else:
        (line,) = as_toml(settings_from(config, data_dir, None, sets), [name])
        value = line.partition(" = ")[2]
    typer.echo(json.dumps(from_toml(value), ensure_ascii=False) if as_json else value)


def from_toml(value: str) -> Any:
    """What a value of TOML is."""
    return tomllib.loads(f"value = {value}")["value"]


def set_(
    assignments: Annotated[
        list[str],
        typer.Argument(metavar="KEY=VALUE...", show_default=False, autocompletion=completion.assignments),
    ],
    config: ConfigOption = None,
    dry_run: DryRunOption = False,
    as_json: JsonOption = False,
) -> None:
    """Change settings in the file and, where they can be, in the gateway that runs.

    Nothing is written unless all settings are sound together; comments stay.
    """
    changes = dict[str, object]()
    for text in assignments:
        name, equals, value = text.partition("=")
        name = name.strip()
        if not equals:
            raise UsageError(f'"{text}": expected KEY=VALUE')
        changes[name] = _known(name).kind.from_text(value.strip())
    _change(config, changes, dry_run, as_json)


def unset(
    names: Annotated[list[str], typer.Argument(metavar="KEY...", show_default=False, autocompletion=completion.keys)],
    config: ConfigOption = None,
    dry_run: DryRunOption = False,
    as_json: JsonOption = False,
) -> None:
    """Take settings out of the file, so that their defaults count."""
    for name in names:
        _known(name)
    _change(config, dict.fromkeys(names), dry_run, as_json)


def diff(config: ConfigOption = None, data_dir: DataDirOption = None, as_json: JsonOption = False) -> None:
    """Show where the running gateway differs from its settings file; exit code 1 when it does."""
    settings = settings_from(config, data_dir)
    running = ask(settings.control_socket, {"cmd": "settings"})
    file = dict(line.split(" = ", 1) for line in as_toml(settings))
    found = {name: (running.get(name), value) for name, value in file.items() if running.get(name) != value}
    if as_json:
        typer.echo(json.dumps({name: {"running": old, "file": new} for name, (old, new) in found.items()}, indent=2))
    else:
        for name, (old, new) in found.items():
            typer.echo(f"- {name} = {old}\n+ {name} = {new}")
    raise typer.Exit(1 if found else 0)


def show_history(config: ConfigOption = None, as_json: JsonOption = False) -> None:
    """List what stood in the settings file before, the newest last."""
    names = [path.stem for path in history(_file(config))]
    typer.echo(json.dumps(names) if as_json else "\n".join(names) or "nothing was changed yet")


def rollback(
    to: Annotated[str, typer.Argument(metavar="[NAME]", help="Of the history; else the newest.")] = "",
    config: ConfigOption = None,
    dry_run: DryRunOption = False,
    as_json: JsonOption = False,
) -> None:
    """Give the settings file the text that it had before; what it has now joins the history."""
    path = _file(config)
    kept = {found.stem: found for found in history(path)}
    if not kept:
        raise UsageError(f"{path}: nothing was changed yet, so there is nothing to go back to")
    name = to or list(kept)[-1]
    if name not in kept:
        raise UsageError(f"{name}: not in the history of {path}; forebay config history lists it")
    _write(path, read(kept[name]), dry_run, as_json)


def _change(config: Path | None, changes: dict[str, object], dry_run: bool, as_json: bool) -> None:
    """In the settings file of this machine, or of the one that --url names."""
    if is_remote():
        told = broker_at(config, None).ask({"cmd": "config", "set": changes, "dry_run": dry_run})
        _report(told, dry_run, as_json)
    else:
        path = _file(config)
        _write(path, planned(path, changes), dry_run, as_json)


def _write(path: Path, text: str, dry_run: bool, as_json: bool) -> None:
    before = read(path)
    settings = check(path, text) if dry_run else write(path, text, stamp())
    told: dict[str, Any] = {"file": str(path), "diff": changed_lines(before, text, path), "later": [], "fault": ""}
    _report(told if dry_run else told | _taken_over(settings), dry_run, as_json)


def tell(path: Path, settings: Settings, err: bool = False) -> None:
    """From when on it counts."""
    _in_force({"file": str(path), **_taken_over(settings)}, err)


def _taken_over(settings: Settings) -> dict[str, Any]:
    """By the gateway that runs: all but what waits for a restart, or nothing for a fault."""
    try:
        return {"running": True, "later": ask(settings.control_socket, {"cmd": "reload"}), "fault": ""}
    except NoBrokerError:
        return {"running": False, "later": [], "fault": ""}
    except RefusedError as error:
        return {"running": True, "later": [], "fault": str(error)}


def _report(told: dict[str, Any], dry_run: bool, as_json: bool) -> None:
    if as_json:
        typer.echo(json.dumps(told, indent=2, ensure_ascii=False))
        raise typer.Exit(1 if told["fault"] else 0)
    for line in told["diff"]:
        typer.echo(line)
    if not dry_run:
        _in_force(told)


def _in_force(told: dict[str, Any], err: bool = False) -> None:
    if told["fault"]:
        typer.echo(f"{told['file']}: written, but the running gateway refused it: {told['fault']}", err=err)
        raise typer.Exit(1)
    if told.get("running", True):
        restart = "".join(f"; {name}: restart needed" for name in told["later"])
        typer.echo(f"{told['file']}: written and in force{restart}", err=err)
    else:
        typer.echo(f"{told['file']}: written; no gateway runs", err=err)


def _file(config: Path | None) -> Path:
    if config is None:
        raise UsageError("no settings file: expected --config FILE or FOREBAY_CONFIG")
    return config


def _known(name: str) -> Any:
    if name not in TABLE:
        near = difflib.get_close_matches(name, TABLE, 1, 0.5)
        raise UsageError(f"{name} is no setting" + (f"; did you mean {near[0]}?" if near else ""))
    return TABLE[name]


def stamp() -> str:
    return time_of(read_clocks().wall_ms).translate({ord(":"): None, ord("-"): None})
