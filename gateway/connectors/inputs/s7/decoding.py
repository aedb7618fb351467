"""Turn the bytes of an S7 tag into its value. Durations are numbers; dates are ISO 8601 text in the PLC's own zone."""

import struct
from collections.abc import Callable
from datetime import date, datetime, timedelta
from typing import Final

from gateway.common.settings.plc.s7_tags import BOOL, STRING, WSTRING, Point
from gateway.connectors.inputs.model import (
    NO_VALUE,
    NoValueError,
    UnreadableError,
    bcd_number,
    shortest_single,
    text_of,
)

CHARACTER_BYTES: Final = {
    STRING: 1,
    WSTRING: 2,
}  # a text begins with its greatest and its actual length, each this wide


def value_of(point: Point, data: bytes, encoding: str = "") -> object:
    """Raises UnreadableError."""
    if point.type.name == BOOL:
        return bool(data[0] >> point.bit & 1)
    if not point.type.format:
        try:
            return _decoded(point, data, encoding)
        except ValueError:
            raise UnreadableError(f"the bytes at this address are no {point.type.name}") from None
    (raw,) = struct.unpack(">" + point.type.format, data)
    if point.type.format == "f":
        raw = shortest_single(raw)
    if point.scaling.is_marker(raw, data):
        raise NoValueError(NO_VALUE)
    return raw


def used_bytes(point: Point, data: bytes) -> int:
    """Return how many bytes a tag's present value has, given at least the header of a text."""
    width = CHARACTER_BYTES.get(point.type.name)
    if width is None:
        return point.type.size
    return width * (2 + int.from_bytes(data[width : 2 * width]))


def _decoded(point: Point, data: bytes, encoding: str) -> object:
    name = point.type.name
    if name == STRING:
        return text_of(_characters(point, data), encoding)
    if name == WSTRING:
        return _characters(point, data).decode("utf-16-be")
    if name == "Char":
        return text_of(data, encoding)
    if name in ("Date_And_Time", "DTL") and not any(data):  # the program has not set it yet
        raise NoValueError(NO_VALUE)
    return _DECODERS[name](data)


def _characters(point: Point, data: bytes) -> bytes:
    width, end = CHARACTER_BYTES[point.type.name], used_bytes(point, data)
    greatest, actual = int.from_bytes(data[:width]), int.from_bytes(data[width : 2 * width])
    if actual <= greatest and end > point.type.size:
        raise UnreadableError(f"the text has {actual} characters: give the tag the type {point.type.name}[{greatest}]")
    characters = data[2 * width : end]
    # Some panels and programs write a text without its greatest length.
    lacks_greatest = greatest == 0 and all(byte >= ord(" ") for byte in characters)
    if end > len(data) or (actual > greatest and not lacks_greatest):
        raise ValueError
    return characters


def _s5time_ms(data: bytes) -> int:
    step_ms: int = 10 * 10 ** (data[0] >> 4 & 3)
    return bcd_number(bytes([data[0] & 0x0F, data[1]])) * step_ms


def _date_and_time(data: bytes) -> str:
    year, month, day, hour, minute, second = (bcd_number(data[at : at + 1]) for at in range(6))
    ms = bcd_number(data[6:8]) // 10  # the last digit is the weekday
    year += 1900 if year >= 90 else 2000
    return datetime(year, month, day, hour, minute, second, 1000 * ms).isoformat(timespec="milliseconds")


def _dtl(data: bytes) -> str:
    year, month, day, _weekday, hour, minute, second, ns = struct.unpack(">H6BI", data)
    return datetime(year, month, day, hour, minute, second, ns // 1000).isoformat(timespec="microseconds")


_DECODERS: Final[dict[str, Callable[[bytes], object]]] = {
    "WChar": lambda data: data.decode("utf-16-be"),
    "S5Time": _s5time_ms,
    "Date": lambda data: (date(1990, 1, 1) + timedelta(days=int.from_bytes(data))).isoformat(),
    "Date_And_Time": _date_and_time,
    "DTL": _dtl,
}
