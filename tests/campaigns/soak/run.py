"""Run a small, full gateway under load, read errors and kill -9, and count the messages at the receivers."""

import argparse
import contextlib
import os
import random
import shutil
import signal
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from itertools import pairwise
from pathlib import Path
from typing import Final

from tests.campaigns.soak.clients import Publisher, Receiver, StalledSubscriber
from tests.campaigns.soak.memory import LIMIT, MemoryCap, peak_rss
from tests.campaigns.soak.stalls import Interval, longest
from tests.conformance.peer import TcpHost
from tests.support.process.full_history import declaring, fill_history
from tests.support.process.harness import Broker, build_c, free_port

STALLED: Final = 200
STALL_S: Final = 2.0
RECONNECT_S: Final = 3.0  # a restart ends this long after the gateway listens again
BURST_S: Final = (0.3, 1.0)  # commits need reads too, so a burst of STALL_S would stall any gateway
DRAIN_S: Final = 90.0
CAUGHT_UP: Final = 100  # messages that still wait, in the publishers and in the collector's queue
FILLER_BYTES: Final = 32_000
POLL_S: Final = 0.25


class Soak:
    def __init__(self, options: argparse.Namespace, folder: Path, stack: contextlib.ExitStack) -> None:
        self.options = options
        self.random = random.Random(options.seed)
        self.flag = folder / "reads-fail"
        self.cap = stack.enter_context(contextlib.closing(MemoryCap(not options.rlimit)))
        self.broker = stack.enter_context(self._gateway(folder))
        self.control = TcpHost(self.broker)
        port = self.broker.port
        self.collector, self.alarms, self.forgotten = (Receiver(n, port) for n in ("collector", "alarms", "forgotten"))
        self.live = [
            *(Publisher(f"{kind}-{n}", port, kind, 50) for kind in ("json", "new-topics") for n in range(4)),
            Publisher("retained", port, "retained", 50),
            *(Publisher(f"node-qos{qos}", port, "sparkplug", 25, qos) for qos in (0, 1)),
        ]
        self.alarm_source = Publisher("alarm-source", port, "alarm", 1)
        self.publishers = [*self.live, self.alarm_source]
        self.stalled = [StalledSubscriber(number, port) for number in range(STALLED)]
        for client in (self.collector, self.alarms, self.forgotten, *self.publishers, *self.stalled):
            stack.callback(client.close)
        self.stop = threading.Event()
        stack.callback(self.stop.set)
        self.excused: list[Interval] = []
        self.kills = self.crashes = self.failed_reads = self.rss = self.evicted = self.connections = 0
        self.start = self.end = self.evicting_at = self.caught_up_at = 0.0
        self.history_share = 0.0  # of the quota, when the load begins

    def _gateway(self, folder: Path) -> Broker:
        settings = {
            "board": "pi-zero-2w",
            "http.listen": f"127.0.0.1:{free_port()}",
            "store.push_back_s": self.options.push_back,
            "store.max_bytes": self.options.quota,
            **declaring("collector"),
        }
        shim = build_c(Path(__file__).with_name("read_errors.c"), folder / "shim.so", "-shared", "-fPIC", "-ldl")
        entry = ("-c", f'{self.cap.enter} && exec "$@"', "sh", sys.executable, "-m", "gateway")
        return Broker(folder / "data", settings, {"FAIL_READS_WHILE": str(self.flag)}, [shim], "sh", entry=entry)

    def log(self, text: str) -> None:
        print(f"{time.monotonic() - self.start:6.1f} s  {text}", flush=True)

    def run(self) -> None:
        status = self.control.status()
        print(f"memory cap: {LIMIT >> 20} MiB ({self.cap.kind})")
        print(f"quota: {status['store']['max_bytes'] >> 20} MiB, compiled: {status['compiled']}")
        self.history_share = fill_history(self.broker, FILLER_BYTES) / status["store"]["max_bytes"]
        self.collector.subscribe("plant/#", "alarm/#", "spBv1.0/#")
        for offline, topic_filter in ((self.alarms, "alarm/#"), (self.forgotten, "#")):
            offline.subscribe(topic_filter)
            offline.close()
        for publisher in self.publishers:
            publisher.connect()
            publisher.wait_connected()
        self.poll()
        self.start = time.monotonic()
        self.end = self.start + self.options.seconds
        load = threading.Thread(target=self._publish)
        load.start()
        self._inject_faults()
        self.log("load ended; draining")
        self.wait(lambda: not any(publisher.pending for publisher in self.publishers))
        self.stop.set()
        load.join()
        self.wait(lambda: not missing(self.collector, self.publishers))
        self.alarms.connect()
        self.forgotten.connect()
        self.wait(lambda: bool(self.forgotten.arrived))
        self.fail_reads(2.0)  # in the middle of a drain
        self.wait(self._drained)

    def _publish(self) -> None:
        while not self.stop.wait(0.01):
            for publisher in self.publishers:
                publisher.advance(min(time.monotonic() - self.start, self.options.seconds))

    def _inject_faults(self) -> None:
        kill_every = min(max(self.options.seconds / 8, 20), 75)
        next_kill, next_burst = self.start + kill_every / 4, self.start + 2
        while (now := time.monotonic()) < self.end:
            # One kill comes early. The others wait for eviction, so that none prolongs the first backpressure period.
            if now >= next_kill and (self.evicted or not self.kills):
                self.kills += 1
                self.restart("kill -9")
                next_kill = now + kill_every * self.random.uniform(0.8, 1.2)
            elif now >= next_burst:
                self.fail_reads(self.random.uniform(*BURST_S))
                next_burst = now + self.random.uniform(5, 15)
            self.poll()

    def _drained(self) -> bool:
        with contextlib.suppress(OSError, ValueError):  # the next poll handles a crash
            rows = [self.control.session(name) for name in ("alarms", "forgotten")]
            return not any(row["queue_messages"] or row["inflight"] for row in rows)
        return False

    def fail_reads(self, seconds: float) -> None:
        self.flag.touch()
        time.sleep(seconds)
        if time.monotonic() < self.end:
            self.failed_reads += self.flag.stat().st_size
        self.flag.unlink()

    def restart(self, reason: str) -> None:
        self.rss = max(self.rss, peak_rss(self.broker.pid))
        began = time.monotonic()
        self.broker.restart()
        self.excused.append((began, time.monotonic() + RECONNECT_S))
        self.log(
            f"{reason}, down for {time.monotonic() - began:.1f} s; collected {len(self.collector.arrived)}, "
            f"evicted {self.evicted}, peak RSS {self.rss >> 20} MiB"
        )
        for subscriber in self.stalled:
            subscriber.reconnect()

    def poll(self) -> None:
        time.sleep(POLL_S)
        try:
            for subscriber in self.stalled:
                subscriber.keep_connected()
            self.connections = max(self.connections, self.control.status()["connections"])
            evicted = self.control.session("forgotten")["drops"].get("evicted", 0)
            waiting = self.control.session("collector")["queue_messages"] + sum(len(one.pending) for one in self.live)
        except (OSError, ValueError) as error:
            self.crashes += 1
            self.restart(f"the gateway does not respond ({error!r})")
            return
        self.rss = max(self.rss, peak_rss(self.broker.pid))
        if evicted and not self.evicted:
            now = self.evicting_at = time.monotonic()
            self.excused.append((now - self.options.push_back - BURST_S[1] - POLL_S, now))
            self.log("first eviction")
        elif self.evicted and not self.caught_up_at and waiting < CAUGHT_UP:
            self.caught_up_at = time.monotonic()
        self.evicted = max(self.evicted, evicted)

    def wait(self, done: Callable[[], bool]) -> None:
        """Wait for at most DRAIN_S; the later checks report any unfinished work."""
        deadline = time.monotonic() + min(DRAIN_S, self.options.seconds)
        self.poll()
        while not done() and time.monotonic() < deadline:
            self.poll()

    def checks(self) -> Iterator[tuple[bool, str]]:
        yield self.history_share > 0.7, f"history filled {self.history_share:.0%} of the quota at the start"
        offered = sum(publisher.rate * self.options.seconds for publisher in self.publishers if publisher.qos)
        acknowledged = sum(len(publisher.acknowledged) for publisher in self.publishers)
        yield acknowledged == offered, f"{acknowledged} of {offered} QoS 1 messages acknowledged"
        for receiver, sources in ((self.collector, self.publishers), (self.alarms, [self.alarm_source])):
            lost = missing(receiver, sources)
            yield not lost, f"{receiver.name}: {len(receiver.arrived)} received, {lost} acknowledged messages lost"
        lost = missing(self.forgotten, self.publishers)
        yield (
            lost <= self.evicted,
            f"forgotten: {lost} acknowledged messages missing, {self.evicted} counted as evicted",
        )
        yield self.evicted > offered / 2, f"eviction took {self.evicted / offered:.0%} of the load (must be over half)"
        drops = self.control.status()["drops"]
        yield not drops.get("damaged"), f"drops (none may be damaged): {drops}"
        yield from self._stall_checks()
        yield self.rss < LIMIT, f"peak RSS {self.rss >> 20} MiB"
        faults = self.crashes, self.cap.oom_kills(), self.broker.log().count("Traceback")
        yield not any(faults), "{} crashes, {} OOM kills, {} tracebacks".format(*faults)
        yield (
            self.kills > 1 and self.failed_reads > 0,
            f"under load: {self.kills} kills, {self.failed_reads} read errors",
        )
        yield self.connections > STALLED + len(self.publishers), f"{self.connections} connections at the peak"

    def _stall_checks(self) -> Iterator[tuple[bool, str]]:
        arrived = self.collector.arrived
        gaps: list[Interval] = []
        lags: list[Interval] = []
        for publisher in self.live:
            times = sorted(arrived[key] for key in publisher.sent if key in arrived)
            gaps += pairwise([self.start, *times, self.end])
            lags += [(when, arrived[key]) for key, when in publisher.acknowledged.items() if key in arrived]
        # After the backpressure, the publishers send their backlog through eleven inflight windows, and the collector
        # takes it through one. Data must flow meanwhile, but it is late.
        catching_up = (self.evicting_at, self.caught_up_at or self.end)
        took = catching_up[1] - catching_up[0]
        yield took < 2 * self.options.push_back + RECONNECT_S * 2, f"caught up {took:.1f} s after the backpressure"
        for name, intervals, excused in (
            ("gap in one publisher's live data", gaps, self.excused),
            ("delay from PUBACK to collector", lags, [*self.excused, catching_up]),
        ):
            length, began = longest(intervals, excused)
            yield length < STALL_S, f"longest {name}: {length:.2f} s, at {began - self.start:.1f} s"


def missing(receiver: Receiver, publishers: list[Publisher]) -> int:
    return sum(key not in receiver.arrived for publisher in publishers for key in publisher.acknowledged)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=int, default=600, help="duration of the load")
    parser.add_argument("--quota", default="64MiB", help="store.max_bytes; a short run needs a smaller one")
    parser.add_argument("--push-back", type=int, default=30, help="store.push_back_s")
    parser.add_argument("--rlimit", action="store_true", help="do not try to create a cgroup")
    parser.add_argument("--seed", type=int, default=os.environ.get("FOREBAY_SEED", "1"), help="of the fault schedule")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # clean up as for Ctrl-C
    folder = Path(tempfile.mkdtemp(prefix="forebay-soak-", dir="/var/tmp"))  # /tmp may be RAM, which the cap counts
    print(f"data and log, kept after a failure: {folder}")
    with contextlib.ExitStack() as stack:
        soak = Soak(options, folder, stack)
        soak.run()
        results = list(soak.checks())
        for passed, text in results:
            print("ok    " if passed else "FAILED", text, flush=True)
    if not all(passed for passed, _ in results):
        return 1
    shutil.rmtree(folder)
    return 0
