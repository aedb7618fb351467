"""``forebay uplink dead-letters`` and ``replay``: the messages that an uplink could not deliver."""

import json
import re
from typing import Annotated

import typer

from gateway.cli.common import completion
from gateway.cli.common.command import Invocation, command
from gateway.cli.common.target import Target
from gateway.cli.common.terminal import shown, stdout, table
from gateway.cli.delivery.queue import PositionsOption, reason_of
from gateway.cli.delivery.refused_queue import has_stored_messages
from gateway.common.base.destinations import dead_queue_of, queues_of_uplink
from gateway.common.errors import NoBrokerError
from gateway.common.util.units import size
from gateway.manage.operations import queues, sessions, uplinks
from gateway.mqtt.reasons import reason_name

NameArgument = Annotated[str, typer.Argument(help="Name of the destination.", autocompletion=completion.uplinks)]


@command()
def list_dead_letters(
    cli: Invocation,
    name: NameArgument,
    count: Annotated[int, typer.Option("--count", "-n", min=1, help="Number of messages to show.")] = 100,
) -> None:
    """List the oldest messages that a broker has refused, with the reason for each."""
    gateway = cli.gateway
    rows = [
        row | {"reason": reason_of(row)}
        for queue in _queues(gateway, name)
        for row in map(json.loads, b"".join(gateway.call(queues.export, queue, count).chunks).splitlines())
    ][:count]
    if cli.printed_json(rows):
        return
    lines = [(row["position"], row["topic"], size(row["bytes"]), _named(row["reason"])) for row in rows]
    stdout().print(table(("position", "topic", "bytes", "reason"), lines, right=("position", "bytes")))


@command()
def replay(cli: Invocation, name: NameArgument, positions: PositionsOption = None) -> None:
    """Resend the messages that a broker has refused. Local subscribers do not get them a second time."""
    gateway = cli.gateway
    moved = sum(gateway.call(queues.requeue, queue, positions or None) for queue in _queues(gateway, name))
    cli.say(f"{shown(name)}: {moved} refused messages queued again", name=name, requeued=moved)


def _queues(gateway: Target, name: str) -> list[str]:
    """Return the uplink's dead-letter queues that are in use: the main queue and the queue for Sparkplug replay."""
    own, replayed = map(dead_queue_of, queues_of_uplink(name))
    try:
        known = {row["client_id"] for row in gateway.call(sessions.list_)}
        empty = any(row["name"] == name and row.get("dead_letters") == 0 for row in gateway.call(uplinks.list_))
    except NoBrokerError:
        return [queue for queue in (own, replayed) if has_stored_messages(gateway, queue)] or [own]
    return ([] if empty else [own]) + ([replayed] if replayed in known else [])


def _named(reason: str) -> str:
    """Add the name from the MQTT specification to a reason code."""
    return f"{reason_name(int(reason, 16))} ({reason})" if re.fullmatch(r"0x[0-9A-F]{2}", reason) else reason
