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

DryRunOption = Annotated[bool, typer.Option("--dry-run", help="Show the changes without saving them.")]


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
    """Change settings in the file and apply them to the running gateway where possible.

    Nothing is written unless the whole configuration is valid. Comments are preserved.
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
    """Reset settings to their defaults by removing them from the file."""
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
    """List earlier versions of the settings file, newest last."""
    names = [path.stem for path in history(_file(config))]
    typer.echo(json.dumps(names) if as_json else "\n".join(names) or "no earlier versions")


def rollback(
    to: Annotated[str, typer.Argument(metavar="[NAME]", help="Version from config history (default: newest).")] = "",
    config: ConfigOption = None,
    dry_run: DryRunOption = False,
    as_json: JsonOption = False,
) -> None:
    """Restore an earlier version of the settings file. The current version is added to the history."""
    path = _file(config)
    kept = {found.stem: found for found in history(path)}
    if not kept:
        raise UsageError(f"{path}: no earlier version to roll back to")
    name = to or list(kept)[-1]
    if name not in kept:
        raise UsageError(f"{name}: not in the history of {path}; forebay config history lists it")
    _write(path, read(kept[name]), dry_run, as_json)


def _change(config: Path | None, changes: dict[str, object], dry_run: bool, as_json: bool) -> None:
    """Edit the local settings file, or the remote one with --url."""
    if is_remote():
        result = broker_at(config, None).ask({"cmd": "config", "set": changes, "dry_run": dry_run})
        _report(result, dry_run, as_json)
    else:
        path = _file(config)
        _write(path, planned(path, changes), dry_run, as_json)


def _write(path: Path, text: str, dry_run: bool, as_json: bool) -> None:
    before = read(path)
    settings = check(path, text) if dry_run else write(path, text, stamp())
    result: dict[str, Any] = {"file": str(path), "diff": changed_lines(before, text, path), "later": [], "fault": ""}
    _report(result if dry_run else result | _apply(settings), dry_run, as_json)


def tell(path: Path, settings: Settings, err: bool = False) -> None:
    """Apply saved settings and report when they take effect."""
    _print_outcome({"file": str(path), **_apply(settings)}, err)


def _apply(settings: Settings) -> dict[str, Any]:
    """Reload the running gateway. Return the keys that need a restart, or the error."""
    try:
        return {"running": True, "later": ask(settings.control_socket, {"cmd": "reload"}), "fault": ""}
    except NoBrokerError:
        return {"running": False, "later": [], "fault": ""}
    except RefusedError as error:
        return {"running": True, "later": [], "fault": str(error)}


def _report(result: dict[str, Any], dry_run: bool, as_json: bool) -> None:
    if as_json:
        typer.echo(json.dumps(result, indent=2, ensure_ascii=False))
        raise typer.Exit(1 if result["fault"] else 0)
    for line in result["diff"]:
        typer.echo(line)
    if not dry_run:
        _print_outcome(result)


def _print_outcome(result: dict[str, Any], err: bool = False) -> None:
    if result["fault"]:
        typer.echo(f"{result['file']}: saved, but the running gateway refused it: {result['fault']}", err=err)
        raise typer.Exit(1)
    if result.get("running", True):
        later = ", ".join(result["later"])
        outcome = f"saved. Restart to apply {later}; other changes are active." if later else "saved and applied"
        typer.echo(f"{result['file']}: {outcome}", err=err)
    else:
        typer.echo(f"{result['file']}: saved; the gateway is not running", err=err)


def _file(config: Path | None) -> Path:
    if config is None:
        raise UsageError("no settings file: expected --config FILE or FOREBAY_CONFIG")
    return config


def _known(name: str) -> Any:
    if name not in TABLE:
        near = difflib.get_close_matches(name, TABLE, 1, 0.5)
        raise UsageError(f"{name} is not a setting" + (f"; did you mean {near[0]}?" if near else ""))
    return TABLE[name]


def stamp() -> str:
    return time_of(read_clocks().wall_ms).translate({ord(":"): None, ord("-"): None})
