"""Turn what was typed into the tag table into the arguments of its operation, and the faults back into cells."""

import json
from collections.abc import Mapping, Sequence
from typing import Any, Final, final

from gateway.manage.tag_editing.edits import Fault
from gateway.web.forms.fields import file_arguments
from gateway.web.render import Values

NEW_ROWS_MAX: Final = 30  # with a page of tags and all other machines, the form stays within its limit of fields
REMOVE: Final = "remove"  # in place of a column, as the action for many rows
BULK_FIELD: Final = "bulk_value"
FILE_FIELD: Final = "file"


@final
class TagForm:
    """A posted table, or an untouched one.

    The hidden field ``shown`` has the key and the cells of each row, so only the cells that differ become edits. A cell
    is named ``ROW.COLUMN``, where ROW is a position on that page, or ``new0``, ``new1`` and so on.
    """

    def __init__(self, posted: Mapping[str, str]) -> None:
        self.posted = posted
        self.shown = _shown(posted.get("shown", ""))
        self.typed: dict[str, dict[str, str]] = {}  # the edited cells, by the key of their tag
        self.ticked: list[str] = []
        self.new_rows: list[dict[str, str]] = []
        self.others = [name.removeprefix("also.") for name in posted if name.startswith("also.")]
        self._edits: list[dict[str, Any]] = []
        self._new_row_of_edit: dict[int, int] = {}
        self._bulk_edits: set[int] = set()
        self._read_listed_rows()
        self._read_new_rows()

    def _read_listed_rows(self) -> None:
        for position, (key, cells) in enumerate(self.shown):
            now = {column: self.posted.get(f"{position}.{column}", cell) for column, cell in cells.items()}
            typed = {column: cell for column, cell in now.items() if cell != cells[column]}
            if typed:
                self.typed[key] = typed
                self._edits.append({"tag": key, "cells": typed, "was": {column: cells[column] for column in typed}})
            if f"{position}.ticked" in self.posted:
                self.ticked.append(key)

    def _read_new_rows(self) -> None:
        for number in range(NEW_ROWS_MAX):
            start = f"new{number}."
            cells = {name.removeprefix(start): cell for name, cell in self.posted.items() if name.startswith(start)}
            if filled := {column: cell for column, cell in cells.items() if cell.strip()}:
                self._new_row_of_edit[len(self._edits)] = len(self.new_rows)
                self.new_rows.append(filled)
                self._edits.append({"cells": filled})

    def incomplete_bulk(self) -> str:
        """Say what the change to many rows lacks, if it was begun."""
        has_rows = bool(self.ticked or self.posted.get("all_found"))
        if self.posted.get("bulk") and not has_rows:
            return "Tick the rows to change first."
        if not self.posted.get("bulk") and self.posted.get(BULK_FIELD, "").strip():
            return "Choose the column that gets this value."
        return ""

    def arguments(self, name: str, search: str) -> Values:
        edits = list(self._edits)
        if action := self.posted.get("bulk"):
            what = {"remove": True} if action == REMOVE else {"cells": {action: self.posted.get(BULK_FIELD, "")}}
            chosen = [{"search": search}] if self.posted.get("all_found") else [{"tag": key} for key in self.ticked]
            self._bulk_edits = set(range(len(edits), len(edits) + len(chosen)))
            edits += [{**rows, **what} for rows in chosen]
        arguments: Values = {"names": [name, *self.others], "edits": edits}
        if (file := self.posted.get(FILE_FIELD, "")).strip():
            arguments |= file_arguments(file) | {"replace": bool(self.posted.get("replace"))}
        return arguments

    def field_of(self, fault: Fault, keys: Sequence[str]) -> str:
        """Return the field that a fault is about, or "". ``keys`` are those of the page that shows the fault."""
        if fault["edit"] in self._bulk_edits and self.posted.get("bulk") == fault["column"]:
            return BULK_FIELD
        if fault["edit"] is None and self.posted.get(FILE_FIELD, "").strip():
            return FILE_FIELD
        if fault["edit"] in self._new_row_of_edit:
            return f"new{self._new_row_of_edit[fault['edit']]}.{fault['column'] or 'name'}"
        return f"{keys.index(fault['tag'])}.{fault['column'] or 'name'}" if fault["tag"] in keys else ""


def _shown(text: str) -> list[tuple[str, dict[str, str]]]:
    try:
        return [
            (str(key), {str(column): str(cell) for column, cell in cells.items()}) for key, cells in json.loads(text)
        ]
    except ValueError, TypeError, AttributeError, RecursionError:
        return []
