"""The disk limit of the queues and the history, which follows the disk.

"Space" is what the gateway holds plus what is free. The limit rises with the space at once. When other programs take
space, the limit stops the gateway's growth at once, but it gives up little of what the gateway holds, since the space
may soon return.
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
        self.owner_bytes: int = 0  # store.max_bytes; 0 = auto
        self.min_free_bytes: int = 0
        self.highest: int = 0  # of the limits since the owner's setting has changed
        self._claim: int = 0  # the limit, apart from a lack of working room; 0 before the first measurement
        self._lacking: int = 0  # of the working room
        self._held: int = 0  # by the queues and the history
        self._measured_at: int = 0

    def configure(self, owner_bytes: int, min_free_bytes: int) -> None:
        if owner_bytes != self.owner_bytes:
            self.highest = 0
        self.owner_bytes, self.min_free_bytes = owner_bytes, min_free_bytes

    def limit(self) -> int:
        if not self._claim:
            return self.owner_bytes
        limit = max(self._claim - min(self._lacking, self._claim // 8), LEAST_BYTES)
        return min(limit, self.owner_bytes or limit)

    def is_disk_full(self) -> bool:
        return self._lacking > 0

    def measure(self, free: int, queue_bytes: int, history_bytes: int, ram_bytes: int, now: int) -> None:
        held = queue_bytes + history_bytes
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
