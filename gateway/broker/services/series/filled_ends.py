"""Find the ends of series whose time a buffer has filled, so that the value of that time can take their place.

The ends are remembered only in RAM. One that is forgotten stays, and its period is incomplete. Times are UTC ms.
"""

from collections import deque
from typing import Final, NamedTuple, final

from gateway.broker.core.model.presence import Note
lazy from gateway.broker.services.series.end_messages import End  # these load protobuf
lazy from gateway.broker.services.series.first_rows import FirstRow
lazy from gateway.broker.services.series.last_rows import LastRows, Scope, Series

ENDS_MAX: Final = 50_000
SOURCES_AT_ONCE: Final = 25
WAIT_MS: Final = 60_000  # after a buffer's messages, for the history to be written, and for a birth that follows them
_MARGIN_MS: Final = 2000  # between two records of one moment


class _End(NamedTuple):
    source: str
    device: str | None
    series: Series
    time: int


@final
class FilledEnds:
    def __init__(self) -> None:
        self._ends: deque[_End] = deque(maxlen=ENDS_MAX)
        self._notes: deque[tuple[Note, int]] = deque(maxlen=ENDS_MAX)  # with their arrivals
        self._due: dict[_End, int] = {}  # with the arrival of the messages of its time

    def expect(self, source: str, device: str | None, ends: list[End]) -> None:
        self._ends.extend(_End(source, device, end.series, end.time) for end in ends)

    def take(self, note: Note, now: int) -> None:
        self._notes.append((note, now))

    def take_due(self, now: int) -> tuple[set[str], Scope] | None:
        """Return a few sources with filled ends, and the scope of a search for the values of those times."""
        notes: dict[tuple[str, str | None], list[tuple[Note, int]]] = {}
        while self._notes and self._notes[0][1] + WAIT_MS <= now:
            note, arrived = self._notes.popleft()
            notes.setdefault((note.source, note.device), []).append((note, arrived))
        if notes:
            for end in self._ends:
                for note, arrived in notes.get((end.source, end.device), ()):
                    if note.first - _MARGIN_MS <= end.time <= note.last:
                        self._due[end] = arrived
            self._ends = deque((end for end in self._ends if end not in self._due), ENDS_MAX)
        if not self._due:
            return None
        sources = set(list(dict.fromkeys(end.source for end in self._due))[:SOURCES_AT_ONCE])
        chosen = {end.series: end for end in self._due if end.source in sources}
        until = max([self._due.pop(end) for end in chosen.values()]) + _MARGIN_MS
        end_times = {series: end.time for series, end in chosen.items()}
        return sources, Scope(until=until, needs_flush=False, end_times=end_times)


def held_rows(rows: LastRows) -> list[FirstRow]:
    """A series that its source has not sent since keeps its end."""
    found = []
    for series, held in rows.held.items():
        topic, time = rows.found[series].topic, rows.scope.end_times[series]
        if held.read.value is not None and rows.is_surely_last(topic, held) and rows.heard_at[series] > time:
            found.append(FirstRow(topic, held, time))
    return found
