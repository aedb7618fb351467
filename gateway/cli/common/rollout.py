"""Change gateways one at a time, and stop at the first that is not healthy afterwards."""

import time
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Annotated, Final, NoReturn, cast

import typer

from gateway.cli.common.remote import Remote
from gateway.cli.common.summary import Outcome, ask_all, outcome
from gateway.cli.common.target import Target, choose
from gateway.cli.common.terminal import json_text, print_error
from gateway.cli.fleet import Member
from gateway.common.errors import NoBrokerError, RefusedError
from gateway.common.status.broker import Status
from gateway.common.status.uplinks import UPLINK_UP
from gateway.manage.operations import broker

WaitOption = Annotated[
    float, typer.Option("--wait", min=0, metavar="SECONDS", help="Time for each gateway to become healthy.")
]
_POLL_S: Final = 1.0


def faults(status: Status) -> list[str]:
    """List the reasons why a broker cannot store and forward messages."""
    store = status["store"]
    reasons = {
        "it is in safe mode": status["safe_mode"],
        f"its disk is read-only: {status['read_only']}": status["read_only"],
        f"disk writes are failing: {store['error']}": store["error"],
        "its store is full": store["full"],
    }
    return [reason for reason, applies in reasons.items() if applies]


def regressions(before: Status, now: Status) -> list[str]:
    """List what worked before a change and does not work now."""
    connected = connected_uplinks(before)
    lost = [row for row in now["uplinks"] if row["name"] in connected and row["state"] not in UPLINK_UP]
    found = [f"the broker {row['name']} is no longer connected: {row['error'] or row['state']}" for row in lost]
    return found + [fault["text"] for fault in now["settings_faults"] if fault not in before["settings_faults"]]


def connected_uplinks(status: Status) -> set[str]:
    return {row["name"] for row in status["uplinks"] if row["state"] in UPLINK_UP}


def _unproven(status: Status, at_stake: Collection[str]) -> list[str]:
    return [
        f"the broker {row['name']} is not connected ({row['error'] or row['state']}), so the next gateways might lose "
        "it too: correct this, or leave this gateway out"
        for row in status["uplinks"]
        if row["name"] in at_stake and row["state"] not in UPLINK_UP
    ]


def require_healthy(gateway: Target, before: Status | None, wait_s: float, at_stake: Collection[str] = ()) -> None:
    """Wait until the gateway is healthy. Raises RefusedError.

    ``at_stake`` names the uplinks that work on gateways which are yet to get the same change. Those uplinks must be
    connected here, even if they were not before: an earlier run may have broken them.
    """
    end = time.monotonic() + wait_s
    if before is not None and before["uplinks"]:
        time.sleep(_POLL_S)  # a changed uplink may still report its old connection
    while True:
        try:
            status = gateway.call(broker.status)
            found = faults(status) + (regressions(before or status, status) or _unproven(status, at_stake))
        except NoBrokerError as error:
            found = [str(error)]
        if not found:
            return
        if time.monotonic() >= end:
            raise RefusedError(f"not healthy afterwards: {'; '.join(found)}")
        time.sleep(_POLL_S)


def check_all[T](members: Sequence[Member], check: Callable[[Member], T], as_json: bool) -> dict[str, T]:
    """Return each gateway's result of a check. If any fails, report it and exit, before anything has changed."""
    outcomes = ask_all(members, check)
    if failures := {name: outcome for name, outcome in outcomes.items() if outcome["exit_code"]}:
        _finish(members, failures, list(outcomes) if len(members) > 1 else [], as_json)
    return {name: cast(T, outcome["result"]) for name, outcome in outcomes.items()}


def roll_out(members: Sequence[Member], change: Callable[[Member], object], as_json: bool) -> NoReturn:
    """Change each gateway in turn until one fails, and exit. ``change`` must call ``require_healthy`` itself."""
    outcomes = {}
    for member in members:
        choose(member.target if isinstance(member.target, Remote) else None)  # for the commands in hints
        outcomes[member.name] = outcome(lambda: change(member))  # noqa: B023 # it runs at once
        if outcomes[member.name]["exit_code"]:
            break
    _finish(members, outcomes, [member.name for member in members if member.name not in outcomes], as_json)


def _finish[T](
    members: Sequence[Member], outcomes: Mapping[str, Outcome[T]], unchanged: list[str], as_json: bool
) -> NoReturn:
    for name, result in outcomes.items():
        if "error" in result:
            print_error(f"{name}: {result['error'].removeprefix(f'{name}: ')}")
    if unchanged:
        print_error(f"stopped; not changed: {', '.join(unchanged)}")
    if as_json:
        skipped = {"exit_code": None, "result": None}
        typer.echo(json_text({member.name: outcomes.get(member.name, skipped) for member in members}, indent=2))
    raise typer.Exit(max(outcome["exit_code"] for outcome in outcomes.values()))
