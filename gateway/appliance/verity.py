"""Compute the dm-verity hash tree of a RAUC bundle's payload: version 1, SHA-256, 4096-byte blocks.

RAUC verifies each block only when it reads it, so it would find a modified payload while writing a slot. Comparing the
signed root hash beforehand verifies the whole payload first.
"""

import hashlib
from pathlib import Path
from typing import Final

_BLOCK: Final = 4096
_READ: Final = 256 * _BLOCK


def root_hash(path: Path, count: int, salt: bytes) -> bytes:
    """Return the root hash of the first ``count`` bytes. Raises OSError, or ValueError if the file is shorter."""
    hashes: list[bytes] = []
    salted = hashlib.sha256(salt)
    with path.open("rb") as source:
        while count > 0:
            chunk = source.read(min(_READ, count))
            if not chunk or len(chunk) % _BLOCK:
                raise ValueError(f"{path}: the payload is truncated")
            count -= len(chunk)
            hashes += [_digest(salted, chunk[at : at + _BLOCK]) for at in range(0, len(chunk), _BLOCK)]
    while len(hashes) > 1:
        level = b"".join(hashes)
        hashes = [_digest(salted, level[at : at + _BLOCK].ljust(_BLOCK, b"\0")) for at in range(0, len(level), _BLOCK)]
    return hashes[0] if hashes else b""


def _digest(salted: "hashlib._Hash", block: bytes) -> bytes:
    total = salted.copy()
    total.update(block)
    return total.digest()
