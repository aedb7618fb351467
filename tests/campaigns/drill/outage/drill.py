"""A long collector outage combined with other failures.

Edge nodes with devices publish at QoS 0. One collector is online; another is offline for hours of simulated time.
Meanwhile the gateway is killed twice during a burst, one node's link dies silently, and messages are lost in transit:
first from one node, then from all, which exceeds the rebirth rate limit. Then the collector returns while the nodes
continue.
"""

import asyncio
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final, final

from gateway.broker_access.control_client import ask
from gateway.common.errors import NoBrokerError
from tests.campaigns.drill.outage.node import Node, utc_ms
from tests.campaigns.drill.outage.record import RECORD, first, read
from tests.campaigns.drill.outage.verdict import Observations
from tests.support.mqtt.wire import Wire
from tests.support.process.full_history import declaring
from tests.support.process.harness import Broker, beside_env
from tests.support.process.waiting import until

HOUR_MS: Final = 3_600_000
WAIT_S: Final = 120.0
RUN_S: Final = 0.05  # between two looks
QUIET_S, LONG_QUIET_S = 1.0, 10.0  # until nothing more is expected
DOWN_S: Final = 0.2  # between two rounds while the gateway starts
BURST: Final = 10  # rebirths that the gateway asks for at once
PER_MINUTE: Final = 60
REORDER: Final = "bridge.reorder_timeout"
SETTINGS: Final = {
    "bridge.rebirths_per_minute": PER_MINUTE,
    REORDER: "0.5s",
    "application_log.history": "1MiB",  # which the drill's own traffic fills
    "store.share_commits": False,  # so that the online collector gets only what is on disk, and shows what was ingested
    **declaring("away", "there"),
}


@dataclass(frozen=True, slots=True)
class Plan:
    """The parameters of a drill. ``hours`` is the outage in simulated time, which advances by ``interval_s`` per round.

    A round takes at least ``pace_s`` of real time. Every ``keeps_every``-th node buffers data while offline.
    """

    nodes: int = 20
    devices: int = 5
    metrics: int = 30
    hours: float = 10.0
    interval_s: float = 10.0
    after_hours: float = 0.25  # with the collector back
    pace_s: float = 0.0
    keep_alive_s: int = 4
    keeps_every: int = 4


@final
class Collecting:
    """A collector's process and its file."""

    def __init__(self, name: str, port: int, folder: Path) -> None:
        self.file = folder / f"{name}.records"
        self.file.touch()
        line = [sys.executable, "-m", "tests.campaigns.drill.outage.collector", str(port), name, str(self.file)]
        self._process = subprocess.Popen(
            line, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=beside_env()
        )

    def ready(self) -> None:
        """Wait until the collector has subscribed."""
        assert self._process.stdout is not None
        assert self._process.stdout.readline() == "READY\n", "the collector has ended"

    @property
    def count(self) -> int:
        return self.file.stat().st_size // RECORD.size

    def stop(self) -> None:
        assert self._process.stdin is not None and self._process.stdout is not None
        self._process.stdin.close()
        try:
            self._process.wait(WAIT_S)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()
        self._process.stdout.close()

    @property
    def returncode(self) -> int | None:
        return self._process.returncode


@final
class Drill:
    """One run of the outage drill. ``told`` has the observations to check, and ``figures`` additional measurements."""

    def __init__(self, plan: Plan, folder: Path, say: Callable[[str], None]) -> None:
        assert plan.nodes >= 3
        self.plan, self.folder = plan, folder
        self.say = say
        self.figures: dict[str, float] = {}
        self.started_ms = utc_ms()
        self._broker = Broker(folder / "data", SETTINGS)
        self._nodes: list[Node] = []
        self._round = 0
        self._due = 0.0
        self._collectors: list[Collecting] = []

    @property
    def hours(self) -> float:
        """The duration in simulated time."""
        return self._round * self.plan.interval_s / 3600

    async def run(self) -> Observations:
        """Run from the first birth to the last death. Raises AssertionError if the drill does not finish."""
        plan, running = self.plan, []
        with self._broker as broker:
            self._nodes = [
                Node(
                    i,
                    broker.port,
                    plan.devices,
                    plan.metrics,
                    plan.keep_alive_s if i == 2 else 0,
                    i % plan.keeps_every == 0,
                )
                for i in range(1, plan.nodes + 1)
            ]
            try:
                away, there = self._collecting("away"), self._collecting("there")
                for one in (away, there):
                    await asyncio.to_thread(one.ready)
                away.stop()
                running = [asyncio.ensure_future(node.run()) for node in self._nodes]
                return await self._story(there)
            finally:
                for one in self._collectors:
                    one.stop()
                for task in running:
                    task.cancel()
                await asyncio.gather(*running, return_exceptions=True)

    def _collecting(self, name: str) -> Collecting:
        self._collectors.append(Collecting(name, self._broker.port, self.folder))
        return self._collectors[-1]

    async def _story(self, there: Collecting) -> Observations:
        start = time.monotonic()
        await until(self._all_born, "the first births")
        await self._go_on(0.15)
        await self._lose_on_the_way(self._nodes[:1])
        await self._go_on(0.3)
        # The gap before the second kill must still be open at that kill, however late it comes.
        self._broker.settings[REORDER] = "60s"
        await self._kill()
        await self._go_on(0.45)
        await self._half_open(self._nodes[1])
        await self._go_on(0.65)
        self._broker.settings[REORDER] = SETTINGS[REORDER]
        await self._kill(self._nodes[2])
        await self._go_on(0.8)
        await self._lose_on_the_way(self._nodes)
        await self._go_on(1.0)
        self.figures["seconds away"] = time.monotonic() - start
        at_return, queued = await self._waiting(there)
        self.say(f"hour {self.hours:.1f}: the collector comes back, {queued} messages wait")
        back_at = time.monotonic_ns()
        back = self._collecting("away")
        await self._come_to_an_end()
        await self._settled(back, await self._settled(there))
        await self._settled(there, back.count)
        facts = {row["node"]: row for row in await self._ask("sparkplug_nodes")}
        for one in (there, back):
            one.stop()
            assert one.returncode == 0, "a collector ended with an error"
        self.figures["seconds"] = time.monotonic() - start
        away = read(back.file)
        if len(away) >= at_return:
            self.figures["drained per second"] = at_return / ((away[at_return - 1].at - back_at) / 1e9)
        return Observations(
            [node.sent for node in self._nodes],
            first(read(there.file)),
            away,
            at_return,
            queued,
            facts,
            PER_MINUTE,
            BURST,
        )

    # What happens

    async def _go_on(self, share: float) -> None:
        """Run rounds until the given fraction of the outage has passed."""
        while self.hours < self.plan.hours * share:
            await self._step()

    async def _step(self) -> None:
        """Run one round, in which every device of every node changes its values."""
        self._round += 1
        now = self.started_ms + int(self._round * self.plan.interval_s * 1000)
        for node in self._nodes:
            node.step(self._round, now)
        for node in self._nodes:
            await node.room()
        self._due = max(self._due + self.plan.pace_s, time.monotonic())
        await asyncio.sleep(self._due - time.monotonic())

    async def _kill(self, losing: Node | None = None) -> None:
        """Kill the gateway during a burst, while the nodes continue.

        With ``losing``, a node has an open sequence gap at that moment.
        """
        if losing is not None:
            losing.skip = 2
            while losing.skip or not (await self._facts(losing))["missing"]:
                await self._step()
            await asyncio.to_thread(self._commit)  # the status shows a gap before the message after it is on disk
        for _ in range(3):
            self._round += 1
            now = self.started_ms + int(self._round * self.plan.interval_s * 1000)
            for node in self._nodes:
                node.step(self._round, now)
        self.say(f"hour {self.hours:.1f}: the gateway is killed")
        assert self._broker.process is not None
        self._broker.process.kill()
        for node in self._nodes:
            node.gateway_run += 1
        await until(lambda: not any(node.born for node in self._nodes), "the nodes notice the kill")
        await self._step()  # so that the nodes have something to buffer, however soon the gateway is back
        restarting = asyncio.ensure_future(asyncio.to_thread(self._broker.restart))
        while not restarting.done():
            await self._step()
            await asyncio.sleep(DOWN_S)
        await restarting
        await until(self._all_born, "all births after the kill")

    def _commit(self) -> None:
        """Wait until everything that the gateway has received is on disk, by waiting for its acknowledgement of a
        retained message.
        """
        with Wire.connect(self._broker.port, "commit") as wire:
            wire.publish_done("drill/commit", b"now", retain=True)

    async def _half_open(self, node: Node) -> None:
        """Make a node's link discard everything until the gateway times it out; then the node reconnects."""
        self.say(f"hour {self.hours:.1f}: the link of {node.sent.name} goes dead")
        node.dead = True
        while (await self._facts(node))["connected"]:
            await self._step()
            await asyncio.sleep(RUN_S)
        self.say(f"hour {self.hours:.1f}: the gateway has given it up")
        for _ in range(10):
            await self._step()
        node.notice()
        await until(self._all_born, "its birth")

    async def _lose_on_the_way(self, nodes: Sequence[Node]) -> None:
        """Skip some messages of these nodes, and continue until each has been asked for a rebirth."""
        self.say(f"hour {self.hours:.1f}: messages of {len(nodes)} node{'s' * (len(nodes) > 1)} go missing")
        before, end = [node.sent.requests for node in nodes], time.monotonic() + WAIT_S
        for i, node in enumerate(nodes):
            node.skip = 3 + i % 5
        while any(node.sent.requests == asked for node, asked in zip(nodes, before, strict=True)):
            assert time.monotonic() < end, "not all were asked for a rebirth"
            await self._step()
            await asyncio.sleep(RUN_S)

    async def _come_to_an_end(self) -> None:
        """Let the nodes continue briefly, send their buffered data and disconnect."""
        end = self.hours + self.plan.after_hours
        while self.hours < end or any(node.machine.backlog for node in self._nodes if node.keeps):
            await self._step()
        await asyncio.gather(*(node.leave() for node in self._nodes))

    # Looking

    def _all_born(self) -> bool:
        return all(node.born for node in self._nodes)

    async def _settled(self, one: Collecting, wanted: int = 0) -> int:
        """Wait until the collector receives nothing more, and return its message count."""
        count, different, since = -1, 0, time.monotonic()
        while time.monotonic() < since + (QUIET_S if different >= wanted else LONG_QUIET_S):
            if one.count != count:
                count, since = one.count, time.monotonic()
                different = (
                    count if count < wanted or not wanted else len(first(await asyncio.to_thread(read, one.file)))
                )
            await asyncio.sleep(RUN_S)
        return len(first(await asyncio.to_thread(read, one.file)))

    async def _waiting(self, there: Collecting) -> tuple[int, int]:
        """Return the numbers of ingested and queued messages, which must be equal once traffic stops."""
        end = time.monotonic() + LONG_QUIET_S
        while True:
            ingested = await self._settled(there)
            row = next(row for row in await self._ask("sessions") if row["client_id"] == "away")
            queued = int(row["queue_messages"])
            if queued == ingested or time.monotonic() > end:
                return ingested, queued

    async def _ask(self, command: str) -> Any:
        return await asyncio.to_thread(ask, self.folder / "data" / "control.sock", {"cmd": command})

    async def _facts(self, node: Node) -> dict[str, Any]:
        try:
            rows = await self._ask("sparkplug_nodes")
        except NoBrokerError:
            raise AssertionError(self._broker.log()[-3000:]) from None
        return next(row for row in rows if row["node"] == node.sent.name)
