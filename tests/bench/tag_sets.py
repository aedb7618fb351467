"""Drain backlogs into new PostgreSQL tables, beside 0.9.0 and mosquitto with Telegraf. Exits with 1 on a miss.

Each run has a new server and a new gateway, and each figure is the median of its rounds. The machines' first messages
create the tables and the sets, and are not measured. The bytes are the growth of the database. The CPU time is that of
the broker, the output and the server during the drain.
"""

import argparse
import contextlib
import functools
import itertools
import os
import random
import statistics
import sys
import tempfile
import time
from pathlib import Path
from typing import NamedTuple

from sparkplug.datatypes import DataType
from sparkplug.model import Metric, Payload
from sparkplug.payload import encode
from sparkplug.topic import NodeId
from tests.bench import builds
from tests.bench.goals import Goal, judge
from tests.bench.outputs import moment_of, through_telegraf
from tests.compat.release import RELEASES
from tests.support.peers.databases import Postgres
from tests.support.process.harness import process_cpu_s
from tests.support.sparkplug import messages as sparkplug
from tests.system.outputs.site import SESSION, OutputGateway

FIRST_MESSAGES = 50  # of each machine


class Plant(NamedTuple):
    machines: int
    period_ms: int  # of each machine
    name: str  # of a tag, with {} for its number
    digits: int  # of a number, after its point
    changes: list[float]  # the chance of each Sparkplug metric to be in a message


PLANTS = {
    "usual": Plant(50, 1000, "tag{}", 3, [1] * 4 + [0.2] * 8 + [0.02] * 18 + [0] * 10),
    "other": Plant(35, 5000, "Station {} actual value", 6, [0.15] * 40),
}


class Run(NamedTuple):
    rate: float  # values/s
    bytes: float = 0  # this and the next for each value
    broker_us: float = 0
    output_us: float = 0
    server_us: float = 0

    @property
    def cpu_us(self):
        return self.broker_us + self.output_us + self.server_us


def turns(plant, count):
    """Yield the machine, the number of its message, and the time."""
    first_ms = time.time_ns() // 10**6 - (count // plant.machines + 1) * plant.period_ms
    for number in range(count):
        turn, machine = divmod(number, plant.machines)
        yield machine, turn, first_ms + turn * plant.period_ms + machine


def json_messages(values, plant, count):
    """Yield the topic, the payload and the number of its values."""
    chance = random.Random(1)
    for machine, _, time_ms in turns(plant, count):
        readings = {plant.name.format(tag): round(chance.uniform(0, 300), plant.digits) for tag in range(values)}
        yield f"plant/press{machine}/data", readings | {"timestamp": time_ms}, values


def sparse_messages(plant, count):
    chance = random.Random(1)
    for machine, turn, time_ms in turns(plant, count):
        node = NodeId("plant", f"press{machine}")
        changed = [tag for tag, share in enumerate(plant.changes) if not turn or chance.random() < share] or [0]
        metrics = [
            Metric(
                None if turn else plant.name.format(tag),
                tag + 1,
                time_ms,
                DataType.Double,
                round(chance.uniform(0, 300), plant.digits),
            )
            for tag in changed
        ]
        if turn:
            payload = encode(Payload(time_ms, metrics, turn % 256), with_datatypes=False)
            yield sparkplug.topic("NDATA", id=node), payload, len(metrics)
        else:
            yield *sparkplug.nbirth(time_ms, metrics=metrics, id=node), len(metrics)


def server_cpu_s(database):
    """Include the processes that have ended."""
    pid = database.process.pid
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    seconds = sum(map(int, fields[11:15])) / os.sysconf("SC_CLK_TCK")
    for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split():
        with contextlib.suppress(OSError):
            seconds += process_cpu_s(int(child))
    return seconds


def size_of(database):
    return database.query("SELECT pg_database_size('plant')")[0][0]


def output(database, messages, first_count, build):
    first, backlog = messages[:first_count], messages[first_count:]
    values = sum(count for _, _, count in backlog)
    with tempfile.TemporaryDirectory() as folder, OutputGateway(Path(folder), build=build) as site:
        site.add_output(database, "-t 'spBv1.0/#' --json")
        site.publish(message[:2] for message in first)
        site.drains()
        site.run("output pause history")
        size = size_of(database)
        site.publish(message[:2] for message in backlog)
        site.config.write_text(site.config.read_text().replace("paused = true", "paused = false"))
        site.ask("reload")
        began = moment_of(lambda: site.ask("session", client_id=SESSION)["inflight"] or site.queued() < len(backlog))
        pid = site.status()["pid"]
        before = site.broker.cpu_s(), process_cpu_s(pid), server_cpu_s(database)
        seconds = moment_of(lambda: not site.queued()) - began
        after = site.broker.cpu_s(), process_cpu_s(pid), server_cpu_s(database)
        [(stored,)] = database.query("SELECT count(value) FROM forebay_values")
        assert stored == sum(count for _, _, count in messages)
        cpu_us = [(end - start) / values * 1e6 for start, end in zip(before, after, strict=True)]
        return Run(values / seconds, (size_of(database) - size) / values, *cpu_us)


def contestants(plant, scale, earlier):
    """Return the way to fill a server, by name."""
    first_count = FIRST_MESSAGES * plant.machines
    kinds = {
        "8 values": (functools.partial(json_messages, 8), 40_000, True),
        "30 values": (functools.partial(json_messages, 30), 25_000, False),
        "sparse": (sparse_messages, 25_000, True),
        "1 value": (functools.partial(json_messages, 1), 40_000, True),
        "20 values": (functools.partial(json_messages, 20), 30_000, False),
    }
    found = {}
    for name, (make, count, is_compared) in kinds.items():
        messages = list(make(plant, first_count + int(count * scale)))
        found[name] = functools.partial(output, messages=messages, first_count=first_count, build=None)
        if is_compared and earlier is not None:
            found[f"{name}, earlier"] = functools.partial(found[name], build=earlier)
    same = [message[:2] for message in messages[first_count:]]
    found["20 values, Telegraf"] = lambda database: Run(through_telegraf(database, len(same), lambda _: same).rate)
    return found


def measure(ways, rounds):
    runs = {name: [] for name in ways}
    for _, (name, drain) in itertools.product(range(rounds), ways.items()):
        with Postgres() as database:
            run = drain(database)
        cpu = f"µs a value: broker {run.broker_us:.2f}, output {run.output_us:.2f}, server {run.server_us:.2f}"
        details = f"; {run.bytes:.1f} bytes; {cpu}" if run.bytes else ""
        print(f"  {name}: {run.rate:,.0f} values/s{details}", file=sys.stderr, flush=True)
        runs[name].append(run)
    return runs


def goals_of(runs, earlier):
    figures = [  # the text, the contestant and its figure, the one that it is divided by, and the target
        ("Bytes of a value, 8 in a message", "8 values", "bytes", "", {"most": 30}),
        ("The same, 30 in a message", "30 values", "bytes", "", {"most": 15}),
        ("The same, Sparkplug that sends only changes", "sparse", "bytes", "", {"most": 60}),
        (f"CPU time for JSON of 8 values, over {earlier}", "8 values", "cpu_us", "earlier", {"most": 0.45}),
        ("The same for sparse Sparkplug", "sparse", "cpu_us", "earlier", {"most": 1}),
        ("The same for single values", "1 value", "cpu_us", "earlier", {"most": 1}),
        ("Drain of 20 values a message, over mosquitto with Telegraf", "20 values", "rate", "Telegraf", {"least": 1}),
    ]

    def median(name, figure):
        return statistics.median(getattr(run, figure) for run in runs[name])

    return [
        Goal(text, median(name, figure) / (median(f"{name}, {other}", figure) if other else 1), **target)
        for text, name, figure, other, target in figures
        if name in runs and (not other or f"{name}, {other}" in runs)
    ]


def main(arguments):
    parser = argparse.ArgumentParser(prog="tag_sets", description=__doc__)
    parser.add_argument("--rounds", type=int, default=3, help="(%(default)s)")
    parser.add_argument("--data", choices=PLANTS, default="usual", help="the plant; 'other' was not used for tuning")
    parser.add_argument("--scale", type=float, default=1, help="multiplies the number of messages")
    parser.add_argument("--beside", default="0.9.0", metavar="BUILD", help="a release, a git revision, a folder or ''")
    parser.add_argument("--only", default="", metavar="WORDS", help="of the names, such as 'sparse,8 values'")
    options = parser.parse_args(arguments)
    try:
        earlier = builds.find(RELEASES.get(options.beside, options.beside)) if options.beside else None
    except builds.BuildError as error:
        parser.error(str(error))
    if (load := os.getloadavg()[0]) > 1:
        print(f"The load average is {load:.1f}, so the rates below are unreliable.", flush=True)
    for build in (builds.find(builds.INSTALLED), earlier):
        if build and not builds.is_compiled(build):
            print(f"{build} is INTERPRETED.", flush=True)
    ways = contestants(PLANTS[options.data], options.scale, earlier)
    chosen = {name: way for name, way in ways.items() if any(word in name for word in options.only.split(","))}
    return judge(goals_of(measure(chosen, options.rounds), options.beside))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
