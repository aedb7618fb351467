"""Rebuild a disk from a log of QEMU's ``blklogwrites``, as a power cut could have left it.

A position is an offset in the log. It serves as the time: the log's size when a client gets an answer tells which
writes and flushes came before that answer.
"""

import mmap
import os
import random
import struct
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

SECTOR, BLOCK = 512, 4096
NONE, WRITES, BLOCKS = "none", "some writes", "some blocks"  # what a cut keeps of the unflushed writes
_MAGIC = 0x6A736677736872
_HEADER = struct.Struct("<QQQI")  # magic, version, entries, sector size
_ENTRY = struct.Struct("<QQQ")  # first sector, sectors, flags
_FLUSH = 1


class Write(NamedTuple):
    offset: int  # on the disk
    size: int
    position: int  # of its data

    def blocks(self) -> Iterator[Write]:
        offset, end = self.offset, self.offset + self.size
        while offset < end:
            size = min(end - offset, BLOCK - offset % BLOCK)
            yield Write(offset, size, self.position + offset - self.offset)
            offset += size


class Window(NamedTuple):
    """The writes between two flushes. ``end`` is the position of the second."""

    writes: list[Write]
    end: int


class Cut(NamedTuple):
    """The power fails just before the flush at ``position`` completes. The seed chooses the writes that survive."""

    position: int
    keeps: str = NONE
    seed: int = 0

    def survivors(self, window: Window) -> list[Write]:
        if self.keeps == NONE:
            return []
        parts = window.writes if self.keeps == WRITES else [part for write in window.writes for part in write.blocks()]
        chance = random.Random(f"{self.position} {self.seed}")
        share = chance.choice((0.2, 0.5, 0.9))
        return [part for part in parts if chance.random() < share]


def read_windows(log: Path) -> list[Window]:
    windows, writes, position = [], [], SECTOR
    with log.open("rb") as file:
        magic, _, entries, sector_size = _HEADER.unpack(file.read(_HEADER.size))
        assert (magic, sector_size) == (_MAGIC, SECTOR)
        for _ in range(entries):
            sector, sectors, flags = _ENTRY.unpack(os.pread(file.fileno(), _ENTRY.size, position))
            if flags == _FLUSH:
                windows.append(Window(writes, position))
                writes = []
            else:
                assert not flags and sectors, f"unexpected entry at {position}"
                writes.append(Write(sector * SECTOR, sectors * SECTOR, position + SECTOR))
            position += (1 + sectors) * SECTOR
    return windows


class Replayer:
    """Brings ``disk``, a copy of the disk from before the recording, to the state of each cut in turn."""

    def __init__(self, before: Path, log: Path, disk: Path) -> None:
        copy_disk(before, disk)
        self.disk = disk
        self._windows = read_windows(log)
        self._next = 0
        with log.open("rb") as file:
            self._log = mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ)

    @contextmanager
    def at(self, cut: Cut) -> Iterator[None]:
        """Cuts must come in order, and the block must not write to the disk."""
        with self.disk.open("r+b", buffering=0) as file:
            while (window := self._windows[self._next]).end < cut.position:
                for write in window.writes:
                    self._apply(file.fileno(), write)
                self._next += 1
            assert window.end == cut.position
            survivors = cut.survivors(window)
            flushed = [os.pread(file.fileno(), write.size, write.offset) for write in survivors]
            for write in survivors:
                self._apply(file.fileno(), write)
            try:
                yield
            finally:
                for write, data in zip(survivors, flushed, strict=True):
                    os.pwrite(file.fileno(), data, write.offset)

    def _apply(self, descriptor: int, write: Write) -> None:
        data = self._log[write.position : write.position + write.size]
        if data != os.pread(descriptor, write.size, write.offset):  # zeros stay holes, which cost nothing to copy
            os.pwrite(descriptor, data, write.offset)


def copy_disk(source: Path, target: Path) -> None:
    subprocess.run(["cp", "--sparse=always", source, target], check=True)
