"""Estimate when a backlog ends."""

from collections import deque
from typing import Final, final

SPAN_MS: Final = 10_000
SPAN_MS_MIN: Final = 1000


@final
class Forecast:
    """Extrapolates the backlog's recent rate of decrease, which also accounts for newly arriving messages."""

    def __init__(self) -> None:
        self._samples: deque[tuple[int, int]] = deque()

    def note(self, backlog: int, now: int) -> None:
        """Record a sample of the backlog. ``backlog`` is 0 while nothing is being replayed."""
        while self._samples and (not backlog or now - self._samples[0][0] > SPAN_MS):
            self._samples.popleft()
        if backlog:
            self._samples.append((now, backlog))

    def seconds_left(self) -> int | None:
        """Estimate the seconds until the backlog is empty; None if there are too few samples or it is not shrinking."""
        if not self._samples:
            return None
        (began, before), (now, backlog) = self._samples[0], self._samples[-1]
        if now - began < SPAN_MS_MIN or backlog >= before:
            return None
        return -(-backlog * (now - began) // (1000 * (before - backlog)))
