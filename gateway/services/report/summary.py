"""Build the completeness report of a period from the stored rows. It runs outside the broker."""

import gc
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from functools import cache, lru_cache
from typing import Final, NamedTuple, final

from gateway.core.base.name_patterns import matches
from gateway.core.base.uplink_config import HOST_STREAM_ID, REPLAY_PREFIX, SESSION_PREFIX, STREAM_PREFIX
from gateway.core.model.outcomes import CONFIRMED, DEAD, HOUR_MS, JOIN_MS, LOST, REQUEUED, UNCERTAIN, UNCONFIRMED
from gateway.services.report import sources
from gateway.services.report.archive import Row, stored_rows
from gateway.services.report.records import ALL, INTERRUPTIONS, Interval, Key, Records, joined
from gateway.services.report.state import (
    ENGINE,
    NEVER,
    SERVICE,
    SPARKPLUG_HOST,
    Destination,
    Previous,
    Queued,
    State,
    since_last_run,
    stored_destinations,
    stored_state,
)
from gateway.status.report import (
    COMPLETE,
    CONNECTION,
    CRASH,
    GATEWAY_DOWN,
    INCOMPLETE,
    NO_RECORDS,
    NO_SESSION,
    PENDING,
    SENT,
    UNKNOWN,
    VERDICTS,
    DestinationRow,
    GapRow,
    InterruptionRow,
    Report,
    Totals,
)

PADDING_MS: Final = 1000  # a device's own time differs a little from the arrival time
NO_END: Final = NEVER
_QUEUED: Final = 4  # the index after the stored totals
_DECLARED_ID: Final = 2**53  # above those of all stored destinations


class UnknownDestinationError(LookupError):
    """No destination has that name."""


class Declared(NamedTuple):
    """A collector in the settings that needs a persistent session."""

    user: str
    client_id: str  # a pattern
    topics: list[str]


@dataclass(frozen=True)
class Query:
    first: int
    last: int = NO_END
    destination: str = ""
    source: str = ""
    strict: bool = False
    hours: bool = False
    host_id: str = ""  # another name for the destination of the local Sparkplug host
    collectors: tuple[Declared, ...] = ()


class Stored(NamedTuple):
    """The rows of the report. A running broker adds its ``queues``; of a stopped one, ``previous`` is known."""

    rows: Mapping[str, bytes]
    now: int
    queues: list[Queued] | None = None
    previous: Previous | None = None


class _Gap(NamedTuple):
    id: int
    source: str
    cause: str
    kind: int
    first: int
    last: int
    messages: int
    merged: int


def summarize(stored: Stored, query: Query) -> Report:
    """Raises UnknownDestinationError."""
    collects = gc.isenabled()
    gc.disable()  # the many small objects have no cycles, and looking for some would take most of the time
    try:
        return _Summary(stored, query).report()
    finally:
        if collects:
            gc.enable()


def open_gaps(stored: Stored, query: Query) -> list[GapRow]:
    """Return the gaps that count against the gateway's health."""
    return summarize(stored, query)["gaps"]


@final
class _Summary:
    def __init__(self, stored: Stored, query: Query) -> None:
        self._query, self._now, self._running = query, stored.now, stored.queues is not None
        found = stored_state(stored.rows)
        self._state = found or State()
        self._destinations = stored_destinations(stored.rows)
        self._add_declared()
        self._totals: dict[int, dict[int, list[int]]] = {}  # by destination and hour
        self._intervals: dict[Key, list[Interval]] = {}
        rows = stored_rows(stored.rows)
        self._read(rows)
        if stored.previous is not None and stored.previous.alive is not None:
            self._add(since_last_run(found, rows, stored.previous, stored.previous.alive, stored.now))
        self._add(self._open_gaps())
        coarse = [row for row in rows if row.detail and self._touches(row.first, row.last)]
        self._merged_before = min(max(row.last for row in coarse), stored.now) if coarse else None
        stopped = [queue._replace(connected=False, backlog=bool(queue.waiting)) for queue in self._state.queues]
        self._queues = {queue.id: queue for queue in (stopped if stored.queues is None else stored.queues)}
        # After a crash, the queues may hold more than was saved.
        self._queues_known = stored.previous is None or not stored.previous.crashed
        self._upstream = [one for one in self._destinations.values() if one.kind in (SERVICE, ENGINE)]
        self._from_source: Callable[[int, str], bool] = cache(self._may_be_from_source)
        self._feeds_service: Callable[[str], bool] = cache(self._is_service_input)

    def _add_declared(self) -> None:
        """Add the collectors that have had no persistent session since they were declared, and so have no records."""
        known = [one for one in self._destinations.values() if one.kind == "session"]
        for id, (user, client_id, topics) in enumerate(self._query.collectors, _DECLARED_ID):
            own = [one for one in known if one.user == user or matches(one.name, client_id)]
            if not own:
                since = min(self._state.began, self._now)
                missing = {sources.common(topics): (NO_SESSION, since)}
                self._destinations[id] = Destination(id, client_id, since, user=user, topics=topics, missing=missing)
            elif all(one.end and not one.missing for one in own):
                latest = max(own, key=lambda one: one.end)
                latest.missing = {sources.common(topics): (NO_SESSION, min(latest.end, self._now))}

    def _touches(self, first: int, last: int) -> bool:
        return first - PADDING_MS <= self._query.last and last + PADDING_MS >= self._query.first

    def _read(self, rows: list[Row]) -> None:
        """Read the rows of the period, and those that can continue or close its gaps."""
        first, last = self._query.first, self._query.last
        while near := [row for row in rows if row.first - JOIN_MS <= last and row.last + JOIN_MS >= first]:
            rows = [row for row in rows if row not in near]
            for row in near:
                self._add(row.records())
            for (_, _, _, kind), intervals in self._intervals.items() if rows else ():
                for one in intervals if kind != UNCERTAIN else ():
                    if one[0] - JOIN_MS <= last and one[1] + JOIN_MS >= first:
                        first, last = min(first, one[0]), max(last, one[1])

    def _add(self, records: Records) -> None:
        first, last = self._query.first // HOUR_MS, self._query.last // HOUR_MS
        for (id, hour, hours), counts in records.totals.items():
            if hour <= last and hour + hours > first:
                by_hour = self._totals.setdefault(id, {})
                known = by_hour.get(hour)
                by_hour[hour] = [*counts, 0] if known is None else [*map(int.__add__, known, counts), 0]
        for key, intervals in records.intervals.items():
            self._intervals.setdefault(key, []).extend(intervals)

    def _open_gaps(self) -> Records:
        found = Records()
        if self._state.expired:
            found.add((ALL, sources.ANY, NO_RECORDS, UNCERTAIN), 0, self._state.expired)
        for one in self._destinations.values():
            for source, (cause, since) in one.missing.items():
                found.add((one.id, source, cause, UNCERTAIN), since, self._now)
        return found

    # Gaps

    def _gaps(self) -> Iterator[_Gap]:
        """Yield the gaps and interruptions of the period, less what has closed them."""
        closing: dict[tuple[int, int], dict[str, list[Interval]]] = {}
        for (id, source, _, kind), intervals in self._intervals.items():
            if kind in (REQUEUED, CONFIRMED):
                known = closing.setdefault((id, DEAD if kind == REQUEUED else UNCONFIRMED), {}).setdefault(source, [])
                known.extend(list(one) for one in intervals)
        left: dict[Key, list[Interval]] = {}
        for (id, source, cause, kind), intervals in self._intervals.items():
            if kind in (REQUEUED, CONFIRMED):
                continue
            if (id, kind) in closing:
                intervals = _still_open(joined(intervals, JOIN_MS), source, closing[id, kind])
            left.setdefault((id, source, cause, LOST if kind == UNCONFIRMED else kind), []).extend(intervals)
        for key, intervals in left.items():
            if self._from_source(key[0], key[1]):
                for first, last, messages, merged in joined(intervals, JOIN_MS):
                    if self._touches(first, last):
                        yield _Gap(*key, first, last, messages, merged)

    def _may_be_from_source(self, id: int, source: str) -> bool:
        """A service publishes under other topics than it reads, so its gaps can concern any source that it does not
        read.
        """
        name = self._query.source
        if not name or sources.selected_by(source, name):
            return True
        services = [one for one in self._upstream if one.kind == SERVICE and id in (one.id, ALL)]
        return any(
            any(sources.concerns(source, topic) for topic in one.topics)
            and not any(
                sources.selected_by(topic, name) for topic in one.topics if not topic.startswith(sources.SPARKPLUG)
            )
            and not (source.startswith(sources.SPARKPLUG) and name.count("/") <= 1)
            for one in services
        )

    def _is_service_input(self, source: str) -> bool:
        services = (one for one in self._upstream if one.kind == SERVICE)
        return any(sources.concerns(source, topic) for one in services for topic in one.topics)

    def _applies(self, gap: _Gap, one: Destination) -> bool:
        """Tell whether a gap of no or another destination, or an interruption, can have cost this one messages."""
        if gap.last < one.start or (one.end and not one.missing and gap.first > one.end):
            return False
        owner = self._destinations.get(gap.id)
        if owner is not None and owner.kind == SERVICE:
            return one.kind != SERVICE or any(topic.startswith(sources.SPARKPLUG) for topic in one.topics)
        if owner is not None and one.kind != "session":  # only applications read from an engine
            return False
        return self._feeds_service(gap.source) or any(sources.concerns(gap.source, topic) for topic in one.topics)

    def _may_get_source(self, one: Destination) -> bool:
        """Tell whether a destination subscribes to the query's source, or a service may pass that on to it."""
        name = self._query.source
        services = [other for other in self._upstream if other.kind == SERVICE]
        # Mapped data reaches only the readers of Sparkplug or decoded topics.
        readers = [one, *services] if any(map(_reads_sparkplug, [one, *services])) else [one]
        return not name or any(sources.selected_by(topic, name) for reader in readers for topic in reader.topics)

    def _ongoing(self) -> Iterator[_Gap]:
        offline = [(source, cause, since) for source, (cause, since) in self._state.offline.items()]
        offline += [(sources.common(topics), CONNECTION, since) for topics, since in self._state.cut_off.values()]
        for source, cause, since in (*offline, *self._state.lapses):
            if self._touches(since, self._now) and self._from_source(INTERRUPTIONS, source):
                yield _Gap(INTERRUPTIONS, source, cause, UNCERTAIN, since, max(since, self._now), 0, 0)

    # The report

    def _selected(self) -> list[Destination]:
        name, everyone = self._query.destination, list(self._destinations.values())
        if not name:
            return everyone
        aliases = {SESSION_PREFIX + name, REPLAY_PREFIX + name, STREAM_PREFIX + name}
        aliases |= {HOST_STREAM_ID} if name == self._query.host_id else set()
        exact = [one for one in everyone if one.name == name or one.name in aliases]
        found = exact
        if all(one.end for one in exact):
            found = exact + [one for one in everyone if one.user == name and one.kind == "session" and one not in exact]
        if not found:
            raise UnknownDestinationError(name)
        return found

    def report(self) -> Report:
        query, selected = self._query, self._selected()
        found, ongoing = list(self._gaps()), list(self._ongoing())
        interruptions = [gap for gap in found if gap.id == INTERRUPTIONS and gap.cause != CRASH] + ongoing
        gaps = [gap for gap in found if gap.id != INTERRUPTIONS]
        own: dict[int, list[_Gap]] = {}
        for gap in gaps:
            own.setdefault(gap.id if gap.id in self._destinations else ALL, []).append(gap)
        shared = own.get(ALL, []) + [gap for one in self._upstream for gap in own.get(one.id, [])]
        shared.sort(key=lambda gap: gap.kind == UNCERTAIN)
        rows = []
        for one in selected:
            causes = own.get(one.id, []) + _first(gap for gap in shared if self._applies(gap, one))
            if query.strict:
                causes += _first(gap._replace(kind=LOST) for gap in interruptions if self._applies(gap, one))
            if (row := self._row(one, causes)) is not None:
                rows.append(row)
        verdicts = [row["verdict"] for row in rows]
        if not any(query.destination or row["kind"] != SERVICE for row in rows):  # a service only passes data on
            verdicts.append(UNKNOWN)
        if query.destination:
            ids = {one.id for one in selected}
            gaps = [gap for id in ids for gap in own.get(id, [])]
            gaps += [gap for gap in shared if gap.id not in ids and any(self._applies(gap, one) for one in selected)]
            interruptions = [gap for gap in interruptions if any(self._applies(gap, one) for one in selected)]
        verdicts += [_verdict_of(gaps), *([INCOMPLETE] if query.strict and interruptions else [])]
        still = set(ongoing)
        return {
            "verdict": min(verdicts, key=VERDICTS.index),
            "from": query.first,
            "to": max(self._now, query.first) if query.last == NO_END else query.last,
            "running": self._running,
            "merged_before": self._merged_before,
            "totals_exact": not any(gap.id == INTERRUPTIONS and gap.cause == CRASH for gap in found),
            "destinations": sorted(rows, key=lambda row: row["name"]),
            "gaps": [self._gap_row(gap) for gap in sorted(gaps, key=lambda gap: (gap.first, gap))],
            "interruptions": [
                self._interruption_row(gap, gap in still) for gap in sorted(interruptions, key=lambda gap: gap.first)
            ],
        }

    def _has_backlog(self, id: int) -> bool:
        queue = self._queues.get(id)
        return queue is not None and queue.backlog and any(self._touches(*one[:2]) for one in queue.waiting)

    def _row(self, one: Destination, gaps: list[_Gap]) -> DestinationRow | None:
        """Return a destination's row, or None if the period or the source is not its own."""
        query, hours, queue = self._query, self._totals.get(one.id, {}), self._queues.get(one.id)
        if queue is not None:
            done = 1 if one.kind == SPARKPLUG_HOST else 0
            for index, ranges in ((_QUEUED, queue.waiting), (done, queue.handled)):
                for first, last, count in ranges:
                    if count and self._touches(first, last):
                        hour = max(min(last, query.last), query.first) // HOUR_MS
                        hours.setdefault(hour, [0, 0, 0, 0, 0])[index] += count
        end = one.end if one.end and not one.missing else NO_END
        backlog = self._has_backlog(one.id) or (not one.end and self._has_backlog(ALL))
        existed = one.start <= query.last and min(end, self._now + PADDING_MS) >= query.first
        if not gaps and not ((backlog or existed) and self._may_get_source(one)):
            return None
        first = min(max(query.first, one.start), query.last)
        totals = _totals(first, [sum(column) for column in zip([0] * 5, *hours.values(), strict=True)])
        verdicts = [_verdict_of(gaps)]
        if not self._queues_known and not one.end:
            verdicts.append(UNKNOWN)
        if backlog or any(self._has_backlog(other.id) for other in self._upstream if not one.end):
            verdicts.append(PENDING)
        if totals["sent"] or any(counts[1] for counts in self._totals.get(ALL, {}).values()):
            verdicts.append(SENT)
        return {
            "name": one.name,
            "kind": one.kind,
            **totals,
            "to": max(first, min(end, self._now if query.last == NO_END else query.last)),
            "ended": bool(one.end),
            "connected": queue is not None and queue.connected,
            "backlog": backlog,
            "verdict": min(verdicts, key=VERDICTS.index),
            "hours": [_totals(hour * HOUR_MS, hours[hour]) for hour in sorted(hours)] if query.hours else [],
        }

    def _gap_row(self, gap: _Gap) -> GapRow:
        owner = self._destinations.get(gap.id)
        return {
            "destination": None if owner is None else owner.name,
            "source": _shown(gap.source),
            "from": max(gap.first - PADDING_MS, 0),
            "to": gap.last + PADDING_MS,
            "cause": gap.cause,
            "messages": None if gap.kind == UNCERTAIN else gap.messages,
            "dead_lettered": gap.kind == DEAD,
            "merged": bool(gap.merged),
        }

    def _interruption_row(self, gap: _Gap, ongoing: bool) -> InterruptionRow:
        down = gap.cause == GATEWAY_DOWN and not self._running and gap.last >= self._now
        return {
            "source": _shown(gap.source), "from": max(gap.first - PADDING_MS, 0), "to": gap.last + PADDING_MS,
            "cause": gap.cause, "ongoing": ongoing or down,
        }  # fmt: skip


@lru_cache(maxsize=4096)
def _shown(source: str) -> str:
    return sources.node_of(source) or source


def _reads_sparkplug(one: Destination) -> bool:
    return any(sources.concerns(sources.SPARKPLUG + "#", topic) for topic in one.topics)


def _first(gaps: Iterator[_Gap]) -> list[_Gap]:
    found = next(gaps, None)
    return [] if found is None else [found]


def _verdict_of(gaps: list[_Gap]) -> str:
    return INCOMPLETE if any(gap.kind != UNCERTAIN for gap in gaps) else UNKNOWN if gaps else COMPLETE


def _totals(first: int, counts: list[int]) -> Totals:
    acknowledged, sent, dropped, dead, queued = [max(count, 0) for count in counts]
    return {
        "from": first, "received": acknowledged + sent + queued + dead + dropped, "acknowledged": acknowledged,
        "sent": sent, "queued": queued, "dead_lettered": dead, "dropped": dropped,
    }  # fmt: skip


def _still_open(intervals: list[Interval], source: str, closing: dict[str, list[Interval]]) -> list[Interval]:
    """Subtract the closing intervals from the gaps that contain them, each by as many messages as it counts."""
    wide = source.endswith("#") and not sources.node_of(source)
    own = [
        one
        for name in (closing if wide else [source])
        if sources.concerns(name, source)
        for one in closing.get(name, [])
    ]
    found = []
    for first, last, messages, merged in intervals:
        for one in own:
            if one[2] and first <= one[0] and one[1] <= last:
                closed = min(messages, one[2])
                messages, one[2] = messages - closed, one[2] - closed
        if messages:
            found.append([first, last, messages, merged])
    return found
