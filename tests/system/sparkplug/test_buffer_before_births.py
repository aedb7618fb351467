"""The real sparkplug-client is upgraded to QoS 1 and cut off. It then sends its buffer before its births.

PostgreSQL must get every acknowledged value once and under its name, and so must Tahu's host, in one session.
FOREBAY_CUT_S shortens the cut of three minutes.
"""

import asyncio
import contextlib
import os
import subprocess
from collections import Counter, defaultdict
from pathlib import Path

import pytest

from tests.support.peers import tahu
from tests.support.peers.databases import Postgres
from tests.support.peers.required import require
from tests.support.process.waiting import until
from tests.system import peers
from tests.system.outputs.site import OutputGateway
from tests.system.relay import Relay

CUT_S = int(os.environ.get("FOREBAY_CUT_S", "180"))
DAY = 17_280  # messages, one each 5 s
GROWTH_BYTES_MAX = 64 << 20  # of the broker's RAM; a day's values as objects would take several times as much
VARIANTS = [(major, naming) for major in (4, 5) for naming in ("aliases", "names")]


class Node:
    """``said`` has the numbers that the process has printed, by the word before them."""

    def __init__(self, major, naming, metrics, clock_behind_ms=0):
        self.name, self.metrics = f"{naming}{major}", metrics
        self.said = defaultdict(list)
        self._arguments = [self.name, str(major), naming, str(metrics)]
        self._environment = {**os.environ, "CLOCK_BEHIND_MS": str(clock_behind_ms)}

    async def start(self, port):
        command = ["node", peers.HERE / "clients/upgradable_node.mjs", str(port), *self._arguments]
        self._process = await asyncio.create_subprocess_exec(
            *command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=self._environment
        )
        self._reading = asyncio.create_task(self._read())

    async def _read(self):
        async for line in self._process.stdout:
            word, number = line.decode().split()
            self.said[word].append(int(number))

    async def command(self, word, count=0):
        self._process.stdin.write(f"{word} {count}\n".encode())
        await until(lambda: self.said[word], timeout_s=120)

    async def kill(self):
        with contextlib.suppress(ProcessLookupError):
            self._process.kill()
        await self._process.wait()
        await self._reading

    def acknowledged(self):
        numbers = self.said["acknowledged"]
        return {(f"m{index}", 100 * number + index) for number in numbers for index in range(self.metrics)}


class Plant(contextlib.AsyncExitStack):
    async def start(self, folder, database, nodes):
        require(missing=peers.missing(peers.PEERS[3]) or tahu.missing())
        self.database, self.nodes = database, nodes
        self.site = site = self.enter_context(OutputGateway(folder))
        site.add_output(database, "-t 'spBv1.0/#'")
        site.run("config set primary_host.id=scada")
        self.relay = self.enter_context(Relay("127.0.0.1", site.broker.port))
        self.host = await tahu.Tahu(folder / "host.log", "HostDriver", site.broker.port, "scada").start()
        self.push_async_callback(self.host.kill)
        for node in nodes:
            await node.start(self.relay.port)
            self.push_async_callback(node.kill)
        await self.until(lambda: len({event.source for event in self.host.of("online")}) == len(nodes))
        for node in nodes:
            await asyncio.to_thread(site.run, f"sparkplug upgrade Plant/{node.name} --yes")
        await self.until(lambda: all(node.said["acknowledged"] for node in nodes))

    async def until(self, holds):
        for _ in range(2400):
            if holds():
                return
            await asyncio.sleep(0.5)
        pytest.fail(self.site.diagnosis())

    def born(self):
        return sum(row["connected"] and row["born"] for row in self.site.ask("sparkplug_nodes"))

    async def cut(self):
        self.relay.freeze(True)
        self.relay.cut()
        await self.until(lambda: self.born() == 0)

    async def restore(self):
        self.relay.cut()  # the attempts that the frozen relay has accepted
        self.relay.freeze(False)
        await self.until(lambda: self.born() == len(self.nodes))
        for node in self.nodes:
            await node.command("stop")
        await self.until(lambda: all(node.said["stop"][0] in node.said["acknowledged"] for node in self.nodes))
        await self.until(lambda: not self.site.queued() and not self.site.ask("status")["replays"][0]["backlog"])

    async def check(self, node, least_messages):
        acknowledged, source = node.acknowledged(), f"Plant/{node.name}"
        assert len(acknowledged) >= least_messages * node.metrics
        query = f"SELECT name, value::int FROM forebay_values WHERE source LIKE '%/{source}/plc%' AND value IS NOT NULL"
        rows = Counter(await asyncio.to_thread(self.database.query, query))
        assert [(value, rows[value]) for value in acknowledged if rows[value] != 1][:10] == []
        assert all(name == f"m{value % 100}" for name, value in rows)
        assert self.site.ask("status")["replays"][0]["refused"] == 0
        missing, seen = set(acknowledged), 0

        def host_has_all():
            nonlocal seen
            events, seen = self.host.events[seen:], len(self.host.events)
            missing.difference_update((one.name, one.value) for one in events if one.source == f"{source}/plc")
            return not missing

        await self.until(host_has_all)
        deaths = [event for event in self.host.of("offline") if event.source == source]
        print(f"{node.name}: {len(acknowledged)} values, {len(deaths)} deaths")
        assert 1 <= len(deaths) <= 2
        assert "Traceback" not in self.site.broker.log()

    def peak_bytes(self):
        status = Path(f"/proc/{self.site.broker.pid}/status").read_text()
        return 1024 * int(status.partition("VmHWM:")[2].split()[0])


@pytest.mark.timeout(900)
async def test_cut_of_three_minutes_loses_no_value_and_no_name(tmp_path, shared_databases):
    nodes = [Node(major, naming, metrics=2) for major, naming in VARIANTS]
    async with Plant() as plant:
        await plant.start(tmp_path, shared_databases.as_new(Postgres), nodes)
        await plant.cut()
        await asyncio.sleep(CUT_S)
        await plant.restore()
        for node in nodes:
            await plant.check(node, least_messages=5 * CUT_S)
        assert plant.site.json("report")["gaps"] == []


@pytest.mark.timeout(1800)
@pytest.mark.parametrize(("major", "naming"), VARIANTS)
async def test_buffer_of_a_day_arrives_in_bounded_memory(tmp_path, shared_databases, major, naming):
    node = Node(major, naming, metrics=30, clock_behind_ms=5000 * DAY)
    async with Plant() as plant:
        await plant.start(tmp_path, shared_databases.as_new(Postgres), [node])
        before = plant.peak_bytes()
        await plant.cut()
        await node.command("buffer", DAY)
        await plant.restore()
        await plant.check(node, least_messages=DAY)
        print(f"the broker's peak RAM grew from {before >> 20} to {plant.peak_bytes() >> 20} MiB")
        assert plant.peak_bytes() - before < GROWTH_BYTES_MAX
