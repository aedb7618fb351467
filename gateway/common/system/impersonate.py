"""Let root work in the gateway user's folders with only that user's permissions."""

import codecs
import errno
import os
import stat
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

_LINKS_MAX: Final = 40


def is_root() -> bool:
    return sys.platform != "win32" and os.geteuid() == 0


@contextmanager
def as_owner_of(folder: Path) -> Iterator[None]:
    """Run the block with the effective user and group of the folder's owner.

    A link that the owner planted then gives no access beyond the owner's own. This affects the whole process. It does
    nothing unless the process is root and the folder belongs to another user.
    """
    owner = folder.stat() if is_root() and folder.is_dir() else None
    with as_user(0, 0) if owner is None else as_user(owner.st_uid, owner.st_gid):
        yield


@contextmanager
def as_user(uid: int, gid: int) -> Iterator[None]:
    """Like ``as_owner_of``, for a user who is already known."""
    if uid == 0 or not is_root():
        yield
        return
    # These are loaded on first use, from a folder that the owner may be unable to read.
    unicode = ("utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32", "utf-32-le", "utf-32-be")
    for encoding in ("idna", "cp1252", *unicode):
        codecs.lookup(encoding)
    group, groups = os.getegid(), os.getgroups()
    try:
        os.setgroups([])
        os.setegid(gid)
        os.seteuid(uid)
        yield
    finally:
        os.seteuid(0)
        os.setegid(group)
        os.setgroups(groups)


@contextmanager
def as_root_for(file: Path) -> Iterator[None]:
    """Switch back to root for the block if only root can replace this file. The block must not follow links."""
    if sys.platform == "win32" or os.getuid() != 0 or is_root():
        yield
        return
    user = os.geteuid()
    is_own = not os.path.lexists(file) or file.lstat().st_uid == user
    if is_own and os.access(file.parent, os.W_OK, effective_ids=True):
        yield
        return
    os.seteuid(0)
    try:
        yield
    finally:
        os.seteuid(user)


def refuse_planted_links(path: Path, depth: int = 0) -> None:
    """As root, raise OSError if a user's symbolic link in the path points to something that the user does not own.

    This is for work that needs root's own permissions, such as restoring a backup with root's key files.
    """
    if not is_root():
        return
    for part in (*reversed(path.absolute().parents), path.absolute()):
        try:
            link = part.lstat()
        except OSError:
            return
        if not stat.S_ISLNK(link.st_mode):
            continue
        if depth > _LINKS_MAX:
            raise OSError(errno.ELOOP, os.strerror(errno.ELOOP), str(path))
        refuse_planted_links(part.parent / part.readlink(), depth + 1)
        real = Path(os.path.realpath(part))
        owner = next(ancestor for ancestor in (real, *real.parents) if ancestor.exists()).stat().st_uid
        if link.st_uid not in (0, owner, int(os.environ.get("SUDO_UID") or 0)):
            raise OSError(errno.EPERM, f"root does not follow this link, which user {link.st_uid} made", str(part))
