"""Reuse the memory of large messages, on a gateway whose ``mqtt.max_packet_size`` was raised for them."""

from typing import Final, final

from gateway.common.system import process

USUAL_BYTES_MAX: Final = 1 << 20
RELEASE_MS: Final = 30_000


@final
class LargeBlocks:
    def __init__(self) -> None:
        self._release_at: int | None = None  # None while large blocks are not kept

    def allow(self, max_packet_bytes: int, now: int) -> None:
        if max_packet_bytes > USUAL_BYTES_MAX:
            process.reuse_large_blocks(max_packet_bytes)
            self._release_at = now + RELEASE_MS

    def tick(self, now: int) -> None:
        if self._release_at is not None and now >= self._release_at:
            self._release_at = now + RELEASE_MS
            process.release_memory()
