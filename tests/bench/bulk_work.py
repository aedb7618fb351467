"""Compare the CPU time of a flood, of exports and of a Sparkplug resend with another build. Exits with 1 on a miss.

docs/reference/benchmarks.md describes the loads. The builds take turns, and each figure is the median of the rounds.
"""

import argparse
import json
import resource
import shlex
import statistics
import subprocess
import sys
import tempfile
import time
import zipfile
from pathlib import Path

from gateway.common.util.times import utc_ms
from sparkplug.datatypes import DataType
from sparkplug.model import Metric, Payload
from sparkplug.payload import encode
from sparkplug.topic import NodeId
from tests.bench import builds
from tests.bench.goals import Goal, judge
from tests.bench.plant.sensors import METRICS, SIGNALS, Sensors
from tests.bench.process_tree import own_cpu_s
from tests.compat.release import RELEASES
from tests.support.mqtt import wire_format as mqtt
from tests.support.peers.databases import PASSWORD, Postgres
from tests.support.process.configured_gateway import ConfiguredGateway
from tests.support.process.harness import free_port
from tests.support.sparkplug import messages as sparkplug

DEVICES, VALUES, WINDOW = 300, 8, 20
FLOOD_MESSAGES, EXPORT_MESSAGES = 1000, 359  # of each device
NODES, NODE_MESSAGES, CHANGED_METRICS = 25, 800, 6
HOUR_MS = 3_600_000
START_S, FLUSH_S = 6, 3  # until the start's own work is done; until the history has the last message


class Site(ConfiguredGateway):
    """A pi-4 of some build, with an output to PostgreSQL. Without a database, the output cannot connect."""

    def __init__(self, folder, build, database=None):
        folder.mkdir()
        super().__init__(folder)
        self.broker.root, self.broker.cli = build, True
        self.broker.settings["board"] = "pi-4"
        (folder / "password").write_text(PASSWORD)
        url = database.url() if database else f"postgresql://127.0.0.1:{free_port()}"
        server = f"{url} --database plant {Postgres.login} --table {folder.name}"
        self.command(f"output add postgresql history {server} -t 'plant/#' -t 'spBv1.0/#'")
        self.start_with_child_processes()
        time.sleep(START_S)

    def command(self, line):
        """Run a command of this build, and return the CPU time of its processes."""
        words = [sys.executable, "-P", "-m", "gateway", *shlex.split(line), "--config", str(self.config)]
        before = sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])
        done = subprocess.run(
            words, cwd=self.folder, env=self.broker.environment(), capture_output=True, text=True, check=False
        )
        assert done.returncode == 0, f"{line}: {done.stdout}{done.stderr}"
        return sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]) - before

    def take(self, messages_by_device):
        """Send each device's topics and payloads at QoS 1, ``WINDOW`` at a time."""
        wires = [self.wire(f"device{number}") for number in range(len(messages_by_device))]
        for start in range(0, len(messages_by_device[0]), WINDOW):
            windows = [messages[start : start + WINDOW] for messages in messages_by_device]
            for wire, window in zip(wires, windows, strict=True):
                wire.send(b"".join(mqtt.publish(*message, qos=1, pid=wire.next_pid()) for message in window))
            for wire, window in zip(wires, windows, strict=True):
                for _ in window:
                    wire.wait_for(mqtt.PUBACK)

    def drain(self):
        """Return the broker's CPU time so far, once its queue has stayed empty."""
        time.sleep(FLUSH_S)
        while self.ask("status")["queue"]["messages"]:
            time.sleep(1)
        return own_cpu_s(self.broker.pid)


def buffers(seed, count, interval_ms):
    """Return the JSON messages that each device has buffered during the last hour."""
    first = utc_ms() - HOUR_MS
    devices = []
    for number in range(DEVICES):
        sensors, messages = Sensors(seed + number), []
        for step in range(count):
            values = {SIGNALS[at][0]: round(sensors.read(at), 4) for at in range(VALUES)}
            payload = json.dumps({"timestamp": first + step * interval_ms + number, **values})
            messages.append((f"plant/pump{number}/data", payload.encode()))
        devices.append(messages)
    return devices


def node_messages(seed, number, changed):
    """Return a node's birth, and data of which each message has so many metrics by their aliases."""
    sensors, node, first = Sensors(seed + number), NodeId("Plant", f"node{number}"), utc_ms() - HOUR_MS // 2
    defined = [Metric(f"Pump/Signal {at}", at + 1, first, DataType.Float, sensors.read(at)) for at in range(METRICS)]
    messages = [sparkplug.nbirth(first, metrics=defined, id=node)]
    for step in range(1, NODE_MESSAGES):
        time_ms = first + 1000 * step
        chosen = sensors.some(changed)
        metrics = [Metric(None, at + 1, time_ms, DataType.Float, sensors.read(at)) for at in chosen]
        messages.append((sparkplug.topic("NDATA", id=node), encode(Payload(time_ms, metrics, step % 256))))
    return messages


def flood(folder, both, seed):
    messages = buffers(seed, FLOOD_MESSAGES, 1000)
    costs = []
    for name, build in both.items():
        with Site(folder / name, build) as site:
            before = own_cpu_s(site.broker.pid)
            site.take(messages)
            time.sleep(FLUSH_S)
            costs.append((own_cpu_s(site.broker.pid) - before) / DEVICES / FLOOD_MESSAGES * 1e6)
    return {"A flood, µs a message": (costs[1], None), "A flood, over the baseline": (costs[1] / costs[0], 0.9)}


def exports(folder, both, seed):
    """Both builds export the same history, which the baseline has written."""
    with Site(folder / "plant", both["baseline"]) as site:
        site.take(buffers(seed, EXPORT_MESSAGES, 10_000))
        time.sleep(FLUSH_S)
        figures = {}
        for ending, title, most in (("csv", "CSV", 0.5), ("xlsx", "Workbook", 0.65)):
            costs = []
            for name, build in both.items():
                site.broker.root = build
                costs.append(site.command(f"history export {name}.{ending} --since 2h"))
            old, new = (content_of(site.folder / f"{name}.{ending}") for name in both)
            assert old == new, f"the {title} files differ"
            figures[f"{title} of an hour, s"] = (costs[1], None)
            figures[f"{title} of an hour, over the baseline"] = (costs[1] / costs[0], most)
    return figures


def content_of(file):
    """Return a CSV file, or the first sheet of a workbook."""
    if file.suffix == ".csv":
        return file.read_bytes()
    with zipfile.ZipFile(file) as workbook:
        return workbook.read("xl/worksheets/sheet1.xml")


def resend(folder, both, seed):
    figures = {}
    with Postgres() as database:
        for changed in (METRICS, CHANGED_METRICS):
            messages = [node_messages(seed, number, changed) for number in range(NODES)]
            with Site(folder / f"of_{changed}", both["candidate"], database) as site:
                began = site.drain()
                site.take(messages)
                delivered = site.drain()
                site.command("resend history --since 1h --yes")
                ratio = (site.drain() - delivered) / (delivered - began)
            figures[f"Resend of {changed} metrics a message, over intake and delivery"] = (ratio, 1)
    return figures


LOADS = {"flood": flood, "exports": exports, "resend": resend}


def main(arguments=None):
    parser = argparse.ArgumentParser(prog="bulk_work", description=__doc__)
    parser.add_argument("--beside", default="0.9.0", metavar="BUILD", help="a release, a git revision or a folder")
    parser.add_argument("--only", default=",".join(LOADS), metavar="LOADS", help="some of %(default)s")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seed", type=int, default=1, help="of the sensors' values")
    options = parser.parse_args(arguments)
    baseline = builds.find(RELEASES.get(options.beside, options.beside))
    both = {"baseline": baseline, "candidate": builds.find(builds.INSTALLED)}
    print("compiled:", *(builds.is_compiled(build) for build in both.values()), flush=True)
    status = 0
    for name in options.only.split(","):
        rounds = []
        for number in range(options.rounds):
            with tempfile.TemporaryDirectory(prefix="forebay-bench-") as folder:
                rounds.append(LOADS[name](Path(folder), both, 1000 * (options.seed + number)))
        medians = {text: statistics.median(one[text][0] for one in rounds) for text in rounds[0]}
        status |= judge([Goal(text, median, most=rounds[0][text][1]) for text, median in medians.items()])
    return status


if __name__ == "__main__":
    sys.exit(main())
