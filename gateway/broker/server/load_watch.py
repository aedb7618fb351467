"""Tell a lasting load from a burst: whether the broker is overloaded, and which rate of messages lasts.

The broker is crowded while senders wait for their turns. Devices that send their buffers after an outage crowd it too,
but they end by themselves, so they do not count (``core/inbound/floods.py``). Times are monotonic ms.
"""

from collections import deque
from typing import Final, final

from gateway.broker.core.router import Router
from gateway.common.status.process import LoadPart, Overload

OVERLOADED_MS: Final = 210_000  # of being crowded
RECOVERY_SPEED: Final = 4  # a calm second takes back so many crowded ones
MINUTE_MS: Final = 60_000
BURST_MINUTES: Final = 15  # so many of the busiest minutes do not count for the lasting rate
SETTLED_MINUTES: Final = 20  # until the lasting rate is known
HOUR_MINUTES, DAY_MINUTES = 60, 1440


@final
class LoadWatch:
    def __init__(self, router: Router, now: int) -> None:
        self._router = router
        self._ticked_at = now
        self._crowded_ms = 0
        self._is_overloaded = False
        self._minute_began, self._received = now, router.messages_received()
        self._rates: deque[float] = deque(maxlen=DAY_MINUTES)  # messages/s of each minute
        self._lasting_rate: float | None = None

    def tick(self, now: int) -> None:
        passed_ms, self._ticked_at = now - self._ticked_at, now
        if self._router.is_crowded():
            self._crowded_ms = min(self._crowded_ms + passed_ms, OVERLOADED_MS)
        else:
            self._crowded_ms = max(self._crowded_ms - RECOVERY_SPEED * passed_ms, 0)
        if self._crowded_ms in (0, OVERLOADED_MS):
            self._is_overloaded = self._crowded_ms == OVERLOADED_MS
        if now - self._minute_began >= MINUTE_MS:
            received = self._router.messages_received()
            self._rates.append(1000 * (received - self._received) / (now - self._minute_began))
            self._minute_began, self._received = now, received
            if len(self._rates) >= SETTLED_MINUTES:
                self._lasting_rate = _without_bursts(list(self._rates))

    def status(self, now: int) -> LoadPart:
        part: LoadPart = {"lasting_rate": self._lasting_rate}
        if self._is_overloaded:
            part["overload"] = self._overload(now)
        return part

    def _overload(self, now: int) -> Overload:
        records = (connection.client_record for connection in self._router.clients())
        rates = {record.client_id: record.rate(now) for record in records if record is not None}
        busiest = max(rates, key=rates.__getitem__, default="")
        return {
            "messages_per_s": round(sum(rates.values())),
            "senders": sum(rate > 0 for rate in rates.values()),
            "busiest": busiest,
            "busiest_per_s": round(rates.get(busiest, 0)),
        }


def _without_bursts(rates: list[float]) -> float:
    """Return the mean of the last hour or of the last day, whichever is higher, without their busiest minutes."""
    calm_minutes = [sorted(period)[:-BURST_MINUTES] for period in (rates[-HOUR_MINUTES:], rates)]
    return max(sum(minutes) / len(minutes) for minutes in calm_minutes)
