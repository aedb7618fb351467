"""What a probe may do, and what it announces: how long it takes, and for how long the node's data is at risk.

``probe.py`` keeps to both limits.
"""

import math
from dataclasses import dataclass
from typing import Final, final

STEPS: Final = ("acknowledge", "outage", "half_open", "reboot", "overflow")
DEAD_LINK_MS_MAX: Final = 130_000  # enough for the usual keep alive of a minute


@final
@dataclass(frozen=True, slots=True)
class ProbePlan:
    """The timeouts of a probe in ms, and its ``steps``, a subset of STEPS."""

    steps: tuple[str, ...] = ("acknowledge", "outage", "half_open", "reboot")
    counter: str | None = None  # a metric that counts up; None = found among the whole-number metrics
    samples: int = 6  # data messages that tell the usual interval
    patience: int = 20  # times as many until it is said that no metric counts up
    samples_ms: int = 120_000
    settle_ms: int = 10_000  # without news after which a replay is over
    replay_ms: int = 600_000
    reconnect_ms: int = 180_000
    outage_ms: int = 20_000
    margin_ms: int = 5_000
    overflow_ms: int = 3_600_000
    is_attended: bool = True  # somebody can restart the device


def dead_link_ms(plan: ProbePlan, keep_alive_s: int) -> int:
    """Return for how long a link stays dead. A client pings after one keep alive, and gives up after another."""
    return min(2000 * keep_alive_s + plan.margin_ms + plan.settle_ms, DEAD_LINK_MS_MAX)


def offline_ms(plan: ProbePlan, keep_alive_s: int) -> int:
    """Return for how long the probe keeps the node away at most, without the steps that it asks about later."""
    outage_ms = plan.outage_ms if "outage" in plan.steps else 0
    return outage_ms + (dead_link_ms(plan, keep_alive_s) if "half_open" in plan.steps else 0)


def _cuts(plan: ProbePlan) -> int:
    return 1 + sum(step in plan.steps for step in ("acknowledge", "outage", "half_open"))


def limit_ms(plan: ProbePlan, keep_alive_s: int) -> int:
    """Return after how long the probe ends in any case, without the steps that it asks about later."""
    return offline_ms(plan, keep_alive_s) + _cuts(plan) * 3 * plan.settle_ms + plan.samples_ms + plan.reconnect_ms


def announcement(plan: ProbePlan, keep_alive_s: int) -> str:
    at_risk_ms = offline_ms(plan, keep_alive_s)
    usual_min = math.ceil((at_risk_ms + (_cuts(plan) + 1) * plan.settle_ms) / 60_000)
    limit_min = math.ceil(limit_ms(plan, keep_alive_s) / 60_000)
    restart = ""
    if "reboot" in plan.steps and plan.is_attended:
        restart = " After that, the node stays offline until you have restarted it or skipped that step."
    return (
        f"The probe takes about {usual_min} min, and at most {limit_min} min. It disconnects the node up to "
        f"{_cuts(plan)} times, and hosts see each death and birth. A node without a buffer loses up to "
        f"{math.ceil(at_risk_ms / 1000)} s of data, plus the time that it takes to reconnect.{restart}"
    )
