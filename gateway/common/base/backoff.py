"""Exponential backoff."""

from typing import Final

OUTAGE_SHARE: Final = 0.1
SHORT_PAUSE_S: Final = 1.0


def backoff(first: float, limit: float, doublings: int = 1) -> float:
    """Return the delay ``first``, doubled that many times but at most ``limit``. Both have the same unit."""
    return min(first * (1 << min(max(doublings, 0), 32)), limit)


def longest_pause_s(outage_s: float) -> float:
    """Limit the pause of a sender with a queue, so that it adds little to an outage that has lasted so long."""
    return max(SHORT_PAUSE_S, OUTAGE_SHARE * outage_s)
