"""Sparkplug edge nodes and their delivery guarantees."""

import dataclasses
from base64 import b64decode
from contextlib import suppress
from typing import Any, NotRequired, TypedDict, cast

from gateway.broker.services.nodes.birth_facts import likely_qos_metrics, qos_command
from gateway.broker.services.nodes.compressed_payloads import inflated
from gateway.broker.services.nodes.facts import NodeFacts
from gateway.common.auth.tokens import OPERATOR, READ_ONLY
from gateway.common.control import commands
from gateway.common.errors import RefusedError
from gateway.common.messages import message
from gateway.common.problems.problem import argument
from gateway.common.status.sparkplug import NodeCommand, NodeRow
from gateway.manage.commission.protection import Protection, protection_of
from gateway.manage.gateway import Gateway
from gateway.manage.operation import operation
from gateway.manage.operations.profiles import known
from sparkplug.model import Metric, PayloadError
from sparkplug.payload import decode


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
    likely_metrics: NotRequired[list[str]]  # if no command is known: those that may set the QoS
    step: NotRequired[str]  # and what to do if none of them does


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
        values: dict[str, Any] = dataclasses.asdict(found.level) | {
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
def upgrade(gateway: Gateway, node: str, dry_run: bool = False, metric: str = "") -> Upgrade:
    """Send a node the command that switches it to QoS 1, now and whenever the device has forgotten it.

    `metric` names the node's metric for its QoS, if the gateway does not recognise it. Return the `command`, or null
    and `why` there is none, with the `likely_metrics` and the `step` for that product.
    """
    facts = facts_of(gateway, node)
    found = protection_of(known(gateway).values(), facts)
    advice = next((advice for advice in found.level.advice if advice.upgrade), None)
    if metric:
        command = _command_for(gateway, node, metric)
    elif advice is not None and advice.ncmd is not None:
        command = NodeCommand(metric=advice.ncmd.metric, datatype=advice.ncmd.datatype, value=advice.ncmd.value)
    elif advice is None and facts.data_qos():
        return {"command": None, "why": f"data already arrives at QoS {facts.data_qos()}"}
    else:
        return {
            "command": None,
            "why": "no QoS setting is known" if advice is None else f"set it manually: {advice.text}",
            "likely_metrics": likely_qos_metrics(_born_metrics(gateway, node)),
            "step": "" if advice is not None else _step_for_product(found, node),
        }
    if not dry_run:
        gateway.ask(commands.sparkplug_write, node=node, **command)
    return {"command": command, "why": ""}


def _born_metrics(gateway: Gateway, node: str) -> list[Metric]:
    """Return the metrics of the node's last NBIRTH, if the gateway has it."""
    with suppress(RefusedError, PayloadError):
        for kind, _, payload in gateway.ask(commands.sparkplug_values, node=node, after=0)["said"]:
            if kind == "NBIRTH":
                return decode(inflated(b64decode(payload))).metrics
    return []


def _command_for(gateway: Gateway, node: str, name: str) -> NodeCommand:
    metric = next((metric for metric in _born_metrics(gateway, node) if metric.name == name), None)
    if metric is None:
        raise RefusedError(f"{node} has no metric {name} in its birth")
    command = qos_command(metric)
    if command is None:
        raise RefusedError(f"{name} cannot hold a QoS: expected an integer metric")
    return command


def _step_for_product(found: Protection, node: str) -> str:
    product = found.product or found.suggestion
    if product is None:
        text = "Choose its product, whose profile has the step for it"
        return message("product_unknown", text, advice=": forebay profile use {node}", node=argument(node))
    lead = f"{product.title}:" if found.product else f'If it is "{product.title}":'
    buffer = f" To turn on its own buffer: {product.native.how}" if product.native.how else ""
    return f"{lead} {product.upgrade.text}{buffer}"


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
