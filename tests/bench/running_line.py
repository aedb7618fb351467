"""Measure what steady traffic into a database costs, beside mosquitto with Telegraf. Exits with 1 on a miss.

Each device sends eight values as JSON once a second, at QoS 1. Both stacks run at the same time and get the same
messages. The gateway has no board, and its web UI is on. Into InfluxDB it writes with --layout fields, as Telegraf
does. The databases are not counted. CPU figures are medians of consecutive rounds. The writes are the mean of all
rounds, because the history is written only once a minute.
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
from typing import NamedTuple

from gateway.common.system.process import raise_descriptor_limit
from tests.bench import builds
from tests.bench.goals import Goal, judge
from tests.bench.outputs import stored_values
from tests.bench.peer_stack import PeerStack
from tests.bench.process_tree import cpu_s, written_bytes
from tests.support.peers.databases import Influx, Postgres
from tests.support.process.harness import free_port
from tests.system.outputs.site import OutputGateway

SENSORS = ("Vibration1", "Vibration2", "Current", "Pressure", "Temperature", "Thermocouple", "Voltage", "Flow")
WARM_UP_S = 12  # in which the gateway learns how long it may hold each device's PUBACKs
SMALL_LINE, LARGE_LINE = 125, 1000


class Round(NamedTuple):
    """CPU time in percent of a core."""

    gateway: float
    output: float  # its part of that
    peer: float
    behind_s: float  # of traffic that is still queued at its end; an output that lags would seem cheap


class Devices:
    """Each device sends at its own moment of the second. Its PUBACKs stay in its socket."""

    def __init__(self, site, ports, count):
        moments = random.Random(1)
        self._senders = sorted(
            (moments.random(), number, site.wire(f"pump{number}", port), random.Random(number))
            for port in ports
            for number in range(count)
        )
        self._began = time.monotonic()
        self.seconds = 0

    def send_for(self, seconds):
        for _ in range(seconds):
            for moment, number, wire, noise in self._senders:
                time.sleep(max(0, self._began + self.seconds + moment - time.monotonic()))
                values = {name: round(noise.gauss(10 * at, 0.3), 4) for at, name in enumerate(SENSORS, 1)}
                payload = json.dumps({"timestamp": time.time_ns() // 10**6, **values})
                wire.publish(f"plant/pump{number}/data", payload.encode(), 1)
            self.seconds += 1


def measure(count, options):
    """Return the rounds, and the GB that the gateway would write in a day."""
    with contextlib.ExitStack() as stack:
        ours, theirs = (stack.enter_context(Postgres() if options.postgresql else Influx()) for _ in range(2))
        ours.has_fields = not options.postgresql
        peer = stack.enter_context(PeerStack(theirs))
        peer.start_telegraf()
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        site = stack.enter_context(OutputGateway(folder, build=builds.find(options.build)))
        site.add_output(ours)
        site.broker.sigterm()
        site.broker.settings["http.listen"] = f"127.0.0.1:{free_port()}"
        site.broker.start()
        site.until(lambda: site.status()["state"] == "connected" and peer.is_connected(), "both stacks are ready")
        output_pid = site.status()["pid"]

        def cpu_times():
            return cpu_s(site.broker.pid), cpu_s(output_pid), cpu_s(peer.broker.pid) + cpu_s(peer.telegraf.pid)

        devices = Devices(site, [site.broker.port, peer.broker.port], count)
        devices.send_for(WARM_UP_S)
        rounds, written_before = [], written_bytes(site.broker.pid)
        for _ in range(options.rounds):
            before = cpu_times()
            devices.send_for(options.seconds)
            used_s = (end - start for start, end in zip(before, cpu_times(), strict=True))
            percents = [round(100 * seconds / options.seconds, 2) for seconds in used_s]
            rounds.append(Round(*percents, behind_s=site.queued() / count))
            print(f"  {count} devices: {rounds[-1]}", file=sys.stderr, flush=True)
        bytes_per_s = (written_bytes(site.broker.pid) - written_before) / (options.rounds * options.seconds)
        messages, stored_by_peer = count * devices.seconds, peer.message_counter()
        site.until(lambda: stored_by_peer() == messages, "Telegraf has stored every message")
        site.until(lambda: stored_values(ours) == messages * len(SENSORS), "the gateway has stored every value")
        assert site.status()["pid"] == output_pid, site.diagnosis()
    return rounds, bytes_per_s * 86_400 / 1e9


def main(arguments):
    parser = argparse.ArgumentParser(prog="running_line", description=__doc__)
    parser.add_argument("devices", nargs="*", type=int, default=[SMALL_LINE, LARGE_LINE], help="(%(default)s)")
    parser.add_argument("--rounds", type=int, default=3, help="(%(default)s)")
    parser.add_argument("--seconds", type=int, default=40, help="of each round (%(default)s)")
    parser.add_argument("--postgresql", action="store_true", help="instead of InfluxDB; its CPU time has no target")
    parser.add_argument("--build", default=builds.INSTALLED, help="a git revision or a folder (%(default)s)")
    options = parser.parse_args(arguments)
    if not builds.is_compiled(build := builds.find(options.build)):
        print(f"{build} is INTERPRETED.", flush=True)
    raise_descriptor_limit()
    goals = []
    for count in options.devices:
        rounds, gb_a_day = measure(count, options)
        line = f"A line of {count:,} devices"
        ratio = statistics.median(cost.gateway / cost.peer for cost in rounds)
        goals += [
            Goal(f"{line}: percent of a core", statistics.median(cost.gateway for cost in rounds)),
            Goal(f"{line}: CPU time over mosquitto with Telegraf", ratio, most=None if options.postgresql else 1.2),
            Goal(f"{line}: seconds behind", statistics.median(cost.behind_s for cost in rounds), most=2),
            Goal(f"{line}: GB written a day", gb_a_day, most=0.8 if count == SMALL_LINE else None),
        ]
    return judge(goals)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
