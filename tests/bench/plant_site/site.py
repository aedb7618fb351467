"""A gateway with every feature of a plant, and the devices, PLCs and destinations around it."""

import contextlib
import os
import shlex
import shutil
import signal
import subprocess
import sys
import time
import tomllib
from pathlib import Path
from typing import Any, Final, final

import tomlkit

from gateway.common.auth.passwords import Passwords, generate
from gateway.common.base.destinations import OUTPUT_PREFIX, UPLINK_PREFIX
from gateway.common.errors import NoBrokerError, RefusedError
from tests.bench.measuring import cores, on_core
from tests.bench.plant.rows import PI, certificate
from tests.bench.plant_site.clients import GROUP, Collector, Devices, JsonDevice, Node, Overview, Span
from tests.bench.plant_site.usage import BROKER, Sampler
from tests.support.peers.databases import PASSWORD, USER, Influx
from tests.support.peers.plc import Libmodbus, Open62541
from tests.support.process.configured_gateway import ConfiguredGateway
from tests.support.process.harness import Mosquitto, build_c, free_port

NODES, JSON_DEVICES, OPCUA_TAGS, MODBUS_TAGS = 200, 100, 952, 48
COUNTER_REGISTER: Final = 99  # the Modbus server counts its requests in it
OUTPUT: Final = "history"
OUTPUT_ID: Final = OUTPUT_PREFIX + OUTPUT
TOPICS: Final = [f"spBv1.0/{GROUP}/#", "plant/#", "inputs/#"]  # the uplink gets the mapped JSON in place of the plain
START_S: Final = 300


def missing() -> str:
    """Return why the plant cannot run here, or ""."""
    for program in ("cc", "mosquitto"):
        if not shutil.which(program):
            return f"{program} is not installed"
    return Open62541.missing() or Libmodbus.missing() or ("" if Influx.program else "InfluxDB is not installed")


@final
class Site(ConfiguredGateway):
    """``open`` starts the gateway on one core. Everything else runs where its caller does."""

    def __init__(self, folder: Path, scale: float, build: Path) -> None:
        super().__init__(folder)
        self.broker.root = build
        self.broker.cli = True  # only the command is the same in all releases
        self._gateway_core, self._tls_port, self._http_port = cores()[0], free_port(), free_port()
        self._sync_log = folder / "syncs"
        counts = (max(round(scale * count), 1) for count in (NODES, JSON_DEVICES, OPCUA_TAGS, MODBUS_TAGS))
        node_count, json_count, self.opcua_tags, modbus_tags = counts
        self.modbus_tags = min(modbus_tags, MODBUS_TAGS)  # the server has no more in one block
        self.broker.data_dir.mkdir()
        self._passwords = Passwords(self.broker.data_dir / "passwd")
        self.nodes = [Node(*self._user("node", number)) for number in range(node_count)]
        self.json_devices = [JsonDevice(*self._user("press", node_count + number)) for number in range(json_count)]
        self.devices = Devices(self._tls_port, [*self.nodes, *self.json_devices])
        self.messages_per_s = sum(1000 / device.period_ms for device in self.devices.devices) + 2
        self.sampler, self.overview = Sampler(self.broker), Overview(self._http_port)

    def _user(self, kind: str, number: int) -> tuple[str, int, bytes]:
        name, secret = f"{kind}{number}", generate()
        self._passwords.add(name, secret)
        return name, number, secret

    def open(self) -> None:
        self.database = self.enter_context(Influx())
        self.central = self.enter_context(Mosquitto(self.folder / "central", {"log_type": "error"}))
        self.opcua = self.enter_context(Open62541(self.folder / "opcua", self.opcua_tags, 1000))
        self.modbus = self.enter_context(Libmodbus(self.folder / "modbus"))
        self.config.write_text(tomlkit.dumps(self._settings()))
        self.config.chmod(0o600)
        topics = " ".join(f"--topic {topic}" for topic in TOPICS)
        login = f"--user {USER} --password-file password"
        (self.folder / "password").write_text(PASSWORD)
        self._declare(f"output add influxdb {OUTPUT} {self.database.url()} --database plant {login} {topics}")
        unpaced = "--out 'spBv1.0/#' --out 'inputs/#' --set max_rate=unlimited"  # the gateway's own speed is measured
        self._declare(f"uplink add central mqtt://127.0.0.1:{self.central.port} {unpaced}")
        printed = self._declare(f"collector add telegraf historian --values {topics}")
        self.collector = Collector(self._tls_port, tomllib.loads(printed)["inputs"]["mqtt_consumer"][0])
        self.queues = {"output": OUTPUT_ID, "collector": self.collector.client_id, "uplink": UPLINK_PREFIX + "central"}
        self.broker.settings["board"] = PI
        self.broker.preload = [str(self._build_sync_log())]
        self.broker.env["SYNC_LOG"] = str(self._sync_log)
        with on_core(self._gateway_core):
            self.start_with_child_processes()
        for client in (self.sampler, self.collector, self.overview):
            self.enter_context(client)
        self.wait(self._inputs_deliver, "the inputs deliver values", START_S)
        self.enter_context(self.devices)
        self.wait(lambda: all(device.link for device in self.devices.devices), "the devices connect", START_S)
        self.wait(lambda: self.overview.events, "the Overview is open", START_S)

    def _declare(self, line: str) -> str:
        """Run a command of the measured build, so that a declaration gets that build's defaults."""
        words = [sys.executable, "-P", "-m", "gateway", *shlex.split(line), "--config", str(self.config)]
        env = os.environ | {"PYTHONPATH": str(self.broker.root)}
        done = subprocess.run(words, env=env, cwd=self.folder, capture_output=True, text=True, check=False)
        assert done.returncode == 0, f"{line}: {done.stderr}"
        return done.stdout

    def _build_sync_log(self) -> Path:
        self._sync_log.touch()
        return build_c(Path(__file__).with_name("sync_log.c"), self.folder / "sync_log.so", "-shared", "-fPIC")

    def _settings(self) -> dict[str, Any]:
        cert, key = certificate(self.folder)
        counters = "".join(f"v{index},nsu=urn:line;s=v{index}\n" for index in range(self.opcua_tags))
        first = COUNTER_REGISTER + 1 - self.modbus_tags
        registers = "".join(f"r{number},holding:{number},uint16\n" for number in range(first, COUNTER_REGISTER + 1))
        opcua = {"name": "opcua", "address": self.opcua.address, "security": "none", "sampling": 0}
        mapping = {"name": "presses", "topic": "plant/+/data", "group": "Mapped", "node": "Line", "device": "{2}"}
        return {
            "data_dir": str(self.broker.data_dir),
            "board": PI,
            "listen": [f"127.0.0.1:{self.broker.port}"],
            "listeners": {"tls": [f"127.0.0.1:{self._tls_port}"]},
            "tls": {"cert": str(cert), "key": str(key)},
            "http": {"listen": [f"127.0.0.1:{self._http_port}"]},
            "input": [
                opcua | {"tags": "name,address\n" + counters},
                {"name": "modbus", "address": self.modbus.address, "tags": "name,address,type\n" + registers},
            ],
            "mapping": [mapping | {"values": True}],
        }

    def wait(self, condition, what: str, seconds: float) -> None:
        """Go on after ``seconds`` in any case, so that a slow machine still gets its figures."""
        end = time.monotonic() + seconds
        while not condition():
            if not self.broker.running():
                raise RuntimeError(f"the broker has ended:\n{self.diagnosis()}")
            if time.monotonic() > end:
                print(f"Gave up waiting until {what}.\n{self.diagnosis()}", file=sys.stderr)
                return
            time.sleep(0.5)

    def _try_to_ask(self, command: str, **arguments: object) -> Any:
        with contextlib.suppress(NoBrokerError, RefusedError):
            return self.ask(command, **arguments)
        return {}

    def _inputs_deliver(self) -> bool:
        return sum(row["values"] > 0 for row in self._try_to_ask("status").get("inputs", ())) == 2

    def label_processes(self) -> None:
        status = self._try_to_ask("status")
        for kind in ("input", "output"):
            self.sampler.labels |= {row["pid"]: f"{kind} {row['name']}" for row in status.get(kind + "s", ())}

    def backlog(self, destination: str) -> float:
        """Return the messages that it has not acknowledged; infinity if the broker does not answer."""
        session = self._try_to_ask("session", client_id=self.queues[destination])
        waiting = session["queue_messages"] + session["inflight"] if session else float("inf")
        if destination == "uplink":  # it also waits for what is still to be mapped
            status = self._try_to_ask("status")
            waiting += status["mapping"]["queued"] if status else float("inf")
        return waiting

    def slow_syncs(self) -> list[Span]:
        return [Span(*map(float, line.split())) for line in self._sync_log.read_text().splitlines()]

    def stop_destinations(self) -> None:
        self.collector.is_away = True
        self.central.kill9()
        self.database.kill()

    def start_destinations(self) -> None:
        self.database.start()
        self.central.start()
        self.collector.is_away = False

    def kill(self, name: str) -> bool:
        """Kill a process of the gateway, and tell whether it was running.

        The broker is started again here, and it restarts the others.
        """
        self.label_processes()
        if name == BROKER:
            self.broker.kill9()
            time.sleep(1)
            with on_core(self._gateway_core):
                self.broker.start()
            return True
        latest = self.sampler.samples[-1]
        for pid in latest.readings if latest.broker_pid == self.broker.pid else ():
            if self.sampler.name(pid) == name:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
                    return True
        return False
