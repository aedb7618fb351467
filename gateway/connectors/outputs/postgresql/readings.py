"""The SQL that reads stored rows as the columns of the view."""

from typing import Final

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


def readings_of_tag(names: Names, is_partitioned: bool) -> str:
    """Select the rows of the tag $1, $2, $3 from the last one up to $4 until $5. A long text gives its first part."""
    is_tag = "gateway = $1 AND source = $2 AND name = $3 AND part <= 1"
    if not is_partitioned:
        columns = "time::timestamptz, tie, value::double precision, value_bool, value_text::text, quality::integer"
        return _around_period(f"SELECT {columns} FROM {names.values} WHERE {is_tag}")
    return f"""\
SELECT {VIEW_COLUMNS}
FROM {names.tags} AS tag, LATERAL (
{_around_period(f"SELECT * FROM {names.data} WHERE tag_id = tag.id")}
) AS data WHERE {is_tag}"""


def _around_period(rows: str) -> str:
    """Older partitions are read only if the week before the period has no row."""
    last = "ORDER BY time DESC, tie DESC LIMIT 1"
    return f"""\
    (({rows} AND time <= $4 AND time > $4 - interval '7 days' {last})
    UNION ALL ({rows} AND time <= $4 - interval '7 days' {last}) LIMIT 1)
    UNION ALL {rows} AND time > $4 AND time <= $5"""
