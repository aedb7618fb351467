"""The ties that a message carries in a user property, into queues, the history and uplinks.

The text is a stored format: a checksum of the values' names and device times, then each value's tie, all separated by
spaces. ``TIExCOUNT`` stands for equal ties in a row. Other reading options may give other values, to which the ties do
not apply; the checksum shows that.
"""

from typing import Final
from zlib import crc32

from gateway.values.model import Value

_DIGITS_MAX: Final = 9


def pack_ties(values: list[Value], ties: list[int]) -> bytes:
    words = [_checksum_of(values)]
    start = 0
    for end in range(1, len(ties) + 1):
        if end == len(ties) or ties[end] != ties[start]:
            words.append(str(ties[start]) if end - start == 1 else f"{ties[start]}x{end - start}")
            start = end
    return " ".join(words).encode()


def unpack_ties(values: list[Value], text: bytes) -> list[int] | None:
    """Return a tie for each value, or None if the text is not for these values."""
    words = text.split(b" ")
    if len(words) < 2 or words[0] != _checksum_of(values).encode():
        return None
    ties: list[int] = []
    for word in words[1:]:
        tie, _, count = word.partition(b"x")
        count = count or b"1"
        if not _is_number(tie) or not _is_number(count) or len(ties) + int(count) > len(values):
            return None
        ties += [int(tie)] * int(count)
    return ties if len(ties) == len(values) else None


def _is_number(text: bytes) -> bool:
    return text.isdigit() and len(text) <= _DIGITS_MAX


def _checksum_of(values: list[Value]) -> str:
    """Leaves out topics and arrival times, which an uplink's prefix or a correction of the clock can change."""
    lines = [f"{value.name} {value.time if value.from_device else 0}" for value in values]
    checksum = crc32("\n".join(lines).encode())
    return f"{checksum:08x}"
