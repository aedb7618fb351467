"""``forebay user``: users, roles and bans."""

from typing import Annotated

import typer

from gateway.cli.common import completion
from gateway.cli.common.command import Invocation, command
from gateway.cli.common.options import PasswordFileOption, UsageError, read_password
from gateway.cli.common.target import Local, for_target
from gateway.cli.common.terminal import json_text, print_error, shown
from gateway.common.auth.policy import ADMIN, VIEWER
from gateway.common.base.acl import ROLES
from gateway.common.settings.sources import SettingsOrigins
from gateway.common.util.units import span
from gateway.manage.operations import users
from gateway.manage.wording.login_text import cut_off_text

app = typer.Typer(help="Manage users, roles and bans. Changes apply immediately.")

NameArgument = Annotated[str, typer.Argument(autocompletion=completion.users)]
ROLE_HELP = f"{', '.join([*ROLES, VIEWER, ADMIN])}, or a role named in ACL rules; none = no role."
RoleOption = Annotated[str | None, typer.Option("--role", help=f"{ROLE_HELP} Default for a new user: device.")]
ClientIdOption = Annotated[str, typer.Option("--client-id", help="Client id. Supports * and ? wildcards.")]
AddressOption = Annotated[str, typer.Option("--address", help="An address or network, such as 10.0.0.0/24.")]


@command(app)
def add(
    cli: Invocation,
    name: NameArgument,
    password_file: PasswordFileOption = None,
    role: RoleOption = None,
    generate: Annotated[
        bool, typer.Option("--generate", help="Generate and print the password. Devices then log in much faster.")
    ] = False,
) -> None:
    """Add a user or change the password, which comes from --password-file, FOREBAY_PASSWORD or the terminal."""
    gateway = cli.gateway
    if generate and password_file is not None:
        raise UsageError("expected either --password-file or --generate")
    password = b"" if generate else read_password(password_file, f"Password for {name}", twice=True)
    if password is None:
        raise UsageError("no terminal to ask for a password: expected --password-file, FOREBAY_PASSWORD or --generate")
    text = password.decode(errors="surrogateescape")
    result = gateway.call(users.add, name, text, role, generate)
    if isinstance(gateway, Local) and gateway.gateway.sources == SettingsOrigins():
        print_error(
            f"no settings file or running gateway was found: using {gateway.gateway.settings.passwords.absolute()}"
        )
    password_text = f", password {result['password']} (shown only once)" if generate else ""
    role_text = f"the role {result['role']}" if result["role"] else "no role"
    done = f"added with {role_text}" if result["added"] else "password changed"
    cli.say(f"{name}: {done}{password_text}", **result)


@command(app)
def remove(cli: Invocation, name: NameArgument) -> None:
    """Remove a user and close its connections. Its queues stay, but receive no new messages."""
    machines = cli.call(users.machines, name)
    result = cli.call(users.remove, name)
    sessions = result["sessions"]
    cli.say(f"{name}: removed", **result)
    if machines:
        print_error(cut_off_text(name, machines))
    for client_id in sessions or ():
        print_error(f"the queue of {client_id} stays, but receives no new messages")
    if sessions:
        print_error(for_target("use forebay sessions reassign CLIENT_ID USER, or forebay sessions remove CLIENT_ID"))


@command(app, "list")
def list_users(cli: Invocation) -> None:
    """List users and their roles. Users without a password authenticate by certificate."""
    rows = cli.call(users.list_)
    if cli.printed_json(rows):
        return
    for row in rows:
        rights = "unrestricted" if row["unrestricted"] else row["role"]
        typer.echo(f"{row['user']} ({rights})" if rights else row["user"])


@command(app, "role")
def give_role(cli: Invocation, name: NameArgument, role: Annotated[str, typer.Argument(help=ROLE_HELP)]) -> None:
    """Set the role of a password or certificate user."""
    result = cli.call(users.set_role, name, role)
    cli.say(f"{name}: {result['role'] or 'no role'}", **result)


@command(app)
def ban(
    cli: Invocation,
    name: Annotated[
        str,
        typer.Argument(help="User name. Supports * and ? wildcards.", autocompletion=completion.users),
    ] = "",
    client_id: ClientIdOption = "",
    address: AddressOption = "",
) -> None:
    """Ban a user, client id or address until it is unbanned, and disconnect matching clients."""
    result = cli.call(users.ban, name, client_id, address)
    cli.say(f"{next(iter(result.values()))}: banned", **result)


@command(app)
def unban(
    cli: Invocation,
    name: Annotated[str, typer.Argument(help="User name or pattern, exactly as banned.")] = "",
    client_id: ClientIdOption = "",
    address: AddressOption = "",
) -> None:
    """Remove a ban, including automatic flapping bans."""
    result = cli.call(users.unban, name, client_id, address)
    cli.say(f"{next(iter(result.values()))}: no longer banned", **result)


@command(app)
def bans(cli: Invocation) -> None:
    """List bans, including temporary flapping bans."""
    running = cli.call(users.bans)
    rows = running["bans"]
    if cli.as_json:
        typer.echo(json_text([*rows, *running["flapping"]], indent=2))
        return
    for row in rows:
        for kind, value in row.items():
            typer.echo(f"{kind} {value}")
    for flapping in running["flapping"]:
        left = span(flapping["left_s"] * 1000)
        client = shown(flapping["client_id"])
        typer.echo(f"client_id {client} flapping from {' and '.join(flapping['addresses'])}: {left} left")
