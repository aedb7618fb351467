"""The completeness report: whether each destination has all messages of a period, and which are missing."""

import base64
from collections.abc import Iterator

from gateway.auth.tokens import READ_ONLY
from gateway.core.base.topics import SHARE
from gateway.manage.errors import NoBrokerError, RefusedError, UsageError
from gateway.manage.gateway import Gateway
from gateway.manage.operation import Download, operation
from gateway.services.report import traffic
from gateway.services.report.archive import PREFIX
from gateway.services.report.state import Previous, Queued
from gateway.services.report.summary import NO_END, Declared, Query, Stored, UnknownDestinationError, summarize
from gateway.services.report.traffic_summary import with_sources
from gateway.settings.groups.collector import is_sparkplug
from gateway.settings.table import Settings, SettingsError
from gateway.status.report import INEXACT_TOTALS, GapRow, Report
from gateway.store.admin.report_reader import read_rows
from gateway.store.db.connection import DATABASE, StoreError
from gateway.system.clock import read_clocks
from gateway.util.safe_csv import csv_line, utc_text
from gateway.util.times import parse_time


@operation("GET", "/report", READ_ONLY)
def report(
    gateway: Gateway, since: str = "7d", until: str = "", destination: str = "", source: str = "", strict: bool = False,
    hours: bool = False,
) -> Report:  # fmt: skip
    """Tell whether the data of a period is complete, and list its gaps and interruptions.

    `since` and `until` are durations before now (7d), ISO 8601 times or UTC milliseconds. `hours` adds hourly totals.
    """
    stored = _stored(gateway)
    try:
        first, last = parse_time(since, stored.now), parse_time(until, stored.now) if until else NO_END
    except ValueError as error:
        raise UsageError(str(error)) from None
    if first > last:
        raise UsageError(f"the period ends ({utc_text(last)}) before it begins ({utc_text(first)})")
    try:
        settings = gateway.settings  # the web process may have started before a collector was declared
    except SettingsError:
        settings = gateway.active
    source = next((rule.topic or rule.node for rule in settings.source if rule.name == source), source)
    query = Query(first, last, destination, source, strict, hours, settings.primary_host_id, _declared(settings))
    try:
        found = summarize(stored, query)
    except UnknownDestinationError:
        raise RefusedError(f"{destination} is not a known destination: forebay report lists them") from None
    return with_sources(found, traffic_rows(gateway), stored.rows, last, source, settings)


def traffic_rows(gateway: Gateway) -> list[traffic.Row]:
    """Return the counts by source, of a running or a stopped broker."""
    try:
        rows = {key: base64.b64decode(data) for key, data in gateway.ask("traffic")["rows"]}
    except RefusedError:  # by a broker of an earlier release
        return []
    except NoBrokerError:
        return traffic.stored_rows(_stored(gateway).rows)
    return traffic.stored_rows(rows)


def open_gaps(gateway: Gateway) -> list[GapRow]:
    """Return the gaps of the default period that count against the gateway's health."""
    return report.function(gateway)["gaps"]


@operation("GET", "/report/csv", READ_ONLY)
def csv(
    gateway: Gateway, since: str = "7d", until: str = "", destination: str = "", source: str = "", strict: bool = False
) -> Download:
    """Download the report as CSV: a row for the verdict, and for each destination, gap, interruption and source."""
    return Download(
        "report.csv", iter([b"".join(csv_lines(report.function(gateway, since, until, destination, source, strict)))])
    )


def csv_lines(found: Report) -> Iterator[bytes]:
    totals = ("received", "acknowledged", "sent", "queued", "dead_lettered", "dropped")
    columns = ("type", "destination", "source", "from", "to", "cause", "messages", "verdict", *totals, "note")
    yield csv_line(columns)
    rows: list[dict[str, object]] = [
        {"type": "report", **found, "note": "" if found["totals_exact"] else INEXACT_TOTALS}
    ]
    rows += [{"type": "destination", "destination": row["name"], **row} for row in found["destinations"]]
    rows += [
        {"type": "gap", **row, "note": "merged" * row["merged"]}
        | {"dead_lettered": row["messages"] if row["dead_lettered"] else None}
        for row in found["gaps"]
    ]
    rows += [{"type": "interruption", **row, "note": "ongoing" * row["ongoing"]} for row in found["interruptions"]]
    rows += [
        {"type": "source", **row, "to": row["last_seen"], "note": "estimated" * row["estimated"]}
        for row in found.get("sources", ())
    ]
    for row in rows:
        cells = [(name, cell if isinstance(cell := row.get(name), str | int) else None) for name in columns]
        yield csv_line(
            utc_text(cell) if name in ("from", "to") and isinstance(cell, int) else cell for name, cell in cells
        )


def _declared(settings: Settings) -> tuple[Declared, ...]:
    """Return the collectors that need a session of their own. A group or a primary host has another queue."""
    found = []
    for rule in settings.collector:
        topics = [
            topic
            for topic in rule.queued_topics()
            if not topic.startswith(SHARE) and not (settings.primary_host_id and is_sparkplug(topic))
        ]
        found += [Declared(rule.name, rule.client_id, topics)] if topics else []
    return tuple(found)


def _stored(gateway: Gateway) -> Stored:
    try:
        live = gateway.ask("completeness")
    except NoBrokerError as no_broker:
        try:
            found = read_rows(gateway.data_dir / DATABASE, PREFIX)
        except StoreError as error:
            if not (gateway.data_dir / DATABASE).exists():
                raise no_broker from None
            raise RefusedError(str(error)) from error
        return Stored(
            dict(found.bridge), read_clocks().wall_ms, None, Previous(found.meta, found.counters, bool(found.damage))
        )
    rows = {key: base64.b64decode(data) for key, data in live["rows"]}
    return Stored(rows, live["now"], [Queued(*queue) for queue in live["queues"]])
