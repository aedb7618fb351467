"""Run a scenario in a test environment, count messages at the receivers, and compare with the gateway's own reports."""

import asyncio
import contextlib
import itertools
import random
import tempfile
from bisect import bisect_right
from collections import defaultdict
from pathlib import Path

from gateway.broker.services.uplink.health import MOVING_MS
from gateway.broker.services.uplink.version_probe import IGNORES_MQTT_5
from gateway.mqtt import packets as mqtt
from tests.property.uplinks.memory import MemoryWorld, VirtualLoop
from tests.property.uplinks.network import Record, Route
from tests.property.uplinks.peers import Client, now
from tests.property.uplinks.real import RealWorld
from tests.property.uplinks.scenario import (
    CLIENT_ID,
    COMMAND_EXPIRY_S,
    DOWN_COMMAND,
    KEEP_ALIVE_S,
    OFFLINE_AFTER_S,
    TOPOLOGIES,
    UP_COMMAND,
    Mishap,
    Scenario,
)

STEP_S = 0.5  # between two bursts of messages
RECOVERY_S = 240  # beyond the longest backoff, hold-off and isolation


class Run:
    def __init__(self, scenario: Scenario, world: MemoryWorld | RealWorld) -> None:
        self.scenario, self.world, self.record = scenario, world, Record()
        self.sent_at: dict[bytes, float] = {}
        self.acknowledged: set[bytes] = set()
        self.got: dict[bytes, list[float]] = defaultdict(list)
        self.poison: set[bytes] = set()
        self.alarms: list[tuple[float, bool]] = []
        self.excused: list[float] = []  # times of restarts, a slow link and waits, which delay the alarm
        self.row: dict = {}
        self._managing = asyncio.Lock()

    async def play(self) -> None:
        await self._set_up()
        mishaps = asyncio.gather(*map(self._suffer, self.scenario.mishaps))
        steps = itertools.count()
        while not mishaps.done():
            await self._step(next(steps))
        await mishaps
        for route in self.routes:
            route.cuts.clear()
        due, end = set(self.acknowledged), now() + RECOVERY_S
        while now() < end and (self._missing(due) or self.alarms[-1][1] or not self._is_home()):
            await self._step(next(steps))
            due |= self.poison & self.sent_at.keys()  # only later messages can prove that these are at fault
        while now() < end + 60 and self._missing(self.acknowledged):  # noqa: ASYNC110
            await asyncio.sleep(STEP_S)
        await asyncio.sleep(1)
        self.row, _ = await self.gateway.look()
        self._check_messages()
        self._check_alarms()
        await self._check_sessions()

    async def _set_up(self) -> None:
        scenario, world = self.scenario, self.world
        self.brokers = [await world.broker(scenario.topology == "second Forebay") for _ in range(scenario.brokers)]
        behind = [[one] for one in self.brokers] if scenario.topology == "two brokers" else [self.brokers] * 2
        version = 5 if scenario.version == "5" else 4
        self.routes = [Route(brokers, self.record, version) for brokers in behind[: scenario.routes]]
        for route in self.routes:
            world.callback(route.cut)
        self.ports = [await world.listen(route) for route in self.routes]
        self.uplink = scenario.uplink(self.ports)
        self.centres = [await self._client(one, "centre", ("line/#", UP_COMMAND)) for one in self.brokers]
        self.gateway = await world.gateway(self.uplink)
        self.machine = await self._connect_machine()
        await asyncio.sleep(1)
        async with asyncio.timeout(60):
            while not self.record.answered:  # noqa: ASYNC110
                await asyncio.sleep(0.1)
        self.excused.append(now())

    async def _client(self, connect, name: str, filters=(), clean: bool = True) -> Client:
        client = Client(name, filters, self.acknowledged, self.got, clean)
        await connect(client)
        self.world.callback(client.close)
        await asyncio.wait_for(client.ready.wait(), 60)
        return client

    async def _connect_machine(self) -> Client:
        return await self._client(self.gateway.connect, "machine", ("order/#", DOWN_COMMAND), clean=False)

    async def _step(self, step: int) -> None:
        def publish(clients: list[Client], topic: str, payload: str) -> None:
            self.sent_at[payload.encode()] = now()
            for client in clients:
                client.publish(topic, payload.encode(), self.scenario.qos)

        if self.scenario.out:
            for number in range(25 if step == 6 else 2):  # one burst fills the window
                publish([self.machine], "line/a", f"out {step} {number}")
            if step % 2:
                publish([self.machine], UP_COMMAND, f"command up {step}")
        if self.scenario.into:  # the brokers of a redundant pair carry the same messages
            publish(self.centres, "order/a", f"in {step}")
            if step % 2:
                publish(self.centres, DOWN_COMMAND, f"command down {step}")
        await asyncio.sleep(STEP_S)
        if any("slow" in route.faults for route in self.routes):
            self.excused += [now(), now() + MOVING_MS / 1000]
        if self._managing.locked():
            self.excused.append(now())
        async with self._managing:
            self.row, alarm = await self.gateway.look()
            self.alarms.append((now(), alarm))
            if self.row.get("subscriber_wait_s"):  # it is connected, and waiting is no stall
                self.excused.append(now())

    async def _suffer(self, mishap: Mishap) -> None:
        await asyncio.sleep(mishap.start_s)
        routes, kind = [self.routes[at] for at in mishap.routes], mishap.kind
        if kind == "kill":
            async with self._managing:
                await self.gateway.restart()
                machine = await self._connect_machine()
                machine.resume(self.machine)
                self.machine = machine
                self.excused.append(now())
        elif kind == "edit":
            edits = [{"ack_timeout": 4}, {"max_inflight": 5}, {"addresses": self.uplink["addresses"][::-1]}]
            self.uplink = self.uplink | edits[mishap.variant % 3]
            async with self._managing:
                await self.gateway.edit(self.uplink)
        elif kind == "lost session":
            with contextlib.suppress(TimeoutError):  # the uplink may take the session back before the CONNACK
                (await self._client(self.brokers[mishap.variant % len(self.brokers)], CLIENT_ID)).close()
        for route in routes:
            self._begin(route, mishap)
        await asyncio.sleep(mishap.lasts_s)
        for route in routes:
            route.faults.remove(kind)

    def _begin(self, route: Route, mishap: Mishap) -> None:
        route.faults.append(mishap.kind)
        before = route.refuse
        if mishap.kind == "cut":
            route.cuts += [getattr(mqtt, mishap.packet)] * (1 + mishap.variant % 2)
        if mishap.kind == "down" or (mishap.kind == "cut" and mishap.packet.startswith(("CONN", "SUB"))):
            route.cut()
        elif mishap.kind == "refusals":
            code = (0x80, 0x87, 0x97)[mishap.variant % 3]
            route.refuse = lambda p: code if "refusals" in route.faults else before(p)
        elif mishap.kind == "poison":
            self.poison |= {f"out {int(mishap.start_s / STEP_S) + later} 1".encode() for later in (2, 5)}
            route.refuse = lambda p: (0x80, 0x87, 0x99)[mishap.variant % 3] if p.payload in self.poison else before(p)

    # the oracle

    def _is_home(self) -> bool:
        return self.row["address"] == self.uplink["addresses"][0] and self.row["state"] != "stalled"

    def _missing(self, due: set[bytes]) -> set[bytes]:
        """Return the acknowledged messages that are neither at the receiver nor dead letters."""
        scenario = self.scenario
        # The remote broker has acknowledged these and then discarded them, or holds them where no address leads.
        exempt = scenario.clean or scenario.has("lost session") or scenario.topology == "balancer"
        ways = (b"out",) if exempt else (b"out", b"in")
        missing = {payload for payload in due if payload.startswith(ways) and not self.got.get(payload)}
        return (
            missing - self.gateway.dead_letters()
            if missing and self.row["dead_letters"] | len(self.poison)
            else missing
        )

    def _check_messages(self) -> None:
        scenario, row = self.scenario, self.row
        assert self.acknowledged, "nothing was published"
        assert not (missing := self._missing(self.acknowledged)), f"lost: {sorted(missing)[:8]}, {row}"
        if not scenario.has("refusals"):  # a refusal on one route, while another accepts, looks like a poison message
            assert not (wrong := self.gateway.dead_letters() - self.poison), f"wrongly dead-lettered: {wrong}"
        for payload, times in self.got.items():
            if payload.startswith(b"command") and times:
                on_the_way = self.record.delay_s if b"up" in payload else 0
                age = times[-1] - self.sent_at[payload] - on_the_way
                assert age <= COMMAND_EXPIRY_S + self.world.slack_s / 3, f"late: {payload} after {age:.1f} s"
        if scenario.qos == 2 and not scenario.has("lost session", "poison", "refusals", "kill"):
            repeats = sum(len(times[1:]) for payload, times in self.got.items() if payload.startswith(b"out"))
            assert repeats <= row["possible_duplicates"], f"uncounted duplicates: {repeats}, {row}"
            assert not (repeats and scenario.exactly_once()), f"needless duplicates: {repeats}, {row}"

    def _check_alarms(self) -> None:
        """Check the alarms against the recorded traffic, which shows when the uplink certainly or possibly made
        progress.
        """
        scenario, record, slack_s = self.scenario, self.record, self.world.slack_s
        certain = [self.excused[0], *(record.acknowledged if scenario.out else record.published)]
        possible = sorted(self.excused + (record.completed if scenario.out else record.answered))
        certain.sort()
        heartbeat_s = scenario.heartbeat_s if scenario.version == "5" else 0  # a 3.1.1 bridge does not get it back
        unnoticed_s = STEP_S if scenario.out else heartbeat_s or 1.5 * KEEP_ALIVE_S + 1

        def since(times: list[float], at: float) -> float:
            return at - times[max(bisect_right(times, at) - 1, 0)]

        for at, active in self.alarms:
            if active:
                longest = max(since(certain, at - back * slack_s / 20) for back in range(21))
                assert longest >= OFFLINE_AFTER_S - 1, f"false alarm: {since(certain, at):.1f} s after progress"
            else:
                gap = since(possible, at)
                assert gap < OFFLINE_AFTER_S + unnoticed_s + slack_s + 1, f"no alarm: {gap:.1f} s without progress"
        assert not self.alarms[-1][1], "the alarm does not recover"

    async def _check_sessions(self) -> None:
        """The broker that is not in use must stop queueing messages for the gateway."""
        if self.scenario.topology != "two brokers" or not self.scenario.into:
            return
        spare = self.centres[self.uplink["addresses"][0].endswith(f":{self.ports[0]}")]
        await asyncio.sleep(75 if isinstance(self.world, MemoryWorld) else 20)  # the hold-off may have grown
        spare.publish("order/a", b"left behind", 1)
        await asyncio.sleep(1)
        await self._client(self.brokers[self.centres.index(spare)], CLIENT_ID, clean=False)
        await asyncio.sleep(1)
        assert not self.got.get(b"left behind"), "left behind: a session is still subscribed"


async def _play(scenario: Scenario, world: MemoryWorld | RealWorld, kind: type[Run] = Run) -> None:
    faults: list[dict] = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: faults.append(context))
    run = kind(scenario, world)
    async with world:
        try:
            await run.play()
            assert "Traceback" not in run.gateway.log(), "a defect was logged"
            assert IGNORES_MQTT_5 not in run.gateway.log(), "a network fault was blamed on the MQTT version"
        except Exception as error:
            log = run.gateway.log()[-4000:] if hasattr(run, "gateway") else ""
            error.add_note(f"{scenario}\n{log}")
            raise
        finally:
            for fault in faults:
                raise AssertionError(f"{fault['message']}\n{scenario}") from fault.get("exception")


def in_memory(seed: int, scenario: Scenario | None = None, kind: type[Run] = Run) -> None:
    random.seed(seed)
    with tempfile.TemporaryDirectory() as folder, asyncio.Runner(loop_factory=VirtualLoop) as runner:
        runner.run(_play(scenario or Scenario(seed), MemoryWorld(Path(folder)), kind))


def against_mosquitto(seed: int) -> None:
    with tempfile.TemporaryDirectory() as folder:
        asyncio.run(_play(Scenario(seed, TOPOLOGIES[:-1]), RealWorld(Path(folder))))
