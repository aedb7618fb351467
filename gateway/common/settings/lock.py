"""The lock that orders changes to a settings file across processes and threads."""

import contextlib
import os
import sys
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from gateway.common.settings.sources import SettingsError
from gateway.common.system.impersonate import as_root_for
from gateway.common.util.files import copy_owner, lock_now

WAIT_S: Final = 50.0  # less than a remote command waits for its response
_POLL_S: Final = 0.02
_held: Final[set[tuple[int, Path]]] = set()  # with the thread that holds each


@contextlib.contextmanager
def settings_lock(path: Path, wait_s: float | None = None) -> Iterator[None]:
    """Hold this lock from reading the file until the change is applied. It can be nested. Raises SettingsError.

    The lock is a temporary file beside the settings. A user who cannot create it cannot write the settings either.
    """
    lock = Path(os.path.abspath(f"{path}.lock"))
    key = (threading.get_ident(), lock)
    if key in _held or sys.platform == "win32":
        yield
        return
    with as_root_for(path):
        descriptor = _acquire(lock, path, WAIT_S if wait_s is None else wait_s)
    _held.add(key)
    try:
        yield
    finally:
        _held.remove(key)
        if descriptor is not None:
            with contextlib.suppress(OSError), as_root_for(path):
                lock.unlink()
            os.close(descriptor)


def _acquire(lock: Path, path: Path, wait_s: float) -> int | None:
    end = time.monotonic() + wait_s
    while True:
        try:
            descriptor = _open(lock, path)
        except OSError as error:
            if not os.access(lock.parent, os.W_OK, effective_ids=True):
                return None
            if not isinstance(error, PermissionError | FileNotFoundError):
                raise SettingsError(f"{lock}: cannot be written: {error.strerror}") from None
        else:
            with contextlib.suppress(OSError):
                lock_now(descriptor)
                if os.path.samestat(os.fstat(descriptor), lock.lstat()):  # else its last holder has just removed it
                    return descriptor
            os.close(descriptor)
        if time.monotonic() >= end:
            raise SettingsError(f"{path}: another command has held {lock.name} for {wait_s:g} s; nothing was changed")
        time.sleep(_POLL_S)


def _open(lock: Path, path: Path) -> int:
    try:
        descriptor = os.open(lock, os.O_RDONLY | os.O_CREAT | os.O_EXCL, 0o600)
    except FileExistsError:
        return os.open(lock, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK)
    with contextlib.suppress(OSError):
        copy_owner(descriptor, path)
    return descriptor
