"""Read payloads that may be compressed, without importing protobuf for those that are not."""

from typing import Final

lazy from sparkplug._codec.compression import uncompressed

MARK: Final = b"SPBV1.0_COMPRESSED"


def inflated(data: bytes) -> bytes:
    """Return the decompressed payload, or ``data`` if it is not compressed. Raises PayloadError."""
    if MARK not in data:
        return data
    return uncompressed(data)
