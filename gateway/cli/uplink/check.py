"""``forebay uplink test``: test a connection step by step."""

import asyncio
import secrets
from collections.abc import Sequence
from typing import Annotated, Any

import typer

from gateway.cli.common import completion
from gateway.cli.common.control import NoBrokerError, ask
from gateway.cli.common.control import RefusedError as RefusedByBrokerError
from gateway.cli.common.options import ConfigOption, DataDirOption, SetOption, UsageError, settings_from
from gateway.cli.common.terminal import json_text, shown
from gateway.cli.status import JsonOption
from gateway.settings.table import Settings
from gateway.settings.uplink import UplinkRow


def check_uplink(
    name: Annotated[
        str,
        typer.Argument(
            help="Name of the uplink in the settings.", show_default=False, autocompletion=completion.uplinks
        ),
    ],
    config: ConfigOption = None,
    data_dir: DataDirOption = None,
    sets: SetOption = None,
    as_json: JsonOption = False,
) -> None:
    """Test every address of an uplink, whether or not it is running. Exit code 1 if any fails.

    Checks DNS, TCP, TLS, WebSocket, CONNECT, SUBSCRIBE, an acknowledged PUBLISH and a heartbeat round trip.
    """
    settings = settings_from(config, data_dir, None, sets)
    row = uplink_named(settings.uplink, name)
    client_id = _client_id(settings, row)
    results = [_trial(row, number, client_id, as_json) for number in range(len(row.addresses))]
    if as_json:
        typer.echo(json_text(results, indent=2))
    if not all(result["works"] for result in results):
        raise typer.Exit(1)


def uplink_named(uplinks: Sequence[UplinkRow], name: str) -> UplinkRow:
    """Raises UsageError when there is none."""
    for row in uplinks:
        if row.name == name:
            return row
    raise UsageError(f"no uplink {name}: expected one of {', '.join(row.name for row in uplinks) or 'none'}")


def _client_id(settings: Settings, row: UplinkRow) -> str:
    """Extend the uplink's client id, so that the same ACLs apply without a session takeover."""
    try:
        rows = ask(settings.control_socket, {"cmd": "uplinks"})
    except (NoBrokerError, RefusedByBrokerError):
        rows = []
    ours = next((one["remote_client_id"] for one in rows if one["name"] == row.name), row.client_id)
    return f"{ours or f'forebay-{row.name}'}-test-{secrets.token_hex(3)}"


def _trial(row: UplinkRow, number: int, client_id: str, quiet: bool) -> dict[str, Any]:
    from gateway.uplink.dial import DialError
    from gateway.uplink.trial import trial

    remote = row.addresses[number]
    steps: list[dict[str, str]] = []

    def on_step(step: str, what: str) -> None:
        steps.append({"step": step, "result": what})
        if not quiet:
            typer.echo(f"  {step:<10} ok      {shown(what)}")

    if not quiet:
        typer.echo(str(remote))
    try:
        asyncio.run(trial(row, remote, client_id, on_step))
    except DialError as error:
        if not quiet:
            typer.echo(f"  {error.step:<10} FAILED  {shown(error.why)}")
        return {"address": str(remote), "works": False, "steps": steps, "failed": error.step, "error": error.why}
    return {"address": str(remote), "works": True, "steps": steps, "failed": None, "error": None}
