"""A settings file with variables, read so that a variable's value is never taken for TOML.

Before the file is parsed, each variable is replaced by a marker: a long number that the file does not contain. A number
is valid in a text, in a key, and as a value without quotes. The values replace the markers after parsing, and so a
variable in a comment has no effect.
"""

import re
import secrets
from collections.abc import Callable
from typing import Any, Final, final

from gateway.cli.config.variables import GATEWAY
from gateway.cli.fleet import PLACEHOLDER
from gateway.common.errors import UsageError
from gateway.common.util import toml_file
from gateway.common.util.text import TextError

_ESCAPED: Final = "$${"  # stands for the text ${
_VARIABLE: Final = re.compile(rf"""{re.escape(_ESCAPED)}|\$\{{(?:[^{{}}"'\n]+\}})?|{re.escape(PLACEHOLDER)}""")
_UNCLOSED: Final = "${"
_WHOLE_NUMBER: Final = re.compile(r"0|-?[1-9][0-9]{0,17}")
_INDEX_DIGITS: Final = 7  # more than a file has room for

type Lookup = Callable[[str], str]  # gives the value of a variable; raises UsageError


@final
class Template:
    """``tables`` are those of the file, with markers. Raises TextError."""

    def __init__(self, data: bytes) -> None:
        text = toml_file.text_of(data)
        if not text.strip():
            raise TextError("is empty, as after a failed export: expected settings")
        self._prefix = str(10**15 + secrets.randbelow(10**15))
        self._marker = re.compile(rf"{self._prefix}([0-9]{{{_INDEX_DIGITS}}})")
        self._written: list[str] = []  # what the file has in the place of each marker
        marked = _VARIABLE.sub(self._mark, text)
        self.tables: dict[str, Any] = toml_file.load(marked.encode())

    def _mark(self, variable: re.Match[str]) -> str:
        self._written.append(variable[0])
        return f"{self._prefix}{len(self._written) - 1:0{_INDEX_DIGITS}}"

    def has_variable(self, text: str) -> bool:
        return self._prefix in text

    def filled(self, value: Any, lookup: Lookup) -> Any:
        """Return a text or a number of ``tables`` with the values of its variables. Raises UsageError."""
        if not self.has_variable(str(value)):
            return value
        text = self._marker.sub(lambda marker: _value_of(self._written[int(marker[1])], lookup), str(value))
        is_unquoted = not isinstance(value, str)
        return int(text) if is_unquoted and _WHOLE_NUMBER.fullmatch(text) else text


def _value_of(written: str, lookup: Lookup) -> str:
    if written == _ESCAPED:
        return "${"
    if written == _UNCLOSED:
        raise UsageError(f"expected a variable such as ${{plc}}; write {_ESCAPED} for the text ${{")
    return lookup(GATEWAY if written == PLACEHOLDER else written[2:-1].strip())
