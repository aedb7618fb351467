"""Read cells as people type them, and as spreadsheets copy and save them."""

import re
import unicodedata
from collections.abc import Callable, Container, Iterable, Mapping
from typing import Final

from gateway.common.settings.groups.source_tags import SOURCE_HEADINGS
from gateway.common.settings.plc.scaling import number_of
from gateway.common.settings.plc.tag_table import (
    TAGS_MAX,
    ColumnOf,
    TagError,
    cells_of_lines,
    columns_of,
    decode,
    find_header,
    plain,
)
from gateway.common.util.safe_csv import may_be_formula
from gateway.manage.tag_editing.table import Cells
from gateway.manage.tag_import import workbook
from gateway.manage.tag_import.columns import ALL_HEADINGS, GERMAN_HEADINGS
from gateway.manage.tag_import.large_file import BYTES_MAX
from gateway.manage.tag_import.scales import NUMBER_COLUMNS, doubtful_numbers

_HEADER_LINES_MAX: Final = 40


def plain_cell(column: str, typed: str, before: str) -> str:
    """Write a number with a decimal point. Another spelling of the number in ``before`` is no change."""
    if composed(typed) == composed(before):  # a node id may end with a space
        return before
    text = typed.strip()
    if column not in NUMBER_COLUMNS or not text:
        return text
    text = number_text(text)
    try:
        number = number_of(column, text)
        return before if before and number == number_of(column, before) else text.replace(",", ".")
    except TagError:
        return text  # the table's check names the fault


def number_text(typed: str) -> str:
    return typed.strip().replace("\N{MINUS SIGN}", "-")


def doubtful_among(rows: Iterable[Mapping[str, str]]) -> set[str]:
    """Return the numbers of these rows that may have thousands, such as 1.000 beside 0,25."""
    return doubtful_numbers({number_text(cells.get(column, "")) for cells in rows for column in NUMBER_COLUMNS})


def composed(text: str) -> str:
    """A Mac may save Ö as an O and two dots, which is still the same name."""
    return unicodedata.normalize("NFC", text)


def without_formula(cell: str) -> str:
    """Keep a spreadsheet from running a text that a device has chosen. ``read_cells`` takes this back."""
    return f"'{cell}" if may_be_formula(cell.lstrip("'")) else cell


def texts_of(file: bytes | str, say_guess: Callable[[str], None]) -> list[str]:
    """Return the text of a file, or of each sheet of a workbook. Raises TagError."""
    if len(file) > BYTES_MAX:
        raise TagError(f"it is larger than {BYTES_MAX >> 20} MiB")
    if isinstance(file, str):
        return [file]
    return list(workbook.sheets_of(file).values()) if workbook.is_workbook(file) else [decode(file, say_guess)]


def headings_for(columns: Container[str]) -> dict[str, str]:
    """Return the plain headings that a file can have for these columns, each with its column."""
    return {heading: column for heading, column in (ALL_HEADINGS | SOURCE_HEADINGS).items() if column in columns}


def with_own_headings(text: str, column_of: ColumnOf) -> str:
    """Translate German headings. A table that also has other headings is a vendor's, and stays as it is."""
    lines = text.split("\n", _HEADER_LINES_MAX)
    for at, line in enumerate(lines[:_HEADER_LINES_MAX]):
        translated = re.sub(r"\w+", lambda word: GERMAN_HEADINGS.get(plain(word[0]), word[0]), line)
        if found := find_header(translated, lambda cells: _is_header(cells, column_of)):
            if all(column_of(heading) is not None for heading in found[0] if heading):
                lines[at] = translated
            break
    return "\n".join(lines)


def columns_in(text: str, column_of: ColumnOf) -> list[str | None]:
    """Return the column of each heading, or nothing if the text has no header."""
    found = find_header(text, lambda cells: _is_header(cells, column_of))
    return [] if found is None else [column_of(heading) for heading in found[0]]


def read_cells(text: str, column_of: ColumnOf) -> list[Cells]:
    """Read a table with a name or an address, and any of the other columns. Raises TagError."""
    found = find_header(text, lambda cells: _is_header(cells, column_of))
    if found is None:
        raise TagError("no header was found: expected the column name or address, and a column to change")
    header, lines = found
    columns = columns_of(header, column_of, "correct its heading, or call it comment")
    identity = "address" if "address" in columns else "name"
    rows: list[Cells] = []
    for cells in cells_of_lines(lines, header, columns, required=[identity]):
        if len(rows) == TAGS_MAX:
            raise TagError(f"a machine can have {TAGS_MAX} tags")
        rows.append({column: _unguarded(cell) for column, cell in cells.items()})
    if not rows:
        raise TagError("it has no tags")
    return rows


def _unguarded(cell: str) -> str:
    is_guarded = cell.startswith("'") and without_formula(cell[1:]) == cell
    return cell[1:] if is_guarded else cell


def _is_header(cells: list[str], column_of: ColumnOf) -> bool:
    columns = {column_of(cell) for cell in cells} - {None, ""}
    return len(columns) > 1 and not columns.isdisjoint(("name", "address"))
