"""Template values for a machine's page: its state above the values, and its last day and its facts below them."""

from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from gateway.broker.machines.sources import node_of
from gateway.common.problems.catalogue import FOREIGN_SENDER
from gateway.common.status.report import GapRow, InterruptionRow
from gateway.common.status.sources import ClientRow, SourceDetails, SourceSummary, StoppedField
from gateway.common.status.sparkplug import Measured
from gateway.common.util.units import count
from gateway.manage.delivery import queued
from gateway.manage.delivery.report_events import by_event, cause_text
from gateway.manage.doctor.stopped_fields import what_stopped
from gateway.manage.operations.sources import clock_text
from gateway.web.render import Values
from gateway.web.views import bands, problems, timeline, times
from gateway.web.views.destinations import Shown
from gateway.web.views.machine_table import Listing, selection_text
from gateway.web.views.machines import machine_of
from gateway.web.views.names import named
from gateway.web.views.rows import BAD, OFF, PAST, WARN, Row, link, per_second
from gateway.web.views.sources import SHOWN_MAX, Entry, pause_text, refusal_entry

_MARKS: Final = {bands.OPEN: WARN, bands.PAST: PAST, bands.PAUSED: OFF}


class Event(NamedTuple):
    mark: str
    text: str
    first: int
    last: int
    is_ongoing: bool = False


def head(source: SourceSummary, row: Row, now: int, is_admin: bool) -> Values:
    return {
        "source": source,
        "machine": machine_of(source, now),
        "age": row.figure,
        "selection": selection_text([source["name"]]),
        "group_href": Listing(group=source["group"]).href(),
        "pause": pause_text(source["pause"]),
        "problems": [problems.own_problem(reason, is_admin, "/source?") for reason in source["reasons"]],
        "expect": _expect_link(source),
        "has_own_topics": bool(source["topics"]) and not source["input"] and not node_of(source["topics"][0]),
        "lacks_destination": _lacks_destination(source, row),
        "is_admin": is_admin,
    }


def _lacks_destination(source: SourceSummary, row: Row) -> bool:
    has_alarm = row.level == BAD or any(reason["code"] == "topic_uncollected" for reason in source["reasons"])
    return bool(source["uncollected"]) and source["kind"] != "expected" and has_alarm


def _expect_link(source: SourceSummary) -> str:
    """A machine with several topics is declared by its name, from which the gateway finds its filters."""
    if source["declaration"]:
        return link("/sources/expect", selection=selection_text([source["name"]]))
    if len(source["topics"]) != 1:
        return link("/sources/add", name=source["name"])
    [topic], name = source["topics"], {"name": source["name"]} if source["login"] else {}
    return link("/sources/add", **name, **({"node": node_of(topic)} if node_of(topic) else {"topic": topic}))


def facts(source: SourceSummary, row: Row, details: SourceDetails, now: int) -> Values:
    """``details`` may be older than ``source``."""
    messages = f"{count(source['messages'])} in 24 hours"
    pairs = [
        ("name", source["name"] if source["label"] else ""),
        ("messages", f"{row.rate}, {messages}" if row.rate else messages),
        ("destinations", "" if details["destinations"] else "none"),  # each has a band
        ("address", row.detail) if source["input"] else ("login", source["login"] or ""),
        ("clock", clock_text(details.get("clock"))),
        ("machines", ", ".join(source.get("machines", ()))),
        *(fact for fact in row.facts if fact[0] != "topic"),  # the topics are listed anyway
    ]
    if expires := source["certificate_expires"]:
        pairs.append(("certificate", f"{'expires' if expires > now else 'expired'} on {times.local(expires):%Y-%m-%d}"))
    uncollected = set(source["uncollected"])
    topics = sorted(source["topics"], key=lambda topic: topic not in uncollected)[:SHOWN_MAX]
    kept = [Entry(reason["text"], "") for reason in source["reasons"] if reason["code"] == FOREIGN_SENDER.code]
    return {
        "source": source,
        "kind": row.kind,
        "facts": [(label, value) for label, value in pairs if value],
        "topics": [
            {"filter": topic, "node": node_of(topic), "is_uncollected": topic in uncollected} for topic in topics
        ],
        "stopped": [_stopped_entry(source, field) for field in details.get("stopped_fields", [])[:SHOWN_MAX]],
        "clients": [_client_entry(client) for client in source["clients"][:SHOWN_MAX] if not source["input"]],
        "refusals": [*kept, *(refusal_entry(refusal, now) for refusal in source["refusals"])][:SHOWN_MAX],
    }


def _stopped_entry(source: SourceSummary, field: StoppedField) -> Values:
    successor = field["new_fields"][0] if len(field["new_fields"]) == 1 else ""
    href = link("/sources/replace", name=source["name"], former=field["address"], new=successor)
    return {"text": what_stopped(field), "href": href}


def _client_entry(client: ClientRow) -> Entry:
    state = f"connected from {client['host']}, {per_second(client['rate'])}" if client["connected"] else "offline"
    return Entry(client["client_id"], state)


def last_day(
    source: SourceSummary, details: SourceDetails, destinations: Sequence[Shown], period: bands.Period
) -> Values:
    """Return a band for the machine and for each of its destinations, and the events of the last seven days."""
    now = period.until
    own = [bands.span_of(row, now) for row in details["interruptions"]] + bands.present_stops([source], now)
    taking = {(one["kind"], one["name"]) for one in details["delivers_to"]}
    served = [one for one in destinations if (one.destination.kind, one.destination.name) in taking][:SHOWN_MAX]
    deliveries, waits = [], []
    for shown in served:
        spans = list(_gap_spans(shown, details["gaps"]))
        if waited_ms := _waited_ms(shown):
            spans.append(bands.BandSpan(bands.QUEUED, now - waited_ms, now))
            waits.append(Event(WARN, f"Its values wait in the queue of {shown.row.name}", now - waited_ms, now, True))
        deliveries.append((shown.row, bands.band(spans, period)))
    band = bands.band(own, period)
    kinds = {piece.kind for one in (band, *(band for _, band in deliveries)) for piece in one.pieces}
    return {
        "period": timeline.period_title(period),
        "ticks": timeline.ticks(*period),
        "own_band": band,
        "deliveries": deliveries,
        "kinds": [kind for kind in bands.WORDS if kind in kinds],
        "events": [_shown(event, now) for event in [*waits, *events(details)][:SHOWN_MAX]],
        "has_gaps": bool(details["gaps"]),
    }


def probe_loss(node: str, measured: Measured | None) -> Values | None:
    """Say how many values the node has lost in its last probe, if any."""
    lost = (measured["lost"] or 0) + (measured["dead_link_lost"] or 0) if measured else 0
    return {"values": count(lost), "href": link("/node", id=node)} if lost else None


def _waited_ms(shown: Shown) -> int:
    sessions, host = shown.destination.sessions, shown.destination.host
    ages_ms = [session["oldest_ms"] for session in sessions if queued.in_session(session)]
    if host is not None and host["backlog"]:
        ages_ms.append(1000 * host["history_age_s"])
    oldest_ms = max(ages_ms, default=0)
    return oldest_ms if oldest_ms >= queued.WAITED_MS else 0


def _gap_spans(shown: Shown, gaps: Sequence[GapRow]) -> Iterator[bands.BandSpan]:
    """A gap without a destination lies before all of them."""
    own = {None, *(queue.client_id for queue in shown.row.queues)}
    for gap in gaps:
        if gap["destination"] in own:
            yield bands.BandSpan(bands.MISSING if gap["messages"] else bands.UNKNOWN, gap["from"], gap["to"])


def events(details: SourceDetails) -> list[Event]:
    """Return the gaps, and then the interruptions that have left none. The latest comes first."""
    as_gaps = {(gap["from"], gap["cause"]) for gap in details["gaps"]}
    with_gaps = {gap["event"] for gap in details["gaps"] if "event" in gap}
    others = [row for row in details["interruptions"] if (row["from"], row["cause"]) not in as_gaps]
    interruptions = by_event(row for row in others if row.get("event") not in with_gaps)
    return [*map(_gap, reversed(by_event(details["gaps"]))), *map(_interruption, reversed(interruptions))]


def _gap(rows: list[GapRow]) -> Event:
    missing = sum(gap["messages"] or 0 for gap in rows)
    amount = f"Gap of {count(missing)} messages" if missing else "Possible gap"
    destinations = sorted({named(gap["destination"]) for gap in rows if gap["destination"]})
    whose = f" for {', '.join(destinations)}" if destinations else ""
    first, last = min(row["from"] for row in rows), max(row["to"] for row in rows)
    return Event(BAD if missing else WARN, f"{amount}{whose}: {cause_text(rows)}", first, last)


def _interruption(rows: list[InterruptionRow]) -> Event:
    first, last = min(row["from"] for row in rows), max(row["to"] for row in rows)
    latest, text = max(rows, key=lambda row: row["to"]), cause_text(rows)
    mark = _MARKS[bands.span_of(latest, last).kind]
    return Event(mark, text[0].upper() + text[1:], first, last, latest["ongoing"])


def _shown(event: Event, now: int) -> Values:
    begin = times.short_time(event.first, now) if event.first else ""
    return {
        "mark": event.mark,
        "text": event.text,
        "when": f"Since {begin}" if event.is_ongoing else begin,
        "range": times.range_of(event.first, event.last),
        "lasted": times.duration((now if event.is_ongoing else event.last) - event.first) if event.first else "",
    }
