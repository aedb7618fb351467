"""Write TOML values as text that a person can review line by line.

``config apply`` replaces ``${NAME}`` and ``{gateway}`` in a file. Where a value has such text, its brace is written as
a TOML escape, so that the text stays as it is.
"""

import re
import tomllib
from collections.abc import Iterator, Mapping
from typing import Any, Final

from gateway.common.settings.kinds import quoted

_BARE_KEY: Final = re.compile(r"[A-Za-z0-9_-]+")
_PLACEHOLDER_BRACE: Final = re.compile(r"(?<=\$)\{|\{(?=gateway\})")


def from_toml(text: str) -> Any:
    return tomllib.loads(f"value = {text}")["value"]


def is_list_of_tables(value: object) -> bool:
    return isinstance(value, list) and bool(value) and all(isinstance(item, dict) for item in value)


def key_text(key: str) -> str:
    return key if _BARE_KEY.fullmatch(key) else inline(key)


def inline(value: object) -> str:
    """Write a value on one line."""
    if isinstance(value, dict):
        pairs = ", ".join(f"{key_text(key)} = {inline(item)}" for key, item in value.items())
        return f"{{ {pairs} }}" if pairs else "{}"
    if isinstance(value, list | tuple):
        return f"[{', '.join(map(inline, value))}]"
    if isinstance(value, str):
        return _PLACEHOLDER_BRACE.sub(r"\\u007b", quoted(value))
    return str(value).lower()


def assignment(name: str, value: object) -> str:
    """Write ``name = value``, with a line for each table of a list, and for each row of a tag table."""
    if isinstance(value, list) and is_list_of_tables(value):
        return "\n".join([f"{name} = [", *(f"  {inline(row)}," for row in value), "]"])
    if isinstance(value, str) and value.endswith("\n"):
        return f"{name} = {_block(value)}"
    return f"{name} = {inline(value)}"


def section(name: str, row: Mapping[str, object]) -> Iterator[str]:
    """Write one ``[[name]]``, with a line for each key."""
    yield f"[[{name}]]"
    for key, value in row.items():
        yield assignment(key_text(key), value)


def _block(text: str) -> str:
    """A literal block shows the quotes of a CSV table as they are, but cannot have escapes."""
    lines = text.split("\n")
    needs_escapes = "'''" in text or _PLACEHOLDER_BRACE.search(text) or not all(map(str.isprintable, lines))
    if needs_escapes:
        return '"""\n' + "\n".join(inline(line)[1:-1] for line in lines) + '"""'
    return f"'''\n{text}'''"
