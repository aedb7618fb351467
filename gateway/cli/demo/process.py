"""The demo's gateway: a real ``forebay run`` that shares no settings, state or port with another gateway."""

import asyncio
import contextlib
import ctypes
import functools
import json
import os
import shutil
import signal
import socket
import sys
from asyncio.subprocess import DEVNULL, PIPE, Process
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final, final

from gateway.broker_access import control_client as control
from gateway.common.control import commands
from gateway.common.errors import NoBrokerError, RefusedError
from gateway.common.settings.entry import PREFIX
from gateway.common.settings.table import TABLE, Settings, SettingsOrigins, load

HOST: Final = "127.0.0.1"
TIMEOUT_S: Final = 60.0  # of each step; only a fault takes this long
_POLL_S: Final = 0.05
_STOP_S: Final = 10.0
_FILE_BYTES: Final = 32 << 20  # for the store, its journal and its logs
_PR_SET_PDEATHSIG: Final = 1
_OF_SYSTEMD: Final = ("LISTEN_", "NOTIFY_SOCKET", "WATCHDOG_", "INVOCATION_ID", "JOURNAL_STREAM", "RUNTIME_DIRECTORY")


class DemoError(RefusedError):
    """The demo cannot go on. The message is one line."""


def free_port() -> int:
    with socket.create_server((HOST, 0)) as probe:
        return int(probe.getsockname()[1])


def environment(folder: Path) -> dict[str, str]:
    """Return this process's environment without settings or systemd's variables, and with its state in the folder."""
    foreign = {entry.foreign_env for entry in TABLE.values()}
    inherited = {
        name: value
        for name, value in os.environ.items()
        if not name.startswith((PREFIX, *_OF_SYSTEMD)) and name not in foreign
    }
    own = dict.fromkeys(("XDG_STATE_HOME", "XDG_CONFIG_HOME", "TMPDIR"), str(folder))
    return inherited | own | {"PYTHONPATH": os.pathsep.join(map(os.path.abspath, sys.path))}


@final
class DemoGateway:
    """A gateway with default settings, apart from its port and folder. Raises DemoError if that lacks room."""

    def __init__(self, folder: Path) -> None:
        folder = folder.absolute()
        free, needed = shutil.disk_usage(folder).free, Settings().store_min_free_bytes + _FILE_BYTES
        if free < needed:  # the store would evict messages, as it should
            raise DemoError(
                f"{folder.parent} has {free >> 20} MiB free, but the demo needs {needed >> 20} MiB: "
                "set TMPDIR to another folder"
            )
        self.port = free_port()
        self.config = folder / "forebay.toml"
        data = json.dumps(str(folder / "data"), ensure_ascii=False)
        self.config.write_text(f'listen = ["{HOST}:{self.port}"]\ndata_dir = {data}\n', "utf-8")
        self._folder = folder
        self._log = folder / "gateway.log"
        self._socket = load(SettingsOrigins(self.config), {}).control_socket
        self._broker: Process | None = None
        self._children: list[Process] = []

    async def command(self, *words: str) -> Any:
        """Run a forebay command on this gateway, and return its JSON output. Raises DemoError."""
        process = await self._spawn(*words, "--json", stdout=PIPE, stderr=PIPE)
        out, err = await process.communicate()
        if process.returncode:
            raise DemoError(f"forebay {' '.join(words)} failed: {_last_line(err)}")
        return json.loads(out)

    async def start(self) -> None:
        """Start the gateway, and wait until it answers on its own control socket. Raises DemoError."""
        with self._log.open("ab") as log:
            self._broker = await self._spawn("run", stdout=log, stderr=log)
        await self.until("the gateway to start", self._answers)

    async def kill(self) -> None:
        assert self._broker is not None
        self._broker.kill()
        await self._broker.wait()

    async def close(self) -> None:
        """End every process that was started."""
        for process in self._children:
            with contextlib.suppress(ProcessLookupError):
                process.terminate()
                try:
                    await asyncio.wait_for(process.wait(), _STOP_S)
                except TimeoutError:
                    process.kill()
            await process.wait()

    def backlog(self, client_id: str) -> int:
        """Return the number of messages that a session has not acknowledged."""
        row = control.ask(self._socket, commands.session.call(client_id=client_id), TIMEOUT_S)
        return int(row["queue_messages"] or row["inflight"])

    async def until(self, what: str, is_done: Callable[[], bool], timeout_s: float | None = TIMEOUT_S) -> None:
        """Wait for a condition. Raises DemoError if the gateway ends or the time runs out."""
        assert self._broker is not None
        try:
            async with asyncio.timeout(timeout_s):
                while not is_done():
                    if self._broker.returncode is not None:
                        raise DemoError(f"the gateway has ended: {_last_line(self._log.read_bytes())}")
                    await asyncio.sleep(_POLL_S)
        except TimeoutError:
            raise DemoError(f"waited {timeout_s:.0f} s for {what}: {_last_line(self._log.read_bytes())}") from None

    def _answers(self) -> bool:
        try:
            control.ask(self._socket, commands.sources.call())
        except NoBrokerError:
            return False
        return True

    async def _spawn(self, *words: str, stdout: Any, stderr: Any) -> Process:
        """Start a command in its own process group, so that Ctrl-C reaches only the demo, which stops it in order.

        Linux ends the command if the demo is killed.
        """
        end_with_parent = functools.partial(ctypes.CDLL(None).prctl, _PR_SET_PDEATHSIG, int(signal.SIGTERM))
        process = await asyncio.create_subprocess_exec(
            sys.executable,
            "-P",
            "-m",
            "gateway",
            *words,
            "--config",
            str(self.config),
            cwd=self._folder,
            env=environment(self._folder),
            stdin=DEVNULL,
            stdout=stdout,
            stderr=stderr,
            process_group=0,
            preexec_fn=end_with_parent,
        )
        self._children.append(process)
        return process


def _last_line(output: bytes) -> str:
    return output.decode(errors="replace").strip().rpartition("\n")[2]
