"""Question the tags that share an address, and the addresses of bits that a spreadsheet has taken for numbers.

A spreadsheet saves the Modbus address 40001.10 as 40001.1, and 40001.0 as 40001. Both then read something else.
"""

import re
from collections import defaultdict
from collections.abc import Sequence
from typing import Final

from gateway.common.settings.plc.modbus_tags import BITS, BOOL, Point, RegisterSpan
from gateway.common.settings.plc.protocols import PROTOCOLS
from gateway.common.settings.plc.tag_table import Tag, TagDefaults
from gateway.manage.tag_import.account import NOTE, QUESTION, Account, Entry
from gateway.manage.tag_import.verification import modbus_point

_AS_NUMBER: Final = re.compile(r"[0-9]+[.,]1")
_NAMES_TEN: Final = re.compile(r"(?<![0-9])10$")
_KEEP_ZEROS: Final = "format the column as text, since a spreadsheet drops the zeros at the end"


def question(account: Account, scheme: str, defaults: TagDefaults) -> None:
    """The entries must be valid."""
    protocol = PROTOCOLS[scheme]
    asked = _question_bits(account, defaults) if protocol.has_registers else set()
    firsts: dict[object, Tag] = {}
    for line, tag in account.entries:
        first = firsts.setdefault(protocol.location(tag._replace(scale_register=""), defaults, {}), tag)
        if first is not tag and tag.name not in asked and first.name not in asked:
            cause = f"it has the same address as {first.name!r}: check that both are meant to read {tag.address}"
            account.remark_on_line(NOTE, line, tag.name, cause)


def _question_bits(account: Account, defaults: TagDefaults) -> set[str]:
    """Return the names of the tags that have got a remark."""
    registers: defaultdict[RegisterSpan, list[tuple[Entry, Point]]] = defaultdict(list)
    for entry in account.entries:
        point = modbus_point(entry.tag, defaults)
        if point.span.table not in BITS:
            registers[point.span].append((entry, point))
    asked = set()
    for tags in registers.values():
        bits = [point.bit for _, point in tags if point.bit is not None]
        bits_before = 0
        for (line, tag), point in tags if bits else ():
            if tag.name not in account.known_addresses and (remark := _doubt(tag, point, bits, bits_before)):
                account.remark_on_line(remark[0], line, tag.name, remark[1])
                asked.add(tag.name)
            bits_before += point.bit is not None
    return asked


def _doubt(tag: Tag, point: Point, bits: Sequence[int], at: int) -> tuple[str, str] | None:
    """Return the kind and the text of a remark. ``bits`` are those of the register's tags, and ``at`` is this tag's."""
    address = tag.address
    if point.bit is None and 0 not in bits and address.isdigit() and (point.type == BOOL or not tag.type):
        cause = f"{address} is the whole register, but other tags read its bits: for bit 0, write {address}.0 and "
        return QUESTION if point.type == BOOL else NOTE, cause + _KEEP_ZEROS
    if 10 in bits or not _AS_NUMBER.fullmatch(address):
        return None
    cause = f"{address} may have been {address}0: write {address}0 for bit 10 or {address[:-1]}01 for bit 1, and "
    is_in_place_of_ten = not _is_sorted(bits) and _is_sorted([*bits[:at], 10, *bits[at + 1 :]])
    if is_in_place_of_ten or 1 in bits[:at]:
        return QUESTION, cause + _KEEP_ZEROS
    return (NOTE, cause + _KEEP_ZEROS) if _NAMES_TEN.search(tag.name) else None


def _is_sorted(bits: Sequence[int]) -> bool:
    ascending = sorted(set(bits))
    return list(bits) in (ascending, ascending[::-1])
