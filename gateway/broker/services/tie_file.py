"""The format of the file ``ties``: a magic, a random mark, and the compressed memory of ties."""

import secrets
import zlib
from pathlib import Path
from typing import Final

NAME: Final = "ties"
_MAGIC: Final = b"FBTIES01"
_MARK_BYTES: Final = 8
_UNPACKED_BYTES_MAX: Final = 67_108_864


def new_mark() -> str:
    return secrets.token_hex(_MARK_BYTES)


def content(mark: str, packed_memory: bytes) -> bytes:
    return _MAGIC + mark.encode() + zlib.compress(packed_memory, 1)


def read(path: Path, mark: str) -> bytes | None:
    """Return the packed memory, or None if the file has another mark. Raises OSError, ValueError and zlib.error."""
    header = _MAGIC + mark.encode()
    with path.open("rb") as file:
        return decompress(file.read(_UNPACKED_BYTES_MAX)) if file.read(len(header)) == header else None


def decompress(compressed: bytes) -> bytes:
    unpacker = zlib.decompressobj()
    data = unpacker.decompress(compressed, _UNPACKED_BYTES_MAX)
    if not unpacker.eof:
        raise ValueError("their file is incomplete")
    return data
