"""Convert JSON rows on standard input to a workbook on standard output. ``workbook`` runs this as a process."""

import io
import json
import sys
from typing import Final

from openpyxl import Workbook
from openpyxl.cell import WriteOnlyCell
from openpyxl.utils import get_column_letter

_TEXT_FORMAT: Final = "@"
_WIDTH_MAX: Final = 60  # characters


def main() -> None:
    rows: list[list[str]] = json.load(sys.stdin.buffer)
    book = Workbook(write_only=True)
    sheet = book.create_sheet("Tags")
    sheet.freeze_panes = "A2"
    for number, texts in enumerate(zip(*rows, strict=True), 1):
        column = sheet.column_dimensions[get_column_letter(number)]
        column.number_format = _TEXT_FORMAT  # for the rows that the user adds
        column.width = min(max(map(len, texts)) + 4, _WIDTH_MAX)
    for row in rows:
        cells = [WriteOnlyCell(sheet, text or None) for text in row]
        for cell in cells:
            cell.number_format, cell.data_type = _TEXT_FORMAT, "s"  # even if it looks like a formula
        sheet.append(cells)
    book.save(file := io.BytesIO())
    sys.stdout.buffer.write(file.getvalue())


if __name__ == "__main__":
    main()
