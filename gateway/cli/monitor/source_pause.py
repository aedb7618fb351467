"""``forebay source pause`` and ``forebay source resume``."""

from datetime import datetime
from typing import Annotated

import typer

from gateway.cli.common.editing import Editing, edit_command
from gateway.cli.common.terminal import shown
from gateway.common.util.times import is_relative, parse_time, zone_text
from gateway.manage.operations import pauses

NameArgument = Annotated[str, typer.Argument(help="Name of the source.")]
AllOption = Annotated[bool, typer.Option("--all", help="All machines, also those that were never added.")]


@edit_command()
def pause(
    cli: Editing,
    until: Annotated[
        str, typer.Option(metavar="TIME", help="Its end: a local time such as 2027-08-16T06:00, or a duration (14d).")
    ],
    name: NameArgument = "",
    all_machines: AllOption = False,
    stop_polling: Annotated[bool, typer.Option("--stop-polling", help="Also stop reading PLCs.")] = False,
) -> None:
    """Pause a machine or all until a date: being off raises no alarm. Values that still come are stored."""
    paused = cli.call(pauses.pause, _with_zone(until), name, all_machines, stop_polling)
    end = datetime.fromtimestamp((paused["until"] or 0) / 1000).astimezone()
    line = f"{paused['name'] or 'all machines'}: paused until {end:%Y-%m-%d %H:%M} {zone_text(end)}"
    cli.say(shown(line + ("; polling stops" if stop_polling else "")), **paused)


def _with_zone(until: str) -> str:
    """Read a time without a zone in this computer's zone. The operation refuses what is no time."""
    try:
        return until if is_relative(until) else f"{parse_time(until, 0, local=True):011d}"
    except ValueError:
        return until


@edit_command()
def resume(cli: Editing, name: NameArgument = "", all_machines: AllOption = False) -> None:
    """End a pause early."""
    resumed = cli.call(pauses.resume, name, all_machines)
    cli.say(shown(f"{resumed['name'] or 'all machines'}: the pause has ended"), **resumed)
