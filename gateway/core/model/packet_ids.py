"""Packet id allocation.

A persistent session takes its ids from blocks that are reserved on disk before use, so that a late PUBACK from before a
crash cannot acknowledge another message. After a crash, the rest of the block is skipped.
"""

from typing import Final, final

from mypy_extensions import i64

ID_BLOCK: Final = 2048  # thirty crashes in a row must not wrap around to ids that the client still knows
ID_BLOCK_MAX: Final = 16_384  # nor may three crashes at this block size
GROW_MS: Final = 3000  # a block costs a commit, so the size doubles when half a block lasts less than this
RESET_MS: Final = 60_000
UNLIMITED: Final = 0x7FFFFFFFFFFF


@final
class PacketIds:
    def __init__(self) -> None:
        self.counter: i64 = 0
        self.end: i64 = UNLIMITED  # the counter's limit that is on disk
        self.wanted: i64 = UNLIMITED  # the limit that is being written
        self.block: i64 = ID_BLOCK
        self._reserved_at: i64 = 0

    def start_at(self, counter: i64) -> None:
        self.counter = counter
        self.end = counter
        self.wanted = counter

    def stop_reserving(self) -> None:
        self.end = UNLIMITED
        self.wanted = UNLIMITED

    def reserve(self, now: i64) -> bool:
        """Reserve a new block of ids once half of the previous block is used. Return True if ``wanted`` must be
        persisted.
        """
        if self.wanted - self.counter >= self.block // 2:
            return False
        if now - self._reserved_at < GROW_MS:
            self.block = min(self.block * 2, ID_BLOCK_MAX)
        elif now - self._reserved_at > RESET_MS:
            self.block = ID_BLOCK
        self._reserved_at = now
        self.wanted = self.counter + self.block
        return True

    def persisted(self, end: i64) -> None:
        self.end = max(self.end, end)

    def take(self) -> i64:
        """Return the next packet id, or 0 until the next block is on disk."""
        if self.counter >= self.end:
            return 0
        packet_id = self.counter % 65535 + 1
        self.counter += 1
        return packet_id
