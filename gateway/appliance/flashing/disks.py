"""Inspect block devices with lsblk, and decide whether an image may overwrite one."""

import json
import os
import re
import stat
import subprocess
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from gateway.common.errors import os_errors_as, reraised
from gateway.common.util.files import text_or_empty
from gateway.common.util.units import size

_COLUMNS: Final = (
    "NAME,PATH,TYPE,SIZE,RM,RO,HOTPLUG,TRAN,VENDOR,MODEL,SERIAL,MOUNTPOINTS,PARTUUID,UUID,LABEL,PARTLABEL,PKNAME"
)
# a disk with one of these mounts is the system disk
_SYSTEM: Final = frozenset(
    ("/", "/usr", "/boot", "/boot/efi", "/boot/firmware", "/efi", "/etc", "/home", "/var", "/data", "[SWAP]")
)
_WHOLE: Final = ("disk", "loop")


class DiskError(Exception):
    """A target disk was refused. The message is one line for the user."""


@dataclass(frozen=True)
class Disk:
    """A block device with its partitions and mounts. Sizes are in bytes."""

    name: str
    path: Path
    type: str
    bytes: int
    removable: bool
    read_only: bool
    model: str
    serial: str
    parent: str
    mounts: list[str] = field(default_factory=list)  # with those of its partitions, and of what is inside of them
    uuids: set[str] = field(default_factory=set)
    parts: list[Disk] = field(default_factory=list)

    def shown(self) -> str:
        """Describe the disk in one line: its model, size and identity."""
        return ", ".join(
            part for part in (self.model or "no model", size(self.bytes), self.serial or "no serial") if part
        )


def disks(text: str) -> list[Disk]:
    """Parse the output of ``lsblk --json --bytes``. Raises DiskError if it is invalid."""
    with reraised((ValueError, KeyError, TypeError), as_=DiskError, about="lsblk returned no device list"):
        return [_disk(row) for row in json.loads(text)["blockdevices"]]


def ask_lsblk(device: Path | None = None) -> list[Disk]:
    """Run lsblk for one device, or for all. Raises DiskError."""
    words = ["lsblk", "--json", "--bytes", "--output", _COLUMNS, *([str(device)] if device is not None else [])]
    with os_errors_as(DiskError, "lsblk cannot be run"):
        done = subprocess.run(words, capture_output=True, text=True, check=False)
    if done.returncode and not done.stdout.strip():
        raise DiskError(f"lsblk: {' '.join(done.stderr.split()) or 'failed'}")
    return disks(done.stdout)


def facts(device: Path) -> Disk:
    """Describe a whole disk. Raises DiskError if the path is not a whole disk."""
    real = device.resolve()  # by-id names are links
    found = [disk for disk in ask_lsblk(real) if disk.path == real] or ask_lsblk(real)
    if not found:
        raise DiskError(f"{device}: not listed by lsblk")
    return found[0]


def is_device(target: Path) -> bool:
    """Return whether the target is a block device rather than a file.

    Raises DiskError if it is not usable as either.
    """
    try:
        mode = target.stat().st_mode
    except FileNotFoundError:
        if target.is_relative_to("/dev"):  # a file there would fill the RAM
            raise DiskError(f"{target}: no such device") from None
        return False
    except OSError as error:
        raise DiskError(f"{target}: {error.strerror}") from None
    if stat.S_ISBLK(mode):
        return True
    if not stat.S_ISREG(mode):
        raise DiskError(f"{target}: neither a disk nor a file")
    return False


def refuse(disk: Disk, image_bytes: int | None, forced: bool, command_line: str) -> None:
    """Raise DiskError if the disk must not or cannot take an image of that size (None: unknown).

    ``forced``: the user has confirmed overwriting a fixed or mounted disk. The disk named in the kernel's
    ``command_line`` counts as in use, even if a read-only root hides its mount.
    """
    where = disk.path
    if disk.type not in _WHOLE:
        whole = f"/dev/{disk.parent}" if disk.parent else "its parent disk"
        raise DiskError(
            f"{where}: a {'partition' if disk.type == 'part' else disk.type}, expected a whole disk: {whole}"
        )
    named = {word.lower() for word in re.split(r"[\s=]", command_line)}
    if any(mount in _SYSTEM for mount in disk.mounts) or disk.uuids & named:
        raise DiskError(f"{where}: this system runs from it ({disk.shown()})")
    if disk.read_only:
        raise DiskError(f"{where}: write-protected ({disk.shown()}); check the card's lock switch")
    if image_bytes is not None and disk.bytes < image_bytes:
        raise DiskError(f"{where}: too small, {size(disk.bytes)} for an image of {size(image_bytes)}")
    if forced:
        return
    if disk.mounts:
        raise DiskError(f"{where}: in use, mounted at {disk.mounts[0]}; unmount it, or use --force {disk.name}")
    if not disk.removable:
        raise DiskError(f"{where}: a fixed disk ({disk.shown()}); to overwrite it, use --force {disk.name}")


def candidates(found: list[Disk], command_line: str) -> list[Disk]:
    """List the disks that can be flashed without force."""
    good = []
    for disk in found:
        try:
            refuse(disk, None, False, command_line)
        except DiskError:
            continue
        if disk.bytes:  # a reader without a card
            good.append(disk)
    return good


def kernel_command_line() -> str:
    """Return the kernel command line, or "" if it cannot be read."""
    return text_or_empty(Path("/proc/cmdline"))


def unmount(disk: Disk) -> None:
    """Unmount all file systems of the disk, innermost first. Raises DiskError."""
    for mount in sorted(disk.mounts, key=len, reverse=True):
        done = subprocess.run(["umount", mount], capture_output=True, text=True, check=False)
        if done.returncode:
            raise DiskError(f"{disk.path}: in use: {' '.join(done.stderr.split())}")


def _disk(row: dict[str, Any]) -> Disk:
    rows = _below(row)
    return Disk(
        name=str(row["name"]),
        path=Path(row["path"]),
        type=str(row["type"]),
        bytes=int(row["size"] or 0),
        removable=_yes(row["rm"])
        or _yes(row["hotplug"])
        or row.get("tran") in ("usb", "mmc")
        or str(row["name"]).startswith("mmcblk"),
        read_only=_yes(row["ro"]),
        model=" ".join(f"{row.get('vendor') or ''} {row.get('model') or ''}".split()),
        serial=(row.get("serial") or "").strip(),
        parent=row.get("pkname") or "",
        mounts=[mount for device in rows for mount in device.get("mountpoints") or [device.get("mountpoint")] if mount],
        uuids={str(device[key]).lower() for device in rows for key in ("partuuid", "uuid") if device.get(key)},
        parts=[_disk(child) for child in row.get("children") or []],
    )


def _below(row: dict[str, Any]) -> list[dict[str, Any]]:
    return [row, *(inner for child in row.get("children") or [] for inner in _below(child))]


def _yes(value: object) -> bool:
    """Parse an lsblk flag, which is true or "1" depending on the version."""
    return value in (True, 1, "1")


def device_bytes(descriptor: int) -> int:
    """The size of an open disk, as the kernel sees it."""
    return os.lseek(descriptor, 0, os.SEEK_END)
