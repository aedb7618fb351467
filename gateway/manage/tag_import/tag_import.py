"""Recognise the layout of a tag file, read it, and decide whether the result may be used.

A line that cannot be read stops the import, unless the user skips such lines. A question always stops it.
"""

import io
import re
from collections import Counter
from collections.abc import Iterable
from typing import BinaryIO

from gateway.common.settings.plc import s7_tags
from gateway.common.settings.plc.modbus_tags import HIGH_FIRST
from gateway.common.settings.plc.protocols import ENIP, MODBUS, OPCUA, PROTOCOLS, S7
from gateway.common.settings.plc.tag_choice import Choice
from gateway.common.settings.plc.tag_table import TAGS_MAX, TagDefaults, TagError, checked, decode
from gateway.manage.tag_import import (
    arrays,
    columns,
    equal_addresses,
    kepware_export,
    l5x,
    own_layout,
    register_map,
    s7_layout,
    s7_source,
    s7_syntax,
    studio5000,
    symbol_table,
    tia_block,
    verification,
    workbook,
)
from gateway.manage.tag_import.account import NOTE, QUESTION, UNREADABLE, Account, Imported
from gateway.manage.tag_import.answers import Answers
from gateway.manage.tag_import.damaged_cells import require_split
from gateway.manage.tag_import.grid import (
    HeaderPlace,
    locate_header,
    read_grid,
    require_small,
    without_header,
)
from gateway.manage.tag_import.large_file import BYTES_MAX, TagFile
from gateway.manage.tag_import.remark_columns import is_download
from gateway.manage.tag_import.rows import read_rows
from gateway.manage.tag_import.scales import note_scales_in_text, with_scale


def import_tags(file: BinaryIO | bytes | str, answers: Answers) -> Imported:
    """Read the chosen tags of a file, or of its text, for an input. A failure is in the result's ``error``."""
    return _imported(file, answers, Account())


def list_tags(file: BinaryIO | bytes | str, answers: Answers) -> Imported:
    """Like ``import_tags``, but the tags may be too many for an input, and unreadable lines are skipped."""
    return _imported(file, answers._replace(skip_unreadable=True), Account(is_list=True))


def _imported(file: BinaryIO | bytes | str, answers: Answers, account: Account) -> Imported:
    try:
        _read_file(file, answers, account)
        choice = Choice(answers.match)
        tags = [tag for _, tag in account.entries if choice.takes(tag.name)]
        if choice.patterns and not tags:
            raise TagError(choice.nothing_chosen())
        if note := choice.unused_note([tag.name for tag in tags]):
            account.remark(NOTE, "", note)
        _require_consent(account, answers)
        if len(tags) > account.tags_max:
            raise TagError(f"it gives {len(tags)} tags, but an input can have {TAGS_MAX}: choose fewer with --match")
        tags, error = tags if account.is_list else checked(tags), ""
    except TagError as refusal:
        tags, error = [], str(refusal)
    return Imported(tags, sorted(account.remarks, key=lambda remark: remark.line), error)


def _read_file(file: BinaryIO | bytes | str, answers: Answers, account: Account) -> None:
    if isinstance(file, str):
        _read(_text_of(file, answers, account), answers, account)
        return
    opened = TagFile(io.BytesIO(file) if isinstance(file, bytes) else file)
    if opened.is_large and l5x.is_l5x(_first_text(opened.start)):
        _read_l5x(opened.parts(), answers, account)
    else:
        _read(_text_of(opened.start, answers, account), answers, account)


def _first_text(start: bytes) -> str:
    return start[:10_000].decode("utf-8-sig", errors="replace")


def _read_l5x(parts: Iterable[bytes] | Iterable[str], answers: Answers, account: Account) -> None:
    _require_enip(answers)
    studio5000.read_l5x(parts, answers, account)
    _verify(answers._replace(scheme=ENIP), account)


def _require_consent(account: Account, answers: Answers) -> None:
    kinds = Counter(remark.kind for remark in account.remarks)
    must_skip = kinds[UNREADABLE] and not answers.skip_unreadable
    if kinds[QUESTION]:
        offer = "; --skip-unreadable leaves out only what cannot be read" if must_skip else ""
        raise TagError(f"nothing was imported: settle what is unclear{offer}")
    if not account.entries:
        raise TagError("it has no tags that can be read" if kinds[UNREADABLE] else "it has no tags")
    if must_skip:
        raise TagError(
            "nothing was imported: correct what cannot be read, or give --skip-unreadable to import the rest "
            f"(tags: {len(account.entries)})"
        )


def _text_of(file: bytes | str, answers: Answers, account: Account) -> str:
    if len(file) + len(answers.udts) > BYTES_MAX:
        raise TagError(f"it is larger than {BYTES_MAX >> 20} MiB")
    if not l5x.is_l5x(answers.udts):
        require_small(answers.udts)
    if isinstance(file, bytes) and workbook.is_workbook(file):
        return _chosen_sheet(workbook.sheets_of(file), answers, account)
    if answers.sheet:
        raise TagError("it is no workbook, so leave out --sheet")
    text = decode(file) if isinstance(file, bytes) else file
    text = text.lstrip("\ufeff")
    if not l5x.is_l5x(text):  # it is no table
        require_small(text)
    return text


def _chosen_sheet(sheets: dict[str, str], answers: Answers, account: Account) -> str:
    names = [name for name, text in sheets.items() if text]
    for text in sheets.values():
        require_small(text)
    if answers.sheet:
        chosen = [name for name in names if name.strip().lower() == answers.sheet.strip().lower()]
    else:
        named = columns.parse_columns(answers.columns)
        chosen = [
            name for name in names if _header_place(sheets[name], named) or studio5000.csv_header(sheets[name])
        ] or names
    if not names:
        return ""
    if len(chosen) != 1:
        raise TagError(f"it has the sheets {', '.join(map(repr, names))}: choose one with --sheet")
    for name in names:
        if name not in chosen:
            account.remark(NOTE, f"sheet {name!r}", f"not read; the tags are from {chosen[0]!r}")
    return sheets[chosen[0]]


def _read(text: str, answers: Answers, account: Account) -> None:
    if l5x.is_l5x(text):
        _read_l5x([text.lstrip()], answers, account)
    elif header := studio5000.csv_header(text):
        _require_enip(answers)
        studio5000.read_csv(text, header, answers, account)
        _verify(answers._replace(scheme=ENIP), account)
    elif s7_syntax.is_source(text):
        s7_source.read(text, answers, account)
        _verify(answers, account)
    elif symbol_table.is_asc(text):
        symbol_table.read(symbol_table.asc_rows(text, account), answers, account)
        _verify(answers, account)
    elif text.strip():
        _read_table(text, answers, account)


def _require_enip(answers: Answers) -> None:
    if answers.scheme not in ("", ENIP):
        raise TagError(f"it is an export of Studio 5000, which needs an address that begins with {ENIP}://")


def _read_table(text: str, answers: Answers, account: Account) -> None:
    named = columns.parse_columns(answers.columns)
    require_split(text, is_download)
    place = _header_place(text, named)
    if place is None:
        place, named = _implied_header(text)
    grid = own_layout.as_downloaded(read_grid(text, place, account), answers)
    if kepware_export.is_header(grid.headings):
        kepware_export.read(grid, answers, account)
        _verify(answers, account)
        return
    if own_layout.fits(grid, answers):
        own_layout.read(grid, answers, account)
        _verify(answers, account, may_repeat=False)
        own_layout.suggest_register_map(grid, account)
        return
    header = columns.read_header(grid, named, answers, account)
    rows = read_rows(grid, header, account)
    note_scales_in_text(rows, account)
    scheme = _scheme(answers, (row["address"] for row in rows))
    has_blocks = s7_layout.block_number(answers.table) or (scheme == S7 and "table" in header.roles)
    has_offsets = has_blocks and 2 * sum(row["address"][0].isdigit() for row in rows) > len(rows)
    if scheme == ENIP:
        for row in rows:
            with account.reading(row.line, row["name"]):
                account.add(row.line, with_scale(row.tag(), row, ""))
        _verify(answers, account)
    elif has_offsets or (columns.is_tia_block(grid.headings) and not header.is_named("address")):
        tia_block.read(rows, answers, account)
        _verify(answers, account)
    elif scheme in (S7, OPCUA):
        symbol_table.read(rows, answers, account)
        _verify(answers, account)
    else:
        register_map.read(header, rows, answers, account)
        _verify_register_map(answers, account)


def _header_place(text: str, named: columns.Named) -> HeaderPlace | None:
    if columns.is_positional(named):
        return locate_header(text, lambda cells: columns.is_header(cells, {})) or without_header(text)
    return locate_header(text, lambda cells: columns.is_header(cells, named))


def _implied_header(text: str) -> tuple[HeaderPlace, columns.Named]:
    if implied := symbol_table.implied_columns(text):
        separator, roles = implied
        return HeaderPlace(separator, 0), columns.parse_columns(roles)
    if locate_header(text, columns.is_tia_block):
        raise TagError(s7_layout.OPTIMISED)
    raise TagError(
        "no header was found: expected the columns name and address, separated by commas, semicolons or tabs. "
        "If they have other headings, name them, as in --columns 'name=Signal,address=Reg'. "
        "If they have none, number them, as in --columns 'name=#2,address=#1'"
    )


def _scheme(answers: Answers, addresses: Iterable[str]) -> str:
    """Return the input's scheme if it was given, or else the one that most addresses have."""
    if answers.scheme in PROTOCOLS:
        return answers.scheme
    votes = Counter({MODBUS: 0})
    for address in addresses:
        if "=" in address:
            votes[OPCUA] += 1
        elif s7_tags.is_address(symbol_table.s7_address(address)):
            votes[S7] += 1
        elif re.match("[a-z _]+:|[0-9]", address.lower()):
            votes[MODBUS] += 1
    return votes.most_common(1)[0][0]


def _defaults(answers: Answers) -> TagDefaults:
    return TagDefaults(1, HIGH_FIRST, answers.first_address or 0)


def _verify(answers: Answers, account: Account, may_repeat: bool = True) -> None:
    scheme = _scheme(answers, (tag.address for _, tag in account.entries))
    if scheme == ENIP:
        studio5000.expand(answers, account)
    else:
        arrays.expand(answers, _defaults(answers), account)
    verification.drop_equal_names(account, may_repeat)
    verification.drop_invalid(account, scheme, _defaults(answers))
    if PROTOCOLS[scheme].has_registers:
        verification.drop_shared_bytes(account, _defaults(answers))
    equal_addresses.question(account, scheme, _defaults(answers))


def _verify_register_map(answers: Answers, account: Account) -> None:
    if any(remark.kind == QUESTION for remark in account.remarks):
        verification.assume_table(account)
    _verify(answers._replace(scheme=MODBUS), account)
    verification.drop_colliding(account, _defaults(answers))
    if any(tag.scale_register for _, tag in account.entries):  # that register's own line may have been dropped
        verification.drop_invalid(account, MODBUS, _defaults(answers))
