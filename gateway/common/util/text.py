"""Read a text file as Notepad, TextEdit, Excel or PowerShell save it. All files from users are decoded here."""

import codecs
import contextlib
import io
import locale
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Final, NamedTuple

ANSI: Final = "cp1252"
NOT_UTF8: Final = "has non-ASCII characters, but the file is not UTF-8: save it with the encoding UTF-8"
_MARKS: Final = (
    (codecs.BOM_UTF32_LE, "utf-32-le"),  # before UTF-16, whose mark it begins with
    (codecs.BOM_UTF32_BE, "utf-32-be"),
    (codecs.BOM_UTF8, "utf-8"),
    (codecs.BOM_UTF16_LE, "utf-16-le"),
    (codecs.BOM_UTF16_BE, "utf-16-be"),
)
_DOCUMENTS: Final = (
    (b"{\\rtf", "Rich Text (RTF): save it as plain text (in TextEdit: Format > Make Plain Text)"),
    (b"PK\x03\x04", "a Word, Pages or ZIP document: save it as plain text"),
    (b"\xd0\xcf\x11\xe0", "a Word document: save it as plain text"),
    (b"%PDF-", "a PDF document: save it as plain text"),
)
_CONSOLE_CODE_PAGES: Final = ("cp437", "cp850", "cp852", "cp866", "cp857", "cp737", "cp775")
# How the first byte of a Latin, Greek or Cyrillic letter in UTF-8 looks in those code pages
_BOX_DRAWING: Final = re.compile("[\u2500-\u256c]")
_NEWLINE: Final = re.compile(r"\r*\n|\r")


class TextError(ValueError):
    """The file cannot be read; the message names the cause, but not the file."""


class Text(NamedTuple):
    """A decoded text file. ``content`` has no byte order mark, and its lines end with LF. The other fields describe the
    file.
    """

    content: str
    encoding: str = "utf-8"
    mark: bytes = b""
    newline: str = "\n"
    was_garbled: bool = False  # by PowerShell; the content is repaired

    @property
    def is_guessed(self) -> bool:
        """Return whether the file is in a legacy code page, so that non-ASCII characters may be misread."""
        return not self.encoding.startswith("utf")

    @property
    def guess(self) -> str:
        """Describe for the user what was assumed about the encoding, with an example; "" if nothing was."""
        if not self.is_guessed and not self.was_garbled:
            return ""
        words = (found[0] for found in re.finditer(r'[^\s,;|"]{1,40}', self.content, re.ASCII))
        example = next((word for word in words if not word.isascii()), "")
        if self.was_garbled:
            return f"PowerShell's > seems to have garbled its letters, which were repaired, as in {example!r}"
        code_page = self.encoding.replace("cp", "Windows-")
        return f"it is not UTF-8, so {code_page} was guessed: if {example!r} is misspelt, save the file as UTF-8"

    def encode(self, content: str) -> bytes:
        """Encode new content in the format in which this file was saved."""
        return self.mark + content.replace("\n", self.newline).encode(self.encoding, "surrogateescape")


def decode(data: bytes) -> Text:
    """Accept UTF-8, UTF-16, UTF-32 and a Windows code page, with any line ends. Raises TextError."""
    for start, kind in _DOCUMENTS:
        if data.startswith(start):
            raise TextError(f"the file is {kind}")
    mark, encoding = next((pair for pair in _MARKS if data.startswith(pair[0])), (b"", _unmarked_encoding(data)))
    try:
        content = data[len(mark) :].decode(encoding)
    except UnicodeDecodeError as error:
        if mark or encoding != "utf-8":
            at = len(mark) + error.start
            raise TextError(f"damaged {encoding.upper()} at byte {at}: save the file again as UTF-8") from None
        encoding = _legacy_code_page()
        content = data.decode(encoding, "surrogateescape")
    content = content.lstrip("\ufeff").rstrip("\0\x1a")  # padding, and the end-of-file mark of DOS
    if "\0" in content:
        raise TextError("the file is not text (it contains NUL bytes): save it as plain text in UTF-8")
    repaired = _ungarbled(content) if mark else content
    newline = _NEWLINE.search(content)
    return Text(_NEWLINE.sub("\n", repaired), encoding, mark, newline[0] if newline else "\n", repaired != content)


def _legacy_code_page() -> str:
    """On Windows, a file most likely has the computer's own ANSI code page, which Excel uses for CSV."""
    if sys.platform == "win32":
        own = locale.getencoding()
        if own.startswith("cp") and own != "cp65001":  # which is UTF-8
            return own
    return ANSI


def _ungarbled(content: str) -> str:
    """Undo what Windows PowerShell does to redirected output: it reads UTF-8 in the console's code page, and so saves
    "ü" as "├╝". Other text is returned unchanged. Raises TextError if the code page is in doubt.
    """
    if not _BOX_DRAWING.search(content):
        return content
    originals = set()
    for code_page in _CONSOLE_CODE_PAGES:
        with contextlib.suppress(UnicodeError):
            originals.add(content.encode(code_page).decode("utf-8"))
    if len(originals) > 1:
        raise TextError("PowerShell's > has garbled the file's non-ASCII letters: export it again, with --out FILE")
    return originals.pop() if originals else content


def read_lines(path: Path) -> Iterator[str]:
    """Yield the lines of a file in Unicode, which may be large. Raises OSError and ValueError."""
    with path.open("rb") as file:
        start = file.peek()
        if start.startswith(tuple(mark for mark, _ in _MARKS)) or _unmarked_encoding(start) != "utf-8":
            yield from io.StringIO(decode(file.read()).content)
        else:
            for chunk in file:
                yield from (line.decode() for line in chunk.splitlines(keepends=True))  # a lone CR ends a line too


def without_mark(data: bytes) -> bytes:
    """Convert text that has a byte order mark to UTF-8 without one. Data without a mark is unchanged, since it may be a
    binary secret.
    """
    for mark, encoding in _MARKS:
        if data.startswith(mark):
            rest = data[len(mark) :]
            return rest if encoding == "utf-8" else rest.decode(encoding, "ignore").encode()
    return data


def first_line(data: bytes) -> bytes:
    """Return the password in a file."""
    return without_mark(data).split(b"\n", 1)[0].rstrip(b"\r")


def require_utf8(text: Text) -> str:
    """Return the content. Raises TextError if a line other than a comment depends on a guessed encoding."""
    for number, line in enumerate(text.content.split("\n") if text.is_guessed else (), 1):
        if not re.split(r"(?:^|\s)(?:#|//)\s", line, maxsplit=1)[0].isascii() and not line.lstrip().startswith("#"):
            raise TextError(f"line {number} {NOT_UTF8}")
    return text.content


def _unmarked_encoding(data: bytes) -> str:
    """Recognize UTF-16 by the zero byte in each ASCII character."""
    head = data.rstrip(b"\0")[:200]
    even, odd = head[::2].count(0), head[1::2].count(0)
    if max(even, odd) * 4 <= len(head):
        return "utf-8"
    return "utf-16-le" if odd > even else "utf-16-be"
