"""``forebay collector``: set up a collector and print its configuration."""

import contextlib
import enum
import json
import shlex
import sys
from pathlib import Path
from typing import Annotated, Any

import typer

from gateway.cli.common.command import Invocation, command, with_options
from gateway.cli.common.destination_state import state_rows, states
from gateway.cli.common.editing import Editing, edit_command
from gateway.cli.common.key_options import Keys, key_options, without_empty
from gateway.cli.common.out_option import OutOptions, with_out
from gateway.cli.common.target import for_target, is_remote
from gateway.cli.common.terminal import answer, print_error, print_note, shown, stdout, table
from gateway.cli.common.timestamp_options import NoTimestampOption, TimestampOptions
from gateway.cli.common.value_options import ValueChanges, options_table, with_value_options
from gateway.cli.monitor.doctor import OutageOption, seconds_of
from gateway.common.base.destinations import COLLECTOR, DestinationId
from gateway.common.base.stamp import PAYLOAD
from gateway.common.errors import NoBrokerError
from gateway.common.settings.groups.collector import OPTIONS, is_sparkplug
from gateway.common.settings.groups.values import Given
from gateway.common.settings.products import PRODUCTS
from gateway.connectors.presets.collector_config import CA_COMMAND
from gateway.manage.operations import collectors, sessions
from gateway.manage.operations.collectors import DRAIN_RATE, MAX_INFLIGHT

app = typer.Typer(help="Add destinations that fetch their values, such as Ignition or Telegraf.")

Product = enum.StrEnum("Product", {name: name for name in PRODUCTS})  # type: ignore[misc]
_VALUES_HELP = (
    "Deliver named, dated values, read from JSON, line protocol, bare values or Sparkplug; the default for Telegraf."
)
Host = Annotated[
    str, typer.Option("--host", help="Address at which the program reaches this gateway (default: the login's).")
]
Port = Annotated[
    int | None, typer.Option(min=1, max=65_535, help="Port at that address, if it is forwarded to the listener's.")
]
Payload = Annotated[
    str, typer.Option(metavar="json|number|text", help="Payload format for Telegraf's own parser, in place of values.")
]
Tls = Annotated[
    bool | None, typer.Option("--tls/--no-tls", help="Connect with TLS; the default if there is a TLS listener.")
]
Decoded = Annotated[
    bool, typer.Option("--decoded", help="Collect the Sparkplug topics as JSON values with their names.")
]
DrainRate = Annotated[
    int | None,
    typer.Option(
        min=DRAIN_RATE.minimum, max=DRAIN_RATE.maximum, help="Messages per second while it catches up; 0 = unlimited."
    ),
]


@edit_command(app)
@with_out(is_secret=True)
@with_value_options(_VALUES_HELP)
@with_options(TimestampOptions)
@with_options(key_options(OPTIONS))
def add(
    keys: Keys,
    stamp: TimestampOptions,
    cli: Editing,
    product: Annotated[Product, typer.Argument(help="The program that fetches the values.")],
    name: Annotated[str, typer.Argument(help="Name of the destination, used as the user name and default client id.")],
    topics: Annotated[list[str], typer.Option("--topic", "-t", help="Topic filter to collect; may be repeated.")],
    client_id: Annotated[str, typer.Option(help="Client id; use * and ? wildcards if the program generates it.")] = "",
    host: Host = "",
    port: Port = None,
    host_id: Annotated[
        str, typer.Option(metavar="ID", help="Sparkplug primary host id; for Ignition, NAME by default.")
    ] = "",
    stand_in: Annotated[
        bool, typer.Option("--stand-in", help="Report this primary host online while it is offline.")
    ] = False,
    decoded: Decoded = False,
    payload: Payload = "",
    tls: Tls = None,
    max_inflight: Annotated[
        int | None,
        typer.Option(
            min=MAX_INFLIGHT.minimum,
            max=MAX_INFLIGHT.maximum,
            help="Maximum unacknowledged messages for this destination.",
        ),
    ] = None,
    drain_rate: DrainRate = None,
    outage: OutageOption = "8h",
    values: Given | None = None,
) -> None:
    """Start queueing for a program, and print its configuration. Its password is shown once."""
    outage_s = seconds_of("--outage", outage)
    times = stamp.settings()
    has_plain = not all(map(is_sparkplug, topics))
    can_ask = not cli.as_json and sys.stdin is not None and sys.stdin.isatty() and sys.stderr.isatty()
    has_chosen = values is not None or times or decoded or keys.get("accept_undated") is not None
    if PRODUCTS[product].needs_time_choice and can_ask and not has_chosen and has_plain:
        question = "Add the arrival time to each payload, so that it survives an outage (--timestamp)? [Y/n]"
        if answer(question, "--timestamp").lower() in ("", "y", "yes"):
            times = {"timestamp": PAYLOAD}
        else:
            keys = {**keys, "accept_undated": True}
    added = cli.call(
        collectors.add,
        str(product),
        name,
        topics,
        client_id,
        host,
        outage_s,
        host_id,
        stand_in,
        tls,
        decoded,
        payload,
        max_inflight,
        drain_rate,
        port,
        values=None if values is None else bool(values),
        value_options=options_table(values) or None,
        **times,
        **without_empty(keys),
    )
    added["set"] = [line.replace(CA_COMMAND, _ca_command(cli.config, cli.data_dir)) for line in added["set"]]
    if cli.printed_json(added):
        return
    changed = "".join(f", {key} = {json.dumps(value)}" for key, value in added.get("changed", {}).items())
    typer.echo(f"# {added['file']}: destination {name} added{changed}")
    since = "now on" if added.get("running", True) else "the gateway's next start"
    typer.echo(f"# Its messages are queued from {since}. The password is shown only once.\n")
    for line in added["set"]:
        typer.echo(line)


@edit_command(app, "set")
@with_value_options(_VALUES_HELP, changes=True)
@with_options(TimestampOptions)
@with_options(key_options(OPTIONS, changes=True))
@with_options(OutOptions)
def set_collector(
    file: OutOptions,
    keys: Keys,
    stamp: TimestampOptions,
    cli: Editing,
    name: str,
    topics: Annotated[
        list[str] | None, typer.Option("--topic", "-t", help="Topic filter; may be repeated. They replace the others.")
    ] = None,
    max_inflight: Annotated[
        int | None,
        typer.Option(min=0, max=MAX_INFLIGHT.maximum, help="Maximum unacknowledged messages; 0 = the default."),
    ] = None,
    drain_rate: DrainRate = None,
    client_id: Annotated[str, typer.Option(help="Its new client id, or a pattern with * and ?.")] = "",
    no_timestamp: NoTimestampOption = False,
    host_id: Annotated[str, typer.Option(metavar="ID", help="Make it the Sparkplug primary host with this id.")] = "",
    stand_in: Annotated[bool | None, typer.Option(help="Report this primary host online while it is offline.")] = None,
    decoded: Decoded = False,
    outage: OutageOption = "",
    host: Host = "",
    port: Port = None,
    tls: Tls = None,
    payload: Payload = "",
    values: ValueChanges | None = None,
) -> None:
    """Change a destination. Its queue and password stay.

    With --host, --port, --tls, --payload or --out, it prints the program's new configuration. They are not stored.
    """
    given: Keys = {
        "topics": topics or None,
        "max_inflight": max_inflight,
        "drain_rate": drain_rate,
        "client_id": client_id or None,
        "outage_s": seconds_of("--outage", outage) if outage else None,
        "host_id": host_id or None,
        "stand_in": stand_in,
        "decoded": decoded or None,
    }
    if values is not None:
        stored = next((row.get("values") for row in cli.call(collectors.list_) if row["name"] == name), None)
        new_values = values.applied_to(stored)
        given |= {"values": bool(new_values), "value_options": options_table(new_values) or None}
    changes: dict[str, Any] = without_empty(given) | stamp.changes(no_timestamp)
    changes |= {key: OPTIONS[key].cleared if value is None else value for key, value in keys.items()}
    if not (host or port or payload or file.out or tls is not None):
        saved = cli.call(collectors.set_, name, **changes)
        cli.say(f"{name}: changed; {for_target(f'forebay collector show {name}')} prints its configuration", **saved)
        return
    with file.redirected():
        found = cli.call(collectors.show, name, host, port, tls, payload or "json")  # refuses wrong options first
        if changes:
            cli.call(collectors.set_, name, **changes)
            print_note(f"{name}: changed", prefix="")
            found = cli.call(collectors.show, name, host, port, tls, payload or "json")
        _print_configuration(cli, found)


@command(app)
@with_out()
def show(
    cli: Invocation, name: str, host: Host = "", port: Port = None, tls: Tls = None, payload: Payload = "json"
) -> None:
    """Print a program's configuration again, without its password. Its state goes to stderr."""
    found = cli.call(collectors.show, name, host, port, tls, payload)
    state = states(cli).get(DestinationId(COLLECTOR, name))
    _print_configuration(cli, found, status=state)
    if not cli.as_json:
        for label, text in state_rows(state):
            typer.echo(f"# {label}: {shown(text)}", err=True)
        for option, value in options_table(found.get("values")).items():
            typer.echo(f"# values.{option}: {shown(json.dumps(value, ensure_ascii=False))}", err=True)


def _print_configuration(cli: Invocation, found: collectors.ShownCollector, **for_json: object) -> None:
    found["set"] = [line.replace(CA_COMMAND, _ca_command(cli.config, cli.data_dir)) for line in found["set"]]
    if cli.printed_json({**found, **for_json}):
        return
    delivery = ", ".join(f"{key} = {json.dumps(found.get(key, False))}" for key in ("queue_qos0", "keep_queue"))
    typer.echo(f"# destination {found['name']}: {delivery}")
    typer.echo(f"# Replace {collectors.PASSWORD} with its password.\n")
    for line in found["set"]:
        typer.echo(line)


def _ca_command(config: Path | None, data_dir: str | None) -> str:
    """Return the command that exports the CA, with the options that selected this gateway."""
    if is_remote():
        return for_target(CA_COMMAND)
    options = [*(["--config", str(config)] if config else []), *(["--data-dir", data_dir] if data_dir else [])]
    return f"{CA_COMMAND} {shlex.join(options)}".strip()


@edit_command(app)
def remove(cli: Editing, name: str) -> None:
    """Remove a destination's user and settings. Use forebay sessions remove to delete its queue."""
    cli.say(f"{name}: removed", **cli.call(collectors.remove, name))
    with contextlib.suppress(NoBrokerError):
        for row in cli.call(sessions.list_):
            if row["persistent"] and row.get("user") == name:
                id = shlex.quote(row["client_id"])
                print_error(f"the queue {id} stays, and counts against health and the report")
                print_error(for_target(f"if nobody needs it: forebay sessions ignore {id}"))
                print_error(for_target(f"then, to delete it and its queue: forebay sessions remove {id}"))


@command(app, "list")
def list_collectors(cli: Invocation) -> None:
    """List the programs that were added as destinations, with their states."""
    found = cli.call(collectors.list_)
    if cli.printed_json(found):
        return
    rows, known_states = [], states(cli)
    for row in found:
        ids = " or ".join(filter(None, (row["client_id"], row.get("failover_client_id"))))
        ids += " or any" if row.get("by_login") else ""
        user = "yes" if row["user"] else "no"
        time = "values" if row.get("values") else row.get("timestamp", "off")
        state = known_states.get(DestinationId(COLLECTOR, row["name"]))
        state_text = f"{state['state']}; {state['queued']} queued" if state else ""
        rows.append([row["name"], row["product"], ids, ", ".join(row["topics"]), user, time, state_text])
    stdout().print(table(("name", "kind", "client id", "topics", "user", "timestamp", "state"), rows))
