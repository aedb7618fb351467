"""Read the addresses and tables of register maps."""

import re
from typing import Final, NamedTuple

from gateway.common.settings.plc.modbus_tags import COIL, DISCRETE, HOLDING, INPUT, TABLE_OF_DIGIT, table_named
from gateway.common.settings.plc.tag_table import Tag, TagError, plain
from gateway.manage.tag_import.answers import FIRST_DIGIT
from gateway.manage.tag_import.register_types import translated

_TABLE_OF_FUNCTION: Final = {1: COIL, 2: DISCRETE, 3: HOLDING, 4: INPUT}
_TABLE_OF_INITIALS: Final = {"hr": HOLDING, "ir": INPUT, "di": DISCRETE}
_MENTIONS: Final = {
    HOLDING: r"holding ?reg(ister)?s?(?![a-z])",
    INPUT: r"input ?reg(ister)?s?(?![a-z])",
    DISCRETE: r"discrete ?input",
    COIL: r"(^|[^a-z ]|read|write|output|modbus|and) ?coils",  # but no heating coils
}
_RANGE_MARK: Final = re.compile(r" ?(?:[~～–-]|\.\.+|…| to ) ?")
_NUMBER: Final = re.compile(r"0x[0-9a-f]{1,4}|[0-9]{1,6}")


class Range(NamedTuple):
    first: str
    registers: int  # 0 if the cell has one address


def has_manual_notation(cell: str) -> bool:
    return cell[:1].isdigit() and (_RANGE_MARK.search(cell) is not None or cell.lower().endswith("h"))


def first_of(cell: str, is_hex: bool) -> str:
    """Return the first address of a cell such as 3005-3006 or 0C0H."""
    first = _RANGE_MARK.split(cell)[0]
    if is_hex:
        return "0x" + first.lower().removeprefix("0x").removesuffix("h")
    if cell.lower().endswith("h"):
        return "0x" + first.rstrip("hH")
    return first


def range_of(cell: str, end_cell: str, is_hex: bool) -> Range:
    """Raises TagError."""
    first = first_of(cell, is_hex)
    ends = _RANGE_MARK.split(cell)[1:] or [end_cell]
    if not ends[-1]:
        return Range(first, 0)
    start = first.rpartition(":")[2].strip().lower()
    end = first_of(ends[-1], start.startswith("0x"))
    if start.isdigit() and len(end) < len(start):  # as in 40011-12
        end = start[: -len(end)] + end
    base = 10 if start.isdigit() and end.isdigit() else 16
    if not _NUMBER.fullmatch(start) or not _NUMBER.fullmatch(end) or int(end, base) < int(start, base):
        raise TagError(f"address {cell}: expected a rising range of whole registers, such as 3005-3006")
    return Range(first, int(end, base) - int(start, base) + 1)


def table_in(text: str) -> str:
    """Return the one table that a text such as a subheading mentions, or ""."""
    words = re.sub(r"[\s_-]+", " ", text.lower())
    tables = [table for table, mention in _MENTIONS.items() if re.search(mention, words)]
    return tables[0] if len(tables) == 1 else ""


def completed(tag: Tag, table: str) -> Tag:
    """Give a tag the user's table, and write a function code or a vendor's type in our own terms."""
    own_table = table_of(tag.table)
    if table == FIRST_DIGIT:
        if own_table and table_named(own_table) != TABLE_OF_DIGIT.get(tag.address[:1]):
            raise TagError(f"tag {tag.name!r}: the first digit of {tag.address} does not stand for its table")
        own_table = ""
    elif not own_table and ":" not in tag.address:
        own_table = table
    is_modbus = tag.address[:1].isdigit() or ":" in tag.address
    if not is_modbus:
        return tag._replace(table=own_table)
    meaning = translated(tag.type)
    return tag._replace(table=own_table, type=meaning.type, word_order=tag.word_order or meaning.word_order)


def table_of(cell: str) -> str:
    """Return the table of a cell such as 4x, HR, 0x03, FC4 or 03/06, or else the cell."""
    if not cell or table_named(cell):
        return cell
    if re.fullmatch("[0-4]x+", cell.lower()):
        return TABLE_OF_DIGIT.get(cell[0], cell)
    if table := table_in(cell) or table_named(re.sub(r"\(.*", "", cell)) or _TABLE_OF_INITIALS.get(plain(cell)):
        return table
    for code in re.findall(r"(?:0x)?([0-9]{1,9})", cell.lower()):
        if int(code) in _TABLE_OF_FUNCTION:
            return _TABLE_OF_FUNCTION[int(code)]
    return cell
