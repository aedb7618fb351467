"""``forebay collect``: a basic collector that writes to a file."""

import asyncio
import contextlib
import json
import shlex
import signal
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Annotated, Final, final

import typer

from gateway.cli.common.command import with_options
from gateway.cli.common.mqtt_options import BrokerOptions, expiry_seconds, run_client
from gateway.cli.common.options import ConfigOption, DataDirOption, UsageError
from gateway.cli.common.source_options import declared_options
from gateway.cli.common.terminal import print_error, wants_notes
from gateway.cli.common.value_options import options_of, with_value_options
from gateway.client import Client, Delivery, Subscription
from gateway.common.base.carried_decisions import WANTS_DEFINITIONS, WANTS_HINTS
from gateway.common.base.stamp import REQUEST
from gateway.common.base.value_options import SourceOptions
from gateway.common.errors import reraised
from gateway.common.settings.groups.values import Given
from gateway.connectors.collect.collector import ClientIdFile, Collector
from gateway.connectors.collect.csv_file import CsvFile
from gateway.connectors.collect.files import file_at
from gateway.connectors.collect.output import FileError
from gateway.connectors.collect.value_table import ValueTable

_KEEPALIVE_S: Final = 30
_SOURCES_S: Final = 10.0
_SHUTDOWN_S: Final = 10.0


@with_value_options("Store one row for each named, dated value.")
@with_options(BrokerOptions)
def collect(
    broker: BrokerOptions,
    filters: list[str],
    into: Annotated[
        Path,
        typer.Option("--into", "-o", metavar="FILE", help="Output: .db (SQLite), .jsonl or .csv."),
    ],
    expiry: Annotated[str, typer.Option(help="Session expiry interval: 2h, 7d, never.")] = "never",
    batch: Annotated[int, typer.Option(min=1, max=30_000, help="Maximum messages per commit.")] = 1000,
    count: Annotated[
        int | None, typer.Option("--count", "-n", min=0, help="Exit after this many messages; 0 = once subscribed.")
    ] = None,
    progress: Annotated[
        float | None,
        typer.Option(
            min=0,
            metavar="SECONDS",
            help="Progress interval; 0 = off.",
            show_default="1, or 10 if stderr is not a terminal",
        ),
    ] = None,
    as_json: Annotated[bool, typer.Option("--json", help="Print the totals as JSON at the end.")] = False,
    wanted_id: Annotated[str, typer.Option("--id", "-i", help="Client id of a new output (default: random).")] = "",
    *,
    config: ConfigOption = None,
    data_dir: DataDirOption = None,
    values: Given | None = None,
) -> None:
    """Save messages to a file until Ctrl-C, acknowledging each once it is on disk.

    Uses a persistent session, so the broker queues messages while this command is not running. The client id is stored
    in FILE.id. QoS 0 messages are queued only for a declared collector; the first one prints the command for that.
    """
    expiry_s = expiry_seconds(expiry)
    if len(wanted_id.encode()) > 128 or not wanted_id.isprintable() or wanted_id != wanted_id.strip():
        raise UsageError("--id: expected at most 128 bytes of printable text")
    new_client = broker.client_factory()
    identity = ClientIdFile(into)
    options = options_of(values)
    table = None if options is None else ValueTable(options, declared_options(broker, config, data_dir))
    with reraised(FileError, as_=UsageError):
        file = file_at(into, table)
        client_id = identity.take(wanted_id)
        file.open()
    decodes = table is not None or isinstance(file, CsvFile)

    async def work() -> None:
        collector = Collector(file, batch, print_error, count)
        session_check = _SessionCheck(expiry_s, is_known=not identity.is_new)
        client = new_client(
            client_id=client_id,
            clean=False,
            expiry_s=expiry_s,
            receive_maximum=2 * batch,
            keepalive_s=_KEEPALIVE_S,
            deliver=_advising(collector.deliver, client_id, filters),
            on_connected=session_check,
            user_properties=[REQUEST, WANTS_DEFINITIONS, WANTS_HINTS] if decodes else [REQUEST],
            on_lost=lambda why: print_error(f"{why}; trying again"),
        )
        collector.attach(client)
        session_check.client = client
        every_s = _usual_progress_s() if progress is None else progress
        following = asyncio.create_task(_follow_sources(table, lambda: declared_options(broker, config, data_dir)))
        try:
            await _collect(collector, client, filters, every_s, only_subscribe=count == 0)
        finally:
            following.cancel()
        counts = {} if table is None else {"unread": table.unread, "rejected_times": table.rejected_times}
        if as_json:
            totals = collector.totals
            typer.echo(json.dumps({"stored": totals.stored, "repeated": totals.repeated} | counts))
        elif table is not None and any(counts.values()):
            print_error(
                f"{table.unread} messages could not be read, and {table.rejected_times} device times gave way to the "
                "arrival time: the notes in the output say why"
            )

    try:
        run_client(work())
    finally:
        file.close()
        identity.release()


async def _follow_sources(table: ValueTable | None, load: Callable[[], SourceOptions]) -> None:
    """Take over corrections of the sources' options. While they cannot be loaded, the last ones apply."""
    while table is not None:
        await asyncio.sleep(_SOURCES_S)
        with contextlib.suppress(Exception):
            table.sources = await asyncio.to_thread(load)


def _advising(deliver: Callable[[Delivery], None], client_id: str, filters: list[str]) -> Callable[[Delivery], None]:
    """Wrap ``deliver`` to say, at the first live QoS 0 data, how to have it queued."""
    has_advised = False

    def advise(delivery: Delivery) -> None:
        nonlocal has_advised
        if (
            not has_advised
            and not delivery.qos
            and not delivery.retain
            and not delivery.topic.startswith(("$", "spBv1.0/"))
        ):
            has_advised = True
            topics = [f"--topic={name}" for name in filters]
            add = shlex.join(["forebay", "collector", "add", "other", "collect", f"--client-id={client_id}", *topics])
            print_error(
                "QoS 0 messages are lost while this command is not running. To queue them, run this on the gateway, "
                f"and collect with --user collect and its password: {add}"
            )
        deliver(delivery)

    return advise


async def _collect(
    collector: Collector, client: Client, filters: list[str], progress_s: float, *, only_subscribe: bool
) -> None:
    """Collect until stopped. Raises RefusedError."""
    loop = asyncio.get_running_loop()
    for number in (signal.SIGINT, signal.SIGTERM):
        with contextlib.suppress(NotImplementedError):  # on Windows, Ctrl-C cancels the task instead
            loop.add_signal_handler(number, collector.stop)
    await client.subscribe([Subscription(name) for name in filters])
    storing = asyncio.ensure_future(collector.run())
    others = [asyncio.ensure_future(work) for work in (client.run(), _print_progress(collector, progress_s))]
    if only_subscribe:
        others.append(asyncio.ensure_future(_stop_when_connected(collector, client)))
    try:
        await asyncio.wait({storing, others[0]}, return_when=asyncio.FIRST_COMPLETED)
        collector.stop()
        await asyncio.wait({storing}, timeout=_SHUTDOWN_S)
    finally:
        await client.close()
        for task in (storing, *others[1:]):
            task.cancel()
        results = await asyncio.gather(storing, *others, return_exceptions=True)
    for result in results:
        if isinstance(result, Exception):
            raise result


async def _stop_when_connected(collector: Collector, client: Client) -> None:
    await client.connected.wait()
    collector.stop()


@final
class _SessionCheck:
    """Warns on connect if the broker lost the session or shortened its expiry."""

    def __init__(self, expiry_s: int, *, is_known: bool) -> None:
        self.client: Client
        self._expiry_s, self._is_known = expiry_s, is_known

    def __call__(self, session_present: bool) -> None:
        if self._is_known and not session_present:
            print_error("the broker has no session for this client: messages since the last connection may be lost")
        self._is_known = True
        granted_s = self.client.peer.session_expiry_s
        if 0 <= granted_s < self._expiry_s:
            print_error(f"the broker limits the session expiry interval to {granted_s} s")


@final
class _RateMeter:
    """Measures messages per second between calls."""

    def __init__(self) -> None:
        self._at, self._count = time.monotonic(), 0

    def of(self, count: int) -> float:
        now = time.monotonic()
        rate = (count - self._count) / max(1e-6, now - self._at)
        self._at, self._count = now, count
        return rate


def _usual_progress_s() -> float:
    if not wants_notes():
        return 0.0
    return 1.0 if sys.stderr.isatty() else 10.0


async def _print_progress(collector: Collector, every_s: float) -> None:
    """Print progress on stderr, updating a single line on a terminal."""
    if not every_s:
        return
    rate, totals = _RateMeter(), collector.totals
    start, end = ("\r\x1b[K", "") if sys.stderr.isatty() else ("", "\n")
    while True:
        await asyncio.sleep(every_s)
        lag = "" if totals.lag_ms < 0 else f", lag {totals.lag_ms / 1000:.1f} s"
        repeated = f", {totals.repeated:,} duplicates" if totals.repeated else ""
        sys.stderr.write(f"{start}{totals.stored:,} messages, {rate.of(totals.stored):,.0f}/s{lag}{repeated}{end}")
        sys.stderr.flush()
