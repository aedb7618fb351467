"""Atomic file replacement, locking and syncing. Failures raise OSError.

Until a folder is synced, a power cut may undo any creation, rename or deletion in it, in any order. The functions here
sync it before they return.
"""

import errno
import os
import stat
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final
lazy import fcntl  # Windows lacks it
lazy import msvcrt

type FileVersion = tuple[int, int, int] | None
PRIVATE: Final = 0o700  # the mode of the data folder, and of each folder in it
PUBLIC: Final = 0o777  # less the umask
BINARY: Final = getattr(os, "O_BINARY", 0)  # for os.open: Windows would otherwise translate line ends


@contextmanager
def locked(path: Path, folder_mode: int = PRIVATE) -> Iterator[None]:
    """Lock the file's directory, since the file itself gets replaced. Creates the directory with ``folder_mode``."""
    if sys.platform == "win32":  # only the check of an SD card's settings gets here, in a private folder
        path.parent.mkdir(parents=True, exist_ok=True)
        yield
        return
    if not path.parent.is_dir():
        make_folder(path.parent, folder_mode)
        copy_owner(path.parent, path.parent.parent)
    with folder_lock(path.parent, alone=True):
        yield


@contextmanager
def folder_lock(folder: Path, alone: bool) -> Iterator[None]:
    """Wait for a folder's lock, and hold it for the block. Unless ``alone``, others may share it. Raises OSError."""
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX if alone else fcntl.LOCK_SH)
        yield
    finally:
        os.close(descriptor)


def lock_now(descriptor: int) -> None:
    """Lock an open file until it is closed. Raises BlockingIOError if another process holds the lock."""
    if sys.platform == "win32":
        try:
            msvcrt.locking(descriptor, msvcrt.LK_NBLCK, 1)
        except PermissionError as error:
            raise BlockingIOError(error.errno, error.strerror) from None
    else:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)


def copy_owner(new: Path | int, like: Path) -> None:
    """As root, give a new file or its descriptor the owner of ``like``, so that the gateway's user can read it."""
    if sys.platform != "win32" and os.geteuid() == 0:
        owner = like.stat()
        set_owner(new, owner.st_uid, owner.st_gid)


def set_owner(new: Path | int, uid: int, gid: int) -> None:
    """Change the owner of a file or folder, unless it has been replaced by a symbolic or hard link."""
    descriptor = os.dup(new) if isinstance(new, int) else os.open(new, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK)
    try:
        found = os.fstat(descriptor)
        if (found.st_uid, found.st_gid) == (uid, gid):
            return
        if found.st_nlink > 1 and not stat.S_ISDIR(found.st_mode):
            raise OSError(errno.EMLINK, "it is a hard link to another file", str(new))
        os.fchown(descriptor, uid, gid)
    finally:
        os.close(descriptor)


def replace(path: Path, data: bytes, mode: int = stat.S_IRUSR | stat.S_IWUSR, lasting: bool = True) -> None:
    """Atomically replace a file, keeping its owner or taking the directory's.

    With ``lasting=False`` there is no fsync: a hung disk does not block, but a power cut may lose the content.
    """
    new = stage(path, data, mode, lasting, path if path.exists() else path.parent)
    if lasting:
        rename_durably(new, path)
    else:
        os.replace(new, path)


def replace_durably(path: Path, data: bytes, mode: int = 0o666) -> None:
    """Like ``replace``, but the file belongs to the caller."""
    rename_durably(stage(path, data, mode), path)


def rename_durably(old: Path, new: Path) -> None:
    """Rename a file or folder within its folder, replacing ``new``."""
    os.replace(old, new)
    sync_folder(new.parent)


def replace_on_fat(path: Path, data: bytes, mode: int = 0o666) -> None:
    """Like ``replace_durably``, for a file on a FAT."""
    rename_on_fat(stage(path, data, mode), path)


def rename_on_fat(old: Path, new: Path) -> None:
    """Like ``rename_durably``, on a FAT.

    There a file's size and first cluster are in its directory entry, and Linux fills in the new entry only when it
    writes the file. A sync of the folder alone would store an empty entry, or that of the replaced file.
    """
    os.replace(old, new)
    if sys.platform != "win32":  # it syncs only what is open for writing
        descriptor = os.open(new, os.O_RDONLY)
        try:
            os.fsync(descriptor)
        finally:
            os.close(descriptor)
    sync_folder(new.parent)


def remove_durably(path: Path, missing_ok: bool = False) -> None:
    path.unlink(missing_ok=missing_ok)
    sync_folder(path.parent)


def make_folder(folder: Path, mode: int = PUBLIC) -> None:
    """Create a folder and its missing parents with ``mode``, unless it exists."""
    if folder.is_dir():
        return
    if not folder.parent.exists():
        make_folder(folder.parent, mode)
    folder.mkdir(mode, exist_ok=True)
    with suppress(PermissionError):  # a parent that may be written but not read cannot be synced
        sync_folder(folder.parent)


def stage(path: Path, data: bytes, mode: int, sync: bool = True, like: Path | None = None) -> Path:
    """Write a replacement file next to ``path`` and return its name.

    When run as root, give it the owner of ``like``.
    """
    new = path.with_name(path.name + ".new")
    new.unlink(missing_ok=True)  # a leftover would keep its mode
    with open(os.open(new, os.O_WRONLY | os.O_CREAT | os.O_EXCL | BINARY, mode), "wb") as out:
        if like is not None:
            copy_owner(out.fileno(), like)
        out.write(data)
        out.flush()
        if sync:
            os.fsync(out.fileno())
    return new


def sync_folder(folder: Path | int) -> None:
    """Sync a folder, given by its path or descriptor."""
    if sys.platform == "win32":  # it cannot open a folder
        return
    descriptor = os.dup(folder) if isinstance(folder, int) else os.open(folder, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def is_read_only(figures: os.statvfs_result) -> bool:
    return bool(figures.f_flag & os.ST_RDONLY)


@contextmanager
def synced(folder: Path) -> Iterator[None]:
    """Raise OSError if the file system is read-only before or after the block: fsync can then falsely succeed."""
    _require(folder)
    yield
    _require(folder)


def _require(folder: Path) -> None:
    if sys.platform != "win32" and is_read_only(os.statvfs(folder)):
        raise OSError(errno.EROFS, os.strerror(errno.EROFS), str(folder))


def text_or_empty(path: Path) -> str:
    """Return a file's text without the space around it, or "" if it cannot be read, as many files in /sys cannot."""
    try:
        return path.read_text(encoding="utf-8", errors="replace").strip()
    except OSError:
        return ""


def file_version(path: Path, with_permissions: bool = False) -> FileVersion:
    """Return a value that changes when the file is modified or replaced; None without the file."""
    try:
        found = path.stat()
    except OSError:
        return None
    return found.st_ino, found.st_size, found.st_ctime_ns if with_permissions else found.st_mtime_ns
