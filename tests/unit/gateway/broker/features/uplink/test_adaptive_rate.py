"""The send rate halves when a remote broker throttles, and recovers ever faster."""

import pytest

from gateway.broker.core.model.session import Session
from gateway.broker.features.uplink.adaptive_rate import lift, lower, tick
from gateway.broker.features.uplink.progress import AdaptiveRate
from tests.unit.gateway.broker.core.fields import changed


@pytest.mark.parametrize(
    ("limit", "count", "measured", "lowered"),
    [(0, 400, 100, 200), (0, 100, 600, 300), (0, 0, 2, 20), (100, 0, 600, 50), (900, 0, 200, 100), (1, 0, 0, 1)],
)
def test_rate_falls_to_half_of_what_was_reached_at_most_once_a_second(limit, count, measured, lowered):
    session, rate = Session(1, "s"), changed(AdaptiveRate(), limit=limit, count=count, measured=measured, calm_s=7)
    for now in (5000, 5999):
        lower(session, rate, now)
        assert (session.limits.drain.rates, rate.calm_s) == ((lowered, 0), 0)
    assert rate.step >= 1
    lower(session, rate, 6000)
    assert rate.limit == max(lowered // 2, 1)
    lift(session, rate)
    assert session.limits.drain is None


def test_rate_recovers_only_while_messages_move_and_is_lifted_in_the_end():
    session, rate = Session(1, "s"), changed(AdaptiveRate(), count=200)
    lower(session, rate, 5000)
    tick(session, rate, True)
    assert (rate.limit, rate.count) == (100, 0)
    for _ in range(10):
        tick(session, rate, False)
    assert (session.limits.drain.rates, rate.measured) == ((100 + 9 * 4 + 8, 0), 200)
    for _ in range(100):
        tick(session, rate, False)
    assert session.limits.drain is None
