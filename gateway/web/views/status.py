"""Convert broker reports to template values."""

import re
from collections import Counter
from typing import Final

from gateway.common.base.destinations import SERVICE, kind_of
from gateway.common.status.broker import DelayedStatus, LogLine, Report, Status
from gateway.common.status.sessions import SessionRow, subscriptions_of
from gateway.common.status.store import WearStatus
from gateway.common.util import units
from gateway.common.util.units import count, rate, size, span
from gateway.manage.delivery import queued
from gateway.manage.delivery.queued import losses
from gateway.manage.wording import pair_text
from gateway.web.render import Values
from gateway.web.views import replays
from gateway.web.views.history import Chart, RecentFigures, chart
from gateway.web.views.names import named
from gateway.web.views.times import clock_of, localized

SESSION_ROWS: Final = 50
FILTERS_MAX: Final = 200  # shown of a session
MEMBERS_MAX: Final = 100  # of a group
_OWN_CONNECTION: Final = re.compile(r"(dis)?connected client 'forebay-browser-[0-9a-f]+' from management API")
LOG_ROWS: Final = 200


def diagnostics(report: Report, history: RecentFigures) -> Values:
    status = report["status"]
    store, queue, drain = status["store"], status["queue"], status["drain"]
    fill = min(1.0, store["used_bytes"] / store["max_bytes"]) if store["max_bytes"] else 0.0
    written = history.series.get("written")
    per_day = sum(written.points) / len(written.points) * 86_400 if written is not None and written.points else 0.0
    return {
        "status": status,
        "rates": history.rates,
        "drops": [(reason, total) for reason, total in Counter(status["drops"]).most_common() if total],
        "dropped_before": report["before"]["drops"],
        "queued": count(queued.in_gateway(status)),
        "nodes": report["sparkplug"],
        "received": _all(status, "received_qos"),
        "sent": _all(status, "sent_qos"),
        "queued_bytes": queued.size_text(queue["bytes"], status["inflight"]),
        "queue_chart": chart(history.series.get("queue")),
        "oldest": span(queue["oldest_ms"]) if queued.has_backlog(status) else "",
        "delayed": _delayed(status.get("delayed")),
        "fill": fill,
        "percent": percent(store["used_bytes"], store["max_bytes"]),
        "per_day": size(int(per_day)),
        "wear": _wear(status.get("wear")),
        "pair": pair_text.brief(status["pair"]) if "pair" in status else "",
        "eta": "" if drain["eta_s"] is None and not drain["messages_s"] else eta(drain["eta_s"]),
    }


def sessions(report: Report, history: RecentFigures) -> Values:
    longest_first = sorted(report["sessions"], key=queued.in_session, reverse=True)
    rows = [session_row(row, chart(history.sessions.get(row["client_id"]), 60)) for row in longest_first]
    hosts = {row["session"]: row for row in report["status"].get("replays", [])}
    for row in rows:
        if host := hosts.get(row["id"]):  # its session never connects
            here = host["state"] in ("live", "replaying")
            row |= {"owner": replays.title(host), "state": "here" if here else "away"}
    total = report["status"]["sessions"]["total"]
    return {"rows": rows[:SESSION_ROWS], "more": max(0, total - SESSION_ROWS)}


def session_row(row: SessionRow, drawn: Chart) -> Values:
    """Return the template values of a session or shared group."""
    group = row["kind"] == "group"
    kind = "group" if group else "service" if kind_of(row["client_id"]) == SERVICE else ""  # neither connects
    messages, drain_rate = queued.in_session(row), row.get("drained_s")  # messages per second
    return {
        "session": row,
        "id": row["client_id"],
        "name": named(row["client_id"]) or "(no name)",
        "chart": drawn,
        "state": kind or ("here" if row["connected"] else "away"),
        "owner": f"user {user}" if (user := row.get("user")) else "",
        "queued": count(messages),
        "bytes": queued.size_text(row["queue_bytes"], row["inflight"]),
        "oldest": span(row["oldest_ms"]) if messages else "",
        "rate": None if drain_rate is None else rate(drain_rate),
        "eta": eta(row.get("eta_s")) if drain_rate is not None else "",
        "dropped": count(sum(row["drops"].values())),
        "lost": losses(row["drops"]),
        "ends": _ends(row),
    }


def session(row: SessionRow, history: RecentFigures) -> Values:
    shown = session_row(row, chart(history.sessions.get(row["client_id"])))
    return shown | {"filters": subscriptions_of(row), "filters_max": FILTERS_MAX, "members_max": MEMBERS_MAX}


def log(lines: list[LogLine], wanted: str = "") -> Values:
    """Return the last lines whose level or text contains ``wanted``, in any case.

    The connections with which these pages watch values are shown only in a search.
    """
    found = [(n, at, level, text) for n, at, level, text in lines if wanted.casefold() in f"{level} {text}".casefold()]
    if not wanted:
        found = [(n, at, level, text) for n, at, level, text in found if not _OWN_CONNECTION.match(text)]
    rows: list[Values] = [
        {"number": n, "at": clock_of(at), "level": level, "text": localized(text)}
        for n, at, level, text in found[-LOG_ROWS:]
    ]
    return {"lines": rows[::-1], "earlier": rows[0]["number"] - 1 if rows else 0}


def percent(part: float, whole: float) -> str:
    if not whole:
        return "0 %"
    share = 100 * part / whole
    return "< 1 %" if 0 < share < 1 else f"{share:.0f} %"


def eta(seconds: int | None) -> str:
    return "no estimate" if seconds is None else f"empty in {span(seconds * 1000)}"


def _wear(wear: WearStatus | None) -> str:
    """Describe the remaining life of the storage, if it is known."""
    if not wear or wear["life_left"] is None:
        return ""
    years = "" if wear["years_left"] is None else f", {units.years(wear['years_left'])} at this rate"
    return f"{percent(wear['life_left'], 1)}{years}"


def _delayed(row: DelayedStatus | None) -> str:
    if not row or not row["messages"]:
        return ""
    return f"{count(row['messages'])}, the next in {span(row['next_ms'] or 0)}"


def _all(status: Status, prefix: str) -> str:
    return count(sum(status["counters"][f"{prefix}{qos}"] for qos in range(3)))


def _ends(row: SessionRow) -> str:
    if not row["persistent"]:
        return "on disconnect"
    if row["expiry_s"] == "never":
        return "never"
    if row["connected"]:
        return f"{span(row['expiry_s'] * 1000)} after disconnect" if row["expiry_s"] else "on disconnect"
    return "never" if row["expires_in_ms"] is None else f"in {span(row['expires_in_ms'])}"
