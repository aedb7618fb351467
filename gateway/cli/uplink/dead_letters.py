"""``forebay uplink dead-letters`` and ``replay``: the messages that a remote broker did not accept."""

import json
import re
from typing import Annotated, Any

import typer
from rich.table import Table

from gateway.cli.common import completion
from gateway.cli.common.options import ConfigOption, DataDirOption
from gateway.cli.common.target import Target, gateway_at
from gateway.cli.common.terminal import JsonOption, json_text, say, shown, stdout
from gateway.cli.queue import PositionsOption
from gateway.cli.status import size
from gateway.core.base.uplink_config import DEAD_PREFIX
from gateway.manage.errors import NoBrokerError
from gateway.manage.operations import queues, uplinks
from gateway.mqtt.reasons import reason_name

_REASON_KEYS = ("dead-letter-reason", "uplink-refused")

NameArgument = Annotated[
    str, typer.Argument(help="Name of the uplink.", show_default=False, autocompletion=completion.uplinks)
]


def list_dead_letters(
    name: NameArgument,
    count: Annotated[int, typer.Option("--count", "-n", min=1, help="Number of messages to show.")] = 100,
    config: ConfigOption = None,
    data_dir: DataDirOption = None,
    as_json: JsonOption = False,
) -> None:
    """List an uplink's oldest dead letters, with the reason for each."""
    gateway = gateway_at(config, data_dir)
    lines = b"" if _has_none(gateway, name) else b"".join(gateway.call(queues.export, DEAD_PREFIX + name, count).chunks)
    rows = [row | {"reason": _reason(row)} for row in map(json.loads, lines.splitlines())]
    if as_json:
        typer.echo(json_text(rows, indent=2))
        return
    table = Table(box=None, pad_edge=False)
    for heading in ("position", "topic", "bytes", "reason"):
        table.add_column(heading, justify="right" if heading in ("position", "bytes") else "left", overflow="fold")
    for row in rows:
        table.add_row(str(row["position"]), shown(row["topic"]), size(row["bytes"]), shown(_named(row["reason"])))
    stdout().print(table)


def replay(
    name: NameArgument,
    positions: PositionsOption = None,
    config: ConfigOption = None,
    data_dir: DataDirOption = None,
    as_json: JsonOption = False,
) -> None:
    """Queue an uplink's dead letters for it again. Local subscribers do not get them a second time."""
    gateway = gateway_at(config, data_dir)
    moved = 0 if _has_none(gateway, name) else gateway.call(queues.requeue, DEAD_PREFIX + name, positions or None)
    say(as_json, f"{shown(name)}: {moved} dead letters queued again", name=name, requeued=moved)


def _has_none(gateway: Target, name: str) -> bool:
    """Tell whether the running broker knows the uplink and has no dead letter of it; its queue may not exist yet."""
    try:
        return any(row["name"] == name and row.get("dead_letters") == 0 for row in gateway.call(uplinks.list_))
    except NoBrokerError:
        return False


def _named(reason: str) -> str:
    """Add the standard's name to an MQTT reason code."""
    return f"{reason_name(int(reason, 16))} ({reason})" if re.fullmatch(r"0x[0-9A-F]{2}", reason) else reason


def _reason(row: dict[str, Any]) -> str:
    pairs = row.get("properties", {}).get("user_properties", [])
    return next((str(value) for key, value in reversed(pairs) if key in _REASON_KEYS), "")
