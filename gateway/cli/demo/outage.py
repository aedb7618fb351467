"""The demo's steps: a collector outage with a crash of the gateway in its middle."""

import asyncio
import contextlib
import socket
import tempfile
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Final, final

from gateway.cli.demo.clients import COLLECTOR, TOPICS, Collector, PlainDevice, SparkplugDevice
from gateway.cli.demo.process import HOST, DemoError, DemoGateway, free_port
from gateway.cli.demo.tally import PLAIN, SPARKPLUG, Counts, Tally
from gateway.client import LostError, RefusedError
from gateway.common.errors import reraised

_PRESSES: Final = ("press-1", "press-2", "press-3")
_OVENS: Final = ("oven-1", "oven-2")
_VALUES_ONLINE: Final = 300
_VALUES_OFFLINE: Final = 1000
_VALUES_AFTER_CRASH: Final = 300
_PLOTTED_TIMES: Final = 5  # as many values in an outage that the web UI is to plot


@contextlib.asynccontextmanager
async def temporary_demo(say: Callable[[str], None]) -> AsyncIterator[Demo]:
    """Provide a demo in a temporary folder, and remove its processes and files afterwards. Raises DemoError."""
    with tempfile.TemporaryDirectory(prefix="forebay-demo-") as folder:
        async with contextlib.AsyncExitStack() as stack:
            gateway = DemoGateway(Path(folder))
            stack.push_async_callback(gateway.close)
            topics = [word for topic in TOPICS for word in ("--topic", topic)]
            added = await gateway.command("collector", "add", "other", COLLECTOR, *topics, "--timestamp")
            demo = Demo(gateway, added["password"], say)
            stack.push_async_callback(demo.close)
            with reraised((LostError, RefusedError), as_=DemoError):
                yield demo


@final
class Demo:
    """The gateway with its devices and collector. ``say`` gets one line for each step."""

    def __init__(self, gateway: DemoGateway, password: str, say: Callable[[str], None]) -> None:
        self.gateway = gateway
        self.tallies = {PLAIN: Tally(has_own_time=False), SPARKPLUG: Tally(has_own_time=True)}
        self.collector = Collector(gateway.port, password, self.tallies[PLAIN], self.tallies[SPARKPLUG])
        self._say = say
        self._devices: list[PlainDevice | SparkplugDevice] = [
            *(PlainDevice(name, gateway.port, self.tallies[PLAIN]) for name in _PRESSES),
            *(SparkplugDevice(name, gateway.port, self.tallies[SPARKPLUG]) for name in _OVENS),
        ]
        self._stop = asyncio.Event()
        self._running: list[asyncio.Task[None]] = []

    async def run(self, is_plotted: bool = False) -> dict[str, Counts]:
        """Run the outage, and return the counts for each kind of device."""
        gateway, say = self.gateway, self._say
        times = _PLOTTED_TIMES if is_plotted else 1
        await gateway.start()
        say(f"1. A gateway runs on {HOST}:{gateway.port}, with default settings and a temporary folder.")

        await self.collector.connect()
        self._start_devices()
        await self._publish(_VALUES_ONLINE)
        devices = f"{len(_PRESSES)} plain MQTT devices and {len(_OVENS)} Sparkplug nodes publish"
        say(f"2. {devices}. The collector has {self._collected():,} values.")

        await self.collector.client.close()
        await self._publish(times * _VALUES_OFFLINE)
        say(f"3. The collector is gone. The gateway has queued {gateway.backlog(COLLECTOR):,} messages for it.")

        await gateway.kill()
        await asyncio.gather(*self._running, return_exceptions=True)
        say(f"4. The gateway is killed with SIGKILL. It has acknowledged {self._acknowledged():,} values.")

        await gateway.start()
        say(
            f"5. The gateway is back, and finds {gateway.backlog(COLLECTOR):,} messages on disk. The devices reconnect."
        )
        self._start_devices()
        await self._publish(times * _VALUES_AFTER_CRASH)

        before = self._collected()
        self._stop.set()  # first, since on a slow machine the devices leave no time for the check of a password
        await self.collector.connect()
        await gateway.until("the devices to stop", lambda: all(task.done() for task in self._running))
        await asyncio.gather(*self._running)
        await gateway.until("the collector to catch up", lambda: not gateway.backlog(COLLECTOR))
        say(f"6. The collector is back, and catches up on {self._collected() - before:,} values.")
        for tally in self.tallies.values():
            tally.is_open = False
        return {kind: tally.counts() for kind, tally in self.tallies.items()}

    async def open_web_ui(self) -> str:
        """Start the web UI and the devices, and return its URL."""
        port = free_port()
        await self.gateway.command("config", "set", f"http.listen={HOST}:{port}")
        self._start_devices()
        await self.gateway.until("the web UI", lambda: _is_listening(port))
        return f"http://{HOST}:{port}"

    async def close(self) -> None:
        for task in self._running:
            task.cancel()
        await asyncio.gather(*self._running, return_exceptions=True)
        await self.collector.client.close()

    def _start_devices(self) -> None:
        self._stop.clear()
        self._running = [asyncio.create_task(device.run(self._stop)) for device in self._devices]

    async def _publish(self, values: int) -> None:
        """Wait until the gateway has acknowledged this many more values. Raises the error of a device."""
        goal = self._acknowledged() + values

        def is_done() -> bool:
            for task in self._running:
                if task.done():
                    task.result()
            return self._acknowledged() >= goal

        await self.gateway.until("acknowledgements", is_done)

    def _acknowledged(self) -> int:
        return sum(len(tally.acknowledged) for tally in self.tallies.values())

    def _collected(self) -> int:
        return sum(tally.counts().collected for tally in self.tallies.values())


def _is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex((HOST, port)) == 0
