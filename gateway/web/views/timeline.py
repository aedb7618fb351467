"""Template values for the completeness report: a timeline for each destination, the gaps and the sources."""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import datetime, timedelta
from itertools import groupby
from typing import Final, NamedTuple

from gateway.broker.machines.sources import ANY
from gateway.broker.report import traffic
from gateway.broker.report.coverage import CoveredSpan
from gateway.common.base.destinations import dead_queue_of
from gateway.common.base.wording import first_few, plural
from gateway.common.status.report import (
    COMPLETE,
    DOUBLES_MEANING,
    INCOMPLETE,
    INEXACT_TOTALS,
    MEANINGS,
    NO_RECORDS,
    REMOVED,
    SENT,
    UNKNOWN,
    DestinationRow,
    GapRow,
    InterruptionRow,
    Report,
    ongoing_note,
    sender_note,
    sources_to_show,
    titles_in,
)
from gateway.common.util.periods import joined
from gateway.common.util.units import count
from gateway.manage.delivery.gap_ids import gap_kind
from gateway.manage.delivery.report_events import NAMED_MAX, by_event, cause_text, machines_of, machines_text
from gateway.manage.operations.report import forgotten_note
from gateway.manage.operations.resend import OUTSIDE_LOG
from gateway.manage.wording import history_text
from gateway.web.render import Values
from gateway.web.views import bands
from gateway.web.views.machines import Group
from gateway.web.views.names import named
from gateway.web.views.rows import link
from gateway.web.views.times import clock_of, local, localized, range_of, short_time, zone

COLUMNS: Final = 240  # of a timeline; each shows the worst state of its time
RECENT: Final = {
    "15m": "15 minutes",
    "1h": "Hour",
    "8h": "8 hours",
    "24h": "Day",
    "7d": "Week",
    "30d": "30 days",
    "90d": "90 days",
}
TICKS_MAX: Final = 6
SOURCES_NAMED: Final = 5  # of one gap
DESTINATIONS_MAX: Final = 100
ROWS_MAX: Final = 200
_HOUR_MS: Final = 3_600_000
_DETAILED_MS: Final = 12 * _HOUR_MS  # in a longer period, an hour is only a few columns wide
_DAY_S: Final = 86_400
_STEPS_S: Final = (
    5,
    15,
    30,
    60,
    120,
    300,
    600,
    900,
    1800,
    3600,
    7200,
    14_400,
    21_600,
    43_200,
    *(days * _DAY_S for days in (1, 2, 7, 14, 30, 91, 365)),
)
STATES: Final = {  # from best to worst
    "": "no messages",
    "delivered": "delivered",
    "sent": "sent at QoS 0",
    "queued": "queued",
    "unknown": "unknown",
    "missing": "missing",
}
_RANKS: Final = {state: rank for rank, state in enumerate(STATES)}


class Gap(NamedTuple):
    """The gaps of the report that one event has left: those of a destination and a cause that overlap in time."""

    number: int
    first: int
    last: int
    rows: list[GapRow]


def period(recent: str, first: str, last: str, end: str = "") -> dict[str, str]:
    """Return the report's ``since`` and ``until``, which are empty for the default period. Raises ValueError.

    ``first`` and ``last`` are UTC ms, or days or minutes in the visitor's zone. The period includes both.
    ``end``, in place of ``last``, is not included, so that one shift can end at the time at which the next begins.
    """
    if end:
        last = str(_bounds(end)[0] - 1)
    if not first and not last:
        if recent and recent not in RECENT:
            raise ValueError(f"Expected one of these periods: {', '.join(RECENT)}.")
        return {"since": recent} if recent else {}
    until = _bounds(last)[1] if last else None
    since = _bounds(first)[0] if first else (until or 0) + 1 - 7000 * _DAY_S
    if until is None:
        return {"since": f"{since:011d}"}
    if since > until:
        raise ValueError("The period ends before it begins.")
    return {"since": f"{since:011d}", "until": f"{until:011d}"}


def _bounds(text: str) -> tuple[int, int]:
    """Return the first and last UTC ms of a day, a minute or an instant."""
    if re.fullmatch("[0-9]{11,13}", text):
        return int(text), int(text)
    try:
        begin = datetime.fromisoformat(text)
    except ValueError:
        raise ValueError("Expected dates such as 2026-01-31 or 2026-01-31T06:00.") from None
    if not 1971 <= begin.year <= 2999:
        raise ValueError("Expected dates from 1971 to 2999.")
    begin = begin if begin.tzinfo else begin.replace(tzinfo=zone())
    end = begin + (timedelta(minutes=1) if ":" in text else timedelta(1))
    return round(begin.timestamp() * 1000), round(end.timestamp() * 1000) - 1


def period_title(period: bands.Period) -> str:
    if period.until - period.since >= bands.DAY_MS:
        return "Last 24 hours"
    return f"Since {short_time(period.since, period.until)}"


def ticks(since: int, until: int, most: int = TICKS_MAX) -> list[Values]:
    """Return the marks of the time axis, at round local times, with their positions in percent."""
    length = until - since + 1
    step = next((step_s for step_s in _STEPS_S if length <= 1000 * step_s * most), length // (1000 * most))
    begin = local(since).replace(tzinfo=None)
    midnight = begin.replace(hour=0, minute=0, second=0, microsecond=0)
    passed, found = (begin - midnight).seconds // step, []
    for number in range(passed, passed + most + 2):
        mark = midnight + timedelta(seconds=number * step)
        x = 100 * (1000 * mark.replace(tzinfo=zone()).timestamp() - since) / length
        if 6 <= x <= 94:  # its label needs room
            day = f"{mark:%b %Y}" if step > 30 * _DAY_S else f"{mark.day} {mark:%b}"
            clock = f"{mark:%H:%M:%S}" if step < 60 else f"{mark:%H:%M}"
            found.append({"x": f"{x:.1f}", "label": day if clock == "00:00" else clock})
    return found


def arrivals(rows: Sequence[traffic.TrafficRow], since: int, until: int) -> list[CoveredSpan]:
    """Return the times within a period in which messages may have arrived. Deliveries are only counted by the hour,
    and these times narrow them down.
    """
    if not rows or until - since > _DETAILED_MS:
        return [(since, until)]
    spans = [(since, min(row.first for row in rows) // _HOUR_MS * _HOUR_MS - 1)]  # older records have been deleted
    for row in rows:
        if row.first <= until and row.last >= since:
            spans += ((run.first, run.last) for runs in row.runs().values() for run in runs)
    return joined((span for span in spans if since <= span[1] and span[0] <= until), (until - since) // COLUMNS)


def _within(spans: Iterable[CoveredSpan], first: int, last: int) -> Iterator[CoveredSpan]:
    return ((max(start, first), min(end, last)) for start, end in spans if start <= last and end >= first)


def report(
    found: Report,
    now_ms: int,
    oldest_ms: Mapping[str, int],
    counts: Sequence[traffic.TrafficRow] = (),
    queued: Mapping[str, int] | None = None,
) -> Values:
    """``oldest_ms`` has the age of the oldest message of the queues for which it is known, and ``counts`` the recorded
    messages of the sources. ``queued`` has the length of each queue, unless the broker is not running.
    """
    since = found["from"]
    until = max(min(found["to"], now_ms), since + 1)
    arrived = arrivals(counts, since, until)
    destinations = sorted(
        found["destinations"], key=lambda row: (bool(row.get("ignored")), row["verdict"] in (COMPLETE, SENT))
    )
    sources = sorted(sources_to_show(found), key=lambda row: (row["declared"] is None, row["collected"]))
    upstream = {None, *(row["name"] for row in destinations if row["kind"] in ("service", "engine"))}
    doubles, interruptions = by_event(found.get("possible_doubles", [])), by_event(found["interruptions"])
    gaps = grouped(found["gaps"])
    ended = {row["name"] for row in destinations if row["ended"]}
    return {
        "found": found,
        "rows_max": ROWS_MAX,
        "sources": sources,
        "meaning": MEANINGS[found["verdict"]],
        "ongoing_note": ongoing_note(found),
        "level": _level(found["verdict"]),
        "period": range_of(since, until),
        "ticks": ticks(since, until),
        "legend": list(STATES.items()),
        "first": _first_field(found),
        "end": f"{local(until + 60_000):%Y-%m-%dT%H:%M}",
        "begins_unrecorded": (found.get("recorded_from") or 0) > since,
        "inexact": "" if found["totals_exact"] else INEXACT_TOTALS,
        "destinations": [
            _destination(
                row,
                [part for gap in gaps if (part := _part_for(gap, row, upstream))],
                since,
                until,
                now_ms - oldest_ms.get(row["name"], now_ms),
                arrived,
            )
            for row in destinations[:DESTINATIONS_MAX]
        ],
        "more_destinations": max(0, len(destinations) - DESTINATIONS_MAX),
        "gaps": [_gap(gap, ended, queued) for gap in gaps[:ROWS_MAX]],
        "more_gaps": max(0, len(gaps) - ROWS_MAX),
        "history": list(map(localized, history_text.lines(found["history"]))) if "history" in found else [],
        "interruptions": [_interruption(event) for event in reversed(interruptions[-ROWS_MAX:])],
        "more_interruptions": max(0, len(interruptions) - ROWS_MAX),
        "doubles": [
            (
                machines_text(event),
                range_of(event[0]["from"], max(row["to"] for row in event) + 999),
                count(sum(row["values"] for row in event)),
            )
            for event in reversed(doubles[-ROWS_MAX:])
        ],
        "more_doubles": max(0, len(doubles) - ROWS_MAX),
        "doubles_meaning": DOUBLES_MEANING,
    }


def machine_bands(found: Report, groups: Sequence[Group], now_ms: int) -> list[Values]:
    """Return a band for each group and each of its machines. The interrupted machines come first."""
    since = max(found["from"], found.get("recorded_from") or 0)
    until = max(min(found["to"], now_ms), found["from"] + 1)
    period, interruptions = bands.Period(found["from"], until), bands.Interruptions(found["interruptions"])
    unrecorded = [bands.BandSpan(bands.UNKNOWN, found["from"], since)] if since > found["from"] else []
    shown = []
    for group in groups:
        own = [(one, bands.band(interruptions.of([one.source], until) + unrecorded, period)) for one in group.machines]
        spans = interruptions.of((one.source for one in group.machines), until)
        interrupted = {one.name for one, band in own if any(piece.kind != bands.UNKNOWN for piece in band.pieces)}
        own.sort(key=lambda pair: pair[0].name not in interrupted)
        band = bands.band(spans + unrecorded, period)
        shown.append({"group": group, "band": band, "machines": own, "interrupted": len(interrupted)})
    return sorted(shown, key=lambda one: not one["interrupted"])


def _first_field(found: Report) -> str:
    """Preset the start of the period, so that the form gives this report's verdict again.

    A period such as "the last hour" needs no records from before the first one, but a typed start does.
    """
    since, recorded_from = found["from"], found.get("recorded_from") or 0
    lacks_records = any(gap["cause"] == NO_RECORDS and gap["from"] < recorded_from for gap in found["gaps"])
    first = local((since if lacks_records else max(since, recorded_from)) + 999)
    return f"{first:%Y-%m-%dT%H:%M:%S}".removesuffix(":00")


def grouped(rows: list[GapRow]) -> list[Gap]:
    """Join the gaps of each event. The open ones come first, and then the latest."""
    found = [
        Gap(number, min(row["from"] for row in event), max(row["to"] for row in event), event)
        for number, event in enumerate(by_event(sorted(rows, key=lambda row: row["from"])))
    ]
    return sorted(found, key=lambda gap: (not any(row["open"] for row in gap.rows), -gap.first))


def _part_for(gap: Gap, row: DestinationRow, upstream: set[str | None]) -> Gap | None:
    """Return what an event has cost one destination."""
    own = [part for part in gap.rows if _concerns(part, row, upstream)]
    if not own:
        return None
    return Gap(gap.number, min(part["from"] for part in own), max(part["to"] for part in own), own)


def _concerns(gap: GapRow, row: DestinationRow, upstream: set[str | None]) -> bool:
    """Tell whether a gap is the destination's own, or lies before it and has counted for its verdict."""
    if gap["destination"] == row["name"]:
        return True
    counted = row["verdict"] == INCOMPLETE or (row["verdict"] == UNKNOWN and gap["messages"] is None)
    return gap["destination"] in upstream and counted


def _destination(
    row: DestinationRow, gaps: list[Gap], since: int, until: int, waits_since: int, arrived: list[CoveredSpan]
) -> Values:
    spans = [
        ("missing" if any(part["messages"] for part in gap.rows) else "unknown", gap.first, gap.last) for gap in gaps
    ]
    measured = (period for gap in gaps for part in gap.rows for period in part.get("measured", ()))
    spans += (("unknown", period["from"], period["to"]) for period in measured)
    waits = False
    for hour in row["hours"]:
        first, last = max(hour["from"], row["from"]), min(hour["from"] + _HOUR_MS - 1, row["to"])
        if hour["queued"] and row["backlog"]:
            waits = True
            spans.append(("queued", min(max(first, waits_since), last), last))
        if hour["acknowledged"] or hour["sent"] or (hour["queued"] and not row["backlog"]):
            spans += (("sent" if hour["sent"] else "delivered", *span) for span in _within(arrived, first, last))
    if waits and waits_since:  # the totals count a backlog in the hour in which it ends
        spans.append(("queued", waits_since, row["to"]))
    drawn, length = bars(spans, since, until), until - since + 1
    for bar in drawn:
        first, last = (since + at * length // COLUMNS for at in (bar["x"], bar["x"] + bar["width"]))
        own = (gap.number for gap in gaps if gap.first <= last and gap.last >= first)
        bar["gap"] = next(own, None) if bar["state"] in ("unknown", "missing") else None
        bar["left"], bar["share"] = (f"{100 * bar[key] / COLUMNS:.2f}" for key in ("x", "width"))
    totals = {
        "delivered": row["acknowledged"],
        "sent at QoS 0": row["sent"],
        "queued": row["queued"],
        "refused": row["dead_lettered"],
        "dropped": row["dropped"],
    }
    parts = [f"{count(row['received'])} received", *(f"{count(n)} {name}" for name, n in totals.items() if n)]
    return {
        "name": named(row["name"]),
        "ended": row["ended"],
        "ignored": row.get("ignored"),
        "verdict": row["verdict"],
        "level": _level(row["verdict"]),
        "totals": ", ".join(parts),
        "proof": _proof(row),
        "bars": drawn,
    }


def bars(spans: Iterable[tuple[str, int, int]], since: int, until: int) -> list[Values]:
    """Return the runs of columns with the same state. A span of any length fills at least one column."""
    length = until - since + 1
    columns = [""] * COLUMNS
    for state, first, last in sorted(spans, key=lambda span: _RANKS[span[0]]):
        if first <= until and last >= since:
            begin, end = ((min(max(at, since), until) - since) * COLUMNS // length for at in (first, last))
            columns[begin : end + 1] = [state] * (end + 1 - begin)
    found, x = [], 0
    for state, run in groupby(columns):
        width = len(list(run))
        if state:
            times = range_of(since + x * length // COLUMNS, since + (x + width) * length // COLUMNS)
            found.append({"state": state, "x": x, "width": width, "title": f"{STATES[state]}: {times}"})
        x += width
    return found


def _interruption(event: list[InterruptionRow]) -> Values:
    is_ongoing = any(row["ongoing"] for row in event)
    return {
        "source": ANY if machines_of(event) == [ANY] else machines_text(event),
        "since": clock_of(min(row["from"] for row in event)),
        "why": cause_text(event),
        "until": "now" if is_ongoing else clock_of(max(row["to"] for row in event) + 999),
    }


def _gap(gap: Gap, ended: set[str], queued: Mapping[str, int] | None) -> Values:
    """``ended`` has the destinations that no longer have a queue."""
    rows = gap.rows
    seen = next((row["acknowledged"] for row in rows if row.get("acknowledged")), None)
    is_open = any(row["open"] for row in rows)
    total, topics = sum(row["messages"] or 0 for row in rows), sorted({row["source"] for row in rows})
    kept = _still_kept(rows[0], total, queued)
    is_kept = rows[0]["dead_lettered"] and kept == total
    amount = f"{count(total)} {plural(total, 'message is', 'messages are')}" if total else "Messages may be"
    destinations = sorted({named(row["destination"]) for row in rows if row["destination"]})
    machines = sorted({name for row in rows if row.get("machines") for name in titles_in(row)})
    sender = next(filter(None, map(sender_note, rows)), "")
    return {
        "number": gap.number,
        "title": f"{amount} missing" + (f" for {first_few(destinations, NAMED_MAX)}" if destinations else ""),
        "open": is_open,
        "seen": f"Acknowledged by {seen['by']} at {clock_of(seen['at'])}: {seen['note']}" if seen else "",
        "machines": "" if ANY in topics else first_few(machines, NAMED_MAX),
        "sources": topics[:SOURCES_NAMED],
        "more_sources": max(0, len(topics) - SOURCES_NAMED),
        "cause": ", ".join(sorted({row["cause"] for row in rows})),
        "why": sender or cause_text(rows) + (", and kept on the gateway" if is_kept else ""),
        "period": range_of(gap.first, gap.last + 999) if gap.first else f"until {clock_of(gap.last + 999)}",
        "actions": _actions(gap, is_open, ended, kept, is_kept),
    }


def _still_kept(row: GapRow, total: int, queued: Mapping[str, int] | None) -> int:
    """Return how many of a gap's messages can still be among the refused ones. Somebody may have deleted them."""
    if not row["dead_lettered"]:
        return 0
    if queued is None or not row["destination"]:
        return total
    return min(total, queued.get(dead_queue_of(row["destination"]), 0))


def _actions(gap: Gap, is_open: bool, ended: set[str], kept: int, is_all_kept: bool) -> list[tuple[str, str]]:
    row, actions = gap.rows[0], []
    has_one_destination = len({part["destination"] for part in gap.rows}) == 1
    to = (row["destination"] or "") if has_one_destination else ""
    times = {"since": f"{gap.first:011d}", "until": f"{gap.last:011d}"}
    if kept and to:
        actions.append(("Show the refused messages", link("/dead-letters", id=dead_queue_of(to))))
    may_be_in_history = row["cause"] not in OUTSIDE_LOG or (is_open and row["cause"] == REMOVED)
    if to and to not in ended and may_be_in_history and not is_all_kept:
        actions.append(("Resend", link("/resend", to=to, **times)))
    if is_open:
        kinds = {gap_kind(part) for part in gap.rows if part["open"]}
        kind = kinds.pop() if len(kinds) == 1 else row["event"]
        actions.append(("Acknowledge", link("/report/acknowledge", destination=to, **times, kind=kind)))
    margin = max((gap.last - gap.first) // 2, 30_000)
    zoom = {"from": f"{max(gap.first - margin, 0):011d}", "to": f"{gap.last + margin:011d}"}
    return [*actions, ("Zoom in", link("/report", **zoom))]


def _level(verdict: str) -> str:
    return "good" if verdict in (COMPLETE, SENT) else "bad" if verdict == INCOMPLETE else "warn"


def _proof(row: DestinationRow) -> str | None:
    notes = "; ".join(filter(None, (row.get("proof_note"), forgotten_note(row.get("session_forgotten_at", [])))))
    return f"{row['proof']} ({notes})" if notes else row.get("proof")
