"""``forebay alarms``."""

from typing import Annotated

import typer

from gateway.cli.common.command import Invocation, command
from gateway.cli.common.terminal import shown
from gateway.manage.operations import broker


@command()
def alarms(
    cli: Invocation,
    test: Annotated[bool, typer.Option("--test", help="Send a test notice, and wait for the webhook.")] = False,
) -> None:
    """List the active alarms. Exit code 1 if the webhook is not usable or has not accepted every notice."""
    found = cli.call(broker.test_alarm if test else broker.alarms)
    webhook = found["webhook"]
    if not cli.printed_json(found):
        for line in [f"{row['alarm']}: {shown(row['text'])}" for row in found["active"]] or ["no active alarms"]:
            typer.echo(line)
        if webhook is None:
            typer.echo("webhook: none; set alarms.webhook")
        elif webhook["pending"]:
            typer.echo(f"webhook: {webhook['pending']} undelivered: {shown(webhook['error'] or 'no response yet')}")
        elif webhook["error"]:
            typer.echo(f"webhook: not usable: {shown(webhook['error'])}")
        else:
            typer.echo("webhook: all notices were accepted")
    if webhook is not None and (webhook["pending"] or webhook["error"]):
        raise typer.Exit(1)
