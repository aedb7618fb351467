"""Find the role of each column, and account for the columns that have none."""

import difflib
import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from gateway.common.settings.plc.intervals import has_time_unit
from gateway.common.settings.plc.modbus_doubts import SCALED_UNIT
from gateway.common.settings.plc.tag_table import OWN_HEADINGS, Tag, TagError, column_of, plain
from gateway.manage.tag_import.account import NOTE, UNREADABLE, Account
from gateway.manage.tag_import.answers import Answers
from gateway.manage.tag_import.column_evidence import (
    NEUTRAL,
    Column,
    Sample,
    has_types,
    is_redundant,
    is_risky_heading,
    likely_roles,
    names_tables,
    negative_without_sign,
    roles_by_cells,
)
from gateway.manage.tag_import.grid import Grid

IGNORED: Final = "comment"
HEX_ADDRESS: Final = "hex_address"
_SCALING_ROLES: Final = ("divisor", "exponent", "decimals", "formula", "format", "scale_text")
ROLES: Final = (
    *Tag._fields,
    *_SCALING_ROLES,
    HEX_ADDRESS,
    "end",
    "bit",
    "byte",
    "length",
    "bytes",
    "elements",
    IGNORED,
)
BLANKS: Final = ("", "-", "--", "–", "—", "/", "N/A", "n/a", "<No Value>")

type Named = Mapping[str, str]  # the user's roles, by the plain heading or by a position such as #2

# The headings that vendors use, beside our own. They are compared without any part in brackets.
_VENDOR_HEADINGS: Final = {
    "name": "signal signalname parameter parametername variable variablename registername measurement",
    "address": "logicaladdress logischeadresse addr adr registeraddress registernumber modbusaddress "
    "startaddress start",
    "table": "function functioncode functioncodes fc registertype",
    "type": "dataformat",
    "scale": "multiplier resolution scalefactor sf",
    "length": "length len size quantity count cnt words registers numberofregisters",
    IGNORED: "min max minvalue maxvalue defaultvalue writable "
    "no no. index remark remarks path pfad range scope rangeofvalues read/write readwrite label "
    "hmivisible hmiaccessible hmiwriteable typeobjectid versionid startvalue retain setpoint supervision "
    "accessiblefromhmi/opcua accessiblefromhmi/opcua/webapi writablefromhmi/opcua writablefromhmi/opcua/webapi "
    "visibleinhmiengineering parameternumber hibyte lobyte belongstounit startwert",
}
GERMAN_HEADINGS: Final = {
    "adresse": "address",
    "typ": "type",
    "datentyp": "type",
    "faktor": "scale",
    "skalierung": "scale",
    "einheit": "unit",
    "kommentar": IGNORED,
}
_ROLE_OF_HEADING: Final = GERMAN_HEADINGS | {
    word: role for role, words in _VENDOR_HEADINGS.items() for word in words.split()
}
# Our headings whose misspelling would store wrong values
_VALUE_HEADINGS: Final = ("scale", "factor", "offset", "type", "datatype", "unitid")
_SIMILARITY: Final = 0.8  # "Scle" is above it, and "Stale" is not
# Headings with two meanings, and the roles that they can have
_AMBIGUOUS: Final = {"gain": ("divisor", "scale"), "offset": (IGNORED, "offset")}
# Headings that give a role only if no other column has it
_FALLBACK_HEADINGS: Final = {
    "name": "title symbol symbolname pointname bezeichnung",
    "address": "modbusregister registeradresse regaddress regaddr",
    "table": "modbusfunction modbustable regtype",
    "unit": "uom engunits engineeringunits",
    "unit_id": "slaveaddress slaveaddr deviceid stationid modbusid",
    "word_order": "byteorder endian endianness",
    "divisor": "divisor divider divisionfactor",
    "formula": "formula linearscaling transform",
    "length": "registercount wordcount",
    "bytes": "bytes",
    "end": "end endaddress addrend",
    "bit": "bit bitnumber bitposition bitindex bitoffset",
}
_FALLBACK_ROLE: Final = {word: role for role, words in _FALLBACK_HEADINGS.items() for word in words.split()}
ALL_HEADINGS: Final = _FALLBACK_ROLE | _ROLE_OF_HEADING | OWN_HEADINGS  # the role of each plain heading


class Header(NamedTuple):
    headings: list[str]
    roles: list[str]  # of each column
    named: Named

    def heading_of(self, role: str) -> str:
        return self.headings[self.roles.index(role)] if role in self.roles else ""

    def is_named(self, role: str) -> bool:
        return role in self.named.values()


def parse_columns(text: str) -> Named:
    """Read ``ROLE=HEADING,...``. Raises TagError."""
    parts = re.split(rf"(?:^|,)\s*({'|'.join(ROLES)})\s*=", text.strip())
    if parts[0]:
        raise TagError(f"columns {text}: expected ROLE=HEADING,... with the roles {', '.join(ROLES)}")
    return {plain(heading): role for role, heading in zip(parts[1::2], parts[2::2], strict=True)}


def is_positional(named: Named) -> bool:
    """Tell whether the user describes a file without a header."""
    has_only_positions = all(re.fullmatch("#[0-9]+", key) for key in named)
    return has_only_positions and "name" in named.values() and bool({"address", HEX_ADDRESS} & set(named.values()))


def is_header(cells: Sequence[str], named: Named) -> bool:
    return {"name", "address"} <= set(_roles(cells, named))


def is_tia_block(headings: Sequence[str]) -> bool:
    """Tell whether this is a data block, as copied from TIA Portal's editor. Its offsets are its addresses."""
    words = set(map(plain, headings))
    has_address = any("address" in (column_of(word), _ROLE_OF_HEADING.get(word)) for word in words)
    is_editor = {"name", "datatype", "startvalue"} <= words or {"name", "datentyp", "startwert"} <= words
    return is_editor and ("offset" in words or not has_address)


def ambiguous(heading: str, roles: Sequence[str]) -> str:
    return f"the column {heading!r} has different meanings in different manuals: give {_options(heading, roles)}"


def _options(heading: str, roles: Sequence[str]) -> str:
    return " or ".join(f"--columns '{role}={heading}'" for role in roles)


def read_header(grid: Grid, named: Named, answers: Answers, account: Account) -> Header:
    """Raises TagError."""
    headings = [heading or f"#{at}" for at, heading in enumerate(grid.headings, 1)]
    positions = {f"#{at}" for at in range(1, len(headings) + 1)}
    if missing := named.keys() - set(map(plain, headings)) - positions:
        raise TagError(f"no column has the heading {min(missing)!r}: the file has {', '.join(headings)}")
    roles = _roles(headings, named)
    for at, column in _unnamed_columns(grid, headings, roles, named):
        role = roles[at]
        _question_sign(column, answers, account)
        if role in (None, "length", "bytes") and "type" not in roles and has_types(column):
            roles[at] = "type"
            account.remark(NOTE, f"column {column.heading!r}", "read as the types")
        elif role == "type" and "table" not in roles and names_tables(column):
            roles[at] = "table"
            if "type" not in roles and "format" in roles:
                roles[roles.index("format")] = "type"
        elif role is None:
            may_ignore = bool(named) or not grid.headings[at]
            roles[at] = _account_for_unknown(column, roles, may_ignore, answers, account)
        elif role in (IGNORED, "format"):
            _question_unused(column, role, roles, answers, account)
        elif role == "interval" and not all(map(has_time_unit, filter(None, column.cells))):
            roles[at] = IGNORED  # a vendor's numbers may be milliseconds
        elif _stem(column.heading) in _FALLBACK_ROLE and is_redundant(column, role, answers):
            roles[at] = IGNORED
            if role in ("unit_id", "word_order") and column.words:
                cause = f"it says {max(column.cells)}, but the input's {role} applies"
                advice = f"to use the column, give --columns '{role}={column.heading}'"
                account.remark(NOTE, f"column {column.heading!r}", f"{cause}; {advice}")
    for at, (heading, role) in enumerate(zip(headings, roles, strict=True)):
        if role == IGNORED:
            if grid.headings[at] or any(line.cell(at) not in BLANKS for line in grid.lines):
                account.remark(NOTE, f"column {heading!r}", "not used")
        elif role and roles.count(role) > 1 and not (role == "name" and role in named.values()):
            choice = heading if headings.count(heading) == 1 else f"#{at + 1}"
            account.ask(f"two columns give the {role}: choose one, as in --columns '{role}={choice}'")
    return Header(headings, [role or IGNORED for role in roles], named)


def _question_sign(column: Column, answers: Answers, account: Account) -> None:
    if negative := negative_without_sign(column, answers):
        account.ask(
            f"the column {column.heading!r} has {negative}, but the default type has no sign: add a column type, "
            "or give a signed type, as in --types default=int16"
        )


def _question_unused(
    column: Column, role: str, roles: Sequence[str | None], answers: Answers, account: Account
) -> None:
    """Ask about a column of comments or formats whose cells seem to mean more."""
    if role == "format":
        if roles_by_cells(column) == ("type",) and not any(line.own_type for line in column.lines):
            account.ask(ambiguous(column.heading, ("type", IGNORED)))
    elif names_tables(column) and not is_redundant(column, "table", answers):
        account.ask(ambiguous(column.heading, ("table", IGNORED)))
    else:
        _question_cells(column, roles, account)


def question_comments(grid: Grid, roles: Sequence[str], account: Account) -> None:
    """Ask about the comments of a table in our own layout."""
    for at, column in _unnamed_columns(grid, grid.headings, roles, {}):
        if roles[at] == IGNORED:
            _question_cells(column, roles, account)


def _question_cells(column: Column, roles: Sequence[str | None], account: Account) -> None:
    """Ask about a column of comments that seems to have the types or the scales, unless another column has them."""
    choices = roles_by_cells(column)
    is_stated = "type" in roles if choices == ("type",) else not {"scale", *_SCALING_ROLES}.isdisjoint(roles)
    if choices and not is_stated:
        account.ask(_may_change_values(column.heading, choices))


def _may_change_values(heading: str, roles: Sequence[str]) -> str:
    kind = "types" if "type" in roles else "scales"
    return (
        f"the column {heading!r} seems to have {kind}: give {_options(heading, roles)}; "
        f"only if it changes no value, give {_options(heading, [IGNORED])}"
    )


def _unnamed_columns(
    grid: Grid, headings: Sequence[str], roles: Sequence[str | None], named: Named
) -> Iterator[tuple[int, Column]]:
    """Yield each column to which the user has given no role, with its cells in the lines that have an address."""
    lines, samples = [], []
    for line in grid.lines:
        known = {role: cell for role, cell in zip(roles, line.cells, strict=False) if cell not in BLANKS}
        if "address" not in known or line.is_subheading:
            continue
        has_scale = any(role in known for role in ("scale", *_SCALING_ROLES))
        has_scale |= SCALED_UNIT.fullmatch(known.get("unit", "")) is not None
        lines.append(line)
        samples.append(Sample("", known["address"], known.get("table", ""), known.get("type", ""), has_scale))
    for at, heading in enumerate(headings):
        if plain(heading) not in named and f"#{at + 1}" not in named:
            cells = [line.cell(at) for line in lines]
            yield at, Column(heading, ["" if cell in BLANKS else cell for cell in cells], samples)


def _account_for_unknown(
    column: Column, roles: Sequence[str | None], may_ignore: bool, answers: Answers, account: Account
) -> str | None:
    """Return IGNORED if the column is harmless, or else record why it is not."""
    heading, words = column.heading, column.words
    place = f"column {heading!r}"
    if plain(heading) == "connection" and len(words) > 1:
        account.ask(f"the {place} names several PLCs: keep the lines of one, or give --columns '{IGNORED}={heading}'")
    elif re.fullmatch("(db|datablock)(n[or]|number)?", plain(heading)) and len(words) > 1:
        account.ask(ambiguous(heading, ("table", IGNORED)))
    elif choices := _choices(column, answers):
        is_by_cells = choices[:-1] == roles_by_cells(column) and not is_risky_heading(heading)
        account.ask(_may_change_values(heading, choices[:-1]) if is_by_cells else ambiguous(heading, choices))
    elif may_ignore and (meant := _misspelt_role(column, roles)):
        account.ask(f"the heading {heading!r} may be misspelt: give {_options(heading, (meant, IGNORED))}")
    elif may_ignore or not words:
        return IGNORED
    else:  # ignoring a misspelt scale would store wrong values
        cause = f"the heading is unknown: give --columns 'ROLE=HEADING,...' with the roles {', '.join(ROLES)}"
        account.remark(UNREADABLE, place, cause)
    return None


def _choices(column: Column, answers: Answers) -> Sequence[str]:
    """Return the roles to offer for a column that may change values, and none for a harmless one."""
    if column.words.issubset(NEUTRAL):
        return ()
    for word, meanings in _AMBIGUOUS.items():
        if plain(column.heading).startswith(word):
            return meanings
    roles = likely_roles(column)
    if all(is_redundant(column, role, answers) for role in roles):
        return ()
    return (*roles, IGNORED)


def _misspelt_role(column: Column, taken: Sequence[str | None]) -> str | None:
    """Return the free role that the heading nearly spells, if the column would change values in it."""
    if column.words.issubset(NEUTRAL):
        return None
    stem = _stem(column.heading)
    for heading in _VALUE_HEADINGS:
        if stem[:1] != heading[0] or column_of(heading) in taken:
            continue
        has_same_letters = sorted(stem) == sorted(heading)
        if has_same_letters or difflib.SequenceMatcher(None, stem, heading).ratio() > _SIMILARITY:
            return column_of(heading)
    return None


def _stem(heading: str) -> str:
    return re.split(r"[(\[]", plain(heading), maxsplit=1)[0]


def _roles(headings: Sequence[str], named: Named) -> list[str | None]:
    """Return the role of each column, or None if it is unknown. A role that the user has named is no other's."""
    named = {key: "address" if role == HEX_ADDRESS else role for key, role in named.items()}
    words = [plain(heading) for heading in headings]
    if "offset" in words and is_tia_block(headings):
        named = {"offset": "address", **named}
    stems = [_stem(heading) for heading in headings]
    roles: list[str | None] = []
    for at, stem in enumerate(stems):
        role = column_of(stem)
        if role is None:
            role = _ROLE_OF_HEADING.get(stem)
        elif role == "":
            role = IGNORED
        if chosen := named.get(f"#{at + 1}") or named.get(words[at]):
            role = chosen
        elif stem in _AMBIGUOUS:
            role = None
        elif role in named.values() or (role == "deadband" and named):  # a vendor's may be in other units
            role = IGNORED
        roles.append(role)
    for at, word in enumerate(words):  # beside a type, a format says how to show the number
        if word in ("format", "dataformat") and word not in named and "type" in roles[:at] + roles[at + 1 :]:
            roles[at] = "format"
    descriptions = [at for at, word in enumerate(words) if word.partition("/")[0] == "description"]
    if "name" not in roles and descriptions:
        roles[descriptions[0]] = "name"
    for at, stem in enumerate(stems):
        if roles[at] is None and stem in _FALLBACK_ROLE and _FALLBACK_ROLE[stem] not in roles:
            roles[at] = _FALLBACK_ROLE[stem]
    return roles
