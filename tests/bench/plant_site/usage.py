"""Sample the CPU time, memory and disk writes of the gateway's processes, and profile the broker."""

import contextlib
import os
import re
import signal
import subprocess
import time
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Final, NamedTuple, final

from tests.bench.plant.rows import usage
from tests.bench.plant_site.clients import Background
from tests.campaigns.drill.plant.rows.activity import family
from tests.support.process.harness import Server

BROKER, WEB = "broker", "web"
SHORT_LIVED: Final = "short-lived, unsampled"
PERIOD_S: Final = 1.0
PROFILE_LINES: Final = 30
_NAMES: Final = {"gateway.broker.server.broker": BROKER, "gateway.web.main": WEB}


class Reading(NamedTuple):
    """One process. The times and bytes count from its start."""

    cpu_s: float
    ended_children_cpu_s: float
    written: int
    rss: int
    pss: int
    private: int  # the part of the PSS that no file backs


class Sample(NamedTuple):
    at: float  # monotonic
    broker_pid: int
    readings: dict[int, Reading]  # by pid


class Use(NamedTuple):
    """By the name of a process: the share of a core, the bytes written per second, and the peak RSS."""

    cores: Counter[str]
    written_per_s: Counter[str]
    rss: Counter[str]
    total_rss: int  # the peaks of the sums
    total_pss: int
    total_private: int


def read(pid: int) -> Reading:
    cpu_s, written = usage(pid)
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    children_s = (int(fields[13]) + int(fields[14])) / os.sysconf("SC_CLK_TCK")
    sizes = dict(
        re.findall(r"^(Rss|Pss|Pss_Anon): +(\d+)", Path(f"/proc/{pid}/smaps_rollup").read_text(), re.MULTILINE)
    )
    rss, pss, private = (1024 * int(sizes[kind]) for kind in ("Rss", "Pss", "Pss_Anon"))
    return Reading(cpu_s, children_s, written, rss, pss, private)


def name_of(pid: int) -> str:
    words = Path(f"/proc/{pid}/cmdline").read_text().split("\0")
    module = words[words.index("-m") + 1] if "-m" in words else Path(words[0]).name
    return _NAMES.get(module, module.removeprefix("gateway."))


@final
class Sampler(Background):
    """A process is named after its module, unless ``labels`` has its pid."""

    def __init__(self, broker: Server) -> None:
        super().__init__()
        self.samples: list[Sample] = []
        self.labels: dict[int, str] = {}
        self._broker, self._modules = broker, {}

    def run(self) -> None:
        while not self.stopping.wait(PERIOD_S):
            broker_pid, readings = self._broker.pid, {}
            for pid in family(broker_pid):
                with contextlib.suppress(OSError, KeyError):  # it has just ended
                    name = name_of(pid)
                    if name != BROKER or pid == broker_pid:  # a child shares the broker's memory until its exec
                        readings[pid], self._modules[pid] = read(pid), name
            if broker_pid in readings:
                self.samples.append(Sample(time.monotonic(), broker_pid, readings))

    def name(self, pid: int) -> str:
        return self.labels.get(pid) or self._modules[pid]

    def use(self, steps: list[tuple[Sample, Sample]]) -> Use:
        """Add up what was used between the samples of each pair."""
        cpu_s, written, rss = Counter(), Counter(), Counter()
        for before, after in steps:
            sizes = Counter()
            for pid, reading in after.readings.items():
                earlier, name = before.readings.get(pid, Reading(0, 0, 0, 0, 0, 0)), self.name(pid)
                cpu_s[name] += reading.cpu_s - earlier.cpu_s
                written[name] += reading.written - earlier.written
                cpu_s[SHORT_LIVED] += reading.ended_children_cpu_s - earlier.ended_children_cpu_s
                sizes[name] += reading.rss
            if before.broker_pid == after.broker_pid:  # it has inherited the times of the children that have ended
                ended = before.readings.keys() - after.readings.keys()
                cpu_s[SHORT_LIVED] -= sum(before.readings[pid].cpu_s for pid in ended)
            rss |= sizes
        cpu_s[SHORT_LIVED] = max(cpu_s[SHORT_LIVED], 0)
        seconds = sum(after.at - before.at for before, after in steps) or float("nan")
        return Use(
            Counter({name: used / seconds for name, used in cpu_s.items()}),
            Counter({name: size / seconds for name, size in written.items()}),
            rss,
            max((sum(reading.rss for reading in after.readings.values()) for _, after in steps), default=0),
            max((sum(reading.pss for reading in after.readings.values()) for _, after in steps), default=0),
            max((sum(reading.private for reading in after.readings.values()) for _, after in steps), default=0),
        )


@contextlib.contextmanager
def profiled(pid: int, file: Path) -> Iterator[None]:
    """Record a process with perf. Compiled functions appear by name, and interpreted ones as the interpreter."""
    line = ["perf", "record", "--quiet", "--no-buildid", "--no-inherit", "-F", "499", "-o", file, "-p", str(pid)]
    with subprocess.Popen(line) as perf:
        try:
            yield
        finally:
            perf.send_signal(signal.SIGINT)


def profile_summary(file: Path) -> str:
    """Return the leading libraries and functions."""
    lines = [f"Profile {file}"]
    for order, count in (("dso", 8), ("symbol", PROFILE_LINES)):
        command = ["perf", "report", "--quiet", "--stdio", "--sort", order, "-i", file]
        report = subprocess.run(command, capture_output=True, text=True, check=False)
        lines += [line.rstrip(" -") for line in (report.stdout or report.stderr).splitlines()[:count]] + [""]
    return "\n".join(lines)
