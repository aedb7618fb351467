"""Sort the lines of a CSV export into a table with a column for each tag, in the order of their times.

The rows wait in a temporary database, because the columns are known only at the end. mypyc compiles this module.
"""

import json
import sqlite3
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from datetime import datetime
from functools import lru_cache
from pathlib import Path
from typing import Final, NamedTuple, final

from gateway.common.util.safe_csv import original_text
from gateway.values.model import BAD
from sparkplug.topic import COMMANDS, node_topic

ROWS_MAX: Final = 1_048_575  # Excel's, without the headings
TAGS_MAX: Final = 16_382  # Excel's columns, without those of the time and its zone
ALL_TAGS_MAX: Final = 100_000  # of all sheets
VALUES_MAX: Final = 3_000_000  # which take a Raspberry Pi some minutes
NOTES_MAX: Final = 1000
_ROW_SPAN_S: Final = 1.0  # a poll takes several requests, so the times of its values differ a little
_ADVICE: Final = "choose one machine or a shorter period, or export as CSV"


class TooLargeError(Exception):
    """The values do not fit into a sheet."""


def too_many_values() -> str:
    return f"the period has more than {VALUES_MAX:,} values, too many for a workbook: {_ADVICE}"


def too_many_rows() -> str:
    return f"the period has more than {ROWS_MAX:,} rows, which is Excel's limit: {_ADVICE}"


class Column(NamedTuple):
    source: str
    tag: str
    unit: str
    sheet: str = ""


type Reading = Sequence[str]  # the cells "value", "datatype" and "quality" of the CSV export


class SheetRow(NamedTuple):
    time: float  # UTC seconds
    readings: dict[Column, Reading]


class Note(NamedTuple):
    time: float | None
    topic: str
    text: str


@final
class Pivot:
    def __init__(self, database: Path, sheet_of: Callable[[str, str], str] = lambda topic, line: "") -> None:
        self._sheet_of = sheet_of
        self._sheet = ""  # of the last line
        self._source: str | None = ""
        self._widths = Counter[str]()  # by sheet
        self.notes: list[Note] = []
        self.notes_left_out = 0
        self._row_count = 0
        self._values = 0
        self._columns: dict[Column, int] = {}  # numbered as they appear
        self._numbered: list[Column] = []  # the same, once they are finished
        self._only_ends: dict[int, float] = {}  # the columns that have nothing but an end mark so far, with its time
        self._last_columns: dict[tuple[str, str, str], tuple[str, int]] = {}  # the unit and number of each tag
        self._message = ("", "")  # the topic and the id of the last line
        self._message_values: list[tuple[float, int, Reading]] = []  # each with its time and its column's number
        self._database = sqlite3.connect(database)
        self._database.executescript(
            "PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF;"
            "CREATE TABLE rows (sheet TEXT, time REAL, number INTEGER, readings TEXT,"
            " PRIMARY KEY (sheet, time, number)) WITHOUT ROWID"
        )

    def add(self, line: Sequence[str]) -> None:
        """Take the cells of the next line of the export. Raises TooLargeError."""
        (
            time_text,
            topic,
            tag,
            text,
            datatype,
            unit,
            quality,
            _historical,
            _arrived,
            _clock,
            message_id,
            note,
            *named,
        ) = line
        gateway = "".join(named)  # of an admitted line
        if (topic, message_id) != self._message:
            self._end_message()
            self._message = (topic, message_id)
            self._sheet = self._sheet_of(original_text(topic), original_text(gateway))
            self._source = _source_of(topic)
            if gateway and self._source is not None:
                self._source = f"{gateway} {self._source}"
        time, source = _seconds(time_text), self._source
        if source is None:
            return
        if time is None or not tag:
            self._note(Note(time, topic, note or "a value without a name or a time"))
            return
        self._values += 1
        if self._values > VALUES_MAX:
            raise TooLargeError(too_many_values())
        next_number = len(self._columns)
        number = self._column_number(source, tag, unit)
        if number == next_number and not text and quality == str(BAD):
            self._only_ends[number] = time
        else:
            self._only_ends.pop(number, None)
        self._message_values.append((time, number, (text, datatype, quality)))

    def finish(self) -> None:
        """Call this after the last line. A series that only ends in the period gets a note in place of a column."""
        self._end_message()
        numbered = self._numbered = list(self._columns)
        for number, time in self._only_ends.items():
            column = numbered[number]
            self._note(Note(time, column.source, f"{column.tag} has no value, only one bad mark, as at its end"))

    def _end_message(self) -> None:
        """The values of a message share a row, unless a tag repeats or their times differ. Raises TooLargeError."""
        row: dict[int, Reading] = {}
        row_time = 0.0
        for time, column, reading in sorted(self._message_values, key=lambda value: value[0]):
            if row and (column in row or time - row_time >= _ROW_SPAN_S):
                self._store(row_time, row)
                row = {}
            if not row:
                row_time = time
            row[column] = reading
        if row:
            self._store(row_time, row)
        self._message_values.clear()

    def columns(self) -> dict[str, list[Column]]:
        """Return the columns by sheet. Those of each source are together, in the order in which it has sent them."""
        shown = (column for column, number in self._columns.items() if number not in self._only_ends)
        by_sheet: dict[str, list[Column]] = {}
        for column in sorted(shown, key=lambda column: column.source):
            by_sheet.setdefault(column.sheet, []).append(column)
        return by_sheet

    def rows(self, sheet: str) -> Iterator[SheetRow]:
        numbered = self._numbered
        query = "SELECT time, readings FROM rows WHERE sheet = ? ORDER BY time, number"
        for time, text in self._database.execute(query, (sheet,)):
            stored = ((int(number), cells) for number, cells in json.loads(text).items())
            readings = {numbered[number]: cells for number, cells in stored if number not in self._only_ends}
            if readings:
                yield SheetRow(time, readings)

    def sample_times(self) -> list[float]:
        """Return the first and the last time of each day, which shows each change of a time zone."""
        days = self._database.execute("SELECT min(time), max(time) FROM rows GROUP BY CAST(time / 86400 AS INTEGER)")
        return [time for day in days for time in day]

    def close(self) -> None:
        self._database.close()

    def _column_number(self, source: str, tag: str, own_unit: str) -> int:
        """A value without a unit, such as a bad value, belongs to the tag's latest column."""
        last_unit, last_number = self._last_columns.get((source, tag, self._sheet), ("", None))
        if last_number is not None and own_unit in ("", last_unit):
            return last_number
        column = Column(source, tag, own_unit, self._sheet)
        if column not in self._columns:
            self._columns[column] = len(self._columns)
            self._widths[self._sheet] += 1
            if self._widths[self._sheet] > TAGS_MAX:
                raise TooLargeError(f"the period has more than {TAGS_MAX:,} tags, which is Excel's limit: {_ADVICE}")
            if len(self._columns) > ALL_TAGS_MAX:
                raise TooLargeError(f"the period has more than {ALL_TAGS_MAX:,} tags: {_ADVICE}")
        self._last_columns[source, tag, self._sheet] = (own_unit, self._columns[column])
        return self._columns[column]

    def _store(self, time: float, readings: dict[int, Reading]) -> None:
        self._row_count += 1
        if self._row_count > ROWS_MAX:
            raise TooLargeError(too_many_rows())
        row = (self._sheet, time, self._row_count, json.dumps(readings))
        self._database.execute("INSERT INTO rows VALUES (?, ?, ?, ?)", row)

    def _note(self, note: Note) -> None:
        is_about_history = not note.topic
        if is_about_history or len(self.notes) < NOTES_MAX:
            self.notes.append(note)
        else:
            self.notes_left_out += 1


@lru_cache(1)  # the values of a message mostly have one time
def _seconds(text: str) -> float | None:
    try:
        return datetime.fromisoformat(text).timestamp() if text.endswith("Z") else None
    except ValueError:
        return None


def _source_of(topic: str) -> str | None:
    """A Sparkplug device's births and data are one source. Commands are no values, and have none."""
    parsed = node_topic(topic)
    if parsed is None:
        return topic
    if parsed.type in COMMANDS:
        return None
    _, group, _, *node_and_device = topic.split("/")
    return "/".join((group, *node_and_device))
