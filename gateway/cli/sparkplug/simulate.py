"""``forebay sparkplug simulate``: conforming edge nodes for tests and demos."""

import asyncio
import contextlib
import json
import math
import time
from collections import Counter, deque
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Annotated, Any, Final, final

import typer
from tenacity import AsyncRetrying, retry_if_exception_type, stop_after_delay, wait_exponential

from gateway.cli.common.command import with_options
from gateway.cli.common.mqtt_options import BrokerOptions, RetryOption, run_client
from gateway.cli.common.options import UsageError
from gateway.client import Client, Delivery, LostError, Subscription, Will
from gateway.common.util.times import utc_ms
from sparkplug.actions import Action, Command, Disconnect, Publish, Refused, Subscribe
from sparkplug.datatypes import DataType
from sparkplug.model import Metric, PayloadError, Value
from sparkplug.node import EdgeNode
from sparkplug.topic import NodeId, TopicError, check_id

_SHUTDOWN_S: Final = 5.0
_LAG_S: Final = 1.0  # maximum lag to catch up on
_PAUSE_S: Final = 0.1  # before a reconnect, at first
_PAUSE_S_MAX: Final = 5.0
QOS_METRIC: Final = "Node Control/QoS"
_KINDS: Final = (DataType.Int64, DataType.Double, DataType.Int32, DataType.Boolean, DataType.String)


@dataclass(slots=True)
class _Plan:
    new_client: Callable[..., Client]
    group: str
    devices: int
    metrics: int
    interval_s: float  # between two messages of one source
    count: int | None  # messages of each source
    retry_s: float
    keepalive_s: int
    primary_host: str | None


@dataclass(slots=True)
class _Totals:
    sent: Counter[str] = field(default_factory=Counter)
    sessions: int = 0
    lost: int = 0
    commands: int = 0
    refused: int = 0


def _value(index: int, count: int) -> Value:
    """Return the value of metric ``index`` in message ``count``. It changes with every message."""
    return (count, 20 + count % 100 / 10, count * 7 % 1000 - 500, count % 2 == 1, f"state {count % 4}")[index % 5]


@final
class _Node:
    """A simulated edge node that reconnects as needed."""

    def __init__(self, plan: _Plan, number: int, totals: _Totals) -> None:
        now = utc_ms()
        name = f"node-{number}"
        own = [
            Metric("Properties/Hardware Make", datatype=DataType.String, value="Forebay"),
            Metric("Properties/Hardware Model", datatype=DataType.String, value="simulator"),
            Metric(QOS_METRIC, datatype=DataType.Int32, value=0),
        ]
        names = ["Counter", *(f"Signals/{_KINDS[i % 5].name} {i}" for i in range(1, plan.metrics))]
        metrics = [
            Metric(metric_name, datatype=_KINDS[i % 5], value=_value(i, 0)) for i, metric_name in enumerate(names)
        ]
        # the will of a run before this one must not have the number of this one's birth
        self.machine = EdgeNode(
            NodeId(plan.group, name),
            own if plan.devices else [*own, *metrics],
            bd_seq=now // 1000 % 256,
            primary_host=plan.primary_host,
        )
        self._sources: list[str | None] = [f"device-{i}" for i in range(1, plan.devices + 1)] or [None]
        for device in self._sources:
            if device is not None:
                self.machine.add_device(device, metrics, now)
        self._plan, self._totals, self._names = plan, totals, names
        self._client_id = f"forebay-sim-{plan.group}-{name}"
        self._outbox: deque[Action] = deque()
        self._wake = asyncio.Event()
        self._stopping = False
        self._qos = 0  # of its births and data
        self._step_s = plan.interval_s / len(self._sources)  # between two messages of this node
        self._due = math.inf  # until there was a first session
        self._written = 0  # messages of all sources

    def stop(self) -> None:
        self._stopping = True
        self._wake.set()

    async def run(self) -> None:
        """Publish until stopped or the count is reached. Raises LostError, RefusedError."""
        while not self._over:
            await AsyncRetrying(
                retry=retry_if_exception_type(LostError),
                wait=wait_exponential(multiplier=_PAUSE_S, max=_PAUSE_S_MAX),
                stop=stop_after_delay(self._plan.retry_s),
                sleep=self._sleep,
                reraise=True,
            )(self._attempt)

    async def _attempt(self) -> None:
        """Run one session. Losing an established connection returns normally, which resets the backoff."""
        before = self._totals.sessions
        try:
            if not self._over:
                await self._session()
        except LostError:
            connected = self._totals.sessions > before
            self._totals.lost += connected
            if not connected or not self._plan.retry_s:
                raise
            await self._sleep(_PAUSE_S)

    @property
    def _over(self) -> bool:
        return self._stopping or (not self._writes and self.machine.backlog == 0)

    async def _session(self) -> None:
        """Run one connection until it ends. Raises LostError, RefusedError."""
        plan, will = self._plan, self.machine.connect(utc_ms()).will
        link = plan.new_client(
            client_id=self._client_id,
            deliver=self._deliver,
            will=Will(will.topic, will.payload, will.qos, will.retain),
            keepalive_s=plan.keepalive_s,
        )
        watching = asyncio.ensure_future(self._wake_when_lost(link))
        try:
            await link.open()
            self._totals.sessions += 1
            if self._due == math.inf:
                self._due = asyncio.get_running_loop().time() + self._step_s
            self._outbox.extend(self.machine.connected(utc_ms()))
            while await self._perform(link) and not self._over:
                self._outbox.extend(self.machine.tick(utc_ms()))
                if not self._outbox:
                    await self._sleep(1.0)
            if self._over:
                self._queue_deaths()
                await self._perform(link)
        finally:
            watching.cancel()
            self._outbox.clear()
            self.machine.disconnected(utc_ms())

    async def _wake_when_lost(self, link: Client) -> None:
        await link.lost.wait()
        self._wake.set()

    async def _sleep(self, seconds: float) -> None:
        """Wait for a message, a due value or the timeout, then write any due values."""
        end = asyncio.get_running_loop().time() + seconds
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout_at(min(end, self._due) if self._writes else end):
                await self._wake.wait()
        self._wake.clear()
        self._write_due()

    @property
    def _writes(self) -> bool:
        return self._plan.count is None or self._written < self._plan.count * len(self._sources)

    def _write_due(self) -> None:
        """Write at most one message of each source. They take turns, also while the node catches up."""
        now = asyncio.get_running_loop().time()
        for _ in self._sources:
            if self._due > now or not self._writes:
                return
            self._due = max(self._due + self._step_s, now - _LAG_S)
            rounds, turn = divmod(self._written, len(self._sources))
            self._written += 1
            values = {name: _value(index, rounds + 1) for index, name in enumerate(self._names)}
            self._outbox.extend(self.machine.write(self._sources[turn], values, utc_ms()))

    def _deliver(self, delivery: Delivery) -> None:
        self._outbox.extend(self.machine.message(delivery.topic, delivery.payload, utc_ms(), retained=delivery.retain))
        self._wake.set()
        delivery.ack()

    def _queue_deaths(self) -> None:
        for device in self._sources:
            if device is not None:
                self._outbox.extend(self.machine.device_lost(device, utc_ms()))
        self._outbox.extend(self.machine.leave(utc_ms()))

    async def _perform(self, link: Client) -> bool:
        """Run the state machine's actions; return False after a disconnect. Raises LostError, RefusedError."""
        while self._outbox:
            if link.lost.is_set():
                break
            match self._outbox.popleft():
                case Publish(topic, payload, qos, retain):
                    await link.send(topic, payload, max(qos, self._qos), retain)
                    self._totals.sent[topic.split("/")[2]] += 1
                case Subscribe(filters):
                    await link.subscribe([Subscription(name) for name, _ in filters])
                case Disconnect(with_will):
                    await link.close(with_will=with_will)
                    return False
                case Command(device, name, value):
                    self._totals.commands += 1
                    self._apply_command(device, name, value)
                case Refused():
                    self._totals.refused += 1
        if link.lost.is_set():
            raise LostError(link.lost_reason())
        return True

    def _apply_command(self, device: str | None, name: str, value: Any) -> None:
        if device is None and name == QOS_METRIC:
            if value not in (0, 1):
                self._totals.refused += 1
                return
            self._qos = int(value)
        try:
            self._outbox.extend(self.machine.write(device, {name: value}, utc_ms()))
        except PayloadError:
            self._totals.refused += 1


@with_options(BrokerOptions)
def simulate(
    broker: BrokerOptions,
    nodes: Annotated[int, typer.Option(min=1, max=10_000, help="Edge nodes.")] = 1,
    devices: Annotated[int, typer.Option(min=0, help="Devices per node; 0 = nodes only.")] = 2,
    metrics: Annotated[int, typer.Option(min=1, help="Metrics per device.")] = 10,
    rate: Annotated[float, typer.Option(min=0.001, help="Total data messages per second.")] = 10,
    count: Annotated[
        int | None, typer.Option("--count", "-n", min=1, help="Exit after this many data messages per device.")
    ] = None,
    duration: Annotated[float | None, typer.Option(min=0, help="Exit after this many seconds.")] = None,
    group: Annotated[str, typer.Option(help="Group id.")] = "Simulation",
    primary_host: Annotated[str | None, typer.Option(help="Wait for this host to be online.")] = None,
    keep_alive: Annotated[int, typer.Option(min=1, max=65535, help="MQTT keep alive in seconds.")] = 30,
    as_json: Annotated[bool, typer.Option("--json", help="Print the summary as JSON.")] = False,
    *,
    retry: RetryOption = 60,
) -> None:
    """Simulate edge nodes (node-1, ...) and devices (device-1, ...) with births, data, rebirths and deaths.

    Each data message changes every metric of its device; the first, Counter, counts the messages. Values produced while
    offline are sent later as historical data. A node publishes at QoS 0 until forebay sparkplug upgrade sets its
    metric Node Control/QoS to 1.
    """
    try:
        check_id("--group", group)
        if primary_host is not None:
            check_id("--primary-host", primary_host)
    except TopicError as error:
        raise UsageError(f"{error}: expected text without + / #") from None
    interval_s = nodes * max(devices, 1) / rate
    plan = _Plan(broker.client_factory(), group, devices, metrics, interval_s, count, retry, keep_alive, primary_host)
    run_client(_run(plan, nodes, duration, as_json))


async def _run(plan: _Plan, nodes: int, duration_s: float | None, as_json: bool) -> None:
    """Run all nodes, then print the summary. Raises LostError, RefusedError."""
    totals = _Totals()
    running = [_Node(plan, number, totals) for number in range(1, nodes + 1)]
    tasks = [asyncio.ensure_future(node.run()) for node in running]
    start = time.monotonic()
    try:
        await asyncio.wait(tasks, timeout=duration_s, return_when=asyncio.FIRST_EXCEPTION)
    finally:
        for node in running:
            node.stop()
        await asyncio.wait(tasks, timeout=_SHUTDOWN_S)
        for task in tasks:
            task.cancel()
        found = await asyncio.gather(*tasks, return_exceptions=True)
        _print_summary(plan, running, totals, time.monotonic() - start, as_json)
    for error in found:
        if isinstance(error, Exception):
            raise error


def _print_summary(plan: _Plan, nodes: list[_Node], totals: _Totals, seconds: float, as_json: bool) -> None:
    summary = {
        "nodes": len(nodes),
        "devices": len(nodes) * plan.devices,
        "metrics": len(nodes) * max(plan.devices, 1) * plan.metrics,
        **{kind: totals.sent[kind] for kind in ("NBIRTH", "DBIRTH", "NDATA", "DDATA", "DDEATH", "NDEATH")},
        "sessions": totals.sessions,
        "rebirths": max(totals.sent["NBIRTH"] - totals.sessions, 0),
        "lost": totals.lost,
        "commands": totals.commands,
        "refused": totals.refused,
        "dropped": sum(node.machine.dropped for node in nodes),
        "waiting": sum(node.machine.backlog for node in nodes),
        "seconds": round(seconds, 1),
    }
    typer.echo(json.dumps(summary) if as_json else ", ".join(f"{name} {value}" for name, value in summary.items()))
