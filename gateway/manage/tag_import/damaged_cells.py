"""Refuse the cells of a tag table that a spreadsheet has turned into numbers or dates, or that a comma has split."""

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from decimal import Decimal
from typing import Final

from gateway.common.settings.plc.tag_table import TagError

# The reader of a workbook appends this to an address that is a number, and so may have lost a zero at its end.
SAVED_AS_NUMBER: Final = " (saved as a number: format the column as text)"
_REMEDY: Final = (
    "format the column as text, as in the downloaded workbook, and type the cell again. "
    "If you mean this change, make it in the editor"
)
_DECIMAL_COLUMNS: Final = ("scale", "offset", "deadband")
_NUMBER_COLUMNS: Final = (*_DECIMAL_COLUMNS, "no_value")
_TEXT_COLUMNS: Final = ("unit", "")  # the second is that of comments
_NUMBER: Final = re.compile(r"[+-]?[0-9]{1,40}([.,][0-9]{1,40})?([eE][+-]?[0-9]{1,2})?")
_GROUPED: Final = re.compile(r"-?[1-9][0-9]{0,2}([.,' \xa0\u202f][0-9]{3})+")
_MAY_LOSE_POINT: Final = re.compile(r"[+-]?[0-9]{1,40}[.,][0-9]{3,40}")
_SHORTENED: Final = re.compile(r"[0-9]([.,][0-9]+)?E\+[0-9]{2}")  # as 4012345678901 is shown
_LONG_DIGITS_MIN: Final = 5  # a spreadsheet may round a number with so many digits to the width of its column
# A text such as Â°C, from UTF-8 that was read as Windows-1252
_GARBLED: Final = re.compile("[\xc2\xc3\xce][\x80-\xbf]|\ufffd")
_MONTH: Final = "(jan|feb|m[aä]r|mrz|apr|ma[yi]|jun|jul|aug|sep|o[ck]t|nov|de[cz])"
_DATE: Final = re.compile(
    r"[0-9]{4}-[0-9]{2}-[0-9]{2}( [0-9:]{8})?|[0-9]{1,2}/[0-9]{1,2}/([0-9]{2}){1,2}|[0-9]{2}\.[0-9]{2}\.([0-9]{2}){1,2}"
    rf"|[0-9]{{1,2}}(-|\. ){_MONTH}|{_MONTH}[- ][0-9]{{2}}",
    re.IGNORECASE,
)
_TRUTHS: Final = {"true": ("TRUE", "WAHR"), "false": ("FALSE", "FALSCH")}


class StoredColumn:
    """The names, the addresses or the topics that a machine has so far."""

    def __init__(self, column: str, cells: Iterable[str]) -> None:
        self._column = column
        self._cells = set(cells)
        self._by_saved_form = {form: cell for cell in sorted(self._cells, key=len) for form in _saved_forms(cell)}

    def require_sound(self, cell: str) -> None:
        """Refuse a new cell that may be the damaged form of a stored cell. Raises TagError."""
        if cell not in self._cells:
            self.require_no_saved_form(cell)

    def require_no_saved_form(self, cell: str) -> None:
        """Refuse a cell that may be the damaged form of a longer one, even if it is stored too. Raises TagError."""
        originals = (self._by_saved_form[form] for form in _readings(cell) if form in self._by_saved_form)
        require_sound({self._column: cell}, {self._column: max(originals, key=len, default="")})


def require_sound(cells: Mapping[str, str], before: Mapping[str, str]) -> None:
    """Check a line of a file against the tag's stored cells, of which a new tag has none. Raises TagError."""
    for column, cell in cells.items():
        stored = before.get(column, "")
        if cell == stored:
            continue
        if cell.endswith(SAVED_AS_NUMBER):
            raise TagError(f"the {column} may have lost a zero at its end: {cell}")
        if _DATE.fullmatch(cell):
            raise TagError(f"a spreadsheet has turned the {column} into the date {cell}: {_REMEDY}")
        if _GARBLED.search(cell):
            raise TagError(f"a spreadsheet has garbled the {column} {cell}: open the file as UTF-8, or type it again")
        if column not in _NUMBER_COLUMNS and _SHORTENED.fullmatch(cell):
            raise TagError(f"a spreadsheet has shortened the {column} to {cell}: {_REMEDY}")
        if _has_other_value(cell, stored) if column in _NUMBER_COLUMNS else _readings(cell) & _saved_forms(stored):
            raise TagError(f"a spreadsheet may have saved the {column} {stored} as {cell}: {_REMEDY}")


def require_split(text: str, is_header: Callable[[list[str]], bool]) -> None:
    """Refuse a table whose lines a spreadsheet has kept whole, as a German Excel does with commas. Raises TagError."""
    first_line = text.lstrip("\ufeff").partition("\n")[0]
    for separator, others in ((",", ";\t"), (";", ",\t")):
        first_cell, *added = re.split(f"[{others}]", first_line)
        is_quoted_whole = re.fullmatch(r'"[^"]*"\r?', first_cell)
        if (added or is_quoted_whole) and is_header(first_cell.strip('"\r').split(separator)):
            raise TagError(f"a spreadsheet has put each line into one cell: open it with {separator} as separator")


def require_unshifted(columns: Sequence[str | None], cells: Sequence[str]) -> None:
    """Refuse a line of a table with commas in which 2,5 has probably become two cells. Raises TagError.

    Two whole numbers are believed if both columns take numbers, and the line has a cell for each column.
    """
    is_complete = len(cells) == len(columns)
    for column, next_column, whole, digits in zip(columns, [*columns[1:], None], cells, cells[1:], strict=False):
        may_be_one_number = column in _DECIMAL_COLUMNS and whole.lstrip("+-").isdigit() and digits.isdigit()
        if not may_be_one_number or next_column == "address":
            continue
        is_plausible = digits == "0" or (is_complete and not digits.startswith("0"))
        if not is_plausible or next_column in _TEXT_COLUMNS:
            raise TagError(
                f"a decimal comma may have split a number: write the {column} as {whole}.{digits}, or else as {whole}.0"
            )


def _saved_forms(stored: str) -> set[str | Decimal]:
    """Return the texts and the numbers that a spreadsheet may make of a text."""
    forms: set[str | Decimal] = {*_TRUTHS.get(stored.lower(), ()), *_without_point(stored)}
    if _NUMBER.fullmatch(stored):
        forms.add(_number(stored))
    if not stored.isascii():  # such as Â°C or ?C for °C
        forms.add(stored.encode(errors="replace").decode("cp1252", "replace").strip())
        forms.add(stored.encode("ascii", "replace").decode())
    return forms


def _readings(cell: str) -> set[str | Decimal]:
    """Return a cell's text, and the numbers for which a spreadsheet writes that text."""
    readings: set[str | Decimal] = {cell}
    has_typed_zeros = re.search("^0[0-9]|[.,][0-9]*0$", cell)
    if _NUMBER.fullmatch(cell) and not has_typed_zeros:
        readings.add(_number(cell))
    if _GROUPED.fullmatch(cell):
        readings.add(_digits(cell))
    return readings


def _has_other_value(cell: str, stored: str) -> bool:
    """Tell whether a spreadsheet may have rounded a stored number, or dropped its point."""
    if _NUMBER.fullmatch(cell) and _NUMBER.fullmatch(stored):
        saved, exact = _number(cell), _number(stored)
        if saved == exact:
            return False
        is_long = len(exact.normalize().as_tuple().digits) >= _LONG_DIGITS_MIN
        last_place = Decimal(1).scaleb(int(saved.as_tuple().exponent))
        if is_long and 2 * abs(saved - exact) <= last_place:
            return True
    return not _readings(cell).isdisjoint(_without_point(stored))


def _without_point(number: str) -> set[Decimal]:
    """A German spreadsheet takes the point of 0.125 for a thousands mark. A CSV download has 0.1250 there."""
    return {_digits(number), _digits(number + "0")} if _MAY_LOSE_POINT.fullmatch(number) else set()


def _digits(number: str) -> Decimal:
    return Decimal(re.sub("[^-0-9]", "", number))


def _number(text: str) -> Decimal:
    return Decimal(text.replace(",", "."))
