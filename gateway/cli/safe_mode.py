"""``forebay safe-mode``: show or leave safe mode."""

import json

import typer

from gateway.cli.common.command import Invocation, command
from gateway.cli.monitor.status import safe_mode_summary
from gateway.manage.operations import broker

app = typer.Typer(help="Show or leave safe mode (last good settings, no uplinks), which follows repeated crashes.")


@command(app)
def show(cli: Invocation) -> None:
    """Show whether the gateway is in safe mode. Exit code 1 if it is."""
    found = cli.call(broker.status)["safe_mode"]
    if cli.as_json:
        typer.echo(json.dumps(found))
    else:
        typer.echo("not in safe mode" if found is None else safe_mode_summary(found))
    if found is not None:
        raise typer.Exit(1)


@command(app)
def leave(cli: Invocation) -> None:
    """Apply the current settings and reconnect the uplinks."""
    cli.call(broker.leave_safe_mode)
    cli.say("left safe mode", left=True)
