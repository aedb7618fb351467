"""``forebay user``: users, roles and bans."""

from pathlib import Path
from typing import Annotated, Any

import typer

from gateway.auth.passwords import Passwords, check_user
from gateway.auth.policy import Access, Ban, read_ban
from gateway.cli.common import completion
from gateway.cli.common.control import NoBrokerError, ask
from gateway.cli.common.notify import tell_broker
from gateway.cli.common.options import (
    ConfigOption,
    DataDirOption,
    PasswordFileOption,
    UsageError,
    read_password,
    settings_from,
)
from gateway.cli.common.remote import broker_at, is_remote
from gateway.cli.common.terminal import json_text, print_error, shown
from gateway.cli.status import JsonOption, say, span
from gateway.core.base.acl import ROLES
from gateway.settings.table import Settings

app = typer.Typer(help="Manage users, roles and bans. Changes apply immediately.", no_args_is_help=True)

NameArgument = Annotated[str, typer.Argument(show_default=False, autocompletion=completion.users)]
ROLE_HELP = f"{', '.join(ROLES)}, or a role named in ACL rules; none = no role."
RoleOption = Annotated[str | None, typer.Option("--role", help=ROLE_HELP)]
ClientIdOption = Annotated[str, typer.Option("--client-id", help="Client id. Supports * and ? wildcards.")]
AddressOption = Annotated[str, typer.Option("--address", help="An address or network, such as 10.0.0.0/24.")]


def _passwords(settings: Settings) -> Passwords:
    passwords = Passwords(settings.passwords)
    for line in passwords.damage:
        typer.echo(f"forebay: {line}", err=True)
    return passwords


def set_role(settings: Settings, name: str, role: str | None) -> None:
    """Apply ``--role``: None leaves it unchanged and "none" removes it. Raises UsageError and AccessError."""
    if role is None:
        return
    access = Access(settings.access_file)
    known = {*ROLES, "none", *(rule.role for rule in settings.acl + access.rules if rule.role)}
    if role not in known:
        raise UsageError(f"--role {role}: expected one of {', '.join(sorted(known))}")
    with access.change():
        access.roles.pop(name, None)
        access.removed.discard(name)
        if role != "none":
            access.roles[name] = role


@app.command()
def add(
    name: NameArgument,
    password_file: PasswordFileOption = None,
    role: RoleOption = None,
    config: ConfigOption = None,
    data_dir: DataDirOption = None,
    as_json: JsonOption = False,
) -> None:
    """Add a user or change the password, which comes from --password-file, FOREBAY_PASSWORD or the terminal."""
    settings = settings_from(config, data_dir)
    passwords = _passwords(settings)
    password = read_password(password_file, f"Password for {name}")
    if password is None:
        raise UsageError("no terminal to ask for a password: expected --password-file or FOREBAY_PASSWORD")
    check_user(name, password)  # before anything is written
    set_role(settings, name, role)  # first: a user without the role could do more
    added = passwords.add(name, password)
    say(as_json, f"{name}: {'added' if added else 'password changed'}", user=name, added=added)
    tell_broker(settings)


@app.command()
def remove(
    name: NameArgument, config: ConfigOption = None, data_dir: DataDirOption = None, as_json: JsonOption = False
) -> None:
    """Remove a user and close its connections. Its sessions keep their queues but receive no new messages."""
    settings = settings_from(config, data_dir)
    passwords, access = _passwords(settings), Access(settings.access_file)
    if name in passwords.names() or name not in access.roles:  # certificate users have no password
        passwords.remove(name)
    try:
        with access.change():
            access.roles.pop(name, None)
            access.removed.add(name)
    finally:
        tell_broker(settings)  # the password is gone in any case
    sessions = _persistent_sessions(settings, name)
    say(as_json, f"{name}: removed", user=name, removed=True, sessions=sessions)
    for client_id in sessions or ():
        print_error(f"session {client_id} keeps its queue but receives no new messages")
    if sessions:
        print_error("use forebay sessions reassign CLIENT_ID USER, or forebay sessions remove CLIENT_ID")


def _persistent_sessions(settings: Settings, user: str) -> list[str] | None:
    """List the client ids of a user's persistent sessions; None if the broker is not running."""
    try:
        rows = ask(settings.control_socket, {"cmd": "sessions"})
    except NoBrokerError:
        return None
    return sorted(row["client_id"] for row in rows if row["persistent"] and row.get("user") == user)


@app.command("list")
def list_users(config: ConfigOption = None, data_dir: DataDirOption = None, as_json: JsonOption = False) -> None:
    """List users and their roles. Users without a password authenticate by certificate."""
    settings = settings_from(config, data_dir)
    names, roles = _passwords(settings).names(), Access(settings.access_file).roles
    rows = [{"user": name, "role": roles.get(name), "password": True} for name in names]
    rows += [{"user": name, "role": role, "password": False} for name, role in roles.items() if name not in names]
    if as_json:
        typer.echo(json_text(rows, indent=2))
        return
    for row in rows:
        typer.echo(f"{row['user']} ({row['role']})" if row["role"] else row["user"])


@app.command("role")
def give_role(
    name: NameArgument,
    role: Annotated[str, typer.Argument(help=ROLE_HELP)],
    config: ConfigOption = None,
    data_dir: DataDirOption = None,
    as_json: JsonOption = False,
) -> None:
    """Set the role of a password or certificate user."""
    settings = settings_from(config, data_dir)
    set_role(settings, name, role)
    given = role if role != "none" else None
    say(as_json, f"{name}: {given or 'no role'}", user=name, role=given)
    tell_broker(settings)


@app.command()
def ban(
    name: Annotated[
        str,
        typer.Argument(
            help="User name. Supports * and ? wildcards.", show_default=False, autocompletion=completion.users
        ),
    ] = "",
    client_id: ClientIdOption = "",
    address: AddressOption = "",
    config: ConfigOption = None,
    data_dir: DataDirOption = None,
    as_json: JsonOption = False,
) -> None:
    """Ban a user, client id or address until it is unbanned, and disconnect matching clients."""
    settings = settings_from(config, data_dir)
    banned = _ban(name, client_id, address)
    access = Access(settings.access_file)
    with access.change():
        if banned not in access.bans:
            access.bans.append(banned)
    say(as_json, f"{banned.value}: banned", **{banned.kind: banned.value}, banned=True)
    tell_broker(settings)


@app.command()
def unban(
    name: Annotated[str, typer.Argument(help="User name or pattern, exactly as banned.", show_default=False)] = "",
    client_id: ClientIdOption = "",
    address: AddressOption = "",
    config: ConfigOption = None,
    data_dir: DataDirOption = None,
    as_json: JsonOption = False,
) -> None:
    """Remove a ban, including automatic flapping bans."""
    settings = settings_from(config, data_dir)
    banned = _ban(name, client_id, address)
    lifted = client_id in [row["client_id"] for row in _running(config, data_dir)["flapping"]]
    if lifted:
        broker_at(config, data_dir).ask({"cmd": "unban", "client_id": client_id})
    access = Access(settings.access_file)
    if banned in access.bans or not lifted:
        with access.change():
            if banned not in access.bans:
                raise UsageError(f"{banned.value}: expected a {banned.kind} in forebay user bans")
            access.bans.remove(banned)
    say(as_json, f"{banned.value}: no longer banned", **{banned.kind: banned.value}, banned=False)
    tell_broker(settings)


@app.command()
def bans(config: ConfigOption = None, data_dir: DataDirOption = None, as_json: JsonOption = False) -> None:
    """List bans, including temporary flapping bans."""
    running = _running(config, data_dir)
    rows: list[dict[str, Any]] = running["bans"]
    if not is_remote():  # what the file says, whether a broker runs or not
        rows = [{banned.kind: banned.value} for banned in Access(settings_from(config, data_dir).access_file).bans]
    if as_json:
        typer.echo(json_text(rows + running["flapping"], indent=2))
        return
    for row in rows:
        for kind, value in row.items():
            typer.echo(f"{kind} {value}")
    for row in running["flapping"]:
        left = span(row["left_s"] * 1000)
        client = shown(row["client_id"])
        typer.echo(f"client_id {client} flapping from {' and '.join(row['addresses'])}: {left} left")


def _running(config: Path | None, data_dir: str | None) -> dict[str, Any]:
    """Return the running broker's bans, or empty lists if it is stopped."""
    try:
        found: dict[str, Any] = broker_at(config, data_dir).ask({"cmd": "bans"})
    except NoBrokerError:
        if is_remote():
            raise
        return {"bans": [], "flapping": []}
    return found


def _ban(name: str, client_id: str, address: str) -> Ban:
    given = {"username": name, "client_id": client_id, "address": address}
    said = {kind: value for kind, value in given.items() if value}
    if len(said) != 1:
        raise UsageError("expected one of a user, --client-id and --address")
    try:
        return read_ban(said)
    except ValueError:
        raise UsageError(f"--address {address}: expected an address or network such as 10.0.0.0/24") from None
