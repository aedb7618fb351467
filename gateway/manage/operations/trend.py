"""The values of one tag from the history, as a chart's points or as a table. The caller's ACL applies."""

import dataclasses
from collections.abc import Callable

from gateway.broker.machines.sources import ANY
from gateway.broker.report.summary import summarize
from gateway.broker_access.stored_revisions import stored_revisions
from gateway.common.auth.tokens import OPERATOR
from gateway.common.base.source_tags import series_filter
from gateway.common.base.topics import matches
from gateway.common.errors import NoBrokerError, RefusedError
from gateway.common.status.report import FAILING_TAGS, GATEWAY_DOWN, MISSED_POLLS, PAUSED, InterruptionRow
from gateway.manage.delivery.csv_times import times_in
from gateway.manage.delivery.line_facts import line_interruptions, read_lines
from gateway.manage.delivery.stored_report import query_of, read_stored
from gateway.manage.editing.row_editor import SOURCES
from gateway.manage.gateway import Gateway
from gateway.manage.machines.source_directory import find_source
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
    downtimes, absences = [], []
    for row in _interruptions(gateway, series or source, first, last):
        if (row["source"], row["cause"]) == (ANY, GATEWAY_DOWN):
            downtimes.append((max(row["from"], first), min(row["to"], last)))
        elif row.get("device") in (None, tag.partition("/")[0] if "/" in tag else ""):
            absences.append((row["from"], min(row["to"], last)))
    return Query(gateway, topics, series, tag, first, last, downtimes, absences)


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


def _interruptions(gateway: Gateway, name: str, first: int, last: int) -> list[InterruptionRow]:
    """Return the periods in which a source was not heard. A line across one would claim a steady value."""
    try:
        stored = read_stored(gateway)
    except NoBrokerError, RefusedError:  # there are no readable records
        return []
    query = dataclasses.replace(query_of(gateway, stored, source=name), first=first, last=last, clip=False)
    rows = [*summarize(stored, query)["interruptions"], *line_interruptions(read_lines(gateway), query, last)]
    touching = [row for row in rows if row["from"] < last and row["to"] > first]
    return [
        row for row in touching if not row.get("filled") and row["cause"] not in (FAILING_TAGS, MISSED_POLLS, PAUSED)
    ]
