"""``forebay config set``, ``unset``, ``get``, ``history`` and ``rollback``."""

import dataclasses
import json
from typing import Annotated

import typer

from gateway.cli.common import completion, logins
from gateway.cli.common.editing import Editing, edit_command
from gateway.cli.common.options import ConfigOption, DataDirOption, SetOption, UsageError, settings_from
from gateway.cli.common.remote import Remote, first_reachable
from gateway.cli.common.target import chosen_remote, for_target, gateway_at, is_remote
from gateway.cli.common.terminal import JsonOption, say
from gateway.common.errors import RefusedError
from gateway.common.settings.table import as_toml
from gateway.manage.editing.settings_edit import Saved
from gateway.manage.editing.typed_values import typed_value
from gateway.manage.operations import config as operations
from gateway.manage.operations import login
from gateway.manage.operations.config import entry_of
from gateway.manage.toml_text import from_toml

DiscardOption = Annotated[bool, typer.Option("--discard", help="Allow a limit that deletes queued messages.")]


def get(
    name: Annotated[str, typer.Argument(metavar="KEY", autocompletion=completion.keys)],
    config: ConfigOption = None,
    data_dir: DataDirOption = None,
    sets: SetOption = None,
    as_json: JsonOption = False,
) -> None:
    """Print the value of one setting as TOML."""
    entry_of(name)
    if is_remote():
        value = gateway_at(config, data_dir, sets).call(operations.running).get(name, '""')
    else:
        (line,) = as_toml(settings_from(config, data_dir, None, sets), [name])
        value = line.partition(" = ")[2]
    typer.echo(json.dumps(from_toml(value), ensure_ascii=False) if as_json else value)


@edit_command()
def set_(
    cli: Editing,
    assignments: Annotated[
        list[str],
        typer.Argument(metavar="KEY=VALUE", autocompletion=completion.assignments),
    ],
    discard: DiscardOption = False,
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
        changes[name] = typed_value(entry_of(name).kind, value.strip())
    _report(cli, cli.call(operations.change, changes, cli.dry_run, discard))


@edit_command()
def unset(
    cli: Editing,
    names: Annotated[list[str], typer.Argument(metavar="KEY", autocompletion=completion.keys)],
    discard: DiscardOption = False,
) -> None:
    """Reset settings to their defaults by removing them from the file."""
    changes = dict.fromkeys(names)
    _report(cli, cli.call(operations.change, changes, cli.dry_run, discard))


def show_history(config: ConfigOption = None, data_dir: DataDirOption = None, as_json: JsonOption = False) -> None:
    """List earlier versions of the settings file, newest last."""
    names = gateway_at(config, data_dir).call(operations.history)
    typer.echo(json.dumps(names) if as_json else "\n".join(names) or "no earlier versions")


@edit_command()
def rollback(
    cli: Editing,
    to: Annotated[str, typer.Argument(metavar="NAME", help="Version from config history (default: newest).")] = "",
    discard: DiscardOption = False,
) -> None:
    """Restore an earlier version of the settings file. The current version is added to the history.

    Without NAME, it takes back the last change, also if that was a rename or an edit by hand.
    """
    _report(cli, cli.call(operations.rollback, to, cli.dry_run, discard))


def dismiss(config: ConfigOption = None, data_dir: DataDirOption = None, as_json: JsonOption = False) -> None:
    """Dismiss the current reports of errors in the setup file, and of changes that were undone at start-up."""
    say(as_json, "dismissed", **gateway_at(config, data_dir).call(operations.dismiss))


def confirm_listener(remote: Remote, result: Saved) -> Remote:
    """Confirm a change to the management listener by connecting to it, so that it is not reverted.

    Returns the gateway at its new address. Raises RefusedError.
    """
    ports = dict.fromkeys([remote.port, *(port for _, port in result["listen_tls"])])
    candidates = [dataclasses.replace(remote, port=port) for port in ports]
    within_s = result["confirm_within_s"]
    reached = first_reachable(
        candidates, within_s / 2, lambda candidate: not candidate.call(login.whoami)["unconfirmed_change"]
    )
    if reached is None:
        raise RefusedError(
            f"the gateway is not reachable with the new settings. They revert {within_s:g} s after the change, "
            "unless you log in before then with forebay login or the web UI"
        )
    if reached != remote and remote.name:
        logins.save(reached)
    if reached != remote:
        typer.echo(f"forebay: the gateway is now at {reached.url}", err=True)
    return reached


def _report(cli: Editing, result: Saved) -> None:
    if "confirm_within_s" in result and (remote := chosen_remote()) is not None:
        confirm_listener(remote, result)
    if cli.printed_json(result):
        raise typer.Exit(1 if result["fault"] else 0)
    for line in result["diff"]:
        typer.echo(line)
    cli.tell()
    if not cli.dry_run:
        print_outcome(result)


def print_outcome(result: Saved, err: bool = False) -> None:
    if result["fault"]:
        typer.echo(f"{result['file']}: saved, but the running gateway refused it: {result['fault']}", err=err)
        raise typer.Exit(1)
    if result.get("running", True):
        later = ", ".join(result["later"])
        outcome = f"saved. Restart to apply {later}; other changes are active." if later else "saved and applied"
        if fixed := ", ".join(result.get("overridden", ())):
            outcome = f"{outcome if later else 'saved.'} No effect, because it is overridden: {fixed}"
        typer.echo(f"{result['file']}: {outcome}", err=err)
    elif result.get("retrying"):
        hint = for_target("see forebay status")
        typer.echo(f"{result['file']}: saved; the broker tries to start again: {hint}", err=err)
    else:
        typer.echo(f"{result['file']}: saved; the gateway is not running", err=err)
