"""Each Sparkplug node's one answer to "what does it lose if its link fails?", with the next step.

The node's page, ``source list``, ``sparkplug ladder`` and doctor all show ``protection_of``.
"""

from collections.abc import Collection
from typing import Final, NamedTuple

from gateway.broker.services.nodes.facts import NodeFacts
from gateway.common.problems.problem import argument
from gateway.manage.commission.guarantee_levels import LOSSY, NodeLevel, Step, stand
from gateway.manage.commission.node_level import known, suggested
from gateway.manage.commission.profiles import Profile

# What the next step is, if the gateway can do it.
UPGRADE: Final = "upgrade"
PROBE: Final = "probe"
PROFILE: Final = "profile"


class NextStep(NamedTuple):
    text: str
    action: str = ""
    command: str = ""  # that does the action

    def __str__(self) -> str:
        return f"{self.text.removesuffix('.')}: {self.command}" if self.command else self.text


class Protection(NamedTuple):
    answer: str
    next_step: NextStep
    level: NodeLevel
    profile_name: str  # of its product, or else of its probe; "" = none
    product: Profile | None  # the profile of its device family
    suggestion: Profile | None  # a likely one, if it has none


def protection_of(profiles: Collection[Profile], facts: NodeFacts, host_id: str = "") -> Protection:
    """``host_id`` is the gateway's own primary host id, or ""."""
    profile, probed = known(profiles, facts)
    level = stand(profile, facts, probed, host_id)
    product = profile if profile is not None and not profile.is_probe_of(facts.node) else None
    suggestion = suggested(profiles, facts) if product is None else None
    next_step = _next_step(level, facts, product, suggestion)
    return Protection(_answer(level, facts), next_step, level, profile.name if profile else "", product, suggestion)


def _answer(level: NodeLevel, facts: NodeFacts) -> str:
    if level.step in (Step.DEVICE, Step.NATIVE):
        return f"If its link fails, it loses only {level.remains}."
    if level.source == "probe" and level.verdict in LOSSY and not _was_uncounted(facts):
        return f"If its link fails, it loses {level.remains}."
    if facts.data_qos():
        return f"If its link fails, it may lose {level.remains}: it publishes at QoS 1, but no test has shown a buffer."
    return f"If its link fails, it may lose {level.remains}."


def _was_uncounted(facts: NodeFacts) -> bool:
    """Tell whether the last probe has made an outage, but could not count its values."""
    return facts.measured is not None and bool(facts.measured["outage_s"]) and facts.measured["lost"] is None


def _next_step(level: NodeLevel, facts: NodeFacts, product: Profile | None, suggestion: Profile | None) -> NextStep:
    node = argument(facts.node)
    probe = NextStep("Test what it loses.", PROBE, f"forebay sparkplug probe {node}")
    if _was_uncounted(facts):
        text = "Test it again with a metric that keeps counting up while it is offline."
        probe = NextStep(text, PROBE, f"forebay sparkplug probe --counter METRIC {node}")
    upgrade = next((advice for advice in level.advice if advice.upgrade), None)
    if level.step is Step.DEVICE:
        return NextStep("Nothing to do.")
    if upgrade is not None and upgrade.ncmd is not None and facts.upgrade is None and not facts.accepts_qos0:
        return NextStep("Upgrade it to QoS 1.", UPGRADE, f"forebay sparkplug upgrade {node}")
    if facts.upgrade is not None and not facts.data_qos():
        if facts.upgrade_failed():
            return NextStep("It ignores the upgrade command: set QoS 1 on the device itself.")
        return NextStep("Wait for its next data, which shows whether the upgrade has worked.")
    should_buffer = facts.data_qos() or (product is not None and product.native.default_on)
    if should_buffer and level.source not in ("probe", "wire"):
        return probe
    if level.step is Step.NATIVE:
        shorter = next((advice for advice in level.advice if advice.to is Step.KEEP_ALIVE), None)
        return NextStep("Nothing to do." if shorter is None else "Shorten its keep alive, so that it notices sooner.")
    if own_buffer := next((advice for advice in level.advice if advice.to is Step.NATIVE), None):
        return NextStep(f"Turn on its own buffer. {own_buffer.text}")
    if upgrade is not None and upgrade.ncmd is None:
        return NextStep(f"Set QoS 1 on the device. {upgrade.text}")
    if suggestion is not None:
        text = f'It looks like "{suggestion.title}". If so, choose that profile for advice.'
        return NextStep(text, PROFILE, f"forebay profile use {node} {suggestion.name}")
    if level.source != "probe":
        return probe
    if facts.data_qos():
        return NextStep("Let the device keep publishing while it is offline, so that its MQTT library queues the data.")
    if product is None:
        return NextStep("Choose its product, to see if it has a buffer.", PROFILE, f"forebay profile use {node}")
    return NextStep("This product has no known buffer: keep its link to the gateway short and wired.")
