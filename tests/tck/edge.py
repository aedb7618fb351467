"""The Edge Node profile, for a replayed node, a mapped node, ``republish`` and ``simulate``."""

import asyncio
import json
import signal
import sys
from contextlib import AsyncExitStack
from itertools import count
from pathlib import Path

import tomlkit

from gateway.client import Client
from sparkplug.datatypes import DataType
from sparkplug.model import DataSet, Metric, Parameter, PropertySet, PropertyValue, Template
from sparkplug.node import EdgeNode
from sparkplug.topic import NodeId
from tests.support.process.harness import Broker, Mosquitto
from tests.support.sparkplug.checking_relay import utc_ms
from tests.support.sparkplug.driver import Driver
from tests.tck.kit import PORT, Kit, Result, within

TESTS = (
    "SessionEstablishment",
    "SessionTermination",
    "SendData",
    "SendComplexData",
    "ReceiveCommand",
    "PrimaryHost",
    "MultipleBroker",
)
GROUP = "Plant"
BACKLOG_S = 11  # longer than any subject treats a message as live
_LIMITS_S = {"PrimaryHost": 60, "MultipleBroker": 70, "SendComplexData": 3, "SendData": 5}


def _motor(speed: int, definition: bool = False) -> Template:
    return Template(
        "1",
        [Metric("Speed", timestamp=utc_ms(), datatype=DataType.Int64, value=speed)],
        parameters=[Parameter("Line", DataType.String, "A")],
        template_ref=None if definition else "Motor",
        is_definition=definition,
    )


async def rich_node(stack: AsyncExitStack, port: int, name: str) -> Driver:
    """Connect a node with aliases, a property, a template and a data set. Its device is ``plc``."""
    own = [
        Metric("Motor", datatype=DataType.Template, value=_motor(0, True)),
        Metric("Uptime", datatype=DataType.Int64, value=0),
    ]
    unit = PropertySet({"engUnit": PropertyValue(DataType.String, "pieces")})
    table = DataSet(["n", "s"], [DataType.Int64, DataType.String], [[7, "seven"]])
    metrics = [
        Metric("Counter", datatype=DataType.Int64, value=0, properties=unit),
        Metric("M1", datatype=DataType.Template, value=_motor(0)),
        Metric("Table", datatype=DataType.DataSet, value=table),
    ]
    node = EdgeNode(NodeId(GROUP, name), own)
    node.add_device("plc", metrics, utc_ms())
    driver = Driver(name, node, [port])
    await driver.open()
    stack.push_async_callback(driver.stop)
    return driver


class Subject:
    """What plays the edge node. ``name`` is new for each test, since the TCK remembers bdSeq and STATE timestamps."""

    def __init__(self, stack: AsyncExitStack, folder: Path, name: str, ports: list[int], version: str) -> None:
        self.stack, self.folder, self.ports, self.version = stack, folder, ports, version
        self.host, self.group, self.node, self.device = f"host-{name}", GROUP, name, "plc"
        self.sending = True

    async def prepare(self, test: str) -> None:
        """Start whatever the TCK must not take for the node."""

    async def start(self) -> None:
        """Bring the node online."""

    async def step(self, n: int) -> None:
        """Produce one round of data."""

    async def build_backlog(self) -> None:
        await self.start()
        self.feed()
        await asyncio.sleep(BACKLOG_S)

    async def resume(self) -> None:
        """Deliver the backlog, now that the host is online."""

    async def terminate(self) -> None:
        """Let the device die, then stop the program in the ordinary way."""

    def feed(self) -> None:
        async def run() -> None:
            for n in count(1):
                if self.sending:
                    await self.step(n)
                await asyncio.sleep(0.5)

        self.stack.callback(asyncio.ensure_future(run()).cancel)

    async def start_gateway(self, **settings: object) -> None:
        config = self.folder / "gateway.toml"
        config.write_text(tomlkit.dumps(settings))
        self.gateway = Broker(self.folder / "gateway", arguments=["--config", str(config)])
        await asyncio.to_thread(self.stack.enter_context, self.gateway)

    async def start_uplink(self, **settings: object) -> None:
        addresses = [f"mqtt://127.0.0.1:{port}" for port in self.ports]
        row = {"name": "central", "addresses": addresses, "preset": "hivemq", "version": self.version}
        await self.start_gateway(uplink=[row | {"sparkplug": {"primary_host": self.host}}], **settings)
        await asyncio.sleep(3)  # the TCK would take the uplink's other connections for the node's

    async def run(self, *arguments: object) -> None:
        with (self.folder / "command.log").open("ab") as log:
            process = self.process = await asyncio.create_subprocess_exec(
                sys.executable, "-m", "gateway", "sparkplug", *map(str, arguments), stdout=log, stderr=log
            )
        self.stack.push_async_callback(process.wait)
        self.stack.callback(lambda: process.returncode is None and process.kill())


class Replayed(Subject):
    async def prepare(self, test: str) -> None:
        await self.start_uplink()

    async def start(self) -> None:
        self.source = await rich_node(self.stack, self.gateway.port, self.node)

    async def step(self, n: int) -> None:
        self.write("plc", {"Counter": n, "M1": _motor(n)})
        self.write(None, {"Uptime": n})

    def write(self, device, values) -> None:
        self.source.do(self.source.machine.write(device, values, utc_ms()))

    async def terminate(self) -> None:
        await self.lose_device()
        await asyncio.to_thread(self.gateway.sigterm)

    async def lose_device(self) -> None:
        self.source.do(self.source.machine.device_lost("plc", utc_ms()))
        await asyncio.sleep(2)


class Mapped(Subject):
    async def prepare(self, test: str) -> None:
        common = {"group": GROUP, "node": self.node, "values": True}
        # Where the clock is not synchronised, an undated backlog ends with a second birth. MultipleBroker then runs
        # each of its steps twice, and fails itself.
        self.is_dated = test == "MultipleBroker"
        if self.is_dated:
            common["time_field"] = "time"
        silence = {"silence": "3s"} if test == "SessionTermination" else {}
        device = {"name": "devices", "topic": "line/+/data", "device": "{2}"} | common | silence
        await self.start_uplink(mapping=[device, {"name": "own", "topic": "line/status"} | common])

    async def start(self) -> None:
        self.client = Client("127.0.0.1", self.gateway.port)
        await self.client.open()
        self.stack.push_async_callback(self.client.close)
        await self.step(0)

    async def step(self, n: int) -> None:
        time = {"time": utc_ms()} if self.is_dated else {}
        data = {"count": n, "on": n % 2 > 0, "job": f"j{n}"}
        await self.client.send("line/status", json.dumps({"uptime": n} | time).encode(), 1)
        await self.client.send("line/plc/data", json.dumps(data | time).encode(), 1)

    async def terminate(self) -> None:
        await asyncio.sleep(5)
        await asyncio.to_thread(self.gateway.sigterm)


class Republished(Replayed):
    """Only the source's device sends data, since the TCK expects one device, and the source node becomes another."""

    async def prepare(self, test: str) -> None:
        self.device = f"{GROUP}:source:plc"
        await self.start_gateway()
        self.source = await rich_node(self.stack, self.gateway.port, "source")

    async def start(self) -> None:
        uplink = {"name": "central", "addresses": [f"mqtt://127.0.0.1:{port}" for port in self.ports]}
        uplink |= {"version": self.version, "rules": [{"direction": "out", "filter": "unused"}]}
        config = self.folder / "forebay.toml"
        config.write_text(tomlkit.dumps({"uplink": [uplink]}))
        await self.run(
            "republish",
            f"{GROUP}/{self.node}",
            "--port",
            self.gateway.port,
            "--uplink",
            "central",
            "--config",
            config,
            "--state",
            self.folder / "state.json",
            "--primary-host",
            self.host,
            "--commands",
        )

    async def step(self, n: int) -> None:
        self.write("plc", {"Counter": n, "M1": _motor(n)})

    async def build_backlog(self) -> None:
        await self.start()
        state = self.folder / "state.json"
        await within(60, lambda: state.exists() and "DBIRTH" in state.read_text())
        self.process.terminate()
        await self.process.wait()
        self.feed()
        await asyncio.sleep(BACKLOG_S)

    async def resume(self) -> None:
        await self.start()

    async def terminate(self) -> None:
        await self.lose_device()
        self.process.terminate()


class Simulated(Subject):
    async def prepare(self, test: str) -> None:
        self.group, self.node, self.device = self.node, "node-1", "device-1"

    async def start(self) -> None:
        await self.run("simulate", "--port", PORT, "--group", self.group, "--devices", 1, "--primary-host", self.host)

    async def terminate(self) -> None:
        self.process.send_signal(signal.SIGINT)


async def run(
    kind: type[Subject], backlog: bool, version: str, kit: Kit, stack: AsyncExitStack, folder: Path, test: str
) -> Result:
    ports = [PORT]
    if test == "MultipleBroker":
        ports.append(stack.enter_context(Mosquitto(folder / "second")).port)
    subject = kind(stack, folder, folder.name, ports, version)
    await subject.prepare(test)
    if backlog:
        await subject.build_backlog()
    elif test == "PrimaryHost":  # it begins with a node that waits for its host
        await subject.start()
        await asyncio.sleep(5)
    if backlog and test == "PrimaryHost":
        await subject.resume()
        await asyncio.sleep(5)
    # New data that crossed the TCK's rebirth request on the wire would count as sent after it.
    subject.sending = test != "ReceiveCommand"
    if backlog and not subject.sending:
        await asyncio.sleep(BACKLOG_S)  # until the newest data is a backlog too
    others = [f"tcp://127.0.0.1:{port}" for port in ports[1:]]
    await kit.begin("edge", test, subject.host, subject.group, subject.node, subject.device, *others)
    if test != "PrimaryHost":
        await within(10, lambda: kit.is_online(subject.host))
        await asyncio.sleep(7 if others and not backlog else 1)
        await (subject.resume() if backlog else subject.start())
    if not backlog:
        subject.feed()
    if test in ("SessionTermination", "SendData", "SendComplexData"):
        await within(40, lambda: kit.of("/DDATA/") or kit.is_done())
    if test == "SessionTermination":
        await asyncio.sleep(1)
        subject.sending = False
        await subject.terminate()
    return await kit.finish(_LIMITS_S.get(test, 30))
