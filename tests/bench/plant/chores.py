"""Measure costs outside the message path: idle memory, logins, ``forebay status``, and the disk's own sync rate."""

import os
import resource
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from gateway.common.auth.passwords import Passwords, generate
from tests.bench.comparison import Benchmark, Figure, Values, in_turns
from tests.bench.plant.load import connect
from tests.support.mqtt import wire_format as mqtt
from tests.support.process.harness import Broker

LOGINS, STATUS_RUNS = 1000, 7
IDLE_S = 7  # includes the first periodic checks


def tree_cpu_s(pid: int) -> float:
    """Return the CPU seconds of a process and its descendants, since passwords are hashed in another process."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    own = sum(map(int, fields[11:15])) / os.sysconf("SC_CLK_TCK")
    children = [int(one) for path in Path(f"/proc/{pid}/task").glob("*/children") for one in path.read_text().split()]
    return own + sum(map(tree_cpu_s, children))


def device_users(path: Path, count: int) -> dict[str, bytes]:
    """Add users with generated secrets."""
    passwords = Passwords(path)
    users = {f"plc{number}": generate() for number in range(count)}
    for name, secret in users.items():
        passwords.add(name, secret)
    return users


def logins_cpu_s(broker: Broker, users: dict[str, bytes]) -> float:
    before = tree_cpu_s(broker.pid)
    for name, secret in users.items():
        connect(broker.port, mqtt.connect(name, 4, username=name, password=secret)).close()
    return tree_cpu_s(broker.pid) - before


def status_cpu_s(broker: Broker) -> float:
    """Return the median CPU seconds of ``forebay status``, after a first run that fills the caches."""
    line = [sys.executable, "-P", "-m", "gateway", "status", "--data-dir", str(broker.data_dir)]
    times = []
    for _ in range(STATUS_RUNS + 1):
        before = resource.getrusage(resource.RUSAGE_CHILDREN)
        subprocess.run(line, env=broker.environment(), check=True, capture_output=True)
        after = resource.getrusage(resource.RUSAGE_CHILDREN)
        times.append(after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime)
    return statistics.median(times[1:])


def measure(build: Path) -> Values:
    with tempfile.TemporaryDirectory(prefix="forebay-bench-") as folder:
        broker = Broker(Path(folder, "data"), root=build, cli=True)
        broker.start().kill9()  # caches the bytecode
        with broker:
            time.sleep(IDLE_S)
            idle = {"idle_mb": broker.rss_bytes() / 1e6, "status_s": status_cpu_s(broker)}
        users = device_users(broker.data_dir / "passwd", LOGINS)
        with broker:
            return {**idle, "logins_s": logins_cpu_s(broker, users)}


def syncs_per_s(directory: Path, seconds: float) -> float:
    """Return how often per second the disk can overwrite and sync a page, which limits the rate if each message has its
    own commit.
    """
    pages, count = 1024, 0
    with tempfile.TemporaryFile(dir=directory, buffering=0) as file:
        for _ in range(pages):  # one large write could be cached, and then synced, as one large page
            file.write(os.urandom(4096))
        os.fsync(file.fileno())
        page, began = os.urandom(4096), time.monotonic()
        while (passed := time.monotonic() - began) < seconds:
            os.pwrite(file.fileno(), page, count % pages * 4096)
            os.fdatasync(file.fileno())
            count += 1
    return count / passed


FIGURES = [
    Figure("idle_mb", "Memory without clients (RSS), MB"),
    Figure("status_s", "CPU s of `forebay status`"),
    Figure("logins_s", f"CPU s of {LOGINS:,} logins after a restart", 5, noise=0.5),
]
BENCHMARKS = [Benchmark("chores", in_turns(measure), FIGURES, rounds=1)]
