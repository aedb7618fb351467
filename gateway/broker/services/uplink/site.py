"""What all uplinks share: the core's turn, the log and the saved state."""

import asyncio
from collections.abc import Callable, Sequence
from typing import final

from gateway.broker.net.connection import Turn
from gateway.broker.services.uplink.saved_state import SavedState
from gateway.common.problems.problem import Found
from gateway.common.settings.groups.uplink import UplinkRow
from gateway.common.util.log import Log


@final
class Site:
    """State shared by all uplinks."""

    def __init__(self, turn: Turn, log: Log, remembered: SavedState) -> None:
        self.turn, self.log, self.remembered = turn, log, remembered
        self.name = ""  # the gateway's setting
        self.problems: Callable[[], Sequence[Found]] = list  # those that count for the gateway's health
        self.send_facts: Callable[[UplinkRow], None] = lambda row: None  # to a central gateway, if they are due
        self._saving: set[asyncio.Task[None]] = set()

    def save_soon(self) -> asyncio.Task[None]:
        task = asyncio.create_task(self._save())
        self._saving.add(task)
        task.add_done_callback(self._saving.discard)
        return task

    async def _save(self) -> None:
        try:
            await self.remembered.save()
        except OSError as e:
            self.log.noise("uplink state", f"cannot save the uplink state: {e.filename}: {e.strerror}")
