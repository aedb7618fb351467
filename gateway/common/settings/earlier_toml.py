"""The upgrade step for a TOML file that 0.9.0 has stored or accepted, but that the TOML library refuses or misreads.

0.9.0 took comments in a legacy code page, curly quotes, odd spaces, ``True``, lone backslashes, and letters that
PowerShell had garbled. A file that a user brings now does not come here.
"""

import codecs
import contextlib
import json
import re
from pathlib import Path
from typing import Final

from gateway.common.util import toml_file
from gateway.common.util.text import TextError

_DOUBLE: Final = '"\u201c\u201d\u201e\u201f\u00ab\u00bb\u2033'
_SINGLE: Final = "'\u2018\u2019\u201a\u201b\u2039\u203a\u2032"
_SPACES: Final = "\u00a0\u1680\u2000-\u200a\u202f\u205f\u3000"
_INVISIBLE: Final = "\u200b-\u200f\u2060\ufeff"
_AFTER_STRING: Final = rf"(?=[ \t{_SPACES}{_INVISIBLE}]*(?:[,\]}}#=.\n]|\Z))"
_ESCAPE: Final = r'\\(?:[btnfr"\\]|u[0-9A-Fa-f]{4}|U000[0-9A-Fa-f]{5}|U0010[0-9A-Fa-f]{4})'
_INSIDE: Final = f"[^\n{_DOUBLE[1:]}{_SINGLE[1:]}\u2013\u2014\u2026]{{0,4096}}?"  # nothing that an editor has replaced
_TOKEN: Final = (
    r"""(?s)#[^\n]*|\"\"\"(?:[^\\]|\\.)*?\"{3,5}|'''.*?'{3,5}"""  # comments and sound strings stay as they are
    rf"""|(?:"(?:[^"\\\n]|{_ESCAPE})*+"|'[^'\n]*+'){_AFTER_STRING}"""
    rf"|(?P<mistyped>[{_DOUBLE}]{_INSIDE}[{_DOUBLE}]|[{_SINGLE}]{_INSIDE}[{_SINGLE}]){_AFTER_STRING}"
    rf"|[{_DOUBLE}{_SINGLE}][^\n]*"  # an unclosed string
    rf"|(?P<space>[{_SPACES}])|(?P<invisible>[{_INVISIBLE}])|(?P<newline>[\u2028\u2029])"
    r"|(?P<truth>(?i:true|false))(?![\w-]|\s*[=.])|[\w-]+"
)
_BLANKS: Final = {"space": " ", "invisible": "", "newline": "\n"}
_CONSOLE_CODE_PAGES: Final = ("cp437", "cp850", "cp852", "cp866", "cp857", "cp737", "cp775")

# The copy of the last valid settings begins with this mark once the settings file is upgraded.
UPGRADED: Final = codecs.BOM_UTF8


def is_upgraded(settings_file: Path) -> bool:
    last_valid = Path(f"{settings_file}.history", "last-valid")
    with contextlib.suppress(OSError):
        if last_valid.is_file():
            with last_valid.open("rb") as copy:
                return copy.read(len(UPGRADED)) == UPGRADED
    return False


def brought_forward(data: bytes) -> bytes:
    """Return valid TOML that means what the file meant to 0.9.0. A sound or a hopeless file is returned unchanged."""
    with contextlib.suppress(TextError):
        is_utf16 = data.startswith(codecs.BOM_UTF16_LE)  # as PowerShell writes it
        current = _ungarbled(data) if is_utf16 else data
        toml_file.shared_tables(toml_file.text_of(current))
        return current
    with contextlib.suppress(TextError, RecursionError):
        try:
            text, is_legacy = toml_file.text_of(data), False
        except TextError:
            text, is_legacy = toml_file.text_of(data.decode("cp1252", "replace").encode()), True
        toml = re.sub(_TOKEN, _repaired, text)
        has_only_ascii_values = repr(toml_file.shared_tables(toml)).isascii()
        if has_only_ascii_values or not is_legacy:  # in a comment, a wrong letter does no harm
            return toml.encode()
    return data


def _repaired(token: re.Match[str]) -> str:
    if token.lastgroup == "mistyped":
        return json.dumps(token[0][1:-1], ensure_ascii=False)
    if token.lastgroup == "truth":
        return token[0].lower()
    return _BLANKS.get(token.lastgroup or "", token[0])


def _ungarbled(data: bytes) -> bytes:
    """Windows PowerShell reads UTF-8 in the console's code page, and so saves "ü" as "├╝". Raises TextError."""
    text = toml_file.text_of(data)
    originals = set()
    for code_page in _CONSOLE_CODE_PAGES if re.search("[\u2500-\u256c]", text) else ():
        with contextlib.suppress(UnicodeError):
            originals.add(text.encode(code_page).decode())
    return originals.pop().encode() if len(originals) == 1 else data
