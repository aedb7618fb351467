"""Read the records of the completeness report, from a running or a stopped broker, and find the open gaps."""

import base64
from typing import Final

from gateway.broker.report.archive import PREFIX
from gateway.broker.report.query import NO_END, Declared, Query, StoredReport
from gateway.broker.report.state import Previous, QueuedRanges
from gateway.broker.report.summary import summarize
from gateway.broker.report.witness import read_witness
from gateway.broker.store.db.connection import DATABASE, StoreError
from gateway.common.base.acl import covers
from gateway.common.base.store_batch import Snapshot
from gateway.common.base.topics import SHARE
from gateway.common.control import commands
from gateway.common.errors import NoBrokerError, RefusedError, UsageError, reraised
from gateway.common.settings.groups.collector import is_sparkplug
from gateway.common.settings.table import Settings
from gateway.common.status.report import GapRow, Report
from gateway.common.system.clock import read_clocks
from gateway.common.util.safe_csv import utc_text
from gateway.common.util.times import is_relative, parse_time
from gateway.manage.delivery.report_events import Row, alarm_delays_ms, assign_events, name_machines
from gateway.manage.gateway import Gateway, current_settings
from gateway.manage.machines.source_lookup import read_records, topics_of
lazy from gateway.broker.store.admin.report_reader import read_rows  # it loads the store, which would slow each status

DEFAULT_PERIOD: Final = "7d"


def add_events(gateway: Gateway, found: Report) -> None:
    rows: list[Row] = [*found["gaps"], *found["interruptions"], *found.get("possible_doubles", ())]
    if rows:
        settings, records = current_settings(gateway), read_records(gateway)
        name_machines(rows, records.names, settings.machines.labels(), records.common_names())
        assign_events(found, alarm_delays_ms(settings))


def open_gaps(gateway: Gateway, stored: StoredReport) -> list[GapRow]:
    """Return the gaps of the default period that count against the gateway's health."""
    found = summarize(stored, query_of(gateway, stored))
    gaps = [gap for gap in found["gaps"] if gap["open"]]
    if gaps:  # most checks of the health need no names
        add_events(gateway, found)
    return gaps


def query_of(
    gateway: Gateway,
    stored: StoredReport,
    since: str = DEFAULT_PERIOD,
    until: str = "",
    destination: str = "",
    source: str = "",
    strict: bool = False,
    hours: bool = False,
) -> Query:
    with reraised(ValueError, as_=UsageError):
        first, last = parse_time(since, stored.now), parse_time(until, stored.now) if until else NO_END
    if first > last:
        raise UsageError(f"the period ends ({utc_text(last)}) before it begins ({utc_text(first)})")
    settings = current_settings(gateway)
    topics = (topics_of(gateway, source) if source else None) or []
    parts = (part for rule in settings.expected_sources for part in rule.parts if not part.is_set_apart)
    for part in parts if topics else ():
        if part.filter in topics and all(covers(part.filter, topic) for topic in topics):
            source, topics = part.subject, []
    hosts = tuple((host.primary_host, uplink.name) for uplink, host in settings.sparkplug_uplinks)
    return Query(
        first,
        last,
        destination,
        source,
        strict,
        hours,
        settings.primary_host_id,
        _declared(settings),
        settings.decoded_prefix,
        hosts,
        topics=tuple(topics),
        clip=since == DEFAULT_PERIOD,
        fixed_start=first > 0 and not is_relative(since),
        working_hours=tuple(
            (row.topic, own) for row in settings.machines.inputs() if (own := row.source.hours) is not None
        ),
    )


def _declared(settings: Settings) -> tuple[Declared, ...]:
    """Return the collectors that need a session of their own. A group or a primary host has another queue."""
    found = []
    for rule in settings.all_collectors:
        topics = [
            topic
            for topic in rule.queued_topics()
            if not topic.startswith(SHARE) and not (settings.primary_host_id and is_sparkplug(topic))
        ]
        found += [Declared(rule.name, rule.client_id, topics)] if topics else []
    return tuple(found)


def read_while_stopped(gateway: Gateway, prefix: str) -> Snapshot:
    return read_rows(gateway.data_dir / DATABASE, prefix)


def read_stored(gateway: Gateway) -> StoredReport:
    try:
        live = gateway.ask(commands.completeness)
    except NoBrokerError as no_broker:
        try:
            found = read_while_stopped(gateway, PREFIX)
        except StoreError as error:
            if not (gateway.data_dir / DATABASE).exists():
                raise no_broker from None
            raise RefusedError(str(error)) from error
        previous = Previous(found.meta, found.counters, bool(found.damage), witness=read_witness(gateway.data_dir))
        return StoredReport(dict(found.bridge), read_clocks().wall_ms, None, previous)
    if live is None:
        raise RefusedError("the report is not recorded: forebay status shows why")
    rows = {key: base64.b64decode(data) for key, data in live["rows"]}
    return StoredReport(rows, live["now"], [QueuedRanges(*queue) for queue in live["queues"]])
