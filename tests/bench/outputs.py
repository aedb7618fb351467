"""Time a backlog into InfluxDB, beside mosquitto with Telegraf.

Each contestant gets a new database. A drain is timed from the moment that its writer has connected to the broker,
until the database has the last value.
"""

import concurrent.futures
import functools
import re
import tempfile
import time
from pathlib import Path

from tests.bench.comparison import PEER, Benchmark, Figure, in_turns
from tests.bench.peer_stack import STACK_NAME, PeerStack
from tests.support.peers.databases import Influx
from tests.system.outputs.site import SESSION, OutputGateway, publish

MESSAGES, VALUES, MACHINES = 40_000, 20, 50
BATCH_POINTS = 5000
POLL_S, PATIENCE_S = 0.025, 900
START_MS = time.time_ns() // 10**6 - 86_400_000


def readings(number):
    return {f"tag{index}": round(20.001 + index + number % 977 / 41, 3) for index in range(VALUES)}


def json_messages(count):
    for number in range(count):
        yield f"plant/press{number % MACHINES}/data", readings(number) | {"timestamp": START_MS + 10 * number}


def moment_of(has_happened):
    """Poll at a steady pace, which ``wait_for`` does not, and return the monotonic time."""
    deadline = time.monotonic() + PATIENCE_S
    while not has_happened():
        assert time.monotonic() < deadline, "the drain does not go on"
        time.sleep(POLL_S)
    return time.monotonic()


def stored_values(database):
    if database.type == "postgresql":
        return database.query("SELECT count(value) FROM forebay_values")[0][0]
    if database.has_fields:
        (counts,) = database.query("SELECT count(*) FROM history_fields")
        return sum(number for column, number in counts.items() if column != "time")
    return sum(row["count"] for row in database.query("SELECT count(value) FROM history_values"))


def output(build, has_fields):
    with (
        Influx() as database,
        tempfile.TemporaryDirectory() as folder,
        OutputGateway(Path(folder), build=build) as site,
    ):
        database.has_fields = has_fields
        site.add_output(database)
        site.run("output pause history")
        site.publish(json_messages(MESSAGES))
        with concurrent.futures.ThreadPoolExecutor(1) as pool:  # the drain may begin before the command has ended
            resumed = pool.submit(site.run, "output resume history")

            def has_begun():
                if resumed.done():
                    resumed.result()  # raises if the command has failed
                return site.ask("session", client_id=SESSION)["inflight"] or site.queued() < MESSAGES

            began = moment_of(has_begun)
            seconds = moment_of(lambda: not site.queued()) - began
            resumed.result()
        assert stored_values(database) == MESSAGES * VALUES
        status = Path(f"/proc/{site.status()['pid']}/status").read_text()
        peak_kb = int(re.findall(r"VmHWM:\s+(\d+)", status)[0])
        return {"rate": MESSAGES * VALUES / seconds, "peak_mb": peak_kb * 1024 / 1e6}


def through_telegraf(server, messages):
    """``server`` is the class of the database. Each message has ``VALUES`` values."""
    count = len(messages)
    with server() as database, PeerStack(database) as peer:
        publish(peer.broker.port, messages)
        written = peer.message_counter()
        peer.start_telegraf(f"metric_batch_size = {BATCH_POINTS}\nmetric_buffer_limit = 2000000")
        began = moment_of(peer.is_connected)
        # Telegraf holds an incomplete last batch until its next flush, which would count against it.
        seconds = moment_of(lambda: written() >= count - BATCH_POINTS) - began
        return {"rate": min(written(), count) * VALUES / seconds}


def drain_rate(over_peer):
    return Figure("rate", "Values/s out of a backlog", over_peer, PEER, is_rate=True)


def benchmark_of(name, has_fields, figures):
    def peer():
        return through_telegraf(Influx, list(json_messages(MESSAGES)))

    return Benchmark(name, in_turns(functools.partial(output, has_fields=has_fields), peer), figures, STACK_NAME)


BENCHMARKS = [
    benchmark_of("influxdb", False, [drain_rate(0.9), Figure("peak_mb", "Peak memory of the output (RSS), MB", 60)]),
    benchmark_of("influxdb-fields", True, [drain_rate(2)]),
]
