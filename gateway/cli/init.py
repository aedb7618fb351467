"""``forebay init``: make this machine a gateway that the network can reach."""

import json
import shlex
import socket
import sys
from pathlib import Path
from typing import Annotated, Any, Final, TypedDict

import typer

from gateway.cli.common.account import let_broker_read
from gateway.cli.common.command import Invocation, command
from gateway.cli.common.discovery import belongs_to_another_user, default_file
from gateway.cli.common.options import PasswordFileOption, read_password
from gateway.cli.common.target import Local, gateway_at
from gateway.common.auth import renewal
from gateway.common.auth.passwords import check_user
from gateway.common.auth.policy import Access
from gateway.common.auth.role_rules import short_password_fault
from gateway.common.errors import RefusedError, UsageError
from gateway.common.system.addresses import addresses
from gateway.manage.operations import certificates, users
from gateway.manage.operations import config as configuration

SERVER_NAME: Final = "gateway"
_NAME_QUESTION: Final = "Name of this gateway, such as lyon/line-4 (empty for a random name)"
PERMISSIONS: Final = {
    "device": "publish its data, and read its own commands",
    "application": "read everything, and publish nothing",
    "sparkplug-host": "read Sparkplug topics, and publish commands and STATE",
    "operator": "publish and read everything, and change the settings",
    "admin": "publish and read everything, and manage the gateway",
}


class SetUp(TypedDict):
    name: str  # of the gateway; "" for a random name
    file: str
    data_dir: str
    listen: list[str]
    listen_tls: list[str]
    ca: str
    user: str
    password: str | None  # None unless it was generated
    running: bool
    role: str | None
    restricted: bool


@command()
def init(
    cli: Invocation,
    user: Annotated[str, typer.Option(metavar="NAME", help="Name of the first user, for a device.")] = "plc",
    role: Annotated[
        str | None,
        typer.Option("--role", metavar="ROLE", help=f"Its role: {', '.join(PERMISSIONS)}, none (default: device)."),
    ] = None,
    password_file: PasswordFileOption = None,
    hosts: Annotated[
        list[str] | None,
        typer.Option("--host", help="Another name or address for the certificate; may be repeated."),
    ] = None,
    bind: Annotated[str, typer.Option(metavar="ADDRESS", help="The address to listen on.")] = "0.0.0.0",
    port: Annotated[int, typer.Option(min=1, max=65_535, help="MQTT port without TLS.")] = 1883,
    tls_port: Annotated[int, typer.Option(min=1, max=65_535, help="MQTT port with TLS.")] = 8883,
    tls_only: Annotated[
        bool,
        typer.Option(
            "--tls-only", help="Bind the plain MQTT port to loopback only, and refuse clients without a login."
        ),
    ] = False,
    rsa: Annotated[bool, typer.Option("--rsa", help="Use RSA keys, for clients that lack ECDSA.")] = False,
    name: Annotated[
        str | None,
        typer.Option("--name", metavar="NAME", help="The gateway's name, such as lyon/line-4. A terminal asks for it."),
    ] = None,
) -> None:
    """Set up network listeners, TLS and the first user, in ./forebay.toml by default.

    The password is generated, unless --password-file or FOREBAY_PASSWORD gives one.
    """
    if port == tls_port:
        raise UsageError("--port and --tls-port: expected different ports")
    if role not in (*PERMISSIONS, "none", None):
        raise UsageError(f"--role {role}: expected one of {', '.join(PERMISSIONS)}, none")
    given = read_password(password_file, "")
    check_user(user, b"generated" if given is None else given)
    password = "" if given is None else given.decode(errors="surrogateescape")
    if password and (fault := short_password_fault(user, role or "", password)):
        raise UsageError(fault)
    where = f"[{bind}]" if ":" in bind else bind
    listeners: dict[str, Any] = {"listen": [f"{where}:{port}"], "listeners.tls": [f"{where}:{tls_port}"]}
    if tls_only:
        listeners |= {"listen": [f"127.0.0.1:{port}"], "allow_anonymous": "false"}
    path = (cli.config or default_file(cli.data_dir)).absolute()
    is_new = not path.exists()
    if not is_new and cli.config is None and belongs_to_another_user(path):
        raise RefusedError(f"{path}: belongs to another user; name it or a new file with --config")
    if is_new:
        path.touch(0o600)  # it will hold the passwords of outputs and uplinks
        path.write_text("# Forebay settings. forebay config show lists all of them.\n")
    try:
        local = _gateway_of(path, cli.data_dir)
        if is_new:
            let_broker_read(path, local.gateway.sources)
        if name is None and not local.gateway.settings.name and sys.stdin.isatty() and not cli.as_json:
            name = typer.prompt(_NAME_QUESTION, "", show_default=False, err=True).strip()
        setup = _set_up(path, local, name or "", listeners, user, role, password, hosts or [], rsa)
    except BaseException:
        if is_new:
            path.unlink()
        raise
    typer.echo(json.dumps(setup, indent=2, ensure_ascii=False) if cli.as_json else _summary(setup, cli.config))


def _gateway_of(path: Path, data_dir: str | None) -> Local:
    local = gateway_at(path, data_dir and str(Path(data_dir).expanduser().absolute()))  # as the file will have it
    assert isinstance(local, Local)
    return local


def _set_up(
    path: Path,
    local: Local,
    name: str,
    listeners: dict[str, Any],
    user: str,
    role: str | None,
    password: str,
    hosts: list[str],
    rsa: bool,
) -> SetUp:
    """Set up the gateway. The listeners are opened last, once a user exists to keep anonymous clients out."""
    settings = local.gateway.settings
    if settings.tls_cert is not None:
        raise RefusedError(f"{path}: is already set up with tls.cert; use forebay config set and forebay user add")
    if any(row["user"] == user for row in local.call(users.list_)):
        raise RefusedError(f"the user {user} already exists: choose another name with --user")
    changes: dict[str, Any] = {"data_dir": str(settings.data_dir.absolute()), "listen": listeners["listen"]}
    if name:
        changes["name"] = name
    local.call(configuration.change, changes, True)  # a bad name or address fails before anything is written
    folder = settings.data_dir.absolute() / "ca"
    if not (folder / "ca.crt").exists():
        local.call(certificates.create_ca, f"Forebay {socket.gethostname()}"[:64], rsa=rsa)
    if any(
        certificate["name"] == SERVER_NAME and not certificate["revoked"]
        for certificate in local.call(certificates.list_)
    ):
        issued = local.call(certificates.renew, SERVER_NAME)
    else:
        names = renewal.machine_names(socket.gethostname(), [*(address.ip for address in addresses()), *hosts])
        issued = local.call(certificates.issue, SERVER_NAME, True, names, rsa=rsa)
    added = local.call(users.add, user, password, role, generate=not password)
    acl = Access(settings.access_file).acl(settings.acl)
    is_restricted = acl is not None and acl.of(user, "") is not None
    files = {"tls.cert": str(Path(issued["certificate"]).absolute()), "tls.key": str(Path(issued["key"]).absolute())}
    saved = local.call(configuration.change, changes | files | listeners)
    return {
        "name": name or settings.name,
        "file": str(path),
        "data_dir": changes["data_dir"],
        "listen": listeners["listen"],
        "listen_tls": listeners["listeners.tls"],
        "ca": str(folder / "ca.crt"),
        "user": user,
        "password": added.get("password"),
        "running": saved["running"],
        "role": added["role"],
        "restricted": is_restricted,
    }


def _summary(setup: SetUp, config: Path | None) -> str:
    option = "" if config is None else f" --config {shlex.quote(str(config))}"
    if setup["role"]:
        permissions = f"{setup['role']}: it may {PERMISSIONS[setup['role']]}"
    elif setup["restricted"]:
        permissions = "none: it may do what the ACL rules allow"
    else:
        permissions = "none: it may publish and read everything, including commands to devices"
    password = f", password {setup['password']} (shown only once)" if setup["password"] else ""
    restart = "Restart the gateway to open the listeners; for a service: forebay service install"
    start = restart if setup["running"] else f"Start it: forebay run{option}"
    how_to_name = f"random; before you add a destination, choose one: forebay config set name=lyon/line-4{option}"
    lines = [
        f"Name      {setup['name'] or how_to_name}",
        f"Settings  {setup['file']}",
        f"Data      {setup['data_dir']}",
        f"MQTT      {setup['listen'][0]}, and with TLS {setup['listen_tls'][0]}",
        f"CA        {setup['ca']} (copy it to the clients that use TLS)",
        f"User      {setup['user']}{password}",
        f"Role      {permissions}",
        "Web UI    and remote commands are off by default. To turn them on:",
        f"          forebay config set http.listen_tls=0.0.0.0:8443{option}",
        f"          forebay user add admin --role admin{option}",
        "",
        f"Add a destination: forebay collector add telegraf historian --topic '#' --values{option}",
        start,
    ]
    return "\n".join(lines)
