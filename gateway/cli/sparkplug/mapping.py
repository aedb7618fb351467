"""``forebay mapping``: present plain topics as Sparkplug edge nodes."""

import sys
from typing import Annotated, Any

import typer
from rich.table import Table

from gateway.cli.common.options import ConfigOption, DataDirOption
from gateway.cli.common.target import for_target, gateway_at
from gateway.cli.common.terminal import JsonOption, json_text, say, shown, stdout, time_of
from gateway.cli.monitor.status import mapping_summary
from gateway.core.base.uplink_config import DEAD_PREFIX, MAPPING_ID
from gateway.manage.errors import UsageError
from gateway.manage.operations import mappings
from gateway.settings.groups.mapping import TYPES

app = typer.Typer(
    help="Present plain topics as Sparkplug edge nodes, for hosts such as Ignition.", no_args_is_help=True
)

_FILTER = typer.Option("--topic", "-t", metavar="FILTER", help="Topic filter of the plain messages.")
_GROUP = typer.Option("--group", metavar="ID", help="Group id; {N} stands for level N of the topic.")
_NODE = typer.Option("--node", metavar="ID", help="Edge node id; {N} stands for level N of the topic.")
DeviceOption = Annotated[
    str | None, typer.Option(metavar="ID", help="Device id, also with {N}; without it, the metrics are the node's.")
]
MetricOption = Annotated[
    str | None, typer.Option(metavar="NAME", help="Name of a bare value, or folder of the JSON fields; also with {N}.")
]
TimeOption = Annotated[
    str | None, typer.Option(metavar="FIELD", help="JSON field with the values' time; by default, the arrival time.")
]
TypesOption = Annotated[
    list[str] | None,
    typer.Option("--type", metavar="METRIC=TYPE", help=f"Fix a datatype: {', '.join(TYPES)}; may be repeated."),
]


@app.command()
def add(
    name: Annotated[str, typer.Argument(help="Name of the mapping.")],
    topic: Annotated[str, _FILTER],
    group: Annotated[str, _GROUP],
    node: Annotated[str, _NODE],
    device: DeviceOption = None,
    metric: MetricOption = None,
    time_field: TimeOption = None,
    types: TypesOption = None,
    silence: Annotated[
        str, typer.Option(metavar="DURATION", help="A node or device dies after so long without a message; or never.")
    ] = "5m",
    max_nodes: Annotated[int, typer.Option(help="Most edge nodes that the mapping creates.")] = 100,
    max_metrics: Annotated[int, typer.Option(help="Most metrics in all its nodes and devices.")] = 10_000,
    config: ConfigOption = None,
    data_dir: DataDirOption = None,
    as_json: JsonOption = False,
) -> None:
    """Publish the JSON fields or bare values of a topic filter as Sparkplug metrics too."""
    table = _table(
        types, name=name, topic=topic, group=group, node=node, device=device, metric=metric, time_field=time_field,
        silence=silence, max_nodes=max_nodes, max_metrics=max_metrics,
    )  # fmt: skip
    added = gateway_at(config, data_dir).call(mappings.add, table)
    since = "now on" if added["running"] else "the gateway's next start"
    say(as_json, f"{added['file']}: mapping {name} added; it maps {shown(topic)} from {since}", **added)


@app.command("list")
def list_mappings(config: ConfigOption = None, data_dir: DataDirOption = None, as_json: JsonOption = False) -> None:
    """List the mappings, with their counters and the last reason for a dead letter."""
    found = gateway_at(config, data_dir).call(mappings.list_)
    if as_json:
        typer.echo(json_text(found, indent=2))
        return
    status = found["status"]
    uses = {use["name"]: use for use in status["mappings"]} if status else {}
    counts = ("nodes", "metrics", "mapped", "refused")
    table = Table(box=None, pad_edge=False)
    for heading in ("name", "topic", "becomes", "time", "silence", *counts):
        table.add_column(heading, justify="right" if heading in counts else "left", overflow="fold")
    for row in found["mappings"]:
        becomes = "/".join(filter(None, (row["group"], row["node"], row["device"])))
        cells = (row["name"], row["topic"], becomes, row["time_field"] or "arrival", row["silence"])
        table.add_row(*map(shown, cells), *(str(uses.get(row["name"], {}).get(key, "-")) for key in counts))
    stdout().print(table)
    for name, use in uses.items():
        if use["last_refusal"]:
            typer.echo(f"{name}: last refused {shown(use['last_refusal'])}")
    if status:
        hint = f": forebay queue peek '{DEAD_PREFIX}{MAPPING_ID}'" if status["dead_letters"] else ""
        typer.echo(mapping_summary(status) + for_target(hint))


@app.command()
def remove(
    name: Annotated[str, typer.Argument(help="Name of the mapping.")],
    config: ConfigOption = None,
    data_dir: DataDirOption = None,
    as_json: JsonOption = False,
) -> None:
    """Remove a mapping. Its nodes and devices die, and their metrics are forgotten."""
    say(as_json, f"{shown(name)}: removed", **gateway_at(config, data_dir).call(mappings.remove, name))


@app.command()
def reclaim(
    node: Annotated[str, typer.Argument(metavar="GROUP/NODE", help="The id of a real edge node that is gone.")],
    config: ConfigOption = None,
    data_dir: DataDirOption = None,
    as_json: JsonOption = False,
) -> None:
    """Let the mappings use an id that a client has published for."""
    done = gateway_at(config, data_dir).call(mappings.reclaim, node)
    hint = for_target(f"forebay queue requeue '{DEAD_PREFIX}{MAPPING_ID}'")
    say(as_json, f"{shown(node)}: reclaimed; to map its dead letters: {hint}", **done)


@app.command("test")
def try_sample(
    sample_topic: Annotated[str, typer.Argument(metavar="TOPIC", help="Topic of the sample message.")],
    payload: Annotated[str, typer.Argument(help="Its payload; - reads stdin.")],
    topic: Annotated[str | None, _FILTER] = None,
    group: Annotated[str | None, _GROUP] = None,
    node: Annotated[str | None, _NODE] = None,
    device: DeviceOption = None,
    metric: MetricOption = None,
    time_field: TimeOption = None,
    types: TypesOption = None,
    config: ConfigOption = None,
    data_dir: DataDirOption = None,
    as_json: JsonOption = False,
) -> None:
    """Show the metrics that a sample becomes, without publishing. Exit code 1 if it would be a dead letter.

    It uses the configured mappings, or the one that the options describe.
    """
    table = _table(types, topic=topic, group=group, node=node, device=device, metric=metric, time_field=time_field)
    if table and not (group and node):
        raise UsageError("a mapping to try needs --group and --node; without any options, the configured ones apply")
    if payload == "-":
        payload = sys.stdin.buffer.read().decode(errors="surrogateescape")
    trial = {"name": "test", "topic": sample_topic, **table} if table else None
    result = gateway_at(config, data_dir).call(mappings.try_, sample_topic, payload, trial)
    if as_json:
        typer.echo(json_text(result, indent=2))
    else:
        _show(result)
    if result["dead_letter"]:
        raise typer.Exit(1)


def _show(result: dict[str, Any]) -> None:
    if result["metrics"]:
        ids = ", ".join(f"{key} {result[key]}" for key in ("mapping", "group", "node", "device") if result[key])
        typer.echo(shown(ids))
        table = Table("metric", "type", "value", "time", box=None, pad_edge=False)
        for one in result["metrics"]:
            table.add_row(shown(one["name"]), one["type"], shown(json_text(one["value"])), time_of(one["timestamp"]))
        stdout().print(table)
    if result["dead_letter"]:
        typer.echo(f"dead letter: {shown(result['dead_letter'])}")


def _table(types: list[str] | None, **keys: object) -> dict[str, Any]:
    """Return the options that were given as the keys of a ``[[mapping]]``."""
    for pair in types or ():
        if "=" not in pair:
            raise UsageError(f"--type {pair}: expected METRIC=TYPE, such as temperature=Double")
    keys["types"] = {name: word for name, _, word in (pair.rpartition("=") for pair in types or ())} or None
    return {key: value for key, value in keys.items() if value is not None}
