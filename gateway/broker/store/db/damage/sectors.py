"""Finds and copies around the unreadable sectors of a file.

Use only while this process has no connection to the database: closing the file drops SQLite's POSIX locks.
"""

import os
from contextlib import suppress
from pathlib import Path

from gateway.broker.store.db.connection import PAGE_BYTES
from gateway.broker.store.db.damage.read_errors import ReadError

type BadSectors = dict[Path, set[int]]  # offsets of the unreadable pages of each file that has any


def find_bad(*paths: Path) -> BadSectors:
    """Read the files to find their bad sectors. Raises ReadError if most of a file is unreadable, which indicates a
    failing disk.
    """
    bad: BadSectors = {}
    for path in filter(Path.exists, paths):
        offsets = range(0, path.stat().st_size, PAGE_BYTES)
        with path.open("rb", buffering=0) as file:
            for offset in offsets:
                try:
                    os.pread(file.fileno(), PAGE_BYTES, offset)
                except OSError as error:
                    bad.setdefault(path, set()).add(offset)
                    if 2 * len(bad[path]) > len(offsets):
                        raise ReadError(error.errno) from error
    return bad


def still_bad(bad: BadSectors) -> bool:
    """Return whether all of these sectors still fail."""
    for path, offsets in bad.items():
        if not path.exists():
            return False
        with path.open("rb", buffering=0) as file:
            for offset in offsets:
                with suppress(OSError):
                    os.pread(file.fileno(), PAGE_BYTES, offset)
                    return False
    return True


def copy_readable(source: Path, target: Path, bad: BadSectors) -> None:
    """Copy a file with zeros for its known bad sectors. Raises ReadError if any other read fails."""
    size = source.stat().st_size
    with source.open("rb", buffering=0) as file, target.open("wb") as out:
        for offset in range(0, size, PAGE_BYTES):
            try:
                page = os.pread(file.fileno(), PAGE_BYTES, offset)
            except OSError as error:
                if offset not in bad.get(source, ()):
                    raise ReadError(error.errno) from error
                page = bytes(min(PAGE_BYTES, size - offset))
            out.write(page)
