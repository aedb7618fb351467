"""Facts about the container that the gateway runs in: its memory limit and its volume."""

import contextlib
import os
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Final

VARIABLE: Final = "FOREBAY_CONTAINER"  # set by the image
HOSTS_VARIABLE: Final = "FOREBAY_HOSTS"
ADMIN_VARIABLE: Final = "FOREBAY_ADMIN_PASSWORD_FILE"
CGROUP: Final = Path("/sys/fs/cgroup")
MOUNTS: Final = Path("/proc/self/mountinfo")
MEMINFO: Final = Path("/proc/meminfo")
PROGRAM_BYTES: Final = 96 << 20  # of the gateway's processes without any traffic
_SPARE_BYTES_MIN: Final = 16 << 20
_UNLIMITED: Final = 1 << 60  # cgroup v1 shows a huge number
_ANONYMOUS: Final = re.compile(r"/[0-9a-f]{64}/_data$")


def is_container(environ: Mapping[str, str] = os.environ) -> bool:
    return bool(environ.get(VARIABLE))


def defaults(environ: Mapping[str, str]) -> list[tuple[str, str, object]]:
    """Return (source, name, value) for each default that differs: a forwarded port can make any client look local."""
    closed = {"allow_anonymous": "false", "http.login": "always"} if is_container(environ) else {}
    return [("container", name, value) for name, value in closed.items()]


def memory_limit(cgroup: Path = CGROUP) -> int:
    """Return the memory limit in bytes, or 0 if there is none."""
    for name in ("memory.max", "memory/memory.limit_in_bytes"):
        with contextlib.suppress(OSError, ValueError):
            limit = int((cgroup / name).read_text())
            return limit if limit < _UNLIMITED else 0
    return 0


def spare_memory() -> int:
    """Return how many more bytes the gateway can allocate, by the machine's free memory and any container's limit."""
    spare = max(limit - PROGRAM_BYTES, _SPARE_BYTES_MIN) if (limit := memory_limit()) else _UNLIMITED
    with contextlib.suppress(OSError, KeyError):
        kib = dict(re.findall(r"(\w+): +(\d+) kB", MEMINFO.read_text()))
        return min(spare, (int(kib["MemAvailable"]) + int(kib["SwapFree"])) << 10)
    return spare


def memory_shares(limit: int) -> dict[str, int]:
    """Return the largest default of each memory setting that fits a limit."""
    if not limit:
        return {}
    spare = max(limit - PROGRAM_BYTES, _SPARE_BYTES_MIN)
    share = (spare * 3 // 10) >> 20 << 20
    return {"mqtt.max_waiting_bytes": share, "mqtt.max_retained_bytes": share, "store.cache_bytes": spare >> 24 << 20}


def volume_fault(folder: Path, mounts: Path = MOUNTS) -> str:
    """Return why a folder would be lost with the container, or ""."""
    real, found = Path(os.path.realpath(folder)), ("", "/", "")
    with contextlib.suppress(OSError):
        for line in mounts.read_text(errors="replace").splitlines():
            fields = line.split()
            point = re.sub(r"\\([0-7]{3})", lambda escape: chr(int(escape[1], 8)), fields[4])
            if real.is_relative_to(point) and len(point) >= len(found[1]):
                found = fields[3], point, fields[fields.index("-") + 1]
    source, point, kind = found
    if kind in ("tmpfs", "ramfs"):
        return f"{real} is in RAM: all data is lost when the container stops"
    if point == "/":
        return f"{real} is not on a volume: all data is lost when the container is removed"
    if _ANONYMOUS.search(source):
        return f"{real} is on an unnamed volume: a new container will not find the data"
    return ""
