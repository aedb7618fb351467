"""A week with a restart, a dead node and an outage of the database. The gateway is virtual, and PostgreSQL is real.

Each recipe of the manual gives the model's answer or says that it is incomplete, also in the middle of the outage.
"""

import contextlib
import itertools
import json
import random
import time
from datetime import UTC, datetime

import pytest

from sparkplug.datatypes import DataType
from sparkplug.model import Metric, Payload
from sparkplug.payload import encode
from tests.support.aged.virtual_gateway import VirtualGateway
from tests.support.aged.virtual_outputs import virtual_outputs
from tests.support.mqtt import wire_format as mqtt
from tests.support.peers.databases import PASSWORD, USER
from tests.system.outputs.recipes import recipe

HOUR_MS, DAY_MS = 3_600_000, 86_400_000
RESTART, DEATH, BIRTH, OUTAGE, RECOVERY = 34, 80, 86, 128, 158  # hours
PRESS, OVEN = "Press 1", "Oven 2"
TYPES = {"Temperature": DataType.Double, "running": DataType.Boolean, "parts": DataType.Int64, "force": DataType.Double}


class Week(contextlib.ExitStack):
    """The press sends JSON and the oven Sparkplug, both on change. The oven goes on working while its node is dead."""

    def __init__(self, folder, server):
        super().__init__()
        self.folder, self.server, self.random = folder, server, random.Random(1)
        self.first_ms = (time.time_ns() // 10**6 // DAY_MS - 9) * DAY_MS
        self.truth = {(label, name): [] for label in (PRESS, OVEN) for name in TYPES}  # times and values
        self.sent = []  # the time of each message
        self.node, self.boots, self.seq = None, 0, 0
        self._running = self.enter_context(contextlib.ExitStack())
        (folder / "password").write_text(PASSWORD)
        (folder / "forebay.toml").write_text(f'data_dir = "{folder}/data"\nname = "lyon/line-4"\n')
        self.gateway = self._running.enter_context(VirtualGateway(folder, self.first_ms - HOUR_MS))
        login = f"--user {USER} --password-file {folder}/password"
        self.gateway.run(f"output add postgresql db {server.url()}/plant {login} --topic '#'")
        for name, where, label in (("press", "--topic line4/press", PRESS), ("oven", "--node hall/oven", OVEN)):
            self.gateway.run(f"source add {name} {where} --silence never")
            self.gateway.run(f"source set {name} --label '{label}'")
        self.press = self.gateway.wire("press")

    @property
    def now(self):
        return self.gateway.machine.utc_ms

    def restart(self):
        now, self.node = self.now, None
        self._running.close()
        self.gateway = self._running.enter_context(VirtualGateway(self.folder, now + 120_000))
        self.press = self.gateway.wire("press")
        self.send(PRESS, self.state_of(PRESS))
        self.bear()

    def state_of(self, label):
        return {name: self.truth[label, name][-1][1] for name in TYPES}

    def bear(self):
        self.boots, self.seq = self.boots + 1, 0
        number = Metric("bdSeq", None, None, DataType.Int64, self.boots)
        will = mqtt.Will("spBv1.0/hall/NDEATH/oven", encode(Payload(None, [number])), 1, False)
        self.node = self.gateway.wire("oven", will=will)
        self._send_metrics("NBIRTH", self.state_of(OVEN), number)

    def die(self):
        self.node.close()
        self.node = None

    def _send_metrics(self, kind, values, *more):
        metrics = [*more, *(Metric(name, None, None, TYPES[name], value) for name, value in values.items())]
        self.sent.append(self.now)
        self.node.publish_done(f"spBv1.0/hall/{kind}/oven", encode(Payload(self.now, metrics, seq=self.seq)))
        self.seq = (self.seq + 1) % 256
        time.sleep(0.01)

    def send(self, label, values):
        if label == PRESS:
            self.sent.append(self.now)
            self.press.publish_done("line4/press", json.dumps(values | {"timestamp": self.now}).encode())
            time.sleep(0.01)
        elif self.node is not None:
            self._send_metrics("NDATA", values)

    def change(self, label):
        """The force never changes."""
        if not self.truth[label, "force"]:
            values = {"Temperature": 20.5, "running": True, "parts": 100, "force": 12.5}
        else:
            before = self.state_of(label)
            parts = self.random.randint(1, 5) + (
                before["parts"] if self.random.random() < 0.9 or before["parts"] < 6 else 0
            )
            drawn = {"Temperature": self.random.randint(200, 900) / 4, "running": not before["running"], "parts": parts}
            values = dict(self.random.sample(sorted(drawn.items()), self.random.randint(1, 3)))
        for name, value in values.items():
            self.truth[label, name].append((self.now, value))
        self.send(label, values)

    # The model

    def value_at(self, label, name, utc_ms):
        return [value for at, value in self.truth[label, name] if at <= utc_ms][-1]

    def integral(self, label, name, first, last):
        times = [first, *(at for at, _ in self.truth[label, name] if first < at < last), last]
        return sum(self.value_at(label, name, at) * (end - at) for at, end in itertools.pairwise(times))

    def parts(self, label, first, last):
        steps = itertools.pairwise(self.truth[label, "parts"])
        return sum(new - old if new >= old else new for (_, old), (at, new) in steps if first < at <= last)

    # The analyst

    def ask(self, heading, day):
        """Run a recipe for a day of the week, with a login that may only read."""
        today = f"date '{datetime.fromtimestamp((self.first_ms + (day + 1) * DAY_MS) / 1000, UTC).date()}'"
        query = recipe(heading).replace("current_date", today).replace("now()", f"{today}::timestamptz")
        with self.server.connect() as analyst:
            analyst.execute("SET ROLE analyst; SET timezone = 'UTC'")
            return analyst.execute(query).fetchall()

    def trusted_on(self, day):
        """Compare each complete answer with the model. Return the machines whose answers for the day are complete."""
        first, last = self.first_ms + day * DAY_MS, self.first_ms + (day + 1) * DAY_MS
        trusted = set()
        for _, label, average, complete in self.ask("A time-weighted average", day):
            assert not complete or average == pytest.approx(self.integral(label, "Temperature", first, last) / DAY_MS)
        for _, label, hours, known_hours, complete in self.ask("Running time", day):
            true_hours = self.integral(label, "running", first, last) / HOUR_MS
            assert not complete or (hours, known_hours) == pytest.approx((true_hours, 24))
            assert hours <= true_hours + 0.001
            trusted |= {label} if complete else set()
        for _, label, shift, parts, complete in self.ask("Parts by shift", day):
            assert not complete or parts == self.parts(label, _ms(shift), _ms(shift) + 8 * HOUR_MS)
            assert complete or label not in trusted or shift.hour == 22
        [(_, label, force, complete)] = self.ask("The value at a certain moment", day)
        assert not complete or (label, force) == (PRESS, 12.5)
        assert complete or PRESS not in trusted
        for _, moment, *values, complete in self.ask("A machine as a wide table", day):
            assert not complete or values == [
                self.value_at(PRESS, name, _ms(moment)) for name in ("Temperature", "parts", "running")
            ]
            assert complete or PRESS not in trusted
        return trusted

    def complete_until(self):
        """Return it, after checking that no earlier row is missing."""
        [(until,)] = self.server.query("SELECT complete_until FROM forebay_values_complete")
        stored = {_ms(at) for (at,) in self.server.query("SELECT DISTINCT time FROM forebay_values")}
        assert [at for at in self.sent if at <= _ms(until) and at not in stored] == []
        return _ms(until)


def _ms(moment):
    return round(moment.replace(tzinfo=moment.tzinfo or UTC).timestamp() * 1000)


def test_each_recipe_gives_the_models_answer_or_says_that_it_is_incomplete(postgresql, tmp_path):
    postgresql.query(f"CREATE ROLE analyst; ALTER DEFAULT PRIVILEGES FOR ROLE {USER} GRANT SELECT ON TABLES TO analyst")
    with virtual_outputs(), Week(tmp_path, postgresql) as week:
        events = {
            RESTART: week.restart,
            DEATH: week.die,
            BIRTH: week.bear,
            OUTAGE: lambda: postgresql.set_password("changed"),
            RECOVERY: lambda: postgresql.set_password(PASSWORD),
        }
        week.change(PRESS)
        week.change(OVEN)
        week.bear()
        time.sleep(15)
        for hour in range(0, 7 * 24 + 8, 2):
            week.gateway.machine.skip(
                (week.first_ms + hour * HOUR_MS - week.now) // 1000 + week.random.randint(60, 3000)
            )
            if hour == RECOVERY:
                assert (week.trusted_on(4), week.trusted_on(5)) == ({PRESS, OVEN}, set())
            week.change(PRESS)
            week.change(OVEN)
            events.get(hour, lambda: None)()
            for _ in range(30 if hour == RECOVERY else 2):
                time.sleep(1 if hour == RECOVERY else 4)
                until = week.complete_until()
            assert week.now - until < 15_000 or OUTAGE <= hour < RECOVERY
        both = {PRESS, OVEN}
        assert [week.trusted_on(day) for day in range(7)] == [both, set(), both, {PRESS}, both, both, both]
        causes = postgresql.query("SELECT machine, cause FROM forebay_values_gaps WHERE kind = 'interruption'")
        assert {(None, "gateway_down"), ("oven", "connection")} <= set(causes)
        assert postgresql.query(
            "SELECT DISTINCT machine, label, machine_group FROM forebay_values_named ORDER BY 1"
        ) == [
            ("oven", OVEN, "hall"),
            ("press", PRESS, None),
        ]
