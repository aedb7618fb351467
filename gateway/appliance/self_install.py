"""Copy a gateway that was booted from a USB disk to an internal disk of its PC.

The copy is the same gateway, with its settings, users and messages: the first boot has already moved the passwords from
the card to the data partition. The USB disk stays as it is.
"""

import contextlib
import hashlib
import json
import os
import shutil
import struct
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple

from gateway.appliance import systemd
from gateway.appliance.provisioning import pair_section
from gateway.appliance.provisioning.boot_steps import DATA, FAT, PLACES
from gateway.appliance.service_install import SERVICE, SOCKET
from gateway.common.errors import RefusedError
from gateway.common.installation import pair
from gateway.common.installation.facts import Facts
from gateway.common.installation.slots import SWITCHING, TRIAL
from gateway.common.util.files import folder_lock
from gateway.common.util.units import size
lazy from gateway.appliance.pair import memory
lazy from gateway.appliance.pair.memory import BLANK

_SECTOR: Final = 512
_CHUNK: Final = 4 << 20
_DATA_ROOM: Final = 1 << 30  # beside what the data partition holds now
_COLUMNS: Final = "NAME,TYPE,SIZE,RO,TRAN,LOG-SEC,MODEL,SERIAL,FSTYPE,LABEL,PARTLABEL"
_BOOT: Final = Path("/boot")
_SQUASHFS: Final = struct.Struct("<4s36xQ")  # the magic number, and the bytes in use


class Target(NamedTuple):
    """An internal disk. ``contents`` has a line for each partition."""

    name: str
    model: str
    bytes: int
    sector_bytes: int
    contents: Sequence[str]

    @property
    def path(self) -> Path:
        return Path("/dev", self.name)

    def shown(self) -> str:
        lines = [f"  {self.name}: {self.model}, {size(self.bytes)}"]
        return "\n".join(lines + [f"      {line}" for line in self.contents])


class Partition(NamedTuple):
    """A partition of the USB disk. ``start`` and ``size`` are in sectors."""

    device: Path
    name: str
    kind: str
    start: int
    size: int


def targets(facts: Facts) -> list[Target]:
    """List the internal disks, if this is a PC that runs from a USB disk. Raises OSError."""
    if facts.settings == facts.boot:  # a Raspberry Pi
        return []
    rows = json.loads(systemd.run("lsblk", "--json", "--bytes", "--output", _COLUMNS))["blockdevices"]
    if not any(row["name"] == Path(facts.disk).name and row["tran"] == "usb" for row in rows):
        return []
    return [_target(row) for row in rows if _is_internal(row)]


def _is_internal(row: dict[str, Any]) -> bool:
    is_real = row["type"] == "disk" and not row["name"].startswith(("drbd", "zram")) and "boot" not in row["name"]
    return is_real and row["tran"] != "usb" and bool(row["size"]) and not row["ro"]


def _target(row: dict[str, Any]) -> Target:
    def described(part: dict[str, Any]) -> str:
        names = dict.fromkeys(name for name in (part["label"], part["partlabel"]) if name)
        return ", ".join([f"{part['name']}: {size(part['size'])}", part["fstype"] or "unknown format", *names])

    parts = row.get("children") or ([row] if row["fstype"] else [])
    model = ", ".join(text.strip() for text in (row["model"], row["serial"]) if text) or "unknown model"
    contents = [described(part) for part in parts] or ["no partitions and no file system"]
    return Target(row["name"], model, row["size"], row["log-sec"], contents)


def choose(offered: Sequence[Target], ask: Callable[[str], str], say: Callable[[str], None]) -> Target | None:
    """Show the disks, and return the disk whose erasure the user has confirmed by typing its name."""
    say("\nThis gateway can be copied to an internal disk, with its settings, users and messages.\n")
    say("\n".join(target.shown() for target in offered))
    say("\nEverything on the disk that you choose will be lost.")
    phrases = {f"ERASE {target.name}": target for target in offered}
    return phrases.get(" ".join(ask(f"type {' or '.join(phrases)}, or press Enter to cancel").split()))


def require_movable(facts: Facts, root: Path = Path("/")) -> None:
    """Raise RefusedError if a copy of this gateway would not be whole."""
    if not facts.is_writable:
        raise RefusedError("nothing was erased: the USB disk is damaged; flash it again")
    if (root / TRIAL).exists() or (root / SWITCHING).exists():
        raise RefusedError("nothing was erased: an update is in progress; try again when it is confirmed")
    if has_joined_pair(root):
        raise RefusedError("nothing was erased: a box of a pair must be installed before its link is connected")


def has_joined_pair(root: Path = Path("/")) -> bool:
    if not pair.is_member(root):
        return False
    return bool(memory.load(root / PLACES.own.relative_to("/") / pair_section.FOLDER).volume_id)


def install(facts: Facts, target: Target, say: Callable[[str], None]) -> None:
    """Erase the target, and copy the gateway to it. Raises RefusedError and OSError.

    After a success the broker stays stopped, because the copy would lack any later message.
    """
    require_movable(facts)
    parts = partitions_of(Path(facts.disk))
    require_fit(target, parts, shutil.disk_usage(DATA).used)
    is_member = pair.is_member()
    say("stopping the broker")
    with _stopped(["forebay-pair.service"] if is_member else [SOCKET, SERVICE]):
        if is_member:  # the replicated partition follows the data partition, and must be erased on the new disk
            (PLACES.own / pair_section.FOLDER / BLANK).touch()
        with folder_lock(FAT, alone=True), folder_lock(_BOOT, alone=True):
            copy_gateway(parts, DATA, target.path, grows=not is_member, say=say)
    _add_boot_entry(target, say)


def require_fit(target: Target, parts: Sequence[Partition], data_bytes: int) -> None:
    """Raise RefusedError if the gateway does not fit onto the target."""
    if target.sector_bytes != _SECTOR:
        raise RefusedError(f"nothing was erased: {target.name} has sectors of {target.sector_bytes} bytes, not 512")
    needed = parts[-1].start * _SECTOR + data_bytes + _DATA_ROOM
    if target.bytes < needed:
        raise RefusedError(f"nothing was erased: {target.name} is too small; the gateway needs {size(needed)}")


@contextlib.contextmanager
def _stopped(units: Sequence[str]) -> Iterator[None]:
    """Stop the units, and start them again only if the block fails."""
    try:
        systemd.run("systemctl", "stop", *units)
        yield
    except BaseException:
        systemd.run("systemctl", "start", "--no-block", *units)
        raise


def partitions_of(disk: Path) -> list[Partition]:
    """Raises OSError."""
    rows = json.loads(systemd.run("sfdisk", "--json", str(disk)))["partitiontable"]["partitions"]
    return [Partition(Path(row["node"]), row["name"], row["type"], row["start"], row["size"]) for row in rows]


def copy_gateway(parts: Sequence[Partition], data: Path, disk: Path, grows: bool, say: Callable[[str], None]) -> None:
    """Give ``disk`` these partitions with new ids, and fill them. Raises OSError.

    The last partition gets the files of the folder ``data``, and the rest of the disk if it ``grows``. The boot
    partition is written last, so that an interrupted copy does not boot.
    """
    boot, *system, last = parts
    say("creating the partitions")
    lines = ["label: gpt"]
    for part in parts:
        length = "" if part is last and grows else f"size={part.size}, "
        lines.append(f'start={part.start}, {length}type={part.kind}, name="{part.name}"')
    command = ["sfdisk", "--quiet", "--lock", "--wipe=always", "--wipe-partitions=always", str(disk)]
    systemd.run(*command, stdin="\n".join(lines))

    say("copying the system")
    for part in system:
        _copy(part, disk)
    say("copying the settings and messages")
    created = partitions_of(disk)[-1]
    place = ["-E", f"offset={created.start * _SECTOR}", str(disk), f"{created.size * _SECTOR // 1024}k"]
    systemd.run("mke2fs", "-q", "-F", "-t", "ext4", "-m", "1", "-L", "data", "-d", str(data), *place)
    say("copying the boot loader")
    _copy(boot, disk)


def _copy(part: Partition, disk: Path) -> None:
    """Copy a partition to the same place on the disk, and read it back."""
    written = hashlib.sha256()
    with part.device.open("rb") as source, disk.open("r+b") as target:
        length = _bytes_in_use(part, source.read(_SQUASHFS.size))
        chunks = [min(_CHUNK, length - at) for at in range(0, length, _CHUNK)]
        source.seek(0)
        target.seek(part.start * _SECTOR)
        for count in chunks:
            chunk = source.read(count)
            written.update(chunk)
            target.write(chunk)
        target.flush()
        os.fsync(target.fileno())
        os.posix_fadvise(target.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

        read_back = hashlib.sha256()
        target.seek(part.start * _SECTOR)
        for count in chunks:
            read_back.update(target.read(count))
    if read_back.digest() != written.digest():
        raise OSError(f"{disk}: the partition {part.name} differs from what was written; the disk may be faulty")


def _bytes_in_use(part: Partition, head: bytes) -> int:
    """A system slot is filled only partly, and the second slot is empty until the first update."""
    if not part.name.startswith("root-"):
        return part.size * _SECTOR
    magic, length = _SQUASHFS.unpack(head)
    return min(length + _CHUNK, part.size * _SECTOR) if magic == b"hsqs" else _CHUNK


def _add_boot_entry(target: Target, say: Callable[[str], None]) -> None:
    """Put the disk first in the firmware's boot order. Some firmware does not look for a loader on a fixed disk."""
    try:
        for loader in _BOOT.glob("EFI/BOOT/*.EFI"):
            entry = ["--label", "Forebay", "--loader", f"\\EFI\\BOOT\\{loader.name}"]
            systemd.run("efibootmgr", "--create", "--disk", str(target.path), "--part", "1", *entry)
    except OSError as error:
        say(f"choose {target.model} as the boot disk in the firmware's setup ({error})")
