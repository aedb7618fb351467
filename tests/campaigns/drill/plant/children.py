"""Let the child processes of a gateway follow its skipped time. ``launcher`` applies this in the broker's process.

Inputs and outputs are forked, so they share the broker's clocks and need no imports. The drill runs the health survey
whenever the broker would start its process, so that no time is skipped meanwhile.
"""

import asyncio
import functools
import gc
import importlib
import itertools
import os
import signal
import sys
import traceback
from pathlib import Path
from types import SimpleNamespace
from typing import Final, final

from gateway.common.system import child_process
from gateway.common.system.process_load import measure_loop
from tests.support.process.pidfd import pidfd_open

WAKE: Final = signal.SIGWINCH  # makes an event loop look at its timers
SURVEY_SOCKET: Final = "survey.sock"  # beside the settings file
SKIP_MS_MAX: Final = 12 * 3_600_000
_KEEP_ALIVE_S: Final = 65_535
_PRELOADED: Final = (
    "broker.services.alarms.webhook",
    "broker.services.inputs.service",
    "broker.services.outputs.service",
    "broker.services.resend.service",
    "connectors.inputs.__main__",
    "connectors.inputs.modbus.reader",
    "connectors.outputs.__main__",
    "connectors.outputs.influxdb",
)


def _module(name: str):
    return importlib.import_module(f"gateway.{name}")


def preload() -> None:
    for name in _PRELOADED:
        _module(name)


def follow_skips(folder: Path) -> None:
    """A child cannot report during a skip, so that must not count as its silence."""
    supervisor = _module("broker.services.supervisor")
    supervisor.SILENT_MS = supervisor.HUNG_MS = supervisor.START_MS = 2 * SKIP_MS_MAX
    _module("connectors.outputs.__main__").loop_factory = lambda: asyncio.new_event_loop  # uvloop has its own clock
    _module("broker.services.inputs.shared_process").BLOCK_MS = 2 * SKIP_MS_MAX
    _module("connectors.outputs.runner").KEEP_ALIVE_S = _KEEP_ALIVE_S
    _module("connectors.inputs.broker_link")._KEEP_ALIVE_S = _KEEP_ALIVE_S
    _module("broker.services.alarms.service").run_process = functools.partial(_ask_for_survey, folder / SURVEY_SOCKET)
    for package in ("inputs", "outputs"):  # the drill waits for them
        _module(f"connectors.{package}.__main__").yield_to_broker = lambda: None
    child_process.start_process = functools.partial(_start_child, child_process.start_process)
    _module("connectors.inputs.__main__").measure_loop = lambda: _waking(measure_loop())  # it makes its own loop
    asyncio.new_event_loop = asyncio.events.new_event_loop = lambda: _waking(asyncio.SelectorEventLoop())


async def _ask_for_survey(path: Path, _settings: object) -> str:
    reader, writer = await asyncio.open_unix_connection(path)
    try:
        return (await reader.read()).decode()
    finally:
        writer.close()


async def _start_child(start_program, command, descriptors):
    if command[-1].startswith("gateway.connectors."):
        child = _ForkedChild(command[-1], descriptors)
        return child_process.Started(child, child.stdin, child.status)
    return await start_program(command, descriptors)


def _waking(loop: asyncio.AbstractEventLoop) -> asyncio.AbstractEventLoop:
    loop.add_signal_handler(WAKE, lambda: None)
    return loop


@final
class _ForkedChild:
    """As much of ``subprocess.Popen`` as the broker uses."""

    def __init__(self, package: str, inherited) -> None:
        reading, self._writing = os.pipe()
        self.pid = os.fork()
        if not self.pid:
            _run_as_child(package, reading, inherited)
        os.close(reading)
        self.status, self._pidfd = asyncio.get_running_loop().create_future(), pidfd_open(self.pid)
        self.stdin = SimpleNamespace(write=functools.partial(os.write, self._writing), is_closing=self.status.done)
        asyncio.get_running_loop().add_reader(self._pidfd, self._reap)

    def _reap(self) -> None:
        asyncio.get_running_loop().remove_reader(self._pidfd)
        self.status.set_result(os.waitstatus_to_exitcode(os.waitpid(self.pid, 0)[1]))
        os.close(self._pidfd)
        os.close(self._writing)

    def send_signal(self, number: int) -> None:
        if not self.status.done():
            os.kill(self.pid, number)

    def kill(self) -> None:
        self.send_signal(signal.SIGKILL)


def _run_as_child(package: str, stdin: int, inherited) -> None:
    try:
        gc.freeze()  # the broker's objects must not close descriptors whose numbers are used again
        signal.set_wakeup_fd(-1)
        for number in (signal.SIGTERM, signal.SIGHUP, WAKE):
            signal.signal(number, signal.SIG_DFL)
        os.dup2(stdin, 0)
        for below, above in itertools.pairwise([2, *sorted(inherited), os.sysconf("SC_OPEN_MAX")]):
            os.closerange(below + 1, above)
        sys.stdin = os.fdopen(0, closefd=False)
        importlib.import_module(f"{package}.__main__").main()
    except BaseException:
        traceback.print_exc()
    finally:
        os._exit(0)
