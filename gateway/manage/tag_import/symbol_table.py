"""Read lists of tags with complete addresses: the tables of TIA Portal and WinCC, and STEP 7's symbol tables."""

import contextlib
import re
from collections.abc import Sequence
from itertools import islice
from typing import Final

from gateway.common.settings.plc import s7_tags
from gateway.common.settings.plc.tag_table import SEPARATORS, TagError, rows_of
from gateway.manage.tag_import.account import NOTE, ROWS_MAX, UNREADABLE, Account, LimitError
from gateway.manage.tag_import.answers import Answers, Meaning, meaning_of, parse_types
from gateway.manage.tag_import.grid import COLUMNS_MAX
from gateway.manage.tag_import.rows import Row
from gateway.manage.tag_import.scales import with_scale

# A line of an ASC file has fields of fixed widths
_ASC: Final = re.compile(
    r"126,(?P<name>.{24}) {0,8}(?P<address>[A-Z]{1,3} {1,10}[0-9.]{1,8}) {0,9}(?P<type>[A-Z][A-Z0-9_]{0,9})?"
)
_OPERAND: Final = re.compile(r"%[A-Z].*|(P?[IEQAM][BWD]?|[TCZ]|S?F[BC]|[DO]B|UDT|VAT) *[0-9]+(\.[0-7])?")
_BLOCK: Final = re.compile(r"(S?F[BC]|[DO]B|UDT|VAT) ?[0-9]+")
_UNREACHABLE: Final = re.compile(r"%?([TCZ]|P[IEQA][BWD]) ?[0-9]+|%.*:P")


def is_asc(text: str) -> bool:
    return _ASC.match(text.lstrip()) is not None


def asc_rows(text: str, account: Account) -> list[Row]:
    rows: list[Row] = []
    for number, line in enumerate(re.split(r"\r\n|[\r\n]", text), 1):
        if len(rows) == ROWS_MAX:
            raise LimitError(f"it has more than {ROWS_MAX} rows")
        if found := _ASC.match(line):
            rows.append(Row(number, {role: " ".join(cell.split()) for role, cell in found.groupdict("").items()}))
        elif line.strip("\x1a \t"):
            account.remark_on_line(UNREADABLE, number, line, "expected 126, a symbol of 24 characters, and an address")
    account.remark(NOTE, "the comments", "not used")
    return rows


def implied_columns(text: str) -> tuple[str, str] | None:
    """Return the separator and the columns of an SDF or SEQ file, which has no header."""
    for separator in SEPARATORS:
        with contextlib.suppress(TagError):  # the quotes fit another separator
            for _, cells in islice(rows_of(text, separator), 1):
                if len(cells) >= 3 and _OPERAND.fullmatch(cells[1]):
                    roles = "address=#2,name=#3" if cells[0] in ("", "=") else "name=#1,address=#2,type=#3"
                    others = range(4, min(len(cells), COLUMNS_MAX) + 1)
                    return separator, roles + "".join(f",comment=#{at}" for at in others)
    return None


def s7_address(cell: str) -> str:
    """Remove the spaces of an address such as ``I 0.1`` or ``DB 5 DBW 2``, and return any other cell as it is."""
    compact = re.sub(r"(?<=[0-9]),?DB", ".DB", re.sub(r"(?<![0-9]) | (?![0-9])", "", cell))
    return compact if s7_tags.is_address(compact) else cell


def sized_type(type_name: str, row: Row) -> str:
    """Add the length of a text and the number of elements, which some tables have in columns. Raises TagError."""
    if type_name.lower() == "string" and re.fullmatch("[0-9]{1,3}", row["length"]):
        type_name += f"[{min(int(row['length']), 254)}]"
    if row["elements"] in ("", "0", "1"):
        return type_name
    if not re.fullmatch("[0-9]{1,9}", row["elements"]):
        raise TagError(f"elements {row['elements']}: expected a number")
    return f"Array[0..{int(row['elements']) - 1}] of {type_name}"


def read(rows: Sequence[Row], answers: Answers, account: Account) -> None:
    meanings = parse_types(answers.types)
    for row in rows:
        if _BLOCK.fullmatch(row["address"]):
            account.remark_on_line(NOTE, row.line, row["name"], "left out, as the name of a block")
            continue
        with account.reading(row.line, row["name"]):
            if _UNREACHABLE.fullmatch(row["address"]):
                raise TagError("timers, counters and peripheral addresses cannot be read: copy them to a data block")
            meaning = meaning_of(row["type"], meanings)
            address = s7_address(row["address"])
            if not row["type"] and re.search(r"\.[0-7]$", address):
                meaning = Meaning("")  # the default type and its scale are not meant for bits
            if row["bit"] not in ("", "0") and not address.endswith(f".{row['bit']}"):
                raise TagError(f"the bit {row['bit']} is not part of the address {address}")
            type_name = sized_type(meaning.type, row)
            account.add(row.line, with_scale(row.tag()._replace(address=address, type=type_name), row, meaning.scale))
