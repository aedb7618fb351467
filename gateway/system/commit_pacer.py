"""Pace commits by a wear allowance: a token bucket of bytes that the storage can take and still last ten years.

All writes to the disk are charged, paced or not, and the balance may become negative. Unpaced commits therefore happen
only while the total is within the ten-year budget. Only running time earns allowance, so restarts and the wall clock
cannot add any.
"""

import math
from collections.abc import Iterable
from typing import Any, Final, final

from gateway.system.boards import Board
from gateway.system.flash_wear import KEY_TOTAL, Meta, Wear

LIFE_MS: Final = 3653 * 86_400_000
STARTING_SHARE: Final = 0.01  # of the lifetime writes, for a new disk; the rest is earned evenly
SAVED_SHARE: Final = 0.05  # the most that can be saved
AUTO_ALLOWANCE: Final = -1
SAMPLE_MS: Final = 1000
UNSAVED_BYTES: Final = 16 * 1024 * 1024  # the stored balance is lower by this, and is stored again when that is spent
STREAK: Final = 5  # paced commits in a row that make a publisher count as limited
LIMITED_MS: Final = 60_000  # it is reported for this long
NAMES_MAX: Final = 20

KEY_ALLOWANCE: Final = "wear.allowance_bytes"


def earned_per_s(board: Board) -> float:
    """Return the rate of writes, in bytes per second, that the board's storage endures for ten years."""
    return board.lifetime_bytes * (1 - STARTING_SHARE) / LIFE_MS * 1000


@final
class Allowance:
    """The balance in bytes. ``now`` is gateway time in ms."""

    def __init__(self, board: Board, wear: Wear, meta: Meta, now: int) -> None:
        """``wear`` has been restored from the same ``meta``."""
        self.per_s = earned_per_s(board)
        self.most = math.inf
        self._lifetime = board.lifetime_bytes
        self._wear = wear
        stored, total = meta.get(KEY_ALLOWANCE), meta.get(KEY_TOTAL)
        if wear.is_same_disk(meta) and isinstance(stored, int) and isinstance(total, int):
            self.balance, self._total = float(stored), min(total, wear.total(now))
        else:
            self.balance, self._total = self._lifetime * STARTING_SHARE, wear.total(now)
        self._at = now
        self._saved = self.balance

    def limit(self, most: int) -> None:
        self.most = self._lifetime * SAVED_SHARE if most == AUTO_ALLOWANCE else most
        self.balance = min(self.balance, self.most)

    def update(self, now: int) -> int:
        """Add what was earned and charge what was written since the last call; return the latter."""
        total = self._wear.total(now)
        written = total - self._total
        self.balance = min(self.balance + self.per_s * max(0, now - self._at) / 1000 - written, self.most)
        self._at, self._total = now, total
        return written

    def unsaved(self) -> bool:
        """Tell whether a crash would now give back allowance."""
        return self._saved - self.balance > UNSAVED_BYTES

    def row(self, now: int) -> int:
        self.update(now)
        self._saved = self.balance
        return math.floor(self.balance) - UNSAVED_BYTES


@final
class CommitPacer:
    """Decides the time from one commit to the next, and notes the publishers that it limits."""

    def __init__(self) -> None:
        self.allowance: Allowance | None = None  # None without a board
        self.interval_ms = 0
        self.fixed = False  # the interval is a setting
        self._longest_ms = 0
        self._sampled_at = 0
        self._commits = 0  # since then
        self._commit_bytes = math.inf  # recent average
        self._streaks: dict[str, int] = {}
        self._limited: dict[str, int] = {}  # client id -> when last

    def configure(self, fixed_ms: int | None, longest_ms: int, most_saved: int) -> None:
        self.fixed = fixed_ms is not None
        self.interval_ms = fixed_ms or 0
        self._longest_ms = longest_ms
        if self.allowance is not None:
            self.allowance.limit(most_saved)
        self._choose()

    def started(self, now: int) -> int:
        """Note the start of a commit; return the earliest time for the next."""
        self._commits += 1
        if self.allowance is not None and now - self._sampled_at >= SAMPLE_MS:
            self._commit_bytes = self.allowance.update(now) / self._commits or self._commit_bytes
            self._sampled_at, self._commits = now, 0
            self._choose()
        return now + self.interval_ms

    def _choose(self) -> None:
        """Without allowance, wait until a commit's bytes have been earned, but not beyond the longest interval."""
        allowance = self.allowance
        if allowance is None or self.fixed:
            return
        earning_ms = self._commit_bytes / allowance.per_s * 1000
        self.interval_ms = 0 if allowance.balance > 0 else math.ceil(min(earning_ms, self._longest_ms))

    def delayed(self, publishers: Iterable[str], now: int) -> None:
        """Note whose acknowledgements have waited for the commit that starts now."""
        self._streaks = {name: self._streaks.get(name, 0) + 1 for name in publishers}
        self._limited = {name: at for name, at in self._limited.items() if now - at < LIMITED_MS}
        for name, streak in self._streaks.items():
            if streak >= STREAK and (name in self._limited or len(self._limited) < NAMES_MAX):
                self._limited[name] = now

    def must_save(self) -> bool:
        return self.allowance is not None and self.allowance.unsaved()

    def rows(self, now: int) -> dict[str, int | str]:
        """Return the rows to store together with those of ``Wear``."""
        return {} if self.allowance is None else {KEY_ALLOWANCE: self.allowance.row(now)}

    def report(self, now: int) -> dict[str, Any]:
        allowance = self.allowance
        return {
            "interval_ms": self.interval_ms,
            "fixed": self.fixed,
            "allowance_bytes": None if allowance is None else math.floor(allowance.balance),
            "earned_day_bytes": None if allowance is None else round(allowance.per_s * 86_400),
            "limited": sorted(name for name, at in self._limited.items() if now - at < LIMITED_MS),
        }
