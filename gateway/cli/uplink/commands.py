"""``forebay uplink``: manage MQTT bridges."""

import time
from typing import Annotated

import typer
from rich.console import Console

from gateway.cli.common import completion
from gateway.cli.common.command import Invocation, command
from gateway.cli.common.destination_state import print_links, state_rows, states
from gateway.cli.common.editing import Editing, edit_command
from gateway.cli.common.key_options import key_rows
from gateway.cli.common.options import ConfigOption, DataDirOption, SetOption
from gateway.cli.common.target import Target, gateway_at
from gateway.cli.common.terminal import JsonOption, json_text, shown, stdout, table
from gateway.cli.uplink.add import add, set_uplink
from gateway.cli.uplink.admit import admit, dismiss
from gateway.cli.uplink.dead_letters import NameArgument, list_dead_letters, replay
from gateway.common.base.destinations import UPLINK, DestinationId
from gateway.common.errors import RefusedError
from gateway.common.settings.uplink_presets import PRESETS
from gateway.common.status.sparkplug import ReplayRow
from gateway.common.status.uplinks import UPLINK_UP, ListedUplink, uplink_state, wait_text
from gateway.common.util.units import size, span
from gateway.manage.operations import uplinks

_RECENT_S = 60

app = typer.Typer(help="Add other MQTT brokers as destinations, and manage these bridges.")
app.command("add")(add)
app.command("set")(set_uplink)
app.command("admit")(admit)
app.command("dismiss")(dismiss)

_POLL_S = 0.5  # between two lines of progress


@app.command("test")
def check_uplink(
    name: Annotated[
        str,
        typer.Argument(help="Name of the destination in the settings.", autocompletion=completion.uplinks),
    ],
    topics: Annotated[
        list[str] | None,
        typer.Option(
            "--publish", metavar="TOPIC", help="Also send an empty message on this local topic, mapped by the rules."
        ),
    ] = None,
    config: ConfigOption = None,
    data_dir: DataDirOption = None,
    sets: SetOption = None,
    as_json: JsonOption = False,
) -> None:
    """Test every address of a broker, whether or not the gateway is running. Exit code 1 if any fails.

    Connects as the gateway does, with its will, heartbeat, status message and subscriptions.
    """
    results = gateway_at(config, data_dir, sets).call(uplinks.test, name, topics or None)
    if as_json:
        typer.echo(json_text(results, indent=2))
    for result in () if as_json else results:
        typer.echo(f"{result['address']} ({link})" if (link := result["link"]) else result["address"])
        for step in result["steps"]:
            typer.echo(f"  {step['step']:<10} ok      {shown(step['result'])}")
        if not result["works"]:
            typer.echo(f"  {result['failed']:<10} FAILED  {shown(result['error'] or '')}")
        if next_step := result.get("next_step"):
            typer.echo(f"  next: {shown(next_step)}")
    if not all(result["works"] for result in results):
        raise typer.Exit(1)


@app.command("presets")
def list_presets(as_json: JsonOption = False) -> None:
    """List the presets with their limits, the keys that they set, and their sources."""
    if as_json:
        found = {name: [fact._asdict() for fact in preset.facts] for name, preset in PRESETS.items()}
        typer.echo(json_text(found, indent=2))
        return
    rows = [
        (name, fact.subject, fact.text, f"{fact.key} = {json_text(fact.value)}" if fact.key else "", fact.source)
        for name, preset in PRESETS.items()
        for fact in preset.facts
    ]
    stdout().print(table(("preset", "subject", "limit", "sets", "source"), rows))


app.command("dead-letters")(list_dead_letters)
app.command("replay")(replay)


@command(app, "list")
def list_uplinks(cli: Invocation) -> None:
    """List the other brokers, with their states, addresses, queues and rates."""
    rows = cli.call(uplinks.list_)
    if cli.printed_json(rows):
        return
    lines = []
    for row in rows:
        lines.append(_cells(row))
        if sparkplug := row.get("sparkplug"):
            lines.append(_sparkplug_cells(sparkplug))
    numbers = ("queued", "bytes waiting", "in flight", "rate", "empty in", "dropped")
    stdout().print(table(("name", "state", "address", *numbers, "error"), lines, right=numbers))
    print_links((row["name"], row["link"]) for row in rows)


@command(app)
def show(cli: Invocation, name: NameArgument) -> None:
    """Show a broker's state and settings."""
    settings = cli.call(uplinks.show, name)
    state = states(cli).get(DestinationId(UPLINK, name))
    if not cli.printed_json({"name": name, "status": state, "settings": settings}):
        catch_up = _catch_up_rows(cli, name) if state else []
        stdout().print(table(None, [*state_rows(state), *catch_up, *key_rows(settings)]))


def _catch_up_rows(cli: Invocation, name: str) -> list[tuple[str, str]]:
    seconds = next((row["eta_s"] for row in cli.call(uplinks.list_) if row["name"] == name), None)
    return [("time to catch up", f"about {span(1000 * seconds)}")] if seconds else []


def _cells(row: ListedUplink) -> list[str]:
    address = row["address"] or next(iter(row["addresses"]), "")
    warning = wait_text(row) or row.get("takeovers") or "; ".join(row.get("warnings", ()))
    return [
        row["name"],
        f"{uplink_state(row)} for {span(row['since_s'] * 1000)}",
        f"{address} (MQTT 3.1.1)" if row.get("mqtt_version") == "3.1.1" else address,
        str(row["queue_messages"] + row["inflight"]),
        size(row["queue_bytes"]),
        f"{row['inflight']}/{row['window']}",
        f"{row['rate_s']:.0f}/s",
        "" if row["eta_s"] is None else span(row["eta_s"] * 1000),
        str(sum(row["drops"].values())),
        row["error"] or warning or _last_error(row),
    ]


def _last_error(row: ListedUplink) -> str:
    """A working uplink shows its last error only at first, since that explains a link that keeps breaking."""
    if not row["last_error"] or row["state"] not in UPLINK_UP:
        return row["last_error"] or ""
    return f"before this connection: {row['last_error']}" if row["since_s"] < _RECENT_S else ""


def _sparkplug_cells(replay: ReplayRow) -> list[str]:
    nodes = f"{replay['nodes_live']} of {replay['nodes_alive']} nodes live"
    lost = str(replay["dropped"] + replay["refused"])
    state = replay["state"].replace("_", " ")
    return ["  Sparkplug", state, nodes, str(replay["backlog"]), "", "", "", "", lost, replay["error"] or ""]


@edit_command(app)
def remove(
    cli: Editing,
    name: NameArgument,
    discard: Annotated[bool, typer.Option("--discard", help="Also delete messages that are still queued.")] = False,
) -> None:
    """Remove a broker from the settings file, or an orphaned queue. Refused while it has queued messages."""
    removed = cli.call(uplinks.remove, name, discard)
    lost = f", {removed['discarded']} messages discarded" if removed["discarded"] else ""
    cli.say(f"{name}: removed{lost}", **removed)


@edit_command(app)
def rename(
    cli: Editing,
    name: NameArgument,
    to: Annotated[str, typer.Argument(help="New name of the destination.")],
) -> None:
    """Rename a destination and keep its queue, or move an orphaned queue to an existing one."""
    renamed = cli.call(uplinks.rename, name, to)
    cli.say(f"{name}: renamed to {to}, with {renamed['moved']} queued messages", **renamed)


@command(app)
def pause(cli: Invocation, name: NameArgument) -> None:
    """Disconnect from a broker until it is resumed, even across restarts. Outgoing messages are queued."""
    cli.call(uplinks.pause, name)
    cli.say(f"{name}: paused", name=name, paused=True)


@command(app)
def resume(cli: Invocation, name: NameArgument) -> None:
    """Reconnect to a paused broker."""
    cli.call(uplinks.resume, name)
    cli.say(f"{name}: resumed", name=name, paused=False)


@command(app)
def drain(
    cli: Invocation,
    name: NameArgument,
    timeout: Annotated[float, typer.Option(help="Timeout in seconds; 0 = none.")] = 0,
) -> None:
    """Wait until the destination's queue is empty. Exit code 1 on timeout."""
    console = Console(stderr=True, highlight=False, markup=False, emoji=False)
    end = time.monotonic() + timeout
    with console.status("") as line:
        while left := _left(row := _row(cli.gateway, name)):
            if row["state"] == "orphaned":
                raise RefusedError(row["error"] or "")
            line.update(_progress(row, left))
            if timeout and time.monotonic() >= end:
                raise RefusedError(f"{name}: {left} messages still queued after {timeout:g} s ({uplink_state(row)})")
            time.sleep(_POLL_S)
    for other in cli.call(uplinks.list_):
        if other["state"] == "orphaned":
            console.print(shown(other["error"] or ""))
    cli.say(f"{name}: empty", name=name, waiting=0)


def _row(gateway: Target, name: str) -> ListedUplink:
    rows = gateway.call(uplinks.list_)
    for row in rows:
        if row["name"] == name:
            return row
    raise RefusedError(f"no uplink {name}: expected one of {', '.join(row['name'] for row in rows) or 'none'}")


def _left(row: ListedUplink) -> int:
    sparkplug = row.get("sparkplug")
    return row["queue_messages"] + row["inflight"] + (sparkplug["backlog"] if sparkplug else 0)


def _progress(row: ListedUplink, left: int) -> str:
    end = "" if row["eta_s"] is None else f", empty in {span(row['eta_s'] * 1000)}"
    return (
        f"{row['name']}: {left} messages, {size(row['queue_bytes'])}, {row['rate_s']:.0f}/s{end} ({uplink_state(row)})"
    )
