"""Find the queued messages that are about to expire, for which an uplink's pace gives way."""

from typing import Final, final

SLOT_MS: Final = 10_000  # messages that expire this close together count as one
SLOTS_AHEAD: Final = 3
SLOTS_MAX: Final = 10_000


@final
class Expiries:
    """Where in a queue the messages are that will expire soon. It knows only those that were queued in this run."""

    def __init__(self) -> None:
        self._last_offsets: dict[int, int] = {}  # by slot of the expiry time, in the order of arrival

    def add(self, offset: int, expires_at: int) -> None:
        self._last_offsets[expires_at // SLOT_MS] = offset
        if len(self._last_offsets) > SLOTS_MAX:
            del self._last_offsets[next(iter(self._last_offsets))]

    def clear(self) -> None:
        self._last_offsets.clear()

    def last_due_offset(self, now: int) -> int:
        """Return the offset of the last message that is about to expire, or 0."""
        slot = now // SLOT_MS
        return max([self._last_offsets.get(slot + ahead, 0) for ahead in range(SLOTS_AHEAD + 1)])
