"""Write CSV (RFC 4180, UTF-8) in which a spreadsheet evaluates no cell as a formula, and numbers stay numbers."""

import re
from collections.abc import Callable, Iterable
from datetime import UTC, datetime, timedelta, tzinfo
from functools import lru_cache
from math import isfinite
from typing import Final

type Cell = str | int | float | bool | None
type TimeText = Callable[[int | None], str]  # formats UTC milliseconds

_NUMBER: Final = re.compile(r"[+-]?(?:[0-9]+(?:\.[0-9]*)?|\.[0-9]+)(?:[eE][+-]?[0-9]+)?")
# Spreadsheets skip leading blanks and control characters, and some accept the full-width signs.
_FORMULA: Final = re.compile(r"[\t\r\n]|[\s\x00-\x1f\ufeff]*[=+\-@\uff1d\uff0b\uff0d\uff20]")
_NEEDS_QUOTES: Final = re.compile(r'[",;\t\r\n]')  # some programs also split at semicolons and tabs
_EPOCH: Final = datetime(1970, 1, 1)


def csv_line(cells: Iterable[Cell]) -> bytes:
    """Encode one row with its line ending. Text that could start a formula gets a leading apostrophe."""
    return encoded_line(",".join(map(csv_cell, cells)))


def encoded_line(joined_cells: str) -> bytes:
    return joined_cells.encode(errors="backslashreplace") + b"\r\n"


def csv_cell(value: Cell) -> str:
    is_number = type(value) is int or (type(value) is float and isfinite(value))
    if is_number:
        return str(value)
    if value is None:
        return ""
    if isinstance(value, bool):
        return "true" if value else "false"
    text = str(value)
    if _NUMBER.fullmatch(text.strip()):
        return text.strip()
    if _FORMULA.match(text):
        text = f"'{text}"
    return '"' + text.replace('"', '""') + '"' if _NEEDS_QUOTES.search(text) else text


def may_be_formula(text: str) -> bool:
    return _FORMULA.match(text) is not None


def original_text(cell: str) -> str:
    """Remove the apostrophe that ``csv_line`` has put before a text."""
    return cell[1:] if cell.startswith("'") and _FORMULA.match(cell, 1) else cell


def utc_text(ms: int | None) -> str:
    """Format UTC milliseconds as ISO 8601. None is empty, and a time beyond the year 9999 stays a number."""
    if ms is None:
        return ""
    try:
        return f"{_second_text(ms // 1000)}.{ms % 1000:03d}Z"
    except OverflowError:
        return str(ms)


@lru_cache(16)  # the messages of an export follow each other closely
def _second_text(utc_s: int) -> str:
    return (_EPOCH + timedelta(seconds=utc_s)).isoformat()


def zoned_text(zone: tzinfo, ms: int | None) -> str:
    """Like ``utc_text``, but as the time of a zone, with its offset: 2027-01-05T14:30:00.000+05:30."""
    if ms is None:
        return ""
    try:
        moment = (_EPOCH.replace(tzinfo=UTC) + timedelta(milliseconds=ms)).astimezone(zone)
    except OverflowError:
        return utc_text(ms)
    return moment.isoformat(timespec="milliseconds") if moment.utcoffset() else utc_text(ms)
