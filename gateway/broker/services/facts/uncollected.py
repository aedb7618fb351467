"""The periods for which a destination has given up a source that it took before.

The report has no gap for them, because nobody asked for those values. But the database still has the source's last
value, which must not seem to hold meanwhile.
"""

from collections.abc import Iterable, Iterator

from gateway.broker.report.coverage import Coverage
from gateway.broker.report.period_records import PADDING_MS
from gateway.broker.report.state import Taken
from gateway.common.settings.table import Settings
from gateway.common.status.report import UNCOLLECTED, InterruptionRow


def uncollected_in(
    taken: list[Taken], sources: Iterable[str], settings: Settings, now: int
) -> Iterator[InterruptionRow]:
    """``taken`` has the destination's subscriptions. The periods have the margin of the report's."""
    ended = [subscription for subscription in taken if subscription.last]
    if not ended:
        return
    formerly, ever = Coverage(ended, settings), Coverage(taken, settings)
    began = min(subscription.first for subscription in taken)
    for source in filter(formerly.takes, sorted(set(sources))):
        for first, last in ever.untaken(source, began, now):
            has_been_taken = first > began
            if has_been_taken:
                since, until = first - PADDING_MS, last + PADDING_MS
                yield {"source": source, "from": since, "to": until, "cause": UNCOLLECTED, "ongoing": last == now}
