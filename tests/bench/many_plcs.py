"""Measure the memory of many Modbus PLCs, and how long a reload blocks the broker. Exits with 1 on a miss.

Each input polls 200 tags of libmodbus every 10 s, for a subscriber that is offline. The web UI is off. In each round,
one input is changed. A block is the CPU time of the broker's main thread between two answers to an MQTT ping.
"""

import argparse
import itertools
import statistics
import sys
import tempfile
import time
from pathlib import Path
from typing import NamedTuple

from tests.bench import builds
from tests.bench.goals import Goal, judge
from tests.bench.process_tree import pss_mb
from tests.support.mqtt.wire import Wire
from tests.support.peers.plc import Libmodbus
from tests.system.inputs.many_plcs import ManyPlcs

RELEASE_0_7 = "4fa8f488"
PLCS, TAGS = 50, 200
PINGS_AFTER_RELOAD = 100  # for the work that follows it


class Cost(NamedTuple):
    pss_mb: float
    block_ms: float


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


def measure(build, count, rounds):
    if not builds.is_compiled(build):
        print(f"{build} is INTERPRETED.", flush=True)
    with (
        tempfile.TemporaryDirectory() as folder,
        Libmodbus(Path(folder, "modbus")) as server,
        ManyPlcs(Path(folder)) as site,
    ):
        plcs = {f"plc{at}": {"address": server.address, "interval": "10s", "tags": tags_of(at)} for at in range(count)}
        site.broker.root = build
        site.declare(plcs)
        with Wire.connect(site.broker.port, "historian", clean=False, timeout=60) as historian:
            historian.subscribe(("inputs/#", 1))
        costs = []
        for _ in range(rounds):
            site.deliver(plcs, TAGS)
            memory = pss_mb(site.broker.pid)
            site.config.write_text(site.config.read_text().replace("P0T0", "P0T0x"))
            costs.append(Cost(memory, reload_block_ms(site.broker)))
            print(f"  {build}: {costs[-1]}", file=sys.stderr, flush=True)
        assert not any(row["failed_tags"] for row in site.inputs().values())
    return Cost(*map(statistics.median, zip(*costs, strict=True)))


def main(arguments):
    parser = argparse.ArgumentParser(prog="many_plcs", description=__doc__)
    parser.add_argument("plcs", nargs="?", type=int, default=PLCS, help="(%(default)s)")
    parser.add_argument("--rounds", type=int, default=3, help="(%(default)s)")
    parser.add_argument("--beside", default=RELEASE_0_7, metavar="BUILD", help="a git revision, a folder or '' (0.7.0)")
    options = parser.parse_args(arguments)
    own = measure(builds.find(builds.INSTALLED), options.plcs, options.rounds)
    goals = [
        Goal(f"{options.plcs} Modbus PLCs: PSS, MB", own.pss_mb, most=150 if options.plcs <= PLCS else None),
        Goal("Longest block of a reload, ms", own.block_ms),
    ]
    if options.beside:
        earlier = measure(builds.find(options.beside), options.plcs, options.rounds)
        goals.append(Goal("The same over the earlier build", own.block_ms / earlier.block_ms, most=0.25))
        goals.append(Goal("PSS of the earlier build, MB", earlier.pss_mb))
    return judge(goals)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
