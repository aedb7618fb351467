"""Turn the registers of a Modbus tag into its value."""

import struct
from decimal import Decimal
from typing import Final

from gateway.common.settings.plc.modbus_tags import (
    BADC,
    BCD_TYPES,
    BOOL,
    BYTE_TYPES,
    DCBA,
    FORMATS,
    HIGH_BYTE_TYPES,
    LOW_FIRST,
    STRING,
    Point,
)
from gateway.connectors.inputs.model import (
    NO_VALUE,
    NoValueError,
    UnreadableError,
    bcd_number,
    shortest_single,
    text_of,
)

_EXPONENT_MAX: Final = 10  # SunSpec's range of scale factors
_NO_EXPONENT: Final = -0x8000


def value_of(point: Point, entries: list[int], exponent_register: int | None = None, encoding: str = "") -> object:
    """Decode a point's registers, or its bit. Raises UnreadableError."""
    if point.type == BOOL and point.bit is None:
        return bool(entries[0])
    data = _highest_byte_first(point, entries)
    if point.bit is not None:
        return bool(int.from_bytes(data) >> point.bit & 1)
    if point.type == STRING:
        return text_of(data[: point.size].partition(b"\0")[0].rstrip(), encoding)
    if point.type in BYTE_TYPES:
        data = data[:1] if point.type in HIGH_BYTE_TYPES else data[1:]
    (raw,) = struct.unpack(">" + FORMATS[point.type], data)
    if point.type == "float32":
        raw = shortest_single(raw)
    if point.type in BCD_TYPES and not point.scaling.is_marker(raw, data):  # a marker such as 0xFFFF is no BCD
        raw = bcd_number(data)
    if point.scaling.is_marker(raw, data):
        raise NoValueError(NO_VALUE)
    if exponent_register is None:
        return raw
    (exponent,) = struct.unpack(">h", _bytes_of(point, [exponent_register]))
    if exponent == _NO_EXPONENT:
        raise NoValueError(f"its scale factor is {exponent}")
    if abs(exponent) > _EXPONENT_MAX:
        raise UnreadableError(f"its scale factor is {exponent}")
    return float(Decimal(repr(raw)).scaleb(exponent))


def has_top_bit(point: Point, registers: list[int]) -> bool:
    return _highest_byte_first(point, registers)[0] >= 0x80


def _highest_byte_first(point: Point, registers: list[int]) -> bytes:
    if point.byte_order in (LOW_FIRST, DCBA) and point.type != STRING:
        registers = registers[::-1]
    return _bytes_of(point, registers)


def _bytes_of(point: Point, registers: list[int]) -> bytes:
    byte_order = "<" if point.byte_order in (BADC, DCBA) else ">"
    return struct.pack(f"{byte_order}{len(registers)}H", *registers)
