"""The records of the completeness report as the running broker holds them. The recorder's parts share one ledger."""

from collections.abc import Callable, Iterable
from typing import final

from gateway.broker.core.model.outcomes import (
    UNCERTAIN,
)
from gateway.broker.features.outcome_port import OutcomePort
from gateway.broker.machines import sources
from gateway.broker.report.archive import PREFIX, Archive, stored_rows
from gateway.broker.report.closures import Closures
from gateway.broker.report.destinations import Destinations
from gateway.broker.report.records import ALL, Key, Records
from gateway.broker.report.state import (
    PRESENCE_KEY,
    State,
    is_readable,
    stored_destinations,
    stored_state,
)
from gateway.broker.report.traffic import TrafficRecords
from gateway.broker.report.witness import Marks, Witness, stored_mark
from gateway.common.status.report import (
    NO_RECORDS,
)


@final
class Ledger:
    """The stored records, and in ``pending`` those that are not written yet. ``now`` returns monotonic ms.

    ``backdate`` and ``on_subscribed`` are passed to ``Destinations``.
    """

    def __init__(
        self,
        port: OutcomePort,
        now: Callable[[], int],
        rows: Iterable[tuple[str, bytes]],
        write_witness: Callable[[Witness], None],
        backdate: Callable[[str, int], int],
        on_subscribed: Callable[[str], None],
    ) -> None:
        stored = {key: data for key, data in rows if key.startswith(PREFIX)}
        unreadable = [key for key, data in stored.items() if not is_readable(key, data)]
        for key in unreadable:
            del stored[key]
        found = stored_state(stored)
        self.port = port
        self.now = now
        self.has_stored_state = found is not None
        self.state = found or State()
        self.archive = Archive(stored_rows(stored), self.state.next_row)
        self.pending = Records()
        self.stored_presence = stored.get(PRESENCE_KEY, b"")
        self.traffic = TrafficRecords(port.state.traffic, stored)
        self.closures = Closures(stored)
        self.marks = Marks(port, stored_mark(stored), write_witness)
        self.destinations = Destinations(
            port,
            stored_destinations(stored),
            self.state.next_destination,
            self._add_gap,
            backdate,
            self.closures.ignored,
            on_subscribed,
        )
        if unreadable:
            self.archive.changes |= dict.fromkeys(unreadable)
            self.records_missing_since(0)

    def utc(self) -> int:
        return self.now() + self.port.offset_ms()

    def records_missing_since(self, since: int) -> None:
        """Note that nothing is known about the time from ``since`` to now."""
        self.pending.add((ALL, sources.ANY, NO_RECORDS, UNCERTAIN), since, self.utc())

    def store_soon(self) -> None:
        """Ask for a commit that includes the pending records."""
        self.port.state.urgent = True
        self.port.commit_soon(self.now())

    def _add_gap(self, key: Key, first: int, last: int) -> None:
        self.pending.add(key, first, last)
        self.port.state.urgent = True
