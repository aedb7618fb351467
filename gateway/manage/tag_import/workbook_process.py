"""Convert a workbook on standard input to JSON on standard output. ``workbook`` runs this as a process."""

import atexit
import contextlib
import csv
import io
import json
import os
import re
import signal
import sys
import zipfile
from pathlib import Path
from typing import Any, Final, final
lazy import resource  # not on Windows

import openpyxl
from openpyxl.utils import range_boundaries

from gateway.common.settings.plc.tag_table import plain
from gateway.common.system import out_of_memory
from gateway.manage.tag_import.account import LimitError
from gateway.manage.tag_import.columns import ALL_HEADINGS
from gateway.manage.tag_import.damaged_cells import SAVED_AS_NUMBER
from gateway.manage.tag_import.grid import CELLS_MAX, COLUMNS_MAX, LINES_MAX

_MEMORY_BYTES_MAX: Final = 128 << 20
_NO_MEMORY: Final = f"it needs more than {_MEMORY_BYTES_MAX >> 20} MiB of memory"
_MEMORY_STATUS: Final = Path("/proc/self/statm")
_CHECK_SECONDS: Final = 0.01
_UNPACKED_BYTES_MAX: Final = 48 << 20
_CHARS_MAX: Final = 8 << 20
_VISITED_MAX: Final = 20_000_000  # cells, with the empty ones: real sheets are often formatted to their very end
_CELLS_PER_ROW: Final = 5  # an empty row costs about as much
_XML_TAGS_MAX: Final = 3_000_000
_SHARED_STRINGS_MAX: Final = 200_000
_SHEETS_MAX: Final = 200
_UNCALCULATED: Final = "#UNCALCULATED"  # a formula without a stored result must not pass for an empty cell
_MERGED: Final = re.compile(rb"""mergeCell\s+ref=["']([A-Z]+[0-9]+:[A-Z]+[0-9]+)""")
_BIT_1_OR_10: Final = re.compile(r"[0-9]{5,6}\.1")  # a Modbus address
_FORMULA: Final = re.compile(rb"[<:]f[ >/]")

type Rows = list[list[str]]


@final
class _Reader:
    def __init__(self, data: bytes) -> None:
        _require_small(data)
        self._data = data
        self._values = self._open(data_only=True)
        self._formulas: Any = None
        self._spaced: set[str] = set()  # texts that end with a space on purpose, as a node id may
        self._visited = 0
        self._cells = 0
        self._chars = 0

    def sheets(self) -> dict[str, str]:
        if len(self._values.worksheets) > _SHEETS_MAX:
            raise LimitError(f"it has more than {_SHEETS_MAX} sheets")
        return {sheet.title: self._text(sheet) for sheet in self._values.worksheets}

    def _open(self, data_only: bool) -> Any:
        return openpyxl.load_workbook(io.BytesIO(self._data), read_only=True, data_only=data_only, keep_links=False)

    def _text(self, sheet: Any) -> str:
        with sheet._get_source() as source:  # the streaming mode has no public access to merged cells
            xml = source.read()
        merged, has_formulas = _MERGED.findall(xml), _FORMULA.search(xml) is not None
        del xml
        sheet.reset_dimensions()  # the declared ones may be wrong, or huge
        rows: Rows = []
        address_columns: set[int] = set()
        self._spaced.clear()
        for number, cells in enumerate(sheet.iter_rows(), 1):
            self._visited += len(cells) + _CELLS_PER_ROW
            if self._visited > _VISITED_MAX:
                raise LimitError("its sheets span too many rows and columns")
            filled = [at for at, cell in enumerate(cells) if cell.value is not None]
            if not filled:
                continue
            if number > LINES_MAX:
                raise LimitError(f"it has more than {LINES_MAX} rows")
            row = [_cell_text(cell) for cell in cells[: filled[-1] + 1]]
            for at in filled:
                if cells[at].data_type != "n":
                    if ALL_HEADINGS.get(plain(row[at])) == "address":
                        address_columns.add(at)
                    if cells[at].number_format == "@" and row[at].endswith(" "):
                        self._spaced.add(row[at])
                elif at in address_columns and _BIT_1_OR_10.fullmatch(row[at]):
                    row[at] += SAVED_AS_NUMBER
            self._count(len(row), sum(map(len, row)))
            rows.extend([] for _ in range(len(rows) + 1, number))
            rows.append(row)
        if has_formulas:
            self._mark_uncalculated(sheet, rows)
        for reference in merged:
            self._fill_down(rows, reference.decode())
        width = min(max(map(len, rows), default=0), COLUMNS_MAX)
        text = io.StringIO()
        usual = csv.writer(text, delimiter="\t", lineterminator="\n")
        quoting = csv.writer(text, delimiter="\t", lineterminator="\n", quoting=csv.QUOTE_ALL)
        for row in rows:
            padding = [""] * (width - len(row)) if any(row) else []
            self._count(len(padding), 0)
            writer = usual if self._spaced.isdisjoint(row) else quoting
            writer.writerow(row + padding if any(row) else ())
        return text.getvalue().rstrip("\n")

    def _mark_uncalculated(self, sheet: Any, rows: Rows) -> None:
        if self._formulas is None:
            self._formulas = self._open(data_only=False)
        formulas = self._formulas[sheet.title]
        formulas.reset_dimensions()
        for row, results, sources in zip(rows, sheet.iter_rows(), formulas.iter_rows(), strict=False):
            for at, (result, source) in enumerate(zip(results, sources, strict=True)):
                if source.data_type == "f" and result.data_type == "n" and result.value is None:
                    row.extend([""] * (at + 1 - len(row)))
                    row[at] = _UNCALCULATED

    def _fill_down(self, rows: Rows, reference: str) -> None:
        """Give each row of a merged cell its value, such as the common scale of three phases."""
        column, top, _, bottom = range_boundaries(reference)
        if top > len(rows) or column > len(rows[top - 1]):
            return
        value = rows[top - 1][column - 1]
        for row in rows[top:bottom]:
            self._count(max(1, column - len(row)), len(value))
            row.extend([""] * (column - len(row)))
            row[column - 1] = value

    def _count(self, cells: int, chars: int) -> None:
        self._cells += cells
        self._chars += chars
        if self._cells > CELLS_MAX or self._chars > _CHARS_MAX:
            raise LimitError(f"it has more than {CELLS_MAX} cells or {_CHARS_MAX >> 20} MiB of text")


def _require_small(data: bytes) -> None:
    """Count the XML tags without parsing them, so that an oversized workbook is refused at once."""
    marks = strings = 0
    with zipfile.ZipFile(io.BytesIO(data)) as archive:
        if sum(part.file_size for part in archive.infolist()) > _UNPACKED_BYTES_MAX:
            raise LimitError(f"it unpacks to more than {_UNPACKED_BYTES_MAX >> 20} MiB")
        for part in archive.infolist():
            with archive.open(part) as source:
                while chunk := source.read(1 << 20):
                    marks += chunk.count(b"<")
                    strings += chunk.count(b"<si")
    if marks > _XML_TAGS_MAX or strings > _SHARED_STRINGS_MAX:
        raise LimitError(f"it has more than {_XML_TAGS_MAX} XML tags or {_SHARED_STRINGS_MAX} shared strings")


def _cell_text(cell: Any) -> str:
    """Return a cell's full value, with the zeros that it shows in an address such as 00001 or 40001.10."""
    value = cell.value
    if value is None:
        return ""
    if cell.data_type != "n":
        return re.sub(r"(_x000D_|[\r\n])+", " ", str(value))
    text = f"{value:.15g}"
    if text.isdigit() and re.fullmatch("0{2,6}", cell.number_format):
        return text.zfill(len(cell.number_format))
    if cell.number_format == "0.00" and re.fullmatch(r"[0-9]+\.1", text):
        return text + "0"
    return text


def _limit_memory() -> None:
    """Set a hard limit, and end the process before it: Python may spin once its smallest allocations fail."""

    def check(*_: object) -> None:
        data_pages = int(_MEMORY_STATUS.read_bytes().split()[5])
        if data_pages * resource.getpagesize() > _MEMORY_BYTES_MAX:
            print(_NO_MEMORY, file=sys.stderr, flush=True)
            os._exit(1)

    hard_limit = _MEMORY_BYTES_MAX + (32 << 20)
    with contextlib.suppress(ValueError):  # it already has a lower one
        resource.setrlimit(resource.RLIMIT_DATA, (hard_limit, hard_limit))
    signal.signal(signal.SIGPROF, check)
    signal.setitimer(signal.ITIMER_PROF, _CHECK_SECONDS, _CHECK_SECONDS)
    atexit.register(signal.setitimer, signal.ITIMER_PROF, 0)


def main() -> None:
    out_of_memory.set_score(out_of_memory.CHORE)
    if sys.platform == "linux" and _MEMORY_STATUS.exists():
        _limit_memory()
    try:
        json.dump(_Reader(sys.stdin.buffer.read()).sheets(), sys.stdout)
    except LimitError as error:
        sys.exit(str(error))
    except MemoryError:
        sys.exit(_NO_MEMORY)
    except Exception:  # the library raises many kinds for a damaged file
        sys.exit("it is damaged, or has another format, such as ods")


if __name__ == "__main__":
    main()
