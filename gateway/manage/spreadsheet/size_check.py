"""Refuse a period that is too large for a workbook, in a small part of the time that converting it would take.

Messages of one topic and of a similar size have about as many values per byte, so only a few of them are decoded.
"""

import dataclasses
from collections.abc import Callable, Iterable
from typing import Final

from gateway.manage.spreadsheet import pivot

SAMPLE_EVERY: Final = 50  # messages of one kind
KINDS_MAX: Final = 50_000
_MARGIN: Final = 1.05  # for the error of the estimate; the writer has the exact limits


@dataclasses.dataclass(slots=True)
class _Kind:
    messages: int = 0
    values_per_byte: float = 0


def require_room[T](messages: Iterable[tuple[bytes, int, T]], count_values: Callable[[T], int]) -> None:
    """``messages`` has the topic and the size of each. Raises TooLargeError as soon as there are too many values."""
    kinds: dict[tuple[bytes, int], _Kind] = {}
    values = rows = 0.0
    for topic, size, message in messages:
        if len(kinds) == KINDS_MAX:
            kinds.clear()
        kind = kinds.setdefault((topic, size.bit_length()), _Kind())
        if kind.messages % SAMPLE_EVERY == 0:
            kind.values_per_byte = count_values(message) / (size + 1)
        kind.messages += 1
        values += kind.values_per_byte * (size + 1)
        rows += bool(kind.values_per_byte)
        if values > _MARGIN * pivot.VALUES_MAX:
            raise pivot.TooLargeError(pivot.too_many_values())
        if rows > _MARGIN * pivot.ROWS_MAX:
            raise pivot.TooLargeError(pivot.too_many_rows())
