"""Drain backlogs into new PostgreSQL tables.

Each run has a new server and a new gateway. The machines' first messages create the tables and the sets, and are not
measured. The bytes are the growth of the database. The CPU time is that of the broker, the output and the server
during the drain.
"""

import contextlib
import functools
import os
import random
import tempfile
import time
from pathlib import Path

from sparkplug.datatypes import DataType
from sparkplug.model import Metric, Payload
from sparkplug.payload import encode
from sparkplug.topic import NodeId
from tests.bench.comparison import RELEASE, Benchmark, Figure, in_turns
from tests.bench.outputs import VALUES, drain_rate, moment_of, through_telegraf
from tests.bench.peer_stack import STACK_NAME
from tests.support.peers.databases import Postgres
from tests.support.process.harness import process_cpu_s
from tests.support.sparkplug import messages as sparkplug
from tests.system.outputs.site import SESSION, OutputGateway

MACHINES, PERIOD_MS = 35, 5000
FIRST_MESSAGES = 50 * MACHINES
METRICS, CHANCE_OF_CHANGE = 40, 0.15  # of a Sparkplug node
TAG_NAME, DIGITS = "Station {} actual value", 6


def turns(count):
    """Yield the machine, the number of its message, and the time."""
    first_ms = time.time_ns() // 10**6 - (count // MACHINES + 1) * PERIOD_MS
    for number in range(count):
        turn, machine = divmod(number, MACHINES)
        yield machine, turn, first_ms + turn * PERIOD_MS + machine


def json_messages(values, count):
    """Yield the topic, the payload and the number of its values."""
    chance = random.Random(1)
    for machine, _, time_ms in turns(count):
        readings = {TAG_NAME.format(tag): round(chance.uniform(0, 300), DIGITS) for tag in range(values)}
        yield f"plant/press{machine}/data", readings | {"timestamp": time_ms}, values


def sparse_messages(count):
    chance = random.Random(1)
    for machine, turn, time_ms in turns(count):
        node = NodeId("plant", f"press{machine}")
        changed = [tag for tag in range(METRICS) if not turn or chance.random() < CHANCE_OF_CHANGE] or [0]
        metrics = [
            Metric(
                None if turn else TAG_NAME.format(tag),
                tag + 1,
                time_ms,
                DataType.Double,
                round(chance.uniform(0, 300), DIGITS),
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


def output(make_messages, count, build):
    messages = list(make_messages(FIRST_MESSAGES + count))
    first, backlog = messages[:FIRST_MESSAGES], messages[FIRST_MESSAGES:]
    values = sum(count for _, _, count in backlog)
    with (
        Postgres() as database,
        tempfile.TemporaryDirectory() as folder,
        OutputGateway(Path(folder), build=build) as site,
    ):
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
        return {
            "rate": values / seconds,
            "bytes": (size_of(database) - size) / values,
            "cpu_us": (sum(after) - sum(before)) / values * 1e6,
        }


def benchmark_of(name, make_messages, count, bytes_max, cpu_over_release):
    figures = [
        Figure("bytes", "Bytes of a value", bytes_max),
        Figure("cpu_us", "CPU µs per value", cpu_over_release, RELEASE),
    ]
    return Benchmark(name, in_turns(functools.partial(output, make_messages, count)), figures)


def telegraf_drain():
    return through_telegraf(Postgres, [message[:2] for message in json_messages(VALUES, 30_000)])


BENCHMARKS = [
    benchmark_of("table-json-8", functools.partial(json_messages, 8), 40_000, 30, 1),
    benchmark_of("table-json-30", functools.partial(json_messages, 30), 25_000, 15, None)._replace(rounds=1),
    benchmark_of("table-sparkplug", sparse_messages, 25_000, 60, 1),
    benchmark_of("table-json-1", functools.partial(json_messages, 1), 40_000, None, 1),
]
_own_drain = functools.partial(output, functools.partial(json_messages, VALUES), 30_000)
BESIDE_TELEGRAF = [Benchmark("postgresql", in_turns(_own_drain, telegraf_drain), [drain_rate(1)], STACK_NAME)]
