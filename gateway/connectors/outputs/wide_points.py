"""Read the points of the layout "fields", which have several values each. ``gateway.values.field_points`` writes them.

InfluxDB merges the points of one series and time. So the values of a point can also be written one by one.
"""

import re
from collections.abc import Sequence
from typing import Final

from gateway.common.base.line_protocol import (
    ERROR,
    PAYLOAD,
    PAYLOAD_BASE64,
    QUALITY_SUFFIX,
    SUFFIXES,
    TEXT_PATTERN,
    TEXT_SUFFIX,
    UNIT_SUFFIX,
    unescaped,
)
from gateway.connectors.outputs.points import column_of, time_of

_KEY: Final = r"(?:[^=\\ \n]++|\\.)++"
_FIELD: Final = re.compile(rf"({_KEY})=(?:{TEXT_PATTERN}|[^, \n]++)".encode(), re.DOTALL)
_SUFFIX: Final = re.compile(f"(?:{'|'.join(SUFFIXES)})$".encode())
_UNIT_WITH_EQUALS: Final = re.compile(rf'{UNIT_SUFFIX}="[^"=\\]*+[=\\]'.encode())  # or an escape, which may hide one
_OF_UNREADABLE_PAYLOAD: Final = (PAYLOAD.encode(), PAYLOAD_BASE64.encode(), ERROR.encode())
_NOT_COUNTABLE: Final = (f'{TEXT_SUFFIX}="'.encode(), f"{QUALITY_SUFFIX}=".encode(), f',{ERROR}="'.encode())


def single_values(point: bytes) -> list[bytes]:
    """Return one point for each value, with the fields that belong to the value, such as its quality."""
    tags = column_of(point)[1]
    fields_by_name: dict[bytes, list[bytes]] = {}
    at = len(tags)
    while field := _FIELD.match(point, at + 1):
        fields_by_name.setdefault(_name_in(field[1]), []).append(field[0])
        at = field.end()
    time = point[at:]
    return [tags + b" " + b",".join(fields) + time for fields in fields_by_name.values()]


def first_value(point: bytes) -> bytes:
    """Return the first of ``single_values``."""
    if b":" in point or b'"' in point:  # a value may have several fields
        return single_values(point)[0]
    field = _FIELD.match(point, len(column_of(point)[1]) + 1)
    if field is None or not time_of(point):
        return single_values(point)[0]
    return point[: field.end()] + point[point.rfind(b" ") :]


def first_name_of(point: bytes) -> str:
    """Return the name of a point's first value, or "" for an unreadable payload."""
    return unescaped(_name_in(column_of(point)[0]).decode())


def count_values(points: Sequence[bytes]) -> int:
    lines = b"".join(points)
    if not _needs_parsing(lines):
        return _count_by_signs(lines, len(points))
    return sum(len(single_values(point)) if _needs_parsing(point) else _count_by_signs(point, 1) for point in points)


def _count_by_signs(lines: bytes, point_count: int) -> int:
    tags_and_fields = lines.count(b"=") - lines.count(b"\\=")
    quoted_fields = lines.count(b'="')  # each is a unit, or repeats a number
    return tags_and_fields - quoted_fields - point_count  # a point's only tag is the topic


def _needs_parsing(point: bytes) -> bool:
    """Tell whether counting the equals signs, which is much faster, would give a wrong number of values."""
    if _UNIT_WITH_EQUALS.search(point):
        return True
    return any(point.find(field) >= 0 for field in _NOT_COUNTABLE)


def _name_in(key: bytes) -> bytes:
    return b"" if key in _OF_UNREADABLE_PAYLOAD else _SUFFIX.sub(b"", key)
