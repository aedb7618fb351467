"""``forebay cert``: a private certificate authority."""

import json
from datetime import UTC, datetime
from pathlib import Path
from typing import Annotated

import typer
from rich.table import Table

from gateway.auth.ca import AUTHORITY_DAYS, DAYS, Authority, Issued
from gateway.cli.common.options import ConfigOption, DataDirOption, settings_from
from gateway.cli.common.terminal import stdout
from gateway.cli.status import JsonOption, say
from gateway.system.clock import read_clocks

app = typer.Typer(
    help="Manage a private certificate authority (CA) and its TLS certificates.",
    no_args_is_help=True,
)

FolderOption = Annotated[Path | None, typer.Option("--dir", help="CA folder (default: ca in the data folder).")]
DaysOption = Annotated[int, typer.Option("--days", min=1, max=36525, help="Validity in days.")]


def _authority(folder: Path | None, config: Path | None, data_dir: str | None) -> Authority:
    return Authority(folder or settings_from(config, data_dir).data_dir / "ca", read_clocks().wall_ms)


@app.command()
def init(
    name: Annotated[str, typer.Option("--name", help="Common name of the CA.")] = "Forebay plant authority",
    days: DaysOption = AUTHORITY_DAYS,
    folder: FolderOption = None,
    config: ConfigOption = None,
    data_dir: DataDirOption = None,
    as_json: JsonOption = False,
) -> None:
    """Create the CA's key, certificate and an empty revocation list."""
    authority = _authority(folder, config, data_dir)
    authority.create(name, days)
    lines = f'tls.client_ca = "{authority.certificate}"\ntls.crl = "{authority.revocations}"'
    say(as_json, lines, certificate=authority.certificate, revocations=authority.revocations)


@app.command()
def issue(
    name: str,
    server: Annotated[bool, typer.Option("--server", help="Issue a server certificate for the gateway.")] = False,
    hosts: Annotated[
        list[str] | None, typer.Option("--host", help="Host name or address to include; may be repeated.")
    ] = None,
    days: DaysOption = DAYS,
    folder: FolderOption = None,
    config: ConfigOption = None,
    data_dir: DataDirOption = None,
    as_json: JsonOption = False,
) -> None:
    """Issue a certificate. A client that presents it authenticates as the user NAME."""
    files = _authority(folder, config, data_dir).issue(name, server=server, hosts=hosts or (), days=days)
    _print_files(files, server, as_json)


@app.command()
def renew(
    name: str,
    days: DaysOption = DAYS,
    folder: FolderOption = None,
    config: ConfigOption = None,
    data_dir: DataDirOption = None,
    as_json: JsonOption = False,
) -> None:
    """Reissue NAME's certificate with a new key. The old one stays valid until it expires."""
    authority = _authority(folder, config, data_dir)
    files = authority.renew(name, days)
    _print_files(files, authority.issued()[-1].server, as_json)


@app.command()
def revoke(
    name: str,
    folder: FolderOption = None,
    config: ConfigOption = None,
    data_dir: DataDirOption = None,
    as_json: JsonOption = False,
) -> None:
    """Revoke NAME's valid certificates. Existing connections stay open; use forebay user ban to close them."""
    count = _authority(folder, config, data_dir).revoke(name)
    say(as_json, f"{name}: {count} certificate{'' if count == 1 else 's'} revoked", name=name, revoked=count)


@app.command("list")
def list_certificates(
    folder: FolderOption = None,
    config: ConfigOption = None,
    data_dir: DataDirOption = None,
    as_json: JsonOption = False,
) -> None:
    """List issued certificates and their expiry dates."""
    rows = _authority(folder, config, data_dir).issued()
    if as_json:
        typer.echo(json.dumps([one._asdict() for one in rows], indent=2))
        return
    table = Table(box=None, pad_edge=False)
    for heading in ("name", "for", "hosts", "until", "serial"):
        table.add_column(heading, overflow="fold")
    for one in rows:
        table.add_row(one.name, "server" if one.server else "client", ", ".join(one.hosts), _until(one), one.serial)
    stdout().print(table)


def _until(one: Issued) -> str:
    if one.revoked:
        return f"revoked {_day(one.revoked)}"
    return _day(one.expires)


def _day(seconds: int) -> str:
    return datetime.fromtimestamp(seconds, UTC).strftime("%Y-%m-%d")


def _print_files(files: tuple[Path, Path], server: bool, as_json: bool) -> None:
    certificate, key = files
    rows = f'tls.cert = "{certificate}"\ntls.key = "{key}"'
    say(as_json, rows if server else f"certificate {certificate}, key {key}", certificate=certificate, key=key)
