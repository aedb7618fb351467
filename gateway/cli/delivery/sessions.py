"""``forebay sessions``: inspect and manage sessions."""

from typing import Annotated

import typer
from rich.table import Table

from gateway.cli.common import completion
from gateway.cli.common.options import ConfigOption, DataDirOption, UsageError
from gateway.cli.common.target import gateway_at
from gateway.cli.common.terminal import json_text, shown, stdout
from gateway.cli.common.watch import WatchOption
from gateway.cli.common.watch import show as show_result
from gateway.cli.monitor.status import JsonOption, say, size, span
from gateway.manage.operations import sessions
from gateway.status.sessions import SessionRow, subscriptions_of

app = typer.Typer(help="Inspect and manage sessions and shared subscription groups.", no_args_is_help=True)

SessionArgument = Annotated[
    str, typer.Argument(metavar="CLIENT_ID", show_default=False, autocompletion=completion.sessions)
]


@app.command("list")
def list_sessions(
    config: ConfigOption = None, data_dir: DataDirOption = None, as_json: JsonOption = False, watch: WatchOption = 0
) -> None:
    """List the sessions, the longest queue first."""
    gateway = gateway_at(config, data_dir)
    show_result(lambda: gateway.call(sessions.list_), _table, as_json, watch)


@app.command("watch")
def watch_sessions(
    every: Annotated[float, typer.Option("--every", min=0.1, metavar="SECONDS")] = 1,
    config: ConfigOption = None,
    data_dir: DataDirOption = None,
    as_json: JsonOption = False,
) -> None:
    """Refresh the session list until Ctrl-C."""
    list_sessions(config, data_dir, as_json, every)


def _table(rows: list[SessionRow]) -> Table:
    table = Table(box=None, pad_edge=False)
    table.add_column("client id", overflow="fold")
    for heading in ("state", "queued", "bytes", "oldest", "in flight", "empty in", "dropped", "expires"):
        table.add_column(heading, justify="left" if heading in ("state", "expires") else "right")
    for row in sorted(rows, key=lambda row: (-int(row["queue_messages"]), str(row["client_id"]))):
        table.add_row(
            shown(row["client_id"]),
            _state(row),
            str(row["queue_messages"]),
            size(row["queue_bytes"]),
            span(row["oldest_ms"]) if row["queue_messages"] else "",
            f"{row['inflight']}/{row['window']}",
            "" if (eta_s := row.get("eta_s")) is None else span(eta_s * 1000),
            str(sum(row["drops"].values())),
            _end(row),
        )
    return table


@app.command()
def show(
    client_id: SessionArgument, config: ConfigOption = None, data_dir: DataDirOption = None, as_json: JsonOption = False
) -> None:
    """Show one session with its subscriptions."""
    row = gateway_at(config, data_dir).call(sessions.show, client_id)
    if as_json:
        typer.echo(json_text(row, indent=2))
        return
    table = Table(show_header=False, box=None, pad_edge=False)
    table.add_column(style="bold")
    table.add_column(overflow="fold")
    table.add_row("client id", shown(row["client_id"]))
    table.add_row("state", _state(row))
    if user := row.get("user"):
        table.add_row("user", shown(user))
    if row.get("path"):
        table.add_row("client type", row["path"])
    table.add_row("expires", _end(row))
    table.add_row(
        "queued", f"{row['queue_messages']} messages, {size(row['queue_bytes'])}, oldest {span(row['oldest_ms'])}"
    )
    if row.get("drained_s") is not None:
        end = "no estimate" if row["eta_s"] is None else f"empty in {span(row['eta_s'] * 1000)}"
        pace = f" (at most {row['drain_rate']})" if row["drain_rate"] else ""
        table.add_row("drains", f"{row['drained_s']} messages/s{pace}, {end}")
    table.add_row("in flight", f"{row['inflight']} of {row['window']}, {row['awaiting_rel']} incoming QoS 2 open")
    table.add_row("dropped", ", ".join(f"{reason} {count}" for reason, count in sorted(row["drops"].items())) or "none")
    ranks = row.get("priorities", [])
    for rank in ranks if len(ranks) > 1 else []:
        table.add_row(
            f"priority {rank['priority']}" if rank["priority"] else "other topics",
            f"{rank['queue_messages']} messages, {size(rank['queue_bytes'])}, {rank['dropped']} dropped",
        )
    for subscription in subscriptions_of(row):
        table.add_row("subscription", f"{shown(subscription['filter'])} (QoS {subscription['qos']})")
    stdout().print(table)


@app.command()
def remove(
    client_id: SessionArgument, config: ConfigOption = None, data_dir: DataDirOption = None, as_json: JsonOption = False
) -> None:
    """Delete a session with its subscriptions and queue, and disconnect its client."""
    gateway_at(config, data_dir).call(sessions.remove, client_id)
    say(as_json, f"{shown(client_id)}: removed", client_id=client_id, removed=True)


@app.command()
def reassign(
    client_id: SessionArgument,
    user: Annotated[
        str, typer.Argument(help="The new owner.", show_default=False, autocompletion=completion.users)
    ] = "",
    anonymous: Annotated[bool, typer.Option("--anonymous", help="Leave the session without an owner.")] = False,
    config: ConfigOption = None,
    data_dir: DataDirOption = None,
    as_json: JsonOption = False,
) -> None:
    """Give a session and its queue to another user. A connected client is disconnected."""
    if bool(user) == anonymous:
        raise UsageError("expected either a user or --anonymous")
    gateway_at(config, data_dir).call(sessions.reassign, client_id, user)
    line = shown(f"{client_id}: reassigned to {user or 'no user'}")
    say(as_json, line, client_id=client_id, user=user or None, reassigned=True)


def _state(row: SessionRow) -> str:
    if row["kind"] == "group":
        return "shared group"
    return f"connected from {row['peer']} ({row['version']})" if row["connected"] else "offline"


def _end(row: SessionRow) -> str:
    if not row["persistent"]:
        return "on disconnect"
    if row["expiry_s"] == "never":
        return "never"
    if row["connected"] and row["expiry_s"]:
        return f"{span(row['expiry_s'] * 1000)} after disconnect"
    return "never" if row["expires_in_ms"] is None else f"in {span(row['expires_in_ms'])}"
