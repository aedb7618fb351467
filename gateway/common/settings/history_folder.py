"""The folder beside the settings file. It has the earlier versions, and a copy of the last text that was valid.

It is written through file descriptors: the caller may be root, and the broker's account can put links into the folder.
"""

import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from gateway.common.settings.earlier_toml import UPGRADED
from gateway.common.settings.sources import SettingsError
from gateway.common.system.impersonate import as_root_for
from gateway.common.util.files import copy_owner, make_folder, sync_folder

LAST_VALID: Final = "last-valid"  # without the suffix of a version, so that no release lists it
_DRAFT: Final = "draft"


def folder_of(path: Path) -> Path:
    return path.with_name(path.name + ".history")


def save_version(path: Path, content: bytes, stamp: str, most: int) -> None:
    """Add an earlier version, and keep the newest ``most``. Raises SettingsError and OSError."""
    if sys.platform == "win32":  # only a card check gets here, in a private folder
        return
    with _opened(path) as folder:
        names = sorted(name for name in os.listdir(folder) if name.endswith(".toml"))
        stamp = max([stamp, *(name.rpartition("-")[0] for name in names)])  # the clock may have been set back
        number = 1
        while (name := f"{stamp}-{number:02}.toml") in names:  # several changes within one second
            number += 1
        _put(path, folder, name, content)
        for old in sorted([*names, name])[:-most]:
            os.unlink(old, dir_fd=folder)


def keep_valid(path: Path, text: str) -> None:
    """Copy the file's valid text, for a rollback after a faulty edit by hand. Hold ``settings_lock``.

    If the copy cannot be written, none is left, and a rollback takes the newest version.
    """
    if sys.platform == "win32":
        return
    content = UPGRADED + text.removeprefix("\ufeff").encode()
    with suppress(SettingsError, OSError), as_root_for(path), _opened(path) as folder:
        with suppress(FileNotFoundError):
            with open(os.open(LAST_VALID, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK, dir_fd=folder), "rb") as kept:
                if kept.read(len(content) + 1) == content:
                    return
            os.unlink(LAST_VALID, dir_fd=folder)
        _put(path, folder, LAST_VALID, content)


@contextmanager
def _opened(path: Path) -> Iterator[int]:
    make_folder(folder_of(path), 0o700)
    try:
        folder = os.open(folder_of(path), os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
    except OSError as error:
        why = "it is a link" if folder_of(path).is_symlink() else error.strerror
        raise SettingsError(f"{folder_of(path)}: cannot be used as the history folder: {why}") from None
    try:
        copy_owner(folder, path)
        yield folder
    finally:
        os.close(folder)


def _put(path: Path, folder: int, name: str, content: bytes) -> None:
    """An empty text would be valid settings, so a text gets its name only once it is on disk."""
    with suppress(FileNotFoundError):
        os.unlink(_DRAFT, dir_fd=folder)
    with open(os.open(_DRAFT, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600, dir_fd=folder), "wb") as draft:
        draft.write(content)
        draft.flush()
        os.fchmod(draft.fileno(), path.stat().st_mode & 0o777)
        copy_owner(draft.fileno(), path)
        os.fsync(draft.fileno())
    os.rename(_DRAFT, name, src_dir_fd=folder, dst_dir_fd=folder)
    sync_folder(folder)
