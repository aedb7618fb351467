"""Read the records that touch a period, and take out the gaps that were cancelled or resent."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import lru_cache
from typing import Final, final

from gateway.broker.core.model.outcomes import (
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
from gateway.broker.core.model.presence import FILLED, RESTATED
from gateway.broker.machines import sources
from gateway.broker.report.archive import ArchiveRow, stored_rows
from gateway.broker.report.attribution import Attribution
from gateway.broker.report.closures import FILLING_PREFIX, Closed, stored_ignored
from gateway.broker.report.lags import RecordedLags
from gateway.broker.report.query import Query, StoredReport
from gateway.broker.report.records import (
    ALL,
    INTERRUPTIONS,
    Gap,
    Interval,
    Key,
    Records,
    cause_and_device,
    join_distance,
    joined,
    key_of_note,
)
from gateway.broker.report.state import (
    RESTART_MS,
    Destination,
    OpenGap,
    State,
    add_downtime,
    since_last_run,
    stored_destinations,
    stored_state,
)
from gateway.broker.report.witness import stored_mark
from gateway.common.base.destinations import DEAD_LETTERS, ENGINE, SERVICE
from gateway.common.base.name_patterns import matches
from gateway.common.status.report import (
    CONNECTION,
    GATEWAY_DOWN,
    INPUT_OFFLINE,
    NO_RECORDS,
    NO_SESSION,
    OFFLINE,
    POSSIBLE_DOUBLES,
    REMOVED,
    RESTORE,
    TABLE_LOST,
    DoublesRow,
)
from gateway.common.util.periods import divided

PADDING_MS: Final = 1000  # a device's own time differs a little from the arrival time
_DECLARED_ID: Final = 2**53  # above those of all stored destinations


@dataclass(slots=True)
class _Cancellation:
    """Messages that were not lost after all, such as dead letters that were queued again."""

    first: int
    last: int
    messages: int  # those that have not been taken out of a gap yet


@final
class PeriodRecords:
    """The totals and intervals of the stored rows, of the end of a stopped broker's last run, and of the open gaps."""

    def __init__(self, stored: StoredReport, query: Query) -> None:
        self._query, self._now = query, stored.now
        found = stored_state(stored.rows)
        self.state = found or State()
        self.destinations = stored_destinations(stored.rows)
        self.mark, self.ignored = stored_mark(stored.rows), stored_ignored(stored.rows)
        self.filled, self.acknowledged = Closed(stored.rows, True), Closed(stored.rows, False)
        self.filled_gaps: list[Gap] = []  # each with the number of its messages that were resent
        self._add_declared()
        self.totals: dict[int, dict[int, list[int]]] = {}  # by destination and hour
        self._intervals: dict[Key, list[Interval]] = {}
        rows = stored_rows(stored.rows)
        self._read(rows)
        if (previous := stored.previous) is not None and (previous.alive is not None or not previous.never_recorded):
            self._add(since_last_run(found, self.mark, rows, previous, previous.alive or stored.now, stored.now))
        self._add(self._open_gaps())
        self._add_repairs(stored.rows)
        # Totals that were merged to save room no longer tell which destination only had its messages sent.
        self.merged_sent = any(counts[SENT_TOTAL] for counts in self.totals.get(ALL, {}).values())
        coarse = [row for row in rows if row.detail and self.touches(row.first, row.last)]
        self.merged_before = min(max(row.last for row in coarse), stored.now) if coarse else None
        self.attribution = Attribution(query, self.destinations)
        self._lasting = {(source, device, cause) for source, device, cause, _since in self.state.absences}
        self._lasting.update((source, None, cause) for source, cause, _since in self.state.lapses)
        self.lags = RecordedLags(self._intervals)

    def _add_declared(self) -> None:
        """Add the collectors that have had no persistent session since they were declared, and so have no records."""
        known = [destination for destination in self.destinations.values() if destination.kind == "session"]
        for id, (user, client_id, topics) in enumerate(self._query.collectors, _DECLARED_ID):
            own = [
                destination for destination in known if destination.user == user or matches(destination.name, client_id)
            ]
            if not own:
                since = min(self.state.began, self._now)
                missing = {sources.common(topics): OpenGap(NO_SESSION, since)}
                self.destinations[id] = Destination(
                    id, client_id, since, user=user, topics=topics, missing=missing, declared=True
                )
            elif all(destination.end and not destination.missing for destination in own):
                latest = max(own, key=lambda destination: destination.end)
                latest.declared = True
                latest.missing = {sources.common(topics): OpenGap(NO_SESSION, min(latest.end, self._now))}

    def touches(self, first: int, last: int) -> bool:
        return first - PADDING_MS <= self._query.last and last + PADDING_MS >= self._query.first

    def concerns(self, gap: Gap) -> bool:
        """Tell whether a gap's messages have arrived in the period, or may have had values of it."""
        return self.touches(gap.first, gap.last) or any(
            self.touches(first, last) and self.attribution.is_from_source(gap.id, source)
            for source, first, last in self.lags.measured(gap)
        )

    def _read(self, rows: list[ArchiveRow]) -> None:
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
                by_hour = self.totals.setdefault(id, {})
                known = by_hour.get(hour)
                by_hour[hour] = [*counts, 0] if known is None else [*map(int.__add__, known, counts, strict=False), 0]
        for key, intervals in records.intervals.items():
            self._intervals.setdefault(key, []).extend(intervals)

    def _add_repairs(self, rows: Mapping[str, bytes]) -> None:
        """Add the rows that a database has lost: as a gap while the gateway resends them, and then as filled."""
        repairing = Records()
        for entry in Closed(rows, True, FILLING_PREFIX).of_cause(TABLE_LOST):
            repairing.add((entry.id, entry.source, TABLE_LOST, UNCERTAIN), entry.first, entry.last)
        self._add(repairing)
        for id, source, cause, first, last, messages in self.filled.of_cause(TABLE_LOST):
            if self.touches(first, last):
                self.filled_gaps.append(Gap(id, source, cause, UNCERTAIN, first, last, messages, 0))

    def _precedes_records(self) -> bool:
        return self._query.first < self.mark.first - PADDING_MS

    def _open_gaps(self) -> Records:
        """Return the gaps and downtimes that only the state has, and the times without records."""
        found = Records()
        for first, last, _ in self.state.downtimes:
            add_downtime(found, first, last)
        for source, device, cause, since in self.state.absences:
            found.add(key_of_note(source, device, cause), since, max(since, self._now))
        if self.state.unrescued is not None:
            found.add((ALL, sources.ANY, NO_RECORDS, UNCERTAIN), *self.state.unrescued)
        if self.state.expired:
            found.add((ALL, sources.ANY, NO_RECORDS, UNCERTAIN), 0, self.state.expired)
        if (self.mark.inherited and not self._query.clip) or (self._query.fixed_start and self._precedes_records()):
            found.add((ALL, sources.ANY, NO_RECORDS, UNCERTAIN), 0, self.mark.first)
        for destination in self.destinations.values():
            for source, (cause, since) in destination.missing.items():
                found.add((destination.id, source, cause, UNCERTAIN), since, self._now)
        for source, cause, since in self.state.lapses:
            if cause == INPUT_OFFLINE:
                period, hours = (min(since, self._now), self._now), dict(self._query.working_hours).get(source)
                for first, last in [period] if hours is None else hours.within(*period):
                    found.add((ALL, source, cause, UNCERTAIN), first, last)
        return found

    # Gaps

    def gaps(self, by_own_time: bool = False) -> Iterator[Gap]:
        """Yield the gaps and interruptions of the period, less what has closed them.

        ``by_own_time`` adds those at other times that may have cost values of the period.
        """
        # by destination and the kind of gap that they cancel, and then by source
        closing: dict[tuple[int, int], dict[str, list[_Cancellation]]] = {}
        for (id, source, _, kind), intervals in self._intervals.items():
            if kind in (REQUEUED, CONFIRMED) and id != INTERRUPTIONS:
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
            id, source, stored_cause, kind = key
            if self.attribution.is_from_source(id, source):
                cause, device = cause_and_device(stored_cause)
                for first, last, messages, merged in joined(intervals, join_distance(key, JOIN_MS)):
                    gap = Gap(id, source, cause, kind, first, last, messages, merged, device)
                    if self.concerns(gap) if by_own_time else self.touches(first, last):
                        yield from self._unfilled(gap)

    def lacking_by_cause(self) -> dict[str, dict[str, int]]:
        """Count what each destination still lacks, by its name. A cause whose losses are all made good has 0."""
        lacking: dict[int, dict[str, int]] = {id: {} for id in self.destinations}
        for id, _source, cause, kind in self._intervals:
            if id in lacking and kind != UNCERTAIN:
                lacking[id][cause] = 0
        for gap in self.gaps():
            if gap.cause in lacking.get(gap.id, ()):
                lacking[gap.id][gap.cause] += gap.messages
        return {self.destinations[id].name: causes for id, causes in lacking.items() if causes}

    def _unfilled(self, gap: Gap) -> list[Gap]:
        """Take the messages that a resend has delivered out of a gap, and out of the totals."""
        if gap.cause == RESTORE and gap.id == ALL:
            return self._after_rescue(gap)
        if gap.cause == GATEWAY_DOWN and gap.id == ALL:
            return self.divided_by_buffer(gap)[1]
        if gap.cause == REMOVED and (self.filled.until(gap) or 0) >= gap.last:  # it has no count to compare with
            self.filled_gaps.append(gap._replace(messages=self.filled.messages(gap)))
            return []
        filled = left = min(self.filled.messages(gap), gap.messages)
        if not filled:
            return [gap]
        self.filled_gaps.append(gap._replace(messages=filled))
        hours = self.totals.get(gap.id, {})
        index = DEAD_LETTERED if gap.kind == DEAD else DROPPED
        for hour in range(gap.first // HOUR_MS, gap.last // HOUR_MS + 1) if gap.first else hours:
            if hour in hours:
                taken = max(min(hours[hour][index], left), 0)
                hours[hour][index] -= taken
                left -= taken
        return [gap._replace(messages=gap.messages - filled)] if filled < gap.messages else []

    def divided_by_buffer(self, gap: Gap) -> tuple[list[Gap], list[Gap]]:
        """Return the parts of a gap or an interruption that its source's buffer has supplied, and the others."""
        supplied = self._intervals.get(key_of_note(gap.source, gap.device, FILLED), ())
        filled, unfilled = divided((gap.first, gap.last), (interval[:2] for interval in supplied))
        if not filled:
            return [], [gap]
        return [gap.within(part) for part in filled], [gap.within(part) for part in unfilled]

    def is_restated(self, gap: Gap) -> bool:
        """Tell whether all values of a source hold from the end of its interruption. For 0.10.0, a node's did."""
        if not 0 < self.state.presence_since <= gap.last:
            return bool(sources.node_of(gap.source)) and gap.cause in (CONNECTION, OFFLINE)
        restated = self._intervals.get(key_of_note(gap.source, gap.device, RESTATED), ())
        return any(interval.last == gap.last for interval in restated)

    def is_lasting(self, gap: Gap) -> bool:
        return gap.last >= self._now and (gap.source, gap.device, gap.cause) in self._lasting

    def _after_rescue(self, gap: Gap) -> list[Gap]:
        """Return what is left of a restore's gap once destinations have got the replaced gateway's messages.

        It stays open for the other destinations. From that gateway's end until this one's start, none was running.
        """
        own = [gap._replace(id=destination.id) for destination in self.receivers_at(gap.last)]
        rescued: dict[Gap, int] = {}
        for each in own:
            if (until := self.filled.until(each)) is not None:
                has_grown_since = 0 < self.filled.latest(each).gap_end < gap.last
                if not has_grown_since:
                    rescued[each] = until
        if not rescued:
            return [gap]
        self.filled_gaps += [each._replace(last=until) for each, until in rescued.items()]
        downtime = gap._replace(id=INTERRUPTIONS, cause=GATEWAY_DOWN, first=min(rescued.values()))
        left = [each for each in own if each not in rescued and not self.destinations[each.id].is_ignored(self.ignored)]
        return [*left, downtime] if self.touches(downtime.first, downtime.last) else left

    def receivers_at(self, utc_ms: int) -> list[Destination]:
        """Return the destinations that existed then, and still do."""
        return [
            destination
            for destination in self.destinations.values()
            if not destination.end and destination.start <= utc_ms
            if destination.kind not in (SERVICE, ENGINE, DEAD_LETTERS)
        ]

    def downtime(self, interruptions: list[Gap]) -> list[Gap]:
        """Return the downtimes that are gaps: longer than a restart or an update takes, or the whole period."""
        first, last = self._query.first, min(self._query.last, self._now)
        return [
            gap._replace(id=ALL)
            for gap in interruptions
            if gap.cause == GATEWAY_DOWN and gap.first < last and gap.last > first
            if gap.last - gap.first > RESTART_MS or (gap.first <= first and last <= gap.last)
        ]

    def ongoing(self) -> Iterator[Gap]:
        """Yield the lapses that have not ended."""
        for source, cause, since in self.state.lapses:
            if (
                cause != INPUT_OFFLINE
                and self.touches(since, self._now)
                and self.attribution.is_from_source(INTERRUPTIONS, source)
            ):
                yield Gap(INTERRUPTIONS, source, cause, UNCERTAIN, since, max(since, self._now), 0, 0)

    def possible_doubles(self) -> list[DoublesRow]:
        rows: list[DoublesRow] = [
            {"source": shown_source(source), "from": first, "to": last, "values": values}
            for (id, source, cause, _kind), intervals in self._intervals.items()
            if cause == POSSIBLE_DOUBLES and self.attribution.is_from_source(id, source)
            for first, last, values, _merged in joined(intervals, JOIN_MS)
            if self.touches(first, last)
        ]
        return sorted(rows, key=lambda row: (row["from"], row["source"]))


@lru_cache(maxsize=4096)
def shown_source(source: str) -> str:
    return sources.node_of(source) or source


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
