"""Plot each destination's backlog over time, in bytes, against the limit of its queue."""

from collections.abc import Iterable, Iterator, Mapping
from typing import Final, NamedTuple

from gateway.broker.services.backlog.backlog_log import INTERVAL_MS, BacklogLog, Point
from gateway.broker.services.backlog.sampler import held_up
from gateway.common.base.wording import plural
from gateway.common.status.sessions import SessionRow
from gateway.common.util.units import count, size, span
from gateway.manage.delivery import queued
from gateway.web.views import times
from gateway.web.views.rows import Row
from gateway.web.views.status import percent

HOUR_MS: Final = 3_600_000
WIDTH: Final = 600  # of a plot's box
HEIGHT: Final = 100
COLUMNS: Final = 150  # each shows its highest and its last point
TICKS: Final = 4
SHORTEST_MS: Final = 30_000
LIMIT_IN_SIGHT: Final = 10  # a limit is drawn to scale if the peak is at least this part of it
RESTARTS_MAX: Final = 12


class Period(NamedTuple):
    name: str
    ms: int


PERIODS: Final = {
    "1h": Period("Hour", HOUR_MS),
    "6h": Period("6 hours", 6 * HOUR_MS),
    "24h": Period("Day", 24 * HOUR_MS),
    "7d": Period("Week", 168 * HOUR_MS),
}
DEFAULT_PERIOD: Final = "1h"


class Mark(NamedTuple):
    x: str  # in percent
    text: str
    is_crash: bool = False


class Plot(NamedTuple):
    row: Row  # the destination
    client_id: str
    title: str
    line: str  # the points of an SVG line in a box of WIDTH x HEIGHT
    top: str  # the size at the top of the box
    limit_y: str  # "" if the limit is far above the box
    limit: str
    peak: str  # "" if there was no backlog
    peak_bytes: int
    ticks: list[Mark]
    restarts: list[Mark]


class _Window(NamedTuple):
    first: int
    last: int

    def share(self, time: int) -> float:
        return (time - self.first) / (self.last - self.first)

    def mark(self, time: int, text: str, is_crash: bool = False) -> Mark:
        return Mark(f"{100 * self.share(time):.1f}%", text, is_crash)


def plots(
    rows: Iterable[Row], sessions: Mapping[str, SessionRow], log: BacklogLog, quota_bytes: int, period: Period, now: int
) -> list[Plot]:
    """Return a plot for each queue of the destinations, the highest first. None begins before the records do."""
    began = min((event.time for event in log.events), default=now)
    window = _Window(min(max(now - period.ms, began), now - SHORTEST_MS), now)
    ticks = list(_ticks(window))
    restarts = [
        window.mark(
            time, f"{'Start after a crash or power cut' if crashed else 'Restart'}: {times.clock_of(time)}", crashed
        )
        for time, crashed in log.restarts()
        if window.first <= time <= now
    ][-RESTARTS_MAX:]
    found = []
    for row in rows:
        for client_id, title in row.queues:
            if (session := sessions.get(client_id)) is None:
                continue
            points = _within(log.queues.get(client_id, []), session, window)
            peak = max(points, key=lambda point: (point.bytes, point.messages))
            limit_bytes = session.get("max_bytes") or quota_bytes
            is_in_sight = LIMIT_IN_SIGHT * peak.bytes >= limit_bytes > 0
            top = max(peak.bytes, limit_bytes if is_in_sight else 1)
            found.append(
                Plot(
                    row=row,
                    client_id=client_id,
                    title=title or row.name,
                    line=" ".join(_corners(points, window, top)),
                    top=size(top),
                    limit_y=_y(limit_bytes, top) if is_in_sight else "",
                    limit=_limit_text(session, quota_bytes),
                    peak=_peak_text(peak, limit_bytes) if peak.messages else "",
                    peak_bytes=peak.bytes,
                    ticks=ticks,
                    restarts=restarts,
                )
            )
    return sorted(found, key=lambda plot: -plot.peak_bytes)


def _within(recorded: list[Point], session: SessionRow, window: _Window) -> list[Point]:
    """Return the points of the window, with one at each of its ends."""
    before = max((point for point in recorded if point.time <= window.first), default=Point(0, 0, 0))
    inside = sorted(point for point in recorded if window.first < point.time < window.last)
    points = [before._replace(time=window.first), *inside]
    if held_up(session):  # only the record has their size
        backlog_bytes = max(session["queue_bytes"], points[-1].bytes)
        return [*points, Point(window.last, queued.in_session(session), backlog_bytes)]
    if points[-1].messages or session["oldest_ms"] >= INTERVAL_MS:  # the latter if the queue is not recorded
        messages = queued.in_session(session) if session["queue_messages"] else 0
        return [*points, Point(window.last, messages, session["queue_bytes"])]
    return [*points, Point(window.last, 0, 0)]


def _corners(points: list[Point], window: _Window, top: int) -> Iterator[str]:
    columns: dict[int, list[Point]] = {}
    for point in points:
        columns.setdefault(int(COLUMNS * window.share(point.time)), []).append(point)
    previous = points[0]
    for within in columns.values():
        for point in dict.fromkeys((max(within, key=lambda point: point.bytes), within[-1])):
            x = f"{WIDTH * window.share(point.time):.0f}"
            # Old points are thinned out, so only recent ones prove that nothing changed between them.
            steady_ms = max(
                2 * INTERVAL_MS, (window.last - previous.time) // 8, 2 * (window.last - window.first) // COLUMNS
            )
            if not previous.bytes or point.time - previous.time > steady_ms:
                yield f"{x},{_y(previous.bytes, top)}"
            yield f"{x},{_y(point.bytes, top)}"
            previous = point


def _y(backlog_bytes: int, top: int) -> str:
    return f"{HEIGHT * (1 - backlog_bytes / top):.0f}"


def _ticks(window: _Window) -> Iterator[Mark]:
    length = window.last - window.first
    layout = "%H:%M:%S" if length < HOUR_MS // 4 else "%H:%M" if length < 24 * HOUR_MS else "%a %H:%M"
    for number in range(TICKS):
        time = window.first + length * number // TICKS
        yield window.mark(time, times.local(time).strftime(layout))


def _limit_text(session: SessionRow, quota_bytes: int) -> str:
    own_bytes, age_s = session.get("max_bytes"), session.get("max_age_s")
    text = size(own_bytes) if own_bytes else f"{size(quota_bytes)}, shared by all queues"
    return f"{text}; messages older than {span(1000 * age_s)} are dropped" if age_s else text


def _peak_text(peak: Point, limit_bytes: int) -> str:
    messages = f"{count(peak.messages)} {plural(peak.messages, 'message')}"
    return f"{messages}, {size(peak.bytes)} ({percent(peak.bytes, limit_bytes)} of the limit)"
