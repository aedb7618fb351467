"""The rate of history: the configured limits, and a lower one while the host cannot keep up.

A broker drops QoS 0 messages for a slow subscriber. The only sign of that is the host's rebirth request.
"""

from collections import deque
from typing import Final, final

from gateway.core.base.token_bucket import DrainLimit

RECENT_MS: Final = 30_000  # a request refers to history of this age; without one, the rate doubles after it
BURST_MIN: Final = 1000  # recent messages below which a request is not blamed on the rate
RATE_MIN: Final = 100
GRACE_MS: Final = 5000  # requests this close together have one cause


@final
class Pace:
    """0 = no limit. Times are monotonic ms."""

    def __init__(self, max_rate: int, max_bytes_per_s: int) -> None:
        self.rate = max_rate
        self._max_rate, self._max_bytes_per_s = max_rate, max_bytes_per_s
        self._limit = DrainLimit(max_rate, max_bytes_per_s)
        self._seconds: deque[list[int]] = deque(maxlen=RECENT_MS // 1000)  # a second, and the messages sent in it
        self._changed_at: int | None = None  # while the rate is lowered
        self._full_rate = 0  # before that

    def wait_ms(self, now: int) -> int:
        if self._changed_at is not None and now - self._changed_at >= RECENT_MS:
            recovered = 2 * self.rate >= self._full_rate
            self._set(self._max_rate if recovered else 2 * self.rate, None if recovered else now)
        return self._limit.wait(now)

    def spend(self, size: int, now: int) -> bool:
        """Account for one message; return whether another may follow at once."""
        if not self._seconds or self._seconds[-1][0] != now // 1000:
            self._seconds.append([now // 1000, 0])
        self._seconds[-1][1] += 1
        self._limit.spend(size)
        return not self._limit.wait(now)

    def host_missed(self, now: int) -> None:
        """Quarter the rate if a rebirth request follows much history."""
        recent = [count for second, count in self._seconds if now - 1000 * second <= RECENT_MS]
        if sum(recent) < BURST_MIN or (self._changed_at is not None and now - self._changed_at < GRACE_MS):
            return
        rate = min(max(recent), self.rate or max(recent))
        if self._changed_at is None:
            self._full_rate = rate
        self._set(max(rate // 4, min(RATE_MIN, rate)), now)

    def _set(self, rate: int, changed_at: int | None) -> None:
        self.rate, self._changed_at = rate, changed_at
        self._limit = DrainLimit(rate, self._max_bytes_per_s)
