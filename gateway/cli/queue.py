"""``forebay queue``: inspect and manage a session's queued messages."""

import asyncio
import base64
import contextlib
import json
import sys
from collections import deque
from collections.abc import Callable, Iterator
from itertools import islice
from pathlib import Path
from typing import Annotated, Any, Final, NamedTuple, TextIO

import typer
from rich.console import Console
from rich.progress import Progress
from rich.table import Table

from gateway.cli.common import completion
from gateway.cli.common.mqtt_options import (
    HostOption,
    PortOption,
    RetryOption,
    TlsOption,
    UserOption,
    password_of,
    run_client,
    tls_with,
    while_open,
)
from gateway.cli.common.options import ConfigOption, DataDirOption, PasswordFileOption, settings_from
from gateway.cli.common.remote import broker_at
from gateway.cli.common.terminal import bar, confirm, json_text, shown, stdout
from gateway.cli.status import JsonOption, say, size
from gateway.client import Client, RefusedError
from gateway.core.base.ingest_properties import PREFIX
from gateway.mqtt.packets import PUBLISH, Properties
from gateway.mqtt.properties import decode_properties
from gateway.store.admin.queue_reader import QueueError, Waiting, waiting

_OURS: Final = PREFIX.decode()


class Exported(NamedTuple):
    """A message parsed from an export."""

    topic: str
    payload: bytes
    qos: int
    retain: bool
    properties: Properties


app = typer.Typer(help="Inspect, export, drop and replay queued messages.", no_args_is_help=True)

ClientArgument = Annotated[
    str,
    typer.Argument(
        metavar="CLIENT",
        help="Client id, or $share/GROUP/FILTER.",
        show_default=False,
        autocompletion=completion.sessions,
    ),
]
YesOption = Annotated[bool, typer.Option("--yes", "-y", help="Do not ask for confirmation.")]


@app.command()
def peek(
    client_id: ClientArgument,
    count: Annotated[int, typer.Option("--count", "-n", min=1, help="Number of messages to show.")] = 20,
    config: ConfigOption = None,
    data_dir: DataDirOption = None,
    as_json: JsonOption = False,
) -> None:
    """Show the oldest queued messages without removing them."""
    rows = [_row(found) for found in islice(_found(config, data_dir, client_id), count)]
    if as_json:
        typer.echo(json_text(rows, indent=2))
        return
    table = Table(box=None, pad_edge=False)
    for heading, justify in (("position", "right"), ("topic", "left"), ("qos", "right"), ("bytes", "right")):
        table.add_column(heading, justify="right" if justify == "right" else "left", overflow="fold")
    table.add_column("payload", overflow="fold")
    for row in rows:
        payload = row["payload"] if "payload" in row else f"base64 {row['payload_base64']}"
        short = payload if len(payload) <= 120 else payload[:117] + "..."
        table.add_row(str(row["position"]), shown(row["topic"]), str(row["qos"]), size(row["bytes"]), shown(short))
    stdout().print(table)


@app.command()
def export(
    client_id: ClientArgument,
    file: Annotated[Path | None, typer.Argument(help="Output file (default: stdout).", show_default=False)] = None,
    config: ConfigOption = None,
    data_dir: DataDirOption = None,
    as_json: JsonOption = False,
) -> None:
    """Export queued messages as JSON lines without removing them."""
    try:
        with (
            bar("exported", file is not None or not sys.stdout.isatty()) as show,
            contextlib.nullcontext(sys.stdout) if file is None else _new(file) as out,
        ):
            count = _write(_found(config, data_dir, client_id, lambda percent: show(percent, "")), out)
    except FileExistsError:
        raise QueueError(f"{file}: already exists") from None
    except OSError as error:
        raise QueueError(f"{file or 'the output'}: cannot be written: {error.strerror}") from None
    if file is not None:
        say(as_json, f"{file}: {count} messages", file=file, messages=count)


@contextlib.contextmanager
def _new(file: Path) -> Iterator[TextIO]:
    """Create a file, and delete it on failure so that a retry can create it again."""
    out = file.open("x", encoding="utf-8")
    try:
        with out:
            yield out
    except BaseException:
        file.unlink(missing_ok=True)
        raise


@app.command()
def drop(
    client_id: ClientArgument,
    yes: YesOption = False,
    config: ConfigOption = None,
    data_dir: DataDirOption = None,
    as_json: JsonOption = False,
) -> None:
    """Delete an offline session's queued messages. Keeps the session and its subscriptions."""
    broker = broker_at(config, data_dir)
    row = broker.ask({"cmd": "session", "client_id": client_id})
    if not yes:
        confirm(f"Permanently drop {row['queue_messages']} messages of {client_id}?")
    dropped = broker.ask({"cmd": "discard", "client_id": client_id})
    say(as_json, f"{shown(client_id)}: {dropped} messages dropped", client_id=client_id, dropped=dropped)


@app.command()
def replay(
    file: Annotated[Path, typer.Argument(help="File written by forebay queue export.", show_default=False)],
    prefix: Annotated[str, typer.Option("--prefix", help="Topic prefix, such as replay/.")] = "",
    yes: YesOption = False,
    host: HostOption = "127.0.0.1",
    port: PortOption = 1883,
    user: UserOption = None,
    password_file: PasswordFileOption = None,
    tls_ca: TlsOption = None,
    retry: RetryOption = 60,
    as_json: JsonOption = False,
) -> None:
    """Publish exported messages in order and wait for their acknowledgements."""
    messages = list(_messages(file, prefix))
    if not yes:
        confirm(f"Publish {len(messages)} messages at {host}:{port}?")
    password = password_of(user, password_file)

    async def work() -> None:
        link = Client(host, port, username=user, password=password, tls=tls_with(tls_ca))
        await link.open()
        try:
            await while_open(link, _publish_all(link, messages), retry)
        finally:
            await link.close(end_session=True)

    run_client(work())
    say(as_json, f"{file}: {len(messages)} messages published", file=file, published=len(messages))


async def _publish_all(link: Client, messages: list[Exported]) -> None:
    with Progress(console=Console(stderr=True), transient=True) as bar:
        sent: deque[asyncio.Future[int]] = deque()
        for one in bar.track(messages, description="published"):
            sent.append(await link.send(one.topic, one.payload, max(one.qos, 1), one.retain, one.properties))
            while sent and sent[0].done():
                _check_reason_code(link, sent.popleft().result())
        for future in sent:
            _check_reason_code(link, await future)


def _check_reason_code(link: Client, code: int) -> None:
    if code >= 0x80:
        raise RefusedError(f"{link.where}: a message was refused (reason code 0x{code:02x})")


def _messages(file: Path, prefix: str) -> Iterator[Exported]:
    number = 0
    try:
        with file.open(encoding="utf-8") as lines:
            for line in lines:
                number += 1
                yield _read(json.loads(line), prefix)
    except OSError as error:
        raise QueueError(f"{file}: cannot be read: {error.strerror}") from None
    except (ValueError, KeyError, TypeError, AttributeError, RecursionError):
        raise QueueError(f"{file}: line {number}: expected a message as forebay queue export writes it") from None


def _read(row: dict[str, Any], prefix: str) -> Exported:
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


def _found(
    config: Path | None, data_dir: str | None, client_id: str, show: Callable[[int], None] = lambda _: None
) -> Iterator[Waiting]:
    return waiting(settings_from(config, data_dir).data_dir / "forebay.db", client_id, show)


def _write(found: Iterator[Waiting], out: Any) -> int:
    count = 0
    for one in found:
        out.write(json.dumps(_row(one), ensure_ascii=False) + "\n")
        count += 1
    return count


def _row(found: Waiting) -> dict[str, Any]:
    message, props = found.message, found.message.forwarded()
    properties = decode_properties(props, 0, len(props), PUBLISH)
    topic = message.topic.decode("utf-8", "replace")
    return {"position": message.seq, **row_of(topic, found.qos, message.retain, message.payload, properties)}


def row_of(topic: str, qos: int, retain: bool, payload: bytes, properties: Properties) -> dict[str, Any]:
    """Convert a message to a JSON row. Binary payloads are base64-encoded."""
    row: dict[str, Any] = {"topic": topic, "qos": qos, "retain": retain, "bytes": len(payload)}
    try:
        row["payload"] = payload.decode()
    except UnicodeDecodeError:
        row["payload_base64"] = base64.b64encode(payload).decode()
    if fields := _property_row(properties):
        row["properties"] = fields
    return row


def _property_row(found: Properties) -> dict[str, Any]:
    row: dict[str, Any] = {}
    if found.content_type is not None:
        row["content_type"] = found.content_type
    if found.response_topic is not None:
        row["response_topic"] = found.response_topic
    if found.correlation_data is not None:
        row["correlation_data_base64"] = base64.b64encode(found.correlation_data).decode()
    if found.user_properties:
        row["user_properties"] = [list(pair) for pair in found.user_properties]
    return row
