"""``forebay sparkplug ladder`` and ``upgrade``: show and improve each node's delivery guarantee."""

import dataclasses
import json
import time
from pathlib import Path
from typing import Annotated, Any

import typer
from rich.table import Table

from gateway.bridge import profiles
from gateway.bridge.facts import NodeFacts
from gateway.bridge.ladder import Advice, Standing, outcome
from gateway.bridge.profiles import Profile
from gateway.bridge.standing import standing
from gateway.cli.common.control import ask
from gateway.cli.common.options import ConfigOption, DataDirOption, settings_from
from gateway.cli.common.terminal import confirm, json_text, shown, stdout
from gateway.cli.status import JsonOption, say
from gateway.settings.table import Settings

POLL_S = 1.0


def ladder(
    node: Annotated[str, typer.Argument(help="Show details of one node: GROUP/EDGE_NODE.")] = "",
    config: ConfigOption = None,
    data_dir: DataDirOption = None,
    as_json: JsonOption = False,
) -> None:
    """Show each node's level of protection against data loss, and how to improve it."""
    settings, known = _sources(config, data_dir)
    rows = [_row(facts, known, settings.bridge_host_id) for facts in _facts(settings.control_socket, node)]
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
    settings, known = _sources(config, data_dir)
    path = settings.control_socket
    (before,) = _facts(path, node)
    advice = _upgrade(standing(known.values(), before)[1])
    if advice is None or advice.ncmd is None:
        why = "no QoS setting is known" if advice is None else f"set it manually: {advice.text}"
        say(as_json, f"{node}: {why}", node=node, done=False, why=why)
        raise typer.Exit(1)
    ncmd = advice.ncmd
    told = f"{shown(node)}: write {json.dumps(ncmd.value)} to its metric {shown(ncmd.metric)}"
    if not yes:
        confirm(f"{told}?")
    ask(path, {"cmd": "sparkplug_write", "node": node, **dataclasses.asdict(ncmd)})
    typer.echo(told, err=as_json)
    end = time.monotonic() + wait
    while True:
        (now,) = _facts(path, node)
        done, why = outcome(before, now, messages)
        if done is None and time.monotonic() < end:
            time.sleep(POLL_S)
            continue
        break
    after = standing(known.values(), now)[1]
    rest = f"to test retransmission, run: forebay sparkplug probe {node}"
    if not done:
        rest = f"stays at {after.step.value}: {'; '.join(after.why)}"
    say(as_json, f"{node}: {why}\n{node}: {rest}", node=node, done=bool(done), why=why, step=after.step.value)
    if not done:
        raise typer.Exit(1)


def _sources(config: Path | None, data_dir: str | None) -> tuple[Settings, dict[str, Profile]]:
    settings = settings_from(config, data_dir)
    known, faults = profiles.load(settings.data_dir / "profiles")
    for fault in faults:
        typer.echo(f"forebay: {fault}: ignored", err=True)
    return settings, known


def _facts(path: Path, node: str) -> list[NodeFacts]:
    rows = ask(path, {"cmd": "sparkplug_nodes"})
    found = [NodeFacts.from_dict(row) for row in rows if not node or row["node"] == node]
    if node and not found:
        typer.echo(f"forebay: {shown(node)} is not a known node", err=True)
        raise typer.Exit(1)
    return found


def _upgrade(stands: Standing) -> Advice | None:
    """Return the advice for switching to QoS 1, if any."""
    return next((one for one in stands.advice if one.upgrade), None)


def _row(facts: NodeFacts, known: dict[str, Profile], host_id: str) -> dict[str, Any]:
    name, stands = standing(known.values(), facts, host_id)
    values = dataclasses.asdict(stands)
    values["step"] = stands.step.value
    for advice in values["advice"]:
        advice["to"] = advice["to"].value
    return {"node": facts.node, "profile": name or "none", **values}


def _full(row: dict[str, Any]) -> list[tuple[str, str]]:
    lines = [(name, row[name]) for name in ("node", "step", "verdict")]
    lines += [("from", row["source"]), ("profile", row["profile"])]
    lines += [("why", reason) for reason in row["why"]]
    lines.append(("may still be lost", row["remains"]))
    lines += [(f"for {advice['to']}", advice["text"]) for advice in row["advice"]]
    return lines
