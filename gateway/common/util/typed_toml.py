"""Read TOML that a person typed in an ordinary editor.

Valid TOML keeps its meaning. In invalid TOML, these are repaired: curly quotes, no-break and zero-width spaces,
``True`` and ``False``, and backslashes that are not escapes. Errors never quote a value, since it may be a password.
"""

import contextlib
import copy
import functools
import re
import tomllib
from collections.abc import Iterator
from typing import Any, Final, NamedTuple

from gateway.common.util.text import NOT_UTF8, Text, TextError, decode

_DOUBLE: Final = '"\u201c\u201d\u201e\u201f\u00ab\u00bb\u2033'
_SINGLE: Final = "'\u2018\u2019\u201a\u201b\u2039\u203a\u2032"
_SPACES: Final = "\u00a0\u1680\u2000-\u200a\u202f\u205f\u3000"
_INVISIBLE: Final = "\u200b-\u200f\u2060\ufeff"
_AFTER_STRING: Final = rf"(?=[ \t{_SPACES}{_INVISIBLE}]*(?:[,\]}}#=.\n]|\Z))"
_ESCAPE: Final = r'\\(?:[btnfr"\\]|u[0-9A-Fa-f]{4}|U000[0-9A-Fa-f]{5}|U0010[0-9A-Fa-f]{4})'
_TOKEN: Final = re.compile(
    r"(?P<comment>#[^\n]*)"
    r"""|(?P<block>\"\"\"(?:[^\\]|\\.)*?\"{3,5}|'''.*?'{3,5})"""
    rf"""|(?P<string>(?:"(?:[^"\\\n]|{_ESCAPE})*+"|'[^'\n]*+'){_AFTER_STRING})"""
    rf"|(?P<mistyped>(?:[{_DOUBLE}][^\n]{{0,4096}}?[{_DOUBLE}]|[{_SINGLE}][^\n]{{0,4096}}?[{_SINGLE}]){_AFTER_STRING})"
    rf"|(?P<unclosed>[{_DOUBLE}{_SINGLE}][^\n]*)"
    rf"|(?P<space>[{_SPACES}])|(?P<invisible>[{_INVISIBLE}])|(?P<newline>[\u2028\u2029])"
    r"|(?P<word>[\w-]+)|.",
    re.DOTALL,
)
_AUTOCORRECTED: Final = re.compile(f"[{_DOUBLE[1:]}{_SINGLE[1:]}\u2013\u2014\u2026]")
_JOINED_ITEMS: Final = re.compile(rf"[{_DOUBLE[1:]}]\s*,\s*[{_DOUBLE[1:]}]")  # a list whose inner quotes are curly
_ASSIGNMENT: Final = re.compile(r"\s*([\w.-]+)\s*=\s*(.*)")


class Document(NamedTuple):
    """A parsed TOML file. ``toml`` is the repaired text. ``doubts`` maps each string that may have been misread to the
    reason.
    """

    table: dict[str, Any]
    toml: str
    source: Text
    doubts: dict[str, str]


def parse(data: bytes) -> Document:
    """Repair and parse hand-typed TOML. Raises TextError."""
    source = decode(data)
    doubts: dict[str, str] = {}
    toml = _repair(source, doubts)
    return Document(_table(toml), toml, source, doubts)


def load(data: bytes) -> dict[str, Any]:
    """Return a file's tables. Raises TextError, also for a value that may have been misread."""
    with contextlib.suppress(ValueError, RecursionError):
        return copy.deepcopy(_shared_tables(data.decode("utf-8-sig")))
    return _table(repaired(data))


@functools.lru_cache(maxsize=2)
def _shared_tables(toml: str) -> dict[str, Any]:
    """A reload or a change reads the same settings several times, and with many tags each parse takes long."""
    return tomllib.loads(toml)


def repaired(data: bytes) -> str:
    """Return the text as ``load`` reads it, for editing; it need not be valid. Raises TextError."""
    with contextlib.suppress(ValueError, RecursionError):
        _shared_tables(valid := data.decode("utf-8-sig"))
        return valid.replace("\r\n", "\n")
    if data.endswith(bytes(4)):  # read as it is, it would silently lack its last settings or rules
        raise TextError("the file is damaged: it ends with NUL bytes, as after a power cut")
    source, doubts = decode(data), dict[str, str]()
    toml = _repair(source, doubts)
    for doubt in _doubtful(_table(toml) if doubts else {}, "", doubts):
        raise TextError(doubt)
    return toml.encode(errors="replace").decode()


def _doubtful(value: object, where: str, doubts: dict[str, str]) -> Iterator[str]:
    if isinstance(value, dict):
        for key, inner in value.items():
            name = f"{where}.{key}" if where else key
            yield from _doubtful(key, name, doubts)
            yield from _doubtful(inner, name, doubts)
    elif isinstance(value, list):
        for inner in value:
            yield from _doubtful(inner, where, doubts)
    elif isinstance(value, str) and value in doubts:
        yield f"{where}: {doubts[value]}"


def _table(toml: str) -> dict[str, Any]:
    try:
        return tomllib.loads(toml)
    except tomllib.TOMLDecodeError as error:
        raise TextError(_explain(toml, str(error))) from None
    except RecursionError:
        raise TextError("not valid TOML: nested too deeply") from None
    except ValueError:  # the limit of int()
        raise TextError("not valid TOML: a number with thousands of digits") from None


def _repair(source: Text, doubts: dict[str, str]) -> str:
    parts: list[str] = []
    in_value, depth = False, 0
    for token in _TOKEN.finditer(source.content):
        text, kind = token[0], token.lastgroup
        if kind in ("string", "mistyped", "block"):
            text = _quoted(text[1:-1]) if kind == "mistyped" else text
            _note_doubt(text, kind, source.is_guessed, doubts)
        elif kind == "word" and in_value and text.lower() in ("true", "false"):
            text = text if source.content[token.end() :][:80].lstrip().startswith(("=", ".")) else text.lower()
        elif kind in ("space", "invisible", "newline"):
            text = {"space": " ", "invisible": "", "newline": "\n"}[kind]
        depth += (text in ("[", "{")) - (text in ("]", "}"))
        in_value = text == "=" or (in_value and (text != "\n" or depth > 0))
        parts.append(text)
    return "".join(parts)


def _quoted(literal: str) -> str:
    return '"' + literal.replace("\\", "\\\\").replace('"', '\\"') + '"'


def _note_doubt(token: str, kind: str, guessed: bool, doubts: dict[str, str]) -> None:
    try:
        value = tomllib.loads(f"value = {token}")["value"]
    except ValueError:
        return  # reported with its line later
    if guessed and not value.isascii():
        doubts[value] = NOT_UTF8
    elif (_AUTOCORRECTED if kind == "mistyped" else _JOINED_ITEMS).search(value):
        doubts[value] = "contains curly quotes or dashes: turn off the editor's smart quotes and type it again"
    elif kind == "string" and "\\" in token and re.search(r"[\0-\x1f]", value):
        doubts[value] = "has a backslash that starts an escape such as \\n or \\t: put the text in 'single quotes'"


def _explain(toml: str, message: str) -> str:
    lines = toml.split("\n")
    at = re.search(r"\(at line (\d+),", message)
    number = int(at[1]) if at else len(toml.rstrip("\n").split("\n"))
    line = lines[number - 1]
    cause = re.sub(r" \(at [^()]*\)$", "", message)
    assignment = _ASSIGNMENT.match(line)
    if any(token.lastgroup == "unclosed" for token in _TOKEN.finditer(line)):
        cause = "a closing quote is missing, or text follows it"
    elif "twice" in cause or "overwrite" in cause:
        cause = "this key or section appears twice, or its [section] line is still commented out"
    elif assignment and not assignment[2].startswith(('"', "'", "[", "{")):
        cause = 'expected a value in "quotes", a number, true or false'
    elif not assignment and cause.startswith(("Expected '='", "Invalid statement")):
        cause = 'expected key = "value", a [section], or a comment that begins with #'
    key = f"{assignment[1][:80]}: " if assignment else ""
    return f"line {number}: {key}not valid TOML: {cause}"
