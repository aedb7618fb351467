"""The disk quota: how full the store is, and the shares of what is stored outside the message log.

The quota is the disk limit. This module only holds the numbers: log/quota_shares.py enforces the shares, and
core/pressure acts on ``Quota.fill``. Segments that are held for the history give way to queues, so they
must not count towards the fill. Nothing here is stored, except ``evicting`` and ``saved_limit``.
"""

from typing import Final, final

from mypy_extensions import i64

from gateway.broker.core.model.message import Segment
from gateway.common.base.disk_limit import DiskLimit

# shares of the quota, in 32nds
RETAINED: Final = 20
DELAYED: Final = 4
SESSIONS: Final = 2  # includes their subscriptions
BIRTHS: Final = 2
WILLS: Final = 1
LOG_MIN: Final = 4  # the log gets this much even where existing data exceeds its share

PAGE_BYTES: Final = 4096
INLINE_BYTES: Final = 1000  # SQLite moves the rest of a longer keyed row to pages of its own
ROW_BYTES: Final = 16
RECENT_BYTES: Final = 4_194_304  # over which the compression ratio is averaged


def row_cost(size: i64) -> i64:
    """Estimate the disk space of a row whose key and value have ``size`` bytes."""
    size += ROW_BYTES
    if size <= INLINE_BYTES:
        return size
    pages = (size - INLINE_BYTES + PAGE_BYTES - 1) // PAGE_BYTES
    return max(size, pages * PAGE_BYTES + INLINE_BYTES // 2)


def share_of(quota: i64, share_32nds: i64) -> i64:
    return quota // 32 * share_32nds


@final
class Usage:
    """Bytes in use under one limit."""

    def __init__(self) -> None:
        self.used: i64 = 0
        self._inherited: i64 = 0

    def inherit(self) -> None:
        """Accept the current usage, even above the limit. Called at start-up and when the limit changes."""
        self._inherited = self.used

    def allows(self, limit: i64, growth: i64, replaces: bool) -> bool:
        """Check a change against ``limit`` (0 = none). Replacements get headroom, since values vary in length."""
        if limit == 0 or growth <= 0:
            return True
        if replaces:
            limit = max(limit, self._inherited) // 32 * 33
        return self.used + growth <= limit


@final
class Quota:
    """The state of the disk quota. Times are in monotonic ms."""

    def __init__(self) -> None:
        self.disk = DiskLimit()
        self.used_bytes: i64 = 0  # size of the store, as the store last measured it
        self.log_bytes: i64 = 0  # disk space of the log
        self.history_bytes: i64 = 0  # the part of ``log_bytes`` that gives way to queues
        self.history_freed: i64 = 0  # deleted history that ``used_bytes`` includes until its commit
        self.entered_bytes: i64 = 0  # total size of the messages that got a log offset, except resent ones
        # recent commits: the bytes of their messages, and what those take on disk
        self.recent_bytes: i64 = 0
        self.recent_disk_bytes: i64 = 0
        self.sessions = Usage()  # an upper bound between two counts
        self.sessions_counted: bool = False  # ``sessions`` was recounted within the last second
        self.births = Usage()
        self.wills = Usage()
        # full_store.py
        self.full: bool = False
        self.saved_limit: i64 = -1  # the setting in force, as the store has it; -1 = it has none
        self.is_wait_logged: bool = False  # of a lower limit
        self.paused_ms: i64 = 0  # backpressure applied since the store last had room to spare
        self.evicting: bool = False  # the store has been full for store.push_back_s
        self.tight_at: i64 = 0  # when it was last nearly full
        self.samples: list[tuple[int, int]] = []  # (time, fill) of the last minute
        self.entered: list[tuple[int, int]] = []  # (time, entered_bytes) of the last minute
        self.warned: i64 = 0  # warnings given on the way to full
        # reclaim.py
        self.compaction_candidates: dict[int, Segment] = {}  # a queue is done with them, and another is not
        self.is_sparse: bool = False  # most of the log is settled messages, which take the room of the history
        self.is_reclaiming: bool = False
        self.compacted: bool = False  # the last round finished with ``compaction_candidates``
        self.awaited_commit: int = 0  # frees what the last round gave up
        self.retry_at: i64 = 0

    def measure(self, size: i64, disk_bytes: i64) -> None:
        """Add a commit to the moving totals that give the compression ratio."""
        if self.recent_bytes > RECENT_BYTES:
            self.recent_bytes //= 2
            self.recent_disk_bytes //= 2
        self.recent_bytes += size
        self.recent_disk_bytes += disk_bytes + ROW_BYTES

    def without_history(self) -> i64:
        return max(0, self.used_bytes - self.history_bytes - self.history_freed)

    def fill(self, quota: i64) -> i64:
        """Return the bytes that count against the quota."""
        return min(self.without_history(), self.log_bytes - self.history_bytes + quota - share_of(quota, LOG_MIN))
