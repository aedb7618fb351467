"""The queued messages of a session. Reading them bypasses the ACL, so it needs the admin role."""

import json
import time
from collections.abc import Iterator
from itertools import chain, islice
from typing import Annotated, Final

from gateway.broker.store.admin.queue_reader import Waiting, waiting
from gateway.broker_access import history_flush
from gateway.common.auth.tokens import ADMIN, OPERATOR
from gateway.common.base.destinations import sender_of_queue
from gateway.common.control import commands
from gateway.common.errors import RefusedError, UsageError
from gateway.common.settings.entry import RowError
from gateway.common.settings.groups.values import VALUES
from gateway.common.status.sessions import EditProgress, QueueExtent
from gateway.manage.delivery.csv_times import times_in
from gateway.manage.delivery.queued_rows import queued_row
from gateway.manage.gateway import Gateway
from gateway.manage.operation import CHUNK_BYTES, Download, Range, operation
from gateway.manage.operations.sessions import session_named

# It loads the Sparkplug decoder.
lazy from gateway.manage.delivery.queue_csv import csv_lines, json_lines, table_for_queue, with_births

EDIT_TIMEOUT_S: Final = 600
_POLL_S: Final = 0.05


@operation("GET", "/queue", ADMIN, audited=True, slow=True)
def export(
    gateway: Gateway,
    client_id: str,
    count: Annotated[int, Range(1, 1 << 53)] | None = None,
    format: str = "jsonl",
    values: str = "false",
    zone: str = "",
) -> Download:
    """Download the oldest queued messages, or all. They stay in the queue.

    `format` is `jsonl`, or `csv` with one row for each Sparkplug value. To read plain messages as values too, set
    `values` to `true`, or to a JSON object with the reader's options. `zone` is the zone of a CSV file's times; the
    default is UTC.
    """
    try:
        options = VALUES.parse(json.loads(values))
    except RowError as error:
        raise UsageError(str(error.inside("values"))) from None
    except ValueError, RecursionError:
        raise UsageError(f"values: expected {VALUES.allowed}, as JSON") from None
    session_id = session_named(gateway, client_id)
    messages = islice(_messages(gateway, session_id), count)
    if format not in ("jsonl", "csv"):
        raise UsageError(f"format {format}: expected jsonl or csv")
    if format == "csv" or options is not None:
        database = gateway.data_dir / "forebay.db"
        table = table_for_queue(gateway, session_id, options)
        named = with_births(messages, database)
        chunks = in_chunks(csv_lines(named, table, times_in(zone)) if format == "csv" else json_lines(named, table))
    else:
        chunks = in_chunks(map(json_line, messages))
    return Download(f"queue.{format}", chain([next(chunks)], chunks))  # an unknown session fails here, not mid-stream


@operation("GET", "/queue/extent", OPERATOR)
def extent(gateway: Gateway, client_id: str) -> QueueExtent:
    """Count a queue's `messages`. With its `end`, a deletion or a requeue covers only the counted messages."""
    return gateway.ask(commands.queue_extent, client_id=session_named(gateway, client_id))


@operation("DELETE", "/queue", OPERATOR, control="discard", slow=True)
def drop(gateway: Gateway, client_id: str, end: int = 0) -> int:
    """Delete an offline session's queued messages, and return their number. Those from the position `end` on stay."""
    client_id = session_named(gateway, client_id)
    if not end and not sender_of_queue(client_id):
        return gateway.ask(commands.discard, client_id=client_id)
    # Only an edit can spare later messages, or close the report's gap for the messages of a foreign sender.
    _write_to_disk(gateway)
    started = gateway.ask(commands.queue_drop, client_id=client_id, positions=None, end=end)
    return finish_edit(gateway, client_id, started)


def _write_to_disk(gateway: Gateway) -> None:
    """An edit finds only the messages that are on disk."""
    if warning := history_flush.flush(gateway.ask):
        gateway.warn(warning)


@operation("POST", "/queue/drop", OPERATOR, slow=True)
def drop_messages(gateway: Gateway, client_id: str, positions: list[int]) -> int:
    """Delete the messages at these positions, and return their number. A client with one inflight is disconnected."""
    client_id = session_named(gateway, client_id)
    return finish_edit(gateway, client_id, gateway.ask(commands.queue_drop, client_id=client_id, positions=positions))


@operation("POST", "/queue/requeue", OPERATOR, slow=True)
def requeue(gateway: Gateway, client_id: str, positions: list[int] | None = None, end: int = 0) -> int:
    """Move dead letters, all or those at these positions, back to their uplink or engine. Return their number.

    Those from the position `end` on stay.
    """
    if end:
        _write_to_disk(gateway)
    started = gateway.ask(commands.queue_requeue, client_id=client_id, positions=positions, end=end)
    return finish_edit(gateway, client_id, started)


def finish_edit(gateway: Gateway, client_id: str, state: EditProgress) -> int:
    """Given a queue edit's current state, wait until it finishes, and return the number of messages."""
    deadline = time.monotonic() + EDIT_TIMEOUT_S
    while not state["done"]:
        if time.monotonic() > deadline:
            raise RefusedError(f"{client_id}: still in progress after {state['messages']} messages; check the disk")
        time.sleep(_POLL_S)
        state = gateway.ask(commands.queue_edit, client_id=client_id)
    if state.get("expired"):
        gateway.warn(f"{client_id}: {state['expired']} Sparkplug commands were dropped as expired")
    if state["error"]:
        raise RefusedError(f"{client_id}: {state['error']} ({state['messages']} messages were done)")
    return state["messages"]


def _messages(gateway: Gateway, client_id: str) -> Iterator[Waiting]:
    database = gateway.data_dir / "forebay.db"
    return waiting(database, client_id, lambda percent: gateway.progress(percent, ""), gateway.warn)


def json_line(found: Waiting) -> bytes:
    return json.dumps(queued_row(found), ensure_ascii=False).encode() + b"\n"


def in_chunks(lines: Iterator[bytes]) -> Iterator[bytes]:
    """Yield whole lines in chunks; at least one chunk."""
    chunk = bytearray()
    for line in lines:
        chunk += line
        if len(chunk) >= CHUNK_BYTES:
            yield bytes(chunk)
            chunk.clear()
    yield bytes(chunk)
