"""Measure the memory of many Modbus PLCs, and how long a reload blocks the broker.

Each input polls 200 tags of libmodbus every 10 s, for a subscriber that is offline. The web UI is off. For each
reload, one input is changed. A block is the CPU time of the broker's main thread between two answers to an MQTT ping.
"""

import itertools
import statistics
import tempfile
import time
from pathlib import Path

from tests.bench.comparison import Benchmark, Figure, in_turns
from tests.bench.process_tree import pss_mb
from tests.support.mqtt.wire import Wire
from tests.support.peers.plc import Libmodbus
from tests.system.inputs.many_plcs import ManyPlcs

PLCS, TAGS, RELOADS = 50, 200, 3
PINGS_AFTER_RELOAD = 100  # for the work that follows it


def tags_of(plc):
    lines = [f"P{plc}T{at},{40001 + at % 50},uint16,{10 + at // 50}\n" for at in range(TAGS)]
    return "".join(["name,address,type,unit_id\n", *lines])


def reload_block_ms(broker):
    thread = Path(f"/proc/{broker.pid}/task/{broker.pid}/schedstat")
    times_ns, reloads = [], broker.log().count("reload")
    with Wire.connect(broker.port, "pinger", timeout=60) as client:

        def ping():
            client.ping()
            time.sleep(0.002)
            times_ns.append(int(thread.read_text().split()[0]))

        ping()
        broker.hangup()
        while broker.log().count("reload") == reloads:
            ping()
        for _ in range(PINGS_AFTER_RELOAD):
            ping()
    assert "configuration is unchanged" not in broker.log(), broker.log()
    return max(after - before for before, after in itertools.pairwise(times_ns)) / 1e6


def measure(build):
    with (
        tempfile.TemporaryDirectory() as folder,
        Libmodbus(Path(folder, "modbus")) as server,
        ManyPlcs(Path(folder)) as site,
    ):
        plcs = {f"plc{at}": {"address": server.address, "interval": "10s", "tags": tags_of(at)} for at in range(PLCS)}
        site.use_build(build)
        site.declare(plcs)
        with Wire.connect(site.broker.port, "historian", clean=False, timeout=60) as historian:
            historian.subscribe(("inputs/#", 1))
        costs = []
        for _ in range(RELOADS):
            site.deliver(plcs, TAGS)
            memory = pss_mb(site.broker.pid)
            site.config.write_text(site.config.read_text().replace("P0T0", "P0T0x"))
            costs.append((memory, reload_block_ms(site.broker)))
        assert not any(row["failed_tags"] for row in site.inputs().values())
    memory, block_ms = map(statistics.median, zip(*costs, strict=True))
    return {"pss_mb": memory, "block_ms": block_ms}


FIGURES = [
    Figure("pss_mb", "Memory of all processes (PSS), MB", 150),
    Figure("block_ms", "Longest block of a reload, CPU ms", noise=50),
]
BENCHMARKS = [Benchmark("many-plcs", in_turns(measure), FIGURES, rounds=1)]
