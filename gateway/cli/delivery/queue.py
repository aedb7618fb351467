"""``forebay queue``: inspect and manage a session's queued messages."""

import asyncio
import base64
import csv
import enum
import json
import sys
from collections import deque
from collections.abc import Iterator
from itertools import groupby
from pathlib import Path
from typing import Annotated, Final, NamedTuple

import typer
from rich.console import Console
from rich.progress import Progress

from gateway.broker.store.admin.queue_reader import QueueError
from gateway.cli.common import completion
from gateway.cli.common.command import Invocation, command, with_options
from gateway.cli.common.mqtt_options import (
    BrokerOptions,
    RetryOption,
    run_client,
    while_open,
)
from gateway.cli.common.target import for_target
from gateway.cli.common.terminal import (
    JsonOption,
    YesOption,
    confirm,
    print_error,
    say,
    shown,
    stdout,
    table,
)
from gateway.cli.common.transfer import create, require_new, with_progress
from gateway.cli.common.value_options import with_value_options
from gateway.cli.delivery.refused_queue import refused_queue
from gateway.client import Client, RefusedError
from gateway.common.base.commands import is_command
from gateway.common.base.ingest_properties import PREFIX
from gateway.common.errors import UsageError, os_errors_as
from gateway.common.settings.groups.values import Given
from gateway.common.system import out_of_memory
from gateway.common.util.safe_csv import utc_text
from gateway.common.util.text import TextError, read_lines
from gateway.common.util.units import size
from gateway.manage.delivery.message_rows import QueuedRow
from gateway.manage.delivery.queued import in_session
from gateway.manage.operations import queues, sessions
from gateway.mqtt.packets import Properties

_OURS: Final = PREFIX.decode()
_REASON_KEYS: Final = ("dead-letter-reason", "uplink-refused")


class Format(enum.StrEnum):
    JSONL = "jsonl"
    CSV = "csv"


_FORMATS: Final = {".jsonl": Format.JSONL, ".ndjson": Format.JSONL, ".csv": Format.CSV}


class Exported(NamedTuple):
    """A message parsed from an export."""

    topic: str
    payload: bytes
    qos: int
    retain: bool
    properties: Properties


app = typer.Typer(help="Inspect, export, drop and replay queued messages.")

ClientArgument = Annotated[
    str,
    typer.Argument(
        metavar="CLIENT",
        help="Client id, name of a destination, or $share/GROUP/FILTER.",
        autocompletion=completion.sessions,
    ),
]
PositionsOption = Annotated[
    list[int] | None,
    typer.Option("--position", min=1, help="Select the message at this position of queue peek; may be repeated."),
]
RefusedOption = Annotated[
    bool, typer.Option("--refused", help="Use the messages that this destination has refused, not those that wait.")
]


@command(app)
def peek(
    cli: Invocation,
    client_id: ClientArgument,
    count: Annotated[int, typer.Option("--count", "-n", min=1, help="Number of messages to show.")] = 20,
    refused: RefusedOption = False,
) -> None:
    """Show the oldest queued messages without removing them."""
    if refused:
        client_id = refused_queue(cli.gateway, client_id)
    download = cli.call(queues.export, client_id, count)
    rows: list[QueuedRow] = [json.loads(line) for line in b"".join(download.chunks).splitlines()]
    if cli.printed_json(rows):
        return
    reason = ["reason"] if any(map(reason_of, rows)) else []
    lines = []
    for row in rows:
        payload = row["payload"] if "payload" in row else f"base64 {row['payload_base64']}"
        short = payload if len(payload) <= 120 else payload[:117] + "..."
        cells = [row["position"], row["topic"], row["qos"], size(row["bytes"]), _arrival(row)]
        lines.append([*cells, reason_of(row), short] if reason else [*cells, short])
    headings = ("position", "topic", "qos", "bytes", "arrived", *reason, "payload")
    stdout().print(table(headings, lines, right=("position", "qos", "bytes")))


def _arrival(row: QueuedRow) -> str:
    """Format the arrival time, and mark it unless the clock was synchronised."""
    clock = row.get("clock")
    return utc_text(row.get("arrived")) + ("" if clock in (None, "synchronised") else f" ({clock})")


def reason_of(row: QueuedRow) -> str:
    """Return why an exported message was dead-lettered, or "" if it was not."""
    pairs = row.get("properties", {}).get("user_properties", [])
    return next((str(value) for key, value in reversed(pairs) if key in _REASON_KEYS), "")


@command(app)
@with_value_options("Also read plain messages as named, dated values.")
def export(
    cli: Invocation,
    client_id: ClientArgument,
    file: Annotated[Path | None, typer.Argument(help="Output file (default: stdout).")] = None,
    format: Annotated[
        Format | None, typer.Option(help="Output format.", show_default="by the file's extension, or jsonl")
    ] = None,
    refused: RefusedOption = False,
    values: Given | None = None,
) -> None:
    """Export queued messages without removing them: as JSON lines, or as CSV with one row per Sparkplug value."""
    out_of_memory.set_score(out_of_memory.CHORE)
    chosen = format_of(file, format)
    if file is not None:
        require_new(file)
    if refused:
        client_id = refused_queue(cli.gateway, client_id)
    download = cli.call(queues.export, client_id, None, str(chosen), json.dumps(values or False))
    count = 0

    def counted() -> Iterator[bytes]:
        nonlocal count
        for chunk in with_progress(download, file is not None or not sys.stdout.isatty()):
            count += chunk.count(b"\n")
            yield chunk

    if file is not None:
        create(file, counted(), 0o666)
        count = _messages_in_csv(file) if chosen is Format.CSV else count
        cli.say(f"{file}: {count} messages", file=file, messages=count)
        return
    with os_errors_as(QueueError, "the output: cannot be written"):
        for chunk in counted():
            typer.echo(chunk, nl=False)


def format_of(file: Path | None, wanted: Format | None) -> Format:
    named = None if file is None else _FORMATS.get(file.suffix.lower())
    if wanted and named and wanted is not named:
        raise UsageError(f"{file}: its extension contradicts --format {wanted}")
    if file is not None and not wanted and not named:
        print_error(f"{file}: unknown extension, so the format is JSON lines; use .jsonl, .csv or --format")
    return wanted or named or Format.JSONL


def _messages_in_csv(file: Path) -> int:
    csv.field_size_limit(2**31 - 1)
    with file.open(encoding="utf-8", newline="") as text:
        return sum(1 for _ in groupby(row["id"] for row in csv.DictReader(text)))


@command(app)
def drop(
    cli: Invocation,
    client_id: ClientArgument,
    positions: PositionsOption = None,
    refused: RefusedOption = False,
    yes: YesOption = False,
) -> None:
    """Delete the queued messages of an offline client. Its subscriptions stay.

    With --position, delete only those messages, even inflight ones or those of a connected client.
    """
    if refused:
        client_id = refused_queue(cli.gateway, client_id)
    row = cli.call(sessions.show, client_id)
    if not yes:
        confirm(f"Permanently drop {len(positions) if positions else in_session(row)} messages of {client_id}?")
    if not positions:
        dropped = cli.call(queues.drop, client_id)
    elif not (dropped := cli.call(queues.drop_messages, client_id, positions)):
        raise QueueError(f"{client_id}: no queued message at these positions: {for_target('see forebay queue peek')}")
    cli.say(f"{shown(client_id)}: {dropped} messages dropped", client_id=client_id, dropped=dropped)


@command(app)
def requeue(
    cli: Invocation,
    client_id: Annotated[
        str,
        typer.Argument(
            metavar="QUEUE",
            help="Name of a destination, or a queue such as $dead/UPLINK.",
            autocompletion=completion.sessions,
        ),
    ],
    positions: PositionsOption = None,
) -> None:
    """Resend refused messages: move them back to the end of their queue."""
    moved = cli.call(queues.requeue, refused_queue(cli.gateway, client_id), positions or None)
    cli.say(f"{shown(client_id)}: {moved} messages queued again", client_id=client_id, requeued=moved)


@app.command()
@with_options(BrokerOptions)
def replay(
    broker: BrokerOptions,
    file: Annotated[Path, typer.Argument(help="JSON lines from forebay queue export.")],
    prefix: Annotated[str, typer.Option(help="Topic prefix, such as replay/.")] = "",
    yes: YesOption = False,
    *,
    retry: RetryOption = 60,
    as_json: JsonOption = False,
) -> None:
    """Publish exported messages in order and wait for their acknowledgements. Sparkplug commands are dropped."""
    exported = list(_messages(file, prefix))
    messages = [
        exported_message
        for exported_message in exported
        if not is_command(exported_message.topic.encode(errors="replace"))
    ]
    expired = len(exported) - len(messages)
    if not yes:
        confirm(f"Publish {len(messages)} messages at {broker.host}:{broker.port}?")
    new_client = broker.client_factory()

    async def work() -> None:
        link = new_client()
        await link.open()
        try:
            await while_open(link, _publish_all(link, messages), retry)
        finally:
            await link.close(end_session=True)

    run_client(work())
    text = f"{file}: {len(messages)} messages published"
    if expired:
        text += f", {expired} Sparkplug commands dropped as expired"
    say(as_json, text, file=file, published=len(messages), **({"expired": expired} if expired else {}))


async def _publish_all(link: Client, messages: list[Exported]) -> None:
    console = Console(stderr=True)
    with Progress(console=console, transient=True, disable=not console.is_terminal) as bar:
        sent: deque[asyncio.Future[int]] = deque()
        for exported_message in bar.track(messages, description="published"):
            sent.append(
                await link.send(
                    exported_message.topic,
                    exported_message.payload,
                    max(exported_message.qos, 1),
                    exported_message.retain,
                    exported_message.properties,
                )
            )
            while sent and sent[0].done():
                _check_reason_code(link, sent.popleft().result())
        for future in sent:
            _check_reason_code(link, await future)


def _check_reason_code(link: Client, code: int) -> None:
    if code >= 0x80:
        raise RefusedError(f"{link.where}: a message was refused (reason code 0x{code:02x})")


def _messages(file: Path, prefix: str) -> Iterator[Exported]:
    number = 1
    try:
        for line in read_lines(file):
            if line.strip():
                yield _read(json.loads(line), prefix)
            number += 1
    except TextError as error:
        raise QueueError(f"{file}: {error}") from None
    except OSError as error:
        raise QueueError(f"{file}: cannot be read: {error.strerror}") from None
    except ValueError, KeyError, TypeError, AttributeError, OverflowError, RecursionError:
        raise QueueError(f"{file}: line {number}: expected a message as forebay queue export writes it") from None


def _read(row: QueuedRow, prefix: str) -> Exported:
    payload = base64.b64decode(row["payload_base64"]) if "payload_base64" in row else str(row["payload"]).encode()
    found, properties = row.get("properties", {}), Properties()
    properties.content_type = found.get("content_type")
    properties.response_topic = found.get("response_topic")
    if "correlation_data_base64" in found:
        properties.correlation_data = base64.b64decode(found["correlation_data_base64"])
    # what the gateway added is not the publisher's
    properties.user_properties = [
        (str(key), str(value)) for key, value in found.get("user_properties", []) if not key.startswith(_OURS)
    ]
    topic, qos = prefix + row["topic"], int(row["qos"])
    if not topic or "+" in topic or "#" in topic or qos not in (0, 1, 2):
        raise ValueError
    return Exported(topic, payload, qos, bool(row["retain"]), properties)
