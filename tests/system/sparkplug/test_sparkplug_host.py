"""Data stored during an outage reaches Eclipse Tahu's host application from Tahu's edge nodes, through mosquitto or
directly.
"""

import asyncio
import contextlib
import json
import signal
import sys
from collections import Counter
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any

import pytest

from gateway.client import Client, Delivery, Subscription
from sparkplug.check.checker import Checker
from sparkplug.check.observed import Delivered, Observation, Published
from sparkplug.check.verdicts import Outcome
from tests.support.peers import tahu
from tests.support.peers.required import require
from tests.support.peers.tahu import Tahu
from tests.support.process.harness import Broker, Mosquitto, beside_env
from tests.support.process.waiting import until
from tests.support.sparkplug.checking_relay import utc_ms
from tests.support.sparkplug.replay_rig import control
from tests.support.uplink.wan import Wan

NODES = ("Plant/free", "Plant/bound")  # the second has a primary host
KEEP_ALIVE_S = 60  # so that a busy machine ends no connection
SHORT_KEEP_ALIVE_S = 3  # where only the keep alive can reveal the fault
MODES = pytest.mark.parametrize("history", ["in_order", "live_first"])
# Tahu's edge node sends datatypes in data, and the gateway forwards them.
OF_THE_SOURCE = {"tck-id-payloads-metric-datatype-not-req"}


@pytest.fixture(autouse=True)
def _peers() -> None:
    require("mosquitto", missing=tahu.missing())
    tahu.classpath()


class TahuPlant:
    """Two edge nodes, a gateway and a host. The WAN link connects the gateway to either the central broker or the host
    itself.
    """

    def __init__(self, folder: Path, gateway: Broker, wan: Wan, host_port: int, checker: Checker) -> None:
        self.gateway, self.wan, self.checker = gateway, wan, checker
        self.central: Mosquitto | None = None
        self.host = Tahu(folder / "host.log", "HostDriver", host_port, "scada")
        self.edges = Tahu(folder / "edges.log", "EdgeDriver", gateway.port, "free", "bound=scada")
        self.stored = 0  # data messages that a persistent session of the gateway has received
        self.witness = Client(
            "127.0.0.1", gateway.port, client_id="witness", clean=False, expiry_s=600, deliver=self._count
        )
        self._old: set[tuple[str, object]] = set()  # values that were made during an outage
        self._back_at = 0  # index of the host's first event after the last of them

    async def start(self) -> None:
        await self.witness.open()
        await self.witness.subscribe([Subscription("spBv1.0/+/DDATA/#", 1)])
        await self.host.start()
        await self.edges.start()
        await until(lambda: {event.source for event in self.edges.of("online")} == set(NODES))
        await self.is_live()

    async def do(self, command: str) -> None:
        """Have both nodes run a command, and wait until the gateway has stored what they published."""
        done = len(self.edges.of("done")) + len(NODES)
        self.edges.command(command)
        await until(lambda: len(self.edges.of("done")) >= done)
        await until(lambda: self.stored >= len(self.edges.of("published")))

    async def count_unseen(self, times: int = 300) -> None:
        """Publish values that the host cannot receive now, enough to wrap the sequence number."""
        before = len(self.edges.events)
        await self.do(f"count {times}")
        made = {(event.source, event.value) for event in self.edges.of("published", since=before)}
        assert len(made) == times * len(NODES)
        self._old |= made
        self._back_at = len(self.host.events)

    async def is_live(self) -> None:
        """Publish until the host gets a new value of each node as live data."""
        since, waiting = len(self.host.events), {f"{node}/plc" for node in NODES}
        async with asyncio.timeout(90):
            while waiting - {event.source for event in self.host.of("data", since=since) if not event.historical}:
                await self.do("count 1")
                await asyncio.sleep(0.2)

    async def recovers(self) -> None:
        """Check that the host gets every value, with no old value marked as live, and without a rebirth storm or a
        specification violation.
        """
        await self.is_live()
        published = {event[1:5] for event in self.edges.of("published") if event.name == "Counter"}
        with contextlib.suppress(TimeoutError):
            await until(lambda: self.received() >= published)
        assert published - self.received() == set()
        # the repeated window can include a birth, whose values are then history with their own time
        counters = [event for event in self.host.of("birth", "data") if event.name == "Counter"]
        born = {event[1:5] for event in counters if event.event == "birth"}
        born -= {event[1:5] for event in counters if event.event == "data" and not event.historical}
        # a rebirth during the outage repeats a value with a new timestamp
        first = {(f"{node}/plc", "Counter", 0) for node in NODES}  # of births that a slow host has not seen
        assert {one[:3] for one in self.received() - born} - {one[:3] for one in published} - first == set()
        live = [event for event in self.host.of("birth", "data") if event.name == "Counter" and not event.historical]
        assert not [event for event in live if event.event == "data" and (event.source, event.value) in self._old]
        for event in self.host.of("birth", since=self._back_at):
            if event.name == "Counter" and not event.historical:
                assert event.value >= max(value for source, value in self._old if source == event.source)
        requests = Counter(event.source for event in self.host.of("command") if event.name == "Node Control/Rebirth")
        assert max(requests.values(), default=0) <= 1
        failed = [one for one in self.checker.findings() if one.outcome is Outcome.FAIL and one.id not in OF_THE_SOURCE]
        # each CONNECT that a failed link swallowed has used a bdSeq, so the checker sees a jump
        unverifiable = ("will-message-payload-bdSeq", "nbirth-bdseq-increment") if self.wan.has_failed else ()
        assert [one for one in failed if not one.id.endswith(unverifiable)] == []
        status = self.replay()
        assert (status["refused"], status["dropped"]) == (0, 0)

    def received(self) -> set[tuple[Any, ...]]:
        return {event[1:5] for event in self.host.of("data") if event.name == "Counter" and event.value is not None}

    def replay(self) -> dict[str, Any]:
        return control(self.gateway, "status")["replays"][0]

    async def reaches(self, state: str) -> None:
        await until(lambda: self.replay()["state"] == state)

    async def marked_offline(self, since: int) -> None:
        """Wait, up to the documented limit, until the host marks both nodes offline."""
        await until(
            lambda: {event.source for event in self.host.of("offline", since=since)} == set(NODES),
            timeout_s=1.5 * SHORT_KEEP_ALIVE_S + 10,
        )

    async def restart_host(self) -> None:
        connects = len(self.host.of("connected"))
        await self.host.start()
        await until(lambda: len(self.host.of("connected")) > connects)

    def _count(self, one: Delivery) -> None:
        self.stored += 1
        one.ack()


@contextlib.asynccontextmanager
async def running(plant: TahuPlant) -> AsyncIterator[TahuPlant]:
    try:
        with plant.gateway:
            await plant.start()
            yield plant
    finally:
        await plant.host.kill()
        await plant.edges.kill()
        await plant.witness.close()


@contextlib.asynccontextmanager
async def central(folder: Path, history: str, **uplink: object) -> AsyncIterator[TahuPlant]:
    checker = Checker(grace_ms=10_000)
    with Mosquitto(folder / "central") as broker:
        async with Wan(broker.port, checker.see) as wan:
            sparkplug = {"primary_host": "scada", "history": history, "stand_in": True, "commands": True}
            row = {"name": "wan", "addresses": [f"mqtt://127.0.0.1:{wan.port}"], "keep_alive": KEEP_ALIVE_S, **uplink}
            gateway = Broker(folder / "gateway", {"uplink": json.dumps([{**row, "sparkplug": sparkplug}])})
            async with running(TahuPlant(folder, gateway, wan, broker.port, checker)) as plant:
                plant.central = broker
                yield plant


@contextlib.asynccontextmanager
async def direct(folder: Path, history: str, stand_in: bool) -> AsyncIterator[TahuPlant]:
    checker = Checker(grace_ms=10_000)
    settings = {"primary_host.id": "scada", "primary_host.history": history, "primary_host.stand_in": stand_in}
    gateway = Broker(folder / "gateway", settings)
    async with Wan(gateway.port, as_published(checker.see)) as wan:
        async with running(TahuPlant(folder, gateway, wan, wan.port, checker)) as plant:
            yield plant


def as_published(see: Callable[[Observation], None]) -> Callable[[Observation], None]:
    """Check the messages that the gateway sends to a directly connected host as if the nodes had published them."""

    def observe(seen: Observation) -> None:
        if isinstance(seen, Delivered) and "/STATE/" not in seen.message.topic:
            see(Published("gateway", seen.at, seen.message))

    return observe


@MODES
async def test_host_gets_all_values_after_a_wan_cut(tmp_path: Path, history: str) -> None:
    async with central(tmp_path, history) as plant:
        since = len(plant.host.events)
        plant.wan.fail()
        await plant.marked_offline(since)
        await plant.do("speed 900")
        await plant.count_unseen()
        plant.host.command("write spBv1.0/Plant/DCMD/free/plc Setpoint 1")
        await until(lambda: plant.host.of("command"))
        await asyncio.sleep(0.5)
        plant.wan.mend()
        await plant.recovers()
        pumps = [event.value for event in plant.host.of("birth") if event.name == "Pump" and not event.historical]
        assert pumps[-1] == {"Motor": {"Rpm": 900, "Amps": 12}}
        plant.host.command("write spBv1.0/Plant/DCMD/free/plc Setpoint 2")
        await until(lambda: plant.edges.of("command"))
        assert [event.value for event in plant.edges.of("command")] == [2]


@MODES
async def test_host_gets_all_values_after_a_silent_wan_loss(tmp_path: Path, history: str) -> None:
    async with central(tmp_path, history, version="3.1.1", keep_alive=SHORT_KEEP_ALIVE_S) as plant:
        since = len(plant.host.events)
        plant.wan.fail(silently=True)
        offline = asyncio.create_task(plant.marked_offline(since))
        await plant.count_unseen()
        await offline
        await plant.reaches("disconnected")
        plant.wan.mend()
        await plant.recovers()


@MODES
@pytest.mark.parametrize("first", ["link", "host"])
async def test_host_gets_all_values_after_restarting_during_a_wan_cut(tmp_path: Path, history: str, first: str) -> None:
    async with central(tmp_path, history) as plant:
        plant.wan.fail()
        await plant.host.kill()
        await plant.count_unseen()
        if first == "link":
            plant.wan.mend()
            await plant.reaches("waiting_for_host")
        await plant.restart_host()
        if first == "host":
            plant.wan.mend()
        await plant.recovers()


@MODES
async def test_replay_window_is_resent_to_a_host_that_hung_and_restarted(tmp_path: Path, history: str) -> None:
    async with central(tmp_path, history) as plant:
        sent = plant.replay()["sent_live"]
        plant.host.signal(signal.SIGSTOP)
        await until(plant.host.is_stopped)
        await plant.count_unseen()
        await until(lambda: plant.replay()["sent_live"] > sent)
        await asyncio.sleep(1.5)  # the broker confirms what the host never reads
        await plant.host.kill()
        await plant.restart_host()
        await plant.recovers()


@MODES
async def test_host_gets_all_values_after_a_central_broker_restart(tmp_path: Path, history: str) -> None:
    async with central(tmp_path, history) as plant:
        assert plant.central is not None
        plant.central.kill9()
        await plant.count_unseen()
        plant.central.start()
        await plant.recovers()


@MODES
async def test_host_gets_all_values_if_the_gateway_is_killed_during_the_replay(tmp_path: Path, history: str) -> None:
    async with central(tmp_path, history, max_rate=150) as plant:
        plant.wan.fail()
        await plant.count_unseen(300)
        # values that the replay reads only after a brief outage are still live
        await until(lambda: plant.replay()["backlog"] >= 300 * len(NODES))
        before = len(plant.received())
        plant.wan.mend()
        await until(lambda: len(plant.received()) > before + 50)
        since, births = len(plant.host.events), len(plant.edges.of("online"))
        plant.gateway.kill9()
        await plant.marked_offline(since)
        assert len(plant.received()) < len(plant.edges.of("published"))
        await asyncio.to_thread(plant.gateway.start)
        await plant.witness.reopen(60)
        await until(lambda: {event.source for event in plant.edges.of("online")[births:]} == set(NODES))
        await plant.recovers()


@MODES
async def test_directly_connected_host_gets_all_values_after_being_offline(tmp_path: Path, history: str) -> None:
    async with direct(tmp_path, history, stand_in=True) as plant:
        plant.wan.fail(silently=True)
        await plant.count_unseen(100)
        await plant.host.kill()
        plant.wan.mend()
        await plant.reaches("disconnected")
        await plant.count_unseen()
        await plant.restart_host()
        await plant.recovers()
        plant.host.command("write spBv1.0/Plant/DCMD/free/plc Setpoint 2")
        await until(lambda: [event for event in plant.edges.of("command") if event.value == 2])


async def test_without_a_stand_in_host_a_host_outage_is_recorded_as_possible_loss(tmp_path: Path) -> None:
    async with direct(tmp_path, "live_first", stand_in=False) as plant:
        await plant.host.kill()
        await until(lambda: any(node["loss_open"] for node in control(plant.gateway, "sparkplug_nodes")))
        await asyncio.sleep(0.5)
        back = utc_ms()
        await plant.restart_host()
        await plant.is_live()
        windows = {node["node"]: node["loss_windows"] for node in control(plant.gateway, "sparkplug_nodes")}
        assert windows["Plant/free"] == []
        (window,) = windows["Plant/bound"]
        assert window["why"] == "host_offline"
        assert window["from_ms"] < back < window["to_ms"]


async def test_republish_causes_no_rebirth_request_when_its_sources_return(tmp_path: Path) -> None:
    with Mosquitto(tmp_path / "central") as broker, Broker(tmp_path / "gateway") as gateway:
        host = await Tahu(tmp_path / "host.log", "HostDriver", broker.port, "scada").start()
        edges = Tahu(tmp_path / "edges.log", "EdgeDriver", gateway.port, "a", "b")
        words = [
            "Site/gw",
            "--port",
            gateway.port,
            "--to",
            "127.0.0.1",
            "--to-port",
            broker.port,
            "--primary-host",
            "scada",
        ]
        process = await asyncio.create_subprocess_exec(
            sys.executable,
            "-m",
            "gateway",
            "sparkplug",
            "republish",
            *map(str, words),
            "--state",
            tmp_path / "state",
            stdout=asyncio.subprocess.DEVNULL,
            env=beside_env(),
        )
        try:
            await until(lambda: host.of("online"))
            for speed in (900, 800):
                since, births = len(host.events), len(edges.of("online"))
                await edges.start()
                await until(lambda births=births: len(edges.of("online")) >= births + 2)
                edges.command(f"speed {speed}")
                await until(
                    lambda since=since, speed=speed: (
                        len(
                            {
                                one.source
                                for one in host.of("data", since=since)
                                if one.value == {"Motor": {"Rpm": speed}}
                            }
                        )
                        == 2
                    )
                )
                await edges.kill()
            assert host.of("command") == []
        finally:
            process.kill()
            await process.wait()
            await host.kill()
            await edges.kill()
