"""Sparkplug edge nodes and their delivery guarantees."""

import dataclasses
from typing import Any, TypedDict, cast

from gateway.broker.services.nodes.facts import NodeFacts
from gateway.common.auth.tokens import OPERATOR, READ_ONLY
from gateway.common.control import commands
from gateway.common.errors import RefusedError
from gateway.common.status.sparkplug import NodeCommand, NodeRow
from gateway.manage.commission.protection import protection_of
from gateway.manage.gateway import Gateway
from gateway.manage.operation import operation
from gateway.manage.operations.profiles import known


class AdviceRow(TypedDict):
    to: str
    text: str
    ncmd: NodeCommand | None
    upgrade: bool


class LadderRow(TypedDict):
    """A node, its ``Protection``, and the fields of its ``NodeLevel``."""

    node: str
    answer: str
    next_step: str
    data_qos: int | None
    is_upgraded: bool  # the gateway keeps it at QoS 1
    suggested_profile: str | None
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
    return gateway.ask(commands.sparkplug_nodes)


@operation("POST", "/sparkplug/rebirth", OPERATOR, control="sparkplug_rebirth")
def rebirth(gateway: Gateway, node: str) -> Any:
    """Ask a node (GROUP/EDGE_NODE) to publish its births again."""
    return gateway.ask(commands.sparkplug_rebirth, node=node)


@operation("GET", "/sparkplug/ladder", READ_ONLY)
def ladder(gateway: Gateway, node: str = "") -> list[LadderRow]:
    """Return what one node or each node loses if its link fails, and how to improve that."""
    profiles, rows = known(gateway).values(), []
    for facts in _facts(gateway, node):
        found = protection_of(profiles, facts, gateway.settings.bridge_host_id)
        values = dataclasses.asdict(found.level) | {
            "step": found.level.step.value,
            "answer": found.answer,
            "next_step": str(found.next_step),
            "data_qos": facts.data_qos(),
            "is_upgraded": facts.upgrade is not None,
            "suggested_profile": found.suggestion and found.suggestion.name,
        }
        for advice in values["advice"]:
            advice["to"] = advice["to"].value
        rows.append(cast(LadderRow, {"node": facts.node, "profile": found.profile_name or "none", **values}))
    return rows


@operation("POST", "/sparkplug/upgrade", OPERATOR)
def upgrade(gateway: Gateway, node: str, dry_run: bool = False) -> Upgrade:
    """Send a node the command that switches it to QoS 1, now and whenever the device has forgotten it.

    Return the `command`, or null and `why` there is none.
    """
    facts = facts_of(gateway, node)
    advice = next(
        (advice for advice in protection_of(known(gateway).values(), facts).level.advice if advice.upgrade), None
    )
    if advice is None and facts.data_qos():
        return {"command": None, "why": f"data already arrives at QoS {facts.data_qos()}"}
    if advice is None or advice.ncmd is None:
        return {
            "command": None,
            "why": "no QoS setting is known" if advice is None else f"set it manually: {advice.text}",
        }
    command = NodeCommand(metric=advice.ncmd.metric, datatype=advice.ncmd.datatype, value=advice.ncmd.value)
    if not dry_run:
        gateway.ask(commands.sparkplug_write, node=node, **command)
    return {"command": command, "why": ""}


@operation("DELETE", "/sparkplug/upgrade", OPERATOR)
def withdraw(gateway: Gateway, node: str) -> None:
    """Stop keeping a node at QoS 1, and accept its data at QoS 0. Nothing is written to the node."""
    gateway.ask(commands.sparkplug_note, node=node, withdraw=True)


def facts_of(gateway: Gateway, node: str) -> NodeFacts:
    """Raises RefusedError."""
    return _facts(gateway, node or "/")[0]


def _facts(gateway: Gateway, node: str) -> list[NodeFacts]:
    found = [NodeFacts.from_dict(row) for row in gateway.ask(commands.sparkplug_nodes, node=node or None)]
    if node and not found:
        raise RefusedError(f"{node} is not a known node")
    return found
