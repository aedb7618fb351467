"""``forebay uplink admit`` and ``dismiss``: the line gateways whose uplinks send to this one."""

import os
from pathlib import Path
from typing import Annotated

import typer

from gateway.cli.common.editing import Editing, edit_command
from gateway.cli.common.terminal import json_text, shown
from gateway.cli.common.transfer import create
from gateway.common.errors import RefusedError, UsageError
from gateway.manage.operations import line_gateways


@edit_command()
def admit(
    cli: Editing,
    name: Annotated[str, typer.Argument(help="Name of the line, such as lyon/line-4; also its user.")],
    topics: Annotated[
        list[str] | None,
        typer.Option("--topic", "-t", metavar="FILTER", help="Topics that a new user sends; may be repeated."),
    ] = None,
    host: Annotated[str, typer.Option(help="This gateway's address, as the line gateway sees it.")] = "",
    port: Annotated[int | None, typer.Option(min=1, max=65_535, help="Its port, if that is forwarded.")] = None,
    tls: Annotated[bool | None, typer.Option(help="Default: TLS if there is such a listener.")] = None,
    out: Annotated[
        Path | None, typer.Option("--out", "-o", help="Write the new password to this file, for config apply.")
    ] = None,
) -> None:
    """Admit a line gateway: expect it, trust its times, and print the command to run there."""
    if out is not None:
        _require_new_file(out, has_password=bool(topics))
    admitted = cli.call(line_gateways.admit, name, topics or None, host, port, tls)
    if out is not None:
        _save_password(out, admitted)
        cli.say(f"{name}: admitted; its password is in {out}", name=name, file=out)
    elif cli.as_json:
        typer.echo(json_text(admitted))
    elif admitted["command"]:
        _print_command(admitted)
    else:
        typer.echo(shown(f"{name}: it is expected, and its times are trusted from now on"))


def _require_new_file(file: Path, has_password: bool) -> None:
    """The password is told only once, so its file is checked before the user is created."""
    if not has_password:
        raise UsageError("--out: expected --topic as well, since only a new user gets a password")
    if os.path.lexists(file):
        raise RefusedError(f"{file}: already exists")
    if not os.access(file.parent, os.W_OK):
        raise RefusedError(f"{file}: cannot be written: expected a folder that exists, and that you may write to")


def _save_password(file: Path, admitted: line_gateways.Admitted) -> None:
    try:
        create(file, [f"{admitted['password']}\n".encode()])
    except RefusedError:
        _print_command(admitted)  # or the password would be lost
        raise


def _print_command(admitted: line_gateways.Admitted) -> None:
    """The command is for another machine, so it gets no --gateway."""
    typer.echo(shown(f"{admitted['name']}: admitted. Run this on the line gateway; the password is shown only once:"))
    typer.echo(line_gateways.shell_lines(admitted))


@edit_command()
def dismiss(cli: Editing, name: Annotated[str, typer.Argument(help="Name of the line.")]) -> None:
    """Stop expecting a line gateway, and stop trusting its times. Its user stays."""
    cli.call(line_gateways.dismiss, name)
    cli.say(f"{name}: dismissed", name=name)
