"""Run the web UI as a child process, and revert a change that makes it unreachable."""

import asyncio
from collections.abc import Callable
from typing import Final, final

from gateway.broker.server import listener_trial
from gateway.common.settings.table import Settings, SettingsError
from gateway.common.system.child_process import ChildProcess
from gateway.common.util.log import Log
from gateway.common.util.python_command import python_command
from gateway.common.util.threads import in_thread

ANSWERS_S: Final = 0.5  # lets the web UI answer the request that changed its settings
OF_THE_PAGE: Final = (
    "http_listen",
    "http_listen_tls",
    "http_login",
    "http_metrics_open",
    "http_session_metrics",
    "tls_cert",
    "tls_key",
    "tls_min_version",
    "password_file",
    "log_level",
    "log_format",
)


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
        line = python_command("gateway.web.main", settings.sources.encoded())
        self._companion = ChildProcess("status page", line, self._log)
        self._companion.start()
