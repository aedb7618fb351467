"""Show where a test run spends its CPU time, which unlike durations hardly depends on the machine's load.

``--cpu-times FILE`` writes each test's CPU seconds, elapsed seconds and id to FILE, and prints the costliest files.
A test's time includes that of its fixtures and of all processes below its worker.
"""

import contextlib
import os
import time
from collections import Counter
from pathlib import Path

import pytest

FILES_SHOWN = 5
BRIEF_S = 0.05  # reading /proc would slow down such tests, so their children count for the next longer test


def pytest_addoption(parser):
    parser.addoption("--cpu-times", type=Path, metavar="FILE", help="write the CPU time of each test to FILE")


def pytest_configure(config):
    if path := config.option.cpu_times:
        if not hasattr(config, "workerinput"):
            path.write_text("")
        config.pluginmanager.register(Recorder(path.absolute()))


def children_of(pid):
    children = []
    for thread in os.listdir(f"/proc/{pid}/task"):
        with contextlib.suppress(OSError), open(f"/proc/{pid}/task/{thread}/children", "rb") as file:
            children += map(int, file.read().split())
    return children


def descendants_cpu_s():
    """Return the CPU time of this process's running descendants, and of those that were waited for."""
    descendants, ticks = children_of(os.getpid()), 0
    for pid in descendants:
        with contextlib.suppress(OSError), open(f"/proc/{pid}/stat", "rb") as file:  # it may just have ended
            fields = file.read().rpartition(b")")[2].split()
            ticks += sum(map(int, fields[11:15]))  # utime, stime, cutime, cstime
            descendants += children_of(pid)
    running_s = ticks / os.sysconf("SC_CLK_TCK")
    return running_s + os.times().children_user + os.times().children_system


class Recorder:
    def __init__(self, path):
        self.path = path
        self.file = path.open("a", buffering=1)  # whole lines, since all workers append
        self.descendants_s = 0.0

    def pytest_unconfigure(self):
        self.file.close()

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item):
        began, began_cpu = time.monotonic(), time.process_time()
        result = yield
        elapsed_s, cpu_s = time.monotonic() - began, time.process_time() - began_cpu
        if elapsed_s > BRIEF_S:
            before_s, self.descendants_s = self.descendants_s, descendants_cpu_s()
            cpu_s += max(0, self.descendants_s - before_s)  # an orphan takes its time out of the sum
        self.file.write(f"{cpu_s:.3f}\t{elapsed_s:.3f}\t{item.nodeid}\n")
        return result

    def pytest_terminal_summary(self, terminalreporter):
        by_file = Counter()
        for line in self.path.read_text().splitlines():
            cpu_s, _, test_id = line.split("\t", 2)
            by_file[test_id.partition("::")[0]] += float(cpu_s)
        terminalreporter.section(f"CPU time: {by_file.total():.0f} s")
        for name, cpu_s in by_file.most_common(FILES_SHOWN):
            terminalreporter.write_line(f"{cpu_s:6.1f} s  {name}")
