"""Put a card file onto a flashed disk or image file. It uses mtools, so nothing is mounted."""

import os
import re
import shutil
import struct
import subprocess
import tempfile
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import IO, Final

from gateway.appliance.provisioning import card as cards
from gateway.appliance.provisioning.card_check import companions, problems, read_card
from gateway.appliance.provisioning.network import CardError, parse_hostname
from gateway.appliance.updates import publisher_lock
from gateway.common.settings.file import edited
from gateway.common.util import toml_file
from gateway.common.util.text import decode, encode_like

_SECTOR: Final = 512
_LABEL: Final = b"FOREBAY    "
_LABEL_OFFSETS: Final = (43, 71)  # in the boot sector of FAT16 and of FAT32
_GPT_ENTRIES_MAX: Final = 128
_HOSTNAME_EXAMPLE: Final = re.compile(r"^# hostname = .*\n", re.MULTILINE)
_LOCK_ON: Final = b"\nlock_publishers = true\n"  # as in the card that an image comes with
_LOCK_OFF: Final = b"\nlock_publishers= false\n"  # of the same length
_SEARCH_BYTES: Final = 1 << 20


def prepare(card: Path | None, hostname: str, lock: bool | None = None) -> dict[str, bytes]:
    """Validate the card file and return it, and the files that it names, by name. Raises CardError and OSError.

    ``lock`` overrules the file's choice about the signers of updates.
    """
    if shutil.which("mcopy") is None:
        raise CardError("--card and --hostname need mcopy: install the package mtools")
    if hostname:
        parse_hostname(hostname)
    if card is None:
        return {}
    if errors := problems(card):
        raise CardError(f"{card}: {'; '.join(errors)}")
    files = {name: (card.parent / name).read_bytes() for name in companions(card)}
    data = _named(read_card(card), hostname)
    return {**files, cards.FILE: data if lock is None else _with_lock(data, lock)}


def write(target: Path, files: Mapping[str, bytes], hostname: str) -> None:
    """Write and verify the prepared files; without any, only set the host name. Raises CardError and OSError."""
    drive = f"{target.absolute()}@@{_offset(target)}"
    files = files or {cards.FILE: _named(_mcopy(drive, f"::{cards.FILE}", "-"), hostname)}
    with tempfile.TemporaryDirectory(prefix="forebay-card-") as folder:
        for name, data in files.items():
            Path(folder, name).parent.mkdir(parents=True, exist_ok=True)
            Path(folder, name).write_bytes(data)
        _mcopy(drive, "-s", "-o", *map(str, Path(folder).iterdir()), "::")
    with target.open("rb") as disk:
        os.fsync(disk.fileno())
        os.posix_fadvise(disk.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    for name, data in files.items():
        if _mcopy(drive, f"::{name}", "-") != data:
            raise CardError(f"{target}: {name} was read back differently: the disk may be failing")


def lift_template_lock(target: Path) -> bool:
    """Lift the lock on the image's own card, and tell whether there was one. Raises OSError.

    The line is overwritten in place, since flashing without a card must work without mtools.
    """
    position = _find_template_lock(target)
    if position is None:
        return False
    with target.open("r+b", buffering=0) as disk:
        disk.seek(position)
        disk.write(_LOCK_OFF)
        os.fsync(disk.fileno())
    return True


def _find_template_lock(target: Path) -> int | None:
    try:
        start = _offset(target)
    except CardError:  # any image can be flashed
        return None
    with target.open("rb") as disk:
        few_sectors, many_sectors = struct.unpack_from("<19xH11xI", _read_at(disk, start, _SECTOR))  # one is 0
        end = start + (few_sectors or many_sectors) * _SECTOR
        for position in range(start, end, _SEARCH_BYTES - len(_LOCK_ON)):
            found = _read_at(disk, position, min(_SEARCH_BYTES, end - position)).find(_LOCK_ON)
            if found >= 0:
                return position + found
    return None


def _with_lock(data: bytes, lock: bool) -> bytes:
    return encode_like(data, edited(decode(data), {publisher_lock.CARD_KEY: lock}))


def _named(data: bytes, hostname: str) -> bytes:
    if not hostname:
        return data
    if "hostname" not in toml_file.load(data):
        rest = _HOSTNAME_EXAMPLE.sub("", decode(data))  # uncommented, it would be a second key, and void the card
        return encode_like(data, f'hostname = "{hostname}"\n{rest}')
    return encode_like(data, edited(decode(data), {"hostname": hostname}))


def _mcopy(drive: str, *arguments: str) -> bytes:
    command = ["mcopy", "-n", "-i", drive, *arguments]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, check=False)
    if done.returncode:
        raise CardError(f"the card cannot be written: {' '.join(done.stderr.decode(errors='replace').split())}")
    return done.stdout


def _offset(target: Path) -> int:
    with target.open("rb") as disk:
        for start in _partitions(disk):
            sector = _read_at(disk, start * _SECTOR, _SECTOR)
            if any(sector[at : at + len(_LABEL)] == _LABEL for at in _LABEL_OFFSETS):
                return start * _SECTOR
    raise CardError(f"{target}: the image has no FOREBAY partition for {cards.FILE}")


def _partitions(disk: IO[bytes]) -> Iterator[int]:
    """Yield the first sector of each partition in the GPT, or else in the MBR."""
    head = disk.read(2 * _SECTOR).ljust(2 * _SECTOR, b"\0")
    if head[_SECTOR : _SECTOR + 8] != b"EFI PART":
        yield from (struct.unpack_from("<I", head, 454 + 16 * number)[0] for number in range(4))
        return
    table, count, size = struct.unpack_from("<QII", head, _SECTOR + 72)
    for number in range(min(count, _GPT_ENTRIES_MAX)):
        yield int.from_bytes(_read_at(disk, table * _SECTOR + number * size + 32, 8), "little")


def _read_at(disk: IO[bytes], position: int, count: int) -> bytes:
    """Return nothing beyond the end of the disk, where a seek would fail."""
    return os.pread(disk.fileno(), count, min(position, 1 << 60))
