"""Through cuts, kills and restarts, the central databases have each line's rows once, as a database at that line has.

Five lines send equal topics, an equal Sparkplug node and whole-second times. FOREBAY_FLEET_SEEDS=10 runs more seeds.
"""

import contextlib
import json
import os
import random
import time

import pytest

from tests.campaigns.outputs import link as modes
from tests.campaigns.outputs.link import Link
from tests.support.mqtt.wire import Wire
from tests.support.peers.databases import PASSWORD, USER, WAIT_S, Influx, Postgres
from tests.support.process.configured_gateway import ConfiguredGateway
from tests.support.process.waiting import wait_for
from tests.support.sparkplug import messages

SEEDS = range(int(os.environ.get("FOREBAY_FLEET_SEEDS", "1")))
NAMES = [f"lyon/line-{number}" for number in range(1, 6)]
STROKES = 2  # of each press in one second
OUTPUTS = """
[[output]]
name = "sql"
type = "postgresql"
url = "{postgres}/plant"
table = "{table}"
{login}
topics = ["#"]

[[output]]
name = "influx"
type = "influxdb"
url = "{influx}"
database = "plant"
measurement = "{table}"
{login}
topics = ["#"]
"""
LINE = """
[[uplink]]
name = "central"
addresses = ["mqtt://127.0.0.1:{port}"]
user = "{name}"
password = "{password}"
rules = [{{ direction = "out", filter = "#" }}]
subscriber_wait = "off"

[[source]]
name = "press"
topic = "plant/press"
silence = "never"
tags = "name,address,scale\\nStrokes,count,{scale}"
"""
pytestmark = pytest.mark.timeout(900)


class Campaign(contextlib.ExitStack):
    def __init__(self, folder, postgres, influx, seed):
        super().__init__()
        self.folder, self.postgres, self.influx, self.random = folder, postgres, influx, random.Random(seed)
        self.central, self.lines, self.links, self.rounds = None, [], [], 0

    def _gateway(self, name, table, more=""):
        folder = self.folder / name.replace("/", "-")
        folder.mkdir()
        (folder / "password").write_text(PASSWORD)
        gateway = self.enter_context(ConfiguredGateway(folder))
        login = f'user = "{USER}"\npassword = "{PASSWORD}"'
        outputs = OUTPUTS.format(postgres=self.postgres.url(), influx=self.influx.url(), table=table, login=login)
        gateway.config.write_text(f'name = "{name}"\n{gateway.config.read_text()}{outputs}{more}')
        return gateway

    def start(self):
        self.central = self._gateway("central", "central")
        self.central.start_with_child_processes()
        for number, name in enumerate(NAMES, 1):
            self.central.run(f"user add {name} --role operator --password-file password")
            self.central.run(f"uplink admit {name}")
            self.links.append(self.enter_context(Link(self.central.broker.port)))
            uplink = LINE.format(port=self.links[-1].port, name=name, password=PASSWORD, scale=number)
            self.lines.append(self._gateway(name, "lines", uplink))
            self.lines[-1].start_with_child_processes()
        wait_for(lambda: all(line["summary"] for line in self.central.ask("status")["lines"]), "all connect", WAIT_S)

    def work(self):
        """Each line sends the same bytes, and its node is born, sends and dies."""
        time.sleep(1 - time.time_ns() % 10**9 / 10**9)
        second, self.rounds = time.time_ns() // 10**9, self.rounds + 1
        at = 1000 * second
        of_node = [messages.nbirth(at, metrics=[messages.metric("speed", 1, 0, at)]), messages.data(at + 1, 1, 5)]
        for line in self.lines:
            with Wire.connect(line.broker.port, "machines", timeout=WAIT_S) as wire:
                for stroke in range(STROKES):
                    reading = {"timestamp": second, "count": STROKES * self.rounds + stroke}
                    wire.publish_done("plant/press", json.dumps(reading).encode())
                for topic, payload in (*of_node, messages.ndeath()):
                    wire.publish_done(topic, payload)

    # Faults

    def cut(self):
        links = self.random.sample(self.links, 3)
        for link in links:
            link.cut()
        self.work()
        for link in links:
            link.mode = modes.PASSING

    def kill_line(self):
        line = self.random.choice(self.lines)
        line.broker.kill9()
        line.broker.start()

    def kill_central(self):
        self.central.broker.kill9()
        self.work()
        self.central.broker.start()

    def restart_central(self):
        assert self.central.broker.sigterm() == 0
        self.work()
        self.central.broker.start()

    # Rows

    def sql_rows(self, table):
        columns = "gateway, source, name, time, value, quality, unit, error"
        return sorted(self.postgres.query(f"SELECT {columns} FROM {table}"), key=repr)

    def influx_rows(self, table):
        text = self.influx.request("/query", db="plant", q=f"SELECT * FROM {table}")[1]
        (series,) = json.loads(text)["results"][0]["series"]
        return sorted((dict(zip(series["columns"], row, strict=True)) for row in series["values"]), key=repr)

    def difference(self):
        found = []
        for rows_of in (self.sql_rows, self.influx_rows):
            here, there = rows_of("lines"), rows_of("central")
            found += [("lacks", row) for row in here if row not in there]
            found += [("has also", row) for row in there if row not in here]
            found += [("count", len(here), len(there))] * (len(here) != len(there))
        return found


@pytest.mark.parametrize("seed", SEEDS)
def test_central_databases_equal_those_at_the_lines(tmp_path, shared_databases, seed):
    with Campaign(tmp_path, shared_databases.as_new(Postgres), shared_databases.as_new(Influx), seed) as campaign:
        campaign.start()
        faults = [campaign.cut, campaign.kill_line, campaign.kill_central, campaign.restart_central] * 2
        for fault in campaign.random.sample(faults, len(faults)):
            campaign.work()
            fault()
        campaign.work()

        def strokes():
            query = "SELECT gateway, count(*) FROM central WHERE name = 'Strokes' GROUP BY gateway"
            return dict(campaign.postgres.query(query))

        wait_for(lambda: strokes() == dict.fromkeys(NAMES, STROKES * campaign.rounds), lambda: str(strokes()), 300)
        wait_for(lambda: not campaign.difference(), lambda: "\n".join(map(str, campaign.difference())), 120)
        assert any(row[2] == "speed" and row[5] == 0 for row in campaign.sql_rows("central")), "no death has a row"
