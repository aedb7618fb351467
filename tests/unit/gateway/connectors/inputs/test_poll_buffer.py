"""A PLC is polled on time while the broker does not answer, and what cannot wait is reported."""

import asyncio
import json
import random
from types import SimpleNamespace
from unittest.mock import create_autospec

import pytest

from gateway.broker.net.control import ControlServer
from gateway.broker_access.control_stream import ControlStream
from gateway.common.settings.plc import poll_buffer as limits
from gateway.connectors.inputs import broker_link, poll_buffer, runner
from gateway.connectors.inputs.delivery import Traffic
from gateway.connectors.inputs.model import Sample
from gateway.connectors.inputs.polling import PolledDevice
from gateway.values.model import GOOD
from tests.unit.gateway.connectors.inputs.running import row_of
from tests.unit.gateway.connectors.inputs.virtual_time import elapsed_ms, in_virtual_time


class Plc:
    """Its first tag is steady, and the others are noisy."""

    fault = None

    def __init__(self, names):
        self.names, self.traffic, self.polled_at = names, Traffic(), []

    async def connect(self): ...

    async def disconnect(self): ...

    def neighbours(self):
        raise AssertionError("all tags have one interval")

    async def read(self, names=None):
        self.polled_at.append(elapsed_ms())
        values = [850, *(random.random() * 1000 for _ in self.names[1:])]
        return [Sample(name, value, elapsed_ms(), GOOD, "°C") for name, value in zip(self.names, values, strict=True)]


class Broker:
    """Both connections of an input. It acknowledges after ``ack_s``, and only while ``stores`` is set."""

    def __init__(self):
        self.messages, self.reports, self.gaps, self.ack_s = [], [], [], 0
        self.stores = asyncio.Event()
        self.stores.set()

    async def connect(self, _):
        granted = SimpleNamespace(maximum_packet_size=1 << 22, server_keep_alive=0, receive_maximum=20)
        return SimpleNamespace(properties=granted)

    async def publish_all(self, _topic, payloads):
        assert len(payloads) <= 20
        self.messages += [json.loads(payload)["metrics"] for payload in payloads]
        await self.stores.wait()
        await asyncio.sleep(self.ack_s)
        return []

    async def ask(self, request):
        self.reports.append(request["progress"])

    async def tell(self, request):
        self.gaps.append(request["missed"])

    async def keep_alive(self, _): ...

    def send(self, _): ...

    def close(self): ...

    def times(self):
        return [metrics[0]["timestamp"] for metrics in self.messages]


@pytest.fixture
def start(monkeypatch, tmp_path):
    def started(tags=200, **keys):
        names = [f"Line4.Oven{number // 7}.Zone{number % 7}.Temperature" for number in range(tags)]
        table = "name,address\n" + "\n".join(f"{name},{40001 + at}" for at, name in enumerate(names))
        row, plc, broker = row_of("plc", "modbus://127.0.0.1", table, interval="1s", **keys), Plc(names), Broker()
        monkeypatch.setattr(runner, "device_of", lambda *_: PolledDevice(row, plc))
        monkeypatch.setattr(broker_link, "open_mqtt", create_autospec(broker_link.open_mqtt, return_value=broker))
        monkeypatch.setattr(ControlStream, "open", create_autospec(ControlStream.open, return_value=broker))
        monkeypatch.setattr(ControlServer, "start", create_autospec(ControlServer.start, side_effect=OSError))
        monkeypatch.setattr(poll_buffer, "boottime_ms", elapsed_ms)
        one = runner.Runner(row, tmp_path, 0)
        return SimpleNamespace(plc=plc, broker=broker, runner=one, task=asyncio.create_task(one.run(None)))

    return started


@in_virtual_time
async def test_two_minutes_without_a_puback_cost_no_poll(start):
    run = start()
    await asyncio.sleep(2.5)
    run.broker.stores.clear()
    await asyncio.sleep(limits.COVERED_S)
    assert (run.broker.reports[-1]["state"], run.broker.reports[-1]["unsent_since"]) == ("connected", 3000)
    run.broker.stores.set()
    await asyncio.sleep(2)
    assert run.broker.times() == run.plc.polled_at == list(range(0, 125_000, 1000))
    assert not run.broker.gaps and "unsent_since" not in run.broker.reports[-1]


@in_virtual_time
async def test_acknowledgements_that_take_longer_than_the_interval_cost_no_poll(start):
    run = start(tags=2)
    run.broker.ack_s = 5
    await asyncio.sleep(600.5)
    assert run.broker.times()[:595] == list(range(0, 595_000, 1000))


@in_virtual_time
async def test_an_overflow_is_a_gap_and_the_next_poll_has_every_tag(start, monkeypatch):
    monkeypatch.setattr(limits, "BYTES_MAX", 10_000)
    run = start(tags=3, changes_only=True)
    await asyncio.sleep(0.5)
    run.broker.stores.clear()
    await asyncio.sleep(60)
    assert run.broker.reports[-1]["state"] == "blocked"
    run.broker.stores.set()
    await asyncio.sleep(2)
    lost = sorted(set(run.plc.polled_at) - set(run.broker.times()))
    assert 20 < len(lost) < 50 and lost[-1] == 60_000
    assert run.broker.gaps == [("input_gap", time, time) for time in lost]
    with_steady_tag = [metrics[0]["timestamp"] for metrics in run.broker.messages if len(metrics) == 3]
    assert (with_steady_tag, run.broker.reports[-1]["state"]) == ([0, 61_000], "connected")


@pytest.mark.parametrize(("stores", "unsent_since"), [(True, None), (False, 1000)])
@in_virtual_time
async def test_a_stop_hands_over_the_waiting_polls_or_leaves_word_of_them(start, stores, unsent_since):
    run = start(tags=2)
    await asyncio.sleep(0.5)
    run.broker.stores.clear()
    await asyncio.sleep(5)
    run.runner.stop(False)
    if stores:
        run.broker.stores.set()
    await run.task
    assert run.broker.reports[-1].get("unsent_since") == unsent_since
    assert len(run.broker.messages) == (6 if stores else 2)
