"""The disk limit of the queues and the history, which follows the disk.

"Space" is what the gateway holds plus what is free. The limit rises with the space at once. When other programs take
space, the limit stops the gateway's growth at once, but it gives up little of what the gateway holds, since the space
may soon return. A new setting of the owner waits until the queues fit under it, so that an edit deletes nothing.
"""

from typing import Final, final

MIB: Final = 1_048_576
LEAST_BYTES: Final = 4 * MIB  # enough for the destinations that are online
WORKING_BYTES: Final = 12 * MIB  # for the write-ahead log and the journal
BUNDLE_BYTES: Final = 768 * MIB  # for an update bundle and the system's logs
DEFAULT_PERCENT: Final = 47  # a salvage, a restore or a backup needs room for a second copy
OWNER_PERCENT: Final = 84  # wills may exceed the limit by an eighth, and the history by a sixteenth
DEFAULT_BYTES_MAX: Final = 32 * 1024 * MIB  # bounds the time that a salvage takes
DISK_PER_RAM: Final = 32  # the index of a full store then takes up to about a tenth of the RAM
GIVE_BACK_MS: Final = 600_000  # in this time, the history gives one percent of the limit back
FITTING_PERCENT: Final = 90  # of a lower limit, which the queues may fill when it takes effect


def default_limit(space: int, ram_bytes: int, min_free_bytes: int = 0) -> int:
    """Return the limit of a gateway whose owner has set none."""
    reserve = max(min_free_bytes + WORKING_BYTES, min(BUNDLE_BYTES, space // 2))
    share = max(0, space - reserve) * DEFAULT_PERCENT // 100 // MIB * MIB
    return min(share, DEFAULT_BYTES_MAX, DISK_PER_RAM * ram_bytes)


def limit_for(space: int, ram_bytes: int, min_free_bytes: int, owner_bytes: int) -> int:
    """Return the owner's limit as far as the space allows it, or the default if ``owner_bytes`` is 0."""
    if not owner_bytes:
        return default_limit(space, ram_bytes, min_free_bytes)
    return min(owner_bytes, max(0, space - min_free_bytes - WORKING_BYTES) * OWNER_PERCENT // 100)


@final
class DiskLimit:
    """Call ``measure`` about once a second, and read ``limit``. Times are monotonic ms."""

    def __init__(self) -> None:
        self.wanted_bytes: int = 0  # store.max_bytes; 0 = auto
        self.owner_bytes: int = 0  # the value of that setting which is in force
        self.min_free_bytes: int = 0
        self.highest: int = 0  # of the limits since the owner's setting has changed
        self._auto_bytes: int = 0  # what "auto" stands for on this disk
        self._claim: int = 0  # the limit, apart from a lack of working room; 0 before the first measurement
        self._lacking: int = 0  # of the working room
        self._held: int = 0  # by the queues and the history
        self._measured_at: int = 0

    def configure(self, wanted_bytes: int, min_free_bytes: int, needed_bytes: int = 0) -> None:
        """Take the owner's settings. ``needed_bytes`` is what a lower limit could only evict."""
        self.wanted_bytes, self.min_free_bytes = wanted_bytes, min_free_bytes
        if self._claim:
            self._end_wait(needed_bytes)
        else:
            self.owner_bytes = wanted_bytes

    def is_waiting(self) -> bool:
        """Tell whether an earlier setting is still in force."""
        return self.wanted_bytes != self.owner_bytes

    def _end_wait(self, needed_bytes: int) -> None:
        new, old = self.wanted_bytes or self._auto_bytes, self.owner_bytes or self._auto_bytes
        is_raised = new >= (self.owner_bytes or max(old, needed_bytes))  # "auto" can hold more than its present share
        fits = needed_bytes < new * FITTING_PERCENT // 100
        if self.is_waiting() and (is_raised or fits):
            self.owner_bytes = self.wanted_bytes
            self.highest = 0

    def limit(self) -> int:
        """Return the limit in force. It is 0, which means none, while only a measurement can tell."""
        if not self._claim:
            return 0 if self.is_waiting() else self.owner_bytes
        limit = max(self._claim - min(self._lacking, self._claim // 8), LEAST_BYTES)
        return min(limit, self.owner_bytes or limit)

    def is_disk_full(self) -> bool:
        return self._lacking > 0

    def measure(
        self, free: int, queue_bytes: int, history_bytes: int, ram_bytes: int, now: int, kept_bytes: int = 0
    ) -> None:
        """``kept_bytes`` is the part of ``queue_bytes`` that is delivered, and only kept for a resend."""
        held = queue_bytes + history_bytes
        self._auto_bytes = default_limit(free + held, ram_bytes, self.min_free_bytes)
        self._end_wait(queue_bytes - kept_bytes)
        claim = self._claim or held
        growth = limit_for(free, ram_bytes, self.min_free_bytes, self.owner_bytes)
        # Without room to grow, each deletion would lower the limit and cause the next one. So it is not followed.
        is_cramped = growth <= held // 16 or free < WORKING_BYTES
        self._held = max(held, self._held) if is_cramped else held
        claim = min(claim, self._held + growth)
        is_history_paying = queue_bytes < claim * 3 // 4
        if self._claim and is_history_paying:
            claim -= claim * (now - self._measured_at) // GIVE_BACK_MS // 100
        self._claim = max(claim, limit_for(free + held, ram_bytes, self.min_free_bytes, self.owner_bytes), 1)
        self._lacking = max(0, WORKING_BYTES - free)
        self._measured_at = now
        self.highest = max(self.highest, self.limit())
