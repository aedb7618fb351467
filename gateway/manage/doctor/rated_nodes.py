"""Rate what each Sparkplug node loses if its link fails, for the doctor's report."""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from gateway.broker.server.snapshot import NodeSnapshot
from gateway.broker.services.nodes.facts import NodeFacts
from gateway.manage.commission.profiles import Profile, load
from gateway.manage.commission.protection import protection_of


def rated_nodes(
    rows: Sequence[Mapping[str, Any]], host_id: str, profile_folder: str | None
) -> tuple[NodeSnapshot, ...]:
    """Use the built-in profiles, and the custom ones if their folder is on this machine."""
    if not rows:
        return ()
    profiles = list(load(None if profile_folder is None else Path(profile_folder))[0].values())
    return tuple(_node(NodeFacts.from_dict(row), host_id, profiles) for row in rows)


def _node(facts: NodeFacts, host_id: str, profiles: Sequence[Profile]) -> NodeSnapshot:
    found = protection_of(profiles, facts, host_id)
    return {
        "node": facts.node,
        "client_id": facts.client_id,
        "data_qos": facts.data_qos(),
        "step": found.level.step.value,
        "answer": found.answer,
        "next_step": str(found.next_step),
        "is_measured": found.level.source == "probe",
    }
