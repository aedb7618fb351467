"""Refuse new Modbus tags that can be read in two ways, and say how to write each of them.

Stored settings may have such tags, so these checks apply only when somebody gives tags.
"""

import re
from collections.abc import Iterator, Sequence
from decimal import Decimal
from itertools import pairwise
from typing import Final

from gateway.common.settings.plc.modbus_tags import BITS, BOOL, Point, points_of
from gateway.common.settings.plc.tag_table import Tag, TagDefaults

SCALED_UNIT: Final = re.compile(r"(?P<scale>0[.,]0*1|10*)\s*(?P<unit>[A-Za-z%°℃Ω][^0-9]*)")  # such as 0.1V


def doubts(tags: Sequence[Tag], defaults: TagDefaults) -> Iterator[str]:
    points = points_of(tags, defaults)
    yield from _literal_addresses(tags, points, defaults)
    yield from _whole_numbers_as_bits(tags, points)
    yield from _offsets_that_follow_addresses(points)
    yield from _overlaps(points)
    yield from _untyped_pairs(tags, points)
    for point in points:
        scale = point.scaling.scale
        if re.fullmatch("-[2-9]", str(scale)):
            power = Decimal(10) ** scale
            yield f"tag {point.name!r}: the scale {scale} may be a power of ten: write {power:f}, or else {scale}.0"
        scaled = SCALED_UNIT.fullmatch(point.unit)
        if scaled and scaled["scale"].startswith("0") and scale == 1:
            yield f"tag {point.name!r}: the unit {point.unit} contains a scale: move {scaled['scale']} to the scale"
        if point.name.startswith("#"):
            yield f"tag {point.name!r} looks like a comment: remove its line, or the #"


def _literal_addresses(tags: Sequence[Tag], points: Sequence[Point], defaults: TagDefaults) -> Iterator[str]:
    """A first address of 0 has no effect on addresses like 32080, so the user probably means them literally."""
    if tags and defaults.first_address == 0 and not any(tag.table or ":" in tag.address for tag in tags):
        address = tags[0].address
        yield (
            f"tag {tags[0].name!r}: the address {address} would be {points[0]}. For the register with the number "
            f"{address}, name its table, as in holding:{address} or with --table holding. Otherwise leave out "
            "--first-address"
        )


def _whole_numbers_as_bits(tags: Sequence[Tag], points: Sequence[Point]) -> Iterator[str]:
    """Scripts and spreadsheets write the whole number 40001 as 40001.0."""
    untyped = [tag for tag, point in zip(tags, points, strict=True) if point.bit == 0 and not tag.type]
    if untyped and not any(point.bit for point in points) and (len(untyped) > 1 or untyped[0].unit):
        tag = untyped[0]
        yield (
            f"tag {tag.name!r}: the address {tag.address} may be a whole register or its bit 0: "
            f"remove the .0, or give the type {BOOL}"
        )


def _offsets_that_follow_addresses(points: Sequence[Point]) -> Iterator[str]:
    """A manual's column of offsets often has each register's place in its block, in registers or bytes."""
    ordered = sorted(points, key=lambda point: point.span)
    following = 0
    for earlier, later in pairwise(ordered):
        distance = later.span.start - earlier.span.start
        if distance > 0 and later.scaling.offset - earlier.scaling.offset in (distance, 2 * distance):
            following += 1
    if following and 2 * following >= len(ordered) - 1:
        yield "the column offset rises with the addresses, but would be added to the values: remove it"


def _untyped_pairs(tags: Sequence[Tag], points: Sequence[Point]) -> Iterator[str]:
    """The manuals of many meters say only once, above the table, that each value is a float."""
    has_types = any(tag.type for tag in tags) or any(point.type == BOOL for point in points)
    has_units = any(tag.unit for tag in tags)
    if has_types or not has_units:
        return
    distances = [later - earlier for earlier, later in pairwise(sorted(point.span.start for point in points))]
    if distances.count(2) > 1 and all(distance % 2 == 0 for distance in distances):
        yield "the tags have no type, but lie two registers apart: add a column type, with float32, int32 or uint16"


def _overlaps(points: Sequence[Point]) -> Iterator[str]:
    """Two tags may begin at one register, but a number that begins inside another one shows a wrong type."""
    numbers = [point for point in points if point.span.table not in BITS and point.span.length > 1]
    for earlier, later in pairwise(sorted(numbers, key=lambda point: point.span)):
        first, second = earlier.span, later.span
        if (first.unit_id, first.table) == (second.unit_id, second.table) and first.start < second.start < first.end:
            yield (
                f"the tags {earlier.name!r} ({earlier}) and {later.name!r} ({later}) overlap: "
                f"a {earlier.type} takes {first.length} registers"
            )
