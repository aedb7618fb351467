"""Find units and scale factors that the reader has not applied."""

from gateway.common.base.value_options import Options
from gateway.manage.value_review.fields import (
    LEAVES_MAX,
    READING_WORDS,
    SCALE_WORDS,
    UNIT_WORDS,
    Leaf,
    readings_beside,
)
from gateway.values import roles
from gateway.values.model import Result
from gateway.values.roles import words_of
from gateway.values.scalars import (
    is_number,
)


def review_descriptions(leaves: list[Leaf], options: Options, result: Result) -> None:
    for leaf in leaves:
        if not leaf.is_value:
            if leaf.role is roles.NO_ROLE and leaf.is_beside_value() and not (options.unit_field or options.name_field):
                _review_unit_as_name(leaf, result)
            continue
        if isinstance(leaf.content, str) and leaf.content and not UNIT_WORDS.isdisjoint(leaf.words):
            if not options.unit_field and leaf.is_beside_value():
                result.doubt("unit_field").concerns(leaf.path).suggest("unit_field", leaf.key)
            elif leaf.role.kind == roles.UNIT and not options.value_field:
                _review_loose_unit(leaf, result)
        elif is_number(leaf.content) and leaf.content not in (0, 1) and not SCALE_WORDS.isdisjoint(leaf.words):
            if leaf.is_beside_value() or (leaf.words[-1] == "sf" and len(leaf.words) > 1):
                result.doubt("scale_not_applied").concerns(leaf.path)


def _review_unit_as_name(leaf: Leaf, result: Result) -> None:
    """The only text of a list's item names it, even if that text is its unit."""
    if UNIT_WORDS.isdisjoint(leaf.words) or not isinstance(leaf.content, str):
        return
    if leaf.content and leaf.words[-1] not in ("id", "name"):
        result.doubt("unit_field").concerns(leaf.path).suggest("unit_field", leaf.key)


def _review_loose_unit(unit: Leaf, result: Result) -> None:
    """Find the field that a unit belongs to, if its name says that it is the reading."""
    readings = [key for key in readings_beside(unit) if not READING_WORDS.isdisjoint(words_of(key)[-1:])]
    if len(readings) == 1 and not any(value.unit == unit.content for value in result.values[:LEAVES_MAX]):
        result.doubt("unit_field").concerns(unit.path).suggest("value_field", readings[0])
