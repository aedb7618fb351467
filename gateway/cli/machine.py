"""``forebay reboot``, ``restart`` and ``time``."""

import time
from datetime import datetime
from typing import Annotated

import typer

from gateway.cli.common.options import ConfigOption, DataDirOption
from gateway.cli.common.target import gateway_at
from gateway.cli.common.terminal import JsonOption, YesOption, confirm, say, time_of
from gateway.manage.errors import UsageError
from gateway.manage.operations import machine

app = typer.Typer(help="Show and set the gateway's clock.", no_args_is_help=True)


def reboot(
    yes: YesOption = False, config: ConfigOption = None, data_dir: DataDirOption = None, as_json: JsonOption = False
) -> None:
    """Reboot a flashed gateway. Queued messages are kept."""
    if not yes:
        confirm("Reboot the gateway?")
    say(as_json, "rebooting", **gateway_at(config, data_dir).call(machine.reboot))


def restart(config: ConfigOption = None, data_dir: DataDirOption = None, as_json: JsonOption = False) -> None:
    """Restart the gateway service, for settings that need it. Queued messages are kept."""
    say(as_json, "restarting", **gateway_at(config, data_dir).call(machine.restart))


@app.command()
def show(config: ConfigOption = None, data_dir: DataDirOption = None, as_json: JsonOption = False) -> None:
    """Show the gateway's time, and whether it is synchronised."""
    clock = gateway_at(config, data_dir).call(machine.clock)
    state = "set by hand, not synchronised" if clock.get("set_by_hand") else "not synchronised"
    say(as_json, f"{time_of(clock['time_ms'])}, {'synchronised' if clock['synchronised'] else state}", **clock)


@app.command("set")
def set_(
    when: Annotated[
        str, typer.Argument(metavar="[TIME]", help="Such as 2027-01-31T14:30:00+01:00 (default: this machine's time).")
    ] = "",
    config: ConfigOption = None,
    data_dir: DataDirOption = None,
    as_json: JsonOption = False,
) -> None:
    """Set the clock of a flashed gateway that has no time server. A time without an offset is local to this machine."""
    try:
        time_ms = round(datetime.fromisoformat(when).timestamp() * 1000) if when else time.time_ns() // 1_000_000
    except (ValueError, OverflowError, OSError):
        raise UsageError(f"{when}: expected a time such as 2027-01-31T14:30:00Z") from None
    say(as_json, f"set to {time_of(time_ms)}", **gateway_at(config, data_dir).call(machine.set_time, time_ms))
