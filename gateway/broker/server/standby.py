"""Standby, which replaces the broker process if it cannot start: ``python -m gateway.broker.server.standby``.

It falls back to the last good settings if it can. Otherwise it keeps management running and answers the control socket
with the cause. It exits when another start is worth trying, and the service manager then starts the broker again.
"""

import asyncio
import contextlib
import json
import operator
import os
import signal
import socket
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final, final

from gateway.broker.net.control import CommandError, ControlProtocol, ControlServer
from gateway.broker.net.control_path import NOT_STARTED, NOT_STARTED_CODE, ShortPath, elsewhere
from gateway.broker.server import last_good, start_check
from gateway.broker.server.announcement import sources_of
from gateway.broker.server.settings_faults import failures_file, note_on_card
from gateway.broker.server.web_process import StatusPage
from gateway.common.base.backoff import backoff
from gateway.common.control import commands
from gateway.common.messages import message
from gateway.common.settings.ports import Port, displaced, ports_of
from gateway.common.settings.table import Settings, SettingsError, SettingsOrigins, as_toml, load
from gateway.common.system.sd_daemon import EXIT_RESTART, Systemd
from gateway.common.util.files import file_version
from gateway.common.util.log import Log
from gateway.common.util.masking import mask_urls
from gateway.common.util.threads import in_thread

LOOK_S: Final = 1.0  # interval of the checks for a change
RETRY_S: Final = 20.0  # doubles with each failed start, since a retry interrupts management
RETRY_S_MAX: Final = 900.0


def main(encoded_sources: str, cause: str, held: str) -> int:
    """Run standby. ``encoded_sources`` has the sources of the settings as JSON, and ``held`` the port numbers that
    systemd has opened.
    """
    sources = SettingsOrigins.decoded(encoded_sources)
    log, cause = Log(sys.stderr), mask_urls(cause)
    own = [Port("listen", "", number) for number in json.loads(held)]
    try:
        settings = last_good.for_management(sources)
    except SettingsError:  # in the unit file or the environment, which management cannot change
        return 2
    log.form = settings.log_format
    if _is_served(settings.control_socket):  # another broker runs, with its own management
        return 1
    try:
        if undone := last_good.fall_back(sources, cause, own):
            log.warning(undone)
            return EXIT_RESTART
    except (SettingsError, OSError) as error:
        log.warning(f"no fallback to the last good settings: {error}")
    with contextlib.closing(Systemd(os.environ)) as systemd:
        return asyncio.run(Standby(settings, cause, own, log, systemd).serve())


@final
class Standby:
    def __init__(self, settings: Settings, cause: str, own: list[Port], log: Log, systemd: Systemd) -> None:
        self._settings = settings
        self._cause = cause
        self._own = [*own, *(port for port in ports_of(settings) if port.is_management)]
        self._log = log
        self._systemd = systemd
        self._ending = asyncio.Event()
        self._status = 0

    async def serve(self) -> int:
        loop = asyncio.get_running_loop()
        for number, status in ((signal.SIGTERM, 0), (signal.SIGINT, 0), (signal.SIGHUP, EXIT_RESTART)):
            loop.add_signal_handler(number, self._end, status)
        watching = asyncio.create_task(self._watch(self._state()))
        controls = []
        for path in self._control_sockets():
            with contextlib.suppress(OSError):  # the log and the card still have the cause
                controls.append(await ControlServer.start(path, self._answer))
        page = StatusPage(self._log, lambda: self._end(EXIT_RESTART))
        page.configure(self._settings)
        self._log.error(f"{NOT_STARTED}; only management runs until that is repaired")
        self._systemd.ready(f"{NOT_STARTED}: {self._cause}")
        self._systemd.beat(operator.call)
        noting = asyncio.create_task(in_thread(lambda: note_on_card(self._cause)))
        await self._ending.wait()
        watching.cancel()
        noting.cancel()
        await page.stop()
        for control in controls:
            control.close()
        return self._status

    def _control_sockets(self) -> Iterator[Path]:
        """List the control sockets. Local commands use the settings file's data folder, even if management fell back to
        another.
        """
        yield self._settings.control_socket
        with contextlib.suppress(SettingsError):
            if (configured := load(self._settings.sources).control_socket) != self._settings.control_socket:
                yield elsewhere(configured)

    def _end(self, status: int) -> None:
        self._status = status
        self._ending.set()

    def _answer(self, command: dict[str, Any], _: ControlProtocol) -> Any:
        if command.get("cmd") == commands.sources:
            return sources_of(self._settings)
        if command.get("cmd") == commands.settings:
            with contextlib.suppress(SettingsError):
                return dict(line.split(" = ", 1) for line in as_toml(self._settings.reload()))
        raise CommandError(message(NOT_STARTED_CODE, NOT_STARTED + ": {cause}", cause=self._cause))

    async def _watch(self, first: tuple[object, list[str]]) -> None:
        """Retry once the settings or a problem have changed. If no check detects the cause, retry after a delay."""
        failures = _count_failure()
        _, problems = first
        wait_s = RETRY_S_MAX if problems else backoff(RETRY_S, RETRY_S_MAX, failures)
        end = latest = time.monotonic() + RETRY_S_MAX
        while time.monotonic() < end:
            await asyncio.sleep(LOOK_S)
            if await in_thread(self._state) != first:
                break
            # a slow machine needs longer than the first intervals to start management
            if end == latest and wait_s < RETRY_S_MAX and await in_thread(self._is_management_up):
                end = min(end, time.monotonic() + wait_s)
        await asyncio.sleep(LOOK_S)  # let the response reach the caller that made the change
        self._log.info("trying to start the broker again")
        self._end(EXIT_RESTART)

    def _is_management_up(self) -> bool:
        ports = [port for port in self._own if port.is_management]
        return not ports or any(start_check.unavailable(ports, []))

    def _state(self) -> tuple[object, list[str]]:
        """Return the versions of the files that the broker reads at start-up, and the problems that
        checks can detect.
        """
        files = (self._settings.sources.config, self._settings.passwords, self._settings.access_file)
        versions = [file_version(path, with_permissions=True) for path in files if path is not None]
        try:
            settings = load(self._settings.sources)
        except SettingsError as error:
            return versions, [str(error)]
        found = start_check.problems(settings, self._own)
        return versions, [
            str(problem) for problem in found if not problem.can_pass and problem.port not in displaced(settings)
        ]


def _count_failure() -> int:
    """Return how many starts failed before this one."""
    if (path := failures_file()) is not None:
        with contextlib.suppress(OSError), path.open("ab") as file:
            file.write(b".")
            return file.tell() - 1
    return 0


def _is_served(control_socket: Path) -> bool:
    with contextlib.suppress(OSError), socket.socket(socket.AF_UNIX) as sock, ShortPath(control_socket) as short:
        sock.connect(short)
        return True
    return False


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
