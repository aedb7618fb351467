"""The tag table of any machine: a PLC, an MQTT device or a Sparkplug node."""

import base64
import csv
import functools
import io
from collections.abc import Iterable, Iterator, Sequence
from typing import Annotated, Any, Final, TypedDict

from gateway.common.auth.tokens import ADMIN, OPERATOR
from gateway.common.errors import RefusedError, UsageError, reraised
from gateway.common.settings.groups.source import name_for
from gateway.common.settings.groups.source_tags import SourceTag
from gateway.common.settings.plc.tag_table import TagError
from gateway.manage.editing.row_editor import INPUTS, Edit
from gateway.manage.gateway import Gateway
from gateway.manage.machines.machine_rows import with_own_keys
from gateway.manage.machines.source_lookup import read_overview, read_records, require_source
from gateway.manage.operation import Download, Range, operation
from gateway.manage.operations.inputs import BYTES_MAX, change_tags
from gateway.manage.operations.replacement import lacking_offsets
from gateway.manage.tag_editing.cells import guarded
from gateway.manage.tag_editing.device_table import DeviceTable, read_values
from gateway.manage.tag_editing.edits import EditedTable, Fault, edit_of
from gateway.manage.tag_editing.plc_table import PlcTable
from gateway.manage.tag_editing.table import (
    Cells,
    EditedRow,
    LastValue,
    MachineTable,
    OtherMachine,
    cells_of,
    positions_found,
)
from gateway.manage.tag_import import workbook
from gateway.manage.tag_import.grid import without_formula

PAGE_ROWS: Final = 100
ROWS_MAX: Final = 1000  # of one answer
MACHINES_MAX: Final = 300  # of one change
_FAULTS_SHOWN: Final = 5


class ListedTag(TypedDict):
    tag: str  # its key in an edit: a PLC's tag name, or a device's `ADDRESS` or `ADDRESS on TOPIC`
    cells: dict[str, str]
    last: LastValue | None


class TagPage(TypedDict):
    source: str
    input: str | None  # of a PLC
    columns: list[str]  # all that its tags can have
    used_columns: list[str]  # the usual ones, and those that these rows use
    fixed_columns: list[str]  # which only a new tag can be given
    total: int
    found: int  # by the search
    start: int
    rows: list[ListedTag]
    others: list[OtherMachine]  # to which the same change can go
    notes: list[str]
    warnings: list[str]  # the notes that need action


class ChangedTags(TypedDict):
    sources: list[str]
    is_changed: bool
    notes: list[str]
    warnings: list[str]  # the notes that need action


@operation("GET", "/sources/tags", OPERATOR)
def list_(
    gateway: Gateway,
    name: str,
    search: str = "",
    start: Annotated[int, Range(0, 1_000_000)] = 0,
    count: Annotated[int, Range(1, ROWS_MAX)] = PAGE_ROWS,
) -> TagPage:
    """List a machine's tags with their last values. A device's table has all values that it has sent.

    `search` is a text in the name, address or topic, or a pattern such as `Zone*`. Beyond the end, `start` gives the
    last page.
    """
    [table] = _tables(gateway, [name])
    found = positions_found(table, search)
    if start >= len(found):
        start = max(0, len(found) - 1) // count * count
    positions = found[start : start + count]
    shown = [cells_of(table, table.tags[position]) for position in positions]
    lasts = table.last_values(positions)
    return {
        "source": table.name,
        "input": table.input_name if isinstance(table, PlcTable) else None,
        "columns": list(table.columns),
        "used_columns": _used_columns(table, shown),
        "fixed_columns": list(table.fixed_columns),
        "total": len(table.tags),
        "found": len(found),
        "start": start,
        "rows": [
            {"tag": table.key_of(cells), "cells": cells, "last": last} for cells, last in zip(shown, lasts, strict=True)
        ],
        "others": table.others(),
        "notes": table.notes,
        "warnings": table.warnings,
    }


@operation("GET", "/sources/tags.csv", OPERATOR)
def export(gateway: Gateway, name: str, search: str = "") -> Download:
    """Download a machine's tags as CSV in UTF-8. For a spreadsheet, take `/sources/tags.xlsx`."""
    [table] = _tables(gateway, [name])
    rows = list(_lines_of(table, positions_found(table, search)))
    columns = _used_columns(table, rows)
    text = io.StringIO()
    usual, quoting = csv.writer(text, lineterminator="\n"), csv.writer(text, lineterminator="\n", quoting=csv.QUOTE_ALL)
    usual.writerow(columns)
    for cells in rows:
        is_split_elsewhere = any(sign in "".join(cells.values()) for sign in ";\t")
        writer = quoting if is_split_elsewhere or cells["address"].endswith(" ") else usual  # as a node id may
        writer.writerow(guarded(column, cells[column]) for column in columns)
    data = text.getvalue().encode("utf-8-sig")  # Excel needs the mark
    return Download(f"{name_for(table.name, ())}-tags.csv", iter([data]), len(data))


@operation("GET", "/sources/tags.xlsx", OPERATOR)
def export_workbook(gateway: Gateway, name: str, search: str = "") -> Download:
    """Download a machine's tags as a workbook of text cells, to edit them in a spreadsheet."""
    [table] = _tables(gateway, [name])
    rows = list(_lines_of(table, positions_found(table, search)))
    columns = _used_columns(table, rows)
    lines = [[_in_workbook(cells[column]) for column in columns] for cells in rows]
    with reraised(TagError, as_=RefusedError, about="the workbook cannot be written"):
        data = workbook.of_text_cells([columns, *lines])
    return Download(f"{name_for(table.name, ())}-tags.xlsx", iter([data]), len(data))


def _in_workbook(cell: str) -> str:
    """A text cell needs no guard against formulas, but its own apostrophe must not pass for such a guard."""
    return without_formula(cell) if cell.startswith("'") else cell


@operation("POST", "/sources/tags", ADMIN, upload_bytes_max=BYTES_MAX, edits=True)
def set_(
    gateway: Gateway,
    names: list[str],
    edits: list[dict[str, Any]] | None = None,
    text: str = "",
    file_base64: str = "",
    replace: bool = False,
) -> ChangedTags:
    """Change the tags of one or several machines, as one change. If any cell is wrong, nothing is saved.

    An edit has `tag` (a key from the list) or `search`, and either `cells` such as `{"scale": "0.01"}` or `remove`.
    With only `cells`, it adds a tag. `was` has the cells that you last read, to be told if they have changed since.
    A file, as `text` or `file_base64`, is merged before the edits, unless it is to `replace` all tags.
    """
    tables = list(_edited(gateway, names, edits or [], _file(text, file_base64, replace), replace))
    faults = [fault["text"] for fault in _faults(tables)]
    if faults:
        more = ["there are more faults"] if len(faults) > _FAULTS_SHOWN else []
        raise UsageError("; ".join([*faults[:_FAULTS_SHOWN], *more]))
    edit = Edit(gateway)
    before = edit.text
    plc_tags, device_keys = {}, []
    for edited in tables:
        if edited.is_changed and isinstance(edited.table, PlcTable):
            plc_tags[edited.table.input_name] = edited.table.text_of(edited.rows)
            if counts := edited.table.renamed_counts(edited.rows):
                edit.change(INPUTS, edited.table.input_name, counts)
        elif edited.is_changed and isinstance(edited.table, DeviceTable):
            if len(tables) == 1:  # an offset for several machines is no count
                _offer_resend(gateway, edited.table, edited.rows)
            device_keys.append(edited.table.keys_for(edit, edited.rows))
    with_own_keys(edit, gateway, filter(None, device_keys))
    if plc_tags:
        change_tags(gateway, edit, plc_tags)
    if edit.text != before:
        edit.save()
    return {
        "sources": [edited.table.name for edited in tables],
        "is_changed": edit.text != before,
        "notes": list(dict.fromkeys(note for edited in tables for note in edited.table.notes)),
        "warnings": list(dict.fromkeys(note for edited in tables for note in edited.table.warnings)),
    }


@operation("POST", "/sources/tags/check", ADMIN, audited=False, upload_bytes_max=BYTES_MAX)
def check(
    gateway: Gateway,
    names: list[str],
    edits: list[dict[str, Any]] | None = None,
    text: str = "",
    file_base64: str = "",
    replace: bool = False,
) -> list[Fault]:
    """List the cells that `POST /sources/tags` would refuse, up to 200 for each machine. Nothing is saved."""
    tables = _edited(gateway, names, edits or [], _file(text, file_base64, replace), replace)
    return _faults(tables)


def _offer_resend(gateway: Gateway, table: DeviceTable, rows: list[EditedRow]) -> None:
    if shifted := [row.cells["address"] for row in rows if row.cells["offset"] != row.before["offset"]]:
        notes = lacking_offsets(gateway, table.name, table.parts_in_use, shifted)
        table.notes += notes
        table.warnings += notes


def _lines_of(table: MachineTable, positions: Sequence[int]) -> Iterator[Cells]:
    """What one topic only inherits is left empty, so that loading the file does not make it a setting."""
    for tag in (table.tags[position] for position in positions):
        cells = cells_of(table, tag)
        if not (isinstance(table, DeviceTable) and isinstance(tag, SourceTag)):
            yield cells
        elif tag.address.replace("\xa0", " ").isprintable() and tag.address == tag.address.strip():  # as any row's
            kept = {column: cells[column] for column in table.fixed_columns}
            yield dict.fromkeys(cells, "") | kept if table.is_inherited(tag) else cells


def _faults(tables: Iterable[EditedTable]) -> list[Fault]:
    """Leave out the faults of further machines that an earlier machine has too."""
    found: dict[object, Fault] = {}
    for edited in tables:
        for fault in edited.faults:
            found.setdefault((fault["tag"], fault["edit"], fault["column"], fault["cause"]), fault)
    return list(found.values())


def _tables(gateway: Gateway, names: Sequence[str], for_change: bool = False) -> list[MachineTable]:
    """A change for a login that machines share goes to the table of each."""
    if not 0 < len(names) <= MACHINES_MAX:
        raise UsageError(f"expected 1 to {MACHINES_MAX} machines")
    everybody = read_overview(gateway)["sources"]
    records = functools.cache(lambda: read_records(gateway))  # only devices need them
    if for_change:
        names = [own for name in names for own in require_source(everybody, name).get("machines", [name])]
    sources = {source["name"]: source for source in (require_source(everybody, name) for name in names)}
    tables: list[MachineTable] = []
    for source in sources.values():
        if source["input"]:
            tables.append(PlcTable(gateway, source["name"], INPUTS.named(gateway.settings, source["input"])))
        else:
            tables.append(DeviceTable(gateway, source, everybody, records()))
    read_values(gateway, [table for table in tables if isinstance(table, DeviceTable)])
    return tables


def _edited(
    gateway: Gateway, names: Sequence[str], edits: list[dict[str, Any]], file: bytes | str, replace: bool
) -> Iterator[EditedTable]:
    checked, first = [edit_of(given) for given in edits], None
    for table in _tables(gateway, names, for_change=True):
        edited = EditedTable(table, first)
        if file:
            edited.load(file, replace)
        edited.apply(checked)
        edited.check()
        first = first or edited
        yield edited


def _file(text: str, file_base64: str, replace: bool) -> bytes | str:
    if text and file_base64:
        raise UsageError("expected either text or file_base64")
    if replace and not (text or file_base64):
        raise UsageError("expected a file whose tags replace the present ones")
    try:
        return text or base64.b64decode("".join(file_base64.split()), validate=True)
    except ValueError:
        raise UsageError("file_base64: expected Base64") from None


def _used_columns(table: MachineTable, rows: list[Cells]) -> list[str]:
    return [column for column in table.columns if column in table.usual_columns or any(row[column] for row in rows)]
