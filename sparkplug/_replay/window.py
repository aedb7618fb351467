"""The replay window: confirmed data counts as delivered only once the host has stayed online for the length of the
window.

Confirmations come from the broker. A host whose connection fails silently appears online until its keep alive expires,
but receives nothing meanwhile.
"""

from collections import deque
from typing import Final, final

_STEP_MS: Final = 250  # confirmations this close together share an entry
_ENTRIES_MAX: Final = 256


@final
class ReplayWindow:
    """The send positions that were confirmed within the last ``length_ms``. Times are monotonic."""

    __slots__ = ("_marks", "length_ms", "safe")

    def __init__(self, length_ms: int) -> None:
        self.length_ms = length_ms
        self.safe = 0  # the highest position that has left the window
        self._marks: deque[tuple[int, int]] = deque()  # when a position leaves the window

    def __bool__(self) -> bool:
        return bool(self._marks)

    def confirmed(self, position: int, now: int) -> bool:
        """Record that the broker has read everything up to a position. Return True if this confirmation replaces the
        window's last entry.
        """
        step = max(min(_STEP_MS, self.length_ms), self.length_ms // _ENTRIES_MAX, 1)
        due = -(-(now + self.length_ms) // step) * step
        merged = bool(self._marks) and self._marks[-1][0] >= due
        if merged:
            due, before = self._marks.pop()
            position = max(position, before)
        self._marks.append((due, position))
        return merged

    def host_seen(self, now: int) -> int:
        """Record that the host appeared online at this time, and return ``safe``."""
        while self._marks and self._marks[0][0] <= now:
            self.safe = max(self.safe, self._marks.popleft()[1])
        return self.safe

    def postpone(self, ms: int) -> None:
        """Exclude from the window a period in which the host's state was unknown."""
        self._marks = deque((due + ms, position) for due, position in self._marks)

    def clear(self) -> None:
        """Forget all confirmations, because the host may not have received that data."""
        self._marks.clear()
        self.safe = 0
