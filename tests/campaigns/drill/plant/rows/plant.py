"""A gateway with default settings between machines and a database, which it reaches by an output and by Telegraf.

Time passes only in skips, and only while the gateway's processes are idle.
"""

import contextlib
import io
import os
import random
import shlex
import signal
import socket
import sys
import time
from base64 import b64encode
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, Final, final
from unittest import mock

import tomlkit

from gateway.cli.main import main
from gateway.common.auth.tokens import READ_ONLY
from gateway.common.control.declaration import Command
from gateway.common.errors import NoBrokerError
from gateway.common.settings.table import SettingsOrigins
from gateway.manage.gateway import Caller, Gateway
from gateway.manage.operations.health import health
from tests.campaigns.drill.plant.children import SKIP_MS_MAX, SURVEY_SOCKET, WAKE
from tests.campaigns.drill.plant.clock import Clock
from tests.campaigns.drill.plant.devices import GROUP, Device, EdgeNode
from tests.campaigns.drill.plant.facts import Facts
from tests.campaigns.drill.plant.launcher import GatewayProcess
from tests.campaigns.drill.plant.network import WAIT_S, Network
from tests.campaigns.drill.plant.rows import activity, machines
from tests.campaigns.drill.plant.rows.machines import ZONE, Machine, Plc
from tests.campaigns.drill.plant.rows.models import PASSWORD, USER, ModelDatabase, ModelTelegraf
from tests.campaigns.drill.plant.rows.peers import RealDatabase, RealTelegraf
from tests.campaigns.drill.plant.rows.servers import Webhook
from tests.support.mqtt import wire_format as mqtt
from tests.support.process.command import Result
from tests.support.process.harness import free_port

TOPICS: Final = ["plant/#", "spBv1.0/#", "inputs/#"]
OUTPUT: Final = "output:db"  # its session
SMALL_QUOTA: Final = {"max_bytes": "2MiB", "push_back_s": 0}
IMAGE_BYTES: Final = 30_000
EMPTY_MESSAGES: Final = 6000
IMAGES_MAX: Final = 400
BUSY_PAUSE_S, BUSY_PAUSE_S_MAX = 0.004, 0.1
MOMENT_MS: Final = 1100  # for the timers of a delivery, and those of each second


@final
class Plant(contextlib.ExitStack):
    """``story`` tells what has happened, and ``seen`` counts it. ``surveys`` has the health at each survey."""

    def __init__(self, folder: Path, chance: random.Random, is_real: bool = False) -> None:
        super().__init__()
        self.folder, self.chance, self.is_real = folder, chance, is_real
        self.story: list[str] = []
        self.seen: Counter[str] = Counter()
        self.surveys: list[dict[str, Any]] = []
        self._polls_before_skip = 0
        self.clock, self.facts = Clock(folder / "clock"), Facts()
        self.network, self.port = Network(self.clock.true_ms), free_port()
        self.config = folder / "forebay.toml"
        self.gateway = GatewayProcess(self.config, self.clock.file, folder / "gateway.log", has_children=True)
        self.webhook = Webhook(self.network)
        self.database = RealDatabase(self.network) if is_real else ModelDatabase(self.network)
        self.plc = Plc(self.network, self.facts, self.clock)
        self.oven = Machine(*self._device("oven"), topic="plant/oven", format=machines.dated)
        self.kiln = Machine(*self._device("kiln"), topic="plant/kiln", format=machines.in_local_time, version=5)
        self.counter = Machine(*self._device("counter"), topic="plant/counter", format=machines.bare)
        self.meter = Machine(*self._device("meter"), topic="plant/meter", format=machines.undated, qos=0)
        self.node = EdgeNode(*self._device("node"))
        self.devices: list[Device] = [self.oven, self.kiln, self.counter, self.meter, self.node]
        self.off: set[Device] = set()  # they measure nothing
        self._manage: tuple[bytes, Gateway] | None = None

    def _device(self, name: str) -> tuple[Network, str, int, Facts, Clock]:
        return self.network, name, self.port, self.facts, self.clock

    def say(self, event: str, detail: object = "") -> None:
        self.seen[event] += 1
        self.story.append(f"{self.clock.true_ms()} {event} {detail}")
        self.network.note(event, detail)

    # Setting up

    def open(self, silence: str, working_hours: str = "always", is_full: bool = False) -> None:
        """The kiln always runs. With ``is_full``, the quota is small, and history fills it."""
        self.callback(self._check_log)
        self.callback(self.network.close)
        self.callback(self.gateway.close)
        if self.is_real:
            self.enter_context(self.database).start()
        self._listen_for_surveys()
        self._write_settings(silence, working_hours, is_full)
        self.telegraf = self.add_telegraf("historian")
        self.start()
        self.telegraf.set_running(True)
        self.settle()
        self.pass_moments()
        if is_full:
            self.fill_history()

    def _write_settings(self, silence: str, working_hours: str, is_full: bool) -> None:
        expected = {"silence": silence, "working_hours": working_hours}
        in_shifts = (self.oven, self.counter, self.meter)
        settings = {
            "listen": [f"127.0.0.1:{self.port}"],
            "data_dir": str(self.folder / "data"),
            "board": "none",
            "alarms": {"webhook": f"http://127.0.0.1:{self.webhook.port}/"},
            "store": SMALL_QUOTA if is_full else {},
            "source": [
                *({"name": machine.name, "topic": machine.topic, **expected} for machine in in_shifts),
                {"name": "node", "node": f"{GROUP}/node", **expected},
                {"name": "kiln", "topic": self.kiln.topic, "silence": silence, "values": {"time_zone": ZONE.key}},
            ],
            "input": [
                {
                    "name": "plc",
                    "address": f"modbus://127.0.0.1:{self.plc.port}",
                    "interval": "1m",
                    "timeout": "30s",  # the PLC answers late on a loaded machine
                    "working_hours": working_hours,
                    "tags": "name,address,type\ncount,40001,uint32\n",
                }
            ],
            "output": [
                {
                    "name": "db",
                    "type": "influxdb",
                    "url": f"http://127.0.0.1:{self.database.port}",
                    "database": "plant",
                    "user": USER,
                    "password": PASSWORD,
                    "topics": TOPICS,
                    "auto_resend": not isinstance(self.database, ModelDatabase),  # the model answers no query
                }
            ],
        }
        self.config.write_text(tomlkit.dumps(settings))
        self.config.chmod(0o600)

    def add_telegraf(self, name: str) -> ModelTelegraf | RealTelegraf:
        printed = self.type(f"forebay collector add telegraf {name} --values -t " + " -t ".join(TOPICS)).out
        if self.is_real:
            telegraf = self.enter_context(RealTelegraf(self.folder, printed, self.database))
        else:
            telegraf = ModelTelegraf(self.network, self.port, printed, self.database)
        telegraf.set_running(self.gateway.running())  # the real one would exit
        return telegraf

    def send_images(self, count: int) -> None:
        for _ in range(count):
            self.oven.measure(b64encode(self.chance.randbytes(IMAGE_BYTES)))
        self.settle()
        self.pass_moments()

    def fill_history(self) -> None:
        """Empty messages keep the average size low, from which doctor would find the quota too small."""
        self.meter.send(mqtt.publish("test/empty", b"") * EMPTY_MESSAGES)
        for _ in range(IMAGES_MAX // 10):
            self.send_images(10)
            if self.ask("history")["limited_by"] == "quota":
                return self.say("the store is full of history")
        raise AssertionError(f"the history does not fill: {self.ask('history')}")

    def _check_log(self) -> None:
        log = self.gateway.log()
        assert "Traceback" not in log, log[log.find("Traceback") :][:3000]

    # The gateway

    def start(self) -> None:
        def answers() -> bool:
            with contextlib.suppress(NoBrokerError):
                return bool(self.ask("history"))
            return False

        self.gateway.start()
        self.network.until(answers, "the gateway's start")
        self.network.down.clear()
        self.settle()
        self.pass_moments()

    def stop(self, number: int = signal.SIGTERM) -> None:
        self.network.down.add(self.port)
        self.gateway.signal(number)
        self.network.until(lambda: not self.gateway.running(), "the gateway's end")
        self.network.until(lambda: not any(client.connected for client in self.network.clients), "the disconnects")

    @property
    def manage(self) -> Gateway:
        """It reads the settings only once, so it is replaced when they change."""
        text = self.config.read_bytes()
        if self._manage is None or self._manage[0] != text:
            self._manage = text, Gateway(SettingsOrigins(self.config), Caller("drill", READ_ONLY), lambda warning: None)
        return self._manage[1]

    def ask(self, command: str, **arguments: Any) -> Any:
        return self.manage.ask(Command(command), **arguments)

    def health(self) -> dict[str, Any]:
        """Asking also tells the broker what a survey would find."""
        with self._gateway_time():
            return health.function(self.manage)

    def _gateway_time(self) -> contextlib.AbstractContextManager[object]:
        return mock.patch.object(time, "time_ns", self._gateway_ns)

    def _gateway_ns(self) -> int:
        return self.clock.gateway_ms() * 10**6

    def _listen_for_surveys(self) -> None:
        listener = socket.create_server(str(self.folder / SURVEY_SOCKET), family=socket.AF_UNIX)

        def survey() -> None:
            with listener.accept()[0], contextlib.suppress(NoBrokerError):  # it may be stopping
                self.surveys.append(self.health())

        self.network.watch(listener, survey)

    def type(self, line: str, codes: tuple[int, ...] = (0,)) -> Result:
        """Run a command while the plant goes on."""
        out, err = io.StringIO(), io.StringIO()
        words = shlex.split(line)
        with (
            mock.patch.multiple(sys, argv=words, stdin=io.StringIO(), stdout=out, stderr=err),
            mock.patch.dict(os.environ, FOREBAY_CONFIG=str(self.config)),
            mock.patch.object(self.plc, "is_paused", True),  # what a test reads is not published
            self._gateway_time(),
            ThreadPoolExecutor(1) as pool,
        ):
            command = pool.submit(main)
            self.network.until(command.done, line)
        ended = command.exception()
        if not isinstance(ended, SystemExit):
            command.result()
        self.say("command", f"{line}\n{out.getvalue()}{err.getvalue()}")
        assert ended.code in codes, f"{line} exits with {ended.code}: {err.getvalue()}{out.getvalue()}"
        return Result(ended.code, out.getvalue(), err.getvalue())

    # Time

    def settle(self) -> None:
        """Wait until nothing can happen before more time has passed."""
        began = time.monotonic()
        while self.gateway.running():
            waited_s = time.monotonic() - began
            assert waited_s < WAIT_S, "the gateway does not become idle"
            pause_s = min(BUSY_PAUSE_S + waited_s / 3, BUSY_PAUSE_S_MAX)  # looking often would slow a loaded machine
            if self.is_real and not self.database.is_up:
                pause_s = BUSY_PAUSE_S  # Telegraf retries so often that no longer pause is ever silent
            if not self.network.poll(pause_s) and activity.is_idle(self.gateway.pid) and not self.network.poll(0):
                return
        assert self.port in self.network.down, "the gateway has ended"

    def skip(self, ms: int) -> None:
        self._move_clock(ms)
        self._wake()

    def _move_clock(self, ms: int) -> None:
        """Time also passes by itself, so a poll may have begun since the plant was idle."""
        assert ms <= SKIP_MS_MAX
        while ms > MOMENT_MS and self.plc.polls != self._polls_before_skip:
            self.skip(MOMENT_MS)  # a poll's PUBACK may be held, and a long skip would count as the time to store it
            ms -= MOMENT_MS
        self._polls_before_skip = self.plc.polls
        self.clock.skip(ms)
        self.plc.is_disturbed = True
        self.plc.is_disturbed = not activity.is_idle(self.gateway.pid) or self.network.poll(0)

    def _wake(self) -> None:
        for pid in activity.family(self.gateway.pid) if self.gateway.running() else ():
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, WAKE)
        self.settle()

    def pass_moments(self, count: int = 2) -> None:
        for _ in range(count):
            self.skip(MOMENT_MS)
        if self.is_real:
            self._await_programs()

    def _await_programs(self) -> None:
        """Wait until the real programs have stored what they can."""
        names = set()
        if self.database.is_up and self.telegraf.wanted:
            names.add(self.telegraf.name)
        if self.database.is_up and self.database.password == PASSWORD:
            names.add(OUTPUT)
        end = time.monotonic() + WAIT_S
        while self.gateway.running():
            rows = {row["client_id"]: row for row in self.ask("sessions") if row["connected"]}
            if all(name in rows and not (rows[name]["queue_messages"] or rows[name]["inflight"]) for name in names):
                return
            assert time.monotonic() < end, f"waited for {names}: {rows}"
            self.network.run_for(0.03)
            self.skip(MOMENT_MS // 10)

    def measure(self) -> None:
        for device in self.devices:
            if device not in self.off:
                device.measure()
                device.flush()

    def run(self, ms: int) -> None:
        """Let time pass. Then the input polls, and each machine that runs sends a value."""
        self.telegraf.flush()
        self._move_clock(ms)
        self.measure()
        self._wake()
        self.pass_moments(1)
