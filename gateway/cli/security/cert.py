"""``forebay cert``: a private certificate authority."""

import io
from pathlib import Path
from typing import Annotated, BinaryIO

import typer

from gateway.cli.common.command import Invocation, command
from gateway.cli.common.options import read_password
from gateway.cli.common.target import Local, Target, is_remote
from gateway.cli.common.terminal import json_text, stdout, table
from gateway.cli.common.transfer import create, open_upload, require_new
from gateway.common.auth.ca import AUTHORITY_DAYS, DAYS
from gateway.common.auth.certificates import day
from gateway.common.base.wording import plural
from gateway.common.errors import UsageError, reraised
from gateway.common.util import certificate_files, pem
from gateway.manage.operations import certificates

app = typer.Typer(help="Manage the certificate authority (CA), its TLS certificates, and uploaded certificate files.")

FolderOption = Annotated[Path | None, typer.Option("--dir", help="CA folder (default: ca in the data folder).")]
DaysOption = Annotated[int, typer.Option("--days", min=1, max=36525, help="Validity in days.")]
RsaOption = Annotated[
    bool,
    typer.Option("--rsa", help="Use an RSA key, for devices without elliptic curves. An RSA CA issues only RSA keys."),
]
OutOption = Annotated[
    Path | None,
    typer.Option("--out", metavar="FOLDER", help="Copy certificate and key here (default if remote: this folder)."),
]


def _gateway(cli: Invocation, folder: Path | None) -> Target:
    target = cli.gateway
    if isinstance(target, Local):
        target.gateway.ca_folder = folder
    elif folder is not None:
        raise UsageError("--dir names a folder on this machine: not allowed for a remote gateway")
    return target


@command(app)
def init(
    cli: Invocation,
    name: Annotated[str, typer.Option(help="Common name of the CA.")] = "Forebay plant authority",
    days: DaysOption = AUTHORITY_DAYS,
    folder: FolderOption = None,
    *,
    rsa: RsaOption = False,
) -> None:
    """Create the CA's key, certificate and an empty revocation list."""
    made = _gateway(cli, folder).call(certificates.create_ca, name, days, rsa)
    cli.say(f'tls.client_ca = "{made["certificate"]}"\ntls.crl = "{made["revocations"]}"', **made)


@command(app)
def ca(
    cli: Invocation,
    file: Annotated[Path | None, typer.Argument(help="Output file (default: stdout).")] = None,
    folder: FolderOption = None,
) -> None:
    """Download the CA certificate that clients need to verify the gateway, and show its fingerprint."""
    found = _gateway(cli, folder).call(certificates.ca)
    if file is not None:
        create(file, [found["certificate"].encode()], 0o666)
        cli.say(f"{file}: fingerprint {found['fingerprint']}", file=file, **found)
    else:
        cli.say(f"Fingerprint {found['fingerprint']}\n{found['certificate'].rstrip()}", **found)


@command(app)
def issue(
    cli: Invocation,
    name: str,
    server: Annotated[bool, typer.Option("--server", help="Issue a server certificate for the gateway.")] = False,
    hosts: Annotated[
        list[str] | None, typer.Option("--host", help="Host name or address to include; may be repeated.")
    ] = None,
    days: DaysOption = DAYS,
    out: OutOption = None,
    folder: FolderOption = None,
    *,
    rsa: RsaOption = False,
) -> None:
    """Issue a certificate. A client that presents it authenticates as the user NAME, which is a device if it is new."""
    gateway, copies = _gateway(cli, folder), _copies(name, out, not server)
    _report(cli, name, gateway.call(certificates.issue, name, server, hosts, days, rsa), copies)


@command(app)
def renew(
    cli: Invocation, name: str, days: DaysOption = DAYS, out: OutOption = None, folder: FolderOption = None
) -> None:
    """Reissue NAME's certificate with a new key. The old one stays valid until it expires."""
    gateway = _gateway(cli, folder)
    is_client = is_remote() and any(
        row["name"] == name and not row["server"] for row in gateway.call(certificates.list_)
    )
    copies = _copies(name, out, is_client)
    _report(cli, name, gateway.call(certificates.renew, name, days), copies)


@command(app)
def download(
    cli: Invocation,
    name: str,
    out: Annotated[Path, typer.Option(metavar="FOLDER", help="Folder for the two files.")] = Path(),
) -> None:
    """Download the certificate and private key that the CA issued for NAME, as NAME.crt and NAME.key."""
    _report(cli, name, None, _copies(name, out, True))


@command(app)
def upload(
    cli: Invocation,
    file: Annotated[Path, typer.Argument(help="Certificates, a private key or CRLs: PEM, DER, PKCS#7 or PKCS#12.")],
    name: Annotated[str, typer.Option(help="File name on the gateway (default: the same).")] = "",
    *,
    passphrase_file: Annotated[
        Path | None, typer.Option(help="File with the passphrase of the key or PFX; - = stdin.")
    ] = None,
) -> None:
    """Copy a file to the gateway as PEM, replacing one of the same name, and print its path for use in settings."""
    with open_upload(file) if passphrase_file is None else _decrypted(file, passphrase_file) as source:
        stored = cli.call(certificates.upload, name or file.name, source)
    cli.say(stored["path"], **stored)


def _decrypted(file: Path, passphrase_file: Path) -> BinaryIO:
    """Decrypt on this machine, so that the passphrase is never sent or logged."""
    with open_upload(file) as source:
        data = source.read(certificate_files.BYTES_MAX + 1)
    with reraised(pem.PemError, as_=UsageError, about=file):
        return io.BytesIO(certificate_files.normalized(data, read_password(passphrase_file, "")).encode())


@command(app)
def uploads(
    cli: Invocation,
    delete: Annotated[str, typer.Option(metavar="NAME", help="Delete this file first.")] = "",
) -> None:
    """List the uploaded files."""
    if delete:
        cli.call(certificates.delete_upload, delete)
    rows = cli.call(certificates.uploads)
    typer.echo(
        json_text(rows, indent=2) if cli.as_json else "\n".join(row["path"] for row in rows) or "no uploaded files"
    )


@command(app)
def revoke(cli: Invocation, name: str, folder: FolderOption = None) -> None:
    """Revoke NAME's valid certificates, and close the connections that use them."""
    count = _gateway(cli, folder).call(certificates.revoke, name)["revoked"]
    cli.say(f"{name}: {count} {plural(count, 'certificate')} revoked", name=name, revoked=count)


@command(app, "list")
def list_certificates(cli: Invocation, folder: FolderOption = None) -> None:
    """List issued certificates and their expiry dates."""
    rows, lines = _gateway(cli, folder).call(certificates.list_), []
    for row in rows:
        until = f"revoked {day(row['revoked'])}" if row["revoked"] else day(row["expires"])
        lines.append(
            (row["name"], "server" if row["server"] else "client", ", ".join(row["hosts"]), until, row["serial"])
        )
    if not cli.printed_json(rows):
        stdout().print(table(("name", "for", "hosts", "until", "serial"), lines))


def _copies(name: str, out: Path | None, is_client: bool) -> list[Path]:
    """Choose the local files for a certificate and its key. A remote gateway's server key is copied only on request."""
    if out is None and not (is_remote() and is_client):
        return []
    files = [(out or Path()) / f"{name}.{suffix}" for suffix in ("crt", "key")]
    require_new(*files)
    return files


def _report(cli: Invocation, name: str, issued: certificates.KeyPair | None, copies: list[Path]) -> None:
    if issued is None or copies:
        content = cli.call(certificates.download, name)
        certificate_copy, key_copy = copies
        create(certificate_copy, [content["certificate"].encode()])
        create(key_copy, [content["key"].encode()])
        issued = {"certificate": str(certificate_copy), "key": str(key_copy)}
    certificate, key = issued["certificate"], issued["key"]
    line = f"certificate {certificate}, key {key}"
    if issued.get("server"):
        line = f'tls.cert = "{certificate}"\ntls.key = "{key}"'
    cli.say(line, certificate=certificate, key=key)
