"""Token buckets, and the publish and drain rate limits built on them."""

from typing import Final, final

from mypy_extensions import i64

BURST_MS: Final = 20  # a drain catches up on no more than this, to spare live traffic


@final
class Bucket:
    """A token bucket that allows ``count`` tokens per ``seconds``, also as one burst. One token is ``_cost`` units of
    its fill level.
    """

    def __init__(self, count: int, seconds: int, now: int) -> None:
        self._rate: i64 = count  # refill per millisecond
        self._cost: i64 = seconds * 1000
        self._full: i64 = count * seconds * 1000
        self._level: i64 = self._full
        self._at: i64 = now

    def wait(self, now: i64) -> i64:
        """Return the milliseconds until a token is available."""
        passed: i64 = now - self._at
        if passed > 0:
            self._at = now
            if passed >= (self._full - self._level) // self._rate + 1:
                self._level = self._full
            else:
                self._level += passed * self._rate
        if self._level >= self._cost:
            return 0
        return (self._cost - self._level + self._rate - 1) // self._rate

    def spend(self, tokens: i64 = 1) -> None:
        """Take tokens. Taking more than are available lengthens the next wait."""
        self._level -= self._cost * tokens

    def limit_burst(self, ms: i64) -> None:
        """Cap the bucket at one token plus the refill of ``ms`` milliseconds."""
        self._full = self._cost + self._rate * ms
        self._level = self._full


@final
class Meter:
    """A set of rate limits that all apply, optionally together with a meter that several clients share."""

    def __init__(self, rates: list[tuple[int, int]], shared: Meter | None, now: int) -> None:
        self._buckets: list[Bucket] = [Bucket(count, seconds, now) for count, seconds in rates]
        self._shared = shared

    def wait(self, now: i64) -> i64:
        """Return the milliseconds until all limits allow one more message."""
        longest: i64 = 0
        for bucket in self._buckets:
            wait = bucket.wait(now)
            if wait > longest:
                longest = wait
        if self._shared is not None:
            wait = self._shared.wait(now)
            if wait > longest:
                longest = wait
        return longest

    def spend(self) -> None:
        for bucket in self._buckets:
            bucket.spend()
        if self._shared is not None:
            self._shared.spend()


@final
class DrainLimit:
    """Limits a queue's drain to messages and bytes per second (0 = no limit)."""

    def __init__(self, messages_s: int, bytes_s: int) -> None:
        self.rates = (messages_s, bytes_s)
        self._messages = drain_bucket(messages_s)
        self._bytes = drain_bucket(bytes_s)

    def wait(self, now: i64) -> i64:
        """Return the milliseconds until the next message may be sent."""
        wait: i64 = 0
        if self._messages is not None:
            wait = self._messages.wait(now)
        return wait if self._bytes is None else max(wait, self._bytes.wait(now))

    def spend(self, size: i64) -> None:
        if self._messages is not None:
            self._messages.spend()
        if self._bytes is not None:
            self._bytes.spend(size)


def drain_bucket(rate: int, burst_ms: int = BURST_MS) -> Bucket | None:
    if not rate:
        return None
    bucket = Bucket(rate, 1, 0)
    bucket.limit_burst(burst_ms)
    return bucket
