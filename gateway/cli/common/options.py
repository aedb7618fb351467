"""Options shared by several commands."""

import functools
import os
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Annotated, TextIO

import typer

from gateway.cli.common import completion
from gateway.cli.common.discovery import discover, elsewhere
from gateway.cli.common.terminal import print_note
from gateway.common.errors import UsageError as UsageError
from gateway.common.errors import os_errors_as
from gateway.common.settings.table import Settings, SettingsOrigins, load
from gateway.common.util.text import first_line

ConfigOption = Annotated[
    Path | None,
    typer.Option(
        "--config",
        "-c",
        envvar="FOREBAY_CONFIG",
        help="Settings file, TOML.",
    ),
]
DataDirOption = Annotated[str | None, typer.Option("--data-dir", help="Folder of the database and the control socket.")]
SinceOption = Annotated[
    str, typer.Option(metavar="TIME", help="Start: a duration before now, or a time such as 2026-01-31T06:00.")
]
TimeoutOption = Annotated[float | None, typer.Option("--timeout", "-w", min=0, help="Exit after this many seconds.")]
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


def read_password(file: Path | None, prompt: str, twice: bool = False) -> bytes | None:
    """Read a password from the file, FOREBAY_PASSWORD or the terminal, in that order; None if unavailable."""
    if file is not None:
        with os_errors_as(UsageError, f"{file}: cannot be read"):
            data = _first_line(sys.stdin) if str(file) == "-" else file.read_bytes()
        return first_line(data)
    if "FOREBAY_PASSWORD" in os.environ:
        return os.fsencode(os.environ["FOREBAY_PASSWORD"])
    if prompt and sys.stdin.isatty():
        return str(typer.prompt(prompt, hide_input=True, confirmation_prompt=twice, err=True)).encode()
    return None


@functools.lru_cache(1)
def _first_line(stdin: TextIO) -> bytes:
    """Read the first line of stdin only once, so that each gateway of a fleet gets the same password."""
    return stdin.buffer.readline()


def sources_from(
    config: Path | None,
    data_dir: str | None,
    listen: list[str] | None = None,
    sets: Sequence[str] | None = None,
    running: bool = True,
) -> SettingsOrigins:
    """Return the settings file and the overrides from the options. Without ``config``, search for the file.

    ``SettingsOrigins.folder`` is the working directory of a gateway that was found, in which its relative paths start.
    """
    folders = [
        value.strip()
        for key, _, value in (assignment.partition("=") for assignment in sets or ())
        if key.strip() == "data_dir"
    ]
    given_folder = data_dir or next(reversed(folders), None)
    if config is None:
        base = discover(given_folder, running)
    elif given_folder is None and "FOREBAY_DATA_DIR" not in os.environ:
        base = _of_file(config, running)
    else:
        base = SettingsOrigins(config)
    options = list(base.options)
    if listen:
        options.append(("listen", listen))
    if data_dir is not None and base.folder is None:
        options.append(("data_dir", data_dir))
    return SettingsOrigins(base.config, (*base.sets, *(sets or ())), tuple(options), base.folder)


def _of_file(config: Path, running: bool) -> SettingsOrigins:
    """Return the sources of the gateway that uses a settings file; with ``running``, also its overrides."""
    found = elsewhere(config)
    if found is None:
        return SettingsOrigins(config)
    data_dir = dict(found.options)["data_dir"]
    print_note(f"using the data folder {data_dir}, which belongs to {config}")
    return (
        found if running else SettingsOrigins(config.absolute(), options=(("data_dir", data_dir),), folder=found.folder)
    )


def work_in(folder: Path) -> None:
    """Change to the folder in which the relative paths of a gateway's settings start."""
    if os.getcwd() in sys.path:  # a checkout, which the gateway's processes must still find
        os.environ["PYTHONPATH"] = os.pathsep.join(filter(None, (os.getcwd(), os.environ.get("PYTHONPATH"))))
    os.chdir(folder)


def settings_from(
    config: Path | None,
    data_dir: str | None,
    listen: list[str] | None = None,
    sets: list[str] | None = None,
    running: bool = True,
) -> Settings:
    """Load the settings selected by the options; ``running`` allows those of a running broker. Raises SettingsError."""
    settings = load(sources_from(config, data_dir, listen, sets, running))
    for note in settings.notes:
        typer.echo(f"forebay: {note}", err=True)
    return settings
