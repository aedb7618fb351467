"""``forebay --gateway NAME config import mosquitto``: upload the converted settings and their files."""

import contextlib
import dataclasses
import socket
import ssl
import tempfile
import time
from itertools import chain
from pathlib import Path
from typing import Any

import typer

from gateway.broker.imports import mosquitto_db
from gateway.broker.imports.table import ImportFileError
from gateway.broker.net.tls import TlsError, client_context, server_context
from gateway.cli.common import logins
from gateway.cli.common.remote import Remote, reason
from gateway.cli.common.terminal import print_error, shown
from gateway.cli.system.machine import restarted
from gateway.common.auth.certificates import read_chain
from gateway.common.errors import NoBrokerError, RefusedError, UsageError, reraised
from gateway.common.util.fingerprint import fingerprint
from gateway.manage.imports import archive
from gateway.manage.imports.convert import Imported
from gateway.manage.operations import broker, imports, login


def upload(remote: Remote, imported: Imported, force: bool, keep_users: bool, dry_run: bool) -> None:
    """Import onto a remote gateway, and wait until it has restarted. Raises UsageError and RefusedError."""
    values = imported.values()
    _name_bridges(values, _database(imported, values, force))
    with tempfile.TemporaryDirectory() as folder, tempfile.TemporaryFile() as file:
        try:
            archive.write(file, values)
        except OSError as error:
            raise UsageError(f"{error.filename}: cannot be read: {error.strerror}; nothing was changed") from None
        after = _with_certificate(remote, values, Path(folder) / "ca.crt")
        known = remote.call(broker.status)["settings_faults"]
        result = remote.call(imports.mosquitto, file, keep_users, dry_run)
        for line in result["diff"]:
            typer.echo(shown(line))
        content = f"{len(result['users'])} users, {result['database'] or 'no database'}"
        if dry_run:
            typer.echo(f"would import {content}")
            return
        typer.echo("restarting")
        try:
            faults = restarted(after, time.monotonic())["settings_faults"]
        finally:
            if after != remote:
                _follow(after)
    # a repeated import can fail exactly as the last one did
    if new := [row["text"] for row in faults if row not in known or archive.DATABASE in row["text"]]:
        raise RefusedError(f"the settings and users were imported, but {'; '.join(new)}")
    typer.echo(f"imported {content}")


def _database(imported: Imported, values: dict[str, Any], force: bool) -> mosquitto_db.Database:
    """Read mosquitto.db. A gateway imports only one, so it must be the one that mosquitto wrote as it stopped."""
    path, database = values.get(archive.DATABASE), mosquitto_db.Database(is_final=not imported.missing_database)
    with reraised(ImportFileError, as_=UsageError, about=path):
        database = database if path is None else mosquitto_db.parse(Path(path).read_bytes())
    if not database.is_final and not force:
        why = f"mosquitto did not write {path} as it stopped" if path else f"there is no {imported.missing_database}"
        raise UsageError(f"{why}: stop mosquitto first, or use --force to import without its latest messages")
    return database


def _name_bridges(values: dict[str, Any], database: mosquitto_db.Database) -> None:
    """Correct default client ids, which contain the name of mosquitto's machine. That may not be this one."""
    for row in values.get("uplink", ()):
        if row["client_id"] == f"{socket.gethostname()}.{row['name']}":
            found = [
                name for name in database.sessions if name.startswith("local.") and name.endswith(f".{row['name']}")
            ]
            if len(found) == 1:
                row["client_id"] = found[0].removeprefix("local.")
            elif f"local.{row['client_id']}" not in found:
                print_error(f"{row['name']}: if mosquitto ran on another machine, set remote_clientid for this bridge")


def _with_certificate(remote: Remote, values: dict[str, Any], ca: Path) -> Remote:
    """Return the login that verifies the gateway once it presents mosquitto's certificate, which management shares."""
    if "tls.cert" not in values:
        return remote
    certificate = Path(values["tls.cert"])
    try:
        server = server_context(certificate, Path(values["tls.key"]))
        ca.write_text(ssl.DER_cert_to_PEM_cert(read_chain(certificate)[-1].der))
        for name in (remote.server_name or remote.host, *_handshake(server, ca, None)):
            with contextlib.suppress(ssl.SSLError, ValueError):
                _handshake(server, ca, name)
                return dataclasses.replace(remote, ca=ca, server_name="" if name == remote.host else name)
        why = "it has no host name"
    except (TlsError, ssl.SSLError, IndexError) as error:
        why = reason(error)
    raise UsageError(f"{certificate}: no admin could log in with this certificate: {why}; nothing was changed")


def _handshake(server: ssl.SSLContext, ca: Path, name: str | None) -> list[str]:
    """Verify the server in memory as ``Remote`` would, and return its certificate's names. Raises ssl.SSLError."""
    context, up, down = client_context(ca, None, None), ssl.MemoryBIO(), ssl.MemoryBIO()
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    context.check_hostname = name is not None
    ends = context.wrap_bio(down, up, server_hostname=name), server.wrap_bio(up, down, server_side=True)
    for end in ends * 3:
        with contextlib.suppress(ssl.SSLWantReadError):
            end.do_handshake()
    certificate: Any = ends[0].getpeercert() or {}
    pairs = [*certificate.get("subjectAltName", ()), *chain(*certificate.get("subject", ()))]
    return [
        value.strip().replace("*", "gateway") for kind, value in pairs if kind in ("DNS", "IP Address", "commonName")
    ]


def _follow(remote: Remote) -> None:
    """Update the saved login if the gateway presents the new certificate. Otherwise the old one returns."""
    assert remote.ca is not None
    try:
        remote.call(login.whoami)
    except NoBrokerError, RefusedError:
        return
    if remote.name:
        logins.save(remote)
    option = f" --server-name {remote.server_name}" if remote.server_name else ""
    print_error(
        f"management now uses mosquitto's certificate{'; this login was updated' if remote.name else ''}. Others need: "
        f"forebay login {remote.url}{option} --fingerprint {fingerprint(read_chain(remote.ca)[0].der)}"
    )
