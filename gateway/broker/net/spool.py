"""The file that holds the input of floods which does not fit into memory, in slots of BLOCK_BYTES.

The file has no name and is never synced, so it ends with the process. All of its I/O runs on a thread, one job at a
time. ``read_ahead.py`` decides what is written and read.
"""

import asyncio
import functools
import heapq
import itertools
import os
from collections.abc import Callable
from pathlib import Path
from typing import IO, Final, NamedTuple, final
lazy import tempfile

from gateway.common.util.threads import in_thread

BLOCK_BYTES: Final = 32_768
SPOOL_BYTES_MAX: Final = 512 << 20  # three buffered hours of 300 devices
FREE_SPACE_PARTS: Final = 4  # the spool leaves the other parts of the free space to the store


class SpoolJob(NamedTuple):
    writes: list[tuple[int, bytes]]  # by ascending slot
    reads: list[int]


class Result(NamedTuple):
    is_written: bool
    blocks: list[bytes | None]  # of the reads; None = unreadable


@final
class Spool:
    """``min_free_bytes`` of the disk stay free. A full or failing disk makes writes fail, and loses nothing."""

    def __init__(self, folder: Path, min_free_bytes: int, bytes_max: int = SPOOL_BYTES_MAX) -> None:
        self._folder = folder
        self._min_free_bytes = min_free_bytes
        self._slots_max = bytes_max // BLOCK_BYTES
        self._slots = 0  # that have been handed out since the spool was last empty
        self._free: list[int] = []  # of those; a heap
        self._task: asyncio.Task[Result] | None = None
        self._file: IO[bytes] | None = None  # only the thread uses it

    def free_slots(self) -> int:
        return self._slots_max - self._slots + len(self._free)

    def take_slot(self) -> int:
        if self._free:
            return heapq.heappop(self._free)
        self._slots += 1
        return self._slots - 1

    def release_slot(self, slot: int) -> None:
        heapq.heappush(self._free, slot)

    def needs_clearing(self) -> bool:
        """Tell whether the file takes space, but holds nothing."""
        return 0 < self._slots == len(self._free)

    def start(self, job: SpoolJob, on_done: Callable[[Result], None]) -> None:
        """Run a job on the thread."""

        def finished(task: asyncio.Task[Result]) -> None:
            if task.cancelled():  # by the end of the event loop
                return
            result = Result(False, [None] * len(job.reads)) if task.exception() else task.result()
            on_done(result)
            result.blocks.clear()  # a thread's future is part of a cycle, and the broker collects those rarely

        self._task = asyncio.get_running_loop().create_task(in_thread(self.prepare(job)))
        self._task.add_done_callback(finished)

    def prepare(self, job: SpoolJob) -> Callable[[], Result]:
        """Return the blocking part of a job. If no slot is in use, the job gives the file's space back."""
        is_empty = self.needs_clearing()
        if is_empty:
            self._slots, self._free = 0, []
        return functools.partial(self._run, job, is_empty)

    def _run(self, job: SpoolJob, is_empty: bool) -> Result:
        if is_empty and self._file is not None:
            file, self._file = self._file, None
            file.close()
        blocks = [self._read(slot) for slot in job.reads]
        try:
            return Result(not job.writes or self._write(job.writes), blocks)
        except OSError:
            return Result(False, blocks)

    def _read(self, slot: int) -> bytes | None:
        assert self._file is not None
        try:
            data = os.pread(self._file.fileno(), BLOCK_BYTES, slot * BLOCK_BYTES)
        except OSError:
            return None
        return data if len(data) == BLOCK_BYTES else None

    def _write(self, writes: list[tuple[int, bytes]]) -> bool:
        """Write adjacent slots with one call, since the thread waits for the GIL after each call."""
        if self._file is None:
            self._file = tempfile.TemporaryFile(dir=self._folder, buffering=0)
        descriptor = self._file.fileno()
        if not self._may_grow_to((writes[-1][0] + 1) * BLOCK_BYTES, os.fstat(descriptor).st_size):
            return False
        for _, adjacent in itertools.groupby(enumerate(writes), lambda numbered: numbered[1][0] - numbered[0]):
            slots, blocks = zip(*(write for _, write in adjacent), strict=True)
            if os.pwritev(descriptor, blocks, slots[0] * BLOCK_BYTES) < len(blocks) * BLOCK_BYTES:
                return False
        return True

    def _may_grow_to(self, wanted_bytes: int, size: int) -> bool:
        if wanted_bytes <= size:
            return True
        disk = os.statvfs(self._folder)
        available = disk.f_bavail * disk.f_frsize + size - self._min_free_bytes
        return wanted_bytes <= available // FREE_SPACE_PARTS
