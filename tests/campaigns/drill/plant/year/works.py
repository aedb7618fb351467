"""The plant of a year: a Raspberry Pi 4 between machines that work one shift, an output and Telegraf."""

import contextlib
import json
import math
import random
import ssl
from collections import Counter
from pathlib import Path
from typing import Any, Final, final
from unittest import mock

import tomlkit

from gateway.broker.net import tls
from gateway.broker.services.alarms import webhook
from gateway.common.auth.ca import Authority
from gateway.manage.doctor import limits as doctor_limits
from gateway.manage.operations import outputs
from tests.campaigns.drill.plant.clock import MINUTE_MS
from tests.campaigns.drill.plant.facts import Facts
from tests.campaigns.drill.plant.rows.machines import ZONE
from tests.campaigns.drill.plant.rows.models import OF_OUTPUT, ModelDatabase, ModelTelegraf, Row
from tests.campaigns.drill.plant.year.board import Board
from tests.campaigns.drill.plant.year.databases import InMemory, Real
from tests.campaigns.drill.plant.year.limits import QUOTA_BYTES
from tests.campaigns.drill.plant.year.machines import NO_CHECK_TIME, Cell, Press
from tests.support.aged.virtual_outputs import virtual_outputs
from tests.support.peers.databases import PASSWORD, USER
from tests.support.process.command import Result

OUTPUT, COLLECTOR = "history", "historian"
TOPICS: Final = ("plant/#", "spBv1.0/#")
HOUR: Final = 9  # on most days, the machines send only then
IN_SHIFTS: Final = f"--silence 12h --working-hours 'mon-fri 06:00-16:00 {ZONE.key}'"
CERTIFICATE_DAYS: Final = 58  # so that a renewal is due every four weeks
DELIVERY_S: Final = 1.6


@final
class Works(contextlib.ExitStack):
    """``story`` tells what has happened, and ``seen`` counts it. The meter runs day and night."""

    def __init__(self, folder: Path, chance: random.Random, first_ms: int) -> None:
        super().__init__()
        self.chance, self.facts = chance, Facts()
        self.story: list[str] = []
        self.seen: Counter[str] = Counter()
        self.notices: list[dict[str, Any]] = []  # that the owner has yet to read
        self.board = Board(folder, first_ms)
        self.network, self.port = self.board.network, self.board.port
        self.authority = self.board.data / "ca"
        self.machines: dict[str, Press | Cell] = {}
        self.historian = ModelDatabase(self.network)  # Telegraf's
        self.unused_url = f"http://127.0.0.1:{self.historian.port}"  # for peers that are called without a connection

    def say(self, event: str, detail: object = "") -> None:
        self.seen[event] += 1
        self.story.append(f"{self.board.true_ms()} {event} {detail}")

    def type(self, line: str, code: int | None = 0) -> Result:
        done = self.board.gateway.run(line.removeprefix("forebay "), code)
        self.say("command", line if "--json" in line else f"{line}\n{done.out}{done.err}")
        return done

    def rows(self, measurement: str) -> list[Row]:
        return self.database.read() if measurement == OF_OUTPUT else self.historian.rows(measurement)

    # Setting up

    def open(self, database: InMemory | Real) -> None:
        self.database = self.enter_context(database)
        self.callback(self.network.close)
        self.enter_context(virtual_outputs(database.open_connections))
        self.enter_context(mock.patch.object(webhook, "_request", self._take_notice))
        self.enter_context(mock.patch.object(tls, "server_context", _ignoring_dates))
        self.enter_context(mock.patch.object(doctor_limits, "RATE_LEAST", math.inf))  # it would extrapolate the bursts
        passed_test = ["echo", '{"error": null}']  # the test of an output after a change
        self.enter_context(mock.patch.object(outputs, "COMMAND", passed_test))
        self._write_settings()
        self.enter_context(self.board).boot()
        printed = self.type(f"collector add telegraf {COLLECTOR} --values --no-tls -t " + " -t ".join(TOPICS)).out
        self.telegraf = ModelTelegraf(self.network, self.port, printed, self.historian)
        self.meter = self.add(Press, "meter", "--silence 50h")
        self.meter.is_dated = False
        self.camera = self.add(Press, "camera")
        self.robot = self.add(Press, "robot")
        self.type(f"cert issue robot --days {CERTIFICATE_DAYS - 24}")  # it is no longer new
        self.robot.password, self.robot.port = None, self.board.tls_port
        self.robot.install_certificate(self.authority)
        self.oven = self.add(Cell, "oven")
        self.press, self.cell = self.add(Press, "press00"), self.add(Cell, "cell00")  # these are replaced
        self.staff_password = json.loads(self.type("user add staff --role none --generate --json").out)["password"]

    def _write_settings(self) -> None:
        self.board.data.mkdir(0o700)
        authority = Authority(self.authority, self.board.true_ms())
        authority.create("works")
        cert, key = authority.issue("gateway", server=True, hosts=["localhost"])
        output = {"name": OUTPUT, "type": self.database.type, "url": self.database.url, "database": "plant"}
        settings = {
            "data_dir": str(self.board.data),
            "board": "pi-4",
            "store": {"max_bytes": QUOTA_BYTES},
            "listeners": {"mtls": [f"127.0.0.1:{self.board.tls_port}"]},
            "tls": {"cert": str(cert), "key": str(key), "client_ca": str(self.authority / "ca.crt")},
            "alarms": {"webhook": self.unused_url},  # see _take_notice
            "output": [output | {"user": USER, "password": PASSWORD, "topics": TOPICS}],
        }
        config = self.board.folder / "forebay.toml"
        config.write_text(tomlkit.dumps(settings))
        config.chmod(0o600)

    def _take_notice(self, _url: object, _context: object, body: bytes) -> str:
        if self.board.is_on:  # otherwise it is from the shutdown that cut_power discards
            self.notices.append(json.loads(body))
        return ""

    def add[M: (Press, Cell)](self, kind: type[M], name: str, expected: str = IN_SHIFTS) -> M:
        password = json.loads(self.type(f"user add {name} --role device --generate --json").out)["password"]
        machine = self.machines[name] = kind(self.network, name, self.port, self.facts, self.board)
        machine.password = password
        self.type(f"source add {name} {machine.declaration} {expected}")
        return machine

    # Time

    def set_shift(self, is_on: bool) -> None:
        for machine in self.machines.values():
            machine.wanted = is_on or machine is self.meter
            if not machine.wanted:
                machine.close()

    def run(self, ms: int = MINUTE_MS, times: int = 1) -> None:
        """Let time pass. Then each machine that runs sends its values."""
        for _ in range(times):
            self.board.skip(ms)
            self.measure()
            self.deliver()

    def measure(self) -> None:
        if not all(client.idle for client in self.network.clients):
            self.board.wait(0.001)
        for machine in self.machines.values():
            if machine.wanted:
                machine.measure()

    def deliver(self) -> None:
        self.board.wait(DELIVERY_S)
        self.board.survey_if_due()


def _ignoring_dates(*arguments: Any, make: Any = tls.server_context) -> ssl.SSLContext:
    context = make(*arguments)
    context.verify_flags |= NO_CHECK_TIME
    return context
