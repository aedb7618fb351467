"""``forebay uplink admit``: let another gateway's uplink send to this one."""

from typing import Annotated

import typer

from gateway.cli.common.editing import Editing, edit_command
from gateway.cli.common.terminal import json_text, shown
from gateway.manage.operations import line_gateways


@edit_command()
def admit(
    cli: Editing,
    name: Annotated[str, typer.Argument(help="User name of the line gateway, such as line-4.", show_default=False)],
    topics: Annotated[
        list[str] | None,
        typer.Option("--topic", "-t", metavar="FILTER", help="Topics that a new user sends; may be repeated."),
    ] = None,
    host: Annotated[str, typer.Option(help="This gateway's address, as the line gateway sees it.")] = "",
    port: Annotated[int | None, typer.Option(min=1, max=65_535, help="Its port, if that is forwarded.")] = None,
    tls: Annotated[
        bool | None, typer.Option("--tls/--no-tls", help="Default: TLS if there is such a listener.")
    ] = None,
) -> None:
    """Admit a line gateway, trust its times, and print the command to run there."""
    admitted = cli.call(line_gateways.admit, name, topics or None, host, port, tls)
    if cli.as_json:
        typer.echo(json_text(admitted))
    elif admitted["command"]:  # it is for another machine, so it gets no --gateway
        typer.echo(shown(f"{name}: admitted. Run this on the line gateway; the password is shown only once:"))
        typer.echo(line_gateways.shell_lines(admitted))
    else:
        typer.echo(shown(f"{name}: its times are trusted from now on"))
