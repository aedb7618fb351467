"""The periods for which a destination was not given a source: neither by a subscription, nor by a resend.

The report has no gap for them, because nobody asked for those values. But the database may have an earlier value of the
source, which must not seem to hold meanwhile. It holds again afterwards if it can only be the source's current one.
"""

from collections.abc import Iterable, Iterator
from typing import Final

from gateway.broker.machines.sources import ANY
from gateway.broker.report.closures import CURRENT_VALUES, Closed
from gateway.broker.report.coverage import Coverage, given_to
from gateway.broker.report.period_records import PADDING_MS
from gateway.broker.report.state import NEVER, Destination
from gateway.common.settings.table import Settings
from gateway.common.status.report import UNCOLLECTED, InterruptionRow

NOTICE_MS: Final = 5000  # within which the report notices a new subscription


def uncollected_in(
    writers: list[Destination], delivered: Closed, sources: Iterable[str], settings: Settings, first: int, now: int
) -> Iterator[InterruptionRow]:
    """``writers`` are the destination, and then those that have written to its database before."""

    def row(source: str, since: int, until: int) -> InterruptionRow:
        start, end = since - PADDING_MS, until + PADDING_MS
        return {"source": source, "from": start, "to": end, "cause": UNCOLLECTED, "ongoing": until == now}

    given = [one for writer in writers for one in given_to(writer, delivered)]
    began = max(first, min((one.first for one in given), default=0))
    for filter in writers[0].topics if began > first + NOTICE_MS else ():
        yield row("+/#" if filter == ANY else filter, first, began) | {"confirmed": True}  # ANY cannot be confirmed
    if all(one.first <= began and one.last == NEVER for one in given):
        return
    coverage = Coverage(given, settings)
    copies = {(one.source, one.first) for one in delivered.of_cause(CURRENT_VALUES) if one.id == writers[0].id}
    copied_at = {at for _, at in copies}
    for source in sorted(set(sources)):
        for since, until in coverage.untaken(source, began, now):
            if (since, until) != (began, now):
                is_copied = any((source, at) in copies for at in copied_at if abs(at - until) <= NOTICE_MS)
                yield row(source, since, until) | {"confirmed": since == began or is_copied}
