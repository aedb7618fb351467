"""Read a TOML file as it is. An error names the line, and never quotes a value, since that may be a password."""

import copy
import functools
import re
import tomllib
from typing import Any, Final

from gateway.common.util.text import TextError, decode

# The library's messages do not name the usual slips. The first pattern that matches the faulty line gives the advice.
_ADVICE: Final = (
    ("[\u2018-\u201f\u00ab\u00bb]", 'type straight "quotes", and turn off the editor\'s smart quotes'),
    ("[\u00a0\u2000-\u200f\u2028-\u202f\u2060\u3000\ufeff]", "it has an invisible character: type the line again"),
    (r"\\", "put a text with a backslash in 'single quotes'"),
    (r'^[^"]*"[^"]*$', "a closing quote is missing"),
    (r"""^[^=]*=\s*[^\s"'\[{]""", 'expected a value in "quotes", a number, true or false'),
    (r"^[^=\[]*$", 'expected key = "value", a [section], or a comment that begins with #'),
)


def text_of(data: bytes) -> str:
    """Return a file's text, which need not be valid TOML. Raises TextError."""
    if data.endswith(bytes(4)):  # read as it is, it would silently lack its last settings or rules
        raise TextError("the file is damaged: it ends with NUL bytes, as after a power cut")
    return decode(data)


def load(data: bytes) -> dict[str, Any]:
    """Return a file's tables. Raises TextError."""
    toml = text_of(data)
    try:
        return copy.deepcopy(shared_tables(toml))
    except RecursionError:  # the parser takes deeper tables than the copy
        return tomllib.loads(toml)


@functools.lru_cache(maxsize=2)
def shared_tables(toml: str) -> dict[str, Any]:
    """Return tables that the caller must not change. Raises TextError.

    A reload or a change reads the same settings several times, and with many tags each parse takes long.
    """
    try:
        return tomllib.loads(toml)
    except tomllib.TOMLDecodeError as error:
        raise TextError(_explain(toml, str(error))) from None
    except RecursionError:
        raise TextError("not valid TOML: nested too deeply") from None
    except ValueError:  # the limit of int()
        raise TextError("not valid TOML: a number with thousands of digits") from None


def _explain(toml: str, message: str) -> str:
    place = re.search(r"\(at line (\d+),", message)
    number = int(place[1]) if place else len(toml.rstrip("\n").split("\n"))
    line = toml.split("\n")[number - 1]
    if "twice" in message or "overwrite" in message:
        cause = "this key or section appears twice, or its [section] line is still commented out"
    else:
        advice = (text for pattern, text in _ADVICE if re.search(pattern, line))
        cause = next(advice, message.partition(" (at ")[0])
    assignment = re.match(r"\s*([\w.-]{1,80})\s*=", line)
    key = f"{assignment[1]}: " if assignment else ""
    return f"line {number}: {key}not valid TOML: {cause}"
