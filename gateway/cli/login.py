"""``forebay login``, ``logout`` and ``gateways``: saved access to remote gateways."""

import dataclasses
import re
import socket
import ssl
import tempfile
from pathlib import Path
from typing import Annotated, Final

import typer

from gateway.appliance.provisioning import setup_code as setup
from gateway.cli.common import logins
from gateway.cli.common.options import PasswordFileOption, read_password
from gateway.cli.common.remote import (
    CONNECT_S,
    OTHER_PORT,
    Remote,
    UnauthorizedError,
    address_of,
    basic,
    bearer,
    reason,
)
from gateway.cli.common.terminal import JsonOption, answer, json_text, print_error, say, shown
from gateway.common.errors import NoBrokerError, RefusedError, UsageError
from gateway.common.util.fingerprint import fingerprint as fingerprint_of
from gateway.manage.operations import login as operations

PORT: Final = 8443


def login(
    host: Annotated[str, typer.Argument(metavar="HOST[:PORT]", help=f"The gateway; the default port is {PORT}.")],
    name: Annotated[str, typer.Option(help="Name for --gateway (default: the gateway's host name).")] = "",
    user: Annotated[str, typer.Option("--user", "-u", help="User name; with a setup code, the new admin.")] = "",
    setup_code: Annotated[str, typer.Option(metavar="CODE", help="Setup code from the gateway's console.")] = "",
    password_file: PasswordFileOption = None,
    fingerprint: Annotated[
        str, typer.Option(help="SHA-256 fingerprint from the console or the card (default: show it and ask).")
    ] = "",
    ca: Annotated[
        Path | None, typer.Option(metavar="FILE", help="Trust this CA (PEM) instead of a fingerprint.")
    ] = None,
    server_name: Annotated[str, typer.Option(help="Name in the gateway's certificate, if it is not HOST.")] = "",
    as_json: JsonOption = False,
) -> None:
    """Verify a gateway, log in, and save a token for --gateway NAME.

    With a new gateway's setup code, create its first admin user.
    """
    url = host if "://" in host else f"https://{host}"
    address, port = address_of(url, PORT, f"{host}: expected HOST or HOST:PORT")
    if name:
        logins.check_name(name)
    if ca is not None and fingerprint:
        raise UsageError("expected either --ca or --fingerprint")
    with tempfile.TemporaryDirectory() as folder:
        remote = Remote(address, port, "", ca or Path(folder) / "ca.crt", server_name)
        if ca is None:
            (Path(folder) / "ca.crt").write_text(ssl.DER_cert_to_PEM_cert(_verified(remote, fingerprint)))
        granted = _authenticate(remote, user, setup_code, password_file)
        remote = dataclasses.replace(remote, authorization=bearer(granted["token"]))
        me = remote.call(operations.whoami)
        name = name or _free_name(me["hostname"], remote)
        logins.save(dataclasses.replace(remote, name=name, mqtt_port=me["mqtt_tls_port"] or remote.mqtt_port))
    line = f"Logged in to {remote.url} as {me['user']} ({me['role']}). Next: forebay --gateway {name} status"
    saved_ca = logins.load(name).ca
    say(as_json, shown(line), name=name, url=remote.url, user=me["user"], role=me["role"], ca=saved_ca)


def logout(
    name: Annotated[str, typer.Argument(help="Name of a saved login.", autocompletion=logins.names)],
    as_json: JsonOption = False,
) -> None:
    """Revoke a saved login's token on the gateway, and delete the login."""
    revoked = True
    try:
        logins.load(name).call(operations.logout)
    except (NoBrokerError, RefusedError) as error:
        revoked = False
        print_error(f"the token was not revoked: {error}")
    logins.delete(name)
    say(as_json, f"{name}: logged out", name=name, revoked=revoked)


def gateways(as_json: JsonOption = False) -> None:
    """List the saved logins, with the CA file that MQTT clients need for each gateway."""
    rows = [{"name": login.name, "url": login.url, "ca": login.ca} for login in map(logins.load, logins.names())]
    if as_json:
        typer.echo(json_text(rows, indent=2))
    for row in () if as_json else rows:
        typer.echo(f"{row['name']}  {row['url']}  {row['ca']}")


def _verified(remote: Remote, given: str) -> bytes:
    """Return the certificate in the gateway's chain that has the given or confirmed fingerprint."""
    wanted = re.sub(r"^sha-?256( fingerprint)?[:=]?|[\s:-]", "", given.strip().lower())
    if given and not re.fullmatch(r"[0-9a-f]{64}", wanted):
        raise UsageError(f"--fingerprint {given}: expected 32 pairs of hexadecimal digits")
    chain = _chain(remote)
    offered = fingerprint_of(chain[-1])
    if not given:
        print_error(f"{remote.url} has the fingerprint {offered}")
        if answer("Is it the one on the gateway's console or card? [y/N]", "--fingerprint").lower() not in ("y", "yes"):
            raise typer.Abort
        return chain[-1]
    for certificate in chain:
        if fingerprint_of(certificate).replace(":", "").lower() == wanted:
            return certificate
    raise RefusedError(f"{remote.url} has the fingerprint {offered}, not the given one; no password was sent")


def _chain(remote: Remote) -> list[bytes]:
    """Fetch the unverified certificate chain as DER, the gateway's own certificate first."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    try:
        with (
            socket.create_connection((remote.host, remote.port), CONNECT_S) as plain,
            context.wrap_socket(plain, server_hostname=remote.server_name or remote.host) as link,
        ):
            return list(link.get_unverified_chain())
    except OSError as error:
        hint = OTHER_PORT if isinstance(error, ssl.SSLError | ConnectionResetError) else ""  # it does not speak TLS
        raise NoBrokerError(f"{remote.url}: {reason(error)}{hint}") from None


def _authenticate(remote: Remote, user: str, code: str, password_file: Path | None) -> operations.Login:
    if not user and not code:
        user = answer("User name, or the setup code of a new gateway:", "--user or --setup-code")
        if re.fullmatch(r"(\w{4}-){2}\w{4}", user):
            user, code = "", user
    user = user or "admin"
    password = read_password(password_file, f"{'New password' if code else 'Password'} for {user}", twice=bool(code))
    if password is None:
        raise UsageError("no terminal to ask for a password: expected --password-file or FOREBAY_PASSWORD")
    if not code:
        try:
            return dataclasses.replace(remote, authorization=basic(user, password)).call(operations.login)
        except UnauthorizedError as error:
            hint = "a gateway without an admin needs the setup code from its console: --setup-code CODE"
            raise UnauthorizedError(f"{error}; {hint}") from None
    with_code = dataclasses.replace(remote, authorization=basic(setup.USER, code.strip().upper().encode()))
    return with_code.call(operations.setup, user, password.decode(errors="surrogateescape"))


def _free_name(hostname: str, remote: Remote) -> str:
    """Name a saved login after the gateway, without replacing a login saved for another address."""
    base = re.sub(r"[^A-Za-z0-9._-]", "-", hostname).strip("._-")[:90] or "gateway"
    name, number = base, 1
    while name in logins.names() and logins.load(name).url != remote.url:
        number += 1
        name = f"{base}-{number}"
    return name
