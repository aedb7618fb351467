"""The layout of an output's database, and how fast it grows. docs/reference/outputs.md gives the method."""

import math
from typing import Final

from gateway.common.settings.groups.output import OutputRow
from gateway.common.util.units import figure

# Sizes in PostgreSQL, with the indexes
NARROW_ROW_BYTES: Final = 131
SET_ROW_BYTES: Final = 140  # without its numbers
CELL_BYTES: Final = 9
SET_TAGS_MIN, SET_TAGS_MAX = 4, 60
USUAL_TAGS: Final = 8  # in a message, where that is not known
PAYLOAD_BYTES_PER_VALUE: Final = 25  # assumed for an estimate
DAY_S: Final = 86_400


def postgresql_bytes(tags_per_message: float) -> int:
    """Return the size of a number in new tables, if the values of a message share their time."""
    if tags_per_message < SET_TAGS_MIN:
        return NARROW_ROW_BYTES
    rows = math.ceil(tags_per_message / SET_TAGS_MAX)
    return math.ceil(CELL_BYTES + rows * SET_ROW_BYTES / tags_per_message)


def growth_text(bytes_per_value: int, values_per_s: float) -> str:
    day_gb = bytes_per_value * values_per_s * DAY_S / 1e9
    rate = f"{figure(values_per_s, 6)} values/s"
    year = f"{figure(day_gb * 0.365)} TB" if day_gb * 365 >= 999 else f"{figure(day_gb * 365)} GB"
    return f"about {bytes_per_value} bytes a value: {figure(day_gb)} GB a day and {year} a year at {rate}"


def growth_of(row: OutputRow) -> str:
    growth = growth_text(postgresql_bytes(USUAL_TAGS) if row.is_partitioned else row.database_type.value_bytes, 1000)
    if row.is_partitioned:
        growth += f" with {USUAL_TAGS} in a message, or {NARROW_ROW_BYTES} bytes for single values"
    if not row.offers("retention"):
        return f"the database grows by {growth}, within its own retention"
    kept = (
        f"rows are kept for {row.retention / DAY_S:g} days"
        if row.retention
        else "without a retention, nothing is deleted"
    )
    return f"a new table grows by {growth}; {kept}"


def layout_of(row: OutputRow, way_to_plain: str = "with --no-partitioned and a new --table") -> str:
    """Return what the author of a script or a backup must know about the output's view, or "" if it creates none."""
    if not row.is_partitioned:
        return ""
    return (
        f"Unless a table of that name existed, {row.table} is a view over compact tables. "
        f"Back up the whole database, because pg_dump -t {row.table} saves no rows. "
        f"The last value of each tag is in {row.table}_last. "
        f"For a plain table instead, add the database {way_to_plain}."
    )
