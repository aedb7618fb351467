"""Read machine and disk information from the kernel. Nothing raises: "" or 0 means unknown.

Tests pass their own file system ``root``.
"""

import os
import re
import sys
from pathlib import Path
from typing import Final, NamedTuple, final

from gateway.common.util.files import text_or_empty

ROOT: Final = Path("/")
MOUNTS: Final = Path("/proc/self/mountinfo")
SECTOR_BYTES: Final = 512  # of the counters, whatever the disk's own sectors are
_WRITTEN: Final = 6  # field of ``stat``: sectors written
_CF: Final = ("compactflash", "compact flash", "cf card", "cfast")


def compatible(root: Path = ROOT) -> list[str]:
    """Return the device tree's compatible strings for the board; empty without a device tree."""
    return [text for text in text_or_empty(root / "sys/firmware/devicetree/base/compatible").split("\0") if text]


def model(root: Path = ROOT) -> str:
    """Return the vendor's model name."""
    tree = text_or_empty(root / "sys/firmware/devicetree/base/model").strip("\0\n ")
    return tree or " ".join(filter(None, (text_or_empty(root / "sys/class/dmi/id" / name) for name in _DMI)))


_DMI: Final = ("sys_vendor", "product_name")


@final
class Disk:
    """A whole block device. ``name`` is its name in /sys/block."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self.name = folder.name

    def storage(self) -> str:
        """Return the storage class, a key of ``boards.CLASSES``."""
        kind = text_or_empty(self._folder / "device/type")
        if self.name.startswith("mmcblk"):
            return "emmc" if kind == "MMC" else "sd"
        if self.name.startswith("nvme"):
            return "nvme"
        if not self.name.startswith("sd"):
            return ""  # a virtual, RAM or network device
        if any(word in text_or_empty(self._folder / "device/model").lower() for word in _CF):
            return "cf"
        if text_or_empty(self._folder / "removable") == "1":
            return "sd"  # a stick or a card reader: the same kind of flash
        return "hdd" if text_or_empty(self._folder / "queue/rotational") == "1" else "ssd"

    def identity(self) -> str:
        """Return an ID that changes when the disk is replaced."""
        found = (text_or_empty(self._folder / "device" / name) for name in ("cid", "wwid", "serial"))
        return f"{self.name} {next(filter(None, found), '')}".strip()

    def written_bytes(self) -> int:
        """Return all bytes written to the disk since boot."""
        fields = text_or_empty(self._folder / "stat").split()
        return int(fields[_WRITTEN]) * SECTOR_BYTES if len(fields) > _WRITTEN else 0

    def life_used_percent(self) -> int:
        """Return an eMMC's used life, rounded up to ten percent; -1 = not reported."""
        steps = [_number(word) for word in text_or_empty(self._folder / "device/life_time").split()]
        used = max((step for step in steps if 1 <= step <= 11), default=-1)
        return min(10 * used, 100) if used > 0 else -1

    def spares_low(self) -> bool:
        """Tell whether an eMMC reports that most of its spare blocks are used."""
        return _number(text_or_empty(self._folder / "device/pre_eol_info")) in (2, 3)


class Mount(NamedTuple):
    point: str = "/"
    folder: str = ""  # the part of the file system that is mounted, such as a bind mount's source
    file_system: str = ""
    device: str = ""


def mount_of(path: Path, mounts: Path = MOUNTS) -> Mount:
    """Return the mount that holds a path, which need not exist yet."""
    real, found = Path(os.path.realpath(path)), Mount()
    for line in text_or_empty(mounts).splitlines():
        before, _, after = line.partition(" - ")
        fields = [*before.split(" ")[3:5], *after.split(" ")[:2]]
        if len(fields) == 4:
            folder, point, kind, device = (
                re.sub(r"\\([0-7]{3})", lambda m: chr(int(m[1], 8)), field) for field in fields
            )
            if real.is_relative_to(point) and len(point) >= len(found.point):
                found = Mount(point, folder, kind, device)
    return found


def disk_of(path: Path, root: Path = ROOT) -> Disk | None:
    """Return the disk for a path, which need not exist yet; None if there is no block device."""
    if sys.platform != "linux":
        return None
    while not path.exists() and path != path.parent:
        path = path.parent
    try:
        number = path.stat().st_dev
    except OSError:
        return None
    if os.major(number) == 0:  # btrfs and such: the file system has a number of its own
        number = _source(path, root)
    folder = root / f"sys/dev/block/{os.major(number)}:{os.minor(number)}"
    for _ in range(8):  # follow partitions, mappings and mirrors down to the disk
        try:
            folder = folder.resolve()
            if (folder / "partition").exists():
                folder = folder.parent
            below = sorted(folder.glob("slaves/*"))
        except OSError, RuntimeError:
            return None
        if not below:
            break
        folder = below[0]
    return Disk(folder) if (folder / "stat").exists() else None


def _source(path: Path, root: Path) -> int:
    """Return the number of the device on which the path's file system is stored; 0 = none."""
    source = mount_of(path, root / "proc/self/mountinfo").device
    try:
        return os.stat(source).st_rdev if source.startswith("/dev/") else 0
    except OSError:
        return 0


def _number(text: str) -> int:
    try:
        return int(text, 0)
    except ValueError:
        return 0
