"""Template values for the state and backlog of the declared collectors."""

from collections.abc import Sequence
from typing import Final

from gateway.core.base.name_patterns import matches
from gateway.manage.operations.collectors import CollectorRow
from gateway.settings.groups.collector import is_sparkplug
from gateway.status.sessions import SessionRow
from gateway.status.sparkplug import ReplayRow
from gateway.util.units import count, span
from gateway.web.render import Values
from gateway.web.views import replays

QUEUES_MAX: Final = 4  # shown of one collector


def with_queues(rows: list[CollectorRow], sessions: Sequence[SessionRow], hosts: Sequence[ReplayRow]) -> list[Values]:
    """Add to each collector the queues that the gateway holds for it: its sessions, and a primary host's replay."""
    by_user: dict[str | None, list[SessionRow]] = {}
    for session in sessions:
        by_user.setdefault(session.get("user"), []).append(session)
    found = []
    for row in rows:
        unnamed = [one for one in by_user.get(None, ()) if one["client_id"] == row["client_id"]]
        own = [one for one in by_user.get(row["name"], ()) if _is_collector(one, row)] + unnamed
        queues = [_replay(host) for host in hosts if _is_host(host, row, rows)]
        queues += [_session(one) for one in own if one["persistent"] or not queues]
        found.append({**row, "queues": queues[:QUEUES_MAX]})
    return found


def _is_collector(session: SessionRow, row: CollectorRow) -> bool:
    return any(matches(session["client_id"], one) for one in (row["client_id"], row.get("failover_client_id", "")))


def _is_host(host: ReplayRow, row: CollectorRow, rows: list[CollectorRow]) -> bool:
    """Match by name. If no collector has the host's name, the host is the Ignition that reads Sparkplug."""
    if host["uplink"] or any(one["name"] == host["primary_host"] for one in rows):
        return not host["uplink"] and row["name"] == host["primary_host"]
    return row["product"] == "ignition" and any(map(is_sparkplug, row["topics"]))


def _session(row: SessionRow) -> Values:
    waits = row["queue_messages"] + row["inflight"]
    backlog = f"{count(waits)} queued" + (f", oldest {span(row['oldest_ms'])}" if row["queue_messages"] else "")
    return {
        "id": row["client_id"], "name": row["client_id"], "state": "connected" if row["connected"] else "offline",
        "level": "good" if row["connected"] else "warn", "dropped": sum(row["drops"].values()),
        "backlog": backlog if row["persistent"] else "clean session: nothing is queued",
    }  # fmt: skip


def _replay(row: ReplayRow) -> Values:
    card = replays.card(row)
    return {
        "id": row["session"], "name": replays.title(row), "state": card["state"], "level": card["level"],
        "dropped": row["dropped"] + row["refused"], "backlog": f"{count(row['backlog'])} queued",
    }  # fmt: skip
