"""Keeps two brokers from sharing one data directory."""

import contextlib
import os
from pathlib import Path
from typing import final

from gateway.broker.store.db.connection import StoreError
from gateway.common.errors import os_errors_as
from gateway.common.util.files import copy_owner, lock_now


@final
class DirectoryLock:
    """An exclusive flock, released by the kernel when the process exits. The file holds the owner's pid."""

    def __init__(self, path: Path) -> None:
        """Take the lock, or raise StoreError with a one-line message that names the holder's pid."""
        with os_errors_as(StoreError, f"cannot write to the data directory {path.parent}"):
            self._fd = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
            copy_owner(path, path.parent)
        try:
            lock_now(self._fd)
        except OSError as error:
            holder = os.pread(self._fd, 32, 0).decode("ascii", "replace").strip()
            os.close(self._fd)
            raise StoreError(
                f"the data directory {path.parent} is in use by another broker (pid {holder or 'unknown'})"
            ) from error
        with contextlib.suppress(OSError):  # for ``is_served``: a flock cannot be tested without taking it
            os.lockf(self._fd, os.F_TLOCK, 0)
        with contextlib.suppress(OSError):  # a full disk: the lock holds without the pid
            os.ftruncate(self._fd, 0)
            os.pwrite(self._fd, f"{os.getpid()}\n".encode("ascii"), 0)

    def release(self) -> None:
        """Unlock. The file stays, since removing it would race with the next holder."""
        os.close(self._fd)


def is_served(data_dir: Path) -> bool:
    """Tell whether another process is known to hold the directory's lock. This never keeps one from taking it."""
    with contextlib.suppress(OSError), (data_dir / "forebay.lock").open("rb") as file:
        try:
            os.lockf(file.fileno(), os.F_TEST, 0)
        except BlockingIOError, PermissionError:
            return True
    return False
