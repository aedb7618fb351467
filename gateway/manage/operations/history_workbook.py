"""Export a period of the history as an Excel workbook."""

import os
import tempfile
from pathlib import Path
from typing import TypedDict

from gateway.common.auth.tokens import OPERATOR
from gateway.common.base.source_tags import breadth_of
from gateway.common.errors import RefusedError, UsageError, reraised
from gateway.common.status.facts import Machine
from gateway.common.util.times import zone_named
from gateway.manage.delivery.line_facts import facts_of, read_lines
from gateway.manage.gateway import Gateway
from gateway.manage.machines.machine_filters import machine_filters
from gateway.manage.machines.source_lookup import read_records
from gateway.manage.operation import Download, chunks_of, operation
from gateway.manage.operations import history_export
from gateway.manage.spreadsheet.convert import workbook_of
from gateway.manage.spreadsheet.pivot import TooLargeError
from gateway.manage.spreadsheet.sheets import MachineFilter
lazy from gateway.broker.store.space import DOWNLOAD_PREFIX  # it needs Linux


class WorkbookCheck(TypedDict):
    refusal: str | None  # why the period is too large


@operation("GET", "/history/workbook", OPERATOR, audited=True, slow=True)
def export(
    gateway: Gateway,
    since: str,
    until: str = "",
    topic: str = "#",
    source: str = "",
    zone: str = "",
    by_machine: bool = False,
    refuse_empty: bool = False,
) -> Download:
    """Download the values of `/history/export` as an Excel workbook, with a column for each tag.

    `zone` is the zone of its times, such as Europe/Berlin or UTC+01:00. The default is the gateway's zone.
    `by_machine` gives each machine a sheet, under its label or name. `refuse_empty` is as for that export.
    """
    with reraised(ValueError, as_=UsageError):
        zone_named(zone or "UTC")
    if refusal := check.function(gateway, since, until, topic, source)["refusal"]:
        raise RefusedError(refusal)
    values = history_export.export.function(gateway, since, until, topic, source, "csv", refuse_empty=refuse_empty)
    with tempfile.TemporaryDirectory(prefix=DOWNLOAD_PREFIX, dir=gateway.data_dir) as folder:
        filters = machines.function(gateway) if by_machine else None
        file = workbook_of(values.chunks, Path(folder), zone, filters).file.open("rb")
    return Download("history.xlsx", chunks_of(file), os.fstat(file.fileno()).st_size)


@operation("GET", "/history/workbook/machines", OPERATOR)
def machines(gateway: Gateway) -> list[MachineFilter]:
    """List whose sheet each topic gets with `by_machine`. The first filter that matches counts."""
    return machine_filters(read_records(gateway), gateway.settings.input) + _machines_of_lines(gateway)


def _machines_of_lines(gateway: Gateway) -> list[MachineFilter]:
    """Only a running broker knows them, and only of the lines that have connected since its start."""
    found: list[MachineFilter] = []
    for line in read_lines(gateway):
        told = {fact.filter: fact for fact in facts_of(line) if isinstance(fact, Machine)}.values()
        found += [{"filter": one.filter, "machine": one.label, "line": line["name"]} for one in told if one.name]
    return sorted(found, key=lambda one: breadth_of(one["filter"]))


@operation("GET", "/history/workbook/check", OPERATOR, slow=True)
def check(gateway: Gateway, since: str, until: str = "", topic: str = "#", source: str = "") -> WorkbookCheck:
    """Tell whether a period clearly has too many values for a workbook, in far less time than the export takes."""
    selection = history_export.selection_of(gateway, since, until, topic, source)
    try:
        history_export.require_room_in_workbook(gateway, selection)
    except TooLargeError as error:
        return {"refusal": str(error)}
    return {"refusal": None}
