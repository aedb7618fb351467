"""The interruptions of the last day, for the machines' bands. They are read at most once a minute."""

import asyncio
import contextlib
import time
from typing import Final, final

from gateway.broker.report.summary import summarize
from gateway.common.errors import NoBrokerError, RefusedError
from gateway.manage.delivery.stored_report import add_events, query_of, read_stored
from gateway.manage.gateway import Gateway
from gateway.web.views.bands import Interruptions

REUSED_S: Final = 60.0


@final
class DayRecords:
    def __init__(self) -> None:
        self.last_read: Interruptions | None = None  # however old it is
        self._known: Interruptions | None = None
        self._reused_until = 0.0
        self._reading: asyncio.Task[None] | None = None

    async def interruptions(self, gateway: Gateway, waits: bool) -> Interruptions | None:
        """Return None if there are no records. Without ``waits``, also while they are being read after a break."""
        now = time.monotonic()
        if now >= self._reused_until and (self._reading is None or self._reading.done()):
            if now >= self._reused_until + REUSED_S:  # nobody has looked for a while
                self._known = None
            self._reading = asyncio.create_task(self._read(gateway))
        if waits and self._known is None and self._reading is not None:
            await asyncio.shield(self._reading)
        return self._known

    async def _read(self, gateway: Gateway) -> None:
        found = None
        try:
            with contextlib.suppress(NoBrokerError, RefusedError):
                found = await asyncio.to_thread(read_day, gateway)
        finally:
            self._known, self._reused_until = found, time.monotonic() + REUSED_S
            self.last_read = found or self.last_read


def read_day(gateway: Gateway) -> Interruptions:
    stored = read_stored(gateway)
    report = summarize(stored, query_of(gateway, stored, since="24h"))
    add_events(gateway, report)
    return Interruptions(report["interruptions"], report["recorded_from"])
