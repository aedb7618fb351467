"""``forebay config``: check, show, write, change and import settings."""

import json
from pathlib import Path
from typing import Annotated

import typer

from gateway.appliance.provisioning import card_check
from gateway.appliance.provisioning.network import NO_PASSWORD
from gateway.cli.common import completion
from gateway.cli.common.discovery import FILE
from gateway.cli.common.options import ConfigOption, DataDirOption, ListenOption, SetOption, UsageError, settings_from
from gateway.cli.common.target import gateway_at, is_remote
from gateway.cli.common.terminal import JsonOption, print_error, say
from gateway.cli.config import as_code, edit
from gateway.cli.config.import_broker import import_settings, write_generated
from gateway.common.auth.certificates import day
from gateway.common.settings.table import TABLE, as_toml
from gateway.manage.operations import config as operations
from gateway.manage.toml_text import from_toml

app = typer.Typer(help="Validate, show, edit, export, apply and import settings.")
app.command("import")(import_settings)
app.command()(edit.get)
app.command("set")(edit.set_)
app.command()(edit.unset)
app.command()(as_code.export)
app.command()(as_code.diff)
app.command()(as_code.apply)
app.command("history")(edit.show_history)
app.command()(edit.rollback)
app.command()(edit.dismiss)


@app.command()
def check(
    config: ConfigOption = None,
    listen: ListenOption = None,
    data_dir: DataDirOption = None,
    sets: SetOption = None,
    as_json: JsonOption = False,
) -> None:
    """Validate the settings and their certificates, or a flashed gateway's setup file. Exit code 2 if invalid."""
    if config is None and not is_remote() and FILE.is_file() and card_check.is_card(FILE):
        config = FILE
    if config is not None and not is_remote() and card_check.is_card(config):
        outcome = card_check.trial(config)
        for line in outcome.errors:
            print_error(f"{config}: {line}")
        if NO_PASSWORD in outcome.error_codes:
            print_error("an empty password is valid only on a gateway that has already read it from this setup file")
        if outcome.errors:
            raise typer.Exit(2)
        warnings = card_check.warnings(config)
        for line in warnings:
            print_error(f"{config}: warning: {line}")
        say(as_json, f"Setup file is valid: {config}", file=config, sound=True, warnings=warnings)
        return
    checked = gateway_at(config, data_dir, sets, listen).call(operations.check)
    source = checked["file"] or "no settings file, using defaults and overrides"
    for warning in checked.get("warnings", ()):
        print_error(warning)
    ends = [
        f"{certificate['name']}: valid until {day(certificate['not_after'])}"
        for certificate in checked.get("certificates", ())
    ]
    say(as_json, "\n".join([f"Configuration is valid: {source}", *ends]), **checked)


@app.command()
def show(
    names: Annotated[
        list[str] | None,
        typer.Argument(metavar="KEY", autocompletion=completion.keys),
    ] = None,
    config: ConfigOption = None,
    listen: ListenOption = None,
    data_dir: DataDirOption = None,
    sets: SetOption = None,
    as_json: JsonOption = False,
) -> None:
    """Print the effective settings (all, or the named ones) as TOML."""
    for name in names or ():
        if name not in TABLE:
            raise UsageError(f"{name} is not a setting; forebay config show lists them")
    if is_remote():
        running = gateway_at(config, data_dir, sets, listen).call(operations.running)
        lines = iter([f"{name} = {value}" for name, value in running.items() if not names or name in names])
    else:
        lines = as_toml(settings_from(config, data_dir, listen, sets), names or ())
    if as_json:
        found = {name: from_toml(value) for name, _, value in (line.partition(" = ") for line in lines)}
        typer.echo(json.dumps(found, indent=2, ensure_ascii=False))
    for line in () if as_json else lines:
        typer.echo(line)


@app.command()
def init(
    file: Annotated[Path, typer.Argument()] = Path("forebay.toml"),
    force: Annotated[bool, typer.Option("--force", help="Overwrite an existing file.")] = False,
) -> None:
    """Create a settings file with every default commented out."""
    text = "# Forebay settings. Uncomment a line to change it, then run: forebay config check -c FILE\n"
    for entry in TABLE.values():
        default = entry.kind.show(entry.kind.parse(entry.default))
        text += f"\n# {entry.help}\n# Allowed: {entry.kind.allowed}\n# {entry.name} = {default}\n"
    write_generated(file, text, force)
