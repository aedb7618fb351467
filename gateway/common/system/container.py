"""Facts about the container that the gateway runs in: its memory limit, its volume and its published ports."""

import contextlib
import os
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from gateway.common.system.disk_info import MOUNTS, mount_of

VARIABLE: Final = "FOREBAY_CONTAINER"  # set by the image
HOSTS_VARIABLE: Final = "FOREBAY_HOSTS"
PORTS_VARIABLE: Final = "FOREBAY_PORTS"
ADMIN_VARIABLE: Final = "FOREBAY_ADMIN_PASSWORD_FILE"
CGROUP: Final = Path("/sys/fs/cgroup")
MEMINFO: Final = Path("/proc/meminfo")
PROGRAM_BYTES: Final = 96 << 20  # of the gateway's processes without any traffic
LIMIT_BYTES_MIN: Final = 192 << 20  # a restore or a health survey starts a further process
_SPARE_BYTES_MIN: Final = 16 << 20
_UNLIMITED: Final = 1 << 60  # cgroup v1 shows a huge number
_ANONYMOUS: Final = re.compile(
    r"/[0-9a-f]{64}/_data$|/containers/[0-9a-f]{64}/volumes/"
)  # Docker or podman; containerd
_EMPTY_DIR: Final = "/kubernetes.io~empty-dir/"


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


def ram_bytes() -> int:
    """Return the RAM of the container, or else of the machine."""
    return memory_limit() or os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")


def memory_fault(limit: int) -> str:
    """Return why a memory limit is too low, or ""."""
    if not 0 < limit < LIMIT_BYTES_MIN:
        return ""
    return f"the container's memory limit is {limit >> 20} MiB, but the gateway needs {LIMIT_BYTES_MIN >> 20} MiB"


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
    real, mount = os.path.realpath(folder), mount_of(folder, mounts)
    if mount.file_system in ("tmpfs", "ramfs"):
        return f"{real} is in RAM: all data is lost when the container stops"
    if mount.point == "/":
        return f"{real} is not on a volume: all data is lost when the container is removed"
    if _EMPTY_DIR in mount.folder:
        return f"{real} is on an emptyDir: all data is lost when the pod is removed"
    if _ANONYMOUS.search(mount.folder):
        return f"{real} is on an unnamed volume: a new container will not find the data"
    return ""


def published_port(port: int, environ: Mapping[str, str] = os.environ) -> int:
    """Return the host's port that leads to a listener's port. Raises ValueError."""
    published = {}
    for pair in environ.get(PORTS_VARIABLE, "").replace(",", " ").split():
        match = re.fullmatch(r"(\d{1,5}):(\d{1,5})", pair)
        if match is None or not all(0 < int(number) <= 65_535 for number in match.groups()):
            raise ValueError(f"{PORTS_VARIABLE}: {pair}: expected HOST_PORT:CONTAINER_PORT, such as 18883:8883")
        host_port, container_port = map(int, match.groups())
        published[container_port] = host_port
    return published.get(port, port)
