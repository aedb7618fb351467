"""Find the bytes and the encoding of a Siemens S7 tag, which has an address and a type as TIA Portal writes them."""

import re
from collections.abc import Hashable, Mapping, Sequence
from typing import Final, NamedTuple

from gateway.common.settings.plc.scaling import Scaling, scaling_of
from gateway.common.settings.plc.tag_table import Tag, TagDefaults, TagError, parse_each

DATA_BLOCK: Final = "DB"
INPUTS: Final = "I"
OUTPUTS: Final = "Q"
MARKERS: Final = "M"
BOOL: Final = "Bool"
STRING: Final = "String"
WSTRING: Final = "WString"


class S7Type(NamedTuple):
    name: str
    size: int  # in bytes
    format: str = ""  # in the module ``struct``, if it is a plain number


_TYPES: Final = (
    S7Type(BOOL, 1),
    S7Type("Byte", 1, "B"),
    S7Type("SInt", 1, "b"),
    S7Type("USInt", 1, "B"),
    S7Type("Word", 2, "H"),
    S7Type("Int", 2, "h"),
    S7Type("UInt", 2, "H"),
    S7Type("DWord", 4, "I"),
    S7Type("DInt", 4, "i"),
    S7Type("UDInt", 4, "I"),
    S7Type("LWord", 8, "Q"),
    S7Type("LInt", 8, "q"),
    S7Type("ULInt", 8, "Q"),
    S7Type("Real", 4, "f"),
    S7Type("LReal", 8, "d"),
    S7Type("Time", 4, "i"),
    S7Type("LTime", 8, "q"),
    S7Type("Time_Of_Day", 4, "I"),
    S7Type("S5Time", 2),
    S7Type("Char", 1),
    S7Type("WChar", 2),
    S7Type("Date", 2),
    S7Type("Date_And_Time", 8),
    S7Type("DTL", 12),
)
_TYPE_NAMED: Final = {kind.name.lower(): kind for kind in _TYPES}
_SHORT_NAMES: Final = {"tod": "time_of_day", "dt": "date_and_time"}
_TEXT_TYPE: Final = re.compile(r"(?P<wide>w?)string\s*(?:\[(?P<chars>[0-9]{1,4})\])?")
_TEXT_CHARS: Final = 254  # of a text whose type gives no length, and the most that a String can have
_GERMAN_AREAS: Final = {"E": INPUTS, "A": OUTPUTS}
_WIDTHS: Final = {"B": 1, "W": 2, "D": 4}
_ADDRESS: Final = re.compile(
    r"(?:%|P#)?(?:DB(?P<block>[0-9]{1,5})\.DB|(?P<area>[IEQAM]))"
    r"(?P<width>[XBWD]?)\s*(?P<byte>[0-9]{1,5})(?:\.(?P<bit>[0-7]))?"
)


class Point(NamedTuple):
    """A tag's place in a PLC, and its encoding."""

    area: str
    block: int  # the number of a data block; 0 in the other areas
    start: int  # in bytes
    bit: int
    name: str
    type: S7Type
    scaling: Scaling
    unit: str

    @property
    def end(self) -> int:
        return self.start + self.type.size

    def __str__(self) -> str:
        area = f"DB{self.block}" if self.area == DATA_BLOCK else self.area
        bit = f", bit {self.bit}" if self.type.name == BOOL else ""
        return f"{area} byte {self.start}{bit}, {self.type.name}"


def is_address(text: str) -> bool:
    return _ADDRESS.fullmatch(text.upper()) is not None


def location(tag: Tag, defaults: TagDefaults, by_name: Mapping[str, Tag]) -> Hashable:
    point = point_of(tag)
    return point.area, point.block, point.start, point.bit if point.type.name == BOOL else None


def places(tags: Sequence[Tag], defaults: TagDefaults) -> list[str]:
    return [str(point) for point in points_of(tags)]


def points_of(tags: Sequence[Tag]) -> list[Point]:
    """Raises TagError."""
    return parse_each(tags, point_of)


def point_of(tag: Tag) -> Point:
    if tag.table or tag.word_order or tag.unit_id or tag.scale_register:
        raise TagError("table, word_order, unit_id and scale_register are only for Modbus")
    found = _ADDRESS.fullmatch(tag.address.upper())
    if found is None or (found["bit"] is None) != (found["width"] in _WIDTHS) or int(found["block"] or 0) > 65535:
        raise TagError(
            f"address {tag.address}: expected one such as %DB1.DBD4, %DB1.DBX0.1, %IW64, %Q0.0 or %MB10. "
            "A symbolic name cannot be read"
        )
    width = _WIDTHS.get(found["width"])  # None for the address of a bit, at which any type can begin
    if not tag.type and width in (2, 4):
        examples = "Int or Word" if width == 2 else "Real or DInt"
        raise TagError(f"address {tag.address} needs a type, such as {examples}")
    kind = type_named(tag.type or ("Byte" if width else BOOL))
    bit = int(found["bit"] or 0)
    if width is None:
        fits = kind.name == BOOL or bit == 0
    else:
        fits = kind.name != BOOL and (kind.size == width or (width == 1 and kind.size > 4))
    if not fits:
        raise TagError(f"address {tag.address} does not fit the type {kind.name}")
    area = _GERMAN_AREAS.get(found["area"], found["area"]) or DATA_BLOCK
    scaling = scaling_of(tag, bool(kind.format), kind.size)
    return Point(area, int(found["block"] or 0), int(found["byte"]), bit, tag.name, kind, scaling, tag.unit)


def type_named(name: str) -> S7Type:
    lower = _SHORT_NAMES.get(name.lower(), name.lower())
    if lower in _TYPE_NAMED:
        return _TYPE_NAMED[lower]
    if text := _TEXT_TYPE.fullmatch(lower):  # two fields precede the characters: the greatest and the actual length
        chars = int(text["chars"] or _TEXT_CHARS)
        if text["wide"]:
            return S7Type(WSTRING, 4 + 2 * chars)
        if chars <= _TEXT_CHARS:
            return S7Type(STRING, 2 + chars)
    known = ", ".join(kind.name for kind in _TYPES)
    raise TagError(f"type {name}: expected {known}, String[N] or WString[N]")
