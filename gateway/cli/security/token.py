"""``forebay token``: API tokens for remote commands."""

from typing import Annotated

import typer

from gateway.cli.common.command import Invocation, command
from gateway.common.auth.tokens import READ_ONLY, ROLES
from gateway.manage.operations import tokens

app = typer.Typer(help="Manage API tokens for scripts (forebay --url).")

NameArgument = Annotated[str, typer.Argument(help="Token name.")]


@command(app)
def add(
    cli: Invocation,
    name: NameArgument,
    role: Annotated[str, typer.Option(help=f"One of {', '.join(ROLES)}.")] = READ_ONLY,
) -> None:
    """Create a token, valid immediately. It is shown only once: the gateway stores only its hash."""
    made = cli.call(tokens.add, name, role)
    cli.say(made["token"], **made)


@command(app, "list")
def list_tokens(cli: Invocation) -> None:
    """List token names and roles."""
    rows = cli.call(tokens.list_)
    for row in () if cli.printed_json(rows) else rows:
        kind = f"login of {row['user']}" if "user" in row else row["role"]
        maker = f", made by {row['maker']}" if "maker" in row else ""
        typer.echo(f"{row['name']} ({kind}){maker}")


@command(app)
def revoke(cli: Invocation, name: NameArgument) -> None:
    """Revoke a token with immediate effect."""
    cli.say(f"{name}: revoked", **cli.call(tokens.revoke, name))
