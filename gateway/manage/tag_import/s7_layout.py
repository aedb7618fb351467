"""Lay out arrays and structures as an S7 CPU does with standard (not optimised) access.

Bools are packed, and one-byte types take the next byte. Everything else begins at an even byte and fills whole words.
All offsets and sizes here are in bits.
"""

import itertools
import math
import re
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from gateway.common.settings.plc import s7_tags
from gateway.common.settings.plc.tag_table import TagError
from gateway.manage.tag_import.account import LimitError

DEPTH_MAX: Final = 32
OPTIMISED: Final = (
    "an optimised block has no offsets, so S7 cannot read it: turn off Optimized block access in its properties, "
    "compile it and export it again, or use OPC UA"
)
ARRAY: Final = re.compile(r"array ?\[(?P<bounds>[^\]]*)\] ?of (?P<element>.+)", re.IGNORECASE)

_WORD: Final = 16
_DIMENSIONS_MAX: Final = 6
_BOUNDS: Final = re.compile(r"([+-]?[0-9]{1,10})\.\.([+-]?[0-9]{1,10})")
# Types that an input cannot read, by their bytes. The members after them still have known offsets.
_OPAQUE_TYPES: Final = {
    2: "timer counter block_db block_fb block_fc db_any hw_any hw_io hw_device hw_submodule conn_ouc",
    6: "pointer",
    8: "ldt ltod ltime_of_day date_and_ltime",
    10: "any",
    16: "iec_timer ton_time tof_time tp_time",
}
_OPAQUE_BYTES: Final = {name: size for size, names in _OPAQUE_TYPES.items() for name in names.split()}


class Shape(NamedTuple):
    """An elementary type, a structure with ``members``, or an array with ``dimensions`` and one member."""

    bits: int
    type: str = ""
    members: tuple[Member, ...] = ()
    dimensions: tuple[range, ...] = ()
    values: int = 1
    depth: int = 0

    def start_after(self, end: int) -> int:
        return _rounded_up(end, min(self.bits, _WORD))


class Member(NamedTuple):
    name: str
    offset: int
    shape: Shape


def elementary(name: str) -> Shape | None:
    if name.lower() in _OPAQUE_BYTES:
        return Shape(8 * _OPAQUE_BYTES[name.lower()], name)
    try:
        kind = s7_tags.type_named(name)
    except TagError:
        return None
    if kind.name == s7_tags.BOOL:
        return Shape(1, name)
    return Shape(8 if kind.size == 1 else _rounded_up(8 * kind.size, _WORD), name)


def array(bounds: str, element: Shape) -> Shape:
    """``bounds`` is such as ``1..4, 0..7``. Raises TagError."""
    dimensions: list[range] = []
    for part in bounds.replace(" ", "").split(","):
        found = _BOUNDS.fullmatch(part)
        if found is None or int(found[2]) < int(found[1]) or len(dimensions) == _DIMENSIONS_MAX:
            raise TagError(f"array bounds {bounds}: expected numbers such as 0..7, and no constants")
        dimensions.append(range(int(found[1]), int(found[2]) + 1))
    lengths = [dimension.stop - dimension.start for dimension in dimensions]
    if len(lengths) > 1 and lengths[-1] * element.bits % _WORD:
        raise TagError("the rows of this array do not fill whole words, so its padding is uncertain")
    count = math.prod(lengths)
    return Shape(
        _rounded_up(count * element.bits, _WORD),
        members=(Member("", 0, element),),
        dimensions=tuple(dimensions),
        values=count * element.values,
        depth=deeper(element.depth),
    )


def structure(shapes: Sequence[tuple[str, Shape]]) -> Shape:
    """Raises TagError."""
    if not shapes:
        raise TagError("a structure has no members")
    members, end = [], 0
    for name, shape in shapes:
        start = shape.start_after(end)
        members.append(Member(name, start, shape))
        end = start + shape.bits
    return Shape(
        _rounded_up(end, _WORD),
        members=tuple(members),
        values=sum(shape.values for _, shape in shapes),
        depth=deeper(max(shape.depth for _, shape in shapes)),
    )


def leaves(name: str, offset: int, shape: Shape) -> Iterator[Member]:
    """Yield the elementary members, with names such as ``Pumps[2].Speed``."""
    if shape.dimensions:
        element = shape.members[0].shape
        for at, indices in enumerate(itertools.product(*shape.dimensions)):
            yield from leaves(f"{name}[{','.join(map(str, indices))}]", offset + at * element.bits, element)
    elif shape.members:
        for member in shape.members:
            yield from leaves(f"{name}.{member.name}", offset + member.offset, member.shape)
    else:
        yield Member(name, offset, shape)


def address_of(area: str, block: int, offset: int) -> str:
    start = f"DB{block}.DBX" if area == s7_tags.DATA_BLOCK else area
    return f"P#{start}{offset // 8}.{offset % 8}"


def block_number(text: str) -> int | None:
    found = re.fullmatch(r"%?DB ?([0-9]{1,5})", text.strip().upper())
    return int(found[1]) if found else None


def deeper(depth: int) -> int:
    """Return the next level of nesting. Raises LimitError."""
    if depth >= DEPTH_MAX:
        raise LimitError(f"its types are nested more than {DEPTH_MAX} levels deep, or contain themselves")
    return depth + 1


def _rounded_up(bits: int, step: int) -> int:
    return bits + -bits % step
