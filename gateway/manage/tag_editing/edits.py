"""Apply edits and a file to a machine's tags in memory, and collect each cell that cannot be used."""

from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple, TypedDict, final

from gateway.common.errors import UsageError
from gateway.common.settings.plc.tag_table import TagError
from gateway.manage.tag_editing.cells import composed, doubtful_among, is_sum_of, plain_cell
from gateway.manage.tag_editing.device_table import DeviceTable
from gateway.manage.tag_editing.table import Cells, EditedRow, MachineTable, cells_of, positions_found
from gateway.manage.tag_import.damaged_cells import StoredColumn, require_sound
from gateway.manage.tag_import.grid import is_total
from gateway.manage.tag_import.scales import NUMBER_COLUMNS, number_text, thousands_question

FAULTS_MAX: Final = 200  # of one machine
_CURLY_QUOTES: Final = "\u2018\u2019\u201c\u201d\u201e"


class TagEdit(NamedTuple):
    """Changes or removes one ``tag``, or all that a ``search`` finds. With neither, it adds a tag.

    Both go by the table before the change, so two tags can swap their names.
    """

    tag: str = ""
    search: str | None = None
    cells: Mapping[str, str] = {}
    remove: bool = False  # a device's value then passes as it is sent
    was: Mapping[str, str] = {}  # what its author saw in these cells, on the first machine


class Fault(TypedDict):
    source: str
    tag: str  # its key before the change; empty for a new tag, and for a fault of no single tag
    edit: int | None  # the position of the edit; None for the file, and for a tag that was not edited
    column: str
    cause: str
    text: str  # all of these, as a sentence


def edit_of(given: Mapping[str, Any]) -> TagEdit:
    """Check an edit from the API. Raises UsageError."""
    kinds = {"tag": str, "search": str, "cells": dict, "remove": bool, "was": dict}
    for key, value in given.items():
        if key not in kinds:
            raise UsageError(f"edits: the key {key!r} is unknown: expected {', '.join(kinds)}")
        if not isinstance(value, kinds[key]):
            raise UsageError(f"edits: {key} has the wrong type")
    edit = TagEdit(**given)
    if not all(isinstance(cell, str) for cell in (*edit.cells.values(), *edit.was.values())):
        raise UsageError('edits: expected each cell as text, such as "0.1"')
    if edit.tag and edit.search is not None:
        raise UsageError("edits: expected either tag or search")
    if edit.remove and not edit.tag and edit.search is None:
        raise UsageError("edits: expected the tag or the search to remove")
    return edit


def _loosely(key: str) -> str:
    """Return a key without what an editor or a spreadsheet may change: its capitals, and quotes around it."""
    return composed(key).strip(_CURLY_QUOTES).casefold()


@final
class EditedTable:
    """``rows`` are the result, which can be saved if there are no ``faults``."""

    def __init__(self, table: MachineTable, first: EditedTable | None = None) -> None:
        self.table = table
        self.faults: list[Fault] = []
        self._first = first
        self._listed: list[EditedRow] = []
        for tag in table.tags:
            cells = cells_of(table, tag)
            self._listed.append(EditedRow(table.key_of(cells), cells, cells))
        self._by_key = {row.key: row for row in self._listed}
        self._by_name: dict[str, list[EditedRow]] = {}
        for row in self._listed:
            self._by_name.setdefault(composed(row.before["name"]), []).append(row)
        self._added: list[EditedRow] = []
        self._removed: set[str] = set()
        self._doubtful: set[str] = set()  # the numbers of the file, or of the edits, that may have thousands

    @property
    def rows(self) -> list[EditedRow]:
        return [*(row for row in self._listed if row.key not in self._removed), *self._added]

    @property
    def is_changed(self) -> bool:
        """A device's table also stores a loaded line that equals what its topic has inherited so far."""
        is_device = not self.table.is_plc
        return bool(self._removed) or any(row.is_changed or (is_device and row.is_loaded) for row in self.rows)

    def load(self, file: bytes | str, replaces: bool) -> None:
        """Merge a file: add its new tags, and change only the columns that it has. Or else replace all tags."""
        try:
            loaded = [cells for cells in self.table.read_file(file) if not self._is_sum(cells)]
            self._require_sound(loaded)
            self._require_no_sum(loaded)
        except TagError as error:
            self._refuse(None, None, "", f"the file cannot be used: {error}")
            return
        self._doubtful = doubtful_among(loaded)
        seen: set[str] = set()
        by_key = {composed(key): row for key, row in self._by_key.items()} | self._by_key
        renames_tags = replaces and self.table.is_plc
        by_spelling = {} if renames_tags else self._keys_lacking_in(loaded)
        for cells in loaded:
            if (pair := self._devices()) and cells.get("topic"):
                cells["topic"] = pair[0].own_topic(cells["topic"], pair[1])
            if "address" in cells:
                key = self.table.key_of(cells)
                row = by_key.get(key) or by_key.get(composed(key))
            else:
                key = cells["name"]
                row = self._named(key, None)
            if key in seen:
                self._refuse(row, None, "", f"the file has two lines for {key!r}")
            elif row is not None:
                kept = {column: row.before[column] for column in ("name", "address", "topic") if column in row.before}
                self._set(row, dict.fromkeys(row.before, "") | kept | cells if replaces else cells, None)
                key, row.is_loaded = row.key, True
            elif meant := by_spelling.get(_loosely(key)):
                self._refuse(None, None, "", f"the file has {key!r}, but the tag is spelt {meant!r}")
            elif "address" in cells:
                self._add(cells, None)
            seen.add(key)
        if replaces:
            self._removed |= self._by_key.keys() - seen

    def _keys_lacking_in(self, loaded: list[Cells]) -> dict[str, str]:
        """Return the keys for which a file has no line, by their loose spelling."""
        given = {self.table.key_of(cells) for cells in loaded if "address" in cells}
        return {_loosely(key): key for key in self._by_key if key not in given}

    def _is_sum(self, cells: Cells) -> bool:
        """A row such as Total is no tag, unless the machine has such a tag."""
        name, address = cells.get("name", ""), cells.get("address", "")
        if name.isdigit():  # the number of the rows, beside the word
            name = ""
        may_be_sum = is_total(name, address) and not cells.get("unit")
        is_sum = may_be_sum and not any((name or address) in row.before.values() for row in self._listed)
        if is_sum:
            self.table.notes.append(f"the row {name or address!r} is left out, as a sum")
        return is_sum

    def _require_no_sum(self, loaded: list[Cells]) -> None:
        """The machine may have a tag that is named like the sum below the table. Raises TagError."""
        *others, last = loaded or [{}]
        label = last.get("address") or last.get("name", "")
        if not is_total(label, ""):
            return
        row = self._by_key.get(self.table.key_of(last)) if "address" in last else self._only_named(label)
        stored = {} if row is None else row.before
        for column in NUMBER_COLUMNS:
            cell, before = last.get(column, ""), stored.get(column, "")
            is_changed = plain_cell(column, cell, before) != before
            if is_changed and is_sum_of(cell, (cells.get(column, "") for cells in others)):
                remedy = "remove its row, or move it up if it is a tag"
                raise TagError(f"the {column} of {label!r} is the sum of the other rows: {remedy}")

    def _require_sound(self, loaded: list[Cells]) -> None:
        """Refuse what a spreadsheet has turned into numbers or dates. Raises TagError."""
        stored: dict[str, StoredColumn] = {
            column: StoredColumn(column, (row.before[column] for row in self._listed))
            for column in ("name", "address", "topic")
            if column in self.table.columns
        }
        for cells in loaded:
            if self.table.is_plc and "address" in cells:  # the import has checked it
                continue
            for column in cells.keys() & ({"address", "topic"} if "address" in cells else {"name"}):
                stored[column].require_sound(cells[column])
            row = self._by_key.get(self.table.key_of(cells)) if "address" in cells else self._only_named(cells["name"])
            try:
                require_sound(cells, {} if row is None else row.before)
            except TagError as error:
                raise TagError(f"tag {(cells.get('address') or cells['name'])[:60]!r}: {error}") from None

    def _only_named(self, name: str) -> EditedRow | None:
        rows = self._by_name.get(composed(name), [])
        return rows[0] if len(rows) == 1 else None

    def apply(self, edits: Sequence[TagEdit]) -> None:
        self._doubtful = doubtful_among(edit.cells for edit in edits)
        for position, edit in enumerate(edits):
            if not edit.tag and edit.search is None:
                self._add(edit.cells, position)
                continue
            for row in self._chosen(edit, position):
                if edit.remove:
                    self._removed.add(row.key)
                elif self._first is not None or not self._is_overtaken(row, edit, position):
                    self._set(row, edit.cells, position)

    def check(self) -> None:
        rows = self.rows
        if not rows and self.table.is_plc:
            self._refuse(None, None, "", "a PLC needs at least one tag; to stop reading it, remove the source")
        for row, column, cause in self.table.faults(rows):
            self._refuse(row, row.edit, column, cause)

    def _chosen(self, edit: TagEdit, position: int) -> list[EditedRow]:
        if edit.search is None:
            row = (
                self._with_key(edit.tag) or self._with_key(edit.tag.strip()) or self._named(edit.tag.strip(), position)
            )
            return [] if row is None else [row]
        found = [self._listed[at] for at in positions_found(self.table, edit.search)]
        if not found:
            self._refuse(None, position, "", f"no tag matches {edit.search!r}")
        return found

    def _devices(self) -> tuple[DeviceTable, DeviceTable] | None:
        """Return this table and the first machine's, if this is a further device that gets the same change."""
        first = None if self._first is None else self._first.table
        return (self.table, first) if isinstance(self.table, DeviceTable) and isinstance(first, DeviceTable) else None

    def _with_key(self, key: str) -> EditedRow | None:
        """A device's row need not be listed if it is for all parts of a value, or if the first machine lists it."""
        table, pair = self.table, self._devices()
        own_key = pair[0].own_key(key, pair[1]) if pair else key
        if not isinstance(table, DeviceTable):
            return self._by_key.get(key)
        whole = table.address_for(key)
        if found := self._by_key.get(whole) or self._by_key.get(own_key):
            return found
        like = None if self._first is None else self._first._by_key.get(key)
        if pair and like is not None:
            topic = like.before["topic"] and table.own_topic(like.before["topic"], pair[1])
            return self._unlisted(table, like.before["address"], topic)
        return self._unlisted(table, whole, "") if whole != key else None

    def _unlisted(self, table: DeviceTable, address: str, topic: str) -> EditedRow:
        cells = cells_of(table, table.tag_for(address, topic))
        row = self._by_key[table.key_of(cells)] = EditedRow(table.key_of(cells), cells, cells)
        self._listed.append(row)
        return row

    def _named(self, name: str, position: int | None) -> EditedRow | None:
        """A device's tag is also found by the name that the table has given it."""
        if row := self._only_named(name):
            return row
        if rows := self._by_name.get(composed(name)):
            cause = f"several tags have the name {name!r}: choose one by its address, such as {rows[0].key!r}"
        else:
            cause = f"it has no tag {name[:200]!r}"
        self._refuse(EditedRow(name, {}, {}), position, "", cause, names_tag=False)
        return None

    def _is_overtaken(self, row: EditedRow, edit: TagEdit, position: int) -> bool:
        for column, seen in edit.was.items():
            present = row.before.get(column, "")
            if present not in (seen, edit.cells.get(column)):
                cause = f"somebody has changed the {column} to {present or 'nothing'}; saving again keeps yours"
                self._refuse(row, position, column, cause)
                return True
        return False

    def _add(self, cells: Mapping[str, str], position: int | None) -> None:
        empty: Cells = dict.fromkeys(self.table.columns, "")
        row = EditedRow("", empty, empty)
        if isinstance(self.table, DeviceTable) and cells.get("address"):
            cells = {**cells, "address": self.table.address_for(cells["address"])}
        self._set(row, cells, position)
        listed = None if self.table.is_plc else self._by_key.get(self.table.key_of(row.cells))
        if listed is not None:  # a device's table lists the value already
            self._set(listed, {column: cell for column, cell in cells.items() if cell}, position)
        elif row.is_changed:
            self._added.append(row)

    def _set(self, row: EditedRow, cells: Mapping[str, str], position: int | None) -> None:
        changed = dict(row.cells)
        for column, typed in cells.items():
            if column not in self.table.columns:
                if typed or position is not None:
                    cause = f"it has no column {column!r}: expected {', '.join(self.table.columns)}"
                    self._refuse(None, position, "", cause)
            elif row.key and column in self.table.fixed_columns and composed(typed) != composed(row.before[column]):
                self._refuse(row, position, column, f"the {column} is the device's own: add another tag instead")
            else:
                changed[column] = plain_cell(column, typed, row.before[column])
        if changed != row.cells:
            row.cells, row.edit = changed, position
        for column in NUMBER_COLUMNS:
            number = number_text(cells.get(column, ""))
            if number in self._doubtful and number != row.before.get(column):
                self._refuse(row, position, column, thousands_question(column, number))

    def _refuse(
        self, row: EditedRow | None, position: int | None, column: str, cause: str, names_tag: bool = True
    ) -> None:
        text = f"{self.table.name}: {cause}"
        if row is not None and names_tag:
            tag = row.key or row.cells["name"] or row.cells["address"]
            text = f"{self.table.name}: tag {tag[:60]!r}: {cause}"
        key = "" if row is None else row.key
        fault = Fault(source=self.table.name, tag=key, edit=position, column=column, cause=cause, text=text)
        if len(self.faults) < FAULTS_MAX and fault not in self.faults:
            self.faults.append(fault)
