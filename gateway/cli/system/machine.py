"""``forebay reboot``, ``restart`` and ``time``."""

import contextlib
import time
from datetime import datetime
from typing import Annotated, Final

import typer

from gateway.cli.common.command import Invocation, command
from gateway.cli.common.target import Target
from gateway.cli.common.terminal import YesOption, confirm, time_of
from gateway.common.errors import NoBrokerError, NotStartedError, RefusedError, UsageError
from gateway.common.settings.table import SettingsError
from gateway.common.status.broker import Status
from gateway.manage.operations import broker, machine

RESTART_S: Final = 300.0
_STOP_S: Final = 25.0  # by then, systemd has ended the old process

app = typer.Typer(help="Show and set the gateway's clock.")


@command()
def reboot(cli: Invocation, yes: YesOption = False) -> None:
    """Reboot a flashed gateway. Queued messages are kept."""
    if not yes:
        confirm("Reboot the gateway?")
    cli.say("rebooting", **cli.call(machine.reboot))


@command()
def restart(
    cli: Invocation, wait: Annotated[bool, typer.Option(help="Wait until the new process answers.")] = True
) -> None:
    """Restart the gateway service, for settings that need it. Queued messages are kept.

    Exit code 1 if the broker cannot start, or starts only after a change was undone.
    """
    gateway, known = cli.gateway, []
    with contextlib.suppress(NoBrokerError, RefusedError, SettingsError):
        known = gateway.call(broker.status).get("settings_faults", [])
    began = time.monotonic()
    result = gateway.call(machine.restart)
    if not wait:
        cli.say("restarting", **result)
        return
    if not cli.as_json:
        typer.echo("restarting")
    faults = restarted(gateway, began).get("settings_faults", [])
    if new := [row["text"] for row in faults if row not in known]:
        raise RefusedError(f"restarted, but {'; '.join(new)}")
    cli.say("restarted", **result, restarted=True)


def restarted(gateway: Target, began: float) -> Status:
    """Return the status of the first broker that started after ``began``. Raises RefusedError and NoBrokerError."""
    was_down, why = False, "the old process still runs"
    while (waited := time.monotonic() - began) < RESTART_S:
        try:
            status = gateway.call(broker.status)
        except NoBrokerError as error:
            why, is_standing_by = str(error), isinstance(error, NotStartedError)
            if is_standing_by and (was_down or waited > _STOP_S):
                raise RefusedError(why) from None
            was_down = was_down or not is_standing_by
        else:
            if status["uptime_s"] + 1 <= waited:  # the uptime is rounded down
                return status
        time.sleep(0.5)
    raise NoBrokerError(f"the gateway has not come back within {RESTART_S:g} s: {why}")


@command(app)
def show(cli: Invocation) -> None:
    """Show the gateway's time, and whether it is synchronised."""
    clock = cli.call(machine.clock)
    state = "not synchronised, but confirmed by another clock" if clock.get("confirmed") else "not synchronised"
    state = "set by hand, not synchronised" if clock.get("set_by_hand") else state
    cli.say(f"{time_of(clock['time_ms'])}, {'synchronised' if clock['synchronised'] else state}", **clock)


@command(app, "set")
def set_(
    cli: Invocation,
    when: Annotated[
        str, typer.Argument(metavar="TIME", help="Such as 2027-01-31T14:30:00+01:00 (default: this machine's time).")
    ] = "",
) -> None:
    """Set the clock of a flashed gateway that has no time server. A time without an offset is local to this machine."""
    try:
        time_ms = round(datetime.fromisoformat(when).timestamp() * 1000) if when else time.time_ns() // 1_000_000
    except ValueError, OverflowError, OSError:
        raise UsageError(f"{when}: expected a time such as 2027-01-31T14:30:00Z") from None
    cli.say(f"set to {time_of(time_ms)}", **cli.call(machine.set_time, time_ms))
