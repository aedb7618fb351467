"""Which topics send values that are dated long before their arrival, until the report takes these notes.

A *lag* is how long that is, as in a backfill. Lags are rounded up to a power of two, and only the first arrival of each
in an hour is noted, so that a topic needs few notes.
"""

from typing import Final, NamedTuple, final

from mypy_extensions import i64

from gateway.broker.core.model.outcomes import HOUR_MS
from gateway.broker.core.model.traffic import wider

SMALLEST_LAG_MS: Final = 1 << 12  # 4 s; less is the usual delay of a scan cycle, or of times in whole seconds
LARGEST_LAG_MS: Final = 1 << 35  # about as long as the records are kept
NOTES_MAX: Final = 2000  # in an hour; as many again have a prefix, and the rest stand for any topic
ANY_TOPIC: Final = "#"


class Lag(NamedTuple):
    topic: str
    ms: int
    arrived: int  # UTC ms of the first such message in its hour


def _rounded_up(lag_ms: int) -> int:
    ms: int = SMALLEST_LAG_MS
    while ms < min(lag_ms, LARGEST_LAG_MS):
        ms *= 2
    return ms


@final
class Lags:
    def __init__(self) -> None:
        self._new: list[Lag] = []
        self._known: set[tuple[str, int, int]] = set()
        self._known_since: i64 = 0  # monotonic ms

    def note(self, topic: str, lag_ms: i64, arrived: i64, now: i64) -> None:
        if lag_ms <= SMALLEST_LAG_MS:
            return
        ms = _rounded_up(int(lag_ms))
        if now - self._known_since >= HOUR_MS:
            self._known, self._known_since = set(), now
        hour: int = arrived // HOUR_MS
        if (topic, ms, hour) in self._known:
            return
        if len(self._known) >= NOTES_MAX:
            topic = wider(topic, -1) if len(self._known) < 2 * NOTES_MAX else ANY_TOPIC
        if (topic, ms, hour) not in self._known:
            self._known.add((topic, ms, hour))
            self._new.append(Lag(topic, ms, int(arrived)))

    def take(self) -> list[Lag]:
        taken = self._new
        self._new = []
        return taken
