"""The tags of a PLC: the key ``tags`` of its input, which lists all that the gateway reads."""

import contextlib
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final, final

from gateway.common.settings.groups.input import InputRow
from gateway.common.settings.plc.intervals import interval_of
from gateway.common.settings.plc.scaling import deadband_of, number_of
from gateway.common.settings.plc.tag_table import (
    EXPECTED_TEXT,
    NAME_CHARS_MAX,
    Tag,
    TagError,
    column_of,
    write_table,
)
from gateway.manage.editing.row_editor import INPUTS, Edit
from gateway.manage.gateway import Gateway
from gateway.manage.live_values import earlier_messages
from gateway.manage.machines.claims import key_of_counts
from gateway.manage.machines.counter_names import is_named_like_counter
from gateway.manage.machines.input_probe import poll_estimate
from gateway.manage.machines.topic_selection import topic_selection
from gateway.manage.tag_editing.cells import columns_in, read_cells, table_in, with_own_headings
from gateway.manage.tag_editing.offsets import rescaled_offset
from gateway.manage.tag_editing.table import CellFault, Cells, EditedRow, LastValue, OtherMachine, repeated
from gateway.manage.tag_import.account import NOTE, Imported
from gateway.manage.tag_import.advice import ELSEWHERE, names_option, without_options
from gateway.manage.tag_import.answers import Answers
from gateway.manage.tag_import.tag_import import import_tags
lazy from gateway.manage.live_values.last_values import LastValues  # protobuf takes several megabytes

_USUAL_COLUMNS: Final = ("name", "address", "type", "scale", "offset", "unit")


@final
class PlcTable:
    def __init__(self, gateway: Gateway, name: str, row: InputRow) -> None:
        self.name = name
        self.input_name = row.name
        self.is_plc = True
        self.columns = row.address.protocol.tag_columns
        self.usual_columns: tuple[str, ...] = tuple(column for column in _USUAL_COLUMNS if column in self.columns)
        self.fixed_columns: tuple[str, ...] = ()
        self.notes: list[str] = []
        self.warnings: list[str] = []
        self._gateway = gateway
        self._row = row

    @property
    def tags(self) -> Sequence[Tag]:
        return self._row.tags

    def key_of(self, cells: Cells) -> str:
        return cells.get("name", "")

    def last_values(self, positions: Sequence[int]) -> list[LastValue | None]:
        values = LastValues(is_whole=True)
        if topic_selection(self._gateway, "#")(self._row.topic):
            for message in earlier_messages.from_input(self._gateway, self._row, positions):
                values.take_earlier(*message)
        by_name = {
            last["name"]: LastValue(
                value=last["value"], sent="", unit=last["unit"], quality=last["quality"], time=last["time"]
            )
            for last in values.changes()
        }
        return [by_name.get(self.tags[position].name) for position in positions]

    def others(self) -> list[OtherMachine]:
        return [
            {"name": other.name, "is_identical": _have_same_names(self.tags, other.tags)}
            for other in self._gateway.settings.input
            if other.name != self._row.name and other.address.protocol.reader == self._row.address.protocol.reader
        ]

    def read_file(self, file: bytes | str) -> list[Cells]:
        """A table without addresses changes tags by their names. Any other file is imported, as a vendor's is."""
        stored = Edit(self._gateway).stored(INPUTS, self._row.name)
        original = ""
        with contextlib.suppress(TagError):  # the import says why it cannot be read
            original = table_in(file, column_of)
        text = with_own_headings(original, column_of)
        columns = columns_in(text, column_of)
        imported = import_tags(file if text == original else text, Answers().with_keys(stored))
        if imported.error and columns and "address" not in columns:
            return read_cells(text, column_of)
        if imported.error:
            raise TagError(_refusal(imported))
        remarks = list(map(without_options, imported.report()))
        self.notes += remarks
        self.warnings += remarks  # they name what was skipped or guessed
        return cells_in_use(imported.tags, columns)

    def faults(self, rows: list[EditedRow]) -> Iterator[CellFault]:
        by_name = {row.cells["name"]: Tag(**row.cells) for row in rows}
        for row in rows:
            if row.is_changed or row.cells.get("scale_register"):  # that may name a tag that has gone
                if fault := self._fault_of(row, by_name):
                    yield fault
        for row in repeated(rows, self):
            if row.cells["name"]:
                yield CellFault(row, "name", "another tag has this name")

    def _fault_of(self, row: EditedRow, by_name: Mapping[str, Tag]) -> CellFault | None:
        for column, cell in row.cells.items():
            if cause := _cell_error(column, cell):
                return CellFault(row, column, cause)
        cause = self._error(row.cells, by_name)
        if not cause:
            return None
        # The protocol checks a whole tag. The cell to blame is the one without whose edit the fault goes, or changes.
        edited = [column for column in self.columns[1:] if row.cells[column] != row.before[column]]
        if not row.key:
            edited.remove("address")
        without = {column: self._error(row.cells | {column: row.before[column]}, by_name) for column in edited}
        mending = [column for column in edited if not without[column]]
        changing = [column for column in edited if without[column] != cause]
        otherwise = "address" if row.is_changed else "scale_register"
        return CellFault(row, next(iter(mending + changing), otherwise), cause)

    def _error(self, cells: Cells, by_name: Mapping[str, Tag]) -> str:
        try:
            self._row.address.protocol.location(Tag(**cells), self._row.tag_defaults, by_name)
        except TagError as error:
            return without_options(str(error))
        return ""

    def renamed_counts(self, rows: list[EditedRow]) -> dict[str, Any]:
        """Return the key that keeps the counts of former meters with their tags, or none if it stays."""
        names = {row.key: row.cells["name"] for row in rows}
        counts = [count._replace(field=names[count.field]) for count in self._row.counts if count.field in names]
        return {} if tuple(counts) == self._row.counts else key_of_counts(counts)

    def text_of(self, rows: list[EditedRow]) -> str:
        tags = list(map(_with_count_rescaled, rows))
        if len(tags) > len(self.tags) and (estimate := poll_estimate(str(self._row.address), tags)):
            self.notes.append(estimate)
        return write_table(tags)


def _with_count_rescaled(row: EditedRow) -> Tag:
    """The offset of a counter is a count, so it follows the scale unless it was edited too."""
    tag = Tag(**row.cells)
    if not row.key or tag.offset != row.before["offset"] or not is_named_like_counter(tag.name, "", tag.unit):
        return tag
    return tag._replace(offset=rescaled_offset(tag.offset, row.before["scale"], tag.scale))


def cells_in_use(tags: Sequence[Tag], headed: Sequence[str | None] = ()) -> list[Cells]:
    """Return the columns that a file's tags use, or for which it has a heading. A merge leaves the others alone."""
    columns = [column for column in Tag._fields if column in headed or any(getattr(tag, column) for tag in tags)]
    return [{column: getattr(tag, column) for column in columns} for tag in tags]


def merged_tags(present: Sequence[Tag], loaded: Sequence[Tag]) -> list[Tag]:
    """Add the tags of a file, and give those that exist the columns that the file uses."""
    by_name = {tag.name: tag for tag in present}
    for cells in cells_in_use(loaded):
        by_name[cells["name"]] = by_name.get(cells["name"], Tag("", ""))._replace(**cells)
    return list(by_name.values())


def _refusal(imported: Imported) -> str:
    """The editor has no options for a file, so it names the place that has them."""
    causes = imported._replace(remarks=[remark for remark in imported.remarks if remark.kind != NOTE]).report()[:3]
    needs_options = any(map(names_option, causes or [imported.error]))
    return "; ".join([*map(without_options, [*causes, imported.error]), *([ELSEWHERE] if needs_options else [])])


def _cell_error(column: str, cell: str) -> str:
    """Check what needs no other cell."""
    if not cell:
        return f"the {column} is missing" if column in ("name", "address") else ""
    if not cell.replace("\xa0", " ").isprintable():
        return "expected one line of text"
    if column == "name" and len(cell) > NAME_CHARS_MAX:
        return EXPECTED_TEXT
    try:
        if column == "deadband":
            deadband_of(cell)
        elif column == "interval":
            interval_of(cell)
        elif column in ("scale", "offset"):
            number_of(column, cell)
    except TagError as error:
        return str(error)
    return ""


def _have_same_names(own: Sequence[Tag], other: Sequence[Tag]) -> bool:
    return len(own) == len(other) and all(a.name == b.name for a, b in zip(own, other, strict=True))
