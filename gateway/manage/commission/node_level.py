"""Find the profiles of a node: that of its product, the result of its probe, or a suggestion."""

import dataclasses
from collections.abc import Collection
from typing import Final

from gateway.broker.services.nodes.facts import NodeFacts
from gateway.manage.commission.guarantee_levels import Probed
from gateway.manage.commission.profiles import Profile, fits, match

_USUAL_KEEP_ALIVES_S: Final = (None, 30, 60)  # they tell nothing about a product


def known(profiles: Collection[Profile], facts: NodeFacts) -> tuple[Profile | None, Probed | None]:
    """Return the best matching profile, and the verdict from a probe of this node.

    The device family's profile is preferred, because it lists the settings; otherwise the probed profile is used. The
    owner's choice of a family outranks any match.
    """
    found = match(profiles, client_id=facts.client_id, make=facts.make, model=facts.model, topic=facts.node)
    probes = [match.profile for match in found if "topic" in match.by and match.profile.evidence.method == "probe"]
    probed = max(probes, key=lambda match: (match.match.topic == (facts.node,), match.evidence.date), default=None)
    family = next((match.profile for match in found if match.profile not in probes), probed)
    family = next((profile for profile in profiles if profile.name == facts.chosen_profile), family)
    if probed is None or family is None:
        return family, None
    if probed.upgrade.ncmd is not None and family.upgrade.ncmd is None:
        family = dataclasses.replace(family, upgrade=probed.upgrade)
    evidence = probed.evidence
    return family, Probed(evidence.verdict, evidence.date, evidence.firmware_seen or "", evidence.confidence == "high")


def suggested(profiles: Collection[Profile], facts: NodeFacts) -> Profile | None:
    """Return the only profile whose habits the node shows, if there is one. Habits are too weak for a match."""
    found = [profile for profile in profiles if not profile.own and _has_habits_of(profile, facts)]
    return found[0] if len(found) == 1 else None


def _has_habits_of(profile: Profile, facts: NodeFacts) -> bool:
    habits, transport = profile.suggest, profile.transport
    if fits(habits.client_id, facts.client_id):
        if habits.controls is None:
            return True
        return set(habits.controls) == set(facts.controls) and facts.will_qos == transport.will_qos
    if habits.controls and set(habits.controls) <= set(facts.controls):
        return True
    has_its_connection = (facts.keep_alive_s, facts.will_qos) == (transport.keep_alive_s, transport.will_qos)
    return has_its_connection and facts.keep_alive_s not in _USUAL_KEEP_ALIVES_S
