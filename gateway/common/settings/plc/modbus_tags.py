"""Find the registers and the encoding of a Modbus tag."""

import re
import struct
from collections.abc import Hashable, Mapping, Sequence
from typing import Final, NamedTuple

from gateway.common.settings.plc.scaling import Scaling, scaling_of
from gateway.common.settings.plc.tag_table import Tag, TagDefaults, TagError, parse_each, plain

COIL: Final = "coil"
DISCRETE: Final = "discrete"
INPUT: Final = "input"
HOLDING: Final = "holding"
BITS: Final = (COIL, DISCRETE)
REGISTERS_MAX: Final = 125  # in one request

# The orders in which a device sends the bytes ABCD of a number, where A is the highest
HIGH_FIRST: Final = "high-first"
LOW_FIRST: Final = "low-first"
BADC: Final = "badc"
DCBA: Final = "dcba"

BOOL: Final = "bool"
STRING: Final = "string"
BCD_TYPES: Final = ("bcd16", "bcd32")
LOW_BYTE_TYPES: Final = ("int8", "uint8")
HIGH_BYTE_TYPES: Final = ("int8-high", "uint8-high")
BYTE_TYPES: Final = (*LOW_BYTE_TYPES, *HIGH_BYTE_TYPES)
# Each type's format in the module ``struct``
FORMATS: Final = {
    "int8": "b",
    "uint8": "B",
    "int8-high": "b",
    "uint8-high": "B",
    "int16": "h",
    "uint16": "H",
    "int32": "i",
    "uint32": "I",
    "int64": "q",
    "uint64": "Q",
    "float32": "f",
    "float64": "d",
    "bcd16": "H",
    "bcd32": "I",
    BOOL: "?",
}
# Their other names in IEC 61131-3, and in the manuals of meters and inverters
_OTHER_NAMES: Final = {
    "int8": "sint s8 i8 int8-low",
    "uint8": "usint byte u8 int8u uint8-low",
    "int16": "int s16 i16",
    "uint16": "uint word u16 int16u",
    "int32": "dint s32 i32",
    "uint32": "udint dword u32 int32u",
    "int64": "lint s64 i64",
    "uint64": "ulint lword u64 int64u",
    "float32": "real float f32",
    "float64": "lreal double f64",
    BOOL: "boolean bit",
}
TYPES: Final = {name: name for name in FORMATS} | {
    other: name for name, others in _OTHER_NAMES.items() for other in others.split()
}
TABLE_OF_DIGIT: Final = {"0": COIL, "1": DISCRETE, "3": INPUT, "4": HOLDING}
_TABLES: Final = {
    "coil": COIL,
    "discrete": DISCRETE,
    "discreteinput": DISCRETE,
    "input": INPUT,
    "inputregister": INPUT,
    "holding": HOLDING,
    "holdingregister": HOLDING,
}
_ENTRY_NAMES: Final = {COIL: "coil", DISCRETE: "discrete input", INPUT: "input register", HOLDING: "holding register"}
_ORDERS: Final = {
    "highfirst": HIGH_FIRST,
    "abcd": HIGH_FIRST,
    "lowfirst": LOW_FIRST,
    "cdab": LOW_FIRST,
    BADC: BADC,
    DCBA: DCBA,
}
_ADDRESS: Final = re.compile(
    r"(?:(?P<table>[a-z _]+):\s*)?(?P<number>0x[0-9a-f]{1,4}|[0-9]{1,6})(?:[.,](?P<bit>[0-9]{1,2}))?"
)
_STRING: Final = re.compile(r"string\s*[:(\[]?([0-9]{1,3})[)\]]?")


class RegisterSpan(NamedTuple):
    """Entries of a unit's table: registers or bits. ``start`` counts from 0, as in a request."""

    unit_id: int
    table: str
    start: int
    length: int

    @property
    def end(self) -> int:
        return self.start + self.length


class Point(NamedTuple):
    """A tag's place in a device, and its encoding."""

    span: RegisterSpan
    name: str
    type: str  # a key of FORMATS, or STRING
    size: int  # of that type, in bytes
    bit: int | None  # of a register
    byte_order: str
    scaling: Scaling
    exponent_at: RegisterSpan | None  # the register that holds the power of ten by which the value is multiplied
    unit: str

    def __str__(self) -> str:
        bit = "" if self.bit is None else f", bit {self.bit}"
        return f"{_ENTRY_NAMES[self.span.table]} {self.span.start}{bit}, {self.type}"


class _Place(NamedTuple):
    table: str
    start: int
    bit: int | None


def location(tag: Tag, defaults: TagDefaults, by_name: Mapping[str, Tag]) -> Hashable:
    point = point_of(tag, defaults, by_name)
    return point.span._replace(length=1), point.bit, point.type in HIGH_BYTE_TYPES


def places(tags: Sequence[Tag], defaults: TagDefaults) -> list[str]:
    return [str(point) for point in points_of(tags, defaults)]


def points_of(tags: Sequence[Tag], defaults: TagDefaults) -> list[Point]:
    """Raises TagError."""
    by_name = {tag.name: tag for tag in tags}
    points = parse_each(tags, lambda tag: point_of(tag, defaults, by_name))
    _check_columns(points)
    return points


def table_named(name: str) -> str:
    """Return the table that a cell names, or ""."""
    return _TABLES.get(plain(name).removesuffix("s"), "")


def is_word_order(name: str) -> bool:
    return plain(name) in _ORDERS


def point_of(tag: Tag, defaults: TagDefaults, by_name: Mapping[str, Tag]) -> Point:
    place = _place(tag.address, tag.table, defaults.first_address)
    type_name, size = _type(tag.type.lower(), is_bit=place.table in BITS or place.bit is not None)
    if tag.unit_id and not (re.fullmatch("[0-9]{1,3}", tag.unit_id) and int(tag.unit_id) < 256):
        raise TagError(f"unit_id {tag.unit_id}: expected a number from 0 to 255")
    span = RegisterSpan(int(tag.unit_id or defaults.unit_id), place.table, place.start, (size + 1) // 2)
    if span.end > 65536:
        raise TagError(f"the address {tag.address} is beyond the end of the table")
    byte_order = _ORDERS.get(plain(tag.word_order or defaults.word_order))
    if byte_order is None:
        raise TagError(f"word_order {tag.word_order}: expected {HIGH_FIRST}, {LOW_FIRST}, {BADC} or {DCBA}")
    scaling = scaling_of(tag, type_name not in (BOOL, STRING), size)
    exponent_at = None
    if tag.scale_register:
        factor = by_name.get(tag.scale_register) or Tag("", tag.scale_register, tag.table)
        exponent_at = _exponent_span(factor, span.unit_id, defaults)
    return Point(span, tag.name, type_name, size, place.bit, byte_order, scaling, exponent_at, tag.unit)


def _exponent_span(factor: Tag, unit_id: int, defaults: TagDefaults) -> RegisterSpan:
    try:
        place = _place(factor.address, factor.table, defaults.first_address)
    except TagError as error:
        raise TagError(f"scale_register: expected the name of a tag, or an address ({error})") from None
    if place.table in BITS or place.bit is not None or place.start > 65535:
        raise TagError(f"scale_register {factor.address}: expected a whole register")
    return RegisterSpan(unit_id, place.table, place.start, 1)


def _check_columns(points: Sequence[Point]) -> None:
    """Refuse the columns of a manual that mean something else there, and would give wrong values here."""
    units = {point.unit for point in points} - {"1"}
    if units and all(unit.isdigit() for unit in units):
        raise TagError("the column unit has only numbers: call it unit_id if it has the Modbus unit ids")
    distances = {point.scaling.offset - point.span.start for point in points}
    if len({point.span.start for point in points}) > 1 and distances in ({-1}, {0}, {1}):
        raise TagError("the column offset repeats the addresses, but would be added to the values: remove it")


def _place(address: str, table_cell: str, first_address: int | None) -> _Place:
    found = _ADDRESS.fullmatch(address.lower())
    if found is None:
        raise TagError(f"address {address}: expected one such as 40001, 40001.3 or holding:0")
    table_name, digits = found["table"] or table_cell, found["number"]
    implied_table = TABLE_OF_DIGIT.get(digits[0]) if digits.isdigit() and len(digits) >= 5 else None
    if not table_name:
        if implied_table is None or not int(digits[1:]):
            raise TagError(
                f"address {address} names no table: write it with five or six digits, such as 00001 or 40001, "
                "or like holding:0. In a spreadsheet, format the column as text, or it drops the leading zeros"
            )
        table, start = implied_table, int(digits[1:]) - 1
    else:
        table = table_named(table_name)
        if not table:
            raise TagError(f"table {table_name}: expected {COIL}, {DISCRETE}, {INPUT} or {HOLDING}")
        if implied_table == table and first_address is None:
            raise TagError(
                f"address {address} is ambiguous: leave out the table if the first digit stands for it, or else "
                "give --first-address"
            )
        start = int(digits, 10 if digits.isdigit() else 16) - (first_address or 0)
        if start < 0:
            raise TagError("the first address is 1")
    bit = None if found["bit"] is None else int(found["bit"])
    if bit is not None and (bit > 15 or table in BITS):
        raise TagError(f"address {address}: only a register has bits, which are numbered from 0 to 15")
    return _Place(table, start, bit)


def _type(name: str, is_bit: bool) -> tuple[str, int]:
    """Return a type's own name, and its size in bytes."""
    if not name:
        name = BOOL if is_bit else "uint16"
    text = _STRING.fullmatch(name)
    if text and 0 < int(text[1]) <= 2 * REGISTERS_MAX:
        own_name, size = STRING, int(text[1])
    elif name in TYPES:
        own_name, size = TYPES[name], struct.calcsize(">" + FORMATS[TYPES[name]])
    else:
        known = ", ".join(FORMATS)
        raise TagError(f"type {name}: expected {known}, or string:N for up to {2 * REGISTERS_MAX} characters")
    if is_bit and own_name != BOOL:
        raise TagError(
            f"type {name}: a single bit is a bool. If the first digit of the address does not stand for a table, "
            "name the table, as in holding:19000"
        )
    return own_name, size
