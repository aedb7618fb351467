"""Read cells as people type them, and as spreadsheets copy and save them."""

import io
import re
import unicodedata
from collections.abc import Container, Iterable, Mapping
from itertools import islice

from gateway.common.errors import reraised
from gateway.common.settings.groups.source_tags import SOURCE_HEADINGS
from gateway.common.settings.plc.scaling import number_of
from gateway.common.settings.plc.tag_table import (
    TAGS_MAX,
    ColumnOf,
    Lines,
    TagError,
    cells_of_lines,
    columns_of,
    decode,
    find_header,
    plain,
    rows_of,
)
from gateway.manage.tag_editing.table import Cells
from gateway.manage.tag_import import workbook
from gateway.manage.tag_import.account import ROWS_MAX
from gateway.manage.tag_import.columns import ALL_HEADINGS, GERMAN_HEADINGS
from gateway.manage.tag_import.damaged_cells import require_split, require_unshifted
from gateway.manage.tag_import.grid import (
    COLUMNS_MAX,
    is_total,
    locate_header,
    require_small,
    unguarded,
    without_formula,
)
from gateway.manage.tag_import.large_file import BYTES_MAX
from gateway.manage.tag_import.remark_columns import is_download, own_headings
from gateway.manage.tag_import.scales import NUMBER_COLUMNS, doubtful_numbers, number_text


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


def doubtful_among(rows: Iterable[Mapping[str, str]]) -> set[str]:
    """Return the numbers of these rows that may have thousands, such as 1.000 beside 0,25."""
    return doubtful_numbers({number_text(cells.get(column, "")) for cells in rows for column in NUMBER_COLUMNS})


def is_sum_of(cell: str, others: Iterable[str]) -> bool:
    """Tell whether a cell has the sum of several other numbers."""
    try:
        parts = [number_of("", number_text(other)) for other in others if other]
        total = number_of("", number_text(cell))
    except TagError:
        return False
    return sum(map(bool, parts)) > 1 and total == sum(parts)


def composed(text: str) -> str:
    """A Mac may save Ö as an O and two dots, which is still the same name."""
    return unicodedata.normalize("NFC", text)


def guarded(column: str, cell: str) -> str:
    """Return a cell as a CSV download has it: no text can pass for a formula, and a number stays the same number."""
    is_number = column in (*NUMBER_COLUMNS, "no_value") and re.fullmatch(r"[+-]?[0-9.,]+([eE][+-]?[0-9]+)?", cell)
    if not is_number:
        return without_formula(cell)
    may_be_thousands = re.fullmatch(r"[+-]?[0-9]+[.,][0-9]{3}", cell)
    return cell + "0" if may_be_thousands else cell


def texts_of(file: bytes | str) -> dict[str, str]:
    """Return the text of a file, or that of each sheet of a workbook by its name. Raises TagError."""
    if len(file) > BYTES_MAX:
        raise TagError(f"it is larger than {BYTES_MAX >> 20} MiB")
    if isinstance(file, str):
        texts = {"": file}
    else:
        texts = workbook.sheets_of(file) if workbook.is_workbook(file) else {"": decode(file)}
    for text in texts.values():
        require_small(text)
        require_split(text, is_download)
    return texts


def table_in(file: bytes | str, column_of: ColumnOf) -> str:
    """Return the text of the file or the sheet that has some of our headings, or else "". Raises TagError."""
    texts = texts_of(file)
    with_tags = [sheet for sheet, text in texts.items() if columns_in(with_own_headings(text, column_of), column_of)]
    if len(with_tags) > 1:
        raise TagError(f"it has tags on the sheets {', '.join(map(repr, with_tags))}: keep only one of these sheets")
    return texts[with_tags[0]] if with_tags else ""


def headings_for(columns: Container[str]) -> dict[str, str]:
    """Return the plain headings that a file can have for these columns, each with its column."""
    return {heading: column for heading, column in (ALL_HEADINGS | SOURCE_HEADINGS).items() if column in columns}


def with_own_headings(text: str, column_of: ColumnOf) -> str:
    """Translate German headings, and call remarks comments. A vendor's table has other headings, and stays as it is.

    Raises TagError.
    """

    def is_header(cells: list[str]) -> bool:
        return _is_header([GERMAN_HEADINGS.get(plain(cell), cell) for cell in cells], column_of)

    place = locate_header(text, is_header)
    if place is None:
        return text
    rows = (cells for number, cells in rows_of(text, place.separator) if number >= place.line)
    headings = next(rows)
    lines = [cells for cells in islice(rows, ROWS_MAX) if cells != headings]
    width = max(map(len, [headings, *lines]))
    padded = headings + [""] * (width - len(headings))
    own = own_headings(padded[:COLUMNS_MAX], lines, column_of)
    if own is None or list(filter(None, own)) == list(filter(None, headings)):
        return text
    texts = list(io.StringIO(text, newline=""))
    header = texts[place.line - 1].strip()
    return "".join(place.separator.join(own) + "\n" if line.strip() == header else line for line in texts)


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
    if any(header[COLUMNS_MAX:]):
        raise TagError(f"it has more than {COLUMNS_MAX} columns")
    columns = columns_of(header, column_of, "correct its heading, or call it comment")
    identity = "address" if "address" in columns else "name"
    place = locate_header(text, lambda cells: cells == header)
    if place is not None and place.separator == ",":
        lines = _unshifted(lines, columns)
    rows: list[Cells] = []
    for cells in cells_of_lines(_without_sums(lines, columns), header, columns, required=[identity]):
        if len(rows) == TAGS_MAX:
            raise TagError(f"a machine can have {TAGS_MAX} tags")
        rows.append({column: unguarded(cell) for column, cell in cells.items()})
    if not rows:
        raise TagError("it has no tags")
    return rows


def _unshifted(lines: Lines, columns: list[str | None]) -> Lines:
    """Raises TagError."""
    for number, cells in lines:
        with reraised(TagError, as_=TagError, about=f"line {number}"):
            require_unshifted(columns, cells)
        yield number, cells


def _without_sums(lines: Lines, columns: list[str | None]) -> Lines:
    """Leave out a row such as Total that lacks the address which the table's other rows have."""
    for number, cells in lines:
        given = dict(zip(columns, cells, strict=False))
        if "address" not in columns or given.get("address") or not is_total(given.get("name", ""), ""):
            yield number, cells


def _is_header(cells: list[str], column_of: ColumnOf) -> bool:
    columns = {column_of(cell) for cell in cells} - {None, ""}
    return len(columns) > 1 and not columns.isdisjoint(("name", "address"))
