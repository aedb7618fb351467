"""Read the values of stored messages, for an export."""

import json
from collections.abc import Iterable, Iterator
from pathlib import Path

from gateway.broker.core.model.sparkplug_nodes import KnownBirth
from gateway.broker.core.model.unnamed import bare_topic, unnamed_of
from gateway.broker.features.conversion.rules_in_force import Place, Rules, place_of
from gateway.broker.history.logged_births import LoggedBirths
from gateway.broker.store.admin.log_reader import open_log
from gateway.broker.store.admin.queue_reader import Waiting, queue_users
from gateway.broker.store.db.connection import DATABASE
from gateway.broker_access.stored_revisions import stored_revisions
from gateway.common.base.carried_decisions import hints_in
from gateway.common.base.limits import Limits
from gateway.common.base.line_marks import mark_for
from gateway.common.base.name_patterns import matches
from gateway.common.base.stamp import NO_STAMP, Stamp
from gateway.common.base.value_options import DEFAULTS, Options, combined
from gateway.common.util.safe_csv import TimeText, utc_text
from gateway.connectors.collect.csv_rows import HEADER, lines_of
from gateway.connectors.collect.value_table import Entry, ValueTable
from gateway.manage.delivery.queued_rows import queued_row
from gateway.manage.gateway import Gateway

type Named = tuple[Waiting, list[KnownBirth]]  # a message, and the births that name it


def table_for_queue(gateway: Gateway, client_id: str, asked: Options | None) -> ValueTable:
    """Return a table that reads messages as the queue's destination does. The ``asked`` options win.

    Without any, plain messages stay whole. Raises QueueError.
    """
    limits = gateway.settings.limits()
    stamp = _stamp_of(limits, gateway.data_dir / DATABASE, client_id)
    if asked is None and not stamp.sparkplug:  # the destination gets Sparkplug unchanged, with the node's times
        return ValueTable()
    own = combined(asked or DEFAULTS, stamp.values or DEFAULTS)
    as_sent = stored_revisions(gateway.data_dir, gateway.settings, gateway.warn).as_sent_to(stamp.receiver)

    def rules_of(topic: str, place: Place) -> Rules:
        """A reading option reaches queued messages, and a change of tags does not."""
        sent, line = as_sent(topic, place), mark_for(place.line, stamp.receiver)
        if line is not None and line.sends_rules:
            return Rules(combined(own, sent.options), sent.tags)
        return Rules(limits.source_options.for_topic(topic, own), sent.tags)

    return ValueTable(asked, exact_times=True, rules_of=rules_of)


def _stamp_of(limits: Limits, database: Path, client_id: str) -> Stamp:
    """Return the form in which the queue's destination gets its messages."""
    collectors = [collector for collector in limits.declared if matches(client_id, collector.client_id)]
    if len(collectors) > 1:  # their patterns overlap
        user = queue_users(database).get(client_id)
        collectors = [collector for collector in collectors if collector.user == user]
    return collectors[0].stamp if collectors else NO_STAMP


def csv_lines(messages: Iterable[Named], table: ValueTable, time_text: TimeText = utc_text) -> Iterator[bytes]:
    yield HEADER
    for found, births in messages:
        entry = entry_of_message(found, births)
        yield from lines_of(entry, table.values(entry), time_text)


def json_lines(messages: Iterable[Named], table: ValueTable) -> Iterator[bytes]:
    """Yield each message with its values in ``metrics``."""
    for found, births in messages:
        row = {**queued_row(found), "metrics": table.values(entry_of_message(found, births))}
        yield json.dumps(row, ensure_ascii=False).encode() + b"\n"


def with_births(queue: Iterable[Waiting], database: Path) -> Iterator[Named]:
    """Raises QueueError."""
    with open_log(database, warn=lambda line: None) as log:  # the queue's reader warns
        births = LoggedBirths(log.births, log.clock)
    for found in queue:
        yield found, births.births_of(found.message, found.arrived)
        births.note(found.message, found.arrived)


def entry_of_message(found: Waiting, births: list[KnownBirth]) -> Entry:
    message, arrived = found.message, found.arrived if found.clock else None
    topic = message.topic.decode("utf-8", "replace")
    stored = unnamed_of(message, found.arrived, births) if bare_topic(message).startswith("spBv1.0/") else None
    place = place_of(message, arrived or 0)
    clock, id, hints = found.clock or None, str(message.offset), hints_in(message.props)
    return Entry(topic, message.payload, arrived, arrived, clock, id, stored=stored, place=place, hints=hints)
