"""Let root work in the gateway user's folders with only that user's permissions."""

import codecs
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path


@contextmanager
def as_owner_of(folder: Path) -> Iterator[None]:
    """Run the block with the effective user and group of the folder's owner.

    A link that the owner planted then leads nowhere that the owner could not go. This affects the whole process. It
    does nothing unless the process is root and the folder belongs to another user.
    """
    owner = folder.stat() if sys.platform != "win32" and os.geteuid() == 0 and folder.is_dir() else None
    if owner is None or owner.st_uid == 0:
        yield
        return
    # These are loaded on first use, from a folder that the owner may be unable to read.
    for encoding in ("idna", "utf-8-sig", "utf-16-le", "utf-16-be", "utf-32-le", "utf-32-be", "cp1252"):
        codecs.lookup(encoding)
    group, groups = os.getegid(), os.getgroups()
    try:
        os.setgroups([])
        os.setegid(owner.st_gid)
        os.seteuid(owner.st_uid)
        yield
    finally:
        os.seteuid(0)
        os.setegid(group)
        os.setgroups(groups)
