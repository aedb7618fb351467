"""Adapt an uplink's send rate to a remote broker that throttles it.

Failure handling calls ``lower``, and a connected uplink calls ``tick`` once a second. ``rate.limit`` is in messages/s,
and 0 means none; a change takes effect only through ``session.limits.throttle``. ``rate.count`` has the
acknowledgements of the present second.
"""

from typing import Final

from mypy_extensions import i64

from gateway.broker.core.model.session import Session
from gateway.broker.features.uplink.progress import AdaptiveRate

FIRST_MIN: Final = 20  # messages/s after the first sign of throttling; a quiet uplink has measured too little
LIFTED: Final = 20_000  # messages/s above which the limit ends
DOUBLING_S: Final = 10  # the step doubles at this interval


def lower(session: Session, rate: AdaptiveRate, now: i64) -> None:
    """Halve the rate, at most once a second."""
    if rate.limit and now - rate.lowered_at < 1000:
        return
    recent_rate = max(rate.count, rate.measured)
    halved = max(recent_rate // 2, FIRST_MIN)
    rate.limit = max(min(rate.limit // 2, halved), 1) if rate.limit else halved
    rate.step = max(rate.limit // 25, 1)
    rate.calm_s = 0
    rate.lowered_at = now
    session.limits.throttle(rate.limit)


def lift(session: Session, rate: AdaptiveRate) -> None:
    rate.limit = 0
    session.limits.throttle(rate.limit)


def tick(session: Session, rate: AdaptiveRate, stuck: bool) -> None:
    """Measure and raise the rate; runs once a second."""
    if rate.count:
        rate.measured = rate.count
        rate.count = 0
    if rate.limit and not stuck:
        rate.calm_s += 1
        if rate.calm_s % DOUBLING_S == 0:
            rate.step *= 2
        rate.limit = rate.limit + rate.step if rate.limit < LIFTED else 0
    session.limits.throttle(rate.limit)
