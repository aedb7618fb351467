"""The gap of an output whose database has lost rows.

While the gateway resends them, the gap is a closure that waits. Only what the history lacks enters the records, so an
earlier repair can never close a later loss of the same period.
"""

from collections.abc import Callable, Container, Iterable
from typing import Final, final

from gateway.broker.core.model.outcomes import JOIN_MS, UNCERTAIN
from gateway.broker.machines import sources
from gateway.broker.report import misdated
from gateway.broker.report.closures import UNFINISHED, ClosedGap, Closure
from gateway.broker.report.ledger import Ledger
from gateway.broker.report.queues import QueueReader
from gateway.broker.report.records import Key
from gateway.broker.report.state import Destination, has_undeclared
from gateway.common.status.report import REMOVED, TABLE_LOST

BY: Final = "the gateway"
RECENT_MS: Final = 86_400_000  # well within the days that the health counts


@final
class LostRows:
    """Times are in UTC ms. ``save`` moves the pending records to the archive."""

    def __init__(self, ledger: Ledger, queues: QueueReader, save: Callable[[], object]) -> None:
        self._ledger, self._queues, self._save = ledger, queues, save

    def _named(self, client_id: str) -> list[Destination]:
        return [known for known in self._ledger.destinations.by_sid.values() if known.name == client_id]

    def _ever_named(self, client_id: str) -> list[Destination]:
        return [known for known in self._ledger.destinations.by_id.values() if known.name == client_id]

    def start_of(self, client_id: str) -> int:
        return min((destination.start for destination in self._ever_named(client_id)), default=0)

    def had_undeclared(self, since: int) -> bool:
        return has_undeclared(self._ledger.destinations.by_id.values(), since)

    def former_filters(self, client_id: str, since: int) -> list[tuple[str, int]]:
        """Return the filters that the output has given up after a time, each with its end."""
        taken = [taken for destination in self._ever_named(client_id) for taken in destination.taken]
        return [(former.filter, former.last) for former in taken if former.last > since]

    def waiting_since(self, client_id: str) -> int:
        """Return a time at or before the arrival of the oldest queued message."""
        queues = self._queues.describe([destination.sid for destination in self._named(client_id)], True)
        return min((first for queue in queues for first, _, _ in queue.waiting), default=self._ledger.utc())

    def oldest_queued(self, client_id: str, besides: Container[int]) -> int:
        """Return the earliest arrival of a queued message or copy, apart from single ones at these times, or 0."""
        queues = self._queues.describe([destination.sid for destination in self._named(client_id)], True)
        ranges = [(first, last) for queue in queues for first, last, _ in queue.waiting]
        return min((first for first, last in ranges if first != last or first not in besides), default=0)

    def open(self, client_id: str, first: int, last: int) -> None:
        """It replaces an earlier gap that is still being repaired."""
        for destination in self._named(client_id):
            self._ledger.closures.take_unfinished(destination.id)
            gap = ClosedGap(destination.id, sources.common(destination.topics), TABLE_LOST, first, last, 0)
            self._ledger.closures.add(Closure([gap], BY, last, copies_end=UNFINISHED))
            self._ledger.store_soon()

    def note_given(self, client_id: str, filters: Iterable[str], cause: str, first: int, last: int) -> None:
        """It counts once the destination has acknowledged what is queued now."""
        for destination in self._named(client_id):
            if entries := [ClosedGap(destination.id, filter, cause, first, last, 0) for filter in filters]:
                self._ledger.closures.add(Closure(entries, BY, last, copies_end=self._ledger.port.next_offset()))

    def restored(self, client_id: str, backup_at: int) -> None:
        for destination in self._named(client_id):
            misdated.record_restored(self._ledger, destination, backup_at)

    def close(self, client_id: str, copies: int, lacking: Iterable[tuple[int, int]]) -> None:
        """The gap of a period that is not recent lasts until now, since the health counts only the last days."""
        ledger, now = self._ledger, self._ledger.utc()
        for destination in self._named(client_id):
            gaps = [gap._replace(messages=copies) for gap in ledger.closures.take_unfinished(destination.id)]
            if gaps and copies:
                ledger.closures.add_finished(Closure(gaps, BY, now, copies_end=ledger.port.next_offset()))
            for first, last in lacking:
                key = (destination.id, sources.common(destination.topics), TABLE_LOST, UNCERTAIN)
                is_single_value = bool(gaps) and last < gaps[0].first  # with which the database began
                ledger.pending.add(key, first, last if now - last < RECENT_MS or is_single_value else now)
            ledger.store_soon()

    def recorded(self, client_id: str) -> list[tuple[int, int]]:
        """Return the periods that an output's database has lost for good."""
        self._save()
        return [(one.first, one.last) for one in self._ledger.archive.intervals_of(self._is_loss_of(client_id))]

    def replace(self, client_id: str, periods: Iterable[tuple[int, int]]) -> None:
        """An output has returned to a database that has lost these periods, whatever the last one lacked."""
        ledger = self._ledger
        self._save()
        ledger.archive.remove(self._is_loss_of(client_id))
        for destination in self._named(client_id):
            ledger.closures.take_unfinished(destination.id)
            for first, last in periods:
                ledger.pending.add(
                    (destination.id, sources.common(destination.topics), TABLE_LOST, UNCERTAIN), first, last
                )
        self._save()

    def _is_loss_of(self, client_id: str) -> Callable[[Key], bool]:
        ids = {destination.id for destination in self._named(client_id)}

        def is_loss(key: Key) -> bool:
            id, _source, cause, _kind = key
            return id in ids and cause == TABLE_LOST

        return is_loss

    def fill_removals(self, client_id: str, first: int, last: int, copies: int) -> None:
        """Fill the times within a repaired period for which the output was removed.

        Such a gap has the filter that was common to the output's topics at that time.
        """
        ledger = self._ledger
        for destination in self._named(client_id):
            filters = {sources.common(destination.topics[: count + 1]) for count in range(len(destination.topics))}
            gaps = [
                ClosedGap(destination.id, filter, REMOVED, first - JOIN_MS, last, copies) for filter in sorted(filters)
            ]
            ledger.closures.add_finished(Closure(gaps, BY, ledger.utc(), copies_end=ledger.port.next_offset()))
            ledger.store_soon()
