"""Run the web UI as a child process, and restart it when it exits."""

import asyncio
import contextlib
import json
import os
import signal
import sys
from asyncio.subprocess import PIPE, Process
from collections.abc import Callable
from typing import Final, final

from gateway.server import listener_trial
from gateway.settings.table import Settings, SettingsError
from gateway.system.container import memory_limit
from gateway.util.log import Log
from gateway.util.threads import in_thread

RESTART_S: Final = 1.0  # initial restart delay; doubles each time
AGAIN_S_MAX: Final = 60.0
LASTED_S: Final = 60.0  # a run this long counts as a successful start
STOP_S: Final = 2.0
ANSWERS_S: Final = 0.5  # lets the web UI answer the request that changed its settings
OF_THE_PAGE: Final = (
    "http_listen", "http_listen_tls", "http_login", "http_metrics_open", "http_session_metrics", "tls_cert", "tls_key",
    "tls_min_version", "password_file", "log_level", "log_format",
)  # fmt: skip


@final
class ChildProcess:
    """Runs ``command`` until stopped; all methods run on the event loop.

    The process should end when its standard input does: then it does not outlive a broker that was killed.
    """

    def __init__(self, name: str, command: list[str], log: Log) -> None:
        self.name = name
        self._command = command
        self._log = log
        self._process: Process | None = None
        self._task: asyncio.Task[None] | None = None

    def start(self) -> None:
        self._task = asyncio.get_running_loop().create_task(self._keep())

    @property
    def pid(self) -> int | None:
        """The process id, or None while the process is not running."""
        process = self._process
        return process.pid if process is not None and process.returncode is None else None

    async def stop(self) -> None:
        """Terminate the process, and kill it after STOP_S."""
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
            process.terminate()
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
                self._process = await asyncio.create_subprocess_exec(*self._command, stdin=PIPE, preexec_fn=os.setpgrp)
                status = await self._process.wait()
                why = f"exited with status {status}"
                if status == -signal.SIGKILL:
                    limit = f" (the limit is {memory_limit() >> 20} MiB)" if memory_limit() else ""
                    why += f": it was killed, probably for lack of memory{limit}"
            except OSError as e:
                why = f"cannot be started: {e.strerror or e}"
            if loop.time() - began >= LASTED_S:
                again_s = RESTART_S
            self._log.noise(self.name, f"{self.name} {why}; restarting in {again_s:.0f} s", "warning")
            await asyncio.sleep(again_s)
            again_s = min(2 * again_s, AGAIN_S_MAX)


@final
class StatusPage:
    """The process that serves metrics and the status page, where the settings have a listener for it.

    ``reload`` applies the settings file, after an unconfirmed change to the listener was reverted in it.
    """

    def __init__(self, log: Log, reload: Callable[[], None]) -> None:
        self._log = log
        self._reload = reload
        self._trial = ""  # the ID of the change whose time is running
        self._settings: Settings | None = None
        self._companion: ChildProcess | None = None
        self._changing: asyncio.Task[None] | None = None
        self._reverting: asyncio.Task[None] | None = None

    def configure(self, settings: Settings) -> None:
        """Start, stop or restart the process to match the settings."""
        old, self._settings = self._settings, settings
        trial = listener_trial.pending(settings.data_dir)
        is_new = bool(trial) and trial != self._trial
        if is_new:
            self._reverting = asyncio.get_running_loop().create_task(self._revert(settings, trial))
        self._trial = trial
        if old is None:
            self._start(settings)
        elif self._changing is None and (is_new or any(getattr(settings, n) != getattr(old, n) for n in OF_THE_PAGE)):
            self._changing = asyncio.get_running_loop().create_task(self._renew())

    async def stop(self) -> None:
        for task in (self._changing, self._reverting):
            if task is not None:
                task.cancel()
        if self._companion is not None:
            await self._companion.stop()

    async def _revert(self, settings: Settings, trial: str) -> None:
        await asyncio.sleep(settings.http_confirm_within)
        path = settings.sources.config
        try:  # in a thread: the holder of the settings lock may be waiting for this loop
            if path is None or not await in_thread(lambda: listener_trial.revert(settings.data_dir, path, trial)):
                return
        except (SettingsError, OSError) as error:
            self._log.error(f"the unconfirmed change to the management listener cannot be reverted: {error}")
            return
        self._log.warning("nobody reached the management listener after it was changed: the change is reverted")
        self._reload()
        if self._changing is None:  # the broker does not reload password_file, so it may have seen no change
            self._changing = asyncio.get_running_loop().create_task(self._renew())

    async def _renew(self) -> None:
        await asyncio.sleep(ANSWERS_S)
        if self._companion is not None:
            await self._companion.stop()
        self._companion, self._changing = None, None
        assert self._settings is not None
        self._start(self._settings)

    def _start(self, settings: Settings) -> None:
        if not settings.http_listen and not settings.http_listen_tls:
            return
        sources = settings.sources
        told = json.dumps([str(sources.config) if sources.config else None, sources.sets, sources.options])
        path = ["-P"] if sys.flags.safe_path else []
        line = [sys.executable, *path, "-m", "gateway.web.main", told]
        self._companion = ChildProcess("status page", line, self._log)
        self._companion.start()
