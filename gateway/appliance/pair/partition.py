"""The replicated partition, which follows the data partition.

A Raspberry Pi's partition table is full. So on all boards the partition is in no table: its place follows from the
disk's size, and the kernel is told at each boot. DRBD's metadata is at its end, so ``extent`` must never change.
"""

import ctypes
import fcntl
import re
import struct
from pathlib import Path
from typing import Final, NamedTuple

from gateway.common.installation.facts import Facts

DATA_BYTES: Final = 1 << 30  # of the data partition: logs, network settings and an update's download
_MIB: Final = 1 << 20
_SMALLEST_DISK_BYTES: Final = 3_720_000_000  # 93% of 4 GB, since a "128 GB" disk may have 120
_NUMBER: Final = 6
_BLOCK_DEVICES: Final = Path("/sys/class/block")
_BLKPG: Final = 0x1269
_BLKPG_ADD_PARTITION: Final = 1


class Extent(NamedTuple):
    start: int  # in bytes, like the size
    size: int


def extent(disk_bytes: int, data_start: int) -> Extent | None:
    """Return the same extent for all disks of one nominal size, so that a spare of another make fits."""
    if disk_bytes < _SMALLEST_DISK_BYTES + _MIB:  # a GPT's copy is at the end
        return None
    end = _SMALLEST_DISK_BYTES
    while 2 * end + _MIB <= disk_bytes:
        end *= 2
    start = data_start + DATA_BYTES
    return Extent(start, (end - start) // _MIB * _MIB)


def free_extent(facts: Facts) -> Extent | None:
    """Return None if the disk is too small, or if a single gateway's data partition fills it."""
    if size_of(Path(facts.data)) > DATA_BYTES:
        return None
    return extent(size_of(Path(facts.disk)), _bytes(Path(facts.data), "start"))


def device_of(facts: Facts) -> Path:
    return Path(re.sub(r"[0-9]+$", str(_NUMBER), facts.data))


def add(facts: Facts) -> None:
    """Tell the kernel of the partition. Raises OSError."""
    if device_of(facts).exists():
        return
    place = free_extent(facts)
    if place is None:
        raise OSError(f"{facts.disk} has no room behind its data partition")
    entry = ctypes.create_string_buffer(struct.pack("qqi128x0q", place.start, place.size, _NUMBER))
    with open(facts.disk, "rb") as disk:
        fcntl.ioctl(disk, _BLKPG, struct.pack("iiiP", _BLKPG_ADD_PARTITION, 0, len(entry), ctypes.addressof(entry)))


def size_of(device: Path) -> int:
    """Return a block device's bytes, or 0 if it does not exist."""
    try:
        return _bytes(device, "size")
    except FileNotFoundError:
        return 0


def progress_of(device: Path) -> int | None:
    """Return the number of completed requests, or None while no request is pending."""
    try:
        fields = [int(field) for field in (_BLOCK_DEVICES / device.name / "stat").read_text().split()]
    except FileNotFoundError:
        return None
    reads, writes, pending, discards = fields[0], fields[4], fields[8], fields[11]
    return reads + writes + discards if pending else None


def _bytes(device: Path, attribute: str) -> int:
    return 512 * int((_BLOCK_DEVICES / device.name / attribute).read_text())
