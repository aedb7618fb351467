"""Measure the cost of an appliance's features: TLS listener, ACL rules, metrics and the status page.

``python -m tests.bench.dressed [ROUNDS] [MS] [ROWS]`` prints a JSON line per row: the median rates with and without the
features, and the ratios of rate, CPU per message and p99 latency, each with its 95% confidence interval. Metrics are
read each second and one page is open. The load uses plain TCP in both cases. Exit status 1 if the whole interval of a
rate, or of the CPU of a paced row, is more than 5% worse.
"""

import contextlib
import json
import os
import signal
import statistics
import sys
import tempfile
import threading
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final, final

from gateway.broker_access.control_client import ask
from gateway.common.auth.ca import Authority
from gateway.common.errors import RefusedError
from gateway.common.system.clock import read_clocks
from tests.bench.intervals import ratio_of
from tests.bench.measuring import Bench, Figures
from tests.bench.pages import events_of, opened, page_of
from tests.bench.workloads import FOREBAY, Row, selected
from tests.support.process.harness import Server, free_port, process_cpu_s
from tests.support.process.status_page import Page

MEASURED: Final = "W1,W2,W3,W4/20,W4/200,off/20x20,off/50x200,off/20x1,off/1x1,W6/0,W6/1,W6/kept,W7,W8,W9"
SCRAPE_S: Final = 1.0  # between two readings of the metrics: fifteen times as often as is usual
SETTLE_S: Final = 2.0  # for what the first event and the first metrics load
WITHIN: Final = 0.05
RULES: Final = (
    {"deny": "write", "topic": "recipes/#"},
    {"deny": "readwrite", "topic": "load/secret/#", "client_id": "panel-*"},
    {"allow": "readwrite", "topic": "devices/%c/#"},
    {"allow": "readwrite", "topic": "load/#"},
    {"allow": "readwrite", "topic": "spBv1.0/#"},
)


def dress(folder: Path, port: int) -> dict[str, object]:
    """Return the settings that enable the features. ``port`` is for HTTP; certificates are created in ``folder``."""
    authority = Authority(folder / "ca", read_clocks().wall_ms)
    if not authority.certificate.exists():
        authority.create("bench")
        authority.issue("gateway", server=True, hosts=("127.0.0.1",))
    issued = authority.folder / "issued"
    return {
        "listeners.tls": f"127.0.0.1:{free_port()}",
        "tls.cert": issued / "gateway.crt",
        "tls.key": issued / "gateway.key",
        "http.listen": f"127.0.0.1:{port}",
        "acl": ",".join(shown(rule) for rule in RULES),
    }


def shown(rule: dict[str, str]) -> str:
    """Format an ACL rule as a setting value."""
    action = next(iter(rule))
    more = "".join(f";{key}={rule[key]}" for key in ("username", "client_id") if key in rule)
    return f"{action} {rule[action]} {rule['topic']}{more}"


def stand_still(still: bool, *pids: int) -> None:
    for pid in pids:
        os.kill(pid, signal.SIGSTOP if still else signal.SIGCONT)
    time.sleep(0.1)


@final
class Dressed:
    """A broker with the features enabled, one open status page and a metrics scraper. It is paused while other brokers
    are measured.
    """

    def __init__(self, broker: Server, port: int) -> None:
        self.broker = broker
        self._http = Page(port).wait()
        self._page = page_of(broker)
        self._open = contextlib.ExitStack()
        (self._stream,) = self._open.enter_context(opened(port, 1))
        self._ended, self._running = threading.Event(), threading.Event()
        self._running.set()
        self._scraping = threading.Thread(target=self._scrape)
        self._scraping.start()
        time.sleep(SETTLE_S)
        self.stand_still(True)

    def _scrape(self) -> None:
        while not self._ended.wait(SCRAPE_S):
            if self._running.wait():
                self._http.get("/metrics")
                events_of(self._stream)

    def stand_still(self, still: bool) -> None:
        (self._running.clear if still else self._running.set)()
        stand_still(still, self.broker.pid, self._page)

    def page_cpu_s(self) -> float:
        return process_cpu_s(self._page)

    def close(self) -> None:
        self.stand_still(False)
        self._ended.set()
        self._scraping.join()
        self._open.close()


def measure(bench: Bench, row: Row, rounds: int, run_ms: int) -> Figures:
    """Alternate short runs on the two brokers, so that changes in the machine's speed affect both."""
    port = free_port()
    load = {**row.load, "run_ms": run_ms, "warm_ms": min(200, run_ms)}
    runs: dict[bool, list[Figures]] = {False: [], True: []}
    settings = {**row.forebay, **dress(bench.directory, port)}
    with (
        bench.serving(FOREBAY, row.forebay, row.inflight) as plain,
        bench.serving(FOREBAY, settings, row.inflight) as broker,
    ):
        dressed = Dressed(broker, port)
        try:
            for turn in range(rounds):
                for is_dressed in (False, True) if turn % 2 == 0 else (True, False):
                    dressed.stand_still(not is_dressed)
                    stand_still(is_dressed, plain.pid)
                    before = dressed.page_cpu_s()
                    found = bench.run_load(broker if is_dressed else plain, load)
                    found["page_cpu"] = (dressed.page_cpu_s() - before) / found["seconds"]
                    runs[is_dressed].append(found)
                    empty(broker if is_dressed else plain)
        finally:
            stand_still(False, plain.pid)
            dressed.close()
    return compared(row, runs[False], runs[True])


def empty(broker: Server) -> None:
    """Drain the messages that a run has left queued."""
    control = broker.data_dir / "control.sock"
    for one in ask(control, {"cmd": "sessions"}):
        with contextlib.suppress(RefusedError):  # it has ended by itself
            ask(control, {"cmd": "remove", "client_id": one["client_id"]})


def compared(row: Row, plain: Sequence[Figures], dressed: Sequence[Figures]) -> Figures:
    found: Figures = {
        "row": row.name,
        "plain": round(statistics.median(map(rate, plain))),
        "dressed": round(statistics.median(map(rate, dressed))),
        "rate": ratio_of([rate(one) for one in dressed], [rate(one) for one in plain]),
        "cpu": ratio_of([cpu(one) for one in dressed], [cpu(one) for one in plain]),
        "page_cpu": round(statistics.mean(one["page_cpu"] for one in dressed), 3),
    }
    if "delivery_us" in plain[0]:
        found["p99"] = ratio_of([one["delivery_us"][1] for one in dressed], [one["delivery_us"][1] for one in plain])
    return found


def rate(one: Figures) -> float:
    return float(one["messages"] / one["seconds"])


def cpu(one: Figures) -> float:
    return float(one["cpu_s"] / max(one["messages"], 1))


def main(given: Sequence[str]) -> int:
    """Run the benchmark with the optional arguments ROUNDS, MS and ROWS."""
    rounds, run_ms, names = [*given, *("21", "400", MEASURED)[len(given) :]][:3]
    missed = False
    with tempfile.TemporaryDirectory() as folder:
        bench = Bench(Path(folder))
        for row in selected(names):
            found: dict[str, Any] = measure(bench, row, int(rounds), int(run_ms))
            print(json.dumps(found), flush=True)
            missed |= found["cpu"].low > 1 + WITHIN if "rate" in row.load else found["rate"].high < 1 - WITHIN
    return int(missed)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
