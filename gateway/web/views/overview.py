"""Template values for the Overview: the flow from the sources through the basin to the destinations, and the guide."""

import math
from collections.abc import Sequence
from typing import Final

from gateway.common.status.broker import Report
from gateway.common.status.sessions import SessionRow
from gateway.common.util.units import count, rate, size, span
from gateway.manage.delivery import queued
from gateway.manage.wording.buffer_text import room_for_outage
from gateway.web.outage_test import Progress
from gateway.web.render import Values
from gateway.web.views.history import RecentFigures, chart
from gateway.web.views.machines import Machine
from gateway.web.views.names import named
from gateway.web.views.rows import Row, worst_first
from gateway.web.views.status import eta, percent

DESTINATIONS_SHOWN: Final = 4
BASIN_FLOOR: Final = 142  # of the drawing
BASIN_DEPTH: Final = 128
PASSED_SHOWN_MS: Final = 86_400_000  # then the guide is gone


def tank(report: Report, destinations: list[Row], sessions: Sequence[SessionRow]) -> Values:
    """The number in the tank is the sum of the destinations' rows. ``sessions`` are those that the rows rest on."""
    listed = {queue.client_id for row in destinations for queue in row.queues}
    elsewhere = sum(row["queue_messages"] for row in sessions if row["client_id"] not in listed)
    status = report["status"]
    store, queue, drain = status["store"], status["queue"], status["drain"]
    fill = min(1.0, store["used_bytes"] / store["max_bytes"]) if store["max_bytes"] else 0.0
    history = store.get("history")
    has_backlog = queued.has_backlog(status)
    # not to scale: a typical small backlog would be invisible
    level = max(math.sqrt(fill), 0.15 if has_backlog else 0.07)
    return {
        "queued": count(sum(row.queued for row in destinations)),
        "elsewhere": count(elsewhere) if elsewhere else "",
        "oldest": span(queue["oldest_ms"]) if has_backlog else "",
        "surface": f"{BASIN_FLOOR - level * BASIN_DEPTH:.0f}",
        "lasts": room_for_outage(status),
        "percent": percent(store["used_bytes"], store["max_bytes"]),
        "budget": size(store["max_bytes"]),
        "has_holes": bool(history and history["holes"]),
        "eta": eta(drain["eta_s"]) if drain["eta_s"] else "",
    }


def inflow(machines: Sequence[Machine], history: RecentFigures) -> Values:
    return {
        "rate": rate(history.averages.get("in", 0)),
        "chart": chart(history.series.get("in"), 60),
        "total": len(machines),
        "sending": sum(machine.is_sending for machine in machines),
    }


def outflow(destinations: Sequence[Row], history: RecentFigures) -> Values:
    """Those with trouble come first. A destination that takes values counts as working, even if it has a gap."""
    return {
        "rate": rate(history.averages.get("delivered", 0)),
        "rows": worst_first(destinations)[:DESTINATIONS_SHOWN],
        "total": len(destinations),
        "working": sum(row.is_sending for row in destinations),
    }


def guide(
    has_source: bool,
    has_values: bool,
    has_destination: bool,
    has_delivered: bool,
    notifies: bool,
    test: Progress,
    now: int,
) -> Values | None:
    """Return the first steps and their ticks, or None once the gateway is commissioned."""
    if test.passed and now - test.passed > PASSED_SHOWN_MS:
        return None
    done = [has_destination, has_source or has_values, has_delivered, notifies, bool(test.passed)]
    return {
        "done": done,
        "next": done.index(False) if False in done else -1,
        "is_open": not all(done[:3]),
        "has_values": has_values,
        "has_destination": has_destination,
        "test": test,
        "tested": named(test.queue),
        "minutes": test.waited_ms // 60_000,
    }
