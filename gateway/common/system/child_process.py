"""Run a child process, and restart it when it exits."""

import asyncio
import contextlib
import io
import os
import signal
import subprocess
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple, final

from gateway.common.base.backoff import backoff
from gateway.common.system import out_of_memory
from gateway.common.system.container import memory_limit
from gateway.common.util.log import Log
from gateway.common.util.threads import in_thread

RESTART_S: Final = 1.0  # initial restart delay; doubles each time
AGAIN_S_MAX: Final = 60.0
LASTED_S: Final = 60.0  # a run this long counts as a successful start
STOP_S: Final = 2.0


def yield_to_broker() -> None:
    """Let the broker come before this child process, for the CPU and when memory runs out."""
    os.nice(5)
    out_of_memory.set_score(out_of_memory.COLLECTING)


class Started(NamedTuple):
    process: subprocess.Popen[bytes]
    stdin: asyncio.WriteTransport
    status: asyncio.Future[int]  # done when the process has ended


async def start_process(command: list[str], descriptors: Sequence[int]) -> Started:
    """Start a process in a process group of its own, since Ctrl-C is for the broker.

    In a session of its own, Linux would give the child a full share of a core. uvloop's processes can get a group only
    through ``preexec_fn``, for which uvloop makes a system call that the service's unit forbids.
    """
    read_end, write_end = os.pipe()
    with io.FileIO(read_end) as childs_end:
        own_end = io.FileIO(write_end, "w")  # the transport closes it
        stdin, _ = await asyncio.get_running_loop().connect_write_pipe(asyncio.Protocol, own_end)
        try:
            process = subprocess.Popen(command, stdin=childs_end, process_group=0, pass_fds=descriptors)  # noqa: ASYNC220
        except OSError:
            stdin.close()
            raise
    return Started(process, stdin, asyncio.create_task(_exit_status(process, stdin)))


async def _exit_status(process: subprocess.Popen[bytes], stdin: asyncio.WriteTransport) -> int:
    try:
        return await in_thread(process.wait)
    finally:
        stdin.close()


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
    _started: Started | None = None
    _task: asyncio.Task[None] | None = None

    def start(self) -> None:
        self.error = ""
        self._task = asyncio.get_running_loop().create_task(self._keep())

    @property
    def pid(self) -> int | None:
        """The process id, or None while the process is not running."""
        started = self._started
        return None if started is None or started.status.done() else started.process.pid

    def send(self, data: bytes) -> None:
        """Write to the standard input, if the process is running. A later process gets only the greeting."""
        if self._started is not None and not self._started.stdin.is_closing():
            self._started.stdin.write(data)

    def send_signal(self, number: int) -> None:
        if self._started is not None:
            self._started.process.send_signal(number)  # does nothing once the process has ended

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
        if (started := self._started) is None:
            return
        started.process.send_signal(number)
        await asyncio.wait([started.status], timeout=STOP_S)
        started.process.kill()
        await asyncio.shield(started.status)

    async def _keep(self) -> None:
        loop = asyncio.get_running_loop()
        again_s = RESTART_S
        while True:
            began = loop.time()
            try:
                self._started = await start_process(self._command, self.descriptors)
                self.error = ""
                self.send(self._greeting() if callable(self._greeting) else self._greeting)
                status = await asyncio.shield(self._started.status)  # ``stop`` cancels this task, and still needs it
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
