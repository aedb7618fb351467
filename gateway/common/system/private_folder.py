"""Keep the data folder and all that it holds from other accounts."""

import contextlib
import os
import stat
from pathlib import Path
from typing import Final

UMASK: Final = 0o077


def make_private(folder: Path) -> None:
    """Take all rights from the group and from others. A read-only disk or another owner's file stays as it is.

    A shared folder such as /tmp is not the gateway's to close, so only the store's files in it are changed.
    """
    with contextlib.suppress(OSError):
        if folder.stat().st_mode & stat.S_ISVTX:
            for path in folder.glob("forebay.*"):
                _close(path)
            return
        _close(folder.resolve())
        for parent, folders, files in os.walk(folder):
            for name in (*folders, *files):
                _close(Path(parent, name))


def _close(path: Path) -> None:
    with contextlib.suppress(OSError):
        mode = path.lstat().st_mode
        if mode & UMASK and not stat.S_ISLNK(mode):
            path.chmod(stat.S_IMODE(mode) & ~UMASK)
