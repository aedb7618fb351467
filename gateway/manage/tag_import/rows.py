"""Sort a table's lines into rows that describe a tag, and lines that are left out."""

import re
from statistics import multimode
from typing import Final, final

from gateway.common.settings.plc import s7_tags
from gateway.common.settings.plc.tag_table import Tag, TagError, plain
from gateway.manage.tag_import.account import NOTE, UNREADABLE, Account
from gateway.manage.tag_import.columns import BLANKS, IGNORED, Header, is_header, is_positional
from gateway.manage.tag_import.damaged_cells import require_sound
from gateway.manage.tag_import.grid import Grid, Line, is_total
from gateway.manage.tag_import.register_addresses import table_in

_CELL_CHARS_MAX: Final = 2048
_BIT_RANGE: Final = re.compile(r"([0-9]{1,2}) ?(?:[-–~:…]|\.{2,3}) ?([0-9]{1,2})")


@final
class Row:
    """The cells of a line, by the roles of their columns. A missing cell is empty."""

    __slots__ = ("_cells", "line", "section_table")

    def __init__(self, line: int, cells: dict[str, str], section_table: str = "") -> None:
        self.line = line
        self.section_table = section_table  # the Modbus table that a subheading above it names
        self._cells = cells

    def __getitem__(self, role: str) -> str:
        return self._cells.get(role, "")

    def tag(self) -> Tag:
        return Tag(*(self[field] for field in Tag._fields))


def read_rows(grid: Grid, header: Header, account: Account) -> list[Row]:
    rows = []
    section_table = table_in(grid.title)
    other_header = 0  # the line that begins a table with other columns
    width = _usual_width(grid)
    for line in grid.lines:
        if line.is_subheading or not "".join(line.cells).strip("-: "):
            account.remark_on_line(NOTE, line.number, line.label, "left out, as a subheading")
            section_table = table_in(line.label) or section_table
        elif _is_header(line, header):
            account.remark_on_line(NOTE, line.number, "", "left out, as a repeated header")
            other_header = 0 if _has_same_columns(line, header) else line.number
        elif other_header:
            cause = f"the header in line {other_header} has other columns: save that table as a file of its own"
            account.remark_on_line(UNREADABLE, line.number, line.label, cause)
        else:
            with account.reading(line.number, line.cell(header.roles.index("name"))):
                row = Row(line.number, _cells(line, header, width), section_table)
                if row["name"].lower() in ("reserved", "reserve") or plain(row["type"]) in ("pad", "reserved"):
                    account.remark_on_line(NOTE, line.number, "", "left out, as reserved")
                elif is_total(row["name"], row["address"]):
                    account.remark_on_line(NOTE, line.number, "", "left out, as a sum")
                elif row["name"].startswith("#") and not s7_tags.is_address(row["address"]):
                    raise TagError("it looks like a comment")
                elif not row["name"] or not row["address"]:
                    raise TagError(f"the {'address' if row['name'] else 'name'} is missing")
                else:
                    require_sound(row.tag()._asdict(), {})
                    rows.append(row)
    return rows


def _usual_width(grid: Grid) -> int:
    """Return the cells of the header, or of most lines if those end with further separators."""
    widths = [len(line.cells) for line in grid.lines if not line.is_subheading]
    return max(len(grid.headings), min(multimode(widths), default=0))


def _is_header(line: Line, header: Header) -> bool:
    if is_positional(header.named) or re.search("[0-9]", line.cell(header.roles.index("address"))):
        return False
    return is_header(line.cells, {key: role for key, role in header.named.items() if not key.startswith("#")})


def _has_same_columns(line: Line, header: Header) -> bool:
    used = [at for at, role in enumerate(header.roles) if role != IGNORED]
    return all(plain(line.cell(at)) == plain(header.headings[at]) for at in used)


def _cells(line: Line, header: Header, width: int) -> dict[str, str]:
    """Return the cells by their roles. Of several names, the first that is filled in counts."""
    # A stray separator shifts the cells after it, even if only empty ones are pushed past the last column.
    if any(line.cells[len(header.roles) :]) or len(line.cells) > width:
        raise TagError("it has more cells than the header: put quotes around a cell with the separator")
    cells: dict[str, str] = {}
    for role, cell in zip(header.roles, line.cells, strict=False):
        if role == IGNORED or cell in BLANKS:
            continue
        if len(cell) > _CELL_CHARS_MAX:
            raise TagError(f"its {role} has more than {_CELL_CHARS_MAX} characters")
        cells.setdefault(role, " ".join(cell.split()))
    if bits := _BIT_RANGE.fullmatch(cells.get("bit", "")):  # such as 15..8
        low, high = sorted(map(int, bits.groups()))
        cells["bit"] = f"{low}-{high}"
    return cells
