"""``forebay logs``, ``audit`` and ``support-bundle``."""

import contextlib
import time
from pathlib import Path
from typing import Annotated

import typer

from gateway.cli.common.command import Invocation, command
from gateway.cli.common.out_option import with_out
from gateway.cli.common.terminal import json_text, shown, time_of
from gateway.cli.common.transfer import create, require_new, with_progress
from gateway.cli.monitor.doctor import seconds_of
from gateway.common.installation.audit_log import OK
from gateway.manage.operations import support

_FOLLOW_S = 1.0

LinesOption = Annotated[int, typer.Option("--lines", "-n", min=1, max=support.LINES_MAX, help="Number of entries.")]


@command()
@with_out()
def logs(
    cli: Invocation,
    lines: LinesOption = 200,
    unit: Annotated[str, typer.Option(help=f"One of {', '.join(support.UNITS)}.")] = "gateway",
    since: Annotated[str, typer.Option(metavar="TIME", help="Only the last 30m, 8h, ...")] = "",
    boot: Annotated[int | None, typer.Option(min=-1000, max=0, help="0 = this boot, -1 = the previous one.")] = None,
    follow: Annotated[bool, typer.Option("--follow", "-f", help="Print new entries until Ctrl-C.")] = False,
) -> None:
    """Show the gateway's log. Without a systemd service, only the running broker's recent lines are available."""
    gateway, cursor = cli.gateway, ""
    since_s = seconds_of("--since", since) if since else None
    with contextlib.suppress(KeyboardInterrupt):
        while True:
            for entry in gateway.call(support.logs, unit, lines, since_s, boot, cursor):
                line = f"{time_of(entry['time_ms'])} {entry['unit']}: {entry['message']}"
                typer.echo(json_text(entry) if cli.as_json else shown(line))
                cursor = entry["cursor"]
            if not follow:
                return
            time.sleep(_FOLLOW_S)


@command()
def audit(
    cli: Invocation,
    lines: LinesOption = 100,
    changes: Annotated[bool, typer.Option("--changes", help="Leave out logins and failures.")] = False,
) -> None:
    """Show who logged in, was refused or changed something, newest last."""
    entries = cli.call(support.audit_log, lines, changes)
    for entry in () if cli.printed_json(entries) else entries:
        author = entry["author"] + (f" from {entry['address']}" if entry["address"] else "")
        result = entry["result"]
        operation = entry["operation"] if result == OK else f"{entry['operation']} ({result})"
        typer.echo(shown(f"{time_of(entry['time_ms'])} {author}: {operation} {entry['details']}".rstrip()))
        for line in entry.get("changes", ()):
            typer.echo(f"    {shown(line)}")


@command()
def support_bundle(
    cli: Invocation, file: Annotated[Path, typer.Argument(help="ZIP file to create.")] = Path("forebay-support.zip")
) -> None:
    """Save status, findings, settings and logs for a bug report.

    It has no passwords, tokens, keys or payloads. It does have user names, client ids, topics and addresses.
    """
    require_new(file)
    create(file, with_progress(cli.call(support.bundle)))
    cli.say(f"{file}: written", file=file)
