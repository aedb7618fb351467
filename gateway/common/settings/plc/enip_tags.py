"""Check the tags of an Allen-Bradley controller, whose addresses are their names in Studio 5000.

The controller states the type of each value in its answer, so a tag needs no type.
"""

import re
from collections.abc import Hashable, Mapping, Sequence
from typing import Final, NamedTuple

from gateway.common.settings.plc.scaling import Scaling, scaling_of
from gateway.common.settings.plc.tag_table import Tag, TagDefaults, TagError, parse_each

PROGRAM: Final = "Program:"  # begins the address of a program's tag
ADDRESS_CHARS_MAX: Final = 400  # a request must fit into the smallest connection
_LEVELS_MAX: Final = 12
_WIDEST_BYTES: Final = 8
_INDEX: Final = r" *[0-9]{1,9} *"
# The colons are those of a program, and of a module's tag such as Local:1:I.
_LEVEL: Final = re.compile(
    rf"(?P<name>[A-Za-z_][A-Za-z0-9_:]{{0,99}})(?:\[(?P<indexes>{_INDEX}(?:,{_INDEX}){{0,2}})\])?"
)
_DATA_FILE: Final = re.compile(r"[A-Za-z]{1,2}[0-9]{0,3}:[0-9]+([/.].*)?")  # such as N7:0


class Level(NamedTuple):
    """A part of an address between two points: a program, a tag or a member."""

    name: str
    indexes: tuple[int, ...] = ()


class Point(NamedTuple):
    """A tag's place in a controller."""

    levels: tuple[Level, ...]
    bit: int | None  # of an integer
    name: str
    scaling: Scaling
    unit: str


def location(tag: Tag, defaults: TagDefaults, by_name: Mapping[str, Tag]) -> Hashable:
    point_of(tag)
    return tag.address.lower().replace(" ", "")


def places(tags: Sequence[Tag], defaults: TagDefaults) -> list[str]:
    """Return "" for each tag, since a name needs no explanation. Raises TagError."""
    return ["" for _ in points_of(tags)]


def points_of(tags: Sequence[Tag]) -> list[Point]:
    """Raises TagError."""
    return parse_each(tags, point_of)


def point_of(tag: Tag) -> Point:
    if tag.table or tag.word_order or tag.unit_id or tag.scale_register:
        raise TagError("table, word_order, unit_id and scale_register are only for Modbus")
    if "[" in tag.type:
        raise TagError(
            f"the type {tag.type} is an array: give a tag for each element, as in {tag.address}[0], "
            "or list the array in a tag file"
        )
    levels, bit = parse(tag.address)
    is_number = bit is None and not tag.type.upper().startswith(("BOOL", "STRING"))
    return Point(levels, bit, tag.name, scaling_of(tag, is_number, _WIDEST_BYTES), tag.unit)


def parse(address: str) -> tuple[tuple[Level, ...], int | None]:
    """Return the levels of an address, and the number of its bit. Raises TagError."""
    if _DATA_FILE.fullmatch(address):
        raise TagError(f"address {address}: the data files of an SLC, a MicroLogix or a PLC-5 cannot be read")
    parts = address.split(".")
    bit = None
    if len(parts) > 1 and re.fullmatch("[0-9]{1,2}", parts[-1]):
        bit = int(parts.pop())
        if bit >= 8 * _WIDEST_BYTES:
            raise TagError(f"address {address}: bits are numbered from 0 to {8 * _WIDEST_BYTES - 1}")
    if len(address) > ADDRESS_CHARS_MAX or len(parts) > _LEVELS_MAX:
        raise TagError(f"an address can have {ADDRESS_CHARS_MAX} characters and {_LEVELS_MAX} levels")
    levels = []
    for part in parts:
        found = _LEVEL.fullmatch(part)
        if found is None:
            raise TagError(
                f"address {address}: expected a name such as Speed, Motor.Current, Levels[3], Status.5 or "
                "Program:Main.Step"
            )
        indexes = found["indexes"].split(",") if found["indexes"] else []
        levels.append(Level(found["name"], tuple(map(int, indexes))))
    return tuple(levels), bit
