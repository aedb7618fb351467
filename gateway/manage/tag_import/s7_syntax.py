"""Parse the declarations in a source of TIA Portal or STEP 7 (.db, .udt, .scl or .awl)."""

import re
from collections.abc import Iterator
from typing import Final, NamedTuple, final

from gateway.common.settings.plc.tag_table import TagError
from gateway.manage.tag_import.account import ROWS_MAX, LimitError
from gateway.manage.tag_import.s7_layout import deeper

DATA_BLOCK: Final = "DATA_BLOCK"
TYPE: Final = "TYPE"

_KINDS: Final = (DATA_BLOCK, TYPE, "FUNCTION_BLOCK", "FUNCTION", "ORGANIZATION_BLOCK")
_NUMBERED: Final = ("DB", "UDT", "FB", "SFB")
_TOKENS_MAX: Final = 1_000_000
_NAME_CHARS_MAX: Final = 256
_SIGN_OF_SOURCE: Final = re.compile(
    r'^\ufeff?[ \t]*+(DATA_BLOCK[ \t]+["\w]|END_TYPE\s*?$)', re.MULTILINE | re.IGNORECASE
)
# An unclosed comment or text matches to the end, so that no part of the file is scanned twice.
_TOKEN: Final = re.compile(
    r"""(?P<comment> //[^\n]* | \(\*.*?(?:\*\)|\Z) | /\*.*?(?:\*/|\Z) | TITLE[ \t]*=[^\n]* )
    | \{[^}]*\}? | "[^"\n]*"? | '(?:[^'$\n]|\$.)*+'? | \w+ | := | [^\s\ufeff]""",
    re.VERBOSE | re.DOTALL | re.IGNORECASE,
)
_OPTIMISED: Final = re.compile(r"S7_Optimized(?:_Access)?\s*:=\s*['\"](TRUE|FALSE)", re.IGNORECASE)


class Declaration(NamedTuple):
    line: int
    name: str
    bounds: str | None  # of an array
    type: str  # "" for a structure; a user type may be between quotes
    members: tuple[Declaration, ...]


class Block(NamedTuple):
    line: int
    kind: str
    name: str
    is_optimised: bool
    members: tuple[Declaration, ...]
    based_on: str  # the user type or function block of a data block without own members


class _Token(NamedTuple):
    line: int
    text: str


def is_source(text: str) -> bool:
    return _SIGN_OF_SOURCE.search(text.replace("\r", "\n")) is not None


def parse(text: str) -> list[Block]:
    """Raises TagError."""
    return _Parser(text.replace("\r\n", "\n").replace("\r", "\n")).blocks()


def _tokens(text: str) -> Iterator[_Token]:
    line, counted_to = 1, 0
    for count, found in enumerate(_TOKEN.finditer(text)):
        if count == _TOKENS_MAX:
            raise LimitError(f"it has more than {_TOKENS_MAX} words and symbols")
        line += text.count("\n", counted_to, found.start())
        counted_to = found.start()
        if not found["comment"]:
            yield _Token(line, found[0])


@final
class _Parser:
    def __init__(self, text: str) -> None:
        self._tokens = _tokens(text)
        self._next = next(self._tokens, _Token(1, ""))
        self._names = 0

    def blocks(self) -> list[Block]:
        blocks = []
        while self._next.text:
            if not self._is_at(*_KINDS):
                raise self._expected("DATA_BLOCK or TYPE")
            blocks.append(self._block())
        return blocks

    def _block(self) -> Block:
        line, kind = self._next.line, self._take().upper()
        name, end = self._name().strip('"'), f"END_{kind}"
        based_on = ""
        is_optimised: bool | None = None
        members: tuple[Declaration, ...] = ()
        while kind in (DATA_BLOCK, TYPE) and not self._is_at("BEGIN", "VAR", end):
            if members and not self._is_at(";"):
                raise self._expected(f"BEGIN or {end}")
            if self._accept("STRUCT"):
                members = self._members(0)
            elif self._next.text.startswith("{"):
                if stated := _OPTIMISED.search(self._take()):
                    is_optimised = stated[1].upper() == "TRUE"
            elif self._is_at_name():
                based_on = self._name()  # it is the last word of the header
            else:
                self._take()
        if is_optimised is False and not members and self._accept("VAR"):
            self._accept("RETAIN")
            members = self._members(0, "END_VAR")
            if not self._is_at("BEGIN", end):  # the padding between sections is uncertain
                raise self._expected("BEGIN")
        elif self._is_at("VAR"):  # TIA Portal writes this in place of STRUCT if the block is optimised
            is_optimised = True
        while not self._accept(end):
            if self._is_at(DATA_BLOCK):
                raise self._expected(end)
            self._take()
        return Block(line, kind, name, bool(is_optimised), members, based_on)

    def _members(self, depth: int, end: str = "END_STRUCT") -> tuple[Declaration, ...]:
        members = []
        while not self._accept(end):
            members.append(self._declaration(deeper(depth)))
        return tuple(members)

    def _declaration(self, depth: int) -> Declaration:
        line, name = self._next.line, self._name().strip('"')
        if self._next.text.startswith("{"):
            self._take()
        self._require(":")
        bounds = None
        if self._accept("ARRAY"):
            bounds = self._bracketed()
            self._require("OF")
        type_name = ""
        members: tuple[Declaration, ...] = ()
        if self._accept("STRUCT"):
            members = self._members(depth)
        else:
            type_name = self._name()
            if self._is_at("["):
                type_name += f"[{self._bracketed()}]"
        if self._accept(":="):
            self._skip_start_value()
        if not self._accept(";") and type_name:
            raise self._expected(";")
        return Declaration(line, name, bounds, type_name, members)

    def _skip_start_value(self) -> None:
        while not self._is_at(";"):
            before = self._take()
            if self._is_at(":") and not before.isdigit():  # no time of day, but the next declaration
                raise self._expected("; before this member")

    def _bracketed(self) -> str:
        self._require("[")
        text = ""
        while not self._accept("]"):
            text += self._take()
            if len(text) > _NAME_CHARS_MAX:
                raise self._expected("]")
        return text

    def _name(self) -> str:
        self._names += 1
        if self._names > 2 * ROWS_MAX:  # a declaration has a name and a type
            raise LimitError(f"it has more than {ROWS_MAX} declarations")
        if not self._is_at_name() or len(self._next.text) > _NAME_CHARS_MAX:
            raise self._expected(f"a name of at most {_NAME_CHARS_MAX} characters")
        name = self._take()
        if name.upper() in _NUMBERED and re.fullmatch("[0-9]{1,5}", self._next.text):
            name += self._take()
        return name

    def _is_at_name(self) -> bool:
        return re.match(r'"[^"]+"|\w', self._next.text) is not None

    def _is_at(self, *words: str) -> bool:
        return self._next.text.upper() in words

    def _accept(self, word: str) -> bool:
        is_there = self._is_at(word)
        if is_there:
            self._take()
        return is_there

    def _require(self, word: str) -> None:
        if not self._accept(word):
            raise self._expected(word)

    def _take(self) -> str:
        taken = self._next
        if not taken.text:
            raise self._expected("the end of the block")
        self._next = next(self._tokens, None) or _Token(taken.line, "")
        return taken.text

    def _expected(self, wanted: str) -> TagError:
        found = repr(self._next.text[:40]) if self._next.text else "the end of the file"
        return TagError(f"line {self._next.line}: expected {wanted}, but found {found}")
