"""``forebay safe-mode``: show or leave safe mode."""

import json

import typer

from gateway.cli.common.command import Invocation, command
from gateway.manage.operations import broker
from gateway.util.units import span

app = typer.Typer(
    help="Show or leave safe mode (last good settings, no uplinks), which follows repeated crashes.",
    no_args_is_help=True,
)


@command(app)
def show(cli: Invocation) -> None:
    """Show whether the gateway is in safe mode. Exit code 1 if it is."""
    found = cli.call(broker.status)["safe_mode"]
    if cli.as_json:
        typer.echo(json.dumps(found))
    elif found is None:
        typer.echo("not in safe mode")
    else:
        which = "the last good settings" if found["last_good"] else "the current settings"
        ends = span(found["ends_in_s"] * 1000)
        typer.echo(f"after {found['crashes']} crashes, with {which}, uplinks paused; ends in {ends}")
    if found is not None:
        raise typer.Exit(1)


@command(app)
def leave(cli: Invocation) -> None:
    """Apply the current settings and reconnect the uplinks."""
    cli.call(broker.leave_safe_mode)
    cli.say("left safe mode", left=True)
