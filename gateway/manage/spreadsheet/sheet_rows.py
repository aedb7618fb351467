"""Append the rows of values to the sheets of a saved workbook. openpyxl would take ten times as long for each cell.

mypyc compiles this module.
"""

import zipfile
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Final
from xml.sax.saxutils import escape

type Content = float | bool | str
NO_STYLE: Final = 0
_ROWS_END: Final = "</sheetData>"


def cell_xml(address: str, content: Content, style: int) -> str:
    """``address`` is such as B7, and ``style`` is the workbook's number for a style."""
    start = f'<c r="{address}"' if style == NO_STYLE else f'<c r="{address}" s="{style}"'
    if isinstance(content, bool):
        return f'{start} t="b"><v>{content:d}</v></c>'
    if not isinstance(content, str):
        return f'{start} t="n"><v>{content:.16g}</v></c>'
    if not content:
        return f'{start} t="inlineStr" />'
    keep_blanks = "" if content == content.strip() else ' xml:space="preserve"'
    return f'{start} t="inlineStr"><is><t{keep_blanks}>{escape(content)}</t></is></c>'


def row_xml(number: int, cells: Iterable[str]) -> str:
    return f'<row r="{number}">{"".join(cells)}</row>'


def copy_with_rows(workbook: Path, copy: Path, rows_by_sheet: Mapping[str, Iterable[str]]) -> int:
    """The sheets are named by their paths within the workbook. Return the number of the appended rows."""
    row_count = 0
    sheet_file = copy.with_name("sheet.xml")
    with zipfile.ZipFile(workbook) as source, zipfile.ZipFile(copy, "w", zipfile.ZIP_DEFLATED) as target:
        for path in source.namelist():
            if path not in rows_by_sheet:
                target.writestr(path, source.read(path))
                continue
            before, _, after = source.read(path).decode().partition(_ROWS_END)
            with sheet_file.open("w", encoding="utf-8", newline="") as sheet:
                sheet.write(before)
                for row in rows_by_sheet[path]:
                    sheet.write(row)
                    row_count += 1
                sheet.write(_ROWS_END + after)
            target.write(sheet_file, path)
    return row_count
