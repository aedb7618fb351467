"""Write the ledger (the recorder's records and state) to the store, within its share of the quota.

A loss is appended as a small row, in the commit that drops its messages. A periodic save folds those rows into one.
"""

import base64
from itertools import chain
from typing import Final, final

from gateway.broker.core.model.outcomes import (
    AT_RISK_MAX,
    HOUR_MS,
)
from gateway.broker.report.archive import row_of
from gateway.broker.report.ledger import Ledger
from gateway.broker.report.queues import QueueReader
from gateway.broker.report.records import ALL, BY_DAY, DETAILS, Records
from gateway.broker.report.state import (
    CHECKED_REASONS,
    QueuedRanges,
    state_rows,
)
from gateway.common.control.results import LiveRecords

KEEP_MS: Final = 400 * 24 * HOUR_MS
QUOTA_SHARE: Final = 64  # the records take one part in so many of the quota,
BYTES_MAX: Final = 4_194_304  # but no more than this
APPENDED_MAX: Final = 64  # rows between two folds
PENDING_MAX: Final = 20_000  # keys that wait for a failing disk, before they lose detail
QUEUES_MAX: Final = 200  # that the state describes one by one


@final
class LedgerWriter:
    """The caller collects the core's outcomes before each call."""

    def __init__(self, ledger: Ledger, queues: QueueReader) -> None:
        self._ledger = ledger
        self._queues = queues
        self._port = ledger.port
        self._outcomes = ledger.port.state
        self._written_drops = ledger.state.drops  # the drop counters in the last stored records
        self._written_state: dict[str, bytes] = {}

    def write_urgent(self) -> None:
        """Add the pending records to the commit that is being closed."""
        ledger, state = self._ledger, self._ledger.state
        pending = self._take_pending()
        if ledger.archive.appended >= APPENDED_MAX:
            self._fold(pending)
        elif pending.intervals or pending.drops != self._written_drops:
            ledger.archive.append(pending, ledger.now())
        else:
            ledger.pending = pending
        self._written_drops = pending.drops
        exposed, backdated = self._exposed(), self._backdated()
        if (exposed, backdated) != (state.exposed, state.backdated):
            state.exposed, state.backdated = exposed, backdated
            self._put_state()
        self._put_rows()

    def save(self, collected_at: int) -> None:
        """Save everything with the next commit, which is due at once if anything has changed.

        ``collected_at`` is the UTC time up to which the core's outcomes are in the ledger.
        """
        ledger, port = self._ledger, self._port
        if port.store_fails():
            if len(ledger.pending.intervals) + len(ledger.pending.totals) > PENDING_MAX:
                ledger.pending = ledger.pending.coarser(DETAILS[BY_DAY])
            return
        self._outcomes.at_risk.pop(ALL, None)  # this save has the drops before any queue
        self._outcomes.sources = set()
        ledger.destinations.check_ended(collected_at)
        self._fold(self._take_pending())
        ledger.archive.changes |= ledger.traffic.save(
            ledger.now(), port.offset_ms(), port.quota_bytes(), KEEP_MS, port.is_stopping()
        )
        changed = bool(ledger.archive.changes or ledger.destinations.changes)
        ledger.archive.changes |= ledger.marks.saving(changed, ledger.now(), ledger.utc())
        if self._put_rows():
            port.commit_now(ledger.now())

    def snapshot(self, collected_at: int, provisional: Records) -> LiveRecords:
        """Return all rows as they would be saved now, with the ``provisional`` records, and the queues."""
        ledger, archive = self._ledger, self._ledger.archive
        recent = Records()
        for records in (archive.recent, ledger.pending, provisional):
            recent.update(records)
        rows = [*archive.rows, row_of(archive.next_number, recent, ledger.now())]
        paused = QueuedRanges(ALL, False, True, self._port.queues.paused(ledger.now()), [])
        stored = {row.key: row.pack() for row in rows} | ledger.destinations.rows() | state_rows(ledger.state)
        ledger.closures.settle(self._queues.has_delivered)
        stored |= ledger.closures.rows() | ledger.marks.row()
        queues = self._queues.describe(list(ledger.destinations.by_sid), False, self._port.queues.delayed(ledger.now()))
        return {
            "now": collected_at,
            "rows": ([key, base64.b64encode(data).decode()] for key, data in stored.items()),
            "queues": chain(queues, [paused]),
        }

    def _take_pending(self) -> Records:
        """Take the pending records, with the drop counters by which the next start detects missing ones."""
        pending, self._ledger.pending = self._ledger.pending, Records()
        drops = self._port.drops()
        pending.drops = {reason: drops.get(reason, 0) for reason in CHECKED_REASONS}
        return pending

    def _fold(self, pending: Records) -> None:
        """Merge records into the archive, shrink it to its limit, and bring the state up to date."""
        ledger, now = self._ledger, self._ledger.now()
        state, archive, destinations = ledger.state, ledger.archive, ledger.destinations
        bytes_max = min(self._port.quota_bytes() // QUOTA_SHARE or BYTES_MAX, BYTES_MAX)
        archive.fold(pending, now)
        state.expired = max(state.expired, archive.expire(now - KEEP_MS))
        archive.shrink(bytes_max - destinations.forget(state.expired, bytes_max // 4), destinations.lesser)
        state.forgotten = max(state.forgotten, destinations.forgotten)
        self._written_drops = state.drops = pending.drops
        state.rows = [(row.number, row.first, row.last) for row in archive.rows]
        state.next_row, state.next_destination = archive.next_number, destinations.next_id
        for sid in [sid for sid in self._outcomes.backdated if self._port.queues.is_empty(sid)]:
            del self._outcomes.backdated[sid]
        sids, others = self._port.queues.busiest(QUEUES_MAX, now)
        delayed = self._port.queues.delayed(now)
        sids += sorted(delayed.keys() - sids)[:QUEUES_MAX]
        state.queues = [queue for queue in self._queues.describe(sids, True, delayed) if queue.waiting or queue.handled]
        if others:
            state.queues.append(QueuedRanges(ALL, False, True, others, []))
        state.exposed, state.backdated = self._exposed(), self._backdated()
        self._put_state()

    def _exposed(self) -> list[int]:
        """Return the ids of the destinations for which a crash could lose messages without a trace."""
        by_sid = self._ledger.destinations.by_sid
        if len(self._outcomes.at_risk) > AT_RISK_MAX:
            return [ALL]
        return [by_sid[sid].id if sid else ALL for sid in self._outcomes.at_risk if sid in by_sid or not sid]

    def _backdated(self) -> list[tuple[int, int, int]]:
        """Return ``State.backdated`` as it is now."""
        by_sid = self._ledger.destinations.by_sid
        return [(by_sid[sid].id, *times) for sid, times in self._outcomes.backdated.items() if sid in by_sid]

    def _put_state(self) -> None:
        rows = state_rows(self._ledger.state)
        changed = {key: data for key, data in rows.items() if data != self._written_state.get(key)}
        self._ledger.archive.changes |= changed
        self._written_state = rows

    def _put_rows(self) -> bool:
        """Hand the changed rows to the open commit, and return whether there were any."""
        ledger = self._ledger
        changes = ledger.archive.changes | ledger.destinations.changes | ledger.closures.changes
        ledger.archive.changes, ledger.destinations.changes, ledger.closures.changes = {}, {}, {}
        self._outcomes.urgent = False
        self._port.state_port.put_rows(changes)
        return bool(changes)
