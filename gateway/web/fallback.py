"""Keep management reachable after a settings edit that would cut it off, and report the reason to the broker."""

import asyncio
import contextlib
import errno
from collections.abc import Callable
from typing import Final, final

from gateway.broker.net import served_https
from gateway.broker.net.binding import ListenError, address_text, bind
from gateway.broker.server import last_good, listener_trial, settings_faults, start_check
from gateway.common.settings.ports import Port
from gateway.common.settings.table import Settings, SettingsError, load
from gateway.common.util.log import Log
from gateway.common.util.threads import in_thread
from gateway.web.serving import Serving

LOOK_S: Final = 2.0


@final
class Fallback:
    """Keeps management reachable. ``restart`` ends this process, which its parent then restarts with the current
    settings.
    """

    def __init__(self, settings: Settings, serving: Serving, log: Log, restart: Callable[[], None]) -> None:
        self._settings = settings
        self._serving = serving
        self._log = log
        self._restart = restart
        self._faults: dict[str, str] = {}

    async def run(self) -> None:
        settings_faults.note_management([])
        await asyncio.gather(self._watch_users(), self._watch_addresses())

    def _note(self, key: str, text: str) -> None:
        if text != self._faults.get(key, ""):
            if text:
                self._log.warning(f"{key}: {text}")
            self._faults[key] = text
            settings_faults.note_management([f"{key}: {text}" for key, text in self._faults.items() if text])

    async def _watch_users(self) -> None:
        """Report that ``last_good`` fell back to the previous password file, for as long as that file is in use."""
        own = self._settings
        while True:
            with contextlib.suppress(SettingsError):
                if (wanted := load(own.sources)).password_file == own.password_file:
                    return self._note("password_file", "")
                self._note("password_file", f"no admin is in {wanted.passwords}, so management uses {own.passwords}")
            await asyncio.sleep(LOOK_S)
            if (await in_thread(lambda: last_good.for_management(own.sources))).passwords != own.passwords:
                return self._restart()

    async def _watch_addresses(self) -> None:
        settings, is_open = self._settings, self._serving.https_open
        if settings.sources.config is None or not settings.http_listen_tls:
            return
        with contextlib.suppress(TimeoutError):  # DHCP needs some time
            await asyncio.wait_for(is_open.wait(), settings.http_confirm_within)
        while not is_open.is_set():
            ports = [Port("http.listen_tls", *address) for address in settings.http_listen_tls]
            problems = list(start_check.unavailable(ports, []))
            # the broker reverts a remote change, which a request to the earlier address must not confirm
            is_needed = len(problems) == len(ports) and not listener_trial.pending(settings.data_dir)
            has_certificate = self._serving.context is not None  # or the earlier address would be served in clear
            if is_needed and has_certificate and (earlier := served_https.fallback(settings)):
                shown = ", ".join(address_text(*address) for address in earlier)
                self._note("http.listen_tls", f"{problems[0].text}; management stays at {shown} meanwhile")
                await self._serve_meanwhile(earlier)
            else:
                await asyncio.sleep(LOOK_S)
        self._note("http.listen_tls", "")
        with contextlib.suppress(OSError):  # a read-only disk
            served_https.record(settings.sources.config, settings.http_listen_tls)

    async def _serve_meanwhile(self, earlier: list[served_https.Address]) -> None:
        """Serve on the previous addresses until a configured address is open, or until they may be blocking that
        address's port.
        """
        ports = {port for _, port in earlier}
        rivals = [(host, port) for host, port in self._settings.http_listen_tls if port in ports]
        tasks = [asyncio.create_task(self._serving.serve(*address, self._serving.context)) for address in earlier]
        try:
            while True:
                await asyncio.sleep(LOOK_S)
                if self._serving.https_open.is_set() or any(map(_is_in_use, rivals)):
                    return
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks)


def _is_in_use(address: served_https.Address) -> bool:
    try:
        for sock in bind(*address):
            sock.close()
    except ListenError as error:
        return getattr(error.__cause__, "errno", None) == errno.EADDRINUSE
    return False
