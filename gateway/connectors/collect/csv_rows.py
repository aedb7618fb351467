"""Write the values of a message as CSV rows. mypyc compiles this module, since it handles each value."""

import json
from collections.abc import Iterable
from functools import lru_cache
from math import isfinite
from typing import Any, Final

from gateway.common.util.safe_csv import TimeText, csv_cell, csv_line, encoded_line, utc_text
from gateway.connectors.collect.value_table import Entry, Values

COLUMNS: Final = (
    "time",
    "topic",
    "metric",
    "value",
    "datatype",
    "unit",
    "quality",
    "historical",
    "arrived",
    "clock",
    "id",
    "note",
)
HEADER: Final = csv_line(COLUMNS)
_CACHED_TAGS_MAX: Final = 16_384  # whose cells are kept
_CACHED_CHARS_MAX: Final = 256  # of the name and the unit of such a tag


def lines_of(entry: Entry, rows: list[Values], time_text: TimeText = utc_text) -> list[bytes]:
    """Return the encoded CSV rows of a message's values. What they have in common is formatted once."""
    about_message = f"{time_text(entry.arrived)},{csv_cell(entry.clock)},{csv_cell(entry.id)}"
    last_time: object = None
    last_topic: object = None
    place_cells = ""
    lines = []
    for row in rows:
        time, topic = row.get("timestamp") or entry.time, row.get("topic", entry.topic)
        if time != last_time or topic != last_topic:
            last_time, last_topic, place_cells = time, topic, f"{time_text(time)},{csv_cell(topic)}"
        name, unit, note = row.get("name"), row.get("unit"), row.get("note")
        is_short = len(name or "") + len(unit or "") <= _CACHED_CHARS_MAX
        cells_around = _cached_cells_around if is_short else _cells_around
        before, after = cells_around(name, row.get("datatype"), unit, row.get("quality"), row.get("historical"))
        note_cell = csv_cell(note) if note else ""
        line = f"{place_cells},{before},{_value_cell(row.get('value'))},{after},{about_message},{note_cell}"
        lines.append(encoded_line(line))
    return lines


def _value_cell(value: Any) -> str:
    if type(value) is float and isfinite(value):
        return repr(value)
    return csv_cell(json.dumps(value, ensure_ascii=False) if isinstance(value, (list, dict)) else value)


def with_gateway(lines: Iterable[bytes], name: str) -> list[bytes]:
    """Add the cell that the export of a central gateway has."""
    ending = encoded_line(f",{csv_cell(name)}")
    return [line.removesuffix(b"\r\n") + ending for line in lines]


def _cells_around(name: Any, *description: Any) -> tuple[str, str]:
    """Return the cell before a value, and the joined cells after it."""
    return csv_cell(name), ",".join([csv_cell(cell) for cell in description])


_cached_cells_around: Final = lru_cache(_CACHED_TAGS_MAX)(_cells_around)
