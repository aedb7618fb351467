"""Read a table that has only our own headings. Its cells are taken literally, as in the settings."""

import re
from typing import Final

from gateway.common.settings.plc.modbus_doubts import SCALED_UNIT
from gateway.common.settings.plc.modbus_tags import table_named
from gateway.common.settings.plc.protocols import ENIP
from gateway.common.settings.plc.tag_table import Tag, TagError, cells_by_field, column_of, plain
from gateway.manage.tag_import.account import NOTE, QUESTION, UNREADABLE, Account
from gateway.manage.tag_import.answers import Answers
from gateway.manage.tag_import.columns import IGNORED, Header, question_comments
from gateway.manage.tag_import.damaged_cells import StoredColumn, require_sound, require_unshifted
from gateway.manage.tag_import.grid import Grid, is_total
from gateway.manage.tag_import.register_addresses import completed, has_manual_notation, table_in
from gateway.manage.tag_import.register_map import is_hexadecimal, question_sint, question_texts
from gateway.manage.tag_import.remark_columns import is_download, own_headings
from gateway.manage.tag_import.rows import Row
from gateway.manage.tag_import.s7_layout import block_number
from gateway.manage.tag_import.scales import NUMBER_COLUMNS, number_text, question_scales

_DOCUMENTED_HEADINGS: Final = {*map(plain, Tag._fields), "comment", "access", ""}


def as_downloaded(grid: Grid, answers: Answers) -> Grid:
    """Give a download our own headings again, if somebody has translated them or added remarks. Raises TagError."""
    if answers.columns or answers.types or not is_download(grid.headings):
        return grid
    if block_number(answers.table) or _has_manual_notation(grid):
        return grid
    try:
        headings = own_headings(grid.headings, [line.cells for line in grid.lines], column_of)
    except TagError as error:
        raise TagError(f"{error}; {_as_register_map(_header(grid))}") from None
    renamed = grid._replace(headings=headings or grid.headings)
    return renamed if fits(renamed, answers) else grid


def fits(grid: Grid, answers: Answers) -> bool:
    if answers.columns or answers.types or block_number(answers.table):
        return False
    if any(heading and column_of(heading) is None for heading in grid.headings):
        return False
    roles = _header(grid).roles
    fields = [role for role in roles if role != IGNORED]
    if len(set(fields)) < len(fields) or not {"name", "address"} <= set(fields):
        return False
    return not _has_manual_notation(grid)


def _has_manual_notation(grid: Grid) -> bool:
    roles = _header(grid).roles
    return "address" in roles and any(has_manual_notation(line.cell(roles.index("address"))) for line in grid.lines)


def read(grid: Grid, answers: Answers, account: Account) -> None:
    fields = [column_of(heading) for heading in grid.headings]
    for heading, field in zip(grid.headings, fields, strict=True):
        if field == "":
            account.remark(NOTE, f"column {heading!r}", "not used")
    stored = _StoredTags(answers.stored(), account)
    for line in grid.lines:
        name = line.cell(fields.index("name"))
        if is_total(name, line.cell(fields.index("address"))):
            account.remark_on_line(NOTE, line.number, "", "left out, as a sum")
            continue
        with account.reading(line.number, name):
            cells = cells_by_field(fields, line.cells)
            if grid.separator == ",":
                require_unshifted(fields, line.cells)
            cells |= {column: number_text(cells[column]) for column in NUMBER_COLUMNS if column in cells}
            tag = Tag(**cells)
            stored.check(line.number, tag)
            account.add(line.number, tag if answers.scheme == ENIP else completed(tag, answers.table))
    _question_as_manual(grid, answers, account)
    question_comments(grid, _header(grid).roles, account)


class _StoredTags:
    """The tags that the input has so far. They show what a spreadsheet has turned into a number."""

    def __init__(self, tags: list[Tag], account: Account) -> None:
        self._by_name = {tag.name: tag for tag in tags}
        self._names = StoredColumn("name", self._by_name)
        self._addresses = StoredColumn("address", (tag.address for tag in tags))
        self._account = account

    def check(self, line: int, tag: Tag) -> None:
        """Raises TagError."""
        self._names.require_sound(tag.name)
        before = self._by_name.get(tag.name)
        cells = tag._asdict()
        if _is_whole_register(tag) and (before is None or "." in before.address):
            del cells["address"]  # with such a type, it is no bit that has lost its .0
        elif before is None and tag.address.isdigit():  # it may be a renamed tag
            self._addresses.require_sound(tag.address)
        elif before is None:
            self._addresses.require_no_saved_form(tag.address)
        require_sound(cells, {} if before is None else before._asdict())
        if before is None:
            return
        if tag.address == before.address:
            self._account.known_addresses.add(tag.name)
        elif question := _question_on_move(tag, before):
            self._account.remark_on_line(QUESTION, line, tag.name, f"{question}, in a column that is formatted as text")


def _is_whole_register(tag: Tag) -> bool:
    return tag.address.isdigit() and tag.type.lower() not in ("", "bool")


def _question_on_move(tag: Tag, before: Tag) -> str:
    """A bit that is moved to another register loses its last zero too, and no stored address shows that."""
    address = tag.address
    if before.address.endswith(".10") and re.fullmatch("[0-9]+[.,]1", address):
        return f"it was bit 10, so {address} may have lost a zero: write {address}0, or {address[:-1]}01 for bit 1"
    if before.address.endswith(".0") and address.isdigit() and not _is_whole_register(tag):
        return f"it was bit 0, but {address} is a whole register: give it a type such as uint16, or write {address}.0"
    return ""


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
    if any(row["name"] not in account.known_addresses for row in rows):
        question_sint(rows, account)
    stored_scales = {(tag.name, tag.scale) for tag in answers.stored()}
    new_rows = [row for row in all_rows if (row["name"], row["scale"]) not in stored_scales or not row["scale"]]
    scaled = [row for row in new_rows if row["scale"] != "-1"]  # here, -1 reverses the sign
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
