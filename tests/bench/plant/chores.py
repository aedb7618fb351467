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
from tests.bench.plant.load import connect
from tests.support.mqtt import wire_format as mqtt
from tests.support.process.harness import Broker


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


def logins_cpu_s(directory: Path, count: int) -> float:
    """Return the CPU seconds for 1,000 different users to log in to a broker that has just started."""
    with tempfile.TemporaryDirectory(dir=directory) as folder:
        data = Path(folder) / "data"
        data.mkdir()
        users = device_users(data / "passwd", count)
        with Broker(data) as broker:
            before = tree_cpu_s(broker.pid)
            for name, secret in users.items():
                connect(broker.port, mqtt.connect(name, 4, username=name, password=secret)).close()
            return (tree_cpu_s(broker.pid) - before) * 1000 / count


def status_cpu_s(directory: Path, runs: int) -> float:
    """Return the median CPU seconds of ``forebay status``, after a first run that fills the caches."""
    times = []
    with tempfile.TemporaryDirectory(dir=directory) as folder, Broker(Path(folder) / "data") as broker:
        line = [sys.executable, "-P", "-m", "gateway", "status", "--data-dir", str(broker.data_dir)]
        for _ in range(runs + 1):
            before = resource.getrusage(resource.RUSAGE_CHILDREN)
            subprocess.run(line, env=broker.environment(), check=True, capture_output=True)
            after = resource.getrusage(resource.RUSAGE_CHILDREN)
            times.append(after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime)
    return statistics.median(times[1:])


def idle_rss_mb(directory: Path, runs: int, idle_s: float) -> float:
    """Return the median RSS of ``forebay run`` without clients, after a first start that caches the bytecode."""
    sizes = []
    with tempfile.TemporaryDirectory(dir=directory) as folder:
        broker = Broker(Path(folder) / "data", cli=True)
        broker.start().kill9()
        for _ in range(runs):
            with broker:
                time.sleep(idle_s)
                sizes.append(broker.rss_bytes() / 1e6)
    return statistics.median(sizes)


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
