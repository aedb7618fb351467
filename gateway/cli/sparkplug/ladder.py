"""``forebay sparkplug ladder`` and ``upgrade``: show and improve each node's delivery guarantee."""

import json
import time
from typing import Annotated, Any

import typer
from rich.table import Table

from gateway.cli.common.options import ConfigOption, DataDirOption
from gateway.cli.common.target import Target, for_target, gateway_at
from gateway.cli.common.terminal import confirm, json_text, shown, stdout
from gateway.cli.monitor.status import JsonOption, say
from gateway.commission.guarantee_levels import outcome
from gateway.manage.errors import RefusedError
from gateway.manage.operations import nodes
from gateway.services.nodes.facts import NodeFacts

POLL_S = 1.0


def ladder(
    node: Annotated[str, typer.Argument(help="Show details of one node: GROUP/EDGE_NODE.")] = "",
    config: ConfigOption = None,
    data_dir: DataDirOption = None,
    as_json: JsonOption = False,
) -> None:
    """Show each node's level of protection against data loss, and how to improve it."""
    rows = gateway_at(config, data_dir).call(nodes.ladder, node)
    if as_json:
        typer.echo(json_text(rows, indent=2))
        return
    table = Table(box=None, pad_edge=False, show_header=not node)
    if node:
        table.add_column(style="bold")
        table.add_column(overflow="fold")
        for name, text in _full(rows[0]):
            table.add_row(name, shown(text))
    else:
        for heading in ("node", "step", "verdict", "from", "profile", "may still be lost"):
            table.add_column(heading, overflow="fold")
        for row in rows:
            cells = ("node", "step", "verdict", "source", "profile", "remains")
            table.add_row(*(shown(row[name]) for name in cells))
    stdout().print(table)


def upgrade(
    node: Annotated[str, typer.Argument(metavar="GROUP/EDGE_NODE", show_default=False)],
    yes: Annotated[bool, typer.Option("--yes", help="Write to the device without asking.")] = False,
    messages: Annotated[
        int, typer.Option("--messages", min=1, help="Data messages that must arrive at QoS 1 or 2.")
    ] = 10,
    wait: Annotated[float, typer.Option("--wait", metavar="SECONDS", min=1, help="Timeout in seconds.")] = 120.0,
    config: ConfigOption = None,
    data_dir: DataDirOption = None,
    as_json: JsonOption = False,
) -> None:
    """Switch a node to QoS 1 with the command from its profile and verify it, or print manual instructions.

    Exit code 0: data arrives at QoS 1. 1: it does not, or the node needs manual configuration.
    """
    gateway = gateway_at(config, data_dir)
    planned = gateway.call(nodes.upgrade, node, dry_run=True)
    command, why = planned["command"], planned["why"]
    if command is None:
        say(as_json, f"{node}: {why}", node=node, done=False, why=why)
        raise typer.Exit(1)
    told = f"{shown(node)}: write {json.dumps(command['value'])} to its metric {shown(command['metric'])}"
    if not yes:
        confirm(f"{told}?")
    before = _facts(gateway, node)
    gateway.call(nodes.upgrade, node)
    typer.echo(told, err=as_json)
    end, switching = time.monotonic() + wait, True
    while True:
        now = _facts(gateway, node)
        done, why = outcome(before, now, messages)
        if done is False and switching and _at_qos_1(now) > _at_qos_1(before):
            before, switching = now, False  # those at QoS 0 may have been on their way: count again
            continue
        if done is None and time.monotonic() < end:
            time.sleep(POLL_S)
            continue
        break
    (after,) = gateway.call(nodes.ladder, node)
    rest = for_target(f"to test retransmission, run: forebay sparkplug probe {node}")
    if not done:
        rest = f"stays at {after['step']}: {'; '.join(after['why'])}"
    say(as_json, f"{node}: {why}\n{node}: {rest}", node=node, done=bool(done), why=why, step=after["step"])
    if not done:
        raise typer.Exit(1)


def _at_qos_1(facts: NodeFacts) -> int:
    return sum(sum(facts.qos.get(name, [0])[1:]) for name in ("NDATA", "DDATA"))


def _facts(gateway: Target, node: str) -> NodeFacts:
    for row in gateway.call(nodes.list_):
        if row["node"] == node:
            return NodeFacts.from_dict(row)
    raise RefusedError(f"{node} is not a known node")


def _full(row: dict[str, Any]) -> list[tuple[str, str]]:
    lines = [(name, row[name]) for name in ("node", "step", "verdict")]
    lines += [("from", row["source"]), ("profile", row["profile"])]
    lines += [("why", reason) for reason in row["why"]]
    lines.append(("may still be lost", row["remains"]))
    lines += [(f"for {advice['to']}", advice["text"]) for advice in row["advice"]]
    return lines
