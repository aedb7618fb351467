"""``forebay pair``: the status of a standby pair, and a planned switch."""

import contextlib
import dataclasses
import time
from typing import Final

import typer

from gateway.cli.common.command import Invocation, command
from gateway.cli.common.remote import Remote
from gateway.cli.common.target import chosen_remote
from gateway.cli.common.terminal import shown, stdout, table
from gateway.common.errors import NoBrokerError, RefusedError
from gateway.common.installation.pair_checks import require_status, require_switchable
from gateway.common.status.pair import ACTIVE, PairBox, PairStatus
from gateway.manage.operations import pair
from gateway.manage.wording import pair_text

SWITCH_S: Final = 900.0  # a box that cannot unmount reboots, and a slow one needs minutes to start the gateway
POLL_S: Final = 1.0

app = typer.Typer(help="Show and switch a standby pair.")


@command(app)
def status(cli: Invocation) -> None:
    """Show whether the pair is protected, and which box is active. The exit code is 0 in every state."""
    found = _status_at(chosen_remote())
    if not cli.printed_json(found):
        rows = [
            ("state", pair_text.state(found)),
            ("address", ", ".join(found["addresses"])),
            ("this", _box_text(found["this"])),
            ("other", _box_text(found["other"])),
        ]
        stdout().print(table(None, rows))


@command(app)
def switch(cli: Invocation) -> None:
    """Hand over to the standby, and wait until it is active. Clients reconnect, as after a restart."""
    before = _status_at(chosen_remote())
    require_switchable(before)
    cli.call(pair.switch)
    name = pair_text.box_name(before["other"])
    if not cli.as_json:
        typer.echo(shown(f"switching to {name}"))
    _await_takeover(before)
    cli.say(f"{name} is active", active=before["other"]["box"])


def _status_at(remote: Remote | None) -> PairStatus:
    """The local status needs no settings, which a standby lacks, and opens no file that could hinder an unmount."""
    return require_status() if remote is None else remote.call(pair.status)


def _box_text(box: PairBox) -> str:
    version = f", version {box['version']}" if box["version"] else ""
    return f"{pair_text.box_name(box)}: {box['role']}{version}"


def _await_takeover(before: PairStatus) -> None:
    """Wait until the other box alone is active. Raises RefusedError."""
    old, new = before["this"]["box"], before["other"]["box"]
    end = time.monotonic() + SWITCH_S
    has_stopped, why = False, ""
    while time.monotonic() < end:
        time.sleep(POLL_S)
        try:
            now = _status_during_switch(before["addresses"])
        except (NoBrokerError, RefusedError) as error:
            why = str(error)
            continue
        active = {box["box"] for box in (now["this"], now["other"]) if box["role"] == ACTIVE}
        why = f"the pair is {pair_text.state(now)}"
        if active == {new}:
            return
        if active == {old} and has_stopped:
            raise RefusedError(f"box {new} did not take over, and box {old} is active again: {why}")
        has_stopped = has_stopped or not active
    raise RefusedError(f"box {new} was not seen active within {SWITCH_S / 60:g} minutes: {why}")


def _status_during_switch(floating: list[str]) -> PairStatus:
    """A login may name the old box's own address, where nothing answers afterwards. Then ask the floating ones."""
    remote = chosen_remote()
    try:
        return _status_at(remote)
    except NoBrokerError:
        if remote is not None and remote.host not in floating:
            for address in floating:
                with contextlib.suppress(NoBrokerError):
                    return _status_at(dataclasses.replace(remote, host=address, server_name=""))
        raise
