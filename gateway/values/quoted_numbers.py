"""Find the number in a text such as "21.5". The value stays a text, and its row gets the number too."""

import re
from typing import Final

from gateway.values.model import Value
from gateway.values.roles import CACHED_KEYS_MAX, is_identifier, plain

CHARS_MAX: Final = 16  # a float holds the digits of such a number
_PLAIN_NUMBER: Final = re.compile(r"-?(?:0|[1-9][0-9]*)(?:\.[0-9]+)?")
# "E101" is more likely an error, and "DEAD" a word.
_HEX_CODE: Final = re.compile(r"(?![Ee]\d+$)(?=.*\d)(?=.*[A-Fa-f])(?:[0-9A-Fa-f]{2}){2,}")
_RAW_ENDINGS: Final = ("data", "raw", "hex", "code", "payload", "pdin", "pdout")
_CACHED_CHARS_MAX: Final = 200

# What a name says about its texts
QUANTITY: Final = 0
RAW: Final = 1  # mere digits may be hexadecimal
IDENTIFIER: Final = 2
_kinds: Final[dict[str, int]] = {}


def kind_of_texts(name: str) -> int:
    kind = _kinds.get(name)
    if kind is None:
        kind = IDENTIFIER if is_identifier(name) else RAW if plain(name).endswith(_RAW_ENDINGS) else QUANTITY
        if len(_kinds) >= CACHED_KEYS_MAX:
            _kinds.clear()
        if len(name) <= _CACHED_CHARS_MAX:
            _kinds[name] = kind
    return kind


def is_hex_code(text: str) -> bool:
    """Tell whether a text is whole bytes in hexadecimal, with both digits and letters."""
    return len(text) % 2 == 0 and len(text) <= _CACHED_CHARS_MAX and _HEX_CODE.fullmatch(text) is not None


def add_numbers(values: list[Value]) -> None:
    for value in values:
        text = value.value
        if isinstance(text, str) and not value.declared_text and _spells_number(text):
            kind = kind_of_texts(value.name)
            if kind == QUANTITY or (kind == RAW and not text.isdigit()):
                value.number = text


def _spells_number(text: str) -> bool:
    if not 0 < len(text) <= CHARS_MAX or not "0" <= text[-1] <= "9":
        return False
    is_beyond_float = len(text) == CHARS_MAX and text.isdigit()
    return not is_beyond_float and _PLAIN_NUMBER.fullmatch(text) is not None
