"""Start broker processes whose clocks follow a ``Clock``'s file.

Imports take half of a seed's processor time. So one process, this module run as a program, loads the broker once and
forks for each start.
"""

import atexit
import contextlib
import functools
import importlib
import json
import mmap
import os
import select
import signal
import subprocess
import sys
import time
from pathlib import Path
from typing import Final, final

from tests.campaigns.drill.plant import children
from tests.campaigns.drill.plant.clock import LAYOUT
from tests.support.process.harness import beside_env
from tests.support.process.pidfd import pidfd_open, pidfd_send_signal

FULL_DISK_FILE: Final = "disk-is-full"  # beside the settings file; the next start then finds no free space
_PRELOADED: Final = ("uplink.uplinks", "replay.service", "mapping.service", "alarms.service")


@functools.cache
def _launcher() -> subprocess.Popen[str]:
    """It ends with its input, and so also if this process is killed."""
    line = [sys.executable, "-P", "-m", "tests.campaigns.drill.plant.launcher"]
    env = {**beside_env(), "PYTHONUNBUFFERED": "1", "PYTHONDONTWRITEBYTECODE": ""}
    launcher = subprocess.Popen(line, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=env)
    atexit.register(_stop, launcher)
    return launcher


def _stop(launcher: subprocess.Popen[str]) -> None:
    with launcher:
        launcher.kill()


@final
class GatewayProcess:
    def __init__(self, config: Path, clock_file: Path, log_file: Path, has_children: bool = False) -> None:
        self.pid = 0
        self._request = json.dumps([str(config), str(clock_file), str(log_file), has_children])
        self._log_file = log_file
        self._pidfd: int | None = None

    def start(self) -> None:
        self.close()
        launcher = _launcher()
        print(self._request, file=launcher.stdin, flush=True)
        self.pid = int(launcher.stdout.readline())
        self._pidfd = pidfd_open(self.pid)

    def running(self) -> bool:
        return self._pidfd is not None and not select.select([self._pidfd], [], [], 0)[0]

    def signal(self, number: int) -> None:
        with contextlib.suppress(ProcessLookupError):
            pidfd_send_signal(self._pidfd, number)

    def close(self) -> None:
        if self._pidfd is not None:
            self.signal(signal.SIGKILL)
            select.select([self._pidfd], [], [])
            os.close(self._pidfd)
            self._pidfd = None

    def log(self) -> str:
        return self._log_file.read_text(errors="replace") if self._log_file.exists() else ""


def _serve() -> int:
    """Fork for each line of input. Only a child returns anything but 0."""
    shared: bytes | mmap.mmap = bytes(LAYOUT.size)
    read = time.clock_gettime_ns

    def clock_ns(clock: int) -> int:
        skipped_ms, error_ms, _, _ = LAYOUT.unpack(shared)
        return read(clock) + (skipped_ms + error_ms * (clock == time.CLOCK_REALTIME)) * 1_000_000

    time.clock_gettime_ns = clock_ns
    time.time_ns = lambda: clock_ns(time.CLOCK_REALTIME)
    time.monotonic = lambda: clock_ns(time.CLOCK_MONOTONIC) / 1e9
    sys.modules["uvloop"] = None  # its timers would not notice the skipped time
    clock = importlib.import_module("gateway.common.system.clock")
    clock.ntp_synchronised = lambda: bool(LAYOUT.unpack(shared)[2])
    clock.boot_id = lambda: f"boot-{LAYOUT.unpack(shared)[3]}"
    broker = importlib.import_module("gateway.broker.server.broker")
    for name in _PRELOADED:
        importlib.import_module(f"gateway.broker.services.{name}")
    child = 0
    while request := sys.stdin.readline():
        if child:
            os.waitpid(child, 0)  # not earlier, so that its pid stays valid
        config, clock_file, log_file, has_children = json.loads(request)
        if has_children:
            children.preload()
        if child := os.fork():
            print(child)
            continue
        if has_children:
            children.follow_skips(Path(config).parent)
        os.chdir(Path(config).parent)  # a relative data_dir must not follow the test that started the launcher
        if Path(FULL_DISK_FILE).exists():
            os.statvfs = lambda _path: os.statvfs_result((4096, 4096, 1 << 20, 0, 0, 0, 0, 0, 0, 255))
        with open(clock_file, "rb") as file, open(log_file, "ab") as log:
            shared = mmap.mmap(file.fileno(), LAYOUT.size, access=mmap.ACCESS_READ)
            os.dup2(log.fileno(), 1)
            os.dup2(log.fileno(), 2)
        return broker.main(json.dumps([config, [], []]))
    return 0


if __name__ == "__main__":
    sys.exit(_serve())
