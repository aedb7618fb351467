"""Let the broker reuse the memory of its buffers, and give back what a flood or a large message has left."""

from typing import Final, final

from gateway.common.system import process

USUAL_BYTES_MAX: Final = 1 << 20
RELEASE_MS: Final = 30_000


def allow_packets(max_packet_bytes: int) -> None:
    """Reuse the memory of large messages too, if ``mqtt.max_packet_size`` was raised for them."""
    if max_packet_bytes > USUAL_BYTES_MAX:
        process.reuse_large_blocks(max_packet_bytes)


@final
class HeapTrimmer:
    """By itself, glibc gives back only the free memory at the end of the heap."""

    def __init__(self) -> None:
        self._release_at = 0  # monotonic ms

    def tick(self, now: int) -> None:
        if now >= self._release_at:
            self._release_at = now + RELEASE_MS
            process.release_memory()
