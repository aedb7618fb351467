"""``forebay backup`` and ``restore``: the whole gateway in one file."""

import dataclasses
import json
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Annotated

import typer

from gateway import __version__
from gateway.auth.tokens import FILE as TOKENS
from gateway.cli.common.options import ConfigOption, DataDirOption, settings_from
from gateway.cli.common.terminal import bar, shown, time_of
from gateway.cli.status import JsonOption, size
from gateway.settings.kinds import lasting
from gateway.settings.table import Settings
from gateway.store.admin.backup import check, take
from gateway.store.admin.restore import restore
from gateway.system.clock import read_clocks
from gateway.uplink.remembered import FILE as UPLINKS

FileArgument = Annotated[Path, typer.Argument(metavar="FILE", show_default=False)]


def backup(
    file: FileArgument,
    config: ConfigOption = None,
    data_dir: DataDirOption = None,
    verify: Annotated[
        bool, typer.Option("--verify", help="Verify an existing backup instead of creating one.")
    ] = False,
    as_json: JsonOption = False,
) -> None:
    """Back up the database, settings, users and certificates to one file.

    The gateway can keep running. The backup contains private keys, so only its owner can read it.
    """
    if verify:
        manifest = check(file)
    else:
        settings = settings_from(config, data_dir)
        files = _files(settings)
        with bar("database") as told:
            manifest = take(
                settings.data_dir,
                files,
                file,
                __version__,
                time_of(read_clocks().wall_ms),
                lambda done, total: told(100 * done / max(total, 1), ""),
            )
    if as_json:
        rows = {name: {"bytes": member.bytes, "path": member.path} for name, member in manifest.members.items()}
        typer.echo(json.dumps({"file": str(file), "taken": manifest.taken, "schema": manifest.schema, "members": rows}))
        return
    total = sum(member.bytes for member in manifest.members.values())
    typer.echo(f"{file}: valid, {len(manifest.members)} files, {size(total)}, taken {shown(manifest.taken)}")


def restore_backup(
    file: FileArgument,
    config: Annotated[
        Path | None,
        typer.Option(
            "--config",
            "-c",
            envvar="FOREBAY_CONFIG",
            help="With --data-only: settings file that names the data folder.",
            show_default=False,
        ),
    ] = None,
    data_dir: DataDirOption = None,
    replace: Annotated[bool, typer.Option("--replace", help="Move existing files aside.")] = False,
    data_only: Annotated[
        bool, typer.Option("--data-only", help="Restore only the database, not settings or users.")
    ] = False,
) -> None:
    """Restore a backup, completely or not at all. Stop the gateway first."""
    folder = None if data_dir is None else Path(data_dir)  # None: the one that it came from
    if data_only and folder is None:
        folder = settings_from(config, None).data_dir
    stamp = time_of(read_clocks().wall_ms).translate({ord(":"): None, ord("-"): None})
    for line in restore(file, folder, stamp, replace, not data_only):
        typer.echo(shown(line))


def _files(settings: Settings) -> dict[Path, Path]:
    """Map the restore path of each non-database file to its source, and warn about missing files."""
    from gateway.engine.making import IDENTITY  # the broker has this module, too, and seldom an engine

    folder = settings.data_dir
    named = dict.fromkeys(path for path in _named(settings) if path not in (folder, settings.listeners_unix))
    for path in named:
        if not path.is_file():
            seen_from = "" if path.is_absolute() else f" relative to {Path.cwd()}"
            typer.echo(
                f"forebay: {path}: skipped: the settings name it, but there is no such file{seen_from}", err=True
            )
    paths = [*named, settings.passwords, settings.access_file]
    paths += [folder / name for name in (TOKENS, UPLINKS, IDENTITY)]
    paths += [*_below(folder / "ca"), *_below(folder / "profiles")]
    return {lasting(path.absolute()): path for path in paths if path.is_file()}


def _below(folder: Path) -> Iterator[Path]:
    """Yield all files below a folder, if it exists.

    Unlike rglob, raise OSError for unreadable folders. Raises OSError, where rglob would leave out what it cannot read.
    """
    for path in folder.iterdir() if os.path.lexists(folder) else ():
        if path.is_dir() and not path.is_symlink():
            yield from _below(path)
        else:
            yield path


def _named(value: object) -> Iterator[Path]:
    """Yield every path in the settings, including nested rows and the settings file itself."""
    if isinstance(value, Path):
        yield value
    elif dataclasses.is_dataclass(value):
        for field in dataclasses.fields(value):
            yield from _named(getattr(value, field.name))
    elif isinstance(value, list | tuple):
        for item in value:
            yield from _named(item)
