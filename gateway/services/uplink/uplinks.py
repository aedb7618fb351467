"""Manage all uplinks: configuration, commands and status."""

import asyncio
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final, final

from gateway.net.connection import Turn
from gateway.net.control import CommandError
from gateway.services.uplink.core_config import uplink_of
from gateway.services.uplink.saved_state import SavedState
from gateway.services.uplink.supervisor import Site, Supervisor
from gateway.settings.uplink import UplinkRow
from gateway.util.log import Log
from gateway.util.masking import mask_urls_in

HOPS_MAX: Final = 8  # gateways that a message may come through


@final
class Uplinks:
    """Runs on the event loop."""

    def __init__(self, turn: Turn, log: Log, folder: Path, held: bool = False) -> None:
        self._turn = turn
        self._held = held  # do not connect yet
        self._log = log
        self._remembered = SavedState(folder)
        if self._remembered.note:
            log.warning(self._remembered.note)
        self._site = Site(turn, log, self._remembered)
        self._site.save_soon()
        self._renaming = ("", "")  # the old and the new name, announced for the next settings
        self._uplinks: dict[str, Supervisor] = {}

    def configure(self, rows: Sequence[UplinkRow], now: int) -> None:
        """Apply the configuration without interrupting unchanged uplinks."""
        wanted = {row.name: row for row in rows}
        old, new = self._renaming
        self._renaming = ("", "")
        if old in self._uplinks and old not in wanted and new in wanted and new not in self._uplinks:
            self._uplinks.pop(old).stop()
            self._turn.router.uplinks.rename(old, new, now)
            self._remembered.rename(old, new)
            self._site.save_soon()
        for name in [name for name in self._uplinks if name not in wanted]:
            self._uplinks.pop(name).stop(for_good=True)
        self._turn.router.uplinks.configure(
            [uplink_of(row) for row in rows], self._remembered.gateway_id, HOPS_MAX, now
        )
        for name, row in wanted.items():
            supervisor = self._uplinks.get(name)
            if supervisor is not None and supervisor.row == row:
                continue
            if row.insecure:
                self._log.warning(f"uplink {name}: insecure = true: the remote broker's certificate is not verified")
            if supervisor is not None:
                supervisor.reconfigure(row)
            else:
                self._uplinks[name] = Supervisor(row, self._site, name in self._remembered.paused, self._held)
                self._uplinks[name].start()

    def release(self) -> None:
        """Allow the uplinks that are not paused to connect."""
        self._held = False
        for name, supervisor in self._uplinks.items():
            if name not in self._remembered.paused:
                supervisor.resume()

    def run(self) -> None:
        """Dispatch the core's events to the supervisors."""
        for event in self._turn.router.uplinks.take_events():
            supervisor = self._uplinks.get(event.uplink)
            if supervisor is not None:
                supervisor.on_event(event)

    def stop(self) -> None:
        for supervisor in self._uplinks.values():
            supervisor.stop()

    def rows(self, now: int) -> list[dict[str, Any]]:
        """Return the rows of ``forebay uplink list``."""
        return [supervisor.view(now) for supervisor in self._uplinks.values()]

    def command(self, name: str, uplink: object) -> "asyncio.Future[dict[str, Any]]":
        """Handle ``uplink_pause`` and ``uplink_resume``; the result follows once it is saved. Raises CommandError."""
        supervisor = self._named(uplink)
        self._remembered.pause(supervisor.row.name, name == "uplink_pause")
        if name == "uplink_pause":
            supervisor.pause()
        else:
            supervisor.resume()
        return asyncio.ensure_future(self._saved(supervisor))

    def expect_rename(self, old: object, new: str) -> None:
        """Carry the uplink's state over if the next settings replace its name by ``new``. Raises CommandError."""
        self._renaming = (self._named(old).row.name, new)

    async def _saved(self, supervisor: Supervisor) -> dict[str, Any]:
        try:
            await self._remembered.save()
        except OSError as e:
            raise CommandError(
                f"cannot save the uplink state, so the change lasts only until a restart: {e.filename}: {e.strerror}"
            ) from e
        return dict(mask_urls_in(supervisor.view(self._turn.now())))

    def _named(self, name: object) -> Supervisor:
        supervisor = self._uplinks.get(name) if isinstance(name, str) else None
        if supervisor is None:
            raise CommandError(f"no uplink {name}: expected one of {', '.join(self._uplinks) or 'none'}")
        return supervisor
