"""Keep one process running for each row of a table of the settings. Inputs and outputs are supervised in this way.

A process reports over the control socket every second. One that stays silent counts as down, and is then restarted.
"""

import asyncio
import signal
from collections.abc import Sequence
from typing import Any, ClassVar, Final, Protocol

from gateway.broker.net.control import CommandError
from gateway.broker.services.base import Context, Request, Service
from gateway.common.settings.table import Settings
from gateway.common.util.events import wait_at_most

CHECK_S: Final = 1.0
SILENT_MS, HUNG_MS = 15_000, 60_000  # without a report, until a process counts as down, and is killed
START_MS: Final = 180_000  # the same for its first report, since a loaded board imports the libraries slowly


class Named(Protocol):
    @property
    def name(self) -> str: ...


class Process(Protocol):
    """A ``ChildProcess``, or a row's part in a process that several rows share."""

    name: str

    @property
    def pid(self) -> int | None: ...

    @property
    def error(self) -> str: ...

    def start(self) -> None: ...

    def kill(self, reason: str) -> None: ...

    async def stop(self, number: int) -> None: ...


class Child[R: Named]:
    """The process of one row. Times are monotonic ms."""

    def __init__(self, row: R, process: Process, now: int) -> None:
        self.row, self.process = row, process
        self.heard = self.working = now  # its last report, and the last one in which it was connected
        self.is_stale = False  # its process is being replaced

    def is_starting(self) -> bool:
        raise NotImplementedError

    def is_down(self) -> bool:
        raise NotImplementedError


class Supervisor[R: Named, C: Child[Any]](Service):
    """A subclass supplies ``rows``, ``start`` and ``mark_down``. The process of a removed row gets SIGUSR1."""

    noun: ClassVar[str]  # what a row is called

    def __init__(self, context: Context, settings: Settings) -> None:
        super().__init__(context, settings)
        self.settings = settings
        self.children: dict[str, C] = {}
        self._task: asyncio.Task[None] | None = None
        self._changed = asyncio.Event()
        self._stopped = False

    def rows(self) -> Sequence[R]:
        """Return the rows whose processes are to run."""
        raise NotImplementedError

    def start(self, row: R, old: C | None) -> C:
        """Start the process of a new or changed row."""
        raise NotImplementedError

    def mark_down(self, child: C, error: str) -> None:
        """Note a failure that the process cannot report itself."""
        raise NotImplementedError

    def on_ended(self, child: C) -> None:
        """Called when a process has been stopped."""

    def on_removed(self, name: str) -> None:
        """Clean up after the process of a removed row has ended."""

    def on_checked(self) -> None:
        """Called after each check of the processes."""

    def configure(self, settings: Settings) -> None:
        self.settings = settings
        for row in self.rows():
            child = self.children.get(row.name)
            if child is not None and child.row == row and not child.is_stale:
                child.row = row
        self._task = self._task or asyncio.create_task(self._supervise())
        self._changed.set()

    def has_applied(self) -> bool:
        """Tell whether the processes of changed and removed rows have ended."""
        rows = {row.name: row for row in self.rows()}
        return all(child.row is rows.get(name) and not child.is_stale for name, child in self.children.items())

    def replace(self, child: C) -> None:
        """Stop a child and call ``start`` again, although its row has not changed."""
        child.is_stale = True
        self._changed.set()

    def stop(self) -> None:
        self._stopped = True
        self._changed.set()

    async def finish(self) -> None:
        if self._task is not None:
            await self._task

    def reporter(self, request: Request) -> C:
        """Return the child that has sent a report. Raises CommandError."""
        child = self.children.get(str(request.get("name")))
        if child is None:
            raise CommandError(f"no such {self.noun}")
        child.heard = self.context.turn.now()
        return child

    def utc_of(self, monotonic: int) -> int:
        return self.context.utc() - (self.context.turn.now() - monotonic)

    async def _supervise(self) -> None:
        while True:
            self._changed.clear()
            is_last = self._stopped
            try:
                await self._apply({} if is_last else {row.name: row for row in self.rows()})
                self._check()
                self.on_checked()
            except Exception as error:  # one fault must not end all processes
                self.context.log.defect(f"{self.noun}s", error)
            if is_last:
                return
            await wait_at_most(self._changed, CHECK_S)

    async def _apply(self, rows: dict[str, R]) -> None:
        """End the old processes before any new one starts, so that a row never has two connections to its server."""
        ending = {
            name: child for name, child in self.children.items() if child.is_stale or rows.get(name) is not child.row
        }
        for child in ending.values():
            child.is_stale = True
        removed = set() if self._stopped else self.children.keys() - rows.keys()
        await asyncio.gather(
            *(
                child.process.stop(signal.SIGUSR1 if name in removed else signal.SIGTERM)
                for name, child in ending.items()
            )
        )
        for child in ending.values():
            self.on_ended(child)
        for name in removed:
            del self.children[name]
            self.on_removed(name)
        for name, row in rows.items():
            if (old := self.children.get(name)) is None or name in ending:
                self.children[name] = self.start(row, old)

    def _check(self) -> None:
        now = self.context.turn.now()
        for child in self.children.values():
            pid = child.process.pid
            if pid is not None and now - child.heard > (START_MS if child.is_starting() else HUNG_MS):
                self.context.log.warning(f"{child.process.name} hangs, and is restarted")
                child.process.kill("it did not respond")
                child.heard = now
            if pid is None:
                child.heard = now  # the time to start begins with the next process
            if child.is_down():
                continue
            if child.process.error and pid is None:
                self.mark_down(child, f"its process {child.process.error}")
            elif not child.is_starting() and now - child.heard > SILENT_MS:
                self.mark_down(child, "its process does not respond")
