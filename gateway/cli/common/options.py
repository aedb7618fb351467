"""Options shared by several commands."""

import os
import sys
from pathlib import Path
from typing import Annotated

import typer

from gateway.cli.common import completion
from gateway.settings.table import Settings, Sources, load

ConfigOption = Annotated[
    Path | None,
    typer.Option("--config", "-c", envvar="FOREBAY_CONFIG", help="Settings file, TOML.", show_default=False),
]
DataDirOption = Annotated[
    str | None, typer.Option("--data-dir", help="Folder of the database and the control socket.", show_default=False)
]
ListenOption = Annotated[
    list[str] | None,
    typer.Option("--listen", metavar="HOST:PORT", help="Override the listen address; may be repeated."),
]
PasswordFileOption = Annotated[
    Path | None, typer.Option("--password-file", help="Read the password from the first line of this file; - = stdin.")
]
SetOption = Annotated[
    list[str] | None,
    typer.Option(
        "--set",
        metavar="KEY=VALUE",
        help="Override a setting; may be repeated.",
        autocompletion=completion.assignments,
    ),
]


class UsageError(Exception):
    """An invalid argument. The message names it, its value and the allowed values."""


def read_password(file: Path | None, prompt: str) -> bytes | None:
    """Read a password from the file, FOREBAY_PASSWORD or the terminal, in that order; None if unavailable."""
    if file is not None:
        try:
            data = sys.stdin.buffer.readline() if str(file) == "-" else file.read_bytes()
        except OSError as error:
            raise UsageError(f"{file}: cannot be read: {error.strerror}") from None
        return data.split(b"\n", 1)[0].rstrip(b"\r")
    if "FOREBAY_PASSWORD" in os.environ:
        return os.environb[b"FOREBAY_PASSWORD"]
    if prompt and sys.stdin.isatty():
        return str(typer.prompt(prompt, hide_input=True, err=True)).encode()
    return None


def settings_from(
    config: Path | None,
    data_dir: str | None,
    listen: list[str] | None = None,
    sets: list[str] | None = None,
    tell: bool = True,
) -> Settings:
    """Load the settings selected by the options. Raises SettingsError."""
    options: list[tuple[str, object]] = []
    if listen:
        options.append(("listen", listen))
    if data_dir is not None:
        options.append(("data_dir", data_dir))
    settings = load(Sources(config, tuple(sets or ()), tuple(options)))
    for note in settings.notes if tell else ():
        typer.echo(f"forebay: {note}", err=True)
    return settings
