"""Remember across a restart which topics have given values, and which of their names were numbers.

A device may change while the gateway is down, as in a plant's shutdown. Each fact is a mark: a checksum of its names.
"""

import base64
import struct
import zlib
from collections.abc import Iterable
from itertools import islice
from typing import Final

SAVED_MAX: Final = 20_000
_MARK_BYTES: Final = 4


def of_topic(topic: str) -> int:
    return zlib.crc32(topic.encode(errors="replace") + b"\0")


def of_number(topic_mark: int, name: str) -> int:
    return zlib.crc32(name.encode(errors="replace"), topic_mark)


def of_kept_split(topic: str) -> int:
    return of_number(of_topic(topic), "\0split")


def encode(marks: Iterable[int]) -> str:
    """The most important marks come first, since those beyond the limit are left out."""
    saved = list(islice(marks, SAVED_MAX))
    return base64.b64encode(struct.pack(f"<{len(saved)}I", *saved)).decode()


def decode(text: str) -> set[int]:
    """Raises ValueError or TypeError."""
    data = base64.b64decode(text)
    return set(struct.unpack_from(f"<{len(data) // _MARK_BYTES}I", data))
