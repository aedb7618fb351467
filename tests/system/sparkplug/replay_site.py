"""A gateway that replays Sparkplug data over a WAN, and the primary host that receives it."""

import asyncio
import subprocess
import sys
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any

import pytest

from gateway.client import Client, Delivery, Subscription, Will
from tests.support.mqtt import wire_format
from tests.support.mqtt.wire import Wire
from tests.support.process.harness import Broker, Mosquitto, Server, beside_env
from tests.support.process.waiting import until
from tests.support.sparkplug.checking_relay import utc_ms
from tests.support.sparkplug.replay_rig import Source, StrictHost, control
from tests.support.uplink.wan import Wan

STATE = "spBv1.0/STATE/scada"


class Host(StrictHost):
    """A primary host on a real connection. ``faults`` lists the events that would have made it request a rebirth."""

    def __init__(self, port: int, **login: Any) -> None:
        super().__init__()
        self.faults: list[str] = []
        self._state = b'{"online":%%s,"timestamp":%d}' % utc_ms()
        will = Will(STATE, self._state % b"false", 1, True)
        self.client = Client("127.0.0.1", port, deliver=self._deliver, will=will, **login)

    async def open(self) -> Host:
        await self.client.open()
        await self.client.subscribe([Subscription("spBv1.0/#", 0)])
        await self.client.send(STATE, self._state % b"true", 1, True)
        return self

    async def has(self, source: Source) -> None:
        await until(lambda: self.faults or (self.got >= set(source.made) and self.live == self._current(source)))
        assert self.faults == []

    def _current(self, source: Source) -> dict[tuple[str, str], object]:
        names = {"/".join(filter(None, (source.name, device))) for device in source.alive}
        return {key: value for key, value in source.latest.items() if key[0] in names}

    def _deliver(self, one: Delivery) -> None:
        if "/STATE/" not in one.topic and "CMD/" not in one.topic:
            try:
                self.take(one.topic, one.payload)
            except (AssertionError, KeyError) as error:
                self.faults.append(repr(error))
        one.ack()


class ReplaySite:
    """A gateway with a settings file, a scripted node, and a central mosquitto behind a WAN."""

    def __init__(self, folder: Path, central: Server, wan: Wan) -> None:
        self.central, self.wan = central, wan
        self.file = folder / "forebay.toml"
        self.file.write_text(f'data_dir = "{folder / "gateway"}"\n')
        self.gateway = Broker(folder / "gateway", arguments=["--config", str(self.file)])
        self.source = Source("n", lambda topic, payload: self.wire.publish(topic, payload), utc_ms)
        self.hosts: list[Host] = []
        self.wires: list[Wire] = []

    @property
    def wire(self) -> Wire:
        return self.wires[-1]

    def configure(self, sparkplug: str = "", uplink: str = "", top: str = "") -> None:
        rows = f'[[uplink]]\nname = "wan"\naddresses = ["mqtt://127.0.0.1:{self.wan.port}"]\n{uplink}\n'
        self.file.write_text(
            f'{self.file.read_text()}{top}\n{rows}[uplink.sparkplug]\nprimary_host = "scada"\n{sparkplug}\n'
        )

    async def start(self) -> None:
        await asyncio.to_thread(self.gateway.start)

    def node_connects(self, will: bool = True) -> None:
        last = wire_format.Will(*self.source.will(), qos=1) if will else None
        self.wires.append(Wire.connect(self.gateway.port, "n", will=last))
        self.wire.subscribe("spBv1.0/g/NCMD/n", "spBv1.0/g/DCMD/n/#")
        self.source.births()

    async def host(self, port: int = 0, **login: Any) -> Host:
        self.hosts.append(await Host(port or self.central.port, **login).open())
        return self.hosts[-1]

    async def live(self) -> Host:
        await self.start()
        host = await self.host()
        self.node_connects()
        await host.has(self.source)
        return host

    async def status(self, holds: Callable[[dict[str, Any]], object] = lambda row: True) -> dict[str, Any]:
        async with asyncio.timeout(60):
            while not holds(row := control(self.gateway, "status")["replays"][0]):  # noqa: ASYNC110 (another process)
                await asyncio.sleep(0.05)
        return row

    async def forebay(self, *words: str, code: int = 0) -> str:
        line = [sys.executable, "-m", "gateway", *words, "--config", str(self.file)]
        done = await asyncio.to_thread(subprocess.run, line, capture_output=True, text=True, env=beside_env())
        assert done.returncode == code, done.stdout + done.stderr
        return done.stdout + done.stderr


@pytest.fixture
async def site(tmp_path: Path) -> AsyncIterator[ReplaySite]:
    with Mosquitto(tmp_path / "central", {"max_packet_size": 5000}) as central:
        async with Wan(central.port) as wan:
            made = ReplaySite(tmp_path, central, wan)
            try:
                yield made
                assert "Traceback" not in made.gateway.log()
            finally:
                made.gateway.kill9()
                for wire in made.wires:
                    wire.close()
                for host in made.hosts:
                    await host.client.close()
