"""``forebay history``."""

import enum
import sys
import tempfile
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Annotated, Final

import typer

from gateway.cli.common.command import Invocation, command
from gateway.cli.common.options import SinceOption
from gateway.cli.common.out_option import with_out
from gateway.cli.common.target import Local
from gateway.cli.common.terminal import YesOption, confirm, json_text, print_error, shown
from gateway.cli.common.transfer import create, require_new, with_progress
from gateway.cli.delivery.queue import Format, format_of
from gateway.cli.monitor.report import period_arguments
from gateway.common.base.wording import plural
from gateway.common.errors import RefusedError, UsageError
from gateway.common.system import out_of_memory
from gateway.manage.operation import chunks_of
from gateway.manage.operations import history as operations
from gateway.manage.operations import history_export, history_workbook, trend
from gateway.manage.spreadsheet.convert import workbook_of
from gateway.manage.spreadsheet.sheets import MachineFilter
from gateway.manage.wording import history_text

_COUNTED_BYTES: Final = 1 << 20
_NOTES_BYTES: Final = 32_768


class ExportFormat(enum.StrEnum):
    JSONL = "jsonl"
    CSV = "csv"
    XLSX = "xlsx"


app = typer.Typer(help="Show, export or erase the delivered messages that are kept for a resend.")


@command(app)
def show(cli: Invocation) -> None:
    """Show how far the history reaches back, and where it has holes."""
    found = cli.call(operations.show)
    lines = history_text.lines(found, holes_max=len(found["holes"]))
    typer.echo(json_text(found, indent=2) if cli.as_json else "\n".join(map(shown, lines)))


@command(app)
def export(
    cli: Invocation,
    since: SinceOption,
    file: Annotated[Path | None, typer.Argument(help="Output file (default: stdout).")] = None,
    until: Annotated[str, typer.Option(metavar="TIME", help="The time before which it ends, in the same forms.")] = "",
    topic: Annotated[str, typer.Option(metavar="FILTER", help="Only the topics that match.")] = "#",
    source: Annotated[str, typer.Option(metavar="NAME", help="Only this source, GROUP/NODE or prefix.")] = "",
    format: Annotated[
        ExportFormat | None, typer.Option(help="Output format.", show_default="by the file's extension, or jsonl")
    ] = None,
    by_machine: Annotated[
        bool, typer.Option("--by-machine", help="In a workbook, give each machine a sheet with its name.")
    ] = False,
) -> None:
    """Export the values whose times lie in a period, as an Excel workbook or CSV, or their messages as JSON lines."""
    out_of_memory.set_score(out_of_memory.CHORE)
    is_workbook = _is_workbook(file, format)
    if by_machine and not is_workbook:
        raise UsageError("--by-machine: expected a file whose name ends in .xlsx")
    chosen = Format.CSV if is_workbook else format_of(file, None if format is None else Format(format))
    if file is not None:
        require_new(file)
    first, last = period_arguments(since, until)
    if last.isdecimal() and not until.isdecimal():  # a clock time became milliseconds, which the gateway would include
        last = f"{int(last) - 1:011d}"
    selection = (first, last, topic, source)
    if is_workbook and (refusal := cli.call(history_workbook.check, *selection)["refusal"]):
        raise RefusedError(refusal)
    machines = cli.call(history_workbook.machines) if by_machine else None
    warnings: list[str] = []

    def warn(line: str) -> None:
        warnings.append(line)
        print_error(line)

    call = cli.gateway.observed(warn, lambda change: None).call
    download = call(history_export.export, *selection, str(chosen))
    chunks = with_progress(download, file is not None or not sys.stdout.isatty())
    if not isinstance(cli.gateway, Local):
        chunks = _warning_of_notes(chunks, warn)
    if file is None:
        for chunk in chunks:
            typer.echo(chunk, nl=False)
    else:
        if is_workbook:
            rows = _create_workbook(file, chunks, machines)
        else:
            create(file, chunks, 0o666)
            rows = _count_rows(file, chosen is Format.CSV)
        hint = "; check the period, and the name in forebay source list" if source and not rows else ""
        cli.say(f"{file}: exported {rows} {plural(rows, 'row')}{hint}", file=file, rows=rows, warnings=warnings)


def _is_workbook(file: Path | None, wanted: ExportFormat | None) -> bool:
    has_extension = file is not None and file.suffix.lower() == ".xlsx"
    if wanted is ExportFormat.XLSX and not has_extension:
        raise UsageError("--format xlsx: expected a file whose name ends in .xlsx")
    if has_extension and wanted not in (None, ExportFormat.XLSX):
        raise UsageError(f"{file}: its extension contradicts --format {wanted}")
    return has_extension


def _create_workbook(file: Path, csv_chunks: Iterable[bytes], machines: list[MachineFilter] | None) -> int:
    """This computer makes the workbook, since it knows the user's time zone. Return the number of rows."""
    with tempfile.TemporaryDirectory() as folder:
        workbook = workbook_of(csv_chunks, Path(folder), machines=machines)
        create(file, chunks_of(workbook.file.open("rb")), 0o666)
    return workbook.rows


def _warning_of_notes(chunks: Iterable[bytes], warn: Callable[[str], None]) -> Iterator[bytes]:
    """A remote gateway can name the damage that it meets only at the end of the export."""
    ending = b""
    for chunk in chunks:
        ending = (ending + chunk)[-_NOTES_BYTES:]
        yield chunk
    for note in history_export.notes_in(ending):
        warn(shown(note))


def _count_rows(file: Path, is_csv: bool) -> int:
    """A CSV file has a header, and its quoted cells can have several lines."""
    rows, is_quoted = 0, False
    with file.open("rb") as content:
        while chunk := content.read(_COUNTED_BYTES):
            pieces = chunk.split(b'"') if is_csv else [chunk]  # outside and inside of quotes, in turn
            rows += sum(piece.count(b"\n") for piece in pieces[is_quoted::2])
            is_quoted ^= len(pieces) % 2 == 0
    return rows - 1 if is_csv else rows


@command(app)
@with_out()
def values(
    cli: Invocation,
    source: Annotated[str, typer.Argument(help="A source's name, GROUP/NODE or a topic.")],
    tag: Annotated[str, typer.Argument(help="The name of the value.")],
    since: SinceOption = "1h",
    until: Annotated[str, typer.Option(metavar="TIME", help="End, in the same forms; the default is now.")] = "",
) -> None:
    """Print the values of one tag in a period, as CSV."""
    out_of_memory.set_score(out_of_memory.CHORE)
    for chunk in cli.call(trend.table, source, tag, *period_arguments(since, until)).chunks:
        typer.echo(chunk, nl=False)


@command(app)
def erase(cli: Invocation, yes: YesOption = False) -> None:
    """Delete the history. Queued messages stay, and new ones are kept as before."""
    if not yes:
        confirm("Erase the history, so that nothing delivered so far can be resent?")
    cli.call(operations.erase)
    cli.say("erased the history", erased=True)
