"""The disk space policy for operations that share the store's disk, and for files left by recoveries and killed
operations.

A running operation leaves ``store.min_free_bytes`` and room for the store's logs free. The files that it keeps must
also leave room for a salvage. Copies of damaged or replaced databases are deleted when messages or a salvage need the
space.
"""

import errno
import logging
import os
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple, Protocol
lazy import shutil  # 0.4 MB, which few starts need

from gateway.broker.store.db.connection import DATABASE, beside, file_bytes
from gateway.common.util.files import lock_now
from gateway.common.util.units import size

_log: Final = logging.getLogger("forebay.store")

DOWNLOAD_PREFIX: Final = "backup-download-"
_LOGS_BYTES: Final = 8 * 1024 * 1024  # room for the write-ahead log to grow during a backup
_SALVAGE_EXTRA_BYTES: Final = 1024 * 1024
_COMPANIONS: Final = ("-wal", "-shm", "-journal", ".journal")  # endings of the files that belong to a database
# Copies left by a salvage or a restore. These never match an owner's file such as forebay.db.20260101T1200Z.tar.
_OLD_COPIES: Final = ("damaged-*", "before-restore*", *(f"[0-9]*T[0-9]*Z{end}" for end in ("", *_COMPANIONS)))
_SCRATCH: Final = (f"{DATABASE}.readable*", f"{DATABASE}.patched*", "*.restoring", "*/*.restoring")


class NoRoomError(OSError):
    """There is not enough disk space. ``strerror`` begins with "needs", so that the caller can prepend the subject."""


class Room(NamedTuple):
    """The file system space that the store in ``data_dir`` needs."""

    data_dir: Path
    min_free_bytes: int = 0
    quota_bytes: int = 0  # 0 if the disk limit follows the disk, which keeps room for a salvage by itself

    def require(self, folder: Path, peak: int, lasting: int = 0) -> None:
        """Raise NoRoomError unless ``folder`` has room for an operation that uses ``peak`` bytes and keeps ``lasting``
        of them afterwards.
        """
        free, spared = free_bytes(folder), 0
        if not self.data_dir.is_dir() or self.data_dir.stat().st_dev == folder.stat().st_dev:
            spared = self.min_free_bytes + _LOGS_BYTES
            if lasting:
                spared = max(spared, self.min_free_bytes + self._recovery_bytes(free) - (peak - lasting))
        if peak + spared > free:
            reason = f", and {size(spared)} must stay free for messages and a salvage" if spared else ""
            raise NoRoomError(errno.ENOSPC, f"needs {size(peak)}, but {folder} has {size(free)} left{reason}")

    def _recovery_bytes(self, free: int) -> int:
        """Return the space to reserve for a salvage: for a full store if the disk has room for that, otherwise for the
        current database.
        """
        database = file_bytes(self.data_dir / DATABASE)
        expendable = sum(map(copy_bytes, old_copies(self.data_dir)))
        full = max(database, 2 * self.quota_bytes - database)
        return (full if self.min_free_bytes + full <= free + expendable else database) - expendable


class _Settings(Protocol):
    """Importing the real class would make every setting an input of the compiled store."""

    @property
    def data_dir(self) -> Path: ...
    @property
    def store_min_free_bytes(self) -> int: ...
    @property
    def store_max_bytes(self) -> int: ...


def room_of(settings: _Settings) -> Room:
    return Room(settings.data_dir, settings.store_min_free_bytes, settings.store_max_bytes)


def free_bytes(folder: Path) -> int:
    figures = os.statvfs(folder)
    return figures.f_bavail * figures.f_frsize


def salvage_bytes(database: Path, has_bad_sectors: bool = False) -> int:
    """A file with bad sectors is first copied without them."""
    copies = 2 if has_bad_sectors else 1
    return copies * (file_bytes(database) + file_bytes(beside(database, "-wal")) + _SALVAGE_EXTRA_BYTES)


def can_salvage(database: Path, has_bad_sectors: bool = False) -> bool:
    room = free_bytes(database.parent) + sum(map(copy_bytes, old_copies(database.parent)))
    return room >= salvage_bytes(database, has_bad_sectors)


def old_copies(data_dir: Path) -> list[Path]:
    """Return the damaged and replaced databases that were kept, oldest first."""
    found = [path for ending in _OLD_COPIES for path in data_dir.glob(f"{DATABASE}.{ending}")]
    with suppress(OSError):
        found.sort(key=lambda path: path.stat().st_mtime_ns)
    return found


def copy_bytes(path: Path) -> int:
    """Return the size of an old copy. A replaced history is a folder."""
    try:
        return sum(map(file_bytes, path.iterdir()))
    except OSError:
        return file_bytes(path)


def make_room(data_dir: Path, wanted: int, purpose: str) -> bool:
    """Delete old copies of the database until ``wanted`` bytes are free. Return whether any was deleted."""
    copies: dict[str, list[Path]] = {}
    for path in old_copies(data_dir):
        name = next((path.name.removesuffix(end) for end in _COMPANIONS if path.name.endswith(end)), path.name)
        copies.setdefault(name, []).append(path)
    deleted = False
    for files in copies.values():
        if free_bytes(data_dir) >= wanted:
            break
        for path in sorted(files):  # the database first: without its journal it would silently lack commits
            if not _delete(path, f"to make room for {purpose}"):
                break
            deleted = True
    return deleted


def remove_unfinished(data_dir: Path) -> None:
    """Delete the temporary files of killed backups, restores and salvages. Call with the directory locked."""
    found = [path for pattern in (f"{DOWNLOAD_PREFIX}*", *_SCRATCH) for path in data_dir.glob(pattern)]
    for part in (*data_dir.glob("*.part"), *data_dir.glob("*/*.part")):
        copies = [part.with_suffix(f".database{ending}") for ending in ("", "-journal", "-wal", "-shm")]
        if copies[0].exists() and not part.parent.name.startswith(DOWNLOAD_PREFIX) and _is_abandoned(part):
            found += [*filter(Path.exists, copies), part]
    for path in found:
        _delete(path, "because an interrupted operation left it behind")


def _is_abandoned(part: Path) -> bool:
    """Tell whether an archive was abandoned. A running backup holds a lock on its archive."""
    try:
        with part.open("rb") as file:
            lock_now(file.fileno())
    except OSError:
        return False
    return True


def _delete(path: Path, why: str) -> bool:
    try:
        if path.is_dir() and not path.is_symlink():
            total = sum(map(file_bytes, path.iterdir()))
            shutil.rmtree(path)
        else:
            total = file_bytes(path)
            path.unlink()
    except OSError as error:
        _log.warning("%s cannot be deleted: %s", path, error.strerror)
        return False
    _log.warning("deleted %s (%s) %s", path, size(total), why)
    return True
