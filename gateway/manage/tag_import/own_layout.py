"""Read a table that has only our own headings. Its cells are taken literally, as in the settings."""

from typing import Final

from gateway.common.settings.plc.modbus_doubts import SCALED_UNIT
from gateway.common.settings.plc.modbus_tags import table_named
from gateway.common.settings.plc.protocols import ENIP
from gateway.common.settings.plc.tag_table import Tag, cells_by_field, column_of, plain
from gateway.manage.tag_import.account import NOTE, UNREADABLE, Account
from gateway.manage.tag_import.answers import Answers
from gateway.manage.tag_import.columns import IGNORED, Header
from gateway.manage.tag_import.grid import Grid
from gateway.manage.tag_import.register_addresses import completed, has_manual_notation, table_in
from gateway.manage.tag_import.register_map import is_hexadecimal, question_texts
from gateway.manage.tag_import.rows import Row
from gateway.manage.tag_import.s7_layout import block_number
from gateway.manage.tag_import.scales import question_scales

_DOCUMENTED_HEADINGS: Final = {*map(plain, Tag._fields), "comment", "access", ""}


def fits(grid: Grid, answers: Answers) -> bool:
    if answers.columns or answers.types or block_number(answers.table):
        return False
    if any(heading and column_of(heading) is None for heading in grid.headings):
        return False
    roles = _header(grid).roles
    fields = [role for role in roles if role != IGNORED]
    if len(set(fields)) < len(fields) or not {"name", "address"} <= set(fields):
        return False
    return not any(has_manual_notation(line.cell(roles.index("address"))) for line in grid.lines)


def read(grid: Grid, answers: Answers, account: Account) -> None:
    fields = [column_of(heading) for heading in grid.headings]
    for heading, field in zip(grid.headings, fields, strict=True):
        if field == "":
            account.remark(NOTE, f"column {heading!r}", "not used")
    for line in grid.lines:
        with account.reading(line.number, line.cell(fields.index("name"))):
            tag = Tag(**cells_by_field(fields, line.cells))
            account.add(line.number, tag if answers.scheme == ENIP else completed(tag, answers.table))
    _question_as_manual(grid, answers, account)


def suggest_register_map(grid: Grid, account: Account) -> None:
    """Point to the more tolerant reading, if the literal one has failed on a file of Modbus addresses."""
    header = _header(grid)
    has_failed = any(remark.kind == UNREADABLE for remark in account.remarks)
    has_scaled_units = any(SCALED_UNIT.fullmatch(tag.unit) for _, tag in account.entries)
    is_modbus = any(line.cell(header.roles.index("address"))[:1].isdigit() for line in grid.lines)
    if is_modbus and (has_failed or has_scaled_units):
        account.remark(NOTE, "", f"the cells were taken literally: {_as_register_map(header)}")


def _question_as_manual(grid: Grid, answers: Answers, account: Account) -> None:
    """Check for the habits of a manual, which may happen to have our headings."""
    header = _header(grid)
    all_rows = [
        Row(line, {field: cell for field, cell in tag._asdict().items() if cell}) for line, tag in account.entries
    ]
    rows = [row for row in all_rows if row["address"][0].isdigit() and len(row["address"]) < 20]
    question_texts(rows, is_hexadecimal(header, rows, account), account)
    scaled = [row for row in all_rows if row["scale"] != "-1"]  # here, -1 reverses the sign
    question_scales(header, scaled, account, is_own_layout=set(map(plain, grid.headings)) <= _DOCUMENTED_HEADINGS)
    if answers.first_address is None and any(row["table"] for row in rows):
        account.remark(NOTE, "", "the addresses count from 0, unless the input has --first-address 1")
    if table := table_named(answers.table):
        subheadings = [line.label for line in grid.lines if line.is_subheading]
        if subheadings and any(table_in(text) not in ("", table) for text in (grid.title, *subheadings)):
            account.ask(f"a subheading names another table than --table: {_as_register_map(header)}")


def _header(grid: Grid) -> Header:
    return Header(grid.headings, [column_of(heading) or IGNORED for heading in grid.headings], {})


def _as_register_map(header: Header) -> str:
    return f"give --columns 'name={header.heading_of('name')}' to read the file as a vendor's register map"
