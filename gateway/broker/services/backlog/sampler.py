"""Choose the points of the backlog plots, so that a steady gateway writes nothing and a restless one little."""

from collections.abc import Iterable
from typing import Final, final

from gateway.broker.services.backlog.backlog_log import CLIENT_ID_CHARS_MAX, INTERVAL_MS, QUEUES_MAX, Point
from gateway.common.status.sessions import SessionRow
lazy from gateway.broker.core.router import Router
lazy from gateway.broker.features.outcome_port import OutcomePort
lazy from gateway.broker.features.source_port import SourcePort

VISITS_MAX: Final = 500  # queues that one sample searches for a new backlog
WAITED_MS: Final = 2000  # younger messages are merely under way
UNACKNOWLEDGED_MS: Final = 30_000  # and so are younger sent ones: Telegraf acknowledges every ten seconds
SHARP_CHANGE: Final = 0.1  # of the last point's size; it is recorded at once while there is credit
CREDIT_MAX: Final = 100  # such points of one queue; an interval without a point earns one


def held_up(row: SessionRow) -> int:
    """Count the sent messages that belong to the backlog. An output without its database holds thousands."""
    return row["inflight"] if row["oldest_ms"] >= UNACKNOWLEDGED_MS else 0


@final
class _Followed:
    def __init__(self, last: Point) -> None:
        self.last = last  # in the file
        self.peak = last  # since then
        self.credit = CREDIT_MAX
        self.sid: int | None = None  # known once the search has visited it

    def take(self, point: Point, ends_interval: bool) -> Point | None:
        """Return the point to record, if any."""
        if point.bytes > self.peak.bytes:
            self.peak = point
        is_sharp = abs(point.bytes - self.last.bytes) > SHARP_CHANGE * self.last.bytes
        if is_sharp and self.credit:
            self.credit -= 1
        elif not ends_interval:
            return None
        elif self.peak.bytes > max(self.last.bytes, point.bytes):  # it has come and gone within the interval
            point = self.peak
        elif point.messages == self.last.messages:
            self.credit = min(self.credit + 1, CREDIT_MAX)
            return None
        self.last = self.peak = point
        return point

    def is_at_rest(self) -> bool:
        return not self.peak.messages and self.credit == CREDIT_MAX


@final
class Sampler:
    """Follows up to QUEUES_MAX queues that have a backlog. ``recorded`` has the last points of the previous run."""

    def __init__(self, router: Router, recorded: Iterable[tuple[str, Point]], now: int) -> None:
        self._router = router
        unfinished = [(client_id, point) for client_id, point in recorded if point.messages]
        self._followed = {client_id: _Followed(point) for client_id, point in unfinished[-QUEUES_MAX:]}
        self._unvisited: list[int] = []
        self._interval_began = now

    def sample(self, now: int, utc: int) -> dict[str, list[Point]]:
        """Return the new points by client id. ``now`` is monotonic."""
        self._search(utc)
        ends_interval = now - self._interval_began >= INTERVAL_MS  # for all queues at once, so that it is one write
        if ends_interval:
            self._interval_began = now
        points: dict[str, list[Point]] = {}
        for client_id, queue in list(self._followed.items()):
            if (point := queue.take(self._measure(client_id, queue.sid, now, utc), ends_interval)) is not None:
                points[client_id] = [point]
            if queue.is_at_rest():
                del self._followed[client_id]
        return points

    def _measure(self, client_id: str, sid: int | None, now: int, utc: int) -> Point:
        row = self._router.session(client_id, now)
        if row is None or row["oldest_ms"] < WAITED_MS:
            return Point(utc, 0, 0)
        messages, size = row["queue_messages"] + held_up(row), row["queue_bytes"]
        if held_up(row) and sid is not None and (session := self._router.port(OutcomePort).session(sid)) is not None:
            size = max(size, sum(backlog.bytes for backlog in session.backlogs()))
        return Point(utc, messages, max(size, 1) if messages else 0)

    def _search(self, utc: int) -> None:
        """Visit some queues in turn."""
        port = self._router.port(OutcomePort)
        self._unvisited = self._unvisited or port.sids()
        visited, self._unvisited = self._unvisited[:VISITS_MAX], self._unvisited[VISITS_MAX:]
        for sid in visited:
            if port.queues.is_empty(sid):
                continue
            session = port.session(sid)
            is_declared = session is not None and self._router.port(SourcePort).is_declared(session)
            if not is_declared and len(self._followed) >= QUEUES_MAX // 2:  # the rest is for declared ones
                continue
            if len(self._followed) >= QUEUES_MAX:
                return
            subscriber = port.subscriber(sid)
            if subscriber is not None and len(subscriber.name) <= CLIENT_ID_CHARS_MAX:
                self._followed.setdefault(subscriber.name, _Followed(Point(utc, 0, 0))).sid = sid
