"""Schedule rebirth requests, with a backoff for each node and one rate limit for all.

A rebirth sends all of a node's metrics, so unlimited requests would overload a bad link.
"""

from collections.abc import Iterator
from typing import Final, final

from sparkplug.sequence import due

_PAUSE_MS: Final = 5_000  # after the first request, then twice as long each time
_PAUSE_MS_MAX: Final = 300_000


@final
class _Asked:
    __slots__ = ("at", "pause")

    def __init__(self, at: int, pause: int) -> None:
        self.at = at
        self.pause = pause


@final
class Rebirths[K]:
    """The rate limiter for rebirth requests: allows ``burst`` requests at once, and one per ``every_ms`` on average."""

    def __init__(self, burst: int = 10, every_ms: int = 500) -> None:
        self.every_ms = every_ms
        self.burst = burst
        self._wanted: dict[K, None] = {}  # a set that keeps its order
        self._asked: dict[K, _Asked] = {}
        self._credit = burst * every_ms  # ms; a request takes every_ms
        self._counted = 0  # time up to which credit is counted

    def want(self, key: K) -> None:
        """Request a rebirth when the node's backoff and the rate limit allow it, and repeat until ``done``."""
        self._wanted[key] = None

    def done(self, key: K) -> None:
        """Stop the requests after a birth or death. The backoff stays, in case the node needs a rebirth again."""
        self._wanted.pop(key, None)

    def clear(self) -> None:
        """Cancel all pending requests, but keep the backoffs."""
        self._wanted.clear()

    @property
    def waiting(self) -> int:
        """The number of nodes with a pending or unanswered request."""
        return len(self._wanted)

    def grant(self, now: int) -> Iterator[K]:
        """Return the nodes whose request is due now."""
        self._credit = min(self.burst * self.every_ms, self._credit + max(0, now - self._counted))
        self._counted = now
        for key in list(self._wanted):
            if self._credit < self.every_ms:
                return
            asked = self._asked.get(key)
            if asked is None or due(asked.at, 2 * asked.pause + _PAUSE_MS, now):
                self._asked[key] = _Asked(now, _PAUSE_MS)
            elif due(asked.at, asked.pause, now):
                self._asked[key] = _Asked(now, min(_PAUSE_MS_MAX, 2 * asked.pause))
            else:
                continue
            self._credit -= self.every_ms
            del self._wanted[key]
            self._wanted[key] = None  # behind those that were not asked yet
            yield key
