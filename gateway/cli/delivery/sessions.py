"""``forebay sessions``: inspect and manage sessions."""

from collections.abc import Iterator
from typing import Annotated

import typer
from rich.console import RenderableType

from gateway.cli.common import completion
from gateway.cli.common.command import Invocation, command
from gateway.cli.common.options import UsageError
from gateway.cli.common.terminal import YesOption, confirm, shown, stdout, table
from gateway.cli.common.watch import WatchOption
from gateway.cli.common.watch import show as show_result
from gateway.common.status.sessions import SessionRow, subscriptions_of
from gateway.common.util.units import size, span
from gateway.manage.delivery import queued
from gateway.manage.operations import sessions
lazy from gateway.cli.monitor.doctor import seconds_of

app = typer.Typer(help="Inspect and manage sessions and shared subscription groups.")

SessionArgument = Annotated[str, typer.Argument(metavar="CLIENT_ID", autocompletion=completion.sessions)]


@command(app, "list")
def list_sessions(cli: Invocation, *, watch: WatchOption = 0) -> None:
    """List the sessions, the longest queue first."""
    show_result(lambda: cli.call(sessions.list_), _table, cli.as_json, watch)


@command(app, "watch")
def watch_sessions(cli: Invocation, every: Annotated[float, typer.Option(min=0.1, metavar="SECONDS")] = 1) -> None:
    """Refresh the session list until Ctrl-C."""
    show_result(lambda: cli.call(sessions.list_), _table, cli.as_json, every)


def _table(rows: list[SessionRow]) -> RenderableType:
    numbers = ("queued", "bytes waiting", "oldest", "in flight", "empty in", "dropped")
    longest_first = sorted(rows, key=lambda row: (-queued.in_session(row), row["client_id"]))
    return table(("client id", "state", *numbers, "expires"), map(_cells, longest_first), right=numbers)


def _cells(row: SessionRow) -> list[object]:
    return [
        row["client_id"],
        _state(row),
        queued.in_session(row),
        size(row["queue_bytes"]),
        span(row["oldest_ms"]) if queued.in_session(row) else "",
        f"{row['inflight']}/{row['window']}",
        "" if (eta_s := row.get("eta_s")) is None else span(eta_s * 1000),
        sum(row["drops"].values()),
        _end(row),
    ]


@command(app)
def show(cli: Invocation, client_id: SessionArgument) -> None:
    """Show one session with its subscriptions."""
    row = cli.call(sessions.show, client_id)
    if not cli.printed_json(row):
        stdout().print(table(None, _details(row)))


def _details(row: SessionRow) -> Iterator[tuple[str, str]]:
    yield "client id", row["client_id"]
    yield "state", _state(row)
    if user := row.get("user"):
        yield "user", user
    if path := row.get("path"):
        yield "client type", path
    yield "expires", _end(row)
    if "published" in row:
        yield "published", f"{row['published']} messages since the gateway's start, {row['published_s']:g}/s"
    amount = queued.size_text(row["queue_bytes"], row["inflight"])
    yield "queued", f"{queued.in_session(row)} messages ({amount}), oldest {span(row['oldest_ms'])}"
    if row.get("drained_s") is not None:
        end = "no estimate" if row["eta_s"] is None else f"empty in {span(row['eta_s'] * 1000)}"
        pace = f" (at most {row['drain_rate']})" if row["drain_rate"] else ""
        yield "drains", f"{row['drained_s']} messages/s{pace}, {end}"
    yield "in flight", f"{row['inflight']} of {row['window']}, {row['awaiting_rel']} incoming QoS 2 open"
    yield "dropped", ", ".join(f"{reason} {count}" for reason, count in sorted(row["drops"].items())) or "none"
    ranks = row.get("priorities", [])
    for rank in ranks if len(ranks) > 1 else []:
        yield (
            f"priority {rank['priority']}" if rank["priority"] else "other topics",
            f"{rank['queue_messages']} messages waiting, {size(rank['queue_bytes'])}, {rank['dropped']} dropped",
        )
    for subscription in subscriptions_of(row):
        yield "subscription", f"{subscription['filter']} (QoS {subscription['qos']})"


@command(app)
def remove(cli: Invocation, client_id: SessionArgument) -> None:
    """Delete a session with its subscriptions and queue, and disconnect its client."""
    cli.call(sessions.remove, client_id)
    cli.say(f"{shown(client_id)}: removed", client_id=client_id, removed=True)


@command(app)
def prune(
    cli: Invocation,
    pattern: Annotated[str, typer.Argument(help="Only the client ids that match, with * and ?.")] = "*",
    offline_for: Annotated[
        str, typer.Option(metavar="DURATION", help="At least so long, since the gateway's start.")
    ] = "1d",
    discard: Annotated[bool, typer.Option("--discard", help="Also those with queued messages.")] = False,
    yes: YesOption = False,
) -> None:
    """Delete abandoned sessions together. Those of declared destinations stay."""
    selection = (seconds_of("--offline-for", offline_for), pattern, discard)
    if not yes and (rows := cli.call(sessions.prune, *selection, dry_run=True)["removed"]):
        messages = sum(row["queued"] for row in rows)
        confirm(f"Delete {len(rows)} sessions, such as {rows[0]['client_id']}, with {messages} queued messages?")
    pruned = cli.call(sessions.prune, *selection)
    kept = f"; {len(pruned['kept'])} with queued messages stay (--discard deletes them)" if pruned["kept"] else ""
    cli.say(f"removed {len(pruned['removed'])} sessions{kept}", **pruned)


@command(app)
def ignore(
    cli: Invocation,
    client_id: SessionArgument,
    undo: Annotated[bool, typer.Option("--undo", help="Count the session again.")] = False,
) -> None:
    """Take an undeclared session out of the report's verdict and of health, also for the past."""
    cli.call(sessions.ignore, client_id, not undo)
    result = "counts again" if undo else "ignored; its queue stays until `forebay sessions remove`"
    cli.say(f"{shown(client_id)}: {result}", client_id=client_id, ignored=not undo)


@command(app)
def reassign(
    cli: Invocation,
    client_id: SessionArgument,
    user: Annotated[str, typer.Argument(help="The new owner.", autocompletion=completion.users)] = "",
    anonymous: Annotated[bool, typer.Option("--anonymous", help="Leave the session without an owner.")] = False,
) -> None:
    """Give a session and its queue to another user. A connected client is disconnected."""
    if bool(user) == anonymous:
        raise UsageError("expected either a user or --anonymous")
    cli.call(sessions.reassign, client_id, user)
    line = shown(f"{client_id}: reassigned to {user or 'no user'}")
    cli.say(line, client_id=client_id, user=user or None, reassigned=True)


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
