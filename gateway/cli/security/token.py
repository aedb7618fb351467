"""``forebay token``: API tokens for remote commands."""

import json
from typing import Annotated

import typer

from gateway.auth.tokens import FILE, READ_ONLY, ROLES, Tokens
from gateway.cli.common.options import ConfigOption, DataDirOption, settings_from
from gateway.cli.status import JsonOption, say
from gateway.settings.table import Settings

app = typer.Typer(
    help="Manage API tokens for remote commands (forebay --url).",
    no_args_is_help=True,
)

NameArgument = Annotated[str, typer.Argument(help="Token name.", show_default=False)]


def _tokens(settings: Settings) -> Tokens:
    tokens = Tokens(settings.data_dir / FILE)
    for line in tokens.damage:
        typer.echo(f"forebay: {line}", err=True)
    return tokens


@app.command()
def add(
    name: NameArgument,
    role: Annotated[str, typer.Option("--role", help=f"{' or '.join(ROLES)}.")] = READ_ONLY,
    config: ConfigOption = None,
    data_dir: DataDirOption = None,
    as_json: JsonOption = False,
) -> None:
    """Create a token, valid immediately. It is shown only once: the gateway stores only its hash."""
    settings = settings_from(config, data_dir)
    token = _tokens(settings).make(name, role)
    say(as_json, token, name=name, role=role, token=token)
    if not settings.http_listen_tls:
        typer.echo("forebay: no HTTPS listener is configured: set http.listen_tls to use this token", err=True)


@app.command("list")
def list_tokens(config: ConfigOption = None, data_dir: DataDirOption = None, as_json: JsonOption = False) -> None:
    """List token names and roles."""
    holders = _tokens(settings_from(config, data_dir)).holders()
    if as_json:
        typer.echo(
            json.dumps([{"name": holder.name, "role": holder.role} for holder in holders], indent=2, ensure_ascii=False)
        )
        return
    for holder in holders:
        typer.echo(f"{holder.name} ({holder.role})")


@app.command()
def revoke(
    name: NameArgument, config: ConfigOption = None, data_dir: DataDirOption = None, as_json: JsonOption = False
) -> None:
    """Revoke a token with immediate effect."""
    _tokens(settings_from(config, data_dir)).revoke(name)
    say(as_json, f"{name}: revoked", name=name, revoked=True)
