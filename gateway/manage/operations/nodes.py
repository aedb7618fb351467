"""Sparkplug edge nodes and their delivery guarantees."""

import dataclasses
from typing import Any, TypedDict, cast

from gateway.broker.services.nodes.facts import NodeFacts
from gateway.common.auth.tokens import OPERATOR, READ_ONLY
from gateway.common.errors import RefusedError
from gateway.common.status.sparkplug import NodeRow
from gateway.manage.commission.node_level import standing
from gateway.manage.gateway import Gateway
from gateway.manage.operation import operation
from gateway.manage.operations.profiles import known


class NodeCommand(TypedDict):
    metric: str
    datatype: str
    value: int | bool | str


class AdviceRow(TypedDict):
    to: str
    text: str
    ncmd: NodeCommand | None
    upgrade: bool


class LadderRow(TypedDict):
    """A node and the fields of its ``Standing``."""

    node: str
    profile: str
    step: str
    verdict: str
    source: str
    remains: str
    why: list[str]
    advice: list[AdviceRow]


class Upgrade(TypedDict):
    command: NodeCommand | None
    why: str


@operation("GET", "/sparkplug/nodes", READ_ONLY, control="sparkplug_nodes")
def list_(gateway: Gateway) -> list[NodeRow]:
    """List the nodes with their connection details, QoS and possible data loss."""
    return cast(list[NodeRow], gateway.ask("sparkplug_nodes"))


@operation("POST", "/sparkplug/rebirth", OPERATOR, control="sparkplug_rebirth")
def rebirth(gateway: Gateway, node: str) -> Any:
    """Ask a node (GROUP/EDGE_NODE) to publish its births again."""
    return gateway.ask("sparkplug_rebirth", node=node)


@operation("GET", "/sparkplug/ladder", READ_ONLY)
def ladder(gateway: Gateway, node: str = "") -> list[LadderRow]:
    """Return the level of protection against data loss of one node or all, and how to improve it."""
    profiles, rows = known(gateway).values(), []
    for facts in _facts(gateway, node):
        name, stands = standing(profiles, facts, gateway.settings.bridge_host_id)
        values = dataclasses.asdict(stands) | {"step": stands.step.value}
        for advice in values["advice"]:
            advice["to"] = advice["to"].value
        rows.append(cast(LadderRow, {"node": facts.node, "profile": name or "none", **values}))
    return rows


@operation("POST", "/sparkplug/upgrade", OPERATOR)
def upgrade(gateway: Gateway, node: str, dry_run: bool = False) -> Upgrade:
    """Send a node the command from its profile that switches it to QoS 1.

    Return the `command`, or null and `why` there is none.
    """
    (facts,) = _facts(gateway, node or "/")
    advice = next((advice for advice in standing(known(gateway).values(), facts)[1].advice if advice.upgrade), None)
    if advice is None and facts.data_qos():
        return {"command": None, "why": f"data already arrives at QoS {facts.data_qos()}"}
    if advice is None or advice.ncmd is None:
        return {
            "command": None,
            "why": "no QoS setting is known" if advice is None else f"set it manually: {advice.text}",
        }
    command = NodeCommand(metric=advice.ncmd.metric, datatype=advice.ncmd.datatype, value=advice.ncmd.value)
    if not dry_run:
        gateway.ask("sparkplug_write", node=node, **command)
    return {"command": command, "why": ""}


def _facts(gateway: Gateway, node: str) -> list[NodeFacts]:
    found = [NodeFacts.from_dict(row) for row in gateway.ask("sparkplug_nodes") if not node or row["node"] == node]
    if node and not found:
        raise RefusedError(f"{node} is not a known node")
    return found
