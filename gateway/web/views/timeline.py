"""Template values for the completeness report: a timeline for each destination, the gaps and the sources."""

from collections.abc import Iterable
from datetime import date, datetime, time, timedelta
from itertools import groupby
from typing import Final

from gateway.status.report import (
    COMPLETE,
    INCOMPLETE,
    INEXACT_TOTALS,
    MEANINGS,
    SENT,
    UNKNOWN,
    DestinationRow,
    GapRow,
    Report,
    SourceRow,
    describe,
)
from gateway.util.units import count
from gateway.web.render import Values
from gateway.web.views.times import clock_of

COLUMNS: Final = 240  # of a timeline; each shows the worst state of its time
DEFAULT_DAYS: Final = 7
DESTINATIONS_MAX: Final = 100
ROWS_MAX: Final = 200
_HOUR_MS: Final = 3_600_000
STATES: Final = {  # from best to worst
    "": "no messages", "delivered": "delivered", "sent": "sent at QoS 0", "queued": "queued", "unknown": "unknown",
    "missing": "missing",
}  # fmt: skip
_RANKS: Final = {state: rank for rank, state in enumerate(STATES)}


def period(first: str, last: str, today: date) -> tuple[date, date]:
    """Read the days of the date picker; the default is the last week. Raises ValueError."""
    try:
        end = date.fromisoformat(last) if last else today
        begin = date.fromisoformat(first) if first else end - timedelta(DEFAULT_DAYS - 1)
    except (ValueError, OverflowError):
        raise ValueError("Expected dates such as 2026-01-31.") from None
    if begin > end:
        raise ValueError("The last day is before the first day.")
    if begin.year < 1971 or end.year > 2999:
        raise ValueError("Expected dates from 1971 to 2999.")
    return begin, end


def arguments(begin: date, end: date) -> dict[str, str]:
    """Return the report's ``since`` and ``until`` for whole days in the gateway's time zone."""
    since, after = (round(datetime.combine(day, time()).timestamp() * 1000) for day in (begin, end + timedelta(1)))
    return {"since": f"{since:011d}", "until": f"{after - 1:011d}"}


def report(found: Report, now_ms: int) -> Values:
    since = found["from"]
    until = max(min(found["to"], now_ms), since + 1)
    destinations = sorted(
        found["destinations"], key=lambda row: (bool(row.get("ignored")), row["verdict"] in (COMPLETE, SENT))
    )
    sources = sorted(found.get("sources", []), key=lambda row: (row["declared"] is None, row["collected"]))
    upstream = {None, *(row["name"] for row in destinations if row["kind"] in ("service", "engine"))}
    return {
        "verdict": found["verdict"], "meaning": MEANINGS[found["verdict"]], "level": _level(found["verdict"]),
        "since": clock_of(since), "until": clock_of(until), "columns": COLUMNS, "legend": list(STATES.items()),
        "running": found["running"], "inexact": "" if found["totals_exact"] else INEXACT_TOTALS,
        "merged_before": found["merged_before"] and clock_of(found["merged_before"]),
        "recorded_from": (first := found.get("recorded_from")) and clock_of(first),
        "destinations": [
            _destination(row, [gap for gap in found["gaps"] if _concerns(gap, row, upstream)], since, until)
            for row in destinations[:DESTINATIONS_MAX]
        ],
        "more_destinations": max(0, len(destinations) - DESTINATIONS_MAX),
        "gaps": [_gap(gap) for gap in reversed(found["gaps"][-ROWS_MAX:])],
        "more_gaps": max(0, len(found["gaps"]) - ROWS_MAX),
        "sources": [_source(row) for row in sources[:ROWS_MAX]],
        "more_sources": max(0, len(sources) - ROWS_MAX),
        "interruptions": [
            {
                "source": one["source"], "since": clock_of(one["from"]), "why": describe(one["cause"]),
                "until": "now" if one["ongoing"] else clock_of(one["to"] + 999),
            }
            for one in reversed(found["interruptions"][-ROWS_MAX:])
        ],
        "more_interruptions": max(0, len(found["interruptions"]) - ROWS_MAX),
    }  # fmt: skip


def _concerns(gap: GapRow, row: DestinationRow, upstream: set[str | None]) -> bool:
    """Tell whether a gap is the destination's own, or lies before it and has counted for its verdict."""
    if gap["destination"] == row["name"]:
        return True
    counted = row["verdict"] == INCOMPLETE or (row["verdict"] == UNKNOWN and gap["messages"] is None)
    return gap["destination"] in upstream and counted


def _destination(row: DestinationRow, gaps: list[GapRow], since: int, until: int) -> Values:
    spans = [("unknown" if gap["messages"] is None else "missing", gap["from"], gap["to"]) for gap in gaps]
    for hour in row["hours"]:
        state = "queued" if hour["queued"] and row["backlog"] else "sent" if hour["sent"] else "delivered"
        if hour["acknowledged"] or hour["sent"] or hour["queued"]:
            spans.append((state, max(hour["from"], row["from"]), min(hour["from"] + _HOUR_MS - 1, row["to"])))
    totals = {
        "acknowledged": row["acknowledged"], "sent at QoS 0": row["sent"], "queued": row["queued"],
        "dead-lettered": row["dead_lettered"], "dropped": row["dropped"],
    }  # fmt: skip
    parts = [f"{count(row['received'])} received", *(f"{count(n)} {name}" for name, n in totals.items() if n)]
    return {
        "name": row["name"], "ended": row["ended"], "ignored": row.get("ignored"),
        "verdict": row["verdict"], "level": _level(row["verdict"]),
        "totals": ", ".join(parts), "bars": bars(spans, since, until),
    }  # fmt: skip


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
            times = " to ".join(clock_of(since + at * length // COLUMNS)[:-3] for at in (x, x + width))
            found.append({"state": state, "x": x, "width": width, "title": f"{STATES[state]}: {times}"})
        x += width
    return found


def _gap(gap: GapRow) -> Values:
    seen = gap.get("acknowledged")
    return {
        "seen": f"Acknowledged by {seen['by']} at {clock_of(seen['at'])}: {seen['note']}" if seen else "",
        "destination": gap["destination"] or "any", "source": gap["source"], "cause": gap["cause"],
        "why": describe(gap["cause"]) + ", kept as dead letters" * gap["dead_lettered"],
        "since": clock_of(gap["from"]), "until": clock_of(gap["to"] + 999),
        "messages": "unknown" if gap["messages"] is None else count(gap["messages"]),
    }  # fmt: skip


def _source(row: SourceRow) -> Values:
    return {
        "source": row["source"], "declared": row["declared"], "collected": row["collected"],
        "messages": "about " * bool(row["estimated"] and row["messages"]) + count(row["messages"]),
        "last_seen": "never" if row["last_seen"] is None else clock_of(row["last_seen"]),
    }  # fmt: skip


def _level(verdict: str) -> str:
    return "good" if verdict in (COMPLETE, SENT) else "bad" if verdict == INCOMPLETE else "warn"
