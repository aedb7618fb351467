"""``forebay sparkplug watch``: print live metrics with aliases resolved."""

import asyncio
from typing import Annotated, final

import typer

from gateway.broker_access.metric_names import Names
from gateway.cli.common.command import with_options
from gateway.cli.common.mqtt_options import BrokerOptions, run_client
from gateway.cli.common.options import TimeoutOption, UsageError
from gateway.cli.common.terminal import json_text, shown, time_of
from gateway.client import Delivery, LostError, Subscription
from gateway.common.errors import reraised
from sparkplug._codec.json_values import PlainPayload, label, plain, value_text
from sparkplug.model import PayloadError
from sparkplug.topic import CERTIFICATES, MessageType, TopicError, check_id


@with_options(BrokerOptions)
def watch(
    broker: BrokerOptions,
    node: Annotated[str, typer.Argument(help="Show only this GROUP or GROUP/EDGE_NODE.")] = "",
    count: Annotated[int | None, typer.Option("--count", "-n", min=1, help="Exit after this many messages.")] = None,
    timeout: TimeoutOption = None,
    as_json: Annotated[bool, typer.Option("--json", help="One JSON object for each message.")] = False,
) -> None:
    """Print live Sparkplug metrics with aliases resolved, until Ctrl-C."""
    filter = f"spBv1.0/{_below(node)}"
    new_client = broker.client_factory()

    async def work() -> None:
        screen = _Screen(count, as_json)
        link = new_client(deliver=screen)
        await link.open()
        try:
            await link.subscribe([Subscription(CERTIFICATES + filter, 0)])  # the births that are in force come first
            await link.subscribe([Subscription(filter, 0)])
            losing, ending = asyncio.ensure_future(link.lost.wait()), asyncio.ensure_future(screen.ended.wait())
            await asyncio.wait({losing, ending}, timeout=timeout, return_when=asyncio.FIRST_COMPLETED)
            lost = losing.done() and not ending.done()
            losing.cancel()
            ending.cancel()
            if lost:
                raise LostError(link.lost_reason())
        finally:
            await link.close()

    run_client(work())


def _below(node: str) -> str:
    """Return the filter suffix for a node, a group or everything. Raises UsageError."""
    if not node:
        return "#"
    group, slash, edge = node.partition("/")
    with reraised(TopicError, as_=UsageError, about=node):
        check_id("the group", group)
        if slash:
            check_id("the edge node", edge)
    return f"{group}/+/{edge}/#" if slash else f"{group}/#"


@final
class _Screen:
    """Prints messages and sets ``ended`` after ``count`` of them."""

    def __init__(self, count: int | None, as_json: bool) -> None:
        self.ended = asyncio.Event()
        self._left = count
        self._as_json = as_json
        self._names = Names()

    def __call__(self, delivery: Delivery) -> None:
        if self.ended.is_set():
            return
        try:
            found = self._names.read(delivery.topic, delivery.payload)
        except (TopicError, PayloadError) as error:
            typer.echo(f"forebay: {shown(delivery.topic)}: {shown(str(error))}", err=True)
            return
        if delivery.topic.startswith(CERTIFICATES) or found is None:
            return
        kind, node, device, content = found
        decoded = plain(content)
        if self._as_json:
            typer.echo(json_text({"node": node, "device": device, "type": kind.value, **decoded}))
        else:
            self._print(kind, node if device is None else f"{node}/{device}", decoded)
        if kind is MessageType.NDEATH:
            self._names.forget(node)
        if self._left is not None:
            self._left -= 1
            if self._left == 0:
                self.ended.set()

    def _print(self, kind: MessageType, who: str, decoded: PlainPayload) -> None:
        typer.echo(f"{time_of(decoded.get('timestamp'))} {kind.value} {shown(who)} seq {decoded['seq']}")
        for metric in decoded["metrics"]:
            history = " (historical)" if metric.get("is_historical") else ""
            typer.echo(f"    {shown(label(metric))} = {shown(value_text(metric))}{history}")
