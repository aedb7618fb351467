"""The process that writes a workbook: ``writer FILE ZONE [MACHINES]``, with the CSV export on stdin.

MACHINES is a JSON file with the filters of ``sheets``. Each machine then gets a sheet.

It prints the number of rows, or else why it has failed. Its temporary files lie beside the workbook.
"""

import contextlib
import csv
import json
import re
import sqlite3
import sys
import tempfile
from collections import Counter
from collections.abc import Iterable, Iterator
from datetime import UTC, datetime, tzinfo
from itertools import islice
from pathlib import Path
from typing import Any, Final, NamedTuple

from openpyxl import Workbook
from openpyxl.cell import WriteOnlyCell
from openpyxl.styles import Alignment, Font, PatternFill
from openpyxl.utils import get_column_letter
from openpyxl.utils.datetime import to_excel

from gateway.common.base.wording import natural_order
from gateway.common.system import out_of_memory
from gateway.common.util.safe_csv import original_text
from gateway.common.util.times import zone_named, zone_text
from gateway.manage.spreadsheet.pivot import Column, Pivot, Reading, SheetRow, TooLargeError
from gateway.manage.spreadsheet.sheet_rows import NO_STYLE, Content, cell_xml, copy_with_rows, row_xml
from gateway.manage.spreadsheet.sheets import NOTES_TITLE, OTHERS, MachineFilter, SheetChoice, titles_of
from gateway.values.model import GOOD, UNCERTAIN

_TIME_FORMAT: Final = "yyyy-mm-dd hh:mm:ss.000"
_TIME_WIDTH: Final = 24
_VALUE_WIDTH: Final = 16
_TEXT_CHARS_MAX: Final = 32_767  # Excel's, in units of UTF-16
_NOT_IN_XML: Final = re.compile("[\x00-\x08\x0b\x0c\x0e-\x1f\ud800-\udfff\ufffe\uffff]")
_LIKE_ESCAPE: Final = re.compile("_(?=x[0-9A-Fa-f]{4}_)")  # a workbook writes a character as _x0041_
_NUMBER_MAX: Final = 9.99999999999999e307  # Excel's
_EXACT_MAX: Final = 10**15  # Excel rounds a whole number with more digits
_NUMBER_TYPES: Final = ("Int", "UInt", "Float", "Double")
_GOOD: Final = ("", str(GOOD))
_UNCERTAIN: Final = str(UNCERTAIN)
_BAD_FILL: Final = PatternFill("solid", fgColor="FFC7CE")
_UNCERTAIN_FILL: Final = PatternFill("solid", fgColor="FFEB9C")
_LEGEND: Final = (
    "A red cell has bad quality. It holds text, so that sums and averages leave it out.",
    "The last cell of a tag is red too if the tag was removed or renamed, or its machine was removed.",
    "A yellow cell has uncertain quality.",
    "An empty cell means that this message had no value of the tag.",
    "The values of one message share a row if their times lie within a second. The row has the first of these times.",
)


class _Styles(NamedTuple):
    """The workbook's numbers for the styles of the values' cells."""

    time: int
    bad: int
    uncertain: int


def write(lines: Iterable[str], file: Path, zone: tzinfo | None, machines: list[MachineFilter] | None = None) -> int:
    """Return the number of rows. With ``machines``, each gets a sheet. Raises TooLargeError."""
    csv.field_size_limit(2**31 - 1)
    database = file.with_name("rows.db")
    pivot = Pivot(database) if machines is None else Pivot(database, SheetChoice(machines).machine_of)
    with contextlib.closing(pivot):
        for line in islice(csv.reader(lines), 1, None):  # after the header
            pivot.add(line)
        pivot.finish()
        columns = pivot.columns()
        if machines is None or not columns:
            titles = {OTHERS: "Values"}
        else:
            titles = titles_of(sorted(columns, key=lambda machine: (machine == OTHERS, natural_order(machine))))
        zones = list(dict.fromkeys(zone_text(_local(seconds, zone)) for seconds in pivot.sample_times()))
        time_headings = [f"Time ({', '.join(zones)})" if zones else "Time"]
        if len(zones) > 1:  # summer time begins or ends, so a second column tells the repeated hour apart
            time_headings.append("Zone")
        book = Workbook(write_only=True)
        rows_of_sheets = []
        for machine, title in titles.items():
            sheet = book.create_sheet(title)
            headings = _headings(columns.get(machine, []), is_one_machine=machine != OTHERS)
            _add_headings(sheet, [*time_headings, *headings.values()])
            places = {column: place for place, column in enumerate(headings, len(time_headings) + 1)}
            rows_of_sheets.append((sheet, _rows_xml(pivot.rows(machine), places, _styles_of(sheet), zone, zones)))
            sheet.close()  # each open sheet holds a file
        notes = book.create_sheet(NOTES_TITLE)
        _add_notes(notes, pivot, zone)
        _add_full_names(notes, titles)
        without_values = file.with_name("headings.xlsx")
        book.save(without_values)
        return copy_with_rows(without_values, file, {sheet.path.lstrip("/"): rows for sheet, rows in rows_of_sheets})


def _add_headings(sheet: Any, headings: list[str]) -> None:
    for number in range(1, len(headings) + 1):
        sheet.column_dimensions[get_column_letter(number)].width = _TIME_WIDTH if number == 1 else _VALUE_WIDTH
    sheet.freeze_panes = "B2"
    sheet.append([_heading_cell(sheet, heading) for heading in headings])


def _styles_of(sheet: Any) -> _Styles:
    time, bad, uncertain = (WriteOnlyCell(sheet) for _ in _Styles._fields)
    time.number_format, bad.fill, uncertain.fill = _TIME_FORMAT, _BAD_FILL, _UNCERTAIN_FILL
    return _Styles(time.style_id, bad.style_id, uncertain.style_id)


def _rows_xml(
    rows: Iterable[SheetRow], places: dict[Column, int], styles: _Styles, zone: tzinfo | None, zones: list[str]
) -> Iterator[str]:
    """``places`` are the numbers of the columns, from 1."""
    for number, row in enumerate(rows, 2):  # after the headings
        moment = _local(row.time, zone)
        cells = [cell_xml(f"A{number}", to_excel(moment.replace(tzinfo=None)), styles.time)]
        if len(zones) > 1:
            cells.append(cell_xml(f"B{number}", zone_text(moment), NO_STYLE))
        for place, reading in sorted((places[column], reading) for column, reading in row.readings.items()):
            content, style = _shown(reading, styles)
            cells.append(cell_xml(f"{get_column_letter(place)}{number}", content, style))
        yield row_xml(number, cells)


def _add_notes(sheet: Any, pivot: Pivot, zone: tzinfo | None) -> None:
    sheet.column_dimensions["A"].width = sheet.column_dimensions["B"].width = _TIME_WIDTH
    for line in _LEGEND:
        sheet.append([line])
    if not pivot.notes:
        return
    sheet.append([])
    sheet.append([_heading_cell(sheet, heading) for heading in ("Time", "Topic", "Not among the values")])
    for note in pivot.notes:
        when = None if note.time is None else _time_cell(sheet, _local(note.time, zone))
        sheet.append([when, _text_cell(sheet, note.topic), _text_cell(sheet, note.text)])
    if pivot.notes_left_out:
        sheet.append([f"{pivot.notes_left_out:,} further notes are in the CSV export."])


def _add_full_names(sheet: Any, titles: dict[str, str]) -> None:
    if altered := {machine: title for machine, title in titles.items() if machine not in (title, OTHERS)}:
        sheet.append([])
        sheet.append([_heading_cell(sheet, heading) for heading in ("Sheet", "Machine")])
        for machine, title in altered.items():
            sheet.append([_text_cell(sheet, title), _text_cell(sheet, machine)])


def _local(seconds: float, zone: tzinfo | None) -> datetime:
    try:
        return datetime.fromtimestamp(seconds, UTC).astimezone(zone)
    except OverflowError, OSError, ValueError:  # Windows knows no zone near 1970, which a device may state
        return datetime.fromtimestamp(max(0.0, seconds), UTC)


def _headings(columns: list[Column], is_one_machine: bool) -> dict[Column, str]:
    """A machine's sheet names a topic only if another of its topics has the same tag."""
    if not is_one_machine:
        has_one_source = len({column.source for column in columns}) == 1
        return {column: _heading(column, has_one_source) for column in columns}
    sources = Counter(tag for _, tag in {(column.source, column.tag) for column in columns})
    return {column: _heading(column, sources[column.tag] == 1) for column in columns}


def _heading(column: Column, is_tag_enough: bool) -> str:
    tag = original_text(column.tag)
    name = tag if is_tag_enough else f"{original_text(column.source)}: {tag}"
    return f"{name} [{original_text(column.unit)}]" if column.unit else name


def _heading_cell(sheet: Any, text: str) -> Any:
    cell = _text_cell(sheet, text)
    cell.font, cell.alignment = Font(bold=True), Alignment(wrap_text=True, vertical="top")
    return cell


def _time_cell(sheet: Any, moment: datetime) -> Any:
    cell = WriteOnlyCell(sheet, moment.replace(tzinfo=None))
    cell.number_format = _TIME_FORMAT
    return cell


def _text_cell(sheet: Any, text: str) -> Any:
    cell = WriteOnlyCell(sheet, _storable(original_text(text)))
    cell.data_type = "s"  # or else a text could be taken for a formula or an error
    return cell


def _storable(text: str) -> str:
    text = _LIKE_ESCAPE.sub("_x005F_", _NOT_IN_XML.sub("\ufffd", text[:_TEXT_CHARS_MAX]))
    return text.encode("utf-16-le")[: 2 * _TEXT_CHARS_MAX].decode("utf-16-le", errors="ignore")


def _shown(reading: Reading, styles: _Styles) -> tuple[Content, int]:
    """Return the content of a value's cell, and its style."""
    text, datatype, quality = reading
    is_good = quality in _GOOD
    has_value = bool(text) or datatype == "String"
    if not has_value or not (is_good or quality == _UNCERTAIN):
        return _storable(f"bad ({original_text(text)})" if text else "bad"), styles.bad
    number = _number_of(text, datatype)
    content = _storable(original_text(text)) if number is None else number
    return content, NO_STYLE if is_good else styles.uncertain


def _number_of(text: str, datatype: str) -> float | bool | None:
    """Return None for a value that must stay text."""
    if datatype == "Boolean":
        return text == "true"
    if not datatype.startswith(_NUMBER_TYPES):
        return None
    try:
        number = float(text)
    except ValueError:  # an array
        return None
    is_long_integer = "Int" in datatype and abs(number) >= _EXACT_MAX
    return number if abs(number) <= _NUMBER_MAX and not is_long_integer else None


def main() -> None:
    out_of_memory.set_score(out_of_memory.CHORE)
    file, zone = Path(sys.argv[1]), sys.argv[2]
    machines = json.loads(Path(sys.argv[3]).read_bytes()) if len(sys.argv) > 3 else None
    tempfile.tempdir = str(file.parent)
    try:
        with open(sys.stdin.fileno(), encoding="utf-8", errors="replace", newline="") as lines:
            print(write(lines, file, zone_named(zone) if zone else None, machines))
    except TooLargeError as error:
        sys.exit(str(error))
    except (OSError, sqlite3.Error) as error:
        sys.exit(f"the workbook cannot be written: {error}")


if __name__ == "__main__":
    main()
