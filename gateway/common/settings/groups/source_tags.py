"""The tag table of an MQTT device or a Sparkplug node, as CSV. It lists only the values that differ from the device's.

``common/base/source_tags.py`` has the rules that the rows become. A PLC's table is ``plc/tag_table.py``.
"""

import csv
import io
from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple, final

from gateway.common.base.source_tags import ALL_PARTS, TagRule, TagSet
from gateway.common.base.topics import check_filter
from gateway.common.settings.effects import Cells, TagTable
from gateway.common.settings.entry import RowError
from gateway.common.settings.kinds import ValueKind, quoted
from gateway.common.settings.plc.scaling import number_of
from gateway.common.settings.plc.tag_table import (
    TAGS_MAX,
    TagError,
    cells_of_lines,
    column_of,
    columns_of,
    find_header,
    plain,
)

_CELL_CHARS_MAX: Final = 1024  # the payload reader's limit for a name
_YES: Final = ("", "yes", "y", "true", "1", "x", "ja", "wahr")
_NO: Final = ("no", "n", "false", "0", "nein", "falsch")
SOURCE_HEADINGS: Final = {
    "topic": "topic",
    "device": "topic",
    "store": "store",
    "field": "address",
    "metric": "address",
}


class SourceTag(NamedTuple):
    """One row, as text. ``address`` is the name that the value has without the row."""

    name: str
    address: str
    topic: str = ""  # a topic filter, or a device of the Sparkplug node, to which the row is limited
    scale: str = ""
    offset: str = ""
    unit: str = ""
    store: str = ""  # "no" leaves the value out

    @property
    def is_stored(self) -> bool:
        return not self.store


@final
class CellError(TagError):
    """A row cannot be used because of one of its cells."""

    def __init__(self, tag: SourceTag, column: str, cause: str) -> None:
        super().__init__(f"tag {(tag.name or tag.address)[:60]!r}: {cause}")
        self.tag = tag
        self.column = column
        self.cause = cause


def source_column_of(heading: str) -> str | None:
    """Return the field of ``SourceTag`` that a heading names: "" for comments, and None if it is unknown."""
    column = SOURCE_HEADINGS.get(plain(heading)) or column_of(heading)
    return column if column == "" or column in SourceTag._fields else None


def read_source_tags(text: str) -> list[SourceTag]:
    """Read a table whose header, which may follow a title, has at least an address. Raises TagError."""
    if not text.strip():
        return []
    found = find_header(text, lambda cells: len(cells) > 1 and "address" in map(source_column_of, cells))
    if found is None:
        raise TagError(
            "no header was found: expected the columns name and address, separated by commas, semicolons or tabs"
        )
    header, lines = found
    columns = columns_of(header, source_column_of, f"expected {', '.join(SourceTag._fields)} or comment")
    rows = cells_of_lines(lines, header, columns, required=["address"])
    return checked_source_tags(SourceTag(**{"name": "", **cells}) for cells in rows)


def checked_source_tags(tags: Iterable[SourceTag]) -> list[SourceTag]:
    """Return the rows in their plain form, if they can be used together. Raises TagError, mostly a CellError."""
    found: dict[tuple[str, str], SourceTag] = {}
    for given in tags:
        tag = checked_source_tag(given)
        if (tag.address, tag.topic) in found:
            raise CellError(tag, "address", f"two rows have the address {tag.address!r}")
        if len(found) == TAGS_MAX:
            raise TagError(f"a source can have {TAGS_MAX} tags")
        found[tag.address, tag.topic] = tag
    for tag in found.values():
        other = found.get((tag.name, tag.topic)) or found.get((tag.name, ""))
        if other is not None and other.name != tag.name and tag.is_stored and other.is_stored:
            raise CellError(tag, "name", f"this name is the address of the tag {other.name!r}")
    return list(found.values())


def checked_source_tag(tag: SourceTag) -> SourceTag:
    """Check one row. An empty name becomes the address, and ``store`` becomes "" or "no". Raises CellError."""
    for column, cell in tag._asdict().items():
        if not cell.replace("\xa0", " ").isprintable() or len(cell) > _CELL_CHARS_MAX:
            raise CellError(tag, column, f"expected one line of at most {_CELL_CHARS_MAX} characters as its {column}")
    if not tag.address:
        raise CellError(tag, "address", "the address is missing")
    if tag.topic and not check_filter(tag.topic, 0):
        raise CellError(tag, "topic", f"topic {tag.topic}: expected a topic filter, or a Sparkplug device")
    if tag.store.lower() not in (*_YES, *_NO):
        raise CellError(tag, "store", f"store {tag.store}: expected yes or no")
    for column, cell in (("scale", tag.scale), ("offset", tag.offset)):
        try:
            number = number_of(column, cell or "1")
        except TagError as error:
            raise CellError(tag, column, str(error)) from None
        if column == "scale" and not number:
            raise CellError(tag, column, "the scale must not be 0")
    name = tag.name or tag.address
    if tag.address.endswith(ALL_PARTS) and not name.endswith(ALL_PARTS):
        name += ALL_PARTS
    return tag._replace(name=name, store="no" if tag.store.lower() in _NO else "")


def write_source_tags(tags: Iterable[SourceTag]) -> str:
    """Return CSV text with the columns that are in use."""
    rows = list(tags)
    used = [at for at in range(len(SourceTag._fields)) if any(tag[at] for tag in rows)]
    text = io.StringIO()
    writer = csv.writer(text, lineterminator="\n")
    for row in (SourceTag._fields, *rows) if used else ():
        writer.writerow(row[at] for at in used)
    return text.getvalue()


def tag_set_of(filter: str, series: str, tags: Sequence[SourceTag]) -> TagSet:
    """The rows must have been checked."""
    return TagSet(filter, series, lambda: [rule_of(tag) for tag in tags])


def rule_of(tag: SourceTag) -> TagRule:
    scale, offset = number_of("scale", tag.scale or "1"), number_of("offset", tag.offset or "0")
    return TagRule(tag.name, tag.address, tag.topic, scale, offset, tag.unit, tag.is_stored)


@final
class SourceTags(TagTable, ValueKind):
    allowed = "the text of a CSV table"
    identity = "address"

    def name_of(self, tag: Cells) -> str:
        return f"{tag['address']} on {tag['topic']}" if "topic" in tag else tag["address"]

    def cells(self, text: str) -> list[Cells]:
        return [{column: cell for column, cell in tag._asdict().items() if cell} for tag in read_source_tags(text)]

    def text(self, tags: list[Cells]) -> str:
        return write_source_tags(SourceTag(**cells) for cells in tags)

    def parse(self, value: object) -> tuple[SourceTag, ...]:
        if not isinstance(value, str):
            raise ValueError
        try:
            return tuple(read_source_tags(value))
        except TagError as error:
            raise RowError("", "...", f"usable tags, but {error}") from None

    def show(self, value: object) -> str:
        assert isinstance(value, tuple)
        return quoted(write_source_tags(value))
