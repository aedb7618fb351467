"""Write to the card's FAT partition, overwriting secrets instead of only unlinking them."""

import contextlib
import os
from pathlib import Path
from typing import Final

from gateway.common.util.files import replace_on_fat

_FILLER: Final = "forebay-wipe.tmp"
_FREE_BYTES_MAX: Final = 32 << 20  # overwriting more would delay the boot
_ZEROS: Final = bytes(1 << 16)


def overwrite(path: Path, data: bytes | None) -> None:
    """Replace a file, or with None delete it, and zero its old blocks. A power cut leaves a whole file."""
    with path.open("r+b", buffering=0) as old:
        if data is None:
            path.unlink()
        else:
            replace_on_fat(path, data, 0o644)
        stat = os.fstat(old.fileno())
        old.write(bytes(stat.st_size + -stat.st_size % stat.st_blksize))  # the last cluster may hold older data
        os.fsync(old.fileno())


def overwrite_free_space(folder: Path) -> None:
    """Zero the free space of a small partition, where editors leave earlier versions of a file."""
    filler = folder / _FILLER
    filler.unlink(missing_ok=True)
    figures = os.statvfs(folder)
    free = figures.f_bavail * figures.f_frsize
    if not os.path.ismount(folder) or free > _FREE_BYTES_MAX:
        return
    try:
        with filler.open("wb", buffering=0) as out:
            with contextlib.suppress(OSError):  # full
                for _ in range(free // len(_ZEROS) + 1):
                    out.write(_ZEROS)
            os.fsync(out.fileno())
    finally:
        filler.unlink(missing_ok=True)


def remove_filler(folder: Path) -> None:
    """Free the space that a power cut during ``overwrite_free_space`` left in use."""
    (folder / _FILLER).unlink(missing_ok=True)
