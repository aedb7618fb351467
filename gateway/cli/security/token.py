"""``forebay token``: API tokens for remote commands."""

import json
from typing import Annotated

import typer

from gateway.auth.tokens import READ_ONLY, ROLES
from gateway.cli.common.options import ConfigOption, DataDirOption
from gateway.cli.common.target import gateway_at
from gateway.cli.monitor.status import JsonOption, say
from gateway.manage.operations import tokens

app = typer.Typer(
    help="Manage API tokens for scripts (forebay --url).",
    no_args_is_help=True,
)

NameArgument = Annotated[str, typer.Argument(help="Token name.", show_default=False)]


@app.command()
def add(
    name: NameArgument,
    role: Annotated[str, typer.Option("--role", help=f"One of {', '.join(ROLES)}.")] = READ_ONLY,
    config: ConfigOption = None,
    data_dir: DataDirOption = None,
    as_json: JsonOption = False,
) -> None:
    """Create a token, valid immediately. It is shown only once: the gateway stores only its hash."""
    made = gateway_at(config, data_dir).call(tokens.add, name, role)
    say(as_json, made["token"], **made)


@app.command("list")
def list_tokens(config: ConfigOption = None, data_dir: DataDirOption = None, as_json: JsonOption = False) -> None:
    """List token names and roles."""
    rows = gateway_at(config, data_dir).call(tokens.list_)
    if as_json:
        typer.echo(json.dumps(rows, indent=2, ensure_ascii=False))
    for row in () if as_json else rows:
        typer.echo(f"{row['name']} (login of {row['user']})" if "user" in row else f"{row['name']} ({row['role']})")


@app.command()
def revoke(
    name: NameArgument, config: ConfigOption = None, data_dir: DataDirOption = None, as_json: JsonOption = False
) -> None:
    """Revoke a token with immediate effect."""
    say(as_json, f"{name}: revoked", **gateway_at(config, data_dir).call(tokens.revoke, name))
