"""Rate limits for replayed history: the configured or default ones, and a lower one while the host cannot keep up.

A broker drops QoS 0 messages for a slow subscriber. The only sign of that is the host's rebirth request, which many
hosts never make, so the default rate has to be safe by itself.

The pump asks ``wait_ms`` before it reads history, calls ``spend`` for each message, and reports rebirth requests to
``host_missed``. Live messages are not limited.
"""

from collections import deque
from dataclasses import dataclass
from typing import Final, final

from gateway.common.base.token_bucket import drain_bucket

DEFAULT_RATE: Final = 1000  # messages per second
DEFAULT_BYTES_PER_S: Final = 1_048_576
RECENT_MS: Final = 30_000  # a request refers to history of this age; without one, the rate doubles after it
BURST_MIN: Final = 1000  # recent messages below which a request is not blamed on the rate
RATE_MIN: Final = 100  # the rate is not lowered beyond this
GRACE_MS: Final = 5000  # requests this close together have one cause
CATCH_UP_MS: Final = 100  # of a step that comes late
EARNED_MAX: Final = 500  # messages that ``earn`` can save up


@dataclass(slots=True)
class _Second:
    number: int  # monotonic ms // 1000
    messages: int = 0  # that were sent in it


@final
class RateLimit:
    """A rate limiter for replayed history; 0 = no limit. Times are monotonic ms.

    With ``default``, the default limits apply as well, and new messages that join the backlog are sent in addition to
    those limits.
    """

    def __init__(self, max_rate: int, max_bytes_per_s: int, default: bool = False) -> None:
        self.rate = self._max_rate = DEFAULT_RATE if default else max_rate
        self._default = default
        self._messages = drain_bucket(self.rate, CATCH_UP_MS)
        self._bytes = drain_bucket(max_bytes_per_s, CATCH_UP_MS)
        self._default_bytes = drain_bucket(DEFAULT_BYTES_PER_S if default and not max_bytes_per_s else 0, CATCH_UP_MS)
        self._earned = 0  # messages that may be sent beyond the default limits; see ``earn``
        self._seconds: deque[_Second] = deque(maxlen=RECENT_MS // 1000)
        self._changed_at: int | None = None  # while the rate is lowered
        self._full_rate = self._lowest = 0  # before that, and since

    def wait_ms(self, now: int) -> int:
        if self._changed_at is not None and now - self._changed_at >= RECENT_MS:
            recovered = 2 * self.rate >= self._full_rate
            self._set(self._max_rate if recovered else 2 * self.rate, None if recovered else now)
        buckets = [self._bytes] if self._earned else [self._bytes, self._messages, self._default_bytes]
        return max((bucket.wait(now) for bucket in buckets if bucket is not None), default=0)

    def spend(self, size: int, now: int) -> bool:
        """Account for one message; return whether another may follow at once."""
        if not self._seconds or self._seconds[-1].number != now // 1000:
            self._seconds.append(_Second(now // 1000))
        self._seconds[-1].messages += 1
        if self._bytes is not None:
            self._bytes.spend(size)
        if self._earned:
            self._earned -= 1
        elif self._messages is not None:
            self._messages.spend()
            if self._default_bytes is not None:
                self._default_bytes.spend(size)
        return not self.wait_ms(now)

    def earn(self, count: int) -> None:
        """Raise the send budget for new messages that queue behind the backlog, since the host would have received them
        anyway.
        """
        if self._default:
            self._earned = min(self._earned + count, EARNED_MAX)

    def is_burst(self, now: int) -> bool:
        """Return whether enough history was sent recently to overflow a broker's queue."""
        return sum(self._recent(now)) >= BURST_MIN

    def host_missed(self, now: int) -> bool:
        """Cut the rate to a quarter if a rebirth request follows a burst of history. Return True if the rate is a new
        minimum.
        """
        if not self.is_burst(now) or (self._changed_at is not None and now - self._changed_at < GRACE_MS):
            return False
        peak_rate = max(self._recent(now))
        rate = min(peak_rate, self.rate or peak_rate)
        if self._changed_at is None:
            self._full_rate = rate
        self._set(max(rate // 4, min(RATE_MIN, rate)), now)
        lowest, self._lowest = self._lowest, min(self._lowest or self.rate, self.rate)
        return self._lowest != lowest

    def _recent(self, now: int) -> list[int]:
        return [second.messages for second in self._seconds if now - 1000 * second.number <= RECENT_MS]

    def _set(self, rate: int, changed_at: int | None) -> None:
        self.rate, self._changed_at = rate, changed_at
        self._messages = drain_bucket(rate, CATCH_UP_MS)
