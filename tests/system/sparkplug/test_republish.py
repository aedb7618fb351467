"""``forebay sparkplug republish`` between two gateways: all values arrive although the destination is offline and both
are killed.
"""

import asyncio
import json
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from gateway.broker_access.control_client import ask
from gateway.client import Client, Delivery, Subscription
from sparkplug.check.checker import Checker
from sparkplug.check.verdicts import Outcome
from sparkplug.payload import decode
from tests.support.process.harness import Broker
from tests.support.process.waiting import until
from tests.support.sparkplug.checking_relay import Relay
from tests.support.sparkplug.messages import T0, data, nbirth, ndeath
from tests.system.sparkplug.republish_command import CLIENT, command, subscribed

COUNT = 60
LIVE_S = 4  # longer than a busy machine takes to hand a value on
DEVICES = [f"Plant:node-{node}:device-{device}" for node in (1, 2) for device in (1, 2)]


class Collector:
    """A persistent session at the destination. It records each device's Counter metric and last message type."""

    def __init__(self, port: int) -> None:
        self.names: dict[int, str] = {}
        self.counts: dict[str, list[tuple[int, int, bool]]] = {name: [] for name in DEVICES}
        self.last: dict[str, str] = {}
        self.link = Client("127.0.0.1", port, client_id="col", clean=False, expiry_s=600, deliver=self.deliver)

    def deliver(self, one: Delivery) -> None:
        self._count(one.topic, one.payload)
        one.ack()

    def _count(self, topic: str, payload: bytes) -> None:
        _, _, type, _, *device = topic.split("/")
        if device and type != "DCMD":
            self.last[device[0]] = type
            for one in decode(payload).metrics:
                if type == "DBIRTH":
                    self.names[one.alias or 0] = one.name or ""
                elif type == "DDATA" and self.names[one.alias or 0] == "Counter":
                    assert isinstance(one.value, int) and one.timestamp is not None
                    self.counts[device[0]].append((one.value, one.timestamp, one.is_historical))

    def has_everything(self) -> bool:
        """Tell whether all values have arrived. A device whose birth is sent only for its backlog also gets a death
        between two parts of that backlog.
        """
        return all(
            self.last.get(name) == "DDEATH" and any(value == COUNT for value, _, _ in seen)
            for name, seen in self.counts.items()
        )

    async def open(self) -> None:
        await self.link.reopen(60)
        await self.link.subscribe([Subscription("spBv1.0/Out/#")])


@pytest.fixture
def brokers(tmp_path: Path) -> Iterator[tuple[Broker, Broker]]:
    with Broker(tmp_path / "here") as here, Broker(tmp_path / "there") as there:
        yield here, there


def drained(broker: Broker) -> bool:
    rows = ask(broker.data_dir / "control.sock", {"cmd": "sessions"})
    return any(row["client_id"] == CLIENT and row["queue_messages"] + row["inflight"] == 0 for row in rows)


@pytest.mark.timeout(400)
async def test_all_values_arrive_once_the_destination_is_back_online(
    brokers: tuple[Broker, Broker], tmp_path: Path
) -> None:
    here, there = brokers
    checker = Checker(grace_ms=60_000)
    collector = Collector(there.port)
    await collector.open()
    async with Relay("there", there.port, checker.see) as relay:
        arguments = ("Out/edge", "--to", "127.0.0.1", "--to-port", relay.port, "--port", here.port, "--live", LIVE_S)
        republisher = command("republish", *arguments, "--state", tmp_path / "state.json")
        try:
            await until(lambda: subscribed(here), "the session at the sources")
            nodes = command(
                "simulate",
                "--nodes",
                2,
                "--devices",
                2,
                "--metrics",
                2,
                "--rate",
                60,
                "--count",
                COUNT,
                "--group",
                "Plant",
                "--port",
                here.port,
            )
            await until(lambda: all(len(seen) > 5 for seen in collector.counts.values()), "live values")
            assert not any(historical for seen in collector.counts.values() for _, _, historical in seen[:5])
            there.kill9()
            republisher.kill()
            republisher.communicate()
            said = json.loads((await asyncio.to_thread(nodes.communicate, timeout=120))[0])
            assert said["DDATA"] == COUNT * len(DEVICES)
            await asyncio.sleep(LIVE_S + 0.5)  # what waits is history by then
            republisher = command("republish", *arguments, "--state", tmp_path / "state.json")
            there.start()
            await collector.open()
            await until(lambda: collector.has_everything() and drained(here), "all values and the deaths")
        finally:
            republisher.send_signal(signal.SIGTERM)
            out, err = republisher.communicate(timeout=60)
        assert republisher.returncode == 0, err
        summary = json.loads(out)
    await collector.link.close()
    assert (summary["refused"], summary["waiting"]) == (0, 0)
    for name, seen in collector.counts.items():
        assert {value for value, _, _ in seen} == set(range(1, COUNT + 1)), name
        assert len({(value, at) for value, at, _ in seen}) == COUNT, "a value has two times"
        assert all(historical for value, _, historical in seen if value == COUNT)
    failed = {one.id for one in checker.findings() if one.outcome is Outcome.FAIL}
    failed.discard("tck-id-operational-behavior-data-publish-dbirth-change")  # a SHOULD; current values are restated
    assert failed == {"tck-id-payloads-metric-datatype-not-req"}  # a SHOULD; Tahu needs the datatypes


async def test_data_that_waits_for_a_birth_does_not_fill_the_inflight_window(
    brokers: tuple[Broker, Broker], tmp_path: Path
) -> None:
    here, there = brokers
    values = set()

    def count(one: Delivery) -> None:
        values.update(metric.value for metric in decode(one.payload).metrics)
        one.ack()

    host = Client("127.0.0.1", there.port, deliver=count)
    await host.open()
    await host.subscribe([Subscription("spBv1.0/Out/DDATA/edge/g:e")])
    arguments = ("Out/edge", "--to", "127.0.0.1", "--to-port", there.port, "--port", here.port)
    republisher = command("republish", *arguments, "--state", tmp_path / "state.json")
    other = [(f"spBv1.0/g/NBIRTH/other{number}", nbirth()[1]) for number in range(50)]
    try:
        await until(lambda: subscribed(here), "the session at the sources")
        for messages in (
            [nbirth(), data(T0 + 1, 1, 11), ndeath()],
            [*(data(T0 + 9, seq, 10 + seq) for seq in range(7, 57)), *other, nbirth(T0 + 10, bd_seq=1)],
        ):
            node = Client("127.0.0.1", here.port, client_id="node")
            await node.open()
            for message in messages:
                await node.publish(*message)
            await node.close()
        await until(lambda: values >= set(range(17, 67)) and drained(here), "the early values")
    finally:
        republisher.send_signal(signal.SIGTERM)
        out, _ = republisher.communicate(timeout=60)
        await host.close()
    assert json.loads(out)["refused"] == 0
