"""Measure what a source's tag table costs the broker, on the way to a database. Exits with 1 on a miss.

One gateway's sources have no table, and another's name and scale every value. With --beside, a third runs another
build. All get the same messages in short turns, so that a change in the machine's speed affects each. Only the broker's
process is counted.
"""

import argparse
import contextlib
import json
import random
import statistics
import sys
import tempfile
import time
from pathlib import Path

from tests.bench import builds
from tests.bench.goals import Goal, judge
from tests.bench.outputs import stored_values
from tests.bench.process_tree import cpu_s
from tests.support.peers.databases import Influx
from tests.support.sparkplug import spb_bytes as spb
from tests.system.outputs.site import OutputGateway

DEVICES, VALUES = 20, 20
TURN = 500  # messages
TABLE = "name,address,scale,offset,unit\n" + "".join(f"Zone{at},ai{at},0.1,-40,bar\n" for at in range(VALUES))
WITH_TABLE_MAX, WITHOUT_TABLE_MAX = 1.3, 1.05


class Line:
    """The messages of JSON devices or of Sparkplug nodes. Each has a later time than the one before."""

    def __init__(self, is_sparkplug):
        self._is_sparkplug, self._noise = is_sparkplug, random.Random(1)
        self._first_ms, self.sent = time.time_ns() // 10**6 - 60_000, 0

    def declarations(self, table):
        subject = 'node = "plant/device{}"' if self._is_sparkplug else 'topic = "plant/device{}/#"'
        tags = f"tags = {json.dumps(table)}\n" if table else ""
        return "".join(
            f'\n[[source]]\nname = "device{number}"\n{subject.format(number)}\nsilence = "never"\n{tags}'
            for number in range(DEVICES)
        )

    def messages(self, count):
        made = [self._message(*divmod(self.sent + at, DEVICES)) for at in range(count)]
        self.sent += count
        return made

    def _message(self, turn, device):
        time_ms = self._first_ms + 10 * turn
        if not self._is_sparkplug:
            values = {f"ai{at}": round(self._noise.gauss(500, 30), 1) for at in range(VALUES)}
            return f"plant/device{device}/data", {"timestamp": time_ms, **values}
        metrics = [spb.metric("" if turn else f"ai{at}", self._noise.randrange(1000), at + 1) for at in range(VALUES)]
        if turn == 0:
            return f"spBv1.0/plant/NBIRTH/device{device}", spb.nbirth(0, 0, time_ms, *metrics)
        return f"spBv1.0/plant/NDATA/device{device}", spb.payload(*metrics, time=time_ms, seq=turn % 256)


def start(stack, build, declarations):
    database = stack.enter_context(Influx())
    folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
    site = stack.enter_context(OutputGateway(folder, build=builds.find(build)))
    site.add_output(database, "-t 'spBv1.0/#'")
    site.config.write_text(site.config.read_text() + declarations)
    site.ask("reload")
    site.until(lambda: site.status()["state"] == "connected", "the output is ready")
    return site, database, site.wire("devices")


def broker_cpu_s(site):
    """Leave out the output, which is its child."""
    return cpu_s(site.broker.pid) - cpu_s(site.status()["pid"])


def send(wire, messages):
    """Each device waits for its PUBACK."""
    for start in range(0, len(messages), DEVICES):
        for topic, payload in (window := messages[start : start + DEVICES]):
            wire.publish(topic, payload if isinstance(payload, bytes) else json.dumps(payload).encode(), 1)
        for _ in window:
            wire.recv_packet()


def run_round(gateways, messages):
    """Return each broker's CPU time for a message, in µs."""
    sites = [site for site, _, _ in gateways]
    before = [broker_cpu_s(site) for site in sites]
    for start in range(0, len(messages), TURN):
        for _, _, wire in gateways:
            send(wire, messages[start : start + TURN])
    for site in sites:
        site.drains()
    return [1e6 * (broker_cpu_s(site) - used_s) / len(messages) for site, used_s in zip(sites, before, strict=True)]


def measure(is_sparkplug, options):
    """Return the CPU times of each round: without a table, with one, and of the other build."""
    line = Line(is_sparkplug)
    contestants = [(options.build, ""), (options.build, TABLE), *([(options.beside, "")] if options.beside else [])]
    with contextlib.ExitStack() as stack:
        gateways = [start(stack, build, line.declarations(table)) for build, table in contestants]
        run_round(gateways, line.messages(options.messages))  # to warm up
        rounds = [run_round(gateways, line.messages(options.messages)) for _ in range(options.rounds)]
        for _, database, _ in gateways:
            assert stored_values(database) == line.sent * VALUES
    return rounds


def main(arguments):
    parser = argparse.ArgumentParser(prog="tag_tables", description=__doc__)
    parser.add_argument("--rounds", type=int, default=5, help="(%(default)s)")
    parser.add_argument("--messages", type=int, default=10_000, help="in each round (%(default)s)")
    parser.add_argument("--build", default=builds.INSTALLED, help="a git revision or a folder (%(default)s)")
    parser.add_argument("--beside", default="", help="a build without tables to compare with, such as 4fa8f488")
    options = parser.parse_args(arguments)
    if not builds.is_compiled(build := builds.find(options.build)):
        print(f"{build} is INTERPRETED.", flush=True)
    goals = []
    for kind, is_sparkplug in (("JSON", False), ("Sparkplug", True)):
        rounds = measure(is_sparkplug, options)
        label = f"{VALUES} values as {kind}"
        ratio = statistics.median(costs[1] / costs[0] for costs in rounds)
        goals += [
            Goal(f"{label}, no table: broker's µs for a message", statistics.median(costs[0] for costs in rounds)),
            Goal(f"{label}, all scaled: broker's CPU time over no table", ratio, most=WITH_TABLE_MAX),
        ]
        if options.beside:
            ratio = statistics.median(costs[0] / costs[2] for costs in rounds)
            goals.append(Goal(f"{label}, no table: CPU time over {options.beside}", ratio, most=WITHOUT_TABLE_MAX))
    return judge(goals)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
