"""Divide the correction of a tag table into the periods in which different meters have counted."""

from collections.abc import Iterator, Sequence
from itertools import pairwise

from gateway.broker.history.revisions.texts import Texts
from gateway.broker.history.revisions.timeline import BEGINNING, UNSET
from gateway.common.base.output_notes import LogPosition
from gateway.common.base.source_tags import is_of_source
from gateway.common.settings.groups.counts import Count, with_counts
from gateway.common.settings.groups.source_tags import SourceTag
from gateway.common.status.resend import CountPeriod


def tables_by_period(
    texts: Texts, filter: str, digest: str, periods: Sequence[CountPeriod]
) -> Iterator[tuple[LogPosition, LogPosition | None, str]]:
    """Yield the beginning, the end and the table of each period. The last has no end, and the table ``digest``."""
    own = [period for period in periods if is_of_source(filter, period["topic"])]
    borders = sorted({BEGINNING, *(LogPosition(*at) for period in own for at in (period["first"], period["end"]))})
    for first, end in pairwise(borders):
        series = "" if digest == UNSET else texts.tag_set(filter, digest).series
        rows = [] if digest == UNSET else [SourceTag(*cells) for cells in texts.rows_of(digest)]
        counts = [
            Count(period["field"], period["add"], 0, period["topic"])
            for period in own
            if LogPosition(*period["first"]) <= first < LogPosition(*period["end"])
        ]
        yield first, end, texts.add_tags(series, with_counts(filter, series, rows, counts))
    yield borders[-1], None, digest
