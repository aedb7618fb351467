"""Find the time before which a destination waits for no message, and the sources for which it waits longer."""

from typing import Final

from gateway.broker.core.model.outcomes import LATE_MS
from gateway.broker.core.model.presence import PROMPT_MS
from gateway.broker.features.queue_ages import LIVE_MS, OUTPUT_LIVE_MS
from gateway.broker.features.resend_port import ResendPort
from gateway.broker.report.attribution import Attribution, reads_any
from gateway.broker.report.period_records import PADDING_MS, shown_source
from gateway.broker.report.query import Query
from gateway.broker.report.queues import QueueReader
from gateway.broker.report.recorder import Recorder
from gateway.broker.report.state import Destination
from gateway.common.base.destinations import SERVICE
from gateway.common.status.report import AWAITED, InterruptionRow

IN_TRANSIT_MS: Final = LIVE_MS + OUTPUT_LIVE_MS  # for which live traffic may be in a service's queue, then in its own


def awaited_sources(recorder: Recorder, until: int) -> list[InterruptionRow]:
    """Return an interruption for each source that is not lost, but not known until then either, such as a logger."""
    rows: list[InterruptionRow] = []
    for source, device, _cause, since in recorder.presences.waiting(until + PADDING_MS):
        first = since - PADDING_MS
        rows.append({"source": shown_source(source), "from": first, "to": first, "cause": AWAITED, "ongoing": True})
        if device is not None:
            rows[-1]["device"] = device
    return rows


def delivered_until(recorder: Recorder, resends: ResendPort, destination: Destination, query: Query) -> int:
    """Return a UTC time in ms before the arrival of each message that is queued, inflight or held back for it.

    It is also before the silence of each device that may yet turn out to be dead.
    """
    ledger = recorder.ledger
    now, ages = ledger.utc(), ledger.port.queues
    attribution = Attribution(query, ledger.destinations.by_id)
    feeders = [
        other.sid
        for other in attribution.upstream
        if (
            reads_any(destination, attribution.outputs(other)) if other.kind == SERVICE else destination.may_read_engine
        )
    ]
    reader = QueueReader(ledger, recorder.replays.get)
    times = [now - max(IN_TRANSIT_MS, PROMPT_MS), recorder.presences.awaited_since() - 1]
    times += [first for first, _, _ in ages.paused(ledger.now())]
    for queue in reader.describe([destination.sid, *feeders], False, ages.delayed(ledger.now())):
        # The ranges of live traffic are much too wide, but an old message can be among it.
        times += [first for first, last, count in queue.waiting if queue.backlog or (count and last < now - LATE_MS)]
    if (copied := resends.oldest_copy(destination.name)) is not None:
        times.append(copied)
    return max(min(times) - PADDING_MS, 0)
