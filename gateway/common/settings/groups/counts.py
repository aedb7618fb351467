"""The counts of replaced meters, from which their successors count on under the same topic or in the same input.

A count is kept as the device sends it, before the scale. So it follows every later change of the scale.
"""

import json
from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime
from decimal import Decimal
from typing import Any, Final, NamedTuple, final

from gateway.common.base.source_tags import SPARKPLUG, is_of_source
from gateway.common.settings.groups.source_tags import SourceTag, tag_set_of
from gateway.common.settings.kinds import ValueKind
from gateway.common.settings.plc.scaling import number_of
from gateway.common.settings.plc.tag_table import TagError
from gateway.common.util.safe_csv import utc_text

COUNTS_MAX: Final = 500  # of one machine
_TIMES: Final = ("since", "until")


class Count(NamedTuple):
    """Times are UTC ms.

    A PLC's values are scaled before they are stored. Those from ``since`` to ``until`` lack the stored amount
    ``lacking``, which a resend adds.
    """

    field: str  # the address of a device's value, or the name of a PLC's tag
    add: str
    since: int  # the arrival of the new meter's first value
    topic: str = ""  # on which a device sends it; for Sparkplug that of the data
    until: int = 0
    lacking: str = ""


def number_text(number: Decimal) -> str:
    """Return a number as a cell of a table can have it."""
    return f"{number:.15f}".rstrip("0").rstrip(".")


def table_of_count(count: Count) -> dict[str, str]:
    """Return a count as the file has it."""
    return {key: utc_text(cell) if key in _TIMES else cell for key, cell in count._asdict().items() if cell}


def carried(counts: Iterable[Count], field: str, topic: str = "") -> Decimal:
    """Return what all former meters of a value have counted."""
    return sum((Decimal(count.add) for count in counts if (count.field, count.topic) == (field, topic)), Decimal(0))


def with_counts(filter: str, series: str, tags: Sequence[SourceTag], counts: Iterable[Count]) -> tuple[SourceTag, ...]:
    """Return the table of a filter with the counts of its topics added to the offsets."""
    rows = tuple(tags)
    for count in (count for count in counts if count.topic and is_of_source(filter, count.topic)):
        row = _row_in_force(filter, series, rows, count)
        offset = number_of("offset", row.offset or "0") + Decimal(count.add) * number_of("scale", row.scale or "1")
        others = (tag for tag in rows if (tag.address, tag.topic) != (row.address, row.topic))
        rows = (*others, row._replace(offset=number_text(offset)))
    return rows


def _row_in_force(filter: str, series: str, tags: Sequence[SourceTag], count: Count) -> SourceTag:
    """Return what applies to a count's value, as a row for its topic alone."""
    topic = "/".join(count.topic.split("/")[4:]) if count.topic.startswith(SPARKPLUG) else count.topic
    rule = tag_set_of(filter, series, tags).for_topic(count.topic).rule_of(count.field)
    if rule is None:
        return SourceTag(count.field, count.field, topic)
    name, address, scale, offset, unit, _ = rule.cells()
    return SourceTag(name, address, topic, scale, offset, unit, "" if rule.is_stored else "no")


@final
class Counts(ValueKind):
    allowed = f"at most {COUNTS_MAX} tables with field, add and since, as forebay source replace writes them"

    def parse(self, value: object) -> tuple[Count, ...]:
        if not isinstance(value, list) or len(value) > COUNTS_MAX:
            raise ValueError
        return tuple(map(_count_of, value))

    def show(self, value: object) -> str:
        assert isinstance(value, tuple)
        tables = (
            ", ".join(f"{key} = {json.dumps(cell, ensure_ascii=False)}" for key, cell in table_of_count(count).items())
            for count in value
        )
        return "[" + ", ".join(f"{{ {table} }}" for table in tables) + "]"


def _count_of(given: object) -> Count:
    """Raises ValueError."""
    if not isinstance(given, Mapping) or not all(isinstance(cell, str) for cell in given.values()):
        raise ValueError
    cells: dict[str, Any] = dict(given)
    try:
        cells |= {key: round(1000 * datetime.fromisoformat(cells[key]).timestamp()) for key in _TIMES if key in cells}
        cells |= {key: number_text(number_of(key, cells[key])) for key in ("add", "lacking") if key in cells}
        return Count(**cells)
    except TypeError, TagError:
        raise ValueError from None
