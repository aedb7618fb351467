"""Index the own times of blocks that were written without them during a burst, since every period reads those.

The finished file gets a second ending, which replaces the first. If a power cut tears it, the file is read like one
that has none.
"""

from contextlib import closing
from pathlib import Path
from typing import final

from gateway.broker.core.model.arrival_clock import ArrivalClock
from gateway.broker.history.file_reader import FileReader
from gateway.broker.history.file_writer import append_ending
from gateway.broker.history.index import BlockEntry, spans_of
from gateway.broker.history.manifest import FileEntry
from gateway.broker.history.own_times import OwnTimes


@final
class Reindex:
    """The work on one file. Its methods block, and raise OSError."""

    def __init__(self, path: Path, entry: FileEntry) -> None:
        self.entry = entry
        self._path = path
        with closing(FileReader(path, entry.first)) as file:
            self._blocks, self._size = file.blocks, file.size
        self._waiting = [at for at, block in enumerate(self._blocks) if block.extent.lacks_own_times()]

    def step(self, own_times: OwnTimes) -> bool:
        """Index one block, unless it is damaged. Return whether more are waiting."""
        if self._waiting:
            at = self._waiting.pop()
            block = self._blocks[at]
            with closing(FileReader(self._path, self.entry.first)) as file:
                messages, fault = file.read(block, ArrivalClock())
            if fault is None:
                spans = spans_of(own_times.far_from_arrival(stored.message for stored in messages))
                self._blocks[at] = BlockEntry(block.position, block.extent._replace(own_times=spans))
        return bool(self._waiting)

    def finish(self) -> int:
        """Return the file's size."""
        if not self._blocks or self._blocks[-1].extent.end < self.entry.end:
            return self._size  # an ending would hide that its last blocks are lost
        return append_ending(self._path, self.entry.first, self._size, self._blocks)
