"""``forebay sparkplug``: Sparkplug B payloads and the nodes that send them."""

import sys
from pathlib import Path
from typing import Annotated

import typer

from gateway.broker.services.nodes.compressed_payloads import inflated
from gateway.cli.common.options import UsageError
from gateway.cli.common.terminal import json_text, shown, stdout, table, time_of
from gateway.cli.sparkplug.check import check
from gateway.cli.sparkplug.ladder import ladder, upgrade
from gateway.cli.sparkplug.nodes import nodes, rebirth
from gateway.cli.sparkplug.probe import probe
from gateway.cli.sparkplug.republish import republish
from gateway.cli.sparkplug.simulate import simulate
from gateway.cli.sparkplug.watch import watch
from gateway.common.errors import os_errors_as
from gateway.common.util.text import without_mark
from sparkplug._codec.anomalies import remarks
from sparkplug._codec.json_values import plain, value_text
from sparkplug.model import Payload, PayloadError
from sparkplug.payload import decode

app = typer.Typer(help="Inspect, test, simulate and republish Sparkplug B nodes.")

app.command()(nodes)
app.command()(watch)
app.command()(rebirth)
app.command()(simulate)
app.command()(republish)
app.command()(check)
app.command()(ladder)
app.command()(upgrade)
app.command()(probe)


@app.command("decode")
def decode_file(
    file: Annotated[Path, typer.Argument(metavar="FILE", help="The payload; - = stdin.")],
    hexadecimal: Annotated[bool, typer.Option("--hex", help="The file holds hex digits instead of bytes.")] = False,
    birth: Annotated[
        Path | None,
        typer.Option(help="NBIRTH or DBIRTH that gives aliases their names and datatypes."),
    ] = None,
    as_json: Annotated[bool, typer.Option("--json", help="Print JSON, with values as strings, bytes as hex.")] = False,
) -> None:
    """Decode a payload and report anomalies on stderr. Exit code 2 if it cannot be decoded."""
    names: dict[int, str] = {}
    types: dict[int | str, int] = {}
    if birth is not None and str(file) == str(birth) == "-":
        raise UsageError("--birth -: expected a file, as stdin is the payload already")
    if birth is not None:
        for metric in _decoded(birth, hexadecimal, types).metrics:
            if metric.name is not None:
                types[metric.name] = metric.datatype
                if metric.alias is not None:
                    types[metric.alias] = metric.datatype
                    names[metric.alias] = metric.name
    payload = _decoded(file, hexadecimal, types)
    for remark in remarks(payload):
        typer.echo(f"forebay: {file}: {shown(remark)}", err=True)
    for metric in payload.metrics:
        if metric.name is None and metric.alias is not None:
            metric.name = names.get(metric.alias)
    if as_json:
        typer.echo(json_text(plain(payload), indent=2))
    else:
        _print(payload)


def _decoded(file: Path, hexadecimal: bool, types: dict[int | str, int]) -> Payload:
    """Decode the file's payload. Raises UsageError."""
    with os_errors_as(UsageError, f"{file}: cannot be read"):
        data = sys.stdin.buffer.read() if str(file) == "-" else file.read_bytes()
    if hexadecimal:
        try:
            data = bytes.fromhex(without_mark(data).decode("ascii"))
        except ValueError:
            raise UsageError(f"{file}: expected hex digits only") from None
    try:
        return decode(inflated(data), types=types)
    except PayloadError as error:
        raise UsageError(f"{file}: {shown(str(error))}") from None


def _print(payload: Payload) -> None:
    head = [f"{len(payload.metrics)} metrics", time_of(payload.timestamp)]
    head.insert(0, "no seq" if payload.seq is None else f"seq {payload.seq}")
    if payload.uuid is not None:
        head.append(f"uuid {shown(payload.uuid)}")
    if payload.body is not None:
        head.append(f"body of {len(payload.body)} bytes")
    typer.echo(", ".join(head))
    if not payload.metrics:
        return
    rows = []
    for metric in plain(payload)["metrics"]:
        flags = [name.removeprefix("is_") for name in ("is_historical", "is_transient") if name in metric]
        flags += [name for name in ("metadata", "properties") if name in metric]
        cells = [metric.get(key, "-") for key in ("name", "alias", "datatype")]
        rows.append([*cells, shown(value_text(metric)), time_of(metric.get("timestamp")), " ".join(flags)])
    stdout().print(table(("metric", "alias", "datatype", "value", "time", ""), rows))
