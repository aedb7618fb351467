"""The facts for one destination, as changes since it last asked."""

import base64
import time
from collections.abc import Awaitable, Callable
from functools import partial
from itertools import chain
from typing import Final, cast, final

from gateway.broker.features.line_port import LinePort
from gateway.broker.features.resend_port import ResendPort
from gateway.broker.machines.sources import ANY
from gateway.broker.report.closures import Closed
from gateway.broker.report.ledger_writer import KEEP_MS
from gateway.broker.report.query import Query, StoredReport
from gateway.broker.report.recorder import Recorder
from gateway.broker.report.state import Destination
from gateway.broker.report.summary import summarize
from gateway.broker.services.base import Context
from gateway.broker.services.facts import gaps, waiting
from gateway.broker.services.facts.from_lines import GapsByGateway, by_gateway
from gateway.broker.services.facts.uncollected import uncollected_in
from gateway.common.base.destinations import OUTPUT, destination_of
from gateway.common.settings.table import Settings
from gateway.common.status.facts import Complete, Fact, Gap, Machine, Sweep
from gateway.common.status.report import NO_DESTINATION, InterruptionRow, Report
from gateway.common.util.threads import in_thread

PERIOD_MS: Final = KEEP_MS - 86_400_000  # a longer one would have a gap for the records that have expired
REPORT_AGE_MS: Final = 60_000  # after which the report is built again, even if no record seems to have changed
REPORT_SHARE: Final = 0.02  # of the time, at most, for building it
WITHDRAWAL_MS: Final = 30  # between two withdrawals of awaited sources, for each open gap
MACHINES_AGE_MS: Final = 3_600_000  # after which all are told again, since a retention may delete them


def _fingerprint(recorder: Recorder, destination: Destination) -> int:
    """Return a number that changes with the gaps and interruptions, but not with each delivered message."""
    ledger, archive = recorder.ledger, recorder.ledger.archive
    recorded = ([row.number for row in archive.rows], archive.recent.intervals, ledger.pending.intervals)
    lasting = (ledger.state.lapses, recorder.presences.absences(), destination.missing)
    return hash(repr((recorded, lasting, destination.taken, ledger.closures.rows())))


def _recorded_gaps(
    stored: StoredReport, query: Query, uncollected: list[InterruptionRow], as_facts: Callable[[Report], set[Gap]]
) -> tuple[set[Gap], int, float]:
    """Also return where the records begin, and the CPU time that it took, in ms."""
    began = time.thread_time()
    report = summarize(stored, query)
    report["interruptions"] = [row for row in report["interruptions"] if row["cause"] != NO_DESTINATION] + uncollected
    return as_facts(report), report["from"], 1000 * (time.thread_time() - began)


@final
class Feed:
    """``writer`` is the client id of the destination's queue. One task at a time may call ``changes``."""

    def __init__(
        self,
        context: Context,
        writer: str,
        settings: Callable[[], Settings],
        machines: Callable[[], Awaitable[dict[str, Machine]]],
    ) -> None:
        self._context, self._writer, self._settings, self._machines = context, writer, settings, machines
        self._lines = context.turn.router.port(LinePort)
        self._told_machines: dict[str, Machine] = {}
        self._recorded_gaps: set[Gap] = set()
        self._awaited: set[Gap] = set()
        self._told_gaps: GapsByGateway | None = None
        self._fingerprint: tuple[int, int] | None = None  # of the records and the machines behind the told gaps
        self._until = self._as_of = self._records_from = 0  # as last told
        self._machines_due = self._report_due = self._report_allowed = self._withdrawal_allowed = 0  # monotonic ms

    def restart(self) -> None:
        """Tell everything again, because the receiver may lack some of it."""
        self._told_gaps = self._fingerprint = None
        self._machines_due = self._report_allowed = 0

    async def changes(self, lost_since: int | None = None) -> list[Fact]:
        """The last fact is a ``Complete``. ``lost_since`` is the beginning of rows that are being repaired."""
        machines, recorder = await self._machines(), self._context.recorder
        facts: list[Fact] = [*self._changed_machines(machines)]
        if recorder is None:
            return facts
        known = recorder.ledger.destinations.by_sid.values()
        destination = next((one for one in known if one.name == self._writer), None)
        if destination is None:
            return facts
        query = self._query()
        # The queue is read before the records, so a message that leaves it for a gap is in one of the two.
        resends = self._context.turn.router.port(ResendPort)
        until = waiting.delivered_until(recorder, resends, destination, query)
        recorder.collect()
        utc = max(self._context.utc(), 1)
        self._as_of = utc + 1 if utc == self._as_of else utc  # a sweep tells two answers apart by it
        fingerprint, now = (_fingerprint(recorder, destination), id(machines)), self._context.turn.now()
        awaited = waiting.awaited_sources(recorder, until)  # as of the same moment as the records
        is_outdated = fingerprint != self._fingerprint or now >= self._report_due
        if is_outdated and now < self._report_allowed:
            until = min(until, self._until)
        else:
            if is_outdated:
                await self._read_gaps(recorder, destination, query)
                self._fingerprint = fingerprint
            self._follow_awaited(recorder, awaited, now)
            found = by_gateway(self._recorded_gaps | self._awaited, self._lines.series())
            told, self._told_gaps = self._told_gaps, found
            facts += gaps.changes(None if told is None else told[""], found[""], self.told_gaps()[1])
        self._until = until if lost_since is None else min(until, max(lost_since - 1, 0))
        settings = self._settings()
        writers = {self._writer, *(row.client_id for row in settings.output)}
        writers.update(one.name for one in known if one.declared)
        return [*facts, Complete(self._writer, self._as_of, self._until, "\n".join(sorted(writers)))]

    def told_gaps(self) -> tuple[GapsByGateway | None, Sweep]:
        """Return the gaps as they were last told, and the ``Sweep`` that would replace all of them."""
        return self._told_gaps, Sweep(self._writer, self._as_of, self._records_from, self._records_from)

    def _changed_machines(self, machines: dict[str, Machine]) -> list[Machine]:
        told, self._told_machines = self._told_machines, machines
        now = self._context.turn.now()
        is_all_due = now >= self._machines_due
        if is_all_due:
            self._machines_due = now + MACHINES_AGE_MS
        elif told is machines:
            return []
        withdrawn = [Machine(filter, "", "", "") for filter in told.keys() - machines.keys()]
        return withdrawn + [
            machine for machine in machines.values() if is_all_due or told.get(machine.filter) != machine
        ]

    def _query(self) -> Query:
        settings = self._settings()
        inputs = settings.machines.inputs()
        return Query(
            first=max(self._context.utc() - PERIOD_MS, 0),
            destination=self._writer,
            decoded_prefix=settings.decoded_prefix,
            clip=True,
            working_hours=tuple((row.topic, row.source.hours) for row in inputs if row.source.hours is not None),
        )

    def _as_facts(self, recorder: Recorder) -> Callable[[Report], set[Gap]]:
        records, settings = self._context.machine_records(), self._settings()
        devices = recorder.presences.devices_by_topic()
        return lambda report: gaps.gaps_in(report, self._writer, records, settings, devices)

    def _follow_awaited(self, recorder: Recorder, rows: list[InterruptionRow], now: int) -> None:
        """The withdrawal of one row writes all open gaps again. So with many of those, a row stays for longer."""
        found = self._as_facts(recorder)(cast(Report, {"gaps": [], "interruptions": rows})) if rows else set()
        if now >= self._withdrawal_allowed and not found >= self._awaited:
            open_gaps = sum(gap.until is None for gap in self._recorded_gaps) + len(found)
            self._awaited, self._withdrawal_allowed = set(), now + WITHDRAWAL_MS * open_gaps
        self._awaited |= found

    def _writers(self, recorder: Recorder, destination: Destination) -> list[Destination]:
        """Add the removed ones that may have had its database. Their own facts stand for their time."""
        kind, everyone = destination_of(self._writer).kind, recorder.ledger.destinations.by_id.values()
        if kind == OUTPUT and not self._context.has_predecessor(self._writer):
            return [destination]
        return [destination, *(one for one in everyone if one.end and destination_of(one.name).kind == kind)]

    async def _read_gaps(self, recorder: Recorder, destination: Destination, query: Query) -> None:
        live = recorder.snapshot()
        stored = StoredReport({key: base64.b64decode(data) for key, data in live["rows"]}, live["now"], [])
        sources = (sent.topic for sent in self._context.machine_records().sent_within(ANY))
        sources_with_lines = chain(sources, self._lines.series().by_source)
        writers, delivered = self._writers(recorder, destination), Closed(stored.rows, True)
        first = max(recorder.ledger.marks.mark.first, recorder.ledger.state.expired)
        uncollected = list(uncollected_in(writers, delivered, sources_with_lines, self._settings(), first, stored.now))
        work = partial(_recorded_gaps, stored, query, uncollected, self._as_facts(recorder))
        self._recorded_gaps, self._records_from, spent_ms = await in_thread(work)
        now = self._context.turn.now()
        self._report_due, self._report_allowed = now + REPORT_AGE_MS, now + int(spent_ms / REPORT_SHARE)
