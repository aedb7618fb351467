"""An input's tags as a CSV table: read one as a spreadsheet saves it, and write it in one plain form."""

import contextlib
import csv
import io
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import islice
from typing import Final, NamedTuple

from gateway.common.errors import reraised
from gateway.common.util.text import TextError
from gateway.common.util.text import decode as decode_text

TAGS_MAX: Final = 20_000
NAME_CHARS_MAX: Final = 512
EXPECTED_TEXT: Final = f"expected one line of text, and a name of at most {NAME_CHARS_MAX} characters"
_TITLE_ROWS_MAX: Final = 20
_REQUIRED: Final = ("name", "address")
SEPARATORS: Final = ",;\t|"

type Lines = Iterator[tuple[int, list[str]]]  # the number and the cells of each line
type ColumnOf = Callable[[str], str | None]  # gives "" for the heading of comments, and None for an unknown one


class TagError(ValueError):
    """A tag table cannot be used; the message names the place and the cause."""


class Tag(NamedTuple):
    """One row, as text. Each protocol takes only some of the columns."""

    name: str
    address: str
    table: str = ""
    type: str = ""
    word_order: str = ""
    scale: str = ""
    offset: str = ""
    unit: str = ""
    unit_id: str = ""
    no_value: str = ""
    scale_register: str = ""
    deadband: str = ""
    interval: str = ""
    clamp: str = ""


class TagDefaults(NamedTuple):
    """The keys of an input that apply to Modbus tags without a column for them."""

    unit_id: int
    word_order: str
    first_address: int | None


_OTHER_HEADINGS: Final = {
    "name": "tag tagname",
    "address": "node nodeid register",
    "type": "datatype",
    "scale": "factor",
    "unit": "units",
    "unit_id": "slave slaveid",
    "": "comment comments description note notes access r/w rw",
}
OWN_HEADINGS: Final = {name.replace("_", ""): name for name in Tag._fields} | {
    heading: name for name, headings in _OTHER_HEADINGS.items() for heading in headings.split()
}
_SPACED_NODE_ID: Final = re.compile(r"(nsu?=[^;]+;)?s=.*\s")
_NEXT_OPTION: Final = re.compile(rf",\s*({'|'.join(name.replace('_', '[_-]') for name in Tag._fields[2:])})=")


def parse_each[T](tags: Iterable[Tag], parse: Callable[[Tag], T]) -> list[T]:
    """Raises TagError, with the name of the first tag that ``parse`` refuses."""
    parsed = []
    for tag in tags:
        with reraised(TagError, as_=TagError, about=f"tag {tag.name!r}"):
            parsed.append(parse(tag))
    return parsed


def decode(data: bytes) -> str:
    """Return the text of a file. Raises TagError."""
    if data.startswith((b"PK\x03\x04", b"\xd0\xcf\x11\xe0")):
        raise TagError("this kind of workbook cannot be read: save its sheet as CSV, or as xlsx without a password")
    with reraised(TextError, as_=TagError):
        return decode_text(data)


def read_table(text: str) -> list[Tag]:
    """Read a table whose header, which may follow a title, has at least a name and an address. Raises TagError."""
    if not text.strip():
        return []
    found = find_header(text, _is_header)
    if found is None:
        raise TagError(
            "no header was found: expected the columns name and address, separated by commas, semicolons or tabs"
        )
    header, rows = found
    columns = columns_of(header, column_of, f"expected {', '.join(Tag._fields)} or comment")
    return checked(Tag(**cells) for cells in cells_of_lines(rows, header, columns, _REQUIRED))


def find_header(text: str, is_header: Callable[[list[str]], bool]) -> tuple[list[str], Lines] | None:
    """Find the separator and the header of a table. Return the header, and the lines that follow it."""
    for separator in SEPARATORS:
        rows = rows_of(text, separator)
        with contextlib.suppress(TagError):  # the quotes fit another separator
            for _, cells in islice(rows, _TITLE_ROWS_MAX):
                if is_header(cells):
                    return cells, rows
    return None


def rows_of(text: str, separator: str) -> Lines:
    """Yield the lines that are not empty. Raises TagError."""
    lines = list(io.StringIO(text.lstrip("\ufeff"), newline=""))
    reader = csv.reader(lines, delimiter=separator, skipinitialspace=True)
    try:
        for row in reader:
            if any(cells := [_trimmed(cell, lines[reader.line_num - 1]) for cell in row]):
                yield reader.line_num, cells
    except csv.Error as error:
        raise TagError(f"line {reader.line_num}: {error}") from None


def _trimmed(cell: str, line: str) -> str:
    """Remove the spaces around a cell, unless they are the end of a node id between quotes."""
    is_exact = _SPACED_NODE_ID.fullmatch(cell) and '"' + cell.replace('"', '""') + '"' in line
    return cell if is_exact else cell.strip()


def plain(word: str) -> str:
    """Return a heading or a keyword without its capitals, spaces, underscores and hyphens."""
    return re.sub(r"[\s_-]", "", word.lower())


def column_of(heading: str) -> str | None:
    """Return the field of ``Tag`` that a heading names: "" for comments, and None if it is unknown."""
    return OWN_HEADINGS.get(plain(heading))


def _is_header(cells: list[str]) -> bool:
    return set(_REQUIRED) <= set(map(column_of, cells))


def columns_of(header: list[str], column_of: ColumnOf, remedy: str) -> list[str | None]:
    """Return each column's field: "" for comments, and None if it has no heading. Raises TagError.

    ``remedy`` says what to do about an unknown heading.
    """
    columns = [column_of(heading) for heading in header]
    for heading, column in zip(header, columns, strict=True):
        if heading and column is None:  # ignoring a misspelt scale would store wrong values
            raise TagError(f"the column {heading!r} is unknown: {remedy}")
        if column and columns.count(column) > 1:
            raise TagError(f"two columns give the {column}")
    return columns


def cells_of_lines(
    lines: Lines, header: list[str], columns: list[str | None], required: Sequence[str]
) -> Iterator[dict[str, str]]:
    """Yield the cells of each line by their fields, and skip a repeated header. Raises TagError."""
    for number, cells in lines:
        if cells != header:
            with reraised(TagError, as_=TagError, about=f"line {number}"):
                yield cells_by_field(columns, cells, required)


def cells_by_field(columns: list[str | None], cells: list[str], required: Sequence[str] = _REQUIRED) -> dict[str, str]:
    """Read a line, given the field of each column. Raises TagError."""
    given = {column: "" for column in columns if column}
    for at, cell in enumerate(cells):
        column = columns[at] if at < len(columns) else None
        if cell and column is None:
            raise TagError(f"{cell!r} is in no column: put quotes around a cell that has the separator")
        if column:
            given[column] = cell
    for column in required:
        if not given.get(column):
            raise TagError(f"the {column} is missing")
    return given


def read_option(text: str) -> Tag:
    """Read ``NAME=ADDRESS[,COLUMN=VALUE]...``. Raises TagError."""
    first, *rest = _NEXT_OPTION.split(text)
    name, _, address = (part.strip() for part in first.partition("="))
    if address.startswith('"') and address.endswith('"') and _SPACED_NODE_ID.fullmatch(address[1:-1]):
        address = address[1:-1]
    if not name or not address or name in ("ns", "nsu"):
        raise TagError(
            f"{text}: expected NAME=ADDRESS, such as Speed=40001,type=int16, Speed=Motor.Speed or 'Speed=ns=2;s=Speed'"
        )
    return Tag(
        name, address, **{key.replace("-", "_"): cell.strip() for key, cell in zip(rest[::2], rest[1::2], strict=True)}
    )


def checked(tags: Iterable[Tag]) -> list[Tag]:
    """Return the tags if they are printable, their names differ, and there are not too many. Raises TagError."""
    found: dict[str, Tag] = {}
    for tag in tags:
        if not "".join(tag).replace("\xa0", " ").isprintable() or len(tag.name) > NAME_CHARS_MAX:
            raise TagError(f"tag {tag.name[:60]!r}: {EXPECTED_TEXT}")
        if tag.name in found:
            raise TagError(f"two tags have the name {tag.name!r}")
        if len(found) == TAGS_MAX:
            raise TagError(f"an input can have {TAGS_MAX} tags")
        found[tag.name] = tag
    return list(found.values())


def write_table(tags: Iterable[Tag]) -> str:
    """Return CSV text with the columns that are in use."""
    rows = list(tags)
    used = [at for at in range(len(Tag._fields)) if any(tag[at] for tag in rows)]
    text = io.StringIO()
    usual, quoting = csv.writer(text, lineterminator="\n"), csv.writer(text, lineterminator="\n", quoting=csv.QUOTE_ALL)
    for row in (Tag(*Tag._fields), *rows) if used else ():
        writer = quoting if _SPACED_NODE_ID.fullmatch(row.address) else usual
        writer.writerow(row[at] for at in used)
    return text.getvalue()
