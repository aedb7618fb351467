"""``forebay mapping``: present plain topics as Sparkplug edge nodes.

The decorators supply three parameters: ``cli`` is the invocation, ``options`` has the keys of a ``[[mapping]]`` that
were given as options, and ``values`` is the key of that name, made from the payload reader's options.
"""

import sys
from typing import Annotated

import typer

from gateway.cli.common.command import Invocation, command, with_options
from gateway.cli.common.editing import Editing, edit_command
from gateway.cli.common.key_options import Keys, key_options, key_rows, without_empty
from gateway.cli.common.target import for_target
from gateway.cli.common.terminal import json_text, shown, stdout, table, time_of
from gateway.cli.common.value_options import ValueChanges, with_value_options
from gateway.cli.monitor.status import mapping_summary
from gateway.common.base.destinations import MAPPING_ID, dead_queue_of
from gateway.common.errors import UsageError
from gateway.common.settings.groups.mapping import FIELDS, TYPES
from gateway.common.settings.groups.values import Given
from gateway.manage.operations import mappings

app = typer.Typer(help="Present plain topics as Sparkplug edge nodes, for hosts such as Ignition.")

_LIMITS = ("silence", "max_nodes", "max_metrics")  # they do not apply to one sample
_VALUES_HELP = "Read tags with their own names, times and qualities (default), or name each JSON field by its path."
NameArgument = Annotated[str, typer.Argument(help="Name of the mapping.")]
TypesOption = Annotated[
    list[str] | None,
    typer.Option("--type", metavar="METRIC=TYPE", help=f"Fix a datatype: {', '.join(TYPES)}; may be repeated."),
]


@edit_command(app)
@with_value_options(_VALUES_HELP)
@with_options(key_options(FIELDS, typed=True))
def add(
    options: Keys,
    cli: Editing,
    name: NameArgument,
    types: TypesOption = None,
    values: Given | None = None,
) -> None:
    """Publish the JSON fields or bare values of a topic filter as Sparkplug metrics too."""
    keys = _keys(options | {"name": name}, types, values)
    added = cli.call(mappings.add, keys)
    since = "now on" if added["running"] else "the gateway's next start"
    cli.say(f"{added['file']}: mapping {name} added; it maps {shown(options['topic'])} from {since}", **added)


@edit_command(app, "set")
@with_value_options(_VALUES_HELP, changes=True)
@with_options(key_options(FIELDS, changes=True))
def set_mapping(
    options: Keys, cli: Editing, name: NameArgument, types: TypesOption = None, values: ValueChanges | None = None
) -> None:
    """Change a mapping. '' restores a default, and --type METRIC= frees one datatype."""
    stored = cli.call(mappings.show, name)["settings"] if types or values else {}
    if types:
        kept = {} if "" in types else stored.get("types") or {}
        fixed = kept | (_fixed_types([pair for pair in types if pair]) or {})
        options["types"] = {metric: datatype for metric, datatype in fixed.items() if datatype} or None
    if values is not None:
        options["values"] = values.applied_to(stored.get("values")) or None
    if not options:
        raise UsageError("nothing to change: expected an option such as --topic or --device")
    cli.say(f"{shown(name)}: changed", **cli.call(mappings.set_, name, options))


@command(app)
def show(cli: Invocation, name: NameArgument) -> None:
    """Show a mapping's state, counters and settings."""
    found = cli.call(mappings.show, name)
    if cli.printed_json(found):
        return
    status = found["status"]
    rows: list[tuple[str, object]] = [("state", status["state"].replace("_", " ") if status else "not running")]
    if status and status["error"]:
        rows.append(("cause", status["error"]))
    for use in status["mappings"] if status else ():
        rows += [(key, use.get(key)) for key in ("nodes", "metrics", "mapped", "refused")]
        if use["last_refusal"]:
            rows.append(("last refused", use["last_refusal"]))
    stdout().print(table(None, [*rows, *key_rows(found["settings"])]))


@command(app, "list")
def list_mappings(cli: Invocation) -> None:
    """List the mappings, with their counters and the last reason for a dead letter."""
    found = cli.call(mappings.list_)
    if cli.printed_json(found):
        return
    status = found["status"]
    uses = {use["name"]: use for use in status["mappings"]} if status else {}
    counts = ("nodes", "metrics", "mapped", "refused")
    lines = []
    for row in found["mappings"]:
        becomes = "/".join(filter(None, (row["group"], row["node"], row["device"])))
        use = uses.get(row["name"])
        numbers = [use.get(key, "-") if use else "-" for key in counts]
        # ``values`` is true for the reader's defaults, a table of its options, or else false or absent.
        reads_times = row.get("values") is True or not (row.get("values") or {"arrival_time": True}).get("arrival_time")
        time = row["time_field"] or ("device" if reads_times else "arrival")
        lines.append([row["name"], row["topic"], becomes, time, row["silence"], *numbers])
    stdout().print(table(("name", "topic", "becomes", "time", "silence", *counts), lines, right=counts))
    for name, use in uses.items():
        if use["last_refusal"]:
            typer.echo(f"{name}: last refused {shown(use['last_refusal'])}")
        if rejected := use.get("rejected_times"):
            typer.echo(f"{name}: {rejected} device times gave way to the arrival time; forebay values shows why")
    if status:
        hint = f": forebay queue peek '{dead_queue_of(MAPPING_ID)}'" if status["dead_letters"] else ""
        typer.echo(mapping_summary(status) + for_target(hint))


@edit_command(app)
def remove(cli: Editing, name: NameArgument) -> None:
    """Remove a mapping. Its nodes and devices die, and their metrics are forgotten."""
    cli.say(f"{shown(name)}: removed", **cli.call(mappings.remove, name))


@command(app)
def forget(
    cli: Invocation,
    name: NameArgument,
    older_than: Annotated[
        str, typer.Option(metavar="DURATION", help="Forget the metrics without a value for so long.")
    ] = mappings.STALE_AFTER,
    source: Annotated[
        str | None, typer.Option(metavar="GROUP/NODE[/DEVICE]", help="Only those of this node or device.")
    ] = None,
) -> None:
    """Forget stale metrics and devices, to make room for new ones. A metric returns with its next value."""
    done = cli.call(mappings.forget, name, older_than, source)
    cli.say(f"{shown(name)}: {done['forgotten']} metrics forgotten", **done)


@command(app)
def reclaim(
    cli: Invocation,
    node: Annotated[str, typer.Argument(metavar="GROUP/NODE", help="The id of a real edge node that is gone.")],
) -> None:
    """Let the mappings use an id that a client has published for."""
    done = cli.call(mappings.reclaim, node)
    hint = for_target(f"forebay queue requeue '{dead_queue_of(MAPPING_ID)}'")
    cli.say(f"{shown(node)}: reclaimed; to map its dead letters: {hint}", **done)


@command(app, "test")
@with_value_options(_VALUES_HELP)
@with_options(key_options({name: key for name, key in FIELDS.items() if name not in _LIMITS}))
def try_sample(
    options: Keys,
    cli: Invocation,
    sample_topic: Annotated[str, typer.Argument(metavar="TOPIC", help="Topic of the sample message.")],
    payload: Annotated[str, typer.Argument(help="Its payload; - reads stdin.")],
    types: TypesOption = None,
    values: Given | None = None,
) -> None:
    """Show the metrics that a sample becomes, without publishing. Exit code 1 if it would be a dead letter.

    It uses the configured mappings, or the one that the options describe.
    """
    keys = _keys(options, types, values)
    if keys and not (keys.get("group") and keys.get("node")):
        raise UsageError("a mapping to try needs --group and --node; without any options, the configured ones apply")
    if payload == "-":
        payload = sys.stdin.buffer.read().decode(errors="surrogateescape")
    trial = {"name": "test", "topic": sample_topic, **keys} if keys else None
    result = cli.call(mappings.try_, sample_topic, payload, trial)
    if not cli.printed_json(result):
        _show(result)
    if result["dead_letter"]:
        raise typer.Exit(1)


def _show(result: mappings.MappingSample) -> None:
    if result["metrics"]:
        ids = ", ".join(f"{key} {id}" for key in ("mapping", "group", "node", "device") if (id := result.get(key)))
        typer.echo(shown(ids))
        rows = [
            (metric["name"], metric["type"], json_text(metric["value"]), time_of(metric["timestamp"]))
            for metric in result["metrics"]
        ]
        stdout().print(table(("metric", "type", "value", "time"), rows))
    if result["dead_letter"]:
        typer.echo(f"dead letter: {shown(result['dead_letter'])}")


def _keys(options: Keys, types: list[str] | None, values: Given | None) -> Keys:
    """Return the options that were given as the keys of a ``[[mapping]]``."""
    return without_empty(options | {"types": _fixed_types(types or []), "values": values})


def _fixed_types(types: list[str]) -> dict[str, str] | None:
    for pair in types:
        if "=" not in pair:
            raise UsageError(f"--type {pair}: expected METRIC=TYPE, such as temperature=Double")
    return {name: word for name, _, word in (pair.rpartition("=") for pair in types)} or None
