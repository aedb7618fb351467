"""What has been done about gaps: an operator has acknowledged them, or a resend has filled them.

A closure lists its gaps as they were at the time, so that a later loss in the same range is open again. Closures have
rows of their own. An entry with the cause UNCOLLECTED is a filter and a period that a resend has delivered in full.
"""

import json
import zlib
from collections.abc import Callable, Iterable, Mapping
from functools import cached_property
from typing import Final, NamedTuple, final

from gateway.broker.machines import sources
from gateway.broker.report.archive import PREFIX
from gateway.broker.report.records import Gap
from gateway.broker.report.spans import Spans, Timed
from gateway.common.status.report import Acknowledgement

CLOSED_PREFIX: Final = PREFIX + "closed "
FILLING_PREFIX: Final = PREFIX + "filling "  # the destination has yet to acknowledge the copies
IGNORED_KEY: Final = PREFIX + "ignored"
CURRENT_VALUES: Final = "current_values"  # in place of a cause: the destination has got those of the source
BYTES_MAX: Final = 1_048_576  # beyond it, the oldest closures are deleted
IGNORED_MAX: Final = 1000
UNFINISHED: Final = 2**62  # as ``copies_end``: the gateway is still repairing an output's database


class ClosedGap(NamedTuple):
    """A gap as it was when it was closed. ``messages`` is how many of its messages the closure covers."""

    id: int  # of the destination
    source: str
    cause: str
    first: int  # UTC ms
    last: int
    messages: int


class Closure(NamedTuple):
    gaps: list[ClosedGap]
    by: str
    at: int  # UTC ms
    note: str = ""
    copies_end: int = 0  # of a resend to one destination: the log offset after its copies; 0 = an acknowledgement
    gap_end: int = 0  # of a rescue: where its gap ended, which a later one may prolong

    def pack(self) -> bytes:
        return zlib.compress(json.dumps(self, separators=(",", ":")).encode())


def entry_of(gap: Gap, messages: int) -> ClosedGap:
    return ClosedGap(gap.id, gap.source, gap.cause, gap.first, gap.last, messages)


def _unpack(data: bytes) -> Closure | None:
    try:
        closure = Closure(*json.loads(zlib.decompress(data))[: len(Closure._fields)])  # a later release may add fields
        return closure._replace(gaps=[ClosedGap(*gap) for gap in closure.gaps])
    except ValueError, TypeError, zlib.error:
        return None


def stored_ignored(rows: Mapping[str, bytes]) -> set[str]:
    """Return the client ids that an operator has taken out of the verdict."""
    try:
        return set(json.loads(rows.get(IGNORED_KEY, b"[]")))
    except ValueError, TypeError:
        return set()


def _number(key: str) -> int:
    text = key.rpartition(" ")[2]
    return int(text) if text.isdecimal() else 0


@final
class Closures:
    """The broker's side. ``changes`` collects the rows that the owner must write; None deletes one."""

    def __init__(self, stored: Mapping[str, bytes]) -> None:
        keys = sorted((key for key in stored if key.startswith((CLOSED_PREFIX, FILLING_PREFIX))), key=_number)
        self.ignored = stored_ignored(stored)
        self.changes: dict[str, bytes | None] = {}
        self._rows = {key: stored[key] for key in keys}
        self._next = _number(keys[-1]) + 1 if keys else 1
        filling = {key: _unpack(stored[key]) for key in keys if key.startswith(FILLING_PREFIX)}
        self._filling = {
            key: (closure.gaps[0].id, closure.copies_end) for key, closure in filling.items() if closure is not None
        }

    def rows(self) -> dict[str, bytes]:
        return self._rows | {IGNORED_KEY: json.dumps(sorted(self.ignored)).encode()}

    def ignore(self, client_id: str, ignored: bool) -> None:
        if ignored:
            self.ignored.add(client_id)
        else:
            self.ignored.discard(client_id)
        self.changes[IGNORED_KEY] = self.rows()[IGNORED_KEY]

    def add(self, closure: Closure) -> None:
        """Store a closure. That of a resend counts only after ``settle`` has seen its copies delivered."""
        key = self._put(FILLING_PREFIX if closure.copies_end else CLOSED_PREFIX, closure.pack())
        if closure.copies_end:
            self._filling[key] = (closure.gaps[0].id, closure.copies_end)
        self._trim()

    def add_finished(self, closure: Closure) -> None:
        self._put(CLOSED_PREFIX, closure.pack())
        self._trim()

    def take_unfinished(self, id: int) -> list[ClosedGap]:
        """Remove and return the gaps of a destination that are being repaired."""
        keys = [key for key, awaited in self._filling.items() if awaited == (id, UNFINISHED)]
        return [gap for key in keys if (closure := _unpack(self._take(key))) for gap in closure.gaps]

    def _trim(self) -> None:
        size = sum(len(key) + len(data) for key, data in self._rows.items())
        while size > BYTES_MAX:
            oldest = next(iter(self._rows))
            size -= len(oldest) + len(self._take(oldest))

    def settle(self, has_delivered: Callable[[int, int], bool | None]) -> None:
        """Close the gaps whose copies have arrived. ``has_delivered`` gets a destination's id and
        ``Closure.copies_end``, and returns None if that destination has ended.
        """
        for key, (id, end) in list(self._filling.items()):
            delivered = has_delivered(id, end)
            if delivered and end != UNFINISHED:
                self._put(CLOSED_PREFIX, self._take(key))
            elif delivered is None:
                self._take(key)

    def _put(self, prefix: str, data: bytes) -> str:
        key, self._next = f"{prefix}{self._next}", self._next + 1
        self._rows[key] = self.changes[key] = data
        return key

    def _take(self, key: str) -> bytes:
        self._filling.pop(key, None)
        self.changes[key] = None
        return self._rows.pop(key)


type _Index = dict[tuple[int, str, str], Spans[tuple[ClosedGap, Closure]]]  # by destination id, source and cause


@final
class Closed:
    """The report's side: the stored closures by gap. ``fills`` selects resends instead of acknowledgements."""

    def __init__(self, rows: Mapping[str, bytes], fills: bool, prefix: str = CLOSED_PREFIX) -> None:
        found = (_unpack(data) for key, data in rows.items() if key.startswith(prefix))
        self._closures = [closure for closure in found if closure is not None and bool(closure.copies_end) == fills]
        self._exact = self._index(lambda source: [source])

    @cached_property
    def _merged(self) -> _Index:
        """The index for merged gaps, whose source may have been shortened to at most two levels."""
        return self._index(lambda source: {source, *(sources.prefix(source, levels) for levels in range(3))})

    def _index(self, names: Callable[[str], Iterable[str]]) -> _Index:
        found: dict[tuple[int, str, str], list[Timed[tuple[ClosedGap, Closure]]]] = {}
        for closure in self._closures:
            for entry in closure.gaps:
                for name in names(entry.source):
                    timed = (entry.first, entry.last, (entry, closure))
                    found.setdefault((entry.id, name, entry.cause), []).append(timed)
        return {key: Spans(items) for key, items in found.items()}

    def _of(self, gap: Gap) -> list[tuple[ClosedGap, Closure]]:
        spans = (self._merged if gap.merged else self._exact).get((gap.id, gap.source, gap.cause))
        return [] if spans is None else list(spans.touching(gap.first, gap.last))

    def of_cause(self, cause: str, closed_since: int = 0) -> list[ClosedGap]:
        closures = [closure for closure in self._closures if closure.at >= closed_since]
        return [entry for closure in closures for entry in closure.gaps if entry.cause == cause]

    def messages(self, gap: Gap) -> int:
        """Count the messages of a gap that the closures list."""
        return sum(entry.messages for entry, _ in self._of(gap)) if self._closures else 0

    def until(self, gap: Gap) -> int | None:
        """Return up to when the closures cover a gap from its beginning, if any does."""
        return max((entry.last for entry, _ in self._of(gap) if entry.first <= gap.first), default=None)

    def latest(self, gap: Gap) -> Closure:
        """Return the latest closure of a gap that has one."""
        return max((closure for _, closure in self._of(gap)), key=lambda closure: closure.at)

    def acknowledgement(self, gap: Gap) -> Acknowledgement | None:
        """Return the latest acknowledgement of a gap, unless the gap has grown since."""
        entries = [entry for entry, _ in self._of(gap)] if self._closures else []
        if not entries or sum(entry.messages for entry in entries) < gap.messages:
            return None
        if gap.first < min(entry.first for entry in entries) or gap.last > max(entry.last for entry in entries):
            return None
        latest = self.latest(gap)
        return {"by": latest.by, "at": latest.at, "note": latest.note}
