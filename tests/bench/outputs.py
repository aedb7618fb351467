"""Time a backlog into each database, beside an earlier release and mosquitto with Telegraf. Exits with 1 on a miss.

The contestants take turns, each with a new database, and each rate is the median of its rounds. A drain is timed from
the moment that its writer has connected to the broker, until the database has the last value.

"prepared" writes the same values as narrow rows or points, with the output's own statement or request, over two
connections, from batches that are already encoded.
It needs an idle machine: other load slows "prepared" most, and so flatters the output's share.
"""

import argparse
import concurrent.futures
import functools
import os
import re
import statistics
import sys
import tempfile
import time
from pathlib import Path
from typing import NamedTuple

from gateway.connectors.outputs.postgresql import schema
from gateway.connectors.outputs.postgresql.rows import Rows
from gateway.connectors.outputs.postgresql.statements import Statements
from sparkplug.datatypes import DataType
from sparkplug.model import Metric, Payload
from sparkplug.payload import encode
from sparkplug.topic import NodeId
from tests.bench import builds
from tests.bench.goals import Goal, judge
from tests.bench.peer_stack import PeerStack
from tests.support.peers.databases import Influx, Postgres
from tests.support.process.harness import process_cpu_s
from tests.support.sparkplug import messages as sparkplug
from tests.system.outputs.site import SESSION, OutputGateway, publish

RELEASE_0_6 = "ad2419c3"
VALUES, MACHINES = 20, 50
CONNECTIONS, BATCH_POINTS = 2, 5000
POLL_S, PATIENCE_S = 0.025, 900
START_MS = time.time_ns() // 10**6 - 86_400_000


class Drain(NamedTuple):
    rate: float  # values/s
    # only for an output
    peak_mb: float = 0
    live_s: float = 0  # until a live value is stored
    broker_us: float = 0  # CPU time for each value
    output_us: float = 0  # likewise, with its start


def readings(number):
    return {f"tag{index}": round(20.001 + index + number % 977 / 41, 3) for index in range(VALUES)}


def json_messages(count):
    for number in range(count):
        yield f"plant/press{number % MACHINES}/data", readings(number) | {"timestamp": START_MS + 10 * number}


def sparkplug_messages(count):
    """Each machine's first message is its birth."""
    for number in range(count):
        node, time_ms = NodeId("plant", f"press{number % MACHINES}"), START_MS + 10 * number
        is_birth = number < MACHINES
        metrics = [
            Metric(name if is_birth else None, alias, time_ms, DataType.Double, value)
            for alias, (name, value) in enumerate(readings(number).items(), 1)
        ]
        if is_birth:
            yield sparkplug.nbirth(time_ms, metrics=metrics, id=node)
        else:
            payload = Payload(time_ms, metrics, number // MACHINES % 256)
            yield sparkplug.topic("NDATA", id=node), encode(payload, with_datatypes=False)


def moment_of(has_happened):
    """Poll at a steady pace, which ``wait_for`` does not, and return the monotonic time."""
    deadline = time.monotonic() + PATIENCE_S
    while not has_happened():
        assert time.monotonic() < deadline, "the drain does not go on"
        time.sleep(POLL_S)
    return time.monotonic()


def prepared(database, count):
    points = [
        f",topic=plant/press{number % MACHINES}/data,metric={name} value={value},quality=192i "
        f"{(START_MS + 10 * number) * 10**6}\n".encode()
        for number in range(count)
        for name, value in readings(number).items()
    ]
    batches = [points[start : start + BATCH_POINTS] for start in range(0, len(points), BATCH_POINTS)]
    if database.type == "influxdb":
        batches = [b"history_values".join([b"", *batch]) for batch in batches]

        def write(own):
            for body in own:
                assert database.request("/write", body, db="plant")[0] == 204
    else:
        names = schema.Names("forebay_values")
        statements, rows = Statements(names, True), [Rows(batch, "bench") for batch in batches]
        batches = [{"count": len(some), **some.arrays(statements.columns)} for some in rows]
        with database.connect() as connection:
            connection.execute(schema.create_partitioned(names, with_sets=False))
            connection.execute(statements.add_tags(), rows[0].tag_arrays())

        def write(own):
            with database.connect() as connection:
                for arrays in own:
                    connection.execute(statements.write(has_receipt=False, may_exist=False), arrays)

    began = time.monotonic()
    with concurrent.futures.ThreadPoolExecutor(CONNECTIONS) as pool:
        list(pool.map(write, [batches[lane::CONNECTIONS] for lane in range(CONNECTIONS)]))
    return Drain(len(points) / (time.monotonic() - began))


def stored_values(database):
    if database.type == "postgresql":
        return database.query("SELECT count(value) FROM forebay_values")[0][0]
    if database.has_fields:
        (counts,) = database.query("SELECT count(*) FROM history_fields")
        return sum(number for column, number in counts.items() if column != "time")
    return sum(row["count"] for row in database.query("SELECT count(value) FROM history_values"))


def output(database, count, build=None, messages=json_messages, has_fields=False):
    database.has_fields = has_fields
    with tempfile.TemporaryDirectory() as folder, OutputGateway(Path(folder), build=build) as site:
        site.add_output(database, "-t 'spBv1.0/#' --json")
        site.run("output pause history")
        site.publish(messages(count))
        with concurrent.futures.ThreadPoolExecutor(1) as pool:  # the drain may begin before the command has ended
            resumed = pool.submit(site.run, "output resume history")

            def has_begun():
                if resumed.done():
                    resumed.result()  # raises if the command has failed
                return site.ask("session", client_id=SESSION)["inflight"] or site.queued() < count

            began = moment_of(has_begun)
            broker_s = site.broker.cpu_s()
            seconds = moment_of(lambda: not site.queued()) - began
            resumed.result()
        pid, values = site.status()["pid"], count * VALUES
        broker_s, output_s = site.broker.cpu_s() - broker_s, process_cpu_s(pid)
        assert stored_values(database) == values
        began = time.monotonic()
        site.publish([("plant/live", {"speed": 1.5})])
        live_s = moment_of(lambda: not site.queued()) - began
        peak_kb = int(re.findall(r"VmHWM:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())[0])
        return Drain(values / seconds, peak_kb * 1024 / 1e6, live_s, broker_s / values * 1e6, output_s / values * 1e6)


def through_telegraf(database, count, messages=json_messages):
    with PeerStack(database) as peer:
        publish(peer.broker.port, messages(count))
        written = peer.message_counter()
        peer.start_telegraf(f"metric_batch_size = {BATCH_POINTS}\nmetric_buffer_limit = 2000000")
        began = moment_of(peer.is_connected)
        # Telegraf holds an incomplete last batch until its next flush, which would count against it.
        wanted = count - BATCH_POINTS if count > 2 * BATCH_POINTS else count
        seconds = moment_of(lambda: written() >= wanted) - began
        return Drain(min(written(), count) * VALUES / seconds)


def contestants(earlier):
    """Return the server and the way to fill it, by name."""
    found = {}
    for server, title in ((Influx, "InfluxDB"), (Postgres, "PostgreSQL")):
        found[title] = server, output
        if earlier is not None:
            found[f"{title}, earlier"] = server, functools.partial(output, build=earlier)
        found[f"{title}, Sparkplug"] = server, functools.partial(output, messages=sparkplug_messages)
        found[f"{title}, prepared"] = server, prepared
        found[f"{title}, Telegraf"] = server, through_telegraf
    found["InfluxDB, fields"] = Influx, functools.partial(output, has_fields=True)
    return found


def measure(ways, count, rounds):
    """Return the median of each figure, by name."""
    runs = {name: [] for name in ways}
    for _ in range(rounds):
        for name, (server, drain) in ways.items():
            with server() as database:
                run = drain(database, count)
            cpu = f"; CPU µs a value: broker {run.broker_us:.2f}, output {run.output_us:.2f}" if run.peak_mb else ""
            print(f"  {name}: {run.rate:,.0f} values/s{cpu}", file=sys.stderr, flush=True)
            runs[name].append(run)
    return {name: Drain(*map(statistics.median, zip(*found, strict=True))) for name, found in runs.items()}


def goals_of(drains, earlier):
    ratios = [
        (f"Drain into InfluxDB, over the rate of {earlier}", "InfluxDB", "InfluxDB, earlier", 1.6),
        ("Drain into InfluxDB, over mosquitto with Telegraf", "InfluxDB", "InfluxDB, Telegraf", 0.9),
        ("The same with --layout fields", "InfluxDB, fields", "InfluxDB, Telegraf", 2),
        ("Drain into PostgreSQL, over mosquitto with Telegraf", "PostgreSQL", "PostgreSQL, Telegraf", None),
        (f"Drain into PostgreSQL, over the rate of {earlier}", "PostgreSQL", "PostgreSQL, earlier", 1.3),
        *(
            (f"{name}: share of the prepared rate", name, name.partition(",")[0] + ", prepared", 0.5)
            for name in ("InfluxDB", "InfluxDB, Sparkplug", "PostgreSQL", "PostgreSQL, Sparkplug")
        ),
    ]
    goals = [Goal(f"{name}: values/s", drain.rate) for name, drain in drains.items()]
    for text, own, other, least in ratios:
        if own in drains and other in drains:
            goals.append(Goal(text, drains[own].rate / drains[other].rate, least=least))
    outputs = [drain for name, drain in drains.items() if drain.peak_mb and not name.endswith("earlier")]
    if outputs:
        goals.append(Goal("Peak RSS of an output, MB", max(drain.peak_mb for drain in outputs), most=60))
        goals.append(Goal("Seconds until a live value is stored", max(drain.live_s for drain in outputs), most=1))
    return goals


def main(arguments):
    parser = argparse.ArgumentParser(prog="outputs", description=__doc__)
    parser.add_argument("messages", nargs="?", type=int, default=60_000, help=f"of {VALUES} values (%(default)s)")
    parser.add_argument("--rounds", type=int, default=3, help="(%(default)s)")
    parser.add_argument("--beside", default=RELEASE_0_6, metavar="BUILD", help="a git revision, a folder or '' (0.6.0)")
    parser.add_argument("--all", action="store_true", help="also Sparkplug, and prepared batches")
    parser.add_argument("--only", default="", metavar="PATTERN", help="of the names, such as 'fields|Telegraf'")
    options = parser.parse_args(arguments)
    try:
        earlier = builds.find(options.beside) if options.beside else None
    except builds.BuildError as error:
        parser.error(str(error))
    if (load := os.getloadavg()[0]) > 1:
        print(f"The load average is {load:.1f}, so the figures below are unreliable.", flush=True)
    for build in (builds.find(builds.INSTALLED), earlier):
        if build and not builds.is_compiled(build):
            print(f"{build} is INTERPRETED.", flush=True)
    ways = {
        name: way
        for name, way in contestants(earlier).items()
        if re.search(options.only, name) and (options.all or not name.endswith(("Sparkplug", "prepared")))
    }
    drains = measure(ways, options.messages, options.rounds)
    return judge(goals_of(drains, "0.6.0" if options.beside == RELEASE_0_6 else options.beside))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
