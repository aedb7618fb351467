"""Build the doctor's report from the broker's diagnostics, in the CLI or web process."""

from collections.abc import Mapping
from typing import Any

from gateway.bridge.facts import NodeFacts
from gateway.bridge.standing import standing
from gateway.doctor.doctor import examine
from gateway.doctor.snapshot import Ask, Gateway, Snapshot, clients_of, routes_of, sessions_of
from gateway.settings.collector import CollectorRule


def report(told: Mapping[str, Any], ask: Ask) -> dict[str, Any]:
    """Analyse a decoded response to the ``doctor`` control command."""
    gateway = dict(told["gateway"])
    gateway["collectors"] = tuple(
        CollectorRule(name, client_id, product, tuple(topics))
        for name, client_id, product, topics in gateway["collectors"]
    )
    snapshot = Snapshot(
        gateway=Gateway(**gateway),
        clients=clients_of(told["clients"]),
        sessions=sessions_of(told["keepers"]),
        routes=routes_of(told["flows"]),
        routes_left_out=told["flows_left_out"],
        nodes=tuple(_node(NodeFacts.from_dict(row), told["host_id"]) for row in told["nodes"]),
        revoked={row["client_id"]: row["user"] for row in told.get("revoked", ())},
        certificates=tuple(told.get("certificates", ())),
        store=told.get("store", {}),
        uplinks=tuple(told["uplinks"]),
        replays=tuple(told.get("replays", ())),
        engine=told.get("engine", {}),
    )
    return examine(snapshot, ask).as_dict()


def _node(facts: NodeFacts, host_id: str) -> dict[str, Any]:
    """Derive a node's delivery guarantee from observed traffic."""
    _, stands = standing((), facts, host_id)
    return {
        "node": facts.node,
        "client_id": facts.client_id,
        "step": stands.step.value,
        "remains": stands.remains,
        "why": stands.why,
        "advice": [advice.text for advice in stands.advice],
    }
