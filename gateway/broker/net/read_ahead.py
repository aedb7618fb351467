"""Keep the input of connections that are read faster than their packets are handled.

A connection that waits for its turn or for a commit is still read. So its pings are found, and a sender that has closed
is read to its end. Each such connection has a ``ReadAhead``, which is a queue of blocks. All share one ``Space``:

- Up to KEPT_BYTES, the blocks stay in memory. Further blocks move to the spool, and return shortly before their turn.
- At MEMORY_BYTES_MAX, the connections are no longer read, so TCP holds their senders. That happens when the spool is
  full, or while its disk pauses. The connection that has been held for longest is read first.

Everything here runs on the event loop.
"""

import itertools
from collections import deque
from typing import Final, Protocol, final

from gateway.broker.net.spool import BLOCK_BYTES, Result, Spool, SpoolJob

KEPT_BYTES: Final = 8 << 20
MEMORY_BYTES_MAX: Final = 32 << 20
READ_BYTES: Final = 262_144  # the most that the event loop takes from a socket at a time
JOB_BLOCKS_MAX: Final = 128  # written at a time
JOB_BLOCKS_MIN: Final = 8  # fewer are not worth a job, unless somebody waits for them
EARLY_BLOCKS_MAX: Final = 16  # of one connection that return from the spool before their turn, if memory has room
_NO_SLOT: Final = -1


class AheadReader(Protocol):
    """The connection that a ``ReadAhead`` belongs to."""

    def on_room(self) -> None:
        """It may be read again."""

    def on_loaded(self) -> None:
        """Input has returned from the spool."""

    def on_unreadable(self) -> None:
        """Input was lost in the spool. The ``ReadAhead`` is empty now."""


@final
class _Block:
    __slots__ = ("data", "owner", "slot")

    def __init__(self, owner: ReadAhead, data: bytes) -> None:
        self.owner: ReadAhead | None = owner  # None once it has been taken or dropped
        self.data: bytes | None = data  # None while only the spool has it
        self.slot = _NO_SLOT


@final
class Space:
    """The memory and the spool that all connections share. Without a spool, there is only the memory."""

    def __init__(self) -> None:
        self.spool: Spool | None = None
        self.kept_bytes = KEPT_BYTES
        self.memory_bytes_max = MEMORY_BYTES_MAX
        self.memory_bytes = 0
        self.held: dict[AheadReader, None] = {}  # not read for lack of room; the first has waited for longest
        self._to_write: dict[_Block, None] = {}
        self._to_read: dict[_Block, None] = {}
        self._in_job: set[_Block] | None = None  # None while the spool is idle
        self._is_urgent = False  # the next job must not wait for more blocks
        self._has_failed = False  # a write, since the last ``retry``

    def has_room(self) -> bool:
        return self.memory_bytes < self.memory_bytes_max

    def is_loading(self) -> bool:
        """Tell whether the spool is at work."""
        return self._in_job is not None

    def release_held(self) -> bool:
        """Let as many connections be read again as there is room for. Return True if there were any."""
        if not self.has_room():
            return False
        count = 1 + (self.memory_bytes_max - self.memory_bytes) // READ_BYTES
        readers = list(itertools.islice(self.held, count))
        for reader in readers:
            del self.held[reader]
            reader.on_room()
        return bool(readers)

    def retry(self) -> None:
        """Write again after the disk was full or has failed."""
        self._has_failed = False
        self.work(is_urgent=True)

    def add(self, block: _Block) -> None:
        """Take a new block, whose bytes are counted already."""
        if self.memory_bytes > self.kept_bytes:
            self._to_write[block] = None

    def want(self, block: _Block) -> None:
        """Have a block in memory for its turn."""
        self._to_write.pop(block, None)
        if block.data is None and not self._is_in_job(block):
            self._to_read[block] = None

    def remove(self, block: _Block) -> None:
        block.owner = None
        self._to_write.pop(block, None)
        self._to_read.pop(block, None)
        if block.data is not None:
            self.memory_bytes -= BLOCK_BYTES
        if not self._is_in_job(block):
            self._release_slot(block)

    def work(self, is_urgent: bool = False) -> None:
        """Give the spool its next job, if it is idle."""
        spool = self.spool
        self._is_urgent = self._is_urgent or is_urgent
        if spool is None or self._in_job is not None:
            return
        write_count = 0 if self._has_failed else min(len(self._to_write), spool.free_slots(), JOB_BLOCKS_MAX)
        blocks_min, self._is_urgent = 1 if self._is_urgent else JOB_BLOCKS_MIN, False
        if write_count + len(self._to_read) < blocks_min and not spool.needs_clearing():
            return
        writes, reads = list(itertools.islice(self._to_write, write_count)), list(self._to_read)
        self._to_read.clear()
        for block in writes:
            del self._to_write[block]
            block.slot = spool.take_slot()
        self._in_job = {*writes, *reads}
        job = SpoolJob([(block.slot, block.data or b"") for block in writes], [block.slot for block in reads])
        spool.start(job, lambda result: self._on_done(writes, reads, result))

    def _on_done(self, writes: list[_Block], reads: list[_Block], result: Result) -> None:
        self._in_job = None
        self._has_failed = self._has_failed or not result.is_written
        for block in writes:
            if block.owner is not None and not result.is_written:
                self._to_write[block] = None
            if block.owner is None or not result.is_written or block.owner.is_next(block):
                self._release_slot(block)
            else:
                block.data = None
                self.memory_bytes -= BLOCK_BYTES
        for block, data in zip(reads, result.blocks, strict=True):
            self._release_slot(block)
            if block.owner is not None and data is not None:
                block.data = data
                self.memory_bytes += BLOCK_BYTES
        self._tell_owners(reads)
        self.work()
        self.release_held()

    def _tell_owners(self, loaded: list[_Block]) -> None:
        for block in loaded:
            owner = block.owner
            if owner is not None and block.data is None:
                owner.clear()
                owner.reader.on_unreadable()
        for owner in dict.fromkeys(block.owner for block in loaded):
            if owner is not None:
                owner.reader.on_loaded()

    def _is_in_job(self, block: _Block) -> bool:
        return self._in_job is not None and block in self._in_job

    def _release_slot(self, block: _Block) -> None:
        if block.slot != _NO_SLOT and self.spool is not None:
            self.spool.release_slot(block.slot)
            block.slot = _NO_SLOT


@final
class ReadAhead:
    """One connection's input that its decoder has not got yet. ``size`` counts the bytes."""

    def __init__(self, space: Space, reader: AheadReader) -> None:
        self.reader = reader
        self.size = 0
        self._space = space
        self._blocks: deque[_Block] = deque()
        self._tail = bytearray()  # less than a block

    def append(self, data: bytes) -> None:
        space = self._space
        self.size += len(data)
        space.memory_bytes += len(data)
        self._tail += data
        if len(self._tail) < BLOCK_BYTES:
            return
        whole_bytes = len(self._tail) - len(self._tail) % BLOCK_BYTES
        with memoryview(self._tail) as tail:
            for start in range(0, whole_bytes, BLOCK_BYTES):
                block = _Block(self, bytes(tail[start : start + BLOCK_BYTES]))
                self._blocks.append(block)
                if not self.is_next(block):
                    space.add(block)
        self._tail = self._tail[whole_bytes:]
        space.work()

    def is_next(self, block: _Block) -> bool:
        return self._blocks[0] is block

    def take(self) -> bytes:
        """Remove and return the oldest input; b"" if there is none, or until it has returned from the spool."""
        space = self._space
        if not self._blocks:
            return self._take_tail()
        data = self._blocks[0].data
        if data is not None:
            self.size -= BLOCK_BYTES
            space.remove(self._blocks.popleft())
        early_count = EARLY_BLOCKS_MAX if space.memory_bytes < space.kept_bytes else 1
        for block in itertools.islice(self._blocks, early_count):
            space.want(block)
        space.work(is_urgent=data is None)
        return data or b""

    def clear(self) -> None:
        while self._blocks:
            self._space.remove(self._blocks.popleft())
        self._take_tail()
        self.size = 0
        self._space.work()

    def _take_tail(self) -> bytes:
        data, self._tail = bytes(self._tail), bytearray()
        self.size -= len(data)
        self._space.memory_bytes -= len(data)
        return data
