"""The table of variables of ``config apply`` and ``config diff``: a row for each gateway, a column for each variable.

A cell may be a password, so no message quotes one.
"""

import re
from collections.abc import Iterable
from pathlib import Path
from typing import Final, final

from gateway.cli.config.user_files import read_file
from gateway.common.errors import UsageError, reraised
from gateway.common.settings.plc.tag_table import TagError, decode, find_header, plain
from gateway.manage.tag_import import workbook
from gateway.manage.tag_import.damaged_cells import require_split
from gateway.manage.tag_import.grid import Line, require_small

GATEWAY: Final = "gateway"  # the column that names each row's gateway

# What a spreadsheet saves for a formula that has failed, in its languages: #REF!, #NAME?, #DIV/0!, #N/A, #NV, Err:502
_FORMULA_ERROR: Final = re.compile(r"#[¡¿]?[A-ZÀ-ÝА-Я/]+0?[!?]|#(N/?[ADV]|N/B|N\.A\.|Н/Д)|(Err|Fehler): ?5\d\d")


@final
class VariableTable:
    """A CSV file or a workbook. Capitals do not matter in a heading or in a gateway's name. Raises UsageError."""

    def __init__(self, file: Path) -> None:
        self._file = file
        with reraised(TagError, as_=UsageError, about=file):
            tables = [table for text in self._sheets() if (table := _table_in(text)) is not None]
        if not tables:
            raise UsageError(f"{file}: no header was found: expected a column {GATEWAY}, and one for each variable")
        if len(tables) > 1:
            raise UsageError(f"{file}: several sheets have a column {GATEWAY}: save one of them as CSV")
        self._headings, self._rows = tables[0]

    def _sheets(self) -> Iterable[str]:
        data = read_file(self._file)
        if workbook.is_workbook(data):
            return workbook.sheets_of(data).values()
        return [decode(data)]

    def value(self, gateway: str, variable: str) -> str:
        """Return one cell, which is not empty. Raises UsageError."""
        position, row = self._position_of(variable), self._row_of(gateway)
        if not row.cell(position):
            raise UsageError(f"{self._file}: line {row.number}: {gateway} has no value for {variable}")
        if _FORMULA_ERROR.fullmatch(row.cell(position)):
            raise UsageError(f"{self._file}: line {row.number}: {variable} of {gateway} is the error of a formula")
        return row.cell(position)

    def _row_of(self, gateway: str) -> Line:
        """Raises UsageError."""
        position = self._position_of(GATEWAY)
        rows = [row for row in self._rows if row.cell(position).casefold() == gateway.casefold()]
        if not rows:
            raise UsageError(f"{self._file}: no row has {gateway} in the column {GATEWAY}")
        if len(rows) > 1:
            raise UsageError(f"{self._file}: the lines {rows[0].number} and {rows[1].number} are both for {gateway}")
        (row,) = rows
        last_column = max(position for position, heading in enumerate(self._headings) if heading)
        if any(row.cells[last_column + 1 :]):  # the cells before it may have moved to other columns
            remedy = "put quotes around a cell that has the separator"
            raise UsageError(f"{self._file}: line {row.number}: a cell is in no column: {remedy}")
        return row

    def _position_of(self, variable: str) -> int:
        positions = [at for at, heading in enumerate(self._headings) if heading and plain(heading) == plain(variable)]
        if not positions:
            known = ", ".join(filter(None, self._headings))
            raise UsageError(f"${{{variable}}} is unknown: {self._file} has the columns {known}")
        if len(positions) > 1:
            raise UsageError(f"{self._file}: two columns are named {variable}")
        return positions[0]


def _is_header(cells: list[str]) -> bool:
    return GATEWAY in map(plain, cells) and sum(map(bool, cells)) > 1


def _table_in(text: str) -> tuple[list[str], list[Line]] | None:
    """Return the headings and the rows, or None if the text has no header. Raises TagError."""
    require_small(text)
    require_split(text, _is_header)
    found = find_header(text, _is_header)
    if found is None:
        return None
    headings, lines = found
    return headings, [Line(number, cells) for number, cells in lines]
