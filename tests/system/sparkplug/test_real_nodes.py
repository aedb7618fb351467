"""Real Sparkplug libraries, and models of two more, through cut links and restarts, into a real database.

Each seed is one cut, one restart of the nodes and one restart of the gateway, in an order and with times of its own.
FOREBAY_NODE_SEEDS=20 runs the full campaign.
"""

import contextlib
import json
import os
import random
import subprocess
import sys
import threading
import time
from collections import Counter

import pytest

from tests.support.peers import maven, tahu
from tests.support.peers.databases import Postgres
from tests.support.peers.required import require
from tests.system import peers
from tests.system.outputs.site import OutputGateway
from tests.system.relay import Relay
from tests.system.sparkplug.device_processes import SYSTEM_TESTS, environment

FIRST_SEED = int(os.environ.get("FOREBAY_SEED", "1"))
SEEDS = int(os.environ.get("FOREBAY_NODE_SEEDS", "1"))
CLIENTS = SYSTEM_TESTS / "clients"
SUGGESTED = {
    "Plant/npm": "cirruslink-sparkplug-client",
    "Plant/pysparkplug": "matteosox-pysparkplug",
    "Plant/nodered": "nodered-sparkplug-plus",
    "Plant/tahu": None,
    "Plant/proto3": None,
}
CALM_S = 20  # a series of rebirth requests would have its second and third within this time
MARGIN_MS = 1500  # around a reported period: a value is dated before it is sent


class Node:
    """A node's process. ``made`` has the time and the value of each reading, over all its runs."""

    def __init__(self, name, command, env=None):
        self.name, self.key = name, f"Plant/{name}"
        self.made = []
        self._command, self._env = list(map(str, command)), env or environment()
        self._process = None

    def start(self):
        self._process = subprocess.Popen(self._command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=self._env)
        self._reader = threading.Thread(target=self._read, args=(self._process,), daemon=True)
        self._reader.start()

    def kill(self):
        if self._process is not None:
            process, self._process = self._process, None
            process.kill()
            self._reader.join()
            with contextlib.suppress(BrokenPipeError), process:
                pass

    def _read(self, process):
        is_counting = False
        for line in process.stdout:
            event = json.loads(line) if line.startswith(b"{") and line.endswith(b"\n") else {}
            if event.get("event") == "published":
                self.made.append((event["timestamp"], event["value"]))
            elif event.get("event") == "done" or (event.get("event") == "online" and not is_counting):
                is_counting = True  # Tahu's driver counts on command
                time.sleep(0.1)
                with contextlib.suppress(BrokenPipeError):
                    os.write(process.stdin.fileno(), b"count 1\n")


def nodes_at(port):
    require(missing=peers.missing(peers.PEERS[0]) or peers.missing(peers.PEERS[3]) or tahu.missing())
    own_libraries = {**os.environ, "PYTHONPATH": str(peers.ROOT / "build/peers/pysparkplug")}
    java = ["java", "-Xmx128m", "-XX:+UseSerialGC", *maven.QUICK_START, "-cp", tahu.classpath()]
    return [
        Node("npm", ["node", CLIENTS / "counting_defaults.mjs", port]),
        Node("pysparkplug", [sys.executable, CLIENTS / "counting_pysparkplug.py", port], own_libraries),
        Node("tahu", [*java, "EdgeDriver", port, "tahu"]),
        *(Node(name, [sys.executable, CLIENTS / "counting_model.py", name, port]) for name in ("nodered", "proto3")),
    ]


class Plant:
    def __init__(self, site, relay, nodes):
        self.site, self.relay, self.nodes = site, relay, nodes

    def facts(self):
        return {row["node"]: row for row in self.site.ask("sparkplug_nodes")}

    def requests(self):
        return Counter({key: row["rebirths_asked"] for key, row in self.facts().items()})

    def await_data(self, messages=30):
        """Wait until each node is online, and has sent for longer than a gap may stay open."""

        def counts():
            facts = self.facts()
            rows = [facts.get(node.key) for node in self.nodes]
            return [
                sum(row["qos"].get("DDATA", [0])) if row and row["connected"] and row["born"] else -1 for row in rows
            ]

        self.site.until(lambda: -1 not in counts(), "all nodes are online")
        before = counts()
        self.site.until(lambda: all(now >= then + messages for now, then in zip(counts(), before, strict=True)), "data")

    def cut(self, chance):
        connects = {key: row["connects"] for key, row in self.facts().items()}
        self.relay.freeze(True)  # what the nodes send now is lost
        time.sleep(chance.uniform(0, 2))
        self.relay.cut()
        time.sleep(chance.uniform(0, 3))
        self.relay.freeze(False)
        self.site.until(lambda: all(row["connects"] > connects[key] for key, row in self.facts().items()), "reconnects")

    def restart_nodes(self, chance):
        for node in self.nodes:
            node.kill()
        self.site.until(lambda: not any(row["connected"] for row in self.facts().values()), "the nodes are gone")
        time.sleep(chance.uniform(0, 1))
        for node in self.nodes:
            node.start()

    def restart_gateway(self, chance):
        chance.choice([self.site.broker.sigterm, self.site.broker.kill9])()
        time.sleep(chance.uniform(0, 2))
        self.site.broker.start()


def problems_of(site):
    """A node that is restarted counts from zero again, which rightly raises the question of a new meter."""
    return [one for one in answer_of(site, "status")["health"]["reasons"] if one["code"] != "count_restarted"]


@pytest.mark.timeout(300 + 180 * SEEDS)
def test_nodes_survive_cuts_and_restarts_and_the_report_names_what_is_lost(tmp_path, shared_databases):
    database = shared_databases.as_new(Postgres)
    with OutputGateway(tmp_path) as site, Relay("127.0.0.1", site.broker.port) as relay:
        site.add_output(database, "-t 'spBv1.0/#'")
        plant = Plant(site, relay, nodes_at(relay.port))
        for node in plant.nodes:
            site.callback(node.kill)
            node.start()
        plant.await_data()
        assert {row["node"]: row["suggested_profile"] for row in site.json("sparkplug ladder")} == SUGGESTED

        for seed in range(FIRST_SEED, FIRST_SEED + SEEDS):
            chance = random.Random(seed)
            for fault in chance.sample([plant.cut, plant.restart_nodes, plant.restart_gateway], 3):
                before = plant.requests()
                fault(chance)
                plant.await_data()
                assert max((plant.requests() - before).values(), default=0) <= 1, (seed, fault.__name__)

        made = {node.name: list(node.made) for node in plant.nodes}
        report = answer_of(site, "report")
        site.run("report --acknowledge 'the test has cut the links'", code=None)
        site.until(lambda: not problems_of(site), "the health is ok")
        requests, calm_until = plant.requests(), time.monotonic() + CALM_S
        while time.monotonic() < calm_until:
            assert problems_of(site) == []
        assert plant.requests() == requests

        for node in plant.nodes:
            site.until(lambda: made[node.name][-1] in stored(database, node), "the rows are stored")  # noqa: B023
            assert_report_agrees(report, node, made[node.name], stored(database, node))
        assert "Traceback" not in site.broker.log()


def answer_of(site, command):
    result = site.run(f"{command} --json", code=None)
    assert result.out, result.err
    return json.loads(result.out)


def stored(database, node):
    rows = [row for row in database.rows() if row.name == "Counter" and f"/{node.key}/" in row.source]
    return [(row.time_ms, int(row.value)) for row in rows if row.value is not None]  # a death has a null row


def assert_report_agrees(report, node, made, rows):
    """Every value without a row lies in a reported period, and the report counts no more than is lost."""
    assert len(rows) == len(set(rows)), node.name
    lost = set(made) - set(rows)
    periods = [period for period in (*report["gaps"], *report["interruptions"]) if period["source"] in (node.key, "#")]
    unreported = [
        (at, value)
        for at, value in sorted(lost)
        if not any(period["from"] - MARGIN_MS <= at <= period["to"] + MARGIN_MS for period in periods)
    ]
    assert unreported == [], (node.name, periods)
    assert sum(period.get("messages") or 0 for period in periods) <= len(lost), (node.name, periods)
    print(f"{node.name}: {len(made)} values, {len(lost)} lost, all within {len(periods)} reported periods")
