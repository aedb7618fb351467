"""Keep the data folder and all that it holds from other accounts."""

import contextlib
import stat
from pathlib import Path
from typing import Final

UMASK: Final = 0o077
_STORE_ENTRIES: Final = ("forebay.db*", "history", "history/*.fbh")


def make_private(folder: Path) -> None:
    """Take all rights from the group and from others. A read-only disk or another owner's file stays as it is.

    Closing the folder protects all that it holds. It may also hold the user's own files, so only the store's files
    are changed inside it. A shared folder such as /tmp is not the gateway's to close.
    """
    with contextlib.suppress(OSError):
        if not folder.stat().st_mode & stat.S_ISVTX:
            _close(folder.resolve())
        for pattern in _STORE_ENTRIES:
            for path in folder.glob(pattern):
                _close(path)


def _close(path: Path) -> None:
    with contextlib.suppress(OSError):
        mode = path.lstat().st_mode
        if mode & UMASK and not stat.S_ISLNK(mode):
            path.chmod(stat.S_IMODE(mode) & ~UMASK)
