"""``forebay values``: show what is read from a payload."""

import asyncio
import os
import sys
import time
from typing import Annotated

import typer

from gateway.cli.common.command import with_options
from gateway.cli.common.mqtt_options import (
    BrokerOptions,
    RetryOption,
    run_client,
    while_open,
)
from gateway.cli.common.options import ConfigOption, DataDirOption
from gateway.cli.common.source_options import declared_options
from gateway.cli.common.terminal import JsonOption, json_text, print_note, shown, stdout, table
from gateway.cli.common.value_options import options_of, with_value_options
from gateway.client import Delivery, Subscription
from gateway.common.base.carried_decisions import WANTS_HINTS
from gateway.common.base.stamp import REQUEST
from gateway.common.base.value_options import DEFAULTS, Options, SourceOptions
from gateway.common.settings.groups.values import Given
from gateway.common.util.safe_csv import utc_text
from gateway.connectors.collect.collector import row_of
from gateway.connectors.collect.output import Row
from gateway.connectors.collect.value_table import Values, ValueTable, entry_of
from gateway.manage.value_review.review import explain
from gateway.values.forms import metric_of
from gateway.values.model import QUALITY_NAMES, Value
from gateway.values.reader import read
from gateway.values.recent import Message, Recent
from sparkplug.topic import node_topic


@with_value_options()
@with_options(BrokerOptions)
def show_values(
    broker: BrokerOptions,
    topic: Annotated[str, typer.Argument(help="Topic of the sample, or a filter for live messages.")],
    payload: Annotated[
        str | None, typer.Argument(help="Sample payload; - reads stdin (default: live messages).")
    ] = None,
    count: Annotated[int | None, typer.Option("--count", "-n", min=1, help="Exit after this many messages.")] = None,
    as_json: JsonOption = False,
    *,
    retry: RetryOption = 60,
    config: ConfigOption = None,
    data_dir: DataDirOption = None,
    values: Given | None = None,
) -> None:
    """Show the named, dated values that --values and mappings read from a payload, and why.

    The options of the gateway's sources apply too. Exit code 1 if a sample cannot be read.
    """
    printer = _Printer(options_of(values) or DEFAULTS, declared_options(broker, config, data_dir), as_json)
    if payload is not None:
        data = sys.stdin.buffer.read() if payload == "-" else os.fsencode(payload)
        if not printer.show(
            Row(topic, data, 0, False, time.time_ns() // 1_000_000, {}, clock="synchronised", hints=b"")
        ):
            raise typer.Exit(1)
        return
    new_client = broker.client_factory()

    async def work() -> None:
        received: asyncio.Queue[Delivery] = asyncio.Queue()
        link = new_client(user_properties=[REQUEST, WANTS_HINTS], deliver=received.put_nowait)

        async def show() -> None:
            seen = 0
            while seen != count:
                delivery = await received.get()
                printer.show(row_of(delivery))
                delivery.ack()
                seen += 1

        await link.open()
        try:
            await link.subscribe([Subscription(topic)])
            print_note(f"waiting for messages on {shown(topic)}")
            await while_open(link, show(), retry)
        finally:
            await link.close()

    run_client(work())


def _remarks_on(values: list[Value]) -> list[str]:
    """Say in one line for each reason why values are not good, or have a prefix."""
    names: dict[str, list[str]] = {}
    for value in values:
        if value.remark:
            names.setdefault(value.remark, []).append(value.name)
    return [f"{own[0]}{f' and {len(own) - 1} more' if own[1:] else ''}: {remark}" for remark, own in names.items()]


class _Printer:
    def __init__(self, options: Options, sources: SourceOptions, as_json: bool) -> None:
        self._options, self._sources, self._as_json = options, sources, as_json
        self._table = ValueTable()
        self._recent = Recent()

    def show(self, row: Row) -> bool:
        """Print a message's values, and tell whether it could be read."""
        entry = entry_of(row)
        doubts = []
        if (topic := node_topic(row.topic)) is None:
            options = self._sources.for_topic(row.topic, self._options)
            message = Message(row.payload, entry.time or 0, row.clock == "synchronised")
            earlier = self._recent.before(row.topic) + self._recent.of(row.topic)
            result = explain(row.topic, row.payload, message.arrived, message.synchronised, options, earlier)
            self._recent.add(row.topic, message)
            doubts = [doubt.as_record() for doubt in result.doubts.values()]
            notes = list(result.notes)
            hinted = self._table.hinted(entry, options)
            if hinted != options:  # the review looks at the payloads alone
                result = read(row.topic, row.payload, message.arrived, message.synchronised, hinted)
            shape, error, notes = result.shape, result.error, _remarks_on(result.values) + notes
            metrics: list[Values] = [
                metric_of(value) | {"dated_by": "device" if value.from_device else "arrival"} for value in result.values
            ]
        else:
            found, error = self._table.decoded(topic, entry)
            metrics = [entry | {"dated_by": "device"} for entry in found if "name" in entry]
            shape, notes = "Sparkplug", list(dict.fromkeys(entry["note"] for entry in found if entry.get("note")))
        if self._as_json:
            head = {"topic": row.topic, "shape": shape or None, "error": error or None, "notes": notes}
            typer.echo(json_text(head | {"doubts": doubts, "metrics": metrics}))
            return not error
        typer.echo(shown(f"{row.topic}: cannot be read: {error}" if error else f"{row.topic}: read as {shape}"))
        if metrics:
            rows = [
                (
                    metric["name"],
                    json_text(metric["value"]),
                    metric["unit"] or "",
                    QUALITY_NAMES.get(metric["quality"], metric["quality"]),
                    utc_text(metric["timestamp"]),
                    metric["dated_by"],
                )
                for metric in metrics
            ]
            stdout().print(table(("name", "value", "unit", "quality", "time", "dated by"), rows))
        for note in notes:
            typer.echo(f"note: {shown(note)}")
        return not error
