"""Read the values of stored messages, for the export of a queue or of the history."""

import json
from collections.abc import Iterable, Iterator
from pathlib import Path

from gateway.broker.core.model.sparkplug_nodes import KnownBirth
from gateway.broker.core.model.unnamed import unnamed_of
from gateway.broker.history.logged_births import LoggedBirths
from gateway.broker.store.admin.log_reader import open_log
from gateway.broker.store.admin.queue_reader import Waiting
from gateway.connectors.collect.value_table import HEADER, Entry, ValueTable
from gateway.manage.queued_rows import queued_row

Named = tuple[Waiting, list[KnownBirth]]  # a message, and the births that name it


def csv_lines(messages: Iterable[Named], table: ValueTable) -> Iterator[bytes]:
    yield HEADER
    for found, births in messages:
        yield from table.lines(_entry(found, births))


def json_lines(messages: Iterable[Named], table: ValueTable) -> Iterator[bytes]:
    """Yield each message with its values in ``metrics``."""
    for found, births in messages:
        row = {**queued_row(found), "metrics": table.values(_entry(found, births))}
        yield json.dumps(row, ensure_ascii=False).encode() + b"\n"


def with_births(queue: Iterable[Waiting], database: Path) -> Iterator[Named]:
    """Raises QueueError."""
    with open_log(database, warn=lambda line: None) as log:  # the queue's reader warns
        births = LoggedBirths(log.births, log.clock)
    for found in queue:
        yield found, births.births_of(found.message, found.arrived)
        births.note(found.message, found.arrived)


def _entry(found: Waiting, births: list[KnownBirth]) -> Entry:
    message, arrived = found.message, found.arrived if found.clock else None
    topic = message.topic.decode("utf-8", "replace")
    stored = unnamed_of(message, found.arrived, births) if topic.startswith("spBv1.0/") else None
    return Entry(topic, message.payload, arrived, arrived, found.clock or None, str(message.offset), stored=stored)
