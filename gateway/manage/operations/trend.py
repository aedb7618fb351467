"""The values of one tag from the history, as a chart's points or as a table. The caller's ACL applies."""

import dataclasses
from collections.abc import Callable

from gateway.broker.report.summary import summarize
from gateway.broker_access.stored_revisions import stored_revisions
from gateway.common.auth.tokens import OPERATOR
from gateway.common.base.acl import covers
from gateway.common.base.source_tags import series_filter
from gateway.common.base.topics import matches
from gateway.common.errors import NoBrokerError, RefusedError
from gateway.common.status.report import GATEWAY_DOWN, SILENCE
from gateway.common.status.sources import DEVICE, SourceSummary
from gateway.manage.delivery.csv_times import times_in
from gateway.manage.delivery.stored_report import query_of, read_stored
from gateway.manage.editing.row_editor import SOURCES
from gateway.manage.gateway import Gateway
from gateway.manage.machines.source_directory import ONLINE, SENDING, find_source
from gateway.manage.machines.source_lookup import read_overview
from gateway.manage.machines.topic_selection import topic_selection
from gateway.manage.operation import Download, operation
from gateway.manage.operations.history_export import parse_period
from gateway.manage.operations.queues import in_chunks
lazy from gateway.manage.trend.query import Query


@operation("GET", "/history/trend", OPERATOR, slow=True, for_viewers=True)
def points(gateway: Gateway, source: str, since: str, until: str = "", tag: str = "", series: str = "") -> Download:
    """Stream a tag's trend as JSON lines: `percent` while it is read, and then the result. Disconnect to cancel.

    Each of the `points` is a time, a value and whether it is good; they are thinned, but keep the peaks. `holes` are
    the periods that the history lacks. `before` is the point that an earlier value gives to the start. The last value
    holds until `holds_until`, and none holds in the periods of `offline`. `tags` are the series and names that were
    seen. `series` is a topic or GROUP/NODE[/DEVICE]; the default is the first of the source that has the tag.
    """
    return Download("trend.jsonl", _query(gateway, source, series, tag, since, until).chart_lines())


@operation("GET", "/history/values", OPERATOR, audited=True, slow=True)
def table(
    gateway: Gateway, source: str, tag: str, since: str, until: str = "", series: str = "", zone: str = ""
) -> Download:
    """Download as CSV all values of a tag whose own times lie in a period. The times are in `zone`, or else in UTC."""
    query = _query(gateway, source, series, tag, since, until)
    return Download("values.csv", in_chunks(query.csv_lines(times_in(zone))))


def _query(gateway: Gateway, source: str, series: str, tag: str, since: str, until: str) -> Query:
    topics = topic_selection(gateway, "#") if series else _topics_with_series(gateway, source)
    first, last = parse_period(since, until)
    absences = _absences(gateway, series or source, first, last) if tag else []
    return Query(gateway, topics, series, tag, first, last, _downtimes(gateway, first, last), absences)


def _topics_with_series(gateway: Gateway, name: str) -> Callable[[str], bool]:
    """Select a source's topics, and those of the devices that it has replaced."""
    is_own = topic_selection(gateway, "#", name)
    source = find_source(read_overview(gateway)["sources"], name)
    rule = SOURCES.find(gateway.settings, (source and source["declaration"]) or "")
    series = [series_filter(part.filter, part.series) for part in rule.present_parts if part.series] if rule else []
    if not series:
        return is_own
    is_readable = topic_selection(gateway, "#")
    revisions = stored_revisions(gateway.data_dir, gateway.settings, lambda warning: None)  # the query warns

    def is_wanted(topic: str) -> bool:
        is_of_series = any(matches(filter, stored) for stored in revisions.stored_topics(topic) for filter in series)
        return is_own(topic) or (is_of_series and is_readable(topic))

    return is_wanted


def _absences(gateway: Gateway, name: str, first: int, last: int) -> list[tuple[int, int]]:
    """Return the periods in which a source is known to have been offline.

    A Sparkplug node and an input also say that in their messages. A plain MQTT device does not.
    """
    everyone = read_overview(gateway)["sources"]
    senders = (one for one in everyone if any(covers(topic, name) for topic in one["topics"]))
    source = find_source(everyone, name) or next(senders, None)
    if source is None:
        return []
    periods = _interruptions(gateway, SILENCE, first, last, source["name"]) if source["topics"] else []
    since = _offline_since(source)
    return periods if since is None or since >= last else [*periods, (since, last)]


def _offline_since(source: SourceSummary) -> int | None:
    """Without a login or a session, only its silence shows that a source has gone."""
    clients = source["clients"]
    if not source["last_seen"] or source["state"] == ONLINE or any(client["connected"] for client in clients):
        return None
    if source["state"] == SENDING and source["kind"] != DEVICE and not clients:
        return None
    return max([source["last_seen"], *(client.get("left", 0) for client in clients)])


def _downtimes(gateway: Gateway, first: int, last: int) -> list[tuple[int, int]]:
    """Return the parts of a period in which the gateway was down. A line across one would claim a steady value."""
    return [(max(begin, first), end) for begin, end in _interruptions(gateway, GATEWAY_DOWN, first, last)]


def _interruptions(gateway: Gateway, cause: str, first: int, last: int, source: str = "") -> list[tuple[int, int]]:
    try:
        stored = read_stored(gateway)
    except NoBrokerError, RefusedError:  # there are no readable records
        return []
    query = dataclasses.replace(query_of(gateway, stored, source=source), first=first, last=last, clip=False)
    return [
        (row["from"], min(row["to"], last))
        for row in summarize(stored, query)["interruptions"]
        if row["cause"] == cause and row["from"] < last and row["to"] > first
    ]
