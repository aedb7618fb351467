"""Read the CSV export of a Kepware device with a Modbus or a Siemens driver."""

import re
from collections.abc import Sequence
from typing import Final

from gateway.common.settings.plc import s7_tags
from gateway.common.settings.plc.protocols import ENIP
from gateway.common.settings.plc.scaling import Clamp
from gateway.common.settings.plc.tag_table import Tag, TagError, plain
from gateway.manage.tag_import.account import NOTE, Account
from gateway.manage.tag_import.answers import Answers, Meanings, parse_types
from gateway.manage.tag_import.grid import Grid
from gateway.manage.tag_import.scales import large_number_of

# Kepware's name of a type, and ours for Modbus and for S7
_MODBUS_TYPES: Final = {
    "default": "",
    "boolean": "bool",
    "short": "int16",
    "word": "uint16",
    "long": "int32",
    "dword": "uint32",
    "llong": "int64",
    "qword": "uint64",
    "float": "float32",
    "double": "float64",
    "bcd": "bcd16",
    "lbcd": "bcd32",
}
_S7_TYPES: Final = {
    "default": "",
    "boolean": "Bool",
    "char": "SInt",
    "byte": "Byte",
    "short": "Int",
    "word": "Word",
    "long": "DInt",
    "dword": "DWord",
    "llong": "LInt",
    "qword": "LWord",
    "float": "Real",
    "double": "LReal",
}
_S7_TIMES: Final = {"TIME": "Time", "DT": "Date_And_Time"}  # Kepware shows them as strings
_ONE_REGISTER: Final = ("", "bool", "int16", "uint16", "bcd16")
_WHOLE_REGISTER: Final = re.compile(r"[34][0-9]{4,5}")
_MODBUS_TEXT: Final = re.compile(r"(?P<register>[0-9]{5,6})\.(?P<chars>[0-9]{1,3})(?P<first_byte>[HL])")
_S7_ADDRESS: Final = re.compile(
    r"(?:DB(?P<block>[0-9]+)[,.]|(?P<area>[IEQAM]))(?P<kind>X|B|BYTE|C|CHAR|W|WORD|I|INT|D|DWORD|DI|DINT|REAL|LREAL|STRING|"
    r"TIME|DT)"
    r"(?P<byte>[0-9]+)(?:\.(?P<suffix>[0-9]+))?"
)
_ARRAY: Final = re.compile(r"(?P<first>[^\[]+)(?:\[(?P<rows>[0-9]{1,9})\])?\[(?P<columns>[0-9]{1,9})\]")
_SCALING_COLUMNS: Final = (
    "scaling",
    "rawlow",
    "rawhigh",
    "scaledlow",
    "scaledhigh",
    "clamplow",
    "clamphigh",
    "negatevalue",
)
_USED_COLUMNS: Final = ("tagname", "address", "datatype", "engunits", *_SCALING_COLUMNS)
_UNSIGNED_TYPES: Final = ("byte", "word", "dword", "qword")
_SIGN_NOTE: Final = "read with the controller's type: a SINT, INT or DINT can be negative, unlike in Kepware"


def is_header(cells: Sequence[str]) -> bool:
    return {"tagname", "address", "datatype", "respectdatatype"} <= set(map(plain, cells))


def read(grid: Grid, answers: Answers, account: Account) -> None:
    meanings = parse_types(answers.types)
    columns = [plain(heading).replace(".", "") for heading in grid.headings]
    for heading, column in zip(grid.headings, columns, strict=True):
        if heading and column not in _USED_COLUMNS:
            account.remark(NOTE, f"column {heading!r}", "not used")
    for line in grid.lines:
        if line.cells[0].startswith(";"):
            account.remark_on_line(NOTE, line.number, line.label, "left out, as a comment")
            continue
        row = dict(zip(columns, line.cells, strict=False))
        with account.reading(line.number, row.get("tagname", "")):
            tag = _logix_tag(row) if answers.scheme == ENIP else _tag_or_array(row, meanings)
            account.add(line.number, _scaled(tag, row))
            if answers.scheme == ENIP and row.get("datatype", "").lower() in _UNSIGNED_TYPES:
                account.remark_on_line(NOTE, line.number, tag.name, _SIGN_NOTE)
    types = {tag.type.partition("[")[0] for _, tag in account.entries}
    if types.intersection(_MODBUS_TYPES.values()).difference(_ONE_REGISTER) and not answers.has_word_order:
        account.ask(
            "Kepware's export lacks the word order: give --word-order low-first if the device's property "
            "First Word Low is enabled, and otherwise --word-order high-first"
        )


def _logix_tag(row: dict[str, str]) -> Tag:
    """Here, brackets hold an index. Kepware reads a text as its member DATA, with a length."""
    if not row.get("tagname") or not row.get("address"):
        raise TagError("the name or the address is missing")
    if "bcd" in row.get("datatype", "").lower():  # the controller calls it an integer, which is another number
        raise TagError(f"the type {row['datatype']} cannot be read at {row['address']}")
    return Tag(row["tagname"], re.sub(r"(?i)\.DATA/[0-9]+$", "", row["address"]), unit=row.get("engunits", ""))


def _tag_or_array(row: dict[str, str], meanings: Meanings) -> Tag:
    array = _ARRAY.fullmatch(row.get("address", ""))
    if array is None:
        return _tag(row, meanings)
    element = row.get("datatype", "").lower().removesuffix("array").strip()
    first = _tag(row | {"address": array["first"].strip(), "datatype": element}, meanings)
    if not first.type or element in ("", "default"):
        raise TagError("the type of the array is missing")
    count = int(array["rows"] or 1) * int(array["columns"])
    if first.address[0].isdigit():
        return first._replace(type=f"{first.type}[{count}]")
    return first._replace(type=f"Array[0..{count - 1}] of {first.type}")


def _tag(row: dict[str, str], meanings: Meanings) -> Tag:
    if not row.get("tagname") or not row.get("address"):
        raise TagError("the name or the address is missing")
    tag = Tag(row["tagname"], row["address"].upper(), unit=row.get("engunits", ""))
    kepware_type = row.get("datatype", "").lower() or "default"
    if re.fullmatch(r"(DB[0-9]+[,.]K)?[TCZ][0-9]+", tag.address):
        raise TagError("Kepware's timers and counters cannot be read")
    if text := _MODBUS_TEXT.fullmatch(tag.address):
        byte_order = "high-first" if text["first_byte"] == "H" else "badc"
        return tag._replace(address=text["register"], type=f"string:{text['chars']}", word_order=byte_order)
    types = _MODBUS_TYPES if tag.address[0].isdigit() else _S7_TYPES
    if types is _S7_TYPES and (found := _S7_ADDRESS.fullmatch(tag.address)):
        start = f"P#DB{found['block']}.DBX{found['byte']}" if found["block"] else f"P#{found['area']}{found['byte']}"
        if found["kind"] == "STRING":
            return tag._replace(address=f"{start}.0", type=f"String[{found['suffix'] or 254}]")
        if found["kind"] in _S7_TIMES:
            return tag._replace(address=f"{start}.0", type=_S7_TIMES[found["kind"]])
        if found["kind"] == "X":
            tag = tag._replace(address=f"{start}.{found['suffix'] or 0}")
        elif not found["suffix"] and kepware_type != "default" and not s7_tags.is_address(tag.address):
            tag = tag._replace(address=f"{start}.0")
    if meaning := meanings.get(plain(kepware_type)):
        return tag._replace(type=meaning.type, word_order=meaning.word_order, scale=meaning.scale)
    if kepware_type == "default" and _WHOLE_REGISTER.fullmatch(tag.address):
        kepware_type = "word"
    if kepware_type not in types:
        raise TagError(f"the type {row['datatype']} cannot be read at {tag.address}")
    return tag._replace(type=types[kepware_type])


def _scaled(tag: Tag, row: dict[str, str]) -> Tag:
    scaling = row.get("scaling", "").lower()
    if scaling in ("", "none"):
        return tag
    if scaling != "linear":
        raise TagError(f"the scaling {row['scaling']} is not supported, only a linear one")
    raw_low, raw_high, low, high = (
        large_number_of(column, row.get(plain(column), ""))
        for column in ("Raw Low", "Raw High", "Scaled Low", "Scaled High")
    )
    if raw_low == raw_high:
        raise TagError("Raw Low equals Raw High")
    scale = (high - low) / (raw_high - raw_low)
    offset = low - raw_low * scale
    if row.get("negatevalue") == "1":
        scale, offset, low, high = -scale, -offset, -low, -high
    ends = (low if row.get("clamplow") == "1" else None, high if row.get("clamphigh") == "1" else None)
    clamp = Clamp(*ends) if low < high else Clamp(*reversed(ends))
    offset_cell = f"{float(offset):.15g}" if offset else ""
    return tag._replace(scale=f"{float(scale):.15g}", offset=offset_cell, clamp=clamp.as_cell())
