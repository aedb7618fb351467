"""Record the values that were delivered with the time of a wrong clock, once a step has shown its error."""

from gateway.broker.core.model.outcomes import JOIN_MS, UNCERTAIN
from gateway.broker.core.model.unset_clock import ERROR_MIN_MS
from gateway.broker.machines import sources
from gateway.broker.report.closures import Closed, ClosedGap
from gateway.broker.report.ledger import Ledger
from gateway.broker.report.records import ALL, RecordedStep
from gateway.broker.report.state import ClockError, Destination
from gateway.common.status.report import MISDATED


def record_deliveries(ledger: Ledger) -> None:
    """Add the gaps that the core has found. The records must have followed the step already."""
    for sid, first, last, step_ms in ledger.port.take_misdated():
        if (destination := ledger.destinations.by_sid.get(sid)) is not None:
            _record(ledger, destination.id, sources.common(destination.topics), ClockError(first, last, -step_ms))


def record_polls(ledger: Ledger, topics: list[str], undated_topics: list[str], step: RecordedStep) -> None:
    """Add the gaps of polled inputs. They write the gateway's time into their payloads, where nothing corrects it.

    On the ``undated_topics``, a receiver of values ignores that time.
    """
    if abs(step.ms) >= ERROR_MIN_MS:
        for topic in topics:
            if topic not in undated_topics or _is_delivered_unread(ledger, topic):
                _record(ledger, ALL, topic, ClockError(step.first + step.ms, ledger.utc(), -step.ms))


def record_restored(ledger: Ledger, destination: Destination, backup_at: int) -> None:
    """Repeat the gaps that were open at a database's backup, since its restore has undone the deletion of their rows.

    The health counts only recent gaps, so each is recorded at a recent moment of its own, whatever its age and length.
    """
    state = ledger.state
    undone: dict[ClockError, list[ClosedGap]] = {}
    for gap in Closed(ledger.closures.rows(), fills=False).of_cause(MISDATED, closed_since=backup_at):
        if gap.id in (destination.id, ALL) and gap.first <= backup_at:
            for error in state.clock_errors:
                if error.first <= gap.last and error.last >= gap.first:
                    undone.setdefault(_at_arrival(error, gap), []).append(gap)
    for error in sorted(undone, reverse=True):
        at = _free_moment(state.clock_errors, ledger.utc())
        repeated = ClockError(
            at, at, error.ms, restored_after_ms=at - error.last, restored_span_ms=error.last - error.first
        )
        state.add_clock_error(repeated)
        for gap in undone[error]:
            ledger.pending.add((gap.id, gap.source, MISDATED, UNCERTAIN), at, at)


def _at_arrival(error: ClockError, gap: ClosedGap) -> ClockError:
    """Return the part of an error that lies in a gap, with the period in which its values arrived."""
    first = max(gap.first, error.first) - error.restored_span_ms
    last = min(gap.last, error.last)
    return ClockError(first - error.restored_after_ms, last - error.restored_after_ms, error.ms)


def _free_moment(errors: list[ClockError], now: int) -> int:
    """Return the latest time at which a gap is not joined with that of another error."""
    at = now
    for error in sorted(errors, key=lambda error: error.last, reverse=True):
        if error.first - JOIN_MS <= at <= error.last + JOIN_MS:
            at = error.first - 2 * JOIN_MS
    return at


def _is_delivered_unread(ledger: Ledger, topic: str) -> bool:
    return any(
        not ledger.port.gets_values(sid) and any(sources.concerns(topic, filter) for filter in destination.topics)
        for sid, destination in ledger.destinations.by_sid.items()
        if not destination.is_ignored(ledger.closures.ignored)
    )


def _record(ledger: Ledger, id: int, source: str, error: ClockError) -> None:
    ledger.pending.add((id, source, MISDATED, UNCERTAIN), error.first, error.last)
    ledger.state.merge_clock_error(error)
