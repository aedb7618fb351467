"""Run a child process, and restart it when it exits."""

import asyncio
import contextlib
import os
import signal
from asyncio.subprocess import PIPE, Process
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final, final

from gateway.common.base.backoff import backoff
from gateway.common.system import out_of_memory
from gateway.common.system.container import memory_limit
from gateway.common.util.log import Log

RESTART_S: Final = 1.0  # initial restart delay; doubles each time
AGAIN_S_MAX: Final = 60.0
LASTED_S: Final = 60.0  # a run this long counts as a successful start
STOP_S: Final = 2.0


def yield_to_broker() -> None:
    """Let the broker come before this child process, for the CPU and when memory runs out."""
    os.nice(5)
    out_of_memory.set_score(out_of_memory.COLLECTING)


@final
@dataclass(eq=False, repr=False)  # the greeting may hold a password
class ChildProcess:
    """Runs ``command`` until stopped; all methods run on the event loop.

    The process gets ``greeting`` on its standard input. It should end when that input does: then it does not outlive a
    broker that was killed. It inherits ``descriptors``. ``on_exit`` is called whenever it ends without ``stop``.
    """

    name: str
    _command: list[str]
    _log: Log
    _greeting: bytes | Callable[[], bytes] = b""
    descriptors: Sequence[int] = ()
    on_exit: Callable[[], None] = lambda: None
    error: str = ""  # why the last process ended, until the next one runs
    _killed_because: str = ""
    _process: Process | None = None
    _task: asyncio.Task[None] | None = None

    def start(self) -> None:
        self.error = ""
        self._task = asyncio.get_running_loop().create_task(self._keep())

    @property
    def pid(self) -> int | None:
        """The process id, or None while the process is not running."""
        process = self._process
        return process.pid if process is not None and process.returncode is None else None

    def send(self, data: bytes) -> None:
        """Write to the standard input, if the process is running. A later process gets only the greeting."""
        stdin = None if self._process is None else self._process.stdin
        if self.pid is not None and stdin is not None and not stdin.is_closing():
            stdin.write(data)

    def send_signal(self, number: int) -> None:
        if self._process is not None and self._process.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                self._process.send_signal(number)

    def kill(self, reason: str) -> None:
        """Kill the process, which is then restarted."""
        self._killed_because = reason
        self.send_signal(signal.SIGKILL)

    async def stop(self, number: int = signal.SIGTERM) -> None:
        """Send the process a signal, and kill it after STOP_S."""
        if self._task is None:
            return
        self._task.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await self._task
        self._task = None
        process = self._process
        if process is None or process.returncode is not None:
            return
        with contextlib.suppress(ProcessLookupError):
            process.send_signal(number)
            try:
                await asyncio.wait_for(process.wait(), STOP_S)
            except TimeoutError:
                process.kill()
                await process.wait()

    async def _keep(self) -> None:
        loop = asyncio.get_running_loop()
        again_s = RESTART_S
        while True:
            began = loop.time()
            try:
                # Ctrl-C is for the broker, so the child leaves its process group before Python starts. uvloop lacks
                # process_group, and in a session of its own Linux would give the child a full share of a core.
                self._process = await asyncio.create_subprocess_exec(
                    *self._command, stdin=PIPE, preexec_fn=os.setpgrp, pass_fds=self.descriptors
                )
                self.error = ""
                assert self._process.stdin is not None
                self._process.stdin.write(self._greeting() if callable(self._greeting) else self._greeting)
                status = await self._process.wait()
                why = f"exited with status {status}"
                if self._killed_because:
                    why, self._killed_because = f"was killed, because {self._killed_because}", ""
                elif status == -signal.SIGKILL:
                    limit = f" (the limit is {memory_limit() >> 20} MiB)" if memory_limit() else ""
                    why += f": it was killed, probably for lack of memory{limit}"
            except OSError as e:
                why = f"cannot be started: {e.strerror or e}"
            self.error = why
            if loop.time() - began >= LASTED_S:
                again_s = RESTART_S
            self._log.noise(self.name, f"{self.name} {why}; restarting in {again_s:.0f} s", "warning")
            self.on_exit()
            await asyncio.sleep(again_s)
            again_s = backoff(again_s, AGAIN_S_MAX)
