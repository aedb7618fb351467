"""Read a text file in Unicode, as Notepad, TextEdit, Excel or PowerShell save it."""

import io
import json
from collections.abc import Iterator
from pathlib import Path
from typing import Final

_HOW_TO_SAVE: Final = 'save it as plain text with the encoding UTF-8 (in Excel: "CSV UTF-8")'


class TextError(ValueError):
    """The file cannot be read; the message names the cause, but not the file."""


def decode(data: bytes) -> str:
    """Return the text of a file in UTF-8, UTF-16 or UTF-32, with LF as its line end. Raises TextError."""
    try:
        text = io.TextIOWrapper(io.BytesIO(data), json.detect_encoding(data)).read()
    except UnicodeDecodeError as error:
        line = data.count(b"\n", 0, error.start) + 1
        raise TextError(f"line {line} is not UTF-8: {_HOW_TO_SAVE}") from None
    text = text.lstrip("\ufeff").rstrip("\0\x1a")  # padding, and the end-of-file mark of DOS
    if text.startswith("{\\rtf"):
        raise TextError("the file is Rich Text (RTF): save it as plain text (in TextEdit: Format > Make Plain Text)")
    if "\0" in text:
        raise TextError(f"the file is not text (it contains NUL bytes): {_HOW_TO_SAVE}")
    return text


def encode_like(original: bytes, text: str) -> bytes:
    """Encode a file's new text with the encoding and the line ends that the file has."""
    newline = "\r\n" if b"\r" in original else "\n"
    return text.replace("\n", newline).encode(json.detect_encoding(original))


def read_lines(path: Path) -> Iterator[str]:
    """Yield the lines of a file in Unicode, which may be large. Raises OSError and ValueError."""
    with path.open("rb") as file, io.TextIOWrapper(file, json.detect_encoding(file.peek())) as lines:
        yield from lines


def without_mark(data: bytes) -> bytes:
    """Convert text that has a byte order mark to UTF-8 without one. Data without a mark is unchanged, since it may be a
    binary secret.
    """
    encoding = json.detect_encoding(data)
    if encoding == "utf-8-sig":
        return data[3:]
    return data.decode(encoding, "ignore").encode() if encoding in ("utf-16", "utf-32") else data


def first_line(data: bytes) -> bytes:
    """Return the password in a file."""
    return without_mark(data).split(b"\n", 1)[0].rstrip(b"\r")
