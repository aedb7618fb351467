"""Measure what steady traffic into InfluxDB costs, beside mosquitto with Telegraf.

Each device sends eight values as JSON once a second, at QoS 1. All stacks run at the same time and get the same
messages. The gateway has no board, and its web UI is on. It writes with --layout fields, as Telegraf does. The
databases are not counted.
"""

import contextlib
import functools
import json
import random
import tempfile
import time
from pathlib import Path

from tests.bench.comparison import PEER, Benchmark, Figure
from tests.bench.outputs import stored_values
from tests.bench.peer_stack import STACK_NAME, PeerStack
from tests.bench.process_tree import cpu_s, written_bytes
from tests.support.mqtt.wire import Wire
from tests.support.peers.databases import Influx
from tests.support.process.harness import free_port
from tests.support.process.waiting import wait_for
from tests.system.outputs.site import OutputGateway

SENSORS = ("Vibration1", "Vibration2", "Current", "Pressure", "Temperature", "Thermocouple", "Voltage", "Flow")
WARM_UP_S = 12  # in which the gateway learns how long it may hold each device's PUBACKs
MEASURED_S = 60  # the history is written once a minute
BEHIND_S_MAX = 5  # an output that lags would seem cheap


class Devices:
    """Each device sends at its own moment of the second. Its PUBACKs stay in its socket."""

    def __init__(self, stack, ports, count):
        moments = random.Random(1)
        self._senders = sorted(
            (moments.random(), number, stack.enter_context(Wire.connect(port, f"pump{number}")), random.Random(number))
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


def start_gateway(stack, build):
    """Return the gateway and its database."""
    database = stack.enter_context(Influx())
    database.has_fields = True
    folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
    site = stack.enter_context(OutputGateway(folder, build=build))
    site.add_output(database)
    site.broker.sigterm()
    site.broker.settings["http.listen"] = f"127.0.0.1:{free_port()}"
    site.broker.start()
    site.until(lambda: site.status()["state"] == "connected", "the output is connected")
    return site, database


def used_by(pids):
    """Return the CPU seconds and the written bytes so far."""
    return sum(map(cpu_s, pids)), sum(map(written_bytes, pids))


def figures_between(before, after):
    used_s, written = (end - start for start, end in zip(before, after, strict=True))
    return {"core": 100 * used_s / MEASURED_S, "day_gb": written / MEASURED_S * 86_400 / 1e9}


def check_values(site, database, messages):
    site.until(lambda: stored_values(database) == messages * len(SENSORS), "the gateway has stored every value")


def play(count, builds):
    with contextlib.ExitStack() as stack:
        peer = stack.enter_context(PeerStack(stack.enter_context(Influx())))
        peer.start_telegraf()
        gateways = {name: start_gateway(stack, build) for name, build in builds.items()}
        sites = {name: site for name, (site, _) in gateways.items()}
        wait_for(peer.is_connected, "Telegraf is connected")
        pids = {name: [site.broker.pid] for name, site in sites.items()} | {PEER: [peer.broker.pid, peer.telegraf.pid]}
        devices = Devices(stack, [peer.broker.port, *(site.broker.port for site in sites.values())], count)
        devices.send_for(WARM_UP_S)
        before = {name: used_by(pids[name]) for name in pids}
        devices.send_for(MEASURED_S)
        found = {name: figures_between(before[name], used_by(pids[name])) for name in pids}
        assert all(site.queued() <= BEHIND_S_MAX * count for site in sites.values()), "an output has fallen behind"
        messages, stored_by_peer = count * devices.seconds, peer.message_counter()
        wait_for(lambda: stored_by_peer() == messages, "Telegraf has stored every message")
        for site, database in gateways.values():
            check_values(site, database, messages)
    return found


def benchmark_of(count, day_gb_max=None):
    figures = [Figure("core", "CPU time, % of a core", 0.5, PEER), Figure("day_gb", "GB written a day", day_gb_max)]
    return Benchmark(f"line-{count}", functools.partial(play, count), figures, STACK_NAME, rounds=1)


BENCHMARKS = [benchmark_of(125, day_gb_max=0.8), benchmark_of(1000)]
