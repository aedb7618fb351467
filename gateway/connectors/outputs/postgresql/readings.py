"""The SQL that reads stored rows as the columns of the view."""

from typing import Final

from gateway.connectors.outputs.postgresql.cells import NO_QUALITY
from gateway.connectors.outputs.postgresql.names import Names

VALUE_COLUMNS: Final = {
    "time": "timestamptz",
    "gateway": "text",
    "source": "text",
    "name": "text",
    "value": "double precision",
    "value_integer": "numeric",
    "value_bool": "boolean",
    "value_text": "text",
    "quality": "integer",
    "unit": "text",
    "error": "text",
    "tie": "integer",
    "part": "integer",
}
VIEW_COLUMNS: Final = """\
data.time, tag.gateway, tag.source, tag.name, data.value,
    CASE WHEN data.value IS NOT NULL AND left(data.value_text, 1) <> ' ' THEN data.value_text::numeric END
        AS value_integer, data.value_bool,
    CASE WHEN data.value IS NULL THEN data.value_text
        WHEN left(data.value_text, 1) = ' ' THEN substr(data.value_text, 2) END AS value_text, data.quality,
    CASE WHEN data.quality IS NOT NULL THEN nullif(coalesce(data.note, tag.unit), '') END AS unit,
    CASE WHEN data.quality IS NULL THEN data.note END AS error, data.tie, tag.part"""
CELL_COLUMNS: Final = {
    "value": "double precision[]",
    "quality": "bigint[]",
    "value_bool": "boolean[]",
    "value_text": "text[]",
    "note": "text[]",
}
_STORED: Final = "time, tie, " + ", ".join(CELL_COLUMNS)
_LAST: Final = "ORDER BY time DESC, tie DESC LIMIT 1"


def has_cell(row: str, place: str, suffix: str = "") -> str:
    cells = (f"{row}.{name}{suffix}[{place}] IS NOT NULL" for name in ("value", "value_bool", "quality"))
    return f"({' OR '.join(cells)})"


def _cell(name: str, suffix: str = "") -> str:
    """Return the expression for what a narrow row would have in this column."""
    cell = f"stored.{name}{suffix}[tag.place]"
    return f"nullif(coalesce({cell}, 192), {NO_QUALITY})::integer" if name == "quality" else cell


def all_rows(names: Names, has_sets: bool) -> str:
    """Select the view's rows.

    The two kinds of rows are united before the join, so that a condition on the tags can use the keys of both.
    """
    if not has_sets:
        return f"SELECT {VIEW_COLUMNS}\nFROM {names.data} AS data JOIN {names.tags} AS tag ON tag.id = data.tag_id"
    no_arrays = ", ".join(f"NULL::{kind} AS {name}_array" for name, kind in CELL_COLUMNS.items())
    no_columns = "NULL::double precision, NULL::integer, NULL::boolean, NULL::text, NULL::text"
    either = ",\n    ".join(
        f"CASE WHEN tag.place IS NULL THEN stored.{name} ELSE {_cell(name, '_array')} END AS {name}"
        for name in CELL_COLUMNS
    )
    return f"""\
SELECT {VIEW_COLUMNS}
FROM (
    SELECT tag_id AS key, {_STORED}, {no_arrays} FROM {names.data}
    UNION ALL SELECT set_id, time, tie, {no_columns}, {", ".join(CELL_COLUMNS)} FROM {names.sets}
) AS stored JOIN {names.tags} AS tag ON coalesce(tag.set_id, tag.id) = stored.key,
LATERAL (SELECT stored.time, stored.tie, {either}) AS data
WHERE tag.place IS NULL OR {has_cell("stored", "tag.place", "_array")}"""


def _narrow_rows(names: Names) -> str:
    return f"SELECT {_STORED} FROM {names.data} WHERE tag_id = tag.id"


def _cells(names: Names) -> str:
    columns = ", ".join(f"{_cell(name)} AS {name}" for name in CELL_COLUMNS)
    return f"""SELECT time, tie, {columns}
        FROM {names.sets} AS stored WHERE set_id = tag.set_id AND {has_cell("stored", "tag.place")}"""


def _last_cell(names: Names, latest: str) -> str:
    return f"""\
(SELECT cell.* FROM (
        SELECT * FROM {names.days} WHERE tag.set_id IS NOT NULL AND tag_id = tag.id AND day <= {latest}
        ORDER BY day DESC
    ) AS period, LATERAL (
        {_cells(names)} AND time >= period.since AND time <= least(period.until - interval '1 microsecond', {latest})
        {_LAST}
    ) AS cell ORDER BY day DESC LIMIT 1)"""


def last_rows(names: Names, has_sets: bool) -> str:
    """Older partitions are read only for a tag without a recent value. A time in the future would stay the last for
    ever. Each part of a long text is a tag, so the rank leaves out the parts of earlier texts.
    """
    tomorrow, narrow = "now() + interval '1 day'", _narrow_rows(names)
    choices = [_last_cell(names, tomorrow), _last_cell(names, "'infinity'")] if has_sets else []
    choices += [
        f"({narrow} AND time BETWEEN now() - interval '7 days' AND {tomorrow} {_LAST})",
        f"({narrow} AND time < now() {_LAST})",
        f"({narrow} {_LAST})",
    ]
    return f"""\
SELECT {", ".join(VALUE_COLUMNS)} FROM (
SELECT {VIEW_COLUMNS},
    rank() OVER (PARTITION BY gateway, source, name ORDER BY time > {tomorrow}, time DESC, tie DESC)
FROM {names.tags} AS tag, LATERAL (
    {_united(choices)}
    LIMIT 1
) AS data) AS parts WHERE rank = 1"""


def _united(selections: list[str]) -> str:
    return "\n    UNION ALL ".join(selections)


def readings_of_tag(names: Names, is_partitioned: bool, has_sets: bool) -> str:
    """Select the rows of the tag $1, $2, $3 from the last one up to $4 until $5. A long text gives its first part.

    Older partitions are read only if the week before the period has no row.
    """
    is_tag = "gateway = $1 AND source = $2 AND name = $3 AND part <= 1"
    columns = "time::timestamptz, tie, value::double precision, value_bool, value_text::text, quality::integer"
    rows = _narrow_rows(names) if is_partitioned else f"SELECT {columns} FROM {names.values} WHERE {is_tag}"
    before = [_last_cell(names, "$4")] if has_sets else []
    before += [
        f"({rows} AND time <= $4 AND time > $4 - interval '7 days' {_LAST})",
        f"({rows} AND time <= $4 - interval '7 days' {_LAST})",
    ]
    within = [f"{rows} AND tag.set_id IS NULL", _cells(names)] if has_sets else [rows]
    found = _united(
        [f"({_united(before)} LIMIT 1)", *(f"{one} AND time > $4 AND time <= $5 AND $4 < $5" for one in within)]
    )
    if not is_partitioned:
        return found
    return f"SELECT {VIEW_COLUMNS}\nFROM {names.tags} AS tag, LATERAL (\n    {found}\n) AS data WHERE {is_tag}"
