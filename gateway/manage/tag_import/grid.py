"""Split a file into its header and its lines, within limits."""

import contextlib
from collections.abc import Callable
from itertools import islice
from typing import Final, NamedTuple

from gateway.common.settings.plc.tag_table import SEPARATORS, TagError, plain, rows_of
from gateway.common.util.safe_csv import may_be_formula
from gateway.manage.tag_import.account import NOTE, ROWS_MAX, UNREADABLE, Account, LimitError

LINES_MAX: Final = 200_000  # with the empty ones, and the start values of a source
COLUMNS_MAX: Final = 256
CELLS_MAX: Final = 1_500_000
_TOTALS: Final = ("total", "totals", "grandtotal", "sum", "summe", "gesamt", "gesamtergebnis", "ergebnis")
_TITLE_ROWS_MAX: Final = 60
_HEADING_CHARS_MAX: Final = 600


class Line(NamedTuple):
    number: int
    cells: list[str]

    def cell(self, at: int) -> str:
        return self.cells[at] if at < len(self.cells) else ""

    @property
    def is_subheading(self) -> bool:
        return sum(map(bool, self.cells)) == 1

    @property
    def label(self) -> str:
        return next(filter(None, self.cells))


class Grid(NamedTuple):
    headings: list[str]
    lines: list[Line]
    title: str  # the last subheading above the header
    separator: str


class HeaderPlace(NamedTuple):
    separator: str
    line: int  # 0 if the file has no header


def without_formula(cell: str) -> str:
    """Keep a spreadsheet from running a text that a device has chosen. ``unguarded`` takes this back."""
    return f"'{cell}" if may_be_formula(cell.lstrip("'")) else cell


def unguarded(cell: str) -> str:
    is_guarded = cell.startswith("'") and without_formula(cell[1:]) == cell
    return cell[1:] if is_guarded else cell


def is_total(name: str, address: str) -> bool:
    """Tell whether a line is the sum below a table. A tag that is named Total has an address too."""
    return not (name and address) and plain(name or address).rstrip(":") in _TOTALS


def require_small(text: str) -> None:
    """Raises LimitError."""
    if max(text.count("\n"), text.count("\r")) > LINES_MAX:
        raise LimitError(f"it has more than {LINES_MAX} lines")
    if max(map(text.count, SEPARATORS)) > CELLS_MAX:
        raise LimitError(f"it has more than {CELLS_MAX} cells")


def locate_header(text: str, is_header: Callable[[list[str]], bool]) -> HeaderPlace | None:
    for separator in SEPARATORS:
        with contextlib.suppress(TagError):  # the quotes fit another separator
            for number, cells in islice(rows_of(text, separator), _TITLE_ROWS_MAX):
                is_small = not any(cells[COLUMNS_MAX:]) and max(map(len, cells)) <= _HEADING_CHARS_MAX
                if is_small and is_header(cells[:COLUMNS_MAX]):
                    return HeaderPlace(separator, number)
    return None


def without_header(text: str) -> HeaderPlace:
    """Choose the separator that most lines have. A comma comes last, since it is also found in cells."""
    lines = text.split("\n")
    return HeaderPlace(max("\t;|,", key=lambda separator: sum(separator in line for line in lines)), 0)


def read_grid(text: str, header: HeaderPlace, account: Account) -> Grid:
    """Raises TagError."""
    headings: list[str] = []
    lines: list[Line] = []
    title = ""
    for number, cells in rows_of(text, header.separator):
        if len(lines) == ROWS_MAX or any(cells[COLUMNS_MAX:]):
            raise LimitError(f"it has more than {ROWS_MAX} rows or {COLUMNS_MAX} columns")
        line = Line(number, [unguarded(cell) for cell in cells[:COLUMNS_MAX]])
        if line.is_subheading and line.label.startswith("```"):  # around a table that was copied from a chat
            continue
        if number < header.line:
            account.remark_on_line(NOTE, number, line.label, "left out, above the header")
            if line.is_subheading:
                title = line.label
        elif number == header.line:
            headings = line.cells
        elif line.cells == headings:
            account.remark_on_line(NOTE, number, "", "left out, as a repeated header")
        elif _has_swallowed_lines(cells, header.separator, len(headings)):
            cause = "the rows that end here are all in one cell: close its quotation mark"
            account.remark_on_line(UNREADABLE, number, line.label, cause)
        else:
            lines.append(line)
    if not header.line:
        headings = [""] * max((len(line.cells) for line in lines), default=0)
    return Grid(headings, lines, title, header.separator)


def _has_swallowed_lines(cells: list[str], separator: str, width: int) -> bool:
    for cell in cells:
        for continued in cell.split("\n")[1:]:
            if continued.replace(separator + " ", "").count(separator) >= max(2, width - 1):
                return True
    return False
