"""The files of the audit log, in the data folder: one JSON line per entry.

Changes, logins and failures have a file each, which rotates on its own, so that one kind cannot push out another.
"""

import contextlib
import heapq
import json
import os
import sys
from itertools import pairwise
from pathlib import Path
from typing import Final, NamedTuple, NotRequired, TypedDict, cast

from gateway.common.util.files import copy_owner, locked, rename_durably, replace, sync_folder
from gateway.common.util.times import utc_ms

CHANGES: Final = "audit.log"
LOGINS: Final = "audit-logins.log"
FAILURES: Final = "audit-failures.log"
FILE_BYTES_MAX: Final = 1 << 20
OLD_FILES: Final = 4
DELETED_MAX: Final = 1000  # files of one kind that are remembered after their deletion

OK: Final = "ok"
FAILED: Final = "failed"
REFUSED: Final = "refused"
LOCKED_OUT: Final = "locked out"

LOGIN: Final = "login"
LOGOUT: Final = "logout"
UNKNOWN_USER: Final = "an unknown user"  # the name is left out: it may be a password typed into the wrong field


class AuditEntry(TypedDict):
    time_ms: int | None  # None in a damaged entry
    author: str
    role: str
    address: str
    operation: str
    details: str
    result: str
    change: NotRequired[int]  # the number of its record
    changes: NotRequired[list[str]]  # what it changed, in words


class Deleted(NamedTuple):
    """A file that rotation has deleted. The syslog sender counts by these what it has missed."""

    at_ms: int
    inode: int
    size: int
    entries: int


def append(folder: Path, entry: AuditEntry) -> None:
    """Store an entry durably. Raises OSError."""
    if sys.platform == "win32":  # only a card check gets here, in a private folder
        return
    path = folder / _file_of(entry)
    line = json.dumps(entry).encode() + b"\n"
    with locked(path):
        if path.exists() and path.stat().st_size + len(line) > FILE_BYTES_MAX:
            _rotate(path)
        is_new = not os.path.lexists(path)
        with open(os.open(path, os.O_RDWR | os.O_APPEND | os.O_CREAT | os.O_NOFOLLOW, 0o600), "r+b", 0) as file:
            size = file.seek(0, os.SEEK_END)
            if size > 0 and os.pread(file.fileno(), 1, size - 1) != b"\n":  # torn by a power cut
                line = b"\n" + line
            file.write(line)
            os.fsync(file.fileno())
        if is_new:
            copy_owner(path, folder)
            sync_folder(folder)


def entries(folder: Path, count: int, files: tuple[str, ...] = (CHANGES, LOGINS, FAILURES)) -> list[AuditEntry]:
    """Return the newest entries of these files, oldest first. A damaged line is returned as an entry that says so."""
    newest_first = [reversed(_last_entries(folder / name, count)) for name in files]
    # Merging keeps the order within each file, also where the clock was set back. A damaged entry is not held back.
    merged = heapq.merge(*newest_first, key=lambda entry: entry["time_ms"] or float("inf"), reverse=True)
    return list(merged)[:count][::-1]


def _file_of(entry: AuditEntry) -> str:
    if entry["result"] != OK:
        return FAILURES
    return LOGINS if entry["operation"] in (LOGIN, LOGOUT) else CHANGES


def _last_entries(path: Path, count: int) -> list[AuditEntry]:
    lines: list[bytes] = []
    for generation in generations(path):
        if len(lines) < count and generation.exists():
            lines[:0] = generation.read_bytes().splitlines()
    return [_parse(line) for line in lines[-count:]]


def _parse(line: bytes) -> AuditEntry:
    damaged = AuditEntry(time_ms=None, author="", role="", address="", operation="damaged entry", details="", result=OK)
    try:
        entry = damaged | cast(AuditEntry, dict(json.loads(line)))  # an old entry has no result
    except ValueError, TypeError:
        return damaged
    return entry if isinstance(entry["time_ms"], int) else entry | {"time_ms": None}


def generations(path: Path) -> list[Path]:
    """List a file and its rotated predecessors, newest first."""
    return [path, *(path.with_name(f"{path.name}.{number}") for number in range(1, OLD_FILES + 1))]


def deleted(path: Path) -> list[Deleted]:
    """List the deleted predecessors of a file, oldest first."""
    try:
        return [Deleted(*map(int, row)) for row in json.loads(_deleted_file(path).read_bytes())]
    except OSError, ValueError, TypeError:
        return []


def _deleted_file(path: Path) -> Path:
    return path.with_name(f"{path.stem}-deleted.json")


def _rotate(path: Path) -> None:
    oldest = generations(path)[-1]
    with contextlib.suppress(OSError):  # it may not exist yet, and the new entry matters more than this record
        data = oldest.read_bytes()
        record = Deleted(utc_ms(), oldest.stat().st_ino, len(data), data.count(b"\n"))
        replace(_deleted_file(path), json.dumps([*deleted(path), record][-DELETED_MAX:]).encode())
    for newer, older in reversed(list(pairwise(generations(path)))):
        if newer.exists():
            rename_durably(newer, older)  # out of order, a rename would replace a file that has not moved yet
