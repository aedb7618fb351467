"""Measure the CPU time of a flood, of exports and of a Sparkplug resend."""

import functools
import json
import resource
import shlex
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
from tests.bench.comparison import OWN, RELEASE, Benchmark, Figure, in_turns
from tests.bench.outputs import stored_values
from tests.bench.plant.sensors import METRICS, SIGNALS, Sensors
from tests.bench.process_tree import own_cpu_s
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
        super().__init__(folder)
        self.broker.root, self.broker.cli = build, True
        self.broker.settings["board"] = "pi-4"
        (folder / "password").write_text(PASSWORD)
        url = database.url() if database else f"postgresql://127.0.0.1:{free_port()}"
        server = f"{url} --database plant {Postgres.login}"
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


def buffers(count, interval_ms):
    """Return the JSON messages that each device has buffered during the last hour."""
    first = utc_ms() - HOUR_MS
    devices = []
    for number in range(DEVICES):
        sensors, messages = Sensors(number), []
        for step in range(count):
            values = {SIGNALS[at][0]: round(sensors.read(at), 4) for at in range(VALUES)}
            payload = json.dumps({"timestamp": first + step * interval_ms + number, **values})
            messages.append((f"plant/pump{number}/data", payload.encode()))
        devices.append(messages)
    return devices


def node_messages(number, changed):
    """Return a node's birth, and data of which each message has so many metrics by their aliases."""
    sensors, node, first = Sensors(number), NodeId("Plant", f"node{number}"), utc_ms() - HOUR_MS // 2
    defined = [Metric(f"Pump/Signal {at}", at + 1, first, DataType.Float, sensors.read(at)) for at in range(METRICS)]
    messages = [sparkplug.nbirth(first, metrics=defined, id=node)]
    for step in range(1, NODE_MESSAGES):
        time_ms = first + 1000 * step
        chosen = sensors.some(changed)
        metrics = [Metric(None, at + 1, time_ms, DataType.Float, sensors.read(at)) for at in chosen]
        messages.append((sparkplug.topic("NDATA", id=node), encode(Payload(time_ms, metrics, step % 256))))
    return messages


def flood(build):
    messages = buffers(FLOOD_MESSAGES, 1000)
    with tempfile.TemporaryDirectory() as folder, Site(Path(folder), build) as site:
        before = own_cpu_s(site.broker.pid)
        site.take(messages)
        time.sleep(FLUSH_S)
        cpu_s = own_cpu_s(site.broker.pid) - before
        status = site.ask("status")
        assert status["queue"]["messages"] + status["inflight"] == DEVICES * FLOOD_MESSAGES
    return {"cpu_us": cpu_s / DEVICES / FLOOD_MESSAGES * 1e6}


def exports(builds):
    """All builds export the same history, which the earliest build has written."""
    found = {name: {} for name in builds}
    with tempfile.TemporaryDirectory() as folder, Site(Path(folder), builds.get(RELEASE, builds[OWN])) as site:
        site.take(buffers(EXPORT_MESSAGES, 10_000))
        time.sleep(FLUSH_S)
        for ending in ("csv", "xlsx"):
            for name, build in builds.items():
                site.broker.root = build
                found[name][ending] = site.command(f"history export {name}.{ending} --since 2h")
            contents = {content_of(site.folder / f"{name}.{ending}") for name in builds}
            assert len(contents) == 1, f"the {ending} files differ"
    return found


def content_of(file):
    """Return a CSV file, or the first sheet of a workbook."""
    if file.suffix == ".csv":
        return file.read_bytes()
    with zipfile.ZipFile(file) as workbook:
        return workbook.read("xl/worksheets/sheet1.xml")


def resend(changed, build):
    messages = [node_messages(number, changed) for number in range(NODES)]
    with Postgres() as database, tempfile.TemporaryDirectory() as folder, Site(Path(folder), build, database) as site:
        began = site.drain()
        site.take(messages)
        delivered = site.drain()
        rows = stored_values(database)
        site.command("resend history --since 1h --yes")
        resend_s = site.drain() - delivered
        assert stored_values(database) == rows
    return {"cpu_us": resend_s / NODES / NODE_MESSAGES * 1e6, "share": resend_s / (delivered - began)}


def resend_benchmark(changed):
    figures = [Figure("cpu_us", "CPU µs per message"), Figure("share", "Over the intake and the first delivery", 1)]
    return Benchmark(f"resend-{changed}", in_turns(functools.partial(resend, changed)), figures, rounds=1)


EXPORT_FIGURES = [Figure("csv", "CPU s as CSV", 1, RELEASE), Figure("xlsx", "CPU s as a workbook", 1, RELEASE)]
BENCHMARKS = [
    Benchmark("flood", in_turns(flood), [Figure("cpu_us", "CPU µs per message", 1, RELEASE)], rounds=1),
    Benchmark("export", exports, EXPORT_FIGURES, rounds=1),
    resend_benchmark(METRICS),
    resend_benchmark(CHANGED_METRICS),
]
