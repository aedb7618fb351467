"""``forebay report``."""

import re
from collections.abc import Callable
from typing import Annotated, Final

import typer

from gateway.cli import fleet
from gateway.cli.common.command import Invocation, command
from gateway.cli.common.options import SinceOption, UsageError
from gateway.cli.common.summary import summarize
from gateway.cli.common.terminal import json_text
from gateway.cli.monitor import shown_gaps
from gateway.cli.monitor.acknowledge import Selection
from gateway.cli.monitor.acknowledge import acknowledge as acknowledge_gaps
from gateway.cli.monitor.health_rows import listed_sources
from gateway.cli.monitor.report_text import missing_text, print_gaps, print_report
from gateway.common.errors import reraised
from gateway.common.status.report import (
    COMPLETE,
    SENT,
    GapRow,
    Report,
)
from gateway.common.util.times import is_relative, parse_time, utc_ms, with_dates
from gateway.manage.operations import report as operations

_DATE: Final = re.compile(r"[0-9]{4}-[0-9]{2}-[0-9]{2}")
_COLUMNS: Final[dict[str, Callable[[Report], str]]] = {
    "destinations": lambda found: str(len(found["destinations"])),
    "queued": lambda found: str(sum(row["queued"] for row in found["destinations"])),
    "gaps": lambda found: str(len(found["gaps"])),
    "missing": lambda found: missing_text(_counted(found)),
    "verdict": lambda found: found["verdict"],
}


def _counted(found: Report) -> list[GapRow]:
    ignored = {row["name"] for row in found["destinations"] if row["ignored"]}
    return [gap for gap in found["gaps"] if gap["destination"] not in ignored]


def period_arguments(since: str, until: str) -> tuple[str, str]:
    """Convert --since and --until. One date for both is refused: it looks like a day, but is its first moment."""
    if since == until and _DATE.fullmatch(since):
        raise UsageError(f"--until {until}: a date means 00:00: expected the next day, or a time such as {until}T23:59")
    with reraised((ValueError, OverflowError), as_=UsageError):
        since, until = with_dates(since, until, utc_ms())
    return time_argument(since), time_argument(until)


def time_argument(text: str) -> str:
    """Convert a time in this computer's zone to UTC ms. A duration stays, since it counts by the gateway's clock."""
    with reraised(ValueError, as_=UsageError):
        return text if not text or is_relative(text) else f"{parse_time(text, 0, local=True):011d}"


@command()
def report(
    cli: Invocation,
    since: SinceOption = "7d",
    until: Annotated[str, typer.Option(metavar="TIME", help="End, in the same forms; the default is now.")] = "",
    destination: Annotated[str, typer.Option(metavar="NAME", help="Only this destination, by its name.")] = "",
    source: Annotated[str, typer.Option(metavar="NAME", help="Only this source, GROUP/NODE, topic or prefix.")] = "",
    strict: Annotated[bool, typer.Option("--strict", help="Count interruptions of sources as missing data.")] = False,
    hours: Annotated[bool, typer.Option("--hours", help="Add the totals of each hour.")] = False,
    everything: Annotated[bool, typer.Option("--all", help="List each source, gap and interruption.")] = False,
    as_csv: Annotated[bool, typer.Option("--csv", help="Print the result as CSV.")] = False,
    summary: Annotated[bool, typer.Option("--summary", help="Print one row per gateway.")] = False,
    acknowledge: Annotated[
        str | None, typer.Option(metavar="NOTE", help="Mark the selected gaps as seen: they no longer affect health.")
    ] = None,
    gap: Annotated[
        list[str] | None,
        typer.Option(
            metavar="ID", help="Acknowledge only these gaps or events, as in --json or a problem's step. Repeatable."
        ),
    ] = None,
) -> None:
    """Tell whether the data is complete, and what is missing. Exit code 1 unless all was sent or acknowledged."""
    if as_csv and (cli.as_json or hours or summary):
        raise UsageError("--csv: expected none of --json, --hours and --summary")
    query = (*period_arguments(since, until), destination, source, strict, hours)
    if acknowledge is not None:
        if as_csv or hours or summary or strict:
            raise UsageError("--acknowledge: expected none of --csv, --hours, --strict and --summary")
        acknowledge_gaps(cli, acknowledge, Selection(*query[:4]), gap or [], print_gaps)
        return
    if gap:
        raise UsageError("--gap: expected --acknowledge too")
    if summary:
        members = fleet.members(cli.config, cli.data_dir)
        summarize(
            members, lambda member: member.target.call(operations.report, *query), _COLUMNS, cli.as_json, 0, _exit_code
        )
    found = cli.call(operations.report, *query)
    shown_gaps.remember(found["gaps"])
    if cli.as_json:
        typer.echo(json_text(found, indent=2))
    elif as_csv:
        typer.echo(b"".join(operations.csv_lines(found)), nl=False)
    else:
        print_report(found, source, everything, lambda: listed_sources(cli) or [])
    raise typer.Exit(_exit_code(found))


def _exit_code(found: Report) -> int:
    return int(found["verdict"] not in (SENT, COMPLETE))
