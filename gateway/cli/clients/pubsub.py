"""``forebay pub`` and ``forebay sub``."""

import asyncio
import os
import sys
from typing import Annotated, final

import typer

from gateway.cli.common.command import with_options
from gateway.cli.common.mqtt_options import BrokerOptions, RetryOption, expiry_seconds, run_client, while_open
from gateway.cli.common.options import TimeoutOption, UsageError
from gateway.cli.common.terminal import json_text, shown
from gateway.client import Client, Delivery, RefusedError, Subscription
from gateway.common.util.events import wait_at_most
from gateway.manage.delivery.message_rows import row_of

_RESUME_S = 300  # how long the broker keeps a QoS 2 publisher that went away

QosOption = Annotated[int, typer.Option("--qos", "-q", min=0, max=2)]
IdOption = Annotated[str, typer.Option("--id", "-i", help="Client id (default: random).")]


@with_options(BrokerOptions)
def pub(
    broker: BrokerOptions,
    topic: str,
    message: Annotated[str | None, typer.Argument(help="Payload (default: one message per line of stdin).")] = None,
    qos: QosOption = 1,
    retain: Annotated[bool, typer.Option("--retain", "-r", help="Publish as a retained message.")] = False,
    client_id: IdOption = "",
    *,
    retry: RetryOption = 60,
) -> None:
    """Publish messages and wait until the broker has acknowledged them."""
    if not topic or "+" in topic or "#" in topic:
        raise UsageError(f'"{topic}": expected a topic without + and #')
    new_client = broker.client_factory()

    async def work() -> None:
        # QoS 2 goes on where it was only if the broker keeps the session; QoS 1 may simply be sent again.
        expiry_s = _RESUME_S if qos == 2 else 0
        link = new_client(client_id=client_id, clean=qos < 2, expiry_s=expiry_s)
        await link.open()
        try:
            await while_open(link, _publish_all(link, topic, message, qos, retain), retry)
        finally:
            await link.close(end_session=True)

    run_client(work())


async def _publish_all(link: Client, topic: str, message: str | None, qos: int, retain: bool) -> None:
    """Publish one message or each line of stdin. Raises RefusedError at the first rejection."""
    waiting: list[asyncio.Future[int]] = []
    if message is not None:
        waiting.append(await link.send(topic, message.encode(), qos, retain))
    else:
        while line := await asyncio.to_thread(sys.stdin.buffer.readline):
            waiting.append(await link.send(topic, line.rstrip(b"\r\n"), qos, retain))
            waiting = [future for future in waiting if not _is_acknowledged(link, topic, future)]
    for future in waiting:
        await future
        _is_acknowledged(link, topic, future)


def _is_acknowledged(link: Client, topic: str, future: asyncio.Future[int]) -> bool:
    if not future.done():
        return False
    if future.result() >= 0x80:
        raise RefusedError(f"{link.where}: message to {topic} refused (reason code 0x{future.result():02x})")
    return True


@final
class _Printer:
    """Writes deliveries to the output, at most ``count`` of them."""

    def __init__(self, count: int | None, verbose: bool, as_json: bool) -> None:
        self.left = count
        self.verbose = verbose
        self.as_json = as_json
        self.is_terminal = sys.stdout.isatty()
        self.ended = asyncio.Event()
        self.broken = ""

    def __call__(self, delivery: Delivery) -> None:
        """Acknowledge a message once printed. Messages beyond the count stay unacknowledged."""
        if self.ended.is_set():
            return
        try:
            sys.stdout.buffer.write(self._line(delivery) + b"\n")
            sys.stdout.buffer.flush()
        except OSError as error:
            self.broken = error.strerror or str(error)
            # the interpreter flushes once more at its end
            os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
            self.ended.set()
            return
        delivery.ack()
        if self.left is not None:
            self.left -= 1
            if self.left <= 0:
                self.ended.set()

    def _line(self, delivery: Delivery) -> bytes:
        if self.as_json:
            row = row_of(delivery.topic, delivery.qos, delivery.retain, delivery.payload, delivery.properties)
            return json_text(row).encode()
        line = delivery.topic.encode() + b" " + delivery.payload if self.verbose else delivery.payload
        if not self.is_terminal:
            return line
        return "\n".join(map(shown, line.decode(errors="backslashreplace").split("\n"))).encode()


@with_options(BrokerOptions)
def sub(
    broker: BrokerOptions,
    filters: list[str],
    qos: QosOption = 1,
    persistent: Annotated[
        bool,
        typer.Option("--persistent", help="Use a persistent session, which queues messages while offline. Needs --id."),
    ] = False,
    expiry: Annotated[str, typer.Option(help="Expiry of the persistent session: 2h, 7d, never.")] = "7d",
    count: Annotated[
        int | None, typer.Option("--count", "-n", min=0, help="Exit after this many messages; 0 = once subscribed.")
    ] = None,
    timeout: TimeoutOption = None,
    verbose: Annotated[bool, typer.Option("--verbose", "-v", help="Print the topic before each message.")] = False,
    as_json: Annotated[
        bool, typer.Option("--json", help="Print JSON lines, in the format of forebay queue replay.")
    ] = False,
    client_id: IdOption = "",
    *,
    retry: RetryOption = 60,
) -> None:
    """Subscribe and print messages until Ctrl-C, acknowledging each once printed."""
    if persistent and not client_id:
        raise UsageError("--persistent: expected --id too, because the client id identifies the session")
    expiry_s = expiry_seconds(expiry) if persistent else 0
    new_client = broker.client_factory()

    async def work() -> None:
        printer = _Printer(count, verbose, as_json)
        link = new_client(client_id=client_id, clean=not persistent, expiry_s=expiry_s, deliver=printer)
        if count == 0:
            printer.ended.set()
        await link.open()
        try:
            await link.subscribe([Subscription(name, qos) for name in filters])
            await while_open(link, wait_at_most(printer.ended, timeout), retry)
        finally:
            await link.close()
        if printer.broken:
            raise RefusedError(f"the output cannot be written: {printer.broken}")

    run_client(work())
