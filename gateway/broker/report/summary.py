"""Build the completeness report of a period from the stored rows. It runs outside the broker.

``period_records`` has the period's gaps, and ``attribution`` finds the destinations that each gap concerns. A
destination's verdict is the worst that its gaps and its backlog give.
"""

import gc
from collections.abc import Callable, Collection, Iterator
from dataclasses import replace
from functools import cache
from typing import Final, NamedTuple, final

from gateway.broker.core.model.outcomes import ACKNOWLEDGED, DEAD, HOUR_MS, UNCERTAIN
from gateway.broker.core.model.outcomes import SENT as SENT_TOTAL
from gateway.broker.machines import sources
from gateway.broker.report.attribution import Attribution, reads_any
from gateway.broker.report.closures import FILLING_PREFIX, Closed, ClosedGap, entry_of
from gateway.broker.report.coverage import resent_to
from gateway.broker.report.period_records import PADDING_MS, PeriodRecords, shown_source
from gateway.broker.report.planned import divide
from gateway.broker.report.query import NO_END, Query, StoredReport, UnknownDestinationError
from gateway.broker.report.records import ALL, INTERRUPTIONS, Gap
from gateway.broker.report.spans import Lifetime, Reach
from gateway.broker.report.state import Destination
from gateway.common.base.destinations import (
    ENGINE,
    SERVICE,
    SPARKPLUG_HOST,
    UPLINK,
    output_id,
    output_name,
    queues_of_uplink,
    replay_id,
    stream_id,
)
from gateway.common.status.drop_reasons import DAMAGED
from gateway.common.status.report import (
    COMPLETE,
    CRASH,
    GATEWAY_DOWN,
    INCOMPLETE,
    INPUT_OFFLINE,
    INPUT_SHORTFALL,
    MISDATED,
    NO_DESTINATION,
    NO_RECORDS,
    ONLY_ACCEPTED,
    PAUSED,
    PENDING,
    PROOF_ACKNOWLEDGED,
    PROOF_SENT,
    PROOF_STORED,
    REJECTED,
    REMOVED,
    RESTORE,
    SENT,
    SERVER_RESTART,
    UNKNOWN,
    VERDICTS,
    DestinationRow,
    FilledRow,
    GapRow,
    InterruptionRow,
    MeasuredRow,
    Report,
    Totals,
)

# After these, not even the lifetimes of the destinations are known.
_UNRECORDED: Final = (NO_RECORDS, RESTORE, DAMAGED)
# Health ignores these: there is nothing to do, or an alarm says what.
_NOTHING_TO_DO: Final = (GATEWAY_DOWN, SERVER_RESTART, INPUT_OFFLINE, INPUT_SHORTFALL, REMOVED)
# An hour's totals are a list: the four that are stored (ACKNOWLEDGED to DEAD_LETTERED), and the queued messages.
_QUEUED: Final = 4


def summarize(stored: StoredReport, query: Query) -> Report:
    """Return the report. Raises UnknownDestinationError."""
    collects = gc.isenabled()
    gc.disable()  # the many small objects have no cycles, and looking for some would take most of the time
    try:
        return _Summary(stored, query).report()
    finally:
        if collects:
            gc.enable()


def to_acknowledge(
    stored: StoredReport, query: Query, is_seen: Callable[[GapRow], bool] = lambda row: True
) -> list[ClosedGap]:
    """Return the open gaps, each with the messages that no acknowledgement has yet. Raises UnknownDestinationError."""
    summary = _Summary(stored, query)
    rows = [row for row in summary.report()["gaps"] if row["open"]]
    seen = [gap for gap, row in zip(summary.open, rows, strict=True) if is_seen(row)]
    return [entry_of(gap, max(gap.messages - summary.records.acknowledged.messages(gap), 0)) for gap in seen]


def to_fill(stored: StoredReport, query: Query) -> list[tuple[str, Gap]]:
    """Return the counted gaps of single destinations, with their names, less what a resend is filling already."""
    records, filling = PeriodRecords(stored, query), Closed(stored.rows, True, FILLING_PREFIX)
    return [
        (records.destinations[gap.id].name, gap._replace(messages=left))
        for gap in records.gaps()
        if gap.kind != UNCERTAIN and gap.id in records.destinations
        if (left := gap.messages - filling.messages(gap)) > 0
    ]


def removal_gaps(stored: StoredReport, query: Query) -> list[tuple[str, Gap]]:
    """Return the periods between the removal of a destination and its return, with its name."""
    records = PeriodRecords(stored, query)
    gaps = [gap for gap in records.gaps() if gap.cause == REMOVED and gap.id in records.destinations]
    return [(records.destinations[gap.id].name, gap) for gap in gaps]


def restore_gaps(stored: StoredReport, query: Query) -> list[tuple[str, Gap]]:
    """Return the gaps that restores have left, once for each destination and with its name."""
    records = PeriodRecords(stored, query)
    return [
        (destination.name, gap._replace(id=destination.id))
        for gap in records.gaps()
        if gap.cause == RESTORE
        for destination in records.receivers_at(gap.last)
        if gap.id in (ALL, destination.id)
    ]


def recorded_gaps(stored: StoredReport, query: Query, with_filled: bool = False) -> list[Gap]:
    """Return the gaps and interruptions, without judging whom they concern."""
    records = PeriodRecords(stored, query)
    gaps = list(records.gaps())
    return gaps + records.filled_gaps if with_filled else gaps


class _Period(NamedTuple):
    """What has happened in the period of a report."""

    gaps: list[Gap]
    interruptions: list[Gap]  # outside the pauses
    planned: set[Gap]  # the interruptions in the pauses
    has_exact_totals: bool
    lacks_destination: bool  # a source has none at present


class _Upstream(NamedTuple):
    """Gaps before the queues that give the same verdict."""

    verdict: str
    is_of_engine: bool
    reach: Reach[Gap]

    def may_concern(self, destination: Destination) -> bool:
        return destination.may_read_engine or not self.is_of_engine


@final
class _GapIndex:
    """Finds the gaps that concern a destination: its own, and those before its queue."""

    def __init__(self, gaps: list[Gap], attribution: Attribution) -> None:
        self._own: dict[int, list[Gap]] = {}  # by the id of the destination
        for gap in gaps:
            self._own.setdefault(gap.id, []).append(gap)
        # Times without usable records, which concern every destination.
        self.unrecorded = [
            gap for gap in self._own.get(ALL, []) if gap.source == sources.ANY and gap.cause in _UNRECORDED
        ]
        is_engine_by_id = {ALL: False} | {other.id: other.kind == ENGINE for other in attribution.upstream}
        groups: dict[tuple[str, bool], list[Gap]] = {}
        for id, is_engine in is_engine_by_id.items():
            for gap in self._own.get(id, []):
                groups.setdefault((_verdict_of([gap]), is_engine), []).append(gap)
        self._upstream = [
            _Upstream(verdict, is_engine, attribution.reach(group)) for (verdict, is_engine), group in groups.items()
        ]

    def verdicts_for(self, destination: Destination, period_end: int) -> list[str]:
        verdicts = [_verdict_of(self._own[destination.id])] if destination.id in self._own else []
        if destination.start > period_end + PADDING_MS:
            return verdicts  # a long gap before its queue may reach its start, but only after the period
        upstream = [group for group in self._upstream if group.may_concern(destination)]
        return verdicts + [group.verdict for group in upstream if group.reach.concerns(*_life(destination))]

    def concerning(self, destinations: list[Destination]) -> set[Gap]:
        found = set(self.unrecorded)
        for destination in destinations:
            found.update(self._own.get(destination.id, []))
        for upstream in self._upstream:
            found.update(upstream.reach.concerning(_life(one) for one in destinations if upstream.may_concern(one)))
        return found


@final
class _Summary:
    """One report in the making."""

    def __init__(self, stored: StoredReport, query: Query) -> None:
        self._query, self._now, self._running = query, stored.now, stored.queues is not None
        self.records = PeriodRecords(stored, query)
        self._attribution = self.records.attribution
        self.open: list[Gap] = []  # those of the last report
        stopped = [queue._replace(connected=False, backlog=bool(queue.waiting)) for queue in self.records.state.queues]
        self._queues = {queue.id: queue for queue in (stopped if stored.queues is None else stored.queues)}
        # After a crash, the queues may hold more than was saved.
        self._queues_known = stored.previous is None or not stored.previous.crashed
        self._has_backlog: Callable[[int], bool] = cache(self._is_waiting)

    # The report

    def _selected(self) -> list[Destination]:
        """Return the destinations that the query names: by client id, uplink, output or host, or else by user."""
        name, everyone = self._query.destination, list(self.records.destinations.values())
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
        period = self._read_period()
        index = _GapIndex(period.gaps, self._attribution)
        interrupted = self._attribution.reach(period.interruptions if query.strict or query.destination else [])
        rows = self._rows(selected, index, interrupted)
        counted = self._counted(selected, period.gaps, index)
        if query.destination:
            lives = selected + [
                replace(destination, topics=[given.filter], start=given.first, end=given.last, missing={})
                for destination in selected
                for given in resent_to(destination, self.records.filled)
            ]
            gaps = list(index.concerning(lives))
            interruptions = list(set(interrupted.concerning(map(_life, lives))))
            verdicts = [*(row["verdict"] for row in rows), _verdict_of(gaps)]
            if not rows:
                verdicts.append(UNKNOWN)
        else:
            gaps, interruptions = period.gaps, period.interruptions
            judged = [row for row in rows if not row["ignored"]]
            verdicts = [*(row["verdict"] for row in judged), _verdict_of(counted)]
            has_receiver = any(row["kind"] != SERVICE for row in judged)  # a service only passes data on
            if not has_receiver or period.lacks_destination:
                verdicts.append(UNKNOWN)
        if query.strict and any(self.records.divided_by_buffer(gap)[1] for gap in interruptions):
            verdicts.append(INCOMPLETE)

        recorded_from = min(self.records.mark.first, self._now)
        is_clipped = query.clip and query.first < recorded_from <= query.last
        return {
            "verdict": min(verdicts, key=VERDICTS.index),
            "from": recorded_from if is_clipped else query.first,
            "to": max(self._now, query.first) if query.last == NO_END else query.last,
            "running": self._running,
            "merged_before": self.records.merged_before,
            "totals_exact": period.has_exact_totals,
            "recorded_from": recorded_from if query.first < recorded_from else None,
            "destinations": sorted(rows, key=lambda row: row["name"]),
            "gaps": [self._gap_row(gap, gap in counted) for gap in _by_start(gaps)],
            "filled": self._filled_rows(selected),
            "interruptions": list(self._interruption_rows(interruptions, period.planned)),
            "possible_doubles": self.records.possible_doubles(),
        }

    def _read_period(self) -> _Period:
        recorded, ongoing = list(self.records.gaps(by_own_time=True)), list(self.records.ongoing())
        pauses = [gap for gap in (*recorded, *ongoing) if gap.cause == PAUSED]
        planned, recorded = map(self._in_period, divide(recorded, pauses))
        planned_now, ongoing = map(self._in_period, divide(ongoing, pauses))
        # One with the cause CRASH only marks the hours whose totals are not exact.
        interruptions = [gap for gap in recorded if gap.id == INTERRUPTIONS and gap.cause != CRASH] + ongoing
        gaps = [gap for gap in recorded if gap.id != INTERRUPTIONS] + self.records.downtime(interruptions)
        gaps += [gap._replace(id=ALL) for gap in interruptions if gap.cause == INPUT_SHORTFALL]
        for id, source, cause, first, last, _ in set(self.records.filled.of_cause(NO_RECORDS)):  # found by a resend
            if self.records.touches(first, last) and self._attribution.is_from_source(id, source):
                gaps.append(Gap(id, source, cause, UNCERTAIN, first, last, 0, 0))
        return _Period(
            gaps=gaps,
            interruptions=interruptions,
            planned={gap for gap in (*planned, *planned_now) if gap.id == INTERRUPTIONS},
            has_exact_totals=not any(gap.id == INTERRUPTIONS and gap.cause == CRASH for gap in recorded),
            lacks_destination=any(gap.cause == NO_DESTINATION for gap in ongoing),
        )

    def _rows(self, selected: list[Destination], index: _GapIndex, interrupted: Reach[Gap]) -> list[DestinationRow]:
        rows = []
        for destination in selected:
            causes = index.verdicts_for(destination, self._query.last)
            if self._query.strict and interrupted.concerns(*_life(destination)):
                causes.append(INCOMPLETE)
            if (row := self._row(destination, causes, bool(index.unrecorded))) is not None:
                rows.append(row)
        return rows

    def _counted(self, selected: list[Destination], gaps: list[Gap], index: _GapIndex) -> set[Gap]:
        """Return the gaps that count against the gateway."""
        counted = index.concerning([other for other in selected if not other.is_ignored(self.records.ignored)])
        if not self._query.destination:
            for gap in gaps:
                is_of_unknown_topic = gap.id == ALL and (gap.source == sources.ANY or gap.cause == REJECTED)
                is_of_forgotten = 0 < gap.id <= self.records.state.forgotten and gap.id not in self.records.destinations
                if is_of_unknown_topic or is_of_forgotten:
                    counted.add(gap)
        return counted

    def _in_period(self, gaps: list[Gap]) -> list[Gap]:
        return list(filter(self.records.concerns, gaps))

    def _waits_upstream(self, destination: Destination) -> bool:
        """Tell whether a service or an engine has a backlog that it may pass on to a destination."""
        return any(
            reads_any(destination, self._attribution.outputs(other))
            if other.kind == SERVICE
            else destination.may_read_engine
            for other in self._attribution.upstream
            if self._has_backlog(other.id)
        )

    def _is_waiting(self, id: int) -> bool:
        queue = self._queues.get(id)
        if queue is None or not queue.backlog:
            return False
        return any(self.records.touches(first, last) for first, last, _count in queue.waiting)

    def _row(self, destination: Destination, causes: list[str], unrecorded: bool) -> DestinationRow | None:
        """Return a destination's row, or None if the period or the source is not its own. ``causes`` has the verdicts
        of the gaps that concern it.
        """
        query, hours, queue = self._query, self.records.totals.get(destination.id, {}), self._queues.get(destination.id)
        if queue is not None:
            done = SENT_TOTAL if destination.kind == SPARKPLUG_HOST else ACKNOWLEDGED
            for index, ranges in ((_QUEUED, queue.waiting), (done, queue.handled)):
                for first, last, count in ranges:
                    if count and self.records.touches(first, last):
                        hour = max(min(last, query.last), query.first) // HOUR_MS
                        hours.setdefault(hour, [0, 0, 0, 0, 0])[index] += count
        end = destination.end if destination.end and not destination.missing else NO_END
        backlog = self._has_backlog(destination.id) or (not destination.end and self._has_backlog(ALL))
        existed = destination.start <= query.last and min(end, self._now + PADDING_MS) >= query.first
        if not causes and not ((backlog or existed) and self._attribution.may_get_source(destination)):
            return None
        first = min(max(query.first, destination.start), query.last)
        totals = _totals(first, [sum(column) for column in zip([0] * 5, *hours.values(), strict=True)])
        verdicts = [COMPLETE, *causes]
        if unrecorded or (not self._queues_known and not destination.end):
            verdicts.append(UNKNOWN)
        if backlog or (not destination.end and self._waits_upstream(destination)):
            verdicts.append(PENDING)
        if totals["sent"] or self.records.merged_sent:
            verdicts.append(SENT)
        return {
            "name": destination.name,
            "kind": destination.kind,
            "proof": _proof_of(destination),
            "proof_note": ONLY_ACCEPTED if destination.kind == UPLINK and totals["acknowledged"] else None,
            "session_forgotten_at": [],  # the report operation adds them
            **totals,
            "to": max(first, min(end, self._now if query.last == NO_END else query.last)),
            "ended": bool(destination.end),
            "ignored": destination.is_ignored(self.records.ignored),
            "connected": queue is not None and queue.connected,
            "backlog": backlog,
            "verdict": min(verdicts, key=VERDICTS.index),
            "hours": [_totals(hour * HOUR_MS, hours[hour]) for hour in sorted(hours)] if query.hours else [],
        }

    def _gap_row(self, gap: Gap, counts: bool) -> GapRow:
        owner, acknowledged = self.records.destinations.get(gap.id), self.records.acknowledged.acknowledgement(gap)
        # The table of an output that has returned, as by an undo, has a hole that a resend fills.
        has_returned = gap.cause == REMOVED and owner is not None and owner.collector and bool(output_name(owner.name))
        is_open = counts and acknowledged is None and (has_returned or gap.cause not in _NOTHING_TO_DO)
        if is_open:
            self.open.append(gap)
        first = gap.first or (min(self.records.mark.first, gap.last) if self._query.clip else 0)
        row: GapRow = {
            "destination": None if owner is None else owner.name,
            "source": shown_source(gap.source),
            "from": max(first - PADDING_MS, 0),
            "to": gap.last + PADDING_MS,
            "cause": gap.cause,
            "messages": None if gap.kind == UNCERTAIN else gap.messages,
            "dead_lettered": gap.kind == DEAD,
            "merged": bool(gap.merged),
            "open": is_open,
            "acknowledged": acknowledged,
        }
        for rejection in self.records.state.rejections if gap.cause == REJECTED else ():
            if gap.source in rejection.sources and rejection.first <= gap.last and rejection.last >= gap.first:
                row["client_id"], row["detail"] = rejection.client_id, rejection.why
        if measured := self._measured_rows(gap):
            row["measured"] = measured
        if gap.cause == MISDATED:
            errors = [one for one in self.records.state.clock_errors if one.first <= gap.last and one.last >= gap.first]
            if errors:
                largest = max(errors, key=lambda error: abs(error.ms))
                row["clock_error_ms"] = largest.ms
                if largest.restored_after_ms:
                    row["restored_after_ms"] = largest.restored_after_ms
                    row["from"] -= largest.restored_span_ms
        return row

    def _measured_rows(self, gap: Gap) -> list[MeasuredRow]:
        return [
            {"source": shown_source(source), "from": max(since - PADDING_MS, 0), "to": until + PADDING_MS}
            for source, since, until in self.records.lags.measured(gap)
        ]

    def _filled_rows(self, selected: list[Destination]) -> list[FilledRow]:
        names = {destination.id: destination.name for destination in selected}
        rows: list[FilledRow] = []
        for gap in _by_start(self.records.filled_gaps):
            if gap.id in names:
                resend = self.records.filled.latest(gap)
                row: FilledRow = {
                    "destination": names[gap.id],
                    "source": shown_source(gap.source),
                    "from": max(gap.first - PADDING_MS, 0),
                    "to": gap.last + PADDING_MS,
                    "cause": gap.cause,
                    "messages": gap.messages,
                    "by": resend.by,
                    "at": resend.at,
                }
                rows.append(row)
        return rows

    def _interruption_rows(self, interruptions: list[Gap], planned: set[Gap]) -> Iterator[InterruptionRow]:
        """Yield a row for each part of an interruption that a buffer has filled, and for each other part."""
        for interruption in _by_start([*interruptions, *planned]):
            filled, unfilled = self.records.divided_by_buffer(interruption)
            for part in _by_start(filled + unfilled):
                yield self._interruption_row(part, part in filled, interruption in planned)

    def _interruption_row(self, gap: Gap, is_filled: bool, is_planned: bool) -> InterruptionRow:
        down = gap.cause == GATEWAY_DOWN and not self._running and gap.last >= self._now
        row: InterruptionRow = {
            "source": shown_source(gap.source),
            "from": max(gap.first - PADDING_MS, 0),
            "to": gap.last + PADDING_MS,
            "cause": gap.cause,
            "ongoing": self.records.is_lasting(gap) or down,
        }
        if is_planned:
            row["planned"] = True
        if gap.device is not None:
            row["device"] = gap.device
        if is_filled:
            row["filled"] = True
        if not row["ongoing"] and self.records.is_restated(gap):
            row["confirmed"] = True
        if measured := self._measured_rows(gap):
            row["measured"] = measured
        return row


def _by_start(gaps: list[Gap]) -> list[Gap]:
    return sorted(gaps, key=lambda gap: (gap.first, gap[:-1], gap.device or ""))


def _life(destination: Destination) -> Lifetime:
    """Return a destination's filters and lifetime. One with an open gap has not ended: messages are still due to it."""
    return (
        destination.topics,
        destination.start,
        destination.end if destination.end and not destination.missing else NO_END,
    )


def _proof_of(destination: Destination) -> str:
    if destination.kind == SPARKPLUG_HOST or destination.has_only_qos0:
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
