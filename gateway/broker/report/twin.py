"""Take over the records of a twin: a copy of this gateway's folder on which it has also run.

Each message that the twin has accepted was delivered, is in its queues, or lies in one of its gaps. So once its queues
and its gaps are here, nothing is unknown about its time. Every step can be repeated without counting a loss twice.
"""

import base64
from dataclasses import replace
from pathlib import Path
from typing import Final, NamedTuple, final

from gateway.broker.core.model.outcomes import LOST, UNCERTAIN
from gateway.broker.machines.sources import ANY
from gateway.broker.report import summary
from gateway.broker.report.archive import PREFIX
from gateway.broker.report.closures import Closure, entry_of
from gateway.broker.report.ledger import Ledger
from gateway.broker.report.query import Query, StoredReport
from gateway.broker.report.records import ALL, INTERRUPTIONS, Gap, Records
from gateway.broker.report.state import NEVER, Previous, state_rows, stored_destinations, stored_state
from gateway.broker.report.witness import read_witness
from gateway.broker.store.admin.report_reader import read_rows
from gateway.broker.store.db.connection import DATABASE
from gateway.common.control.results import LiveRecords
from gateway.common.status.report import GATEWAY_DOWN, NO_RECORDS, RESTORE

AUTHOR: Final = "the gateway"


def read_twin(folder: Path) -> StoredReport:
    """Return its records as of its last clock stamp. It blocks, and raises StoreError."""
    found = read_rows(folder / DATABASE, PREFIX)
    previous = Previous(found.meta, found.counters, bool(found.damage), witness=read_witness(folder))
    return StoredReport(_without_rescue(dict(found.bridge)), previous.alive or 0, None, previous)


def read_own(live: LiveRecords) -> StoredReport:
    rows = {key: base64.b64decode(data) for key, data in live["rows"]}
    return StoredReport(_without_rescue(rows), live["now"])


def _without_rescue(rows: dict[str, bytes]) -> dict[str, bytes]:
    """Leave out the gap that stands for the other folder's messages."""
    state = stored_state(rows)
    return rows if state is None else rows | state_rows(replace(state, unrescued=None))


class Findings(NamedTuple):
    new: list[Gap]  # with the ids of this folder's destinations
    explained: list[tuple[str, Gap]]  # in which this folder was stale and the twin has recorded, by queue


def compare(own: StoredReport, twin: StoredReport, left_out: Records, first: int, last: int) -> Findings:
    """``left_out`` has further gaps, by the twin's ids. ``first`` and ``last`` enclose the twin's time. It blocks."""
    query = Query(first, clip=True)
    twin_gaps = summary.recorded_gaps(twin, query)
    twin_gaps += [Gap(*key, *interval) for key, intervals in left_out.intervals.items() for interval in intervals]
    own_restored_at, twin_restored_at = _restored_at(own), _restored_at(twin)
    own_stale = [(queue, gap) for queue, gap in summary.restore_gaps(own, query) if gap.first > own_restored_at]
    explained = _explained(own_stale, twin_gaps, last)
    stale_periods = {(gap.first, gap.last) for _queue, gap in explained}

    known: dict[tuple[int, str, str], list[Gap]] = {}
    for gap in summary.recorded_gaps(own, query, with_filled=True):
        known.setdefault((gap.id, gap.source, gap.cause), []).append(gap)
    ids_by_name = {destination.name: id for id, destination in stored_destinations(own.rows).items()}
    own_ids = {id: ids_by_name.get(other.name, ALL) for id, other in stored_destinations(twin.rows).items()}

    new: list[Gap] = []
    for gap in twin_gaps:
        if gap.id == INTERRUPTIONS or gap.cause == GATEWAY_DOWN:  # at other times, the sources could send here
            new += _parts_within(gap, stale_periods)
        elif gap.cause != RESTORE or gap.first <= twin_restored_at:  # else this folder has the records of that time
            id = own_ids.get(gap.id, ALL)
            new += _unless_known(gap._replace(id=id), known.get((id, gap.source, gap.cause), []))
    return Findings(new, explained)


def _restored_at(folder: StoredReport) -> int:
    """A gap with the cause RESTORE that begins after this time is that of a stale disk, which a rescue repairs.

    An earlier one may be a backup's, which has emptied queues that no rescue fills again.
    """
    state = stored_state(folder.rows)
    return NEVER if state is None else state.restored_at


def _explained(own_stale: list[tuple[str, Gap]], twin_gaps: list[Gap], last: int) -> list[tuple[str, Gap]]:
    """Keep the gaps that began before the twin's end, unless it was stale then too."""
    twin_stale = [gap for gap in twin_gaps if gap.cause == RESTORE]
    explained = []
    for queue, gap in own_stale:
        were_both_stale = any(other.first <= gap.last and gap.first <= other.last for other in twin_stale)
        if gap.first <= last and not were_both_stale:
            explained.append((queue, gap))
    return explained


def _parts_within(gap: Gap, periods: set[tuple[int, int]]) -> list[Gap]:
    parts = [gap._replace(first=max(gap.first, first), last=min(gap.last, last)) for first, last in periods]
    return [part for part in parts if part.first < part.last]


def _unless_known(gap: Gap, known: list[Gap]) -> list[Gap]:
    """A gap is known from before the folders parted, or from an earlier attempt."""
    covering = [other for other in known if other.first <= gap.first and gap.last <= other.last]
    if covering and sum(other.messages for other in covering) >= gap.messages:
        return []
    shared = sum(other.messages for other in known if other.first == gap.first)
    messages = max(gap.messages - shared, 0)
    return [gap._replace(kind=LOST if messages else UNCERTAIN, messages=messages)]  # dead letters are not rescued


@final
class RescueRecords:
    """Changes the running broker's records. The caller commits them."""

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger

    def begin(self, first: int, last: int) -> None:
        """Show the twin's time as a gap until ``finish``."""
        state = self._ledger.state
        if state.unrescued is not None:
            earlier_first, earlier_last = state.unrescued
            if earlier_first < first:  # the folders have been equal since, so that twin was given up
                self._ledger.pending.add((ALL, ANY, NO_RECORDS, UNCERTAIN), earlier_first, earlier_last)
        state.begin_rescue(first, last)

    def note_time(self, first: int, last: int) -> None:
        """Remember that this folder's log lacks the twin's messages."""
        self._ledger.state.note_twin(first, last)

    def finish(self, findings: Findings, last: int, queues_with_copies: set[str]) -> None:
        ledger = self._ledger
        for gap in findings.new:
            ledger.pending.add((gap.id, gap.source, gap.cause, gap.kind), gap.first, gap.last, gap.messages)
        for queue, gap in findings.explained:
            entry = entry_of(gap._replace(last=min(gap.last, last)), 0)
            closure = Closure([entry], AUTHOR, ledger.utc(), copies_end=ledger.port.next_offset(), gap_end=gap.last)
            if queue in queues_with_copies:
                ledger.closures.add(closure)
            else:
                ledger.closures.add_finished(closure)
        ledger.state.end_rescue()
        if findings.explained:
            ledger.state.end_stale_gap()
