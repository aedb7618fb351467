"""``forebay backup`` and ``restore``: the whole gateway in one file."""

import json
from pathlib import Path
from typing import Annotated

import typer

from gateway.appliance import backups
from gateway.cli.common.options import ConfigOption, DataDirOption, settings_from
from gateway.cli.common.terminal import bar, shown, time_of
from gateway.cli.status import JsonOption, size
from gateway.store.admin.backup import check
from gateway.store.admin.restore import restore
from gateway.system.clock import read_clocks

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
        with bar("database") as told:
            manifest = backups.create(
                settings,
                file,
                lambda done, total: told(100 * done / max(total, 1), ""),
                lambda line: typer.echo(f"forebay: {line}", err=True),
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
