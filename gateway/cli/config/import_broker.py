"""``forebay config import``: convert another broker's configuration."""

import contextlib
import enum
import re
import tempfile
from pathlib import Path
from typing import Annotated

import typer

from gateway.broker.imports.table import ImportFileError
from gateway.cli.common.options import UsageError
from gateway.cli.common.target import chosen_remote
from gateway.common.errors import RefusedError, os_errors_as, reraised
from gateway.common.settings.file import create
from gateway.common.settings.table import SettingsError, SettingsOrigins, load
from gateway.common.util.text import TextError, decode
from gateway.manage.imports import emqx, environment, hocon, mosquitto, tbmq
from gateway.manage.imports.convert import Imported, convert
lazy from gateway.broker.server import start_check
lazy from gateway.cli.config.import_remote import upload


class Broker(enum.StrEnum):
    TBMQ = "tbmq"
    EMQX = "emqx"
    MOSQUITTO = "mosquitto"


def import_settings(
    broker: Annotated[Broker, typer.Argument(help="Broker to import from.")],
    file: Annotated[Path, typer.Argument(help="TBMQ: variables, yml or compose. EMQX: HOCON. mosquitto: its conf.")],
    out: Annotated[Path | None, typer.Option("--out", "-o", help="Output file (default: stdout).")] = None,
    force: Annotated[
        bool,
        typer.Option(
            "--force", help="Overwrite an existing file. With --gateway: accept a missing or outdated mosquitto.db."
        ),
    ] = False,
    keep_users: Annotated[
        bool, typer.Option("--keep-users", help="With --gateway: skip users that the gateway already has.")
    ] = False,
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="With --gateway: check and show the changes only.")
    ] = False,
) -> None:
    """Convert another broker's configuration. Harmless differences are reported on stderr.

    Exit code 2 if the result would grant access, drop encryption or lose a bridge that the original had. With
    --gateway, a mosquitto's settings, users, certificates and database are uploaded, and the gateway restarts.
    """
    remote = chosen_remote()
    if remote is not None and (broker is not Broker.MOSQUITTO or out is not None):
        what = broker.value if out is None else "--out"
        raise UsageError(
            f"forebay config import {what} only works locally: use config apply for the file that it writes"
        )
    if remote is None and (keep_users or dry_run):
        raise UsageError("--keep-users and --dry-run: expected --gateway as well")
    imported = _read(broker, file)
    for remark in [*imported.remarks, *(f"stricter: {text}" for text in imported.stricter)]:
        if remote is None or not any(text in remark for text in mosquitto.LOCAL_REMARKS):
            typer.echo(f"forebay: {file}: {remark}", err=True)
    if remote is not None:
        upload(remote, imported, force, keep_users, dry_run)
        return
    lines = [
        f"# Imported from {broker.value}. Only settings that differ from the defaults are listed.",
        *imported.toml(),
    ]
    text = "".join(line + "\n" for line in lines)
    if out is None:
        typer.echo(text, nl=False)
        return
    if force or not out.exists():
        _validate(text, out)
    write_generated(out, text, force, any(taken.secret for taken in imported.taken.values()))


def write_generated(file: Path, text: str, force: bool, is_secret: bool = False) -> None:
    """Write a settings file, and say so. Raises RefusedError."""
    try:
        create(file, text, force, is_secret)
    except FileExistsError:
        raise RefusedError(f"{file}: already exists; use --force to overwrite") from None
    except OSError as error:
        raise RefusedError(f"{file}: cannot be written: {error.strerror}") from None
    typer.echo(f"{file}: written")


def _validate(text: str, out: Path) -> None:
    """Raise UsageError for invalid settings, and for a new problem in a file that a gateway may be using.

    A new file may be meant for another machine, so its problems are only warnings. The broker being imported from still
    occupies the ports.
    """
    with tempfile.TemporaryDirectory() as folder:
        copy = Path(folder) / "forebay.toml"
        copy.write_text(text, encoding="utf-8")
        try:
            new = load(SettingsOrigins(copy), {})
        except SettingsError as error:
            raise UsageError(f"{str(error).replace(str(copy), str(out))}; nothing was written") from None
    old = None
    with contextlib.suppress(SettingsError):
        old = load(SettingsOrigins(out), {}) if out.is_file() else None
    for problem in start_check.added(old, new, None):
        if problem.key == "data_dir":  # not imported
            continue
        if old is not None and not problem.can_pass and not problem.may_be_own_rights:
            raise UsageError(f"{out}: {problem}; nothing was written")
        typer.echo(f"forebay: {out}: warning: {problem}", err=True)


def _read(broker: Broker, file: Path) -> Imported:
    """Read and convert the file. Raises UsageError."""
    with reraised(TextError, as_=UsageError, about=file), os_errors_as(UsageError, f"{file}: cannot be read"):
        text = decode(file.read_bytes())
    with reraised(ImportFileError, as_=UsageError, about=file):
        if broker is Broker.TBMQ:
            return convert(tbmq.TBMQ, environment.read(text))
        if broker is Broker.MOSQUITTO:
            return mosquitto.convert(text, file.parent)
        if re.search(r"^\s*(zone|listener)\.\w+\.", text, re.MULTILINE):
            raise ImportFileError("this is a file of EMQX 4; only EMQX 5 (HOCON) can be imported")
        return convert(emqx.EMQX, hocon.read(text, emqx.MAPS))
