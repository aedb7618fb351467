"""Write an image to a disk or file, and verify it.

The old partition tables are erased first, and the image's head is written last, so an unfinished disk cannot boot.
"""

import contextlib
import errno
import fcntl
import hashlib
import os
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Final, NamedTuple, final

from gateway.appliance.flashing.block_map import Bmap, Extent
from gateway.appliance.flashing.disks import device_bytes
from gateway.appliance.flashing.unpack import ImageError, Unpacked
from gateway.common.errors import os_errors_as
from gateway.common.util.units import size

CHUNK_BYTES: Final = 4 << 20
# The boot sectors are written last, so that an interrupted write leaves a disk that does not boot.
HEAD_BYTES: Final = 1 << 20
_SYNC_BYTES: Final = 32 << 20  # in the page cache at most twice: the rate that is shown is that of the disk
_BLKFLSBUF: Final = 0x1261

type Progress = Callable[[str, int, int], None]
"""Gets what is done ("write" or "verify"), how many bytes of it, and of how many (0: not known)."""


class FlashError(Exception):
    """An image was not written completely. The message is one line for the user."""


@dataclass(frozen=True)
class Flashed:
    """The result of flashing: the image size, and the bytes and seconds spent on writing and on verification."""

    image_bytes: int
    written_bytes: int
    write_s: float
    verify_s: float


class _Chunk(NamedTuple):
    """A part of the image."""

    offset: int
    data: bytes
    digest: bytes  # SHA-256


class _Written(NamedTuple):
    """A chunk without its data, which the verification reads back."""

    offset: int
    digest: bytes
    length: int


@final
class _Target:
    """The disk or file being written, with the checksums to verify afterwards."""

    def __init__(self, path: Path, is_disk: bool) -> None:
        """Open the target exclusively. Raises FlashError, for example if the disk is mounted."""
        self.path, self.is_disk = path, is_disk
        flags = os.O_RDWR | os.O_CLOEXEC | (os.O_EXCL if is_disk else os.O_CREAT | os.O_TRUNC)
        try:
            self.descriptor = os.open(path, flags, 0o644)
        except OSError as error:
            reason = "in use: mounted, or part of a mounted volume" if error.errno == errno.EBUSY else error.strerror
            raise FlashError(f"{path}: {reason}") from None
        self.room = device_bytes(self.descriptor) if is_disk else None
        self.written: list[_Written] = []
        self._unsynced = 0
        self._syncing: Future[None] | None = None
        self._pool = ThreadPoolExecutor(1)

    def close(self) -> None:
        self._pool.shutdown()
        os.close(self.descriptor)

    def put(self, offset: int, data: bytes, digest: bytes) -> None:
        """Write a chunk and record its checksum for verification."""
        self.written.append(_Written(offset, digest, len(data)))
        self.write(offset, data)
        self._unsynced += len(data)
        if self._unsynced >= _SYNC_BYTES:
            self._unsynced = 0
            if self._syncing is not None:
                self._syncing.result()
            self._syncing = self._pool.submit(os.fdatasync, self.descriptor)

    def write(self, offset: int, data: bytes) -> None:
        """Write data to the target. Raises FlashError if the target is full, and OSError for a disk error."""
        if self.room is not None and offset + len(data) > self.room:
            raise FlashError(f"{self.path}: too small, {size(self.room)}: the image does not fit")
        rest = memoryview(data)
        while rest:
            done = os.pwrite(self.descriptor, rest, offset)
            offset += done
            rest = rest[done:]

    def wipe(self) -> None:
        """Erase the partition tables at both ends of a disk, so that it cannot boot."""
        count = HEAD_BYTES if self.room is None else min(HEAD_BYTES, self.room)
        self.write(0, bytes(count))
        if self.room is not None:
            self.write(self.room - count, bytes(count))
        os.fsync(self.descriptor)

    def sync(self) -> None:
        """Flush all data to the disk."""
        if self._syncing is not None:
            self._syncing.result()
        os.fsync(self.descriptor)

    def forget(self) -> None:
        """Drop the kernel's cache, so that the next read comes from the disk."""
        if self.is_disk:
            fcntl.ioctl(self.descriptor, _BLKFLSBUF, 0)
        os.posix_fadvise(self.descriptor, 0, 0, os.POSIX_FADV_DONTNEED)


def flash(source: Unpacked, bmap: Bmap | None, target: Path, is_disk: bool, progress: Progress) -> Flashed:
    """Write the image, or only its mapped blocks, and verify everything that was written.

    Raises FlashError or ImageError, and the target is then not bootable.
    """
    with contextlib.closing(_Target(target, is_disk)) as disk:
        started = time.monotonic()
        try:
            disk.wipe()
            image_bytes = _write(source, bmap, disk, progress)
            wrote = time.monotonic()
            disk.forget()
            bad = _verify(disk, progress)
            if bad:
                disk.wipe()
                raise FlashError(bad)
        except OSError as error:
            raise FlashError(f"{target}: {error.strerror}; its contents are now unusable") from None
        count = sum(written.length for written in disk.written)
        return Flashed(image_bytes, count, wrote - started, time.monotonic() - wrote)


def _write(source: Unpacked, bmap: Bmap | None, disk: _Target, progress: Progress) -> int:
    """Write the chunks and return the size of the image."""
    head: list[_Chunk] = []
    done = end = 0
    total = bmap.mapped_bytes if bmap is not None else source.image_bytes or 0
    progress("write", 0, total)
    with ThreadPoolExecutor(1) as reader:
        chunks = _mapped(source, bmap) if bmap is not None else _all(source)
        coming = reader.submit(next, chunks, None)
        while (chunk := coming.result()) is not None:
            coming = reader.submit(next, chunks, None)  # read, unpacked and summed while this one is written
            offset, data, digest = chunk
            if offset < HEAD_BYTES:
                head.append(chunk)
            else:
                disk.put(offset, data, digest)
            done, end = done + len(data), offset + len(data)
            progress("write", done, total or max(done, _estimate_size(source, done)))
    image_bytes = bmap.image_bytes if bmap is not None else end
    if not disk.is_disk:
        os.ftruncate(disk.descriptor, image_bytes)
    disk.sync()
    for offset, data, digest in head:
        disk.put(offset, data, digest)
    disk.sync()
    return image_bytes


def _estimate_size(source: Unpacked, done: int) -> int:
    """Estimate the image size from the share of the compressed file read so far."""
    position = source.position()
    return done * source.packed_bytes // position if position else 0


def _all(source: Unpacked) -> Iterator[_Chunk]:
    """Yield the chunks of the whole image, starting with its head."""
    offset, want = 0, HEAD_BYTES
    while data := source.read(want):
        yield _Chunk(offset, data, hashlib.sha256(data).digest())
        offset += len(data)
        want = CHUNK_BYTES
    if source.image_bytes is not None and offset != source.image_bytes:
        raise ImageError(f"{source.path}: ends after {offset} bytes, expected {source.image_bytes}")


def _mapped(source: Unpacked, bmap: Bmap) -> Iterator[_Chunk]:
    """Yield the chunks of the mapped extents, checking each against the block map's checksum."""
    offset = 0
    for extent in bmap.extents:
        while offset < extent.start:
            offset += len(_read_exactly(source, min(CHUNK_BYTES, extent.start - offset), offset, bmap))
        total = hashlib.new(bmap.hash)
        while offset < extent.end:
            want = min(CHUNK_BYTES if offset >= HEAD_BYTES else HEAD_BYTES - offset, extent.end - offset)
            data = _read_exactly(source, want, offset, bmap)
            total.update(data)
            yield _Chunk(offset, data, hashlib.sha256(data).digest())
            offset += len(data)
        _compare(source.path, extent, total.hexdigest())


def _read_exactly(source: Unpacked, want: int, offset: int, bmap: Bmap) -> bytes:
    """Read exactly this many bytes. Raises ImageError."""
    data = source.read(want)
    if len(data) < want:
        raise ImageError(f"{source.path}: ends after {offset + len(data)} bytes, its block map has {bmap.image_bytes}")
    return data


def _compare(path: Path, extent: Extent, found: str) -> None:
    if extent.checksum and found != extent.checksum:
        raise ImageError(
            f"{path}: damaged, or the block map belongs to another image: bytes {extent.start} to {extent.end} have "
            f"the checksum {found[:16]}, expected {extent.checksum[:16]}"
        )


def _verify(disk: _Target, progress: Progress) -> str:
    """Read the chunks back, and describe the first mismatch, if any."""
    total, done = sum(length for _, _, length in disk.written), 0
    progress("verify", 0, total)
    for offset, digest, length in disk.written:
        data = b""
        while len(data) < length and (part := os.pread(disk.descriptor, length - len(data), offset + len(data))):
            data += part
        if hashlib.sha256(data).digest() != digest:
            return (
                f"{disk.path}: bytes {offset} to {offset + length} failed read-back verification: the disk or card "
                "reader is faulty, or the disk reports a false capacity"
            )
        done += length
        progress("verify", done, total)
    return ""


def require_room(target: Path, count: int) -> None:
    """Raise FlashError if the file's folder has less than this many bytes free."""
    with os_errors_as(FlashError, target):
        there = os.statvfs(target.absolute().parent)
        room = there.f_bavail * there.f_frsize + (target.stat().st_blocks * 512 if target.exists() else 0)
    if room < count:
        raise FlashError(f"{target}: too small, {size(room)} left for {size(count)}")
