"""Tells a damaged write-ahead log from one that ends in a torn write, and recovers the frames behind the damage.

SQLite stops at the first bad frame and silently drops every later commit. See https://sqlite.org/fileformat2.html#walformat.
Use ``apply`` only while this process has no connection to the database.
"""

import os
import struct
from collections.abc import Iterator
from itertools import islice, pairwise
from pathlib import Path
from typing import BinaryIO, Final, NamedTuple

from gateway.broker.store.db.connection import PAGE_BYTES, beside, file_bytes
from gateway.broker.store.db.damage.read_errors import ReadError
from gateway.broker.store.db.lock import is_served

_MAGIC: Final = (0x377F0682, 0x377F0683)  # the low bit is the byte order of the checksums
_HEADER_BYTES: Final = 32
_FRAME: Final = struct.Struct(">II8sII")  # page, size of the database if it commits, salt, checksum
_FRAME_BYTES: Final = _FRAME.size + PAGE_BYTES
_SALT_FRAMES: Final = 4  # later frames may be left from an earlier use of the file

type _Sum = tuple[int, int]


class _Frame(NamedTuple):
    offset: int  # file offset of the page's content
    page: int
    pages: int  # database size in pages if the frame ends a transaction, else 0
    current: bool  # the frame has the current salt, so it is not left from an earlier log
    follows: bool  # the frame's checksum continues that of the previous frame


class Recovery(NamedTuple):
    """The data recoverable from a damaged write-ahead log."""

    offsets: dict[int, int]  # page number -> file offset of its latest intact content
    pages: int
    frames: int  # 0 if only the header is bad, as after a power cut while the log was begun again


def hidden_commits(database: Path) -> list[str]:
    """Return a line if a crash has left a damaged log, of which a reader sees only the beginning. Raises ReadError."""
    log = beside(database, "-wal")

    def is_damaged() -> bool:
        try:
            return file_bytes(log) > 0 and (recovery_of(log) is not None or not has_good_header(log))
        except FileNotFoundError, PermissionError:  # SQLite reports the latter
            return False
        except OSError as error:
            raise ReadError(error.errno) from error

    # A second read must confirm the damage, since another process may be writing the log.
    if is_served(database.parent) or not (is_damaged() and is_damaged()):
        return []
    return [f"{log.name}: it is damaged, and commits may be missing until the gateway has started and recovered them"]


def has_good_header(log: Path) -> bool:
    with log.open("rb") as file:
        return _start(file.read(_HEADER_BYTES)) is not None


def recovery_of(log: Path) -> Recovery | None:
    """Return the recoverable data of a log in which only the header is bad, or a transaction began after a bad frame.
    Return None for any other log. Raises OSError.
    """
    with log.open("rb") as file:
        start = _start(file.read(_HEADER_BYTES))
        salt, order, checksum = start or (_salt_of_frames(file), "<", (0, 0))
        frames = list(_frames(file, salt, order, checksum))
    headless = start is None and bool(frames) and frames[0].current
    if headless:
        frames[0] = frames[0]._replace(follows=True)
    first = next((at for at, frame in enumerate(frames) if not frame.follows), len(frames))
    damaged = _continues(frames[first:])
    end = max(
        (at for at, frame in enumerate(frames if damaged else frames[:first]) if frame.current and frame.pages),
        default=-1,
    )
    if not damaged and (not headless or end < 0):
        return None
    # The checksum of a frame behind a destroyed header cannot be verified; the rows in it have their own.
    good = [
        frame
        for at, frame in enumerate(frames[: end + 1])
        if frame.follows or (frame.current and at and not frames[at - 1].current)
    ]
    pages = max((frame.pages for frame in good if frame.pages), default=0)
    last = max((frame.page for frame in good), default=0)
    return Recovery({frame.page: frame.offset for frame in good}, max(pages, last), end + 1 if damaged else 0)


def apply(log: Path, recovery: Recovery, database: Path) -> bool:
    """Write the recovered pages to the database, as a checkpoint would. Return False if the database already had them
    all.
    """
    changed = False
    with log.open("rb", buffering=0) as source, database.open("r+b", buffering=0) as target:
        for page, offset in sorted(recovery.offsets.items()):
            content = os.pread(source.fileno(), PAGE_BYTES, offset)
            if content != os.pread(target.fileno(), PAGE_BYTES, (page - 1) * PAGE_BYTES):
                os.pwrite(target.fileno(), content, (page - 1) * PAGE_BYTES)
                changed = True
        if changed and target.seek(0, os.SEEK_END) < recovery.pages * PAGE_BYTES:
            target.truncate(recovery.pages * PAGE_BYTES)
        if changed and recovery.frames:  # the size in the first page may be outdated
            os.pwrite(target.fileno(), struct.pack(">I", target.seek(0, os.SEEK_END) // PAGE_BYTES), 28)
        os.fsync(target.fileno())
    return changed


def _continues(frames: list[_Frame]) -> bool:
    """Tell whether the log has further commits after a bad frame. Failed transactions also leave commit frames past the
    end, but never consecutive commit frames or gaps.
    """
    committed = hole = False
    for before, frame in pairwise(frames):
        ends = before.current and before.pages > 0
        committed, hole = committed or ends, hole or not before.current
        if (ends and frame.follows) or (committed and hole and frame.current):
            return True
    return False


def _start(header: bytes) -> tuple[bytes, str, _Sum] | None:
    """Return the salt, the byte order of the checksums and the first checksum; None if the header is damaged."""
    if len(header) < _HEADER_BYTES or int.from_bytes(header[:4], "big") not in _MAGIC:
        return None
    order = ">" if header[3] & 1 else "<"  # the lowest bit of the magic number
    checksum = _checksum(header[:24], order, (0, 0))
    return (header[16:24], order, checksum) if struct.unpack(">2I", header[24:]) == checksum else None


def _salt_of_frames(file: BinaryIO) -> bytes:
    """Return the salt of the log's first frames, if two of them are consecutive."""
    for at in range(_SALT_FRAMES):
        salt = os.pread(file.fileno(), 8, _HEADER_BYTES + at * _FRAME_BYTES + 8)
        if any(frame.follows for frame in islice(_frames(file, salt, "<", (0, 0)), _SALT_FRAMES)):
            return salt
    return b""


def _frames(file: BinaryIO, salt: bytes, order: str, checksum: _Sum) -> Iterator[_Frame]:
    offset = file.seek(_HEADER_BYTES)
    while len(data := file.read(_FRAME_BYTES)) == _FRAME_BYTES:
        page, pages, found, first, second = _FRAME.unpack_from(data)
        current = found == salt and page > 0
        follows = current and _checksum(data[:8] + data[_FRAME.size :], order, checksum) == (first, second)
        yield _Frame(offset + _FRAME.size, page, pages, current, follows)
        offset, checksum = offset + _FRAME_BYTES, (first, second)


def _checksum(data: bytes, order: str, start: _Sum) -> _Sum:
    first, second = start
    for even, odd in struct.iter_unpack(f"{order}II", data):
        first = (first + even + second) & 0xFFFFFFFF
        second = (second + odd + first) & 0xFFFFFFFF
    return first, second
