"""What the editor needs of a machine's tag table, whether the tags are stored with an input or with a source."""

import dataclasses
from collections.abc import Iterator, Sequence
from operator import attrgetter
from typing import NamedTuple, Protocol, TypedDict, final

from gateway.common.settings.groups.source_tags import SourceTag
from gateway.common.settings.plc.tag_choice import Choice
from gateway.common.settings.plc.tag_table import Tag

type AnyTag = Tag | SourceTag
type Cells = dict[str, str]  # by column


class LastValue(TypedDict):
    value: str  # as the table makes it
    sent: str  # as a device has sent it, if the table scales it; or else empty
    unit: str
    quality: str  # good, uncertain, bad or stale
    time: int | None  # UTC ms


class OtherMachine(TypedDict):
    name: str
    is_identical: bool  # it is a PLC with the same tag names


@final
@dataclasses.dataclass(slots=True)
class EditedRow:
    """A tag while it is edited."""

    key: str  # which names it before the change; empty for a new tag
    before: Cells
    cells: Cells
    edit: int | None = None  # the position of the last edit that has changed it
    is_loaded: bool = False  # a file has a line for it

    @property
    def is_changed(self) -> bool:
        return self.cells != self.before


class CellFault(NamedTuple):
    row: EditedRow
    column: str
    cause: str


class MachineTable(Protocol):
    name: str
    is_plc: bool
    columns: tuple[str, ...]  # all that its tags can have
    usual_columns: tuple[str, ...]  # which are shown even if they are empty
    fixed_columns: tuple[str, ...]  # which say what a listed tag is, and cannot be changed
    notes: list[str]
    warnings: list[str]  # the notes that need action

    @property
    def tags(self) -> Sequence[AnyTag]: ...

    def key_of(self, cells: Cells) -> str:
        """Return the text that tells a tag from the others."""

    def last_values(self, positions: Sequence[int]) -> list[LastValue | None]: ...

    def others(self) -> list[OtherMachine]:
        """List the machines to which the same change can go."""

    def read_file(self, file: bytes | str) -> list[Cells]:
        """Return the cells of each tag, with only the columns that the file has. Raises TagError."""

    def faults(self, rows: list[EditedRow]) -> Iterator[CellFault]:
        """Check the table that an edit leads to."""


def positions_found(table: MachineTable, search: str) -> Sequence[int]:
    """Find the tags by their names, addresses and topics."""
    choice = Choice([search])
    if not choice.patterns:
        return range(len(table.tags))
    found: set[int] = set()
    for column in {"name", "address", "topic"}.intersection(table.columns):
        found.update(choice.positions_in(list(map(attrgetter(column), table.tags))))
    return sorted(found)


def cells_of(table: MachineTable, tag: AnyTag) -> Cells:
    return {column: getattr(tag, column) for column in table.columns}


def repeated(rows: list[EditedRow], table: MachineTable) -> Iterator[EditedRow]:
    """Yield the edited rows whose key another row has."""
    taken = {row.key for row in rows if not row.is_changed}
    for row in rows:
        if row.is_changed:
            key = table.key_of(row.cells)
            if key in taken:
                yield row
            taken.add(key)
