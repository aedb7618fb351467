"""Bands: what has interrupted a machine during a period. A thin line means that no interruption was recorded."""

from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple, final

from gateway.broker.machines.sources import ANY
from gateway.common.status.report import InterruptionRow
from gateway.common.status.sources import SourceSummary
from gateway.web.views.machines import STOPPED
from gateway.web.views.times import local

DAY_MS: Final = 86_400_000
COLUMNS: Final = 200  # of a band; each shows the worst state of its time
PIECES_MAX: Final = 24  # of a band; a machine with more interruptions gets wider columns
PAST, PAUSED, OPEN, QUEUED, UNKNOWN, MISSING = "past", "paused", "open", "queued", "unknown", "missing"
WORDS: Final = {  # a later one covers an earlier one
    PAST: "was interrupted",
    PAUSED: "paused",
    OPEN: "is interrupted",
    QUEUED: "queued",
    UNKNOWN: "may be missing",
    MISSING: "missing",
}
_RANKS: Final = {kind: rank for rank, kind in enumerate(WORDS)}
_SHORTEST_MS: Final = 60_000


class BandSpan(NamedTuple):
    kind: str
    first: int
    last: int


class Period(NamedTuple):
    since: int
    until: int


class Piece(NamedTuple):
    kind: str
    left: str  # in percent
    width: str


class Band(NamedTuple):
    pieces: list[Piece]
    text: str  # for a screen reader, and on hover


def last_day(now: int, recorded_from: int | None) -> Period:
    """A new gateway has no records of a whole day, and a thin line would claim that all was well."""
    return Period(min(max(now - DAY_MS, recorded_from or 0), now - _SHORTEST_MS), now)


def span_of(row: InterruptionRow, until: int) -> BandSpan:
    kind = PAUSED if row.get("planned") else OPEN if row["ongoing"] else PAST
    return BandSpan(kind, row["from"], max(row["to"], until) if row["ongoing"] else row["to"])


@final
class Interruptions:
    """The interruptions of a report, by machine."""

    def __init__(self, rows: Iterable[InterruptionRow], recorded_from: int | None = None) -> None:
        self.recorded_from = recorded_from
        self._by_name: dict[str, list[InterruptionRow]] = {}
        for row in rows:
            names = {*row.get("machines", ()), *row.get("common_names", ())}
            for name in [ANY] if row["source"] == ANY else names or [row["source"]]:
                self._by_name.setdefault(name, []).append(row)

    def of(self, sources: Iterable[SourceSummary], until: int) -> list[BandSpan]:
        """Return the spans of some machines, and those of the whole gateway."""
        names = {ANY}
        for source in sources:
            names.update((source["name"], source.get("common_name", source["name"])))
        return [span_of(row, until) for name in names for row in self._by_name.get(name, ())]


def present_stops(sources: Iterable[SourceSummary], now: int) -> list[BandSpan]:
    """The records may be a minute old, and a band must not contradict the state beside it."""
    stopped = (source for source in sources if source["state"] in STOPPED)
    return [BandSpan(OPEN, source["last_seen"], now) for source in stopped if source["last_seen"]]


def band(spans: Sequence[BandSpan], period: Period) -> Band:
    """A span of any length is visible."""
    within = [span for span in spans if span.first <= period.until and span.last >= period.since]
    if not within:
        return Band([], "no interruption")
    within.sort(key=lambda span: _RANKS[span.kind])
    pieces = _pieces(within, period, COLUMNS)
    if len(pieces) > PIECES_MAX:
        pieces = _pieces(within, period, PIECES_MAX)
    latest = {span.kind: span for span in sorted(within, key=lambda span: span.last)}
    return Band(pieces, "; ".join(_told(span, period) for span in latest.values()))


def _pieces(spans: Sequence[BandSpan], period: Period, columns: int) -> list[Piece]:
    length = period.until - period.since + 1
    kinds = [""] * columns
    for span in spans:
        begin = (max(span.first, period.since) - period.since) * columns // length
        end = (min(span.last, period.until) - period.since) * columns // length + 1
        kinds[begin:end] = [span.kind] * (end - begin)
    pieces, begin = [], 0
    for end in range(1, columns + 1):
        if end == columns or kinds[end] != kinds[begin]:
            if kinds[begin]:
                left, width = 100 * begin / columns, 100 * (end - begin) / columns
                pieces.append(Piece(kinds[begin], f"{left:.1f}", f"{width:.1f}"))
            begin = end
    return pieces


def _told(span: BandSpan, period: Period) -> str:
    is_long_ago = period.until - span.first > DAY_MS
    begin = local(span.first).strftime("%Y-%m-%d %H:%M" if is_long_ago else "%H:%M")
    return f"{WORDS[span.kind]} {'since' if span.last >= period.until else 'from'} {begin}"
