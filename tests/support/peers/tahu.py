"""Eclipse Tahu's host application and edge nodes as processes, through the drivers in tests/system/tahu."""

import asyncio
import fcntl
import functools
import json
import os
import subprocess
import sys
from pathlib import Path
from typing import Final, NamedTuple, Self, final

from tests.support.peers import maven, toolchains
from tests.support.process.harness import REPO

SOURCES: Final = REPO / "tests/system/tahu"
CACHE: Final = REPO / "build/tahu"


@functools.cache
def missing() -> str:
    """Return why Tahu cannot be run here, or "" if it can."""
    return toolchains.missing("javac") or maven.missing(SOURCES / "pom.xml", CACHE, "Eclipse Tahu")


@functools.cache
def classpath() -> str:
    """Return Tahu's jars and the drivers, which are compiled when they have changed."""
    jars, classes = maven.classpath(SOURCES / "pom.xml", CACHE), CACHE / "classes"
    sources, stamp = sorted(SOURCES.glob("*.java")), CACHE / "compiled"
    with (CACHE / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not stamp.exists() or stamp.stat().st_mtime < max(source.stat().st_mtime for source in SOURCES.iterdir()):
            subprocess.run([*toolchains.JAVAC, "-cp", jars, "-d", classes, *sources], check=True)
            stamp.touch()
    return f"{classes}{os.pathsep}{jars}"


class Event(NamedTuple):
    """One output line of a driver. ``source`` is GROUP/NODE or GROUP/NODE/DEVICE."""

    event: str
    source: str
    name: str = ""
    value: object = None
    timestamp: int = 0
    historical: bool = False


@final
class Tahu:
    """A Tahu process. ``driver`` is "HostDriver" or "EdgeDriver". ``events`` accumulates over restarts."""

    def __init__(self, log: Path, driver: str, *arguments: object) -> None:
        self.events: list[Event] = []
        self._log = log
        self._arguments = [driver, *map(str, arguments)]
        self._running: tuple[asyncio.subprocess.Process, asyncio.Task[None]] | None = None

    async def start(self) -> Self:
        options = ["-Xmx128m", "-XX:+UseSerialGC", *maven.QUICK_START, "-cp", classpath()]
        with self._log.open("ab") as log:
            process = await asyncio.create_subprocess_exec(
                "java", *options, *self._arguments, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log
            )
        self._running = process, asyncio.create_task(self._read(process))
        return self

    async def kill(self) -> None:
        if self._running is not None:
            (process, reading), self._running = self._running, None
            if process.returncode is None:
                process.kill()
            await process.wait()
            await reading

    def signal(self, number: int) -> None:
        assert self._running is not None
        self._running[0].send_signal(number)

    def is_stopped(self) -> bool:
        """Tell whether a SIGSTOP has reached all threads."""
        assert self._running is not None
        threads = Path(f"/proc/{self._running[0].pid}/task").glob("*/stat")
        return all(stat.read_text().rpartition(") ")[2].startswith("T") for stat in threads)

    def command(self, line: str) -> None:
        assert self._running is not None and self._running[0].stdin is not None
        self._running[0].stdin.write(f"{line}\n".encode())

    def of(self, *kinds: str, since: int = 0) -> list[Event]:
        return [event for event in self.events[since:] if event.event in kinds]

    async def _read(self, process: asyncio.subprocess.Process) -> None:
        assert process.stdout is not None
        async for line in process.stdout:
            if line.startswith(b"{") and line.endswith(b"\n"):
                self.events.append(Event(**json.loads(line)))
            else:
                with self._log.open("ab") as log:
                    log.write(line)


if __name__ == "__main__":
    if missing():
        sys.exit(missing())
    classpath()
