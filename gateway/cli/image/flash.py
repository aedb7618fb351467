"""``forebay image flash``: write an image to a disk or file."""

import dataclasses
import json
from pathlib import Path
from typing import Annotated

import typer
from rich.console import Console
from rich.progress import BarColumn, DownloadColumn, Progress, TextColumn, TimeRemainingColumn, TransferSpeedColumn

from gateway.appliance.flashing.block_map import Bmap, BmapError, beside, read_bmap
from gateway.appliance.flashing.disks import (
    Disk,
    DiskError,
    ask_lsblk,
    candidates,
    facts,
    is_device,
    kernel_command_line,
    refuse,
    unmount,
)
from gateway.appliance.flashing.flash import Flashed, FlashError, flash, require_room
from gateway.appliance.flashing.unpack import ImageError, Unpacked
from gateway.appliance.provisioning import card_check, card_writing
from gateway.appliance.provisioning.network import CardError
from gateway.cli.common.options import UsageError
from gateway.cli.common.terminal import JsonOption, answer, print_error
from gateway.common.util.units import size as shown_size
from gateway.common.util.units import span


def flash_command(
    image: Annotated[Path, typer.Argument(metavar="IMAGE", help="Plain, .zst, .xz or .gz.")],
    target: Annotated[Path | None, typer.Argument(metavar="DEVICE", help="A whole disk, or a file.")] = None,
    force: Annotated[
        str,
        typer.Option(metavar="NAME", help="Overwrite the disk with this name even if it is fixed or mounted."),
    ] = "",
    bmap: Annotated[Path | None, typer.Option(help="Block map (default: the one next to the image).")] = None,
    card: Annotated[
        Path | None,
        typer.Option(metavar="FILE", help="Validate this file and write it as the setup file."),
    ] = None,
    hostname: Annotated[str, typer.Option(metavar="NAME", help="Set the host name in the setup file.")] = "",
    as_json: JsonOption = False,
    lock_publishers: Annotated[
        bool | None,
        typer.Option(
            help="Let only the setup file or root add a signer of updates. That is the default.",
        ),
    ] = None,
) -> None:
    """Write an image to a disk and verify it.

    Asks you to type the disk's name first. Never writes to the running system's disk.
    """
    if target is None:
        raise UsageError(f"DEVICE: expected {_choice()}")
    try:
        files = card_writing.prepare(card, hostname, lock_publishers) if card or hostname else {}
    except CardError as error:
        raise UsageError(f"{error}; nothing was written") from None
    for line in card_check.warnings(card) if card else ():
        print_error(f"{card}: warning: {line}")
    try:
        disk, done = _flash(image, target, force, bmap)
        if card is None and lock_publishers is False and not card_writing.lift_template_lock(target):
            raise CardError(f"{target}: written, but this image has no lock on the signers to lift")
        if card or hostname:
            card_writing.write(target, files, hostname)
    except BmapError as error:
        raise UsageError(str(error)) from None
    except (DiskError, FlashError, ImageError, CardError) as error:
        typer.echo(f"forebay: {error}", err=True)
        raise typer.Exit(1) from None
    except KeyboardInterrupt:
        typer.echo(f"forebay: stopped; {target} is incomplete, flash it again", err=True)
        raise typer.Exit(1) from None
    if as_json:
        of_disk = {"model": disk.model, "serial": disk.serial, "bytes": disk.bytes} if disk is not None else None
        document = {"target": str(target), "disk": of_disk, **dataclasses.asdict(done), "verified": True}
        typer.echo(json.dumps(document))
    else:
        left_out = done.image_bytes - done.written_bytes
        note = f", {shown_size(left_out)} skipped" if left_out else ""
        written = f"{shown_size(done.written_bytes)} written in {span(done.write_s * 1000)}"
        typer.echo(f"{target}: {written} and verified{note}")
        if hostname:
            typer.echo(f"Boot it, then run: forebay login {hostname.partition('.')[0]}.local")
            typer.echo("Unless the setup file has an admin, that needs the setup code from the gateway's console.")


def _flash(image: Path, target: Path, force: str, bmap: Path | None) -> tuple[Disk | None, Flashed]:
    """Write the image to the target. Raises BmapError or DiskError before anything is written, or FlashError or
    ImageError.
    """
    found = bmap or beside(image)
    blocks = read_bmap(found) if found is not None else None
    with Unpacked(image) as source:
        image_bytes = blocks.image_bytes if blocks is not None else source.image_bytes
        disk = None
        if is_device(target):
            disk = _allowed(image, target, image_bytes, force)
        elif target.exists() and target.samefile(image):
            raise DiskError(f"{target}: the image itself, expected another file or a disk")
        else:
            if target.exists() and force != target.name:
                _ask(target, target.name, f"{target} already exists, {shown_size(target.stat().st_size)}")
            require_room(target, blocks.mapped_bytes if blocks is not None else image_bytes or 0)
        return disk, _flash_with_progress(source, blocks, disk.path if disk is not None else target, disk is not None)


def _allowed(image: Path, target: Path, image_bytes: int | None, force: str) -> Disk:
    """Check the disk, ask for confirmation and unmount it. Raises DiskError."""
    disk = facts(target)
    if force and force != disk.name:
        raise UsageError(f"--force {force}: expected {disk.name}, the name of {target}")
    if image.resolve() in (disk.path, *(part.path for part in disk.parts)):
        raise DiskError(f"{target}: the image itself is on it")
    refuse(disk, image_bytes, force == disk.name, kernel_command_line())
    if not force:
        _ask(target, disk.name, f"{disk.path}: {disk.shown()}")
    unmount(disk)
    return disk


def _ask(target: Path, name: str, what: str) -> None:
    typer.echo(f"{what}\nAll data on it will be lost.", err=True)
    typed = answer(f"Type its name ({name}) to overwrite it:", f"--force {name}")
    if typed != name:
        raise DiskError(f'{target}: nothing was written, since "{typed}" was typed and not {name}')


def _flash_with_progress(source: Unpacked, blocks: Bmap | None, target: Path, is_disk: bool) -> Flashed:
    with Progress(
        TextColumn("{task.description:8}"),
        BarColumn(),
        DownloadColumn(binary_units=True),
        TransferSpeedColumn(),
        TimeRemainingColumn(),
        console=Console(stderr=True),
    ) as bar:
        tasks = {"write": bar.add_task("writing"), "verify": bar.add_task("checking", start=False, visible=False)}

        def show(phase: str, done: int, total: int) -> None:
            task = tasks[phase]
            if not done:
                bar.start_task(task)
            bar.update(task, completed=done, total=total or None, visible=True)

        return flash(source, blocks, target, is_disk, show)


def _choice() -> str:
    """Describe the disks that can be written without --force."""
    try:
        found = candidates(ask_lsblk(), kernel_command_line())
    except DiskError as error:
        return f"a whole disk or a file ({error})"
    if not found:
        return "a whole disk or a file; no removable disk was found"
    return "a whole disk or a file: " + "; ".join(f"{disk.path} ({disk.shown()})" for disk in found)
