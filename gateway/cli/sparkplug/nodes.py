"""``forebay sparkplug nodes`` and ``rebirth``."""

import typer

from gateway.cli.common.command import Invocation, command
from gateway.cli.common.terminal import json_text, shown, stdout, table, time_of
from gateway.common.status.sparkplug import WITHOUT_BIRTH, NodeRow, data_qos_levels
from gateway.manage.operations import nodes as operations


@command()
def nodes(cli: Invocation, node: str = typer.Argument("", help="Show details of one node: GROUP/EDGE_NODE.")) -> None:
    """List Sparkplug nodes with their connection details, QoS and possible data loss."""
    rows = cli.call(operations.list_)
    if node:
        rows = [row for row in rows if row["node"] == node]
        if not rows:
            typer.echo(f"forebay: {shown(node)} is not a known node", err=True)
            raise typer.Exit(1)
    if cli.as_json:
        typer.echo(json_text(rows, indent=2))
    elif node:
        stdout().print(table(None, _facts(rows[0])))
    else:
        numbers = ("data QoS", "keep alive", "devices", "gaps", "rebirths", "loss windows")
        stdout().print(table(("node", "state", "client id", *numbers), map(_cells, rows), right=numbers))


@command()
def rebirth(cli: Invocation, node: str) -> None:
    """Ask a node (GROUP/EDGE_NODE) to publish its births again."""
    cli.call(operations.rebirth, node)
    cli.say(f"{node}: rebirth requested", node=node, asked=True)


def _cells(row: NodeRow) -> list[object]:
    return [
        row["node"],
        _state(row),
        row["client_id"],
        data_qos_levels(row),
        "-" if row["keep_alive_s"] is None else f"{row['keep_alive_s']} s",
        len(row["devices"]),
        row["seq_gaps"],
        f"{row['rebirths_answered']}/{row['rebirths_asked']}",
        len(row["loss_windows"]),
    ]


def _facts(row: NodeRow) -> list[tuple[str, str]]:
    will = "none seen" if row["will_qos"] is None else f"QoS {row['will_qos']}"
    clean = {None: "not seen", True: "clean", False: "persistent"}[row["clean"]]
    keep_alive = "not seen" if row["keep_alive_s"] is None else f"{row['keep_alive_s']} s"
    open_loss = row["loss_open"]
    facts = [
        ("node", shown(row["node"])),
        ("state", _state(row)),
        ("device", shown(" ".join(filter(None, (row["make"], row["model"], row["firmware"])))) or "not reported"),
        ("client id", f"{shown(row['client_id'])} ({row['client_ids']} different in {row['connects']} connections)"),
        ("session", f"{clean}, keep alive {keep_alive}, will {will}"),
        (
            "bdSeq",
            f"{row['bd_seq']}, matched the will {row['bdseq_match']} times, differed {row['bdseq_differ']} times",
        ),
        ("sequence", f"next {row['next_seq']}, {row['seq_gaps']} gaps"),
        ("rebirths", f"{row['rebirths_answered']} of {row['rebirths_asked']} answered" + _can(row)),
        (
            "messages",
            f"{row['late']} late, {row['repeated']} duplicate, {row['historical']} historical, {row['unreadable']} "
            f"unreadable, {row['resends']} retransmitted after a reconnect",
        ),
    ]
    if row["without_birth"]:
        facts.append(("no birth", WITHOUT_BIRTH))
    if row["doubts"]:
        now = "; it still does, so its data counts as history until a rebirth" if row["in_doubt"] else ""
        facts.append(("in doubt", f"the evidence for its current birth conflicted {row['doubts']} times{now}"))
    if open_loss is not None:
        facts.append(("may be lost", f"since {time_of(open_loss['from_ms'])}: {open_loss['why']}"))
    for device, types in {"": row["qos"], **row["devices"]}.items():
        counts = ", ".join(f"{kind} {'/'.join(map(str, n))}" for kind, n in sorted(types.items()))
        facts.append((f"device {device}" if device else "at QoS 0/1/2", counts or "Device buffering not tested"))
    for window in row["loss_windows"]:
        count = "" if window["messages"] is None else f", {window['messages']} messages"
        span = f"{time_of(window['from_ms'])} to {time_of(window['to_ms'])}"
        facts.append(("may be lost", f"{span}: {window['why']}{count}"))
    return facts


def _can(row: NodeRow) -> str:
    return "" if row["rebirth"] else ", its birth has no Node Control/Rebirth"


def _state(row: NodeRow) -> str:
    if row["in_doubt"]:
        return "in doubt"
    if row["without_birth"]:
        return "online, no birth"
    if row["connected"]:
        return "online" if row["born"] else "connected"
    return "offline"
