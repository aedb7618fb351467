"""Build the completeness report of a period from the stored rows. It runs outside the broker.

``_Summary`` reads the records that touch the period, and takes out the gaps that were cancelled or resent. It then
finds the destinations that each gap concerns: a gap before the queues, or in a service, concerns all that subscribe to
its topics. A destination's verdict is the worst that its gaps and its backlog give.
"""

import gc
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import cache, cached_property, lru_cache
from typing import Final, NamedTuple, final

from gateway.broker.core.model.outcomes import (
    ACKNOWLEDGED,
    CONFIRMED,
    DEAD,
    DEAD_LETTERED,
    DROPPED,
    HOUR_MS,
    JOIN_MS,
    LOST,
    REQUEUED,
    UNCERTAIN,
    UNCONFIRMED,
)
from gateway.broker.core.model.outcomes import SENT as SENT_TOTAL
from gateway.broker.services.report import sources, stops
from gateway.broker.services.report.archive import Row, stored_rows
from gateway.broker.services.report.closures import FILLING_PREFIX, Closed, Entry, entry_of, stored_ignored
from gateway.broker.services.report.records import (
    ALL,
    INTERRUPTIONS,
    Gap,
    Interval,
    Key,
    Records,
    join_distance,
    joined,
)
from gateway.broker.services.report.spans import Lifetime, Reach
from gateway.broker.services.report.state import (
    NEVER,
    RESTART_MS,
    Destination,
    OpenGap,
    Previous,
    Queued,
    State,
    Stop,
    add_downtime,
    since_last_run,
    stored_destinations,
    stored_state,
)
from gateway.broker.services.report.witness import stored_mark
from gateway.common.base.destinations import (
    DEAD_LETTERS,
    DECODED_ID,
    ENGINE,
    MAPPING_ID,
    SERVICE,
    SPARKPLUG_HOST,
    UPLINK,
    output_id,
    output_name,
    queues_of_uplink,
    replay_id,
    stream_id,
)
from gateway.common.base.name_patterns import matches
from gateway.common.status.drop_reasons import DAMAGED
from gateway.common.status.report import (
    COMPLETE,
    CONNECTION,
    CRASH,
    GATEWAY_DOWN,
    INCOMPLETE,
    INPUT_OFFLINE,
    INPUT_SHORTFALL,
    MISDATED,
    NO_DESTINATION,
    NO_RECORDS,
    NO_SESSION,
    ONLY_ACCEPTED,
    PENDING,
    POSSIBLE_DOUBLES,
    PROOF_ACKNOWLEDGED,
    PROOF_SENT,
    PROOF_STORED,
    REMOVED,
    RESTORE,
    SENT,
    SERVER_RESTART,
    TABLE_LOST,
    UNKNOWN,
    VERDICTS,
    DestinationRow,
    DoublesRow,
    FilledRow,
    GapRow,
    InterruptionRow,
    Report,
    Totals,
)
from gateway.common.util.working_hours import WorkingHours

PADDING_MS: Final = 1000  # a device's own time differs a little from the arrival time
NO_END: Final = NEVER
# After these, not even the lifetimes of the destinations are known.
_UNRECORDED: Final = (NO_RECORDS, RESTORE, DAMAGED)
# Health ignores these: there is nothing to do, or an alarm says what.
_NOTHING_TO_DO: Final = (GATEWAY_DOWN, SERVER_RESTART, INPUT_OFFLINE, INPUT_SHORTFALL, REMOVED)
# An hour's totals are a list: the four that are stored (ACKNOWLEDGED to DEAD_LETTERED), and the queued messages.
_QUEUED: Final = 4
_NAMES_MAX: Final = 50  # a source with more topics gets the gaps of their common prefix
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
    """What a report is asked for: a period in UTC ms, and optionally one destination or source."""

    first: int
    last: int = NO_END
    destination: str = ""
    source: str = ""
    strict: bool = False  # an interruption makes the verdict incomplete
    hours: bool = False  # list the totals of each hour
    host_id: str = ""  # another name for the destination of the local Sparkplug host
    collectors: tuple[Declared, ...] = ()
    decoded_prefix: str = ""
    remote_hosts: tuple[tuple[str, str], ...] = ()  # the id of each uplink's primary host, and the uplink's name
    clip: bool = False  # leave out the time before this gateway first recorded
    fixed_start: bool = False  # ``first`` was given as a time, so all time from then on needs records
    working_hours: tuple[tuple[str, WorkingHours], ...] = ()  # of the inputs that are off at times, by topic
    topics: tuple[str, ...] = ()  # of the source, if ``source`` is only its name

    @cached_property
    def source_names(self) -> list[str]:
        """The topics, nodes or prefixes that select the source; none for all sources."""
        if len(self.topics) > _NAMES_MAX:
            return [sources.common(self.topics)]
        return [sources.node_of(topic) or topic for topic in self.topics or [self.source] if topic]


class Stored(NamedTuple):
    """The rows of the report. A running broker adds its ``queues``; of a stopped one, ``previous`` is known."""

    rows: Mapping[str, bytes]
    now: int
    queues: list[Queued] | None = None
    previous: Previous | None = None


@dataclass(slots=True)
class _Cancellation:
    """Messages that were not lost after all, such as dead letters that were queued again."""

    first: int
    last: int
    messages: int  # those that have not been taken out of a gap yet


def summarize(stored: Stored, query: Query) -> Report:
    """Return the report. Raises UnknownDestinationError."""
    collects = gc.isenabled()
    gc.disable()  # the many small objects have no cycles, and looking for some would take most of the time
    try:
        return _Summary(stored, query).report()
    finally:
        if collects:
            gc.enable()


def open_gaps(stored: Stored, query: Query) -> list[GapRow]:
    """Return the gaps that count against the gateway's health."""
    return [gap for gap in summarize(stored, query)["gaps"] if gap["open"]]


def to_acknowledge(stored: Stored, query: Query, is_seen: Callable[[GapRow], bool] = lambda row: True) -> list[Entry]:
    """Return the open gaps, each with the messages that no acknowledgement has yet. Raises UnknownDestinationError."""
    summary = _Summary(stored, query)
    rows = [row for row in summary.report()["gaps"] if row["open"]]
    seen = [gap for gap, row in zip(summary.open, rows, strict=True) if is_seen(row)]
    return [entry_of(gap, max(gap.messages - summary.acknowledged.messages(gap), 0)) for gap in seen]


def to_fill(stored: Stored, query: Query) -> list[tuple[str, Gap]]:
    """Return the counted gaps of single destinations, with their names, less what a resend is filling already."""
    summary, filling = _Summary(stored, query), Closed(stored.rows, True, FILLING_PREFIX)
    return [
        (summary.destinations[gap.id].name, gap._replace(messages=left))
        for gap in summary.gaps()
        if gap.kind != UNCERTAIN and gap.id in summary.destinations
        if (left := gap.messages - filling.messages(gap)) > 0
    ]


def restore_gaps(stored: Stored, query: Query) -> list[tuple[str, Gap]]:
    """Return the gaps that restores have left, once for each destination and with its name."""
    summary = _Summary(stored, query)
    return [
        (destination.name, gap._replace(id=destination.id))
        for gap in summary.gaps()
        if gap.cause == RESTORE
        for destination in summary.receivers_at(gap.last)
        if gap.id in (ALL, destination.id)
    ]


def recorded_gaps(stored: Stored, query: Query, with_filled: bool = False) -> list[Gap]:
    """Return the gaps and interruptions, without judging whom they concern."""
    summary = _Summary(stored, query)
    gaps = list(summary.gaps())
    return gaps + summary.filled_gaps if with_filled else gaps


@final
class _Summary:
    """One report in the making. The constructor gathers the period's totals and intervals from three places: the stored
    rows, the end of a stopped broker's last run, and the gaps that are still open. ``report`` judges them.
    """

    def __init__(self, stored: Stored, query: Query) -> None:
        self._query, self._now, self._running = query, stored.now, stored.queues is not None
        found = stored_state(stored.rows)
        self._state = found or State()
        self.destinations = stored_destinations(stored.rows)
        self._mark, self._ignored = stored_mark(stored.rows), stored_ignored(stored.rows)
        self._filled, self.acknowledged = Closed(stored.rows, True), Closed(stored.rows, False)
        self.open: list[Gap] = []  # those of the last report
        self.filled_gaps: list[Gap] = []  # each with the number of its messages that were resent
        self._add_declared()
        self._totals: dict[int, dict[int, list[int]]] = {}  # by destination and hour
        self._intervals: dict[Key, list[Interval]] = {}
        rows = stored_rows(stored.rows)
        self._read(rows)
        if (previous := stored.previous) is not None and (previous.alive is not None or not previous.never_recorded):
            self._add(since_last_run(found, self._mark, rows, previous, previous.alive or stored.now, stored.now))
            cut_off = dict.fromkeys(self._state.stopped_sources, 0)
            self._state.stops.append(Stop(previous.alive or stored.now, stored.now, False, cut_off))
        self._add(self._open_gaps())
        self._add_repairs(stored.rows)
        # Totals that were merged to save room no longer tell which destination only had its messages sent.
        self._merged_sent = any(counts[SENT_TOTAL] for counts in self._totals.get(ALL, {}).values())
        coarse = [row for row in rows if row.detail and self._touches(row.first, row.last)]
        self._merged_before = min(max(row.last for row in coarse), stored.now) if coarse else None
        stopped = [queue._replace(connected=False, backlog=bool(queue.waiting)) for queue in self._state.queues]
        self._queues = {queue.id: queue for queue in (stopped if stored.queues is None else stored.queues)}
        # After a crash, the queues may hold more than was saved.
        self._queues_known = stored.previous is None or not stored.previous.crashed
        # The destinations that pass messages on to others, so that their gaps and backlogs concern those too.
        self._upstream = [
            destination for destination in self.destinations.values() if destination.kind in (SERVICE, ENGINE)
        ]
        self._from_source: Callable[[int, str], bool] = cache(self._may_be_from_source)
        self._has_backlog: Callable[[int], bool] = cache(self._is_waiting)

    def _add_declared(self) -> None:
        """Add the collectors that have had no persistent session since they were declared, and so have no records."""
        known = [destination for destination in self.destinations.values() if destination.kind == "session"]
        for id, (user, client_id, topics) in enumerate(self._query.collectors, _DECLARED_ID):
            own = [
                destination for destination in known if destination.user == user or matches(destination.name, client_id)
            ]
            if not own:
                since = min(self._state.began, self._now)
                missing = {sources.common(topics): OpenGap(NO_SESSION, since)}
                self.destinations[id] = Destination(
                    id, client_id, since, user=user, topics=topics, missing=missing, declared=True
                )
            elif all(destination.end and not destination.missing for destination in own):
                latest = max(own, key=lambda destination: destination.end)
                latest.declared = True
                latest.missing = {sources.common(topics): OpenGap(NO_SESSION, min(latest.end, self._now))}

    def _touches(self, first: int, last: int) -> bool:
        return first - PADDING_MS <= self._query.last and last + PADDING_MS >= self._query.first

    def _read(self, rows: list[Row]) -> None:
        """Read the rows of the period, and those that can continue or close its gaps."""
        first, last = self._query.first, self._query.last
        while near := [row for row in rows if row.first - JOIN_MS <= last and row.last + JOIN_MS >= first]:
            rows = [row for row in rows if row not in near]
            for row in near:
                self._add(row.records())
            if not rows:
                return
            for (_, _, _, kind), intervals in self._intervals.items():
                if kind == UNCERTAIN:
                    continue
                for interval in intervals:
                    if interval.first - JOIN_MS <= last and interval.last + JOIN_MS >= first:
                        first, last = min(first, interval.first), max(last, interval.last)

    def _add(self, records: Records) -> None:
        first, last = self._query.first // HOUR_MS, self._query.last // HOUR_MS
        for (id, hour, hours), counts in records.totals.items():
            if hour <= last and hour + hours > first:
                by_hour = self._totals.setdefault(id, {})
                known = by_hour.get(hour)
                by_hour[hour] = [*counts, 0] if known is None else [*map(int.__add__, known, counts), 0]
        for key, intervals in records.intervals.items():
            self._intervals.setdefault(key, []).extend(intervals)

    def _add_repairs(self, rows: Mapping[str, bytes]) -> None:
        """Add the rows that a database has lost: as a gap while the gateway resends them, and then as filled."""
        repairing = Records()
        for entry in Closed(rows, True, FILLING_PREFIX).of_cause(TABLE_LOST):
            repairing.add((entry.id, entry.source, TABLE_LOST, UNCERTAIN), entry.first, entry.last)
        self._add(repairing)
        for id, source, cause, first, last, messages in self._filled.of_cause(TABLE_LOST):
            if self._touches(first, last):
                self.filled_gaps.append(Gap(id, source, cause, UNCERTAIN, first, last, messages, 0))

    def _precedes_records(self) -> bool:
        return self._query.first < self._mark.first - PADDING_MS

    def _open_gaps(self) -> Records:
        """Return the gaps and downtimes that only the state has, and the times without records."""
        found = Records()
        for first, last, _ in self._state.downtimes:
            add_downtime(found, first, last)
        for stop in self._state.stops:
            stops.add_gaps(found, stop)
        if self._state.unrescued is not None:
            found.add((ALL, sources.ANY, NO_RECORDS, UNCERTAIN), *self._state.unrescued)
        if self._state.expired:
            found.add((ALL, sources.ANY, NO_RECORDS, UNCERTAIN), 0, self._state.expired)
        if (self._mark.inherited and not self._query.clip) or (self._query.fixed_start and self._precedes_records()):
            found.add((ALL, sources.ANY, NO_RECORDS, UNCERTAIN), 0, self._mark.first)
        for destination in self.destinations.values():
            for source, (cause, since) in destination.missing.items():
                found.add((destination.id, source, cause, UNCERTAIN), since, self._now)
        for source, cause, since in self._state.lapses:
            if cause == INPUT_OFFLINE:
                period, hours = (min(since, self._now), self._now), dict(self._query.working_hours).get(source)
                for first, last in [period] if hours is None else hours.within(*period):
                    found.add((ALL, source, cause, UNCERTAIN), first, last)
        return found

    # Gaps

    def gaps(self) -> Iterator[Gap]:
        """Yield the gaps and interruptions of the period, less what has closed them."""
        # by destination and the kind of gap that they cancel, and then by source
        closing: dict[tuple[int, int], dict[str, list[_Cancellation]]] = {}
        for (id, source, _, kind), intervals in self._intervals.items():
            if kind in (REQUEUED, CONFIRMED):
                known = closing.setdefault((id, DEAD if kind == REQUEUED else UNCONFIRMED), {}).setdefault(source, [])
                known.extend(_Cancellation(first, last, messages) for first, last, messages, _ in intervals)
        left: dict[Key, list[Interval]] = {}
        for (id, source, cause, kind), intervals in self._intervals.items():
            if kind in (REQUEUED, CONFIRMED):
                continue
            if (id, kind) in closing:
                intervals = _still_open(joined(intervals, JOIN_MS), source, closing[id, kind])
            left.setdefault((id, source, cause, LOST if kind == UNCONFIRMED else kind), []).extend(intervals)
        for key, intervals in left.items():
            id, source, _cause, _kind = key
            if self._from_source(id, source):
                for first, last, messages, merged in joined(intervals, join_distance(key, JOIN_MS)):
                    if self._touches(first, last):
                        yield from self._unfilled(Gap(*key, first, last, messages, merged))

    def _unfilled(self, gap: Gap) -> list[Gap]:
        """Take the messages that a resend has delivered out of a gap, and out of the totals."""
        if gap.cause == RESTORE and gap.id == ALL:
            return self._after_rescue(gap)
        filled = left = min(self._filled.messages(gap), gap.messages)
        if not filled:
            return [gap]
        self.filled_gaps.append(gap._replace(messages=filled))
        hours = self._totals.get(gap.id, {})
        index = DEAD_LETTERED if gap.kind == DEAD else DROPPED
        for hour in range(gap.first // HOUR_MS, gap.last // HOUR_MS + 1) if gap.first else hours:
            if hour in hours:
                taken = max(min(hours[hour][index], left), 0)
                hours[hour][index] -= taken
                left -= taken
        return [gap._replace(messages=gap.messages - filled)] if filled < gap.messages else []

    def _after_rescue(self, gap: Gap) -> list[Gap]:
        """Return what is left of a restore's gap once destinations have got the replaced gateway's messages.

        It stays open for the other destinations. From that gateway's end until this one's start, none was running.
        """
        own = [gap._replace(id=destination.id) for destination in self.receivers_at(gap.last)]
        rescued: dict[Gap, int] = {}
        for each in own:
            if (until := self._filled.until(each)) is not None:
                has_grown_since = 0 < self._filled.latest(each).gap_end < gap.last
                if not has_grown_since:
                    rescued[each] = until
        if not rescued:
            return [gap]
        self.filled_gaps += [each._replace(last=until) for each, until in rescued.items()]
        downtime = gap._replace(id=INTERRUPTIONS, cause=GATEWAY_DOWN, first=min(rescued.values()))
        left = [
            each for each in own if each not in rescued and not self.destinations[each.id].is_ignored(self._ignored)
        ]
        return [*left, downtime] if self._touches(downtime.first, downtime.last) else left

    def receivers_at(self, utc_ms: int) -> list[Destination]:
        """Return the destinations that existed then, and still do."""
        return [
            destination
            for destination in self.destinations.values()
            if not destination.end and destination.start <= utc_ms
            if destination.kind not in (SERVICE, ENGINE, DEAD_LETTERS)
        ]

    def _may_be_from_source(self, id: int, source: str) -> bool:
        names = self._query.source_names
        return not names or any(self._may_be_from(id, source, name) for name in names)

    def _may_be_from(self, id: int, source: str, name: str) -> bool:
        """A service publishes under other topics than it reads, so its gaps can concern any source that it may
        publish and does not read.
        """
        if sources.selected_by(source, name):
            return True
        services = [
            destination for destination in self._upstream if destination.kind == SERVICE and id in (destination.id, ALL)
        ]
        return any(
            any(sources.concerns(source, topic) for topic in service.topics)
            and any(sources.collects(output, name) for output in self._outputs(service))
            and not any(
                sources.selected_by(topic, name) for topic in service.topics if not topic.startswith(sources.SPARKPLUG)
            )
            and not (source.startswith(sources.SPARKPLUG) and name.count("/") <= 1)
            for service in services
        )

    def _outputs(self, service: Destination) -> list[str]:
        """Return filters for all that a service publishes, itself or through another."""
        decoded = f"{self._query.decoded_prefix}/#" if self._query.decoded_prefix else sources.ANY
        if service.name != MAPPING_ID:
            return [decoded if service.name == DECODED_ID else sources.ANY]
        return [
            sources.SPARKPLUG + "#",
            *([decoded] if any(destination.name == DECODED_ID for destination in self._upstream) else []),
        ]

    def _topics_of(self, id: int, source: str) -> list[str]:
        """Return the filters whose subscribers can lack messages because of a gap before their own queues."""
        if (owner := self.destinations.get(id)) is not None:
            return self._outputs(owner) if owner.kind == SERVICE else [source]
        fed = [
            destination
            for destination in self._upstream
            if destination.kind == SERVICE and _reads(destination, [source])
        ]
        return [source, *(topic for destination in fed for topic in self._outputs(destination))]

    def _reach(self, gaps: Iterable[Gap]) -> Reach[Gap]:
        return Reach((topic, gap.first, gap.last, gap) for gap in gaps for topic in self._topics_of(gap.id, gap.source))

    def _may_get_source(self, destination: Destination) -> bool:
        """Tell whether a destination subscribes to the query's source, or a service may pass that on to it."""
        names = self._query.source_names
        feeders = (
            other for other in self._upstream if other.kind == SERVICE and _reads(destination, self._outputs(other))
        )
        return not names or any(
            sources.collects(topic, name)
            for reader in (destination, *feeders)
            for topic in reader.topics
            for name in names
        )

    def _downtime(self, interruptions: list[Gap]) -> list[Gap]:
        """Return the downtimes that are gaps: longer than a restart or an update takes, or the whole period."""
        first, last = self._query.first, min(self._query.last, self._now)
        return [
            gap._replace(id=ALL)
            for gap in interruptions
            if gap.cause == GATEWAY_DOWN and gap.first < last and gap.last > first
            if gap.last - gap.first > RESTART_MS or (gap.first <= first and last <= gap.last)
        ]

    def _ongoing(self) -> Iterator[Gap]:
        """Yield the interruptions that have not ended."""
        offline = [(source, cause, since) for source, (cause, since) in self._state.offline.items()]
        offline += [(sources.common(topics), CONNECTION, since) for topics, since in self._state.cut_off.values()]
        for source, cause, since in (*offline, *self._state.lapses):
            if cause != INPUT_OFFLINE and self._touches(since, self._now) and self._from_source(INTERRUPTIONS, source):
                yield Gap(INTERRUPTIONS, source, cause, UNCERTAIN, since, max(since, self._now), 0, 0)

    # The report

    def _selected(self) -> list[Destination]:
        """Return the destinations that the query names: by client id, uplink, output or host, or else by user."""
        name, everyone = self._query.destination, list(self.destinations.values())
        if not name:
            return everyone
        aliases = {*queues_of_uplink(name), stream_id(name), output_id(name)}
        aliases |= {replay_id("")} if name == self._query.host_id else set()
        aliases |= {replay_id(uplink) for host, uplink in self._query.remote_hosts if host == name}
        exact = [destination for destination in everyone if destination.name == name or destination.name in aliases]
        found = exact
        if all(destination.end for destination in exact):
            found = exact + [
                destination
                for destination in everyone
                if destination.user == name and destination.kind == "session" and destination not in exact
            ]
        if not found:
            raise UnknownDestinationError(name)
        return found

    def report(self) -> Report:
        query, selected = self._query, self._selected()
        found, ongoing = list(self.gaps()), list(self._ongoing())
        # One with the cause CRASH only marks the hours whose totals are not exact.
        interruptions = [gap for gap in found if gap.id == INTERRUPTIONS and gap.cause != CRASH] + ongoing
        gaps = [gap for gap in found if gap.id != INTERRUPTIONS] + self._downtime(interruptions)
        gaps += [gap._replace(id=ALL) for gap in interruptions if gap.cause == INPUT_SHORTFALL]
        own: dict[int, list[Gap]] = {}
        for gap in gaps:
            own.setdefault(gap.id, []).append(gap)
        # Times without usable records, which concern every destination.
        general = [gap for gap in own.get(ALL, []) if gap.source == sources.ANY and gap.cause in _UNRECORDED]
        # Gaps before the queues, by their verdict and by whether they concern only the readers of engines.
        before: dict[tuple[str, bool], list[Gap]] = {}
        for id, engine in [(ALL, False), *((other.id, other.kind == ENGINE) for other in self._upstream)]:
            for gap in own.get(id, []):
                before.setdefault((_verdict_of([gap]), engine), []).append(gap)
        shared = [(verdict, engine, self._reach(some)) for (verdict, engine), some in before.items()]
        interrupted = self._reach(interruptions if query.strict or query.destination else [])

        def concerning(some: list[Destination]) -> set[Gap]:
            found = {*general, *(gap for other in some for gap in own.get(other.id, []))}
            for _, engine, reach in shared:
                found.update(reach.concerning(_life(other) for other in some if not engine or other.may_read_engine))
            return found

        rows = []
        for destination in selected:
            causes = [_verdict_of(own[destination.id])] if destination.id in own else []
            causes += [
                verdict
                for verdict, engine, reach in shared
                if (not engine or destination.may_read_engine) and reach.concerns(*_life(destination))
            ]
            causes += [INCOMPLETE] if query.strict and interrupted.concerns(*_life(destination)) else []
            if (row := self._row(destination, causes, bool(general))) is not None:
                rows.append(row)
        # The gaps that affect the verdict.
        counted = concerning([other for other in selected if not other.is_ignored(self._ignored)])
        judged = [row for row in rows if query.destination or not row["ignored"]]
        verdicts = [row["verdict"] for row in judged]
        if not any(query.destination or row["kind"] != SERVICE for row in judged):  # a service only passes data on
            verdicts.append(UNKNOWN)
        if query.destination:
            gaps = list(concerning(selected))
            interruptions = list(set(interrupted.concerning(map(_life, selected))))
        else:  # also those of unknown topics, and of destinations that are no longer known
            counted.update(gap for gap in own.get(ALL, []) if gap.source == sources.ANY)
            counted.update(
                gap for gap in gaps if 0 < gap.id <= self._state.forgotten and gap.id not in self.destinations
            )
        verdicts.append(_verdict_of(gaps if query.destination else counted))
        verdicts += [INCOMPLETE] if query.strict and interruptions else []
        if not query.destination and any(gap.cause == NO_DESTINATION for gap in ongoing):
            verdicts.append(UNKNOWN)
        still, recorded_from = set(ongoing), min(self._mark.first, self._now)
        clipped = query.clip and query.first < recorded_from <= query.last
        return {
            "verdict": min(verdicts, key=VERDICTS.index),
            "from": recorded_from if clipped else query.first,
            "to": max(self._now, query.first) if query.last == NO_END else query.last,
            "running": self._running,
            "merged_before": self._merged_before,
            "totals_exact": not any(gap.id == INTERRUPTIONS and gap.cause == CRASH for gap in found),
            "recorded_from": recorded_from if query.first < recorded_from else None,
            "destinations": sorted(rows, key=lambda row: row["name"]),
            "gaps": [self._gap_row(gap, gap in counted) for gap in sorted(gaps, key=lambda gap: (gap.first, gap))],
            "filled": self._filled_rows(selected),
            "interruptions": [
                self._interruption_row(gap, gap in still)
                for gap in sorted(interruptions, key=lambda gap: (gap.first, gap))
            ],
            "possible_doubles": self._possible_doubles(),
        }

    def _possible_doubles(self) -> list[DoublesRow]:
        rows: list[DoublesRow] = [
            {"source": _shown(source), "from": first, "to": last, "values": values}
            for (id, source, cause, _kind), intervals in self._intervals.items()
            if cause == POSSIBLE_DOUBLES and self._from_source(id, source)
            for first, last, values, _merged in joined(intervals, JOIN_MS)
            if self._touches(first, last)
        ]
        return sorted(rows, key=lambda row: (row["from"], row["source"]))

    def _waits_upstream(self, destination: Destination) -> bool:
        """Tell whether a service or an engine has a backlog that it may pass on to a destination."""
        return any(
            _reads(destination, self._outputs(other)) if other.kind == SERVICE else destination.may_read_engine
            for other in self._upstream
            if self._has_backlog(other.id)
        )

    def _is_waiting(self, id: int) -> bool:
        queue = self._queues.get(id)
        if queue is None or not queue.backlog:
            return False
        return any(self._touches(first, last) for first, last, _count in queue.waiting)

    def _row(self, destination: Destination, causes: list[str], unrecorded: bool) -> DestinationRow | None:
        """Return a destination's row, or None if the period or the source is not its own. ``causes`` has the verdicts
        of the gaps that concern it.
        """
        query, hours, queue = self._query, self._totals.get(destination.id, {}), self._queues.get(destination.id)
        if queue is not None:
            done = SENT_TOTAL if destination.kind == SPARKPLUG_HOST else ACKNOWLEDGED
            for index, ranges in ((_QUEUED, queue.waiting), (done, queue.handled)):
                for first, last, count in ranges:
                    if count and self._touches(first, last):
                        hour = max(min(last, query.last), query.first) // HOUR_MS
                        hours.setdefault(hour, [0, 0, 0, 0, 0])[index] += count
        end = destination.end if destination.end and not destination.missing else NO_END
        backlog = self._has_backlog(destination.id) or (not destination.end and self._has_backlog(ALL))
        existed = destination.start <= query.last and min(end, self._now + PADDING_MS) >= query.first
        if not causes and not ((backlog or existed) and self._may_get_source(destination)):
            return None
        first = min(max(query.first, destination.start), query.last)
        totals = _totals(first, [sum(column) for column in zip([0] * 5, *hours.values(), strict=True)])
        verdicts = [COMPLETE, *causes]
        if unrecorded or (not self._queues_known and not destination.end):
            verdicts.append(UNKNOWN)
        if backlog or (not destination.end and self._waits_upstream(destination)):
            verdicts.append(PENDING)
        if totals["sent"] or self._merged_sent:
            verdicts.append(SENT)
        return {
            "name": destination.name,
            "kind": destination.kind,
            "proof": _proof_of(destination),
            "proof_note": ONLY_ACCEPTED if destination.kind == UPLINK and totals["acknowledged"] else None,
            **totals,
            "to": max(first, min(end, self._now if query.last == NO_END else query.last)),
            "ended": bool(destination.end),
            "ignored": destination.is_ignored(self._ignored),
            "connected": queue is not None and queue.connected,
            "backlog": backlog,
            "verdict": min(verdicts, key=VERDICTS.index),
            "hours": [_totals(hour * HOUR_MS, hours[hour]) for hour in sorted(hours)] if query.hours else [],
        }

    def _gap_row(self, gap: Gap, counts: bool) -> GapRow:
        owner, acknowledged = self.destinations.get(gap.id), self.acknowledged.acknowledgement(gap)
        is_open = counts and acknowledged is None and gap.cause not in _NOTHING_TO_DO
        if is_open:
            self.open.append(gap)
        first = gap.first or (min(self._mark.first, gap.last) if self._query.clip else 0)
        row: GapRow = {
            "destination": None if owner is None else owner.name,
            "source": _shown(gap.source),
            "from": max(first - PADDING_MS, 0),
            "to": gap.last + PADDING_MS,
            "cause": gap.cause,
            "messages": None if gap.kind == UNCERTAIN else gap.messages,
            "dead_lettered": gap.kind == DEAD,
            "merged": bool(gap.merged),
            "open": is_open,
            "acknowledged": acknowledged,
        }
        if gap.cause == MISDATED:
            errors = [one for one in self._state.clock_errors if one.first <= gap.last and one.last >= gap.first]
            if errors:
                largest = max(errors, key=lambda error: abs(error.ms))
                row["clock_error_ms"] = largest.ms
                if largest.restored_after_ms:
                    row["restored_after_ms"] = largest.restored_after_ms
                    row["from"] -= largest.restored_span_ms
        return row

    def _filled_rows(self, selected: list[Destination]) -> list[FilledRow]:
        names = {destination.id: destination.name for destination in selected}
        rows: list[FilledRow] = []
        for gap in sorted(self.filled_gaps, key=lambda gap: (gap.first, gap)):
            if gap.id in names:
                resend = self._filled.latest(gap)
                row: FilledRow = {
                    "destination": names[gap.id],
                    "source": _shown(gap.source),
                    "from": max(gap.first - PADDING_MS, 0),
                    "to": gap.last + PADDING_MS,
                    "cause": gap.cause,
                    "messages": gap.messages,
                    "by": resend.by,
                    "at": resend.at,
                }
                rows.append(row)
        return rows

    def _interruption_row(self, gap: Gap, ongoing: bool) -> InterruptionRow:
        down = gap.cause == GATEWAY_DOWN and not self._running and gap.last >= self._now
        return {
            "source": _shown(gap.source),
            "from": max(gap.first - PADDING_MS, 0),
            "to": gap.last + PADDING_MS,
            "cause": gap.cause,
            "ongoing": ongoing or down,
        }


@lru_cache(maxsize=4096)
def _shown(source: str) -> str:
    return sources.node_of(source) or source


def _reads(destination: Destination, filters: list[str]) -> bool:
    return any(sources.concerns(filter, topic) for filter in filters for topic in destination.topics)


def _life(destination: Destination) -> Lifetime:
    """Return a destination's filters and lifetime. One with an open gap has not ended: messages are still due to it."""
    return (
        destination.topics,
        destination.start,
        destination.end if destination.end and not destination.missing else NO_END,
    )


def _proof_of(destination: Destination) -> str:
    if destination.kind == SPARKPLUG_HOST or destination.qos == 1:
        return PROOF_SENT
    is_output = bool(output_name(destination.name)) and destination.user == destination.name
    return PROOF_STORED if is_output else PROOF_ACKNOWLEDGED


def _verdict_of(gaps: Collection[Gap]) -> str:
    """A counted loss makes a period incomplete; a possible one makes it unknown."""
    if any(gap.kind != UNCERTAIN for gap in gaps):
        return INCOMPLETE
    return UNKNOWN if gaps else COMPLETE


def _totals(first: int, counts: list[int]) -> Totals:
    acknowledged, sent, dropped, dead, queued = [max(count, 0) for count in counts]
    return {
        "from": first,
        "received": acknowledged + sent + queued + dead + dropped,
        "acknowledged": acknowledged,
        "sent": sent,
        "queued": queued,
        "dead_lettered": dead,
        "dropped": dropped,
    }


def _still_open(intervals: list[Interval], source: str, closing: dict[str, list[_Cancellation]]) -> list[Interval]:
    """Subtract the cancellations from the gaps that contain them, each by as many messages as it has left."""
    is_prefix = source.endswith("#") and not sources.node_of(source)
    cancellations = [
        cancellation
        for name in (closing if is_prefix else [source])
        if sources.concerns(name, source)
        for cancellation in closing.get(name, [])
    ]
    found = []
    for first, last, messages, merged in intervals:
        for cancellation in cancellations:
            if cancellation.messages and first <= cancellation.first and cancellation.last <= last:
                cancelled = min(messages, cancellation.messages)
                messages -= cancelled
                cancellation.messages -= cancelled
        if messages:
            found.append(Interval(first, last, messages, merged))
    return found
