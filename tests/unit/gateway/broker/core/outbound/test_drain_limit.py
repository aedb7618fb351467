"""The token bucket that limits a backlog's drain rate."""

from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.session import Session
from gateway.broker.core.outbound.scheduler import throttled
from gateway.broker.features.builtin import FEATURES
from gateway.common.base.limits import Limits
from gateway.common.base.token_bucket import BURST_MS, DrainLimit


def rig(rate: int) -> tuple[Core, Session]:
    s = Session(1, "s")
    s.limits.drain = DrainLimit(rate, 0)
    return Core(Limits(), 0, 1, FEATURES), s


def drained(core: Core, s: Session, now: int) -> int:
    n = 0
    while not throttled(core, s, now):
        s.limits.drain.spend(1)
        n += 1
    return n


def test_drain_rate_is_accurate_over_time() -> None:
    for rate in (1, 7, 100, 5000):
        core, s = rig(rate)
        drained(core, s, 1000)
        got = sum(drained(core, s, now) for now in range(1000, 11_001, 10))
        assert abs(got - 10 * rate) <= 1, rate


def test_idle_time_allows_only_a_short_burst() -> None:
    core, s = rig(1000)
    assert drained(core, s, 1_000_000) == 1 + BURST_MS


def test_throttled_client_is_rescheduled() -> None:
    core, s = rig(3)
    drained(core, s, 1000)
    assert throttled(core, s, 1001)
    at = 1001 + s.limits.drain.wait(1001)
    assert core.periodic.resume_at == {s: at}
    assert core.wake_at == at
    assert throttled(core, s, at - 1)
    assert not throttled(core, s, at)


def test_client_is_not_throttled_once_its_drain_limit_is_removed() -> None:
    core, s = rig(1)
    drained(core, s, 0)
    s.limits.drain = None
    assert not throttled(core, s, 0)
