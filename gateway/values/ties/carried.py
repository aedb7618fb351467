"""The ties that a message carries in a user property, into queues, the history and uplinks.

The text is a stored format: a checksum of the values' names and device times, then each value's tie, all separated by
spaces. ``TIExCOUNT`` stands for equal ties in a row. Other reading options may give other values, to which the ties do
not apply; the checksum shows that.
"""

from typing import Final
from zlib import crc32

from gateway.values.model import Value

UNDECIDED: Final = b"undecided"  # in place of the ties of a message that was too large to be read at its arrival
_DIGITS_MAX: Final = 9


def pack_ties(values: list[Value], ties: list[int]) -> bytes:
    return pack_checked(_checksum_of_values(values), ties)


def unpack_ties(values: list[Value], text: bytes) -> list[int] | None:
    """Return a tie for each value, or None if the text is not for these values."""
    return unpack_checked(_checksum_of_values(values), len(values), text)


def pack_checked(checksum: str, ties: list[int]) -> bytes:
    words = [checksum]
    start = 0
    for end in range(1, len(ties) + 1):
        if end == len(ties) or ties[end] != ties[start]:
            words.append(str(ties[start]) if end - start == 1 else f"{ties[start]}x{end - start}")
            start = end
    return " ".join(words).encode()


def unpack_checked(checksum: str, value_count: int, text: bytes) -> list[int] | None:
    words = text.split(b" ")
    if len(words) < 2 or words[0] != checksum.encode():
        return None
    ties: list[int] = []
    for word in words[1:]:
        tie, _, count = word.partition(b"x")
        count = count or b"1"
        if not _is_number(tie) or not _is_number(count) or len(ties) + int(count) > value_count:
            return None
        ties += [int(tie)] * int(count)
    return ties if len(ties) == value_count else None


def _is_number(text: bytes) -> bool:
    return text.isdigit() and len(text) <= _DIGITS_MAX


def checksum_of(names: list[str], device_times: list[int]) -> str:
    """A value that is dated by its arrival has the time 0.

    This leaves out topics and arrival times, which an uplink's prefix or a correction of the clock can change.
    """
    lines = [f"{name} {time}" for name, time in zip(names, device_times, strict=True)]
    checksum = crc32("\n".join(lines).encode())
    return f"{checksum:08x}"


def _checksum_of_values(values: list[Value]) -> str:
    return checksum_of([value.name for value in values], [value.time if value.from_device else 0 for value in values])
