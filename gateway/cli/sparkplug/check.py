"""``forebay sparkplug check``: check a live edge node's conformance as a subscriber."""

import asyncio
from dataclasses import asdict
from typing import Annotated, Final, final

import typer

from gateway.cli.common.command import with_options
from gateway.cli.common.mqtt_options import BrokerOptions, run_client
from gateway.cli.common.options import UsageError
from gateway.cli.common.terminal import json_text, shown
from gateway.client import Client, Delivery, LostError, Subscription
from gateway.common.util.times import utc_ms
from sparkplug._codec.decoder import parse as parse_payload
from sparkplug._metrics.metric_table import REBIRTH
from sparkplug.actions import Publish
from sparkplug.check.checker import Checker
from sparkplug.check.observed import Published
from sparkplug.check.verdicts import Finding, Outcome
from sparkplug.commands import encode_command
from sparkplug.datatypes import DataType
from sparkplug.model import Metric, PayloadError
from sparkplug.topic import COMMANDS, NAMESPACE, MessageType, NodeId, TopicError, build, parse

_ROLES: Final = ("edge node", "device", "payload")
_NODE, _OTHERS = "node", "others"  # who published what a subscriber sees is told by the type alone


@final
class _Watch:
    """Feeds the node's messages to the checker."""

    def __init__(self) -> None:
        self.checker = Checker()
        self.messages = 0  # of the node

    def deliver(self, delivery: Delivery) -> None:
        commands = [type for type in COMMANDS if f"/{type}/" in delivery.topic]
        self.messages += not commands
        payload = _without_datatypes(delivery.payload) if commands else delivery.payload
        message = Publish(delivery.topic, payload, delivery.qos, delivery.retain)
        self.checker.see(Published(_OTHERS if commands else _NODE, utc_ms(), message))
        delivery.ack()


def _without_datatypes(command: bytes) -> bytes:
    """Hosts send datatypes for the libraries that need them, as this check does. That says nothing about the node."""
    try:
        message = parse_payload(command)
    except PayloadError:
        return command
    for metric in message.metrics:
        metric.ClearField("datatype")
    return message.SerializeToString()


@with_options(BrokerOptions)
def check(
    broker: BrokerOptions,
    node: Annotated[str, typer.Argument(metavar="GROUP/NODE", help="The edge node.")],
    duration: Annotated[float, typer.Option(min=0.1, help="Seconds to watch.")] = 60,
    rebirth: Annotated[
        bool, typer.Option("--rebirth", help="Request a rebirth first; most checks need the births.")
    ] = False,
    everything: Annotated[bool, typer.Option("--all", help="Also show passed and unexercised checks.")] = False,
    as_json: Annotated[bool, typer.Option("--json", help="Print everything as JSON.")] = False,
) -> None:
    """Check a live edge node and its devices against the Sparkplug requirements (tck-ids).

    Exit code 1 if a MUST is violated or the node published nothing. CONNECT, wills and subscriptions are invisible to a
    subscriber and are not exercised.
    """
    group, _, name = node.partition("/")
    try:
        request = build(MessageType.NCMD, NodeId(group, name))
        parse(request)
    except TopicError as error:
        raise UsageError(f"{node}: {error}: expected GROUP/NODE") from None
    new_client = broker.client_factory()
    watch = _Watch()

    async def work() -> None:
        link = new_client(deliver=watch.deliver)
        await _run(link, group, name, request if rebirth else None, duration)

    run_client(work())
    findings = [finding for finding in watch.checker.findings() if finding.role in _ROLES]
    _print(node, watch.messages, findings, everything, as_json)
    unmet = any(finding.outcome is Outcome.FAIL and finding.level == "MUST" for finding in findings)
    if unmet or not watch.messages:
        raise typer.Exit(1)


async def _run(link: Client, group: str, node: str, request: str | None, duration_s: float) -> None:
    """Subscribe to the node for ``duration_s``. Raises LostError, RefusedError."""
    await link.open()
    filters = [f"{NAMESPACE}/{group}/+/{node}", f"{NAMESPACE}/{group}/+/{node}/+"]
    await link.subscribe([Subscription(filter, 2, retain_as_published=True) for filter in filters])
    if request is not None:
        metric = Metric(REBIRTH, None, utc_ms(), DataType.Boolean, True)
        await link.send(request, encode_command([metric], utc_ms()), 0, False)
    try:
        async with asyncio.timeout(duration_s):
            await link.lost.wait()
    except TimeoutError:
        await link.close()
    else:
        raise LostError(link.lost_reason())


def _print(node: str, messages: int, findings: list[Finding], everything: bool, as_json: bool) -> None:
    counts = {outcome: sum(finding.outcome is outcome for finding in findings) for outcome in Outcome}
    if as_json:
        found = {
            "node": node,
            "messages": messages,
            "counts": counts,
            "findings": [asdict(finding) for finding in findings],
        }
        typer.echo(json_text(found))
        return
    for finding in findings:
        if finding.outcome is Outcome.FAIL or everything:
            typer.echo(f"{finding.outcome.upper():13} {finding.level:6} {finding.id}: {finding.what}")
            for evidence in finding.evidence:
                typer.echo(f"{'':20} {shown(evidence)}")
    totals = ", ".join(f"{count} {outcome}" for outcome, count in counts.items())
    typer.echo(f"{shown(node)}: {messages} messages checked against tck-ids: {totals}")
