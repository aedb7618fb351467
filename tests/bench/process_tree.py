"""Measure a process together with its descendants."""

import contextlib
import os
import re
from pathlib import Path


def family(pid):
    found = [pid]
    for children in Path(f"/proc/{pid}/task").glob("*/children"):
        with contextlib.suppress(OSError):  # it has just ended
            for child in children.read_text().split():
                found += family(int(child))
    return found


def _texts(pid, name):
    for member in family(pid):
        with contextlib.suppress(OSError):
            yield Path(f"/proc/{member}/{name}").read_text()


def _total(pid, name, field):
    return sum(map(int, re.findall(rf"^{field}:\s+(\d+)", "".join(_texts(pid, name)), re.MULTILINE)))


def cpu_s(pid):
    """It includes the descendants that have ended."""
    ticks = sum(sum(map(int, text.rpartition(")")[2].split()[11:15])) for text in _texts(pid, "stat"))
    return ticks / os.sysconf("SC_CLK_TCK")


def own_cpu_s(pid):
    """Of one process, including its threads that have ended."""
    ticks = sum(map(int, Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:13]))
    return ticks / os.sysconf("SC_CLK_TCK")


def pss_mb(pid):
    return _total(pid, "smaps_rollup", "Pss") * 1024 / 1e6


def written_bytes(pid):
    return _total(pid, "io", "write_bytes")
