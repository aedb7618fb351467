"""Read a data block that was copied from TIA Portal's editor.

The copy has offsets, but no indentation: it shows where a structure begins, and not where it ends. So a member keeps
its own name, and only a repeated name gets that of the structure above it.
"""

import re
from collections import Counter
from collections.abc import Sequence
from typing import NamedTuple

from gateway.common.settings.plc import s7_tags
from gateway.common.settings.plc.tag_table import TagError
from gateway.manage.tag_import import s7_layout
from gateway.manage.tag_import.account import NOTE, Account
from gateway.manage.tag_import.answers import Answers, Meanings, meaning_of, parse_types
from gateway.manage.tag_import.rows import Row
from gateway.manage.tag_import.scales import with_scale
from gateway.manage.tag_import.symbol_table import sized_type


class _Member(NamedTuple):
    row: Row
    offset: int  # in bits
    names: tuple[str, ...]  # to choose from, with the shortest first


def read(rows: Sequence[Row], answers: Answers, account: Account) -> None:
    """Raises TagError."""
    if not any(_offset(row) is not None for row in rows):
        raise TagError(s7_layout.OPTIMISED)
    has_blocks = any(row["table"] for row in rows)
    number = s7_layout.block_number(answers.table)
    if number is None and not has_blocks:
        account.ask("the file does not say which data block it lists: give its number, as in --table DB5")
    meanings = parse_types(answers.types)
    members = _members(rows, meanings, account)
    counts = Counter(name for member in members for name in set(member.names))
    for row, offset, names in members:
        name = next((name for name in names if counts[name] == 1), f"{row['name']} {row['address']}")
        meaning = meaning_of(row["type"], meanings)
        with account.reading(row.line, name):
            if not meaning.type:
                raise TagError("its type is missing")
            is_unknown_udt = meaning.type.endswith('"') and not answers.udts
            if meaning.type.lower().split()[-1] == "struct" or is_unknown_udt:
                cause = "left out, as its members are missing: expand it in TIA Portal before copying"
                account.remark_on_line(NOTE, row.line, name, cause)
                continue
            address = s7_layout.address_of(s7_tags.DATA_BLOCK, _block_of(row, number, has_blocks), offset)
            tag = row.tag()._replace(name=name, address=address, table="", type=sized_type(meaning.type, row))
            account.add(row.line, with_scale(tag, row, meaning.scale))


def _block_of(row: Row, given: int | None, has_blocks: bool) -> int:
    """Return the number of a row's block, which a list of several blocks has in a column."""
    if not has_blocks:
        return given or 0
    number = s7_layout.block_number(row["table"]) or s7_layout.block_number("DB" + row["table"])
    if not number:
        raise TagError(f"table {row['table']}: expected a data block, such as DB5")
    return number


def _members(rows: Sequence[Row], meanings: Meanings, account: Account) -> list[_Member]:
    """Return the rows that are not followed by members of their own."""
    counts = Counter(row["name"] for row in rows)
    members = []
    outer = inner = ""  # the last structure with a unique name, and the last one after that
    for row, following in zip(rows, (*rows[1:], None), strict=True):
        name, offset = row["name"], _offset(row)
        next_offset = None if following is None else _offset(following)
        is_composite = bool(row["type"]) and s7_layout.elementary(meaning_of(row["type"], meanings).type) is None
        if is_composite and offset is not None and next_offset is not None and next_offset < offset:
            account.ask("the offsets begin anew in each structure: give the block's source instead")
        with account.reading(row.line, name):
            if offset is None:
                raise TagError(f"offset {row['address']}: expected one such as 4.0")
            has_elements = following is not None and following["name"].startswith(f"{name}[")
            has_members = is_composite and next_offset is not None and next_offset // 8 == offset // 8
            if is_composite and has_elements:
                continue
            if has_members and row["type"].lower() != "struct" and not s7_layout.ARRAY.fullmatch(row["type"]):
                account.remark_on_line(NOTE, row.line, name, "taken for a structure, whose members follow")
            if not has_members:
                members.append(_Member(row, offset, (name, outer + name, outer + inner + name)))
            elif counts[name] == 1:
                outer, inner = f"{name}.", ""
            else:
                inner = f"{name}."
    return members


def _offset(row: Row) -> int | None:
    cell = row["address"]
    if row["bit"] and not cell.endswith(f".{row['bit']}"):
        cell += f".{row['bit']}"
    found = re.fullmatch(r"([0-9]{1,7})(?:[.,]([0-7]))?", cell)
    return 8 * int(found[1]) + int(found[2] or 0) if found else None
