"""``forebay safe-mode``: show or leave safe mode."""

import json

import typer

from gateway.cli.common.options import ConfigOption, DataDirOption
from gateway.cli.common.target import gateway_at
from gateway.cli.monitor.status import JsonOption, say, span
from gateway.manage.operations import broker

app = typer.Typer(
    help="Show or leave safe mode (last good settings, no uplinks), which follows repeated crashes.",
    no_args_is_help=True,
)


@app.command()
def show(config: ConfigOption = None, data_dir: DataDirOption = None, as_json: JsonOption = False) -> None:
    """Show whether the gateway is in safe mode. Exit code 1 if it is."""
    found = gateway_at(config, data_dir).call(broker.status)["safe_mode"]
    if as_json:
        typer.echo(json.dumps(found))
    elif found is None:
        typer.echo("not in safe mode")
    else:
        which = "the last good settings" if found["last_good"] else "the current settings"
        ends = span(found["ends_in_s"] * 1000)
        typer.echo(f"after {found['crashes']} crashes, with {which}, uplinks paused; ends in {ends}")
    if found is not None:
        raise typer.Exit(1)


@app.command()
def leave(config: ConfigOption = None, data_dir: DataDirOption = None, as_json: JsonOption = False) -> None:
    """Apply the current settings and reconnect the uplinks."""
    gateway_at(config, data_dir).call(broker.leave_safe_mode)
    say(as_json, "left safe mode", left=True)
