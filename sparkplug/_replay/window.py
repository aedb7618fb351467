"""The replay window: confirmed data counts as delivered only once the host has stayed online for the length of the
window.

Confirmations come from the broker. A host whose connection fails silently appears online until its keep alive expires,
but receives nothing meanwhile.

Each node has a window, whose positions are offsets in the stored stream. Messages up to ``safe`` may be deleted, so an
entry may leave the window late, but never early.
"""

from collections import deque
from typing import Final, NamedTuple, final

_STEP_MS: Final = 250  # confirmations this close together share an entry
_ENTRIES_MAX: Final = 256  # a long window takes larger steps, to stay within this


class _Confirmation(NamedTuple):
    due: int  # when the position leaves the window
    position: int


@final
class ReplayWindow:
    """The send positions that were confirmed within the last ``length_ms``. Times are monotonic."""

    __slots__ = ("_confirmations", "length_ms", "safe")

    def __init__(self, length_ms: int) -> None:
        self.length_ms = length_ms
        self.safe = 0  # the highest position that has left the window
        self._confirmations: deque[_Confirmation] = deque()

    def __bool__(self) -> bool:
        return bool(self._confirmations)

    def confirmed(self, position: int, now: int) -> bool:
        """Record that the broker has read everything up to a position. Return True if this confirmation replaces the
        window's last entry, so that a caller with data for each entry can merge that too.
        """
        step = max(min(_STEP_MS, self.length_ms), self.length_ms // _ENTRIES_MAX, 1)
        due = -(-(now + self.length_ms) // step) * step  # rounded up to a step
        merged = bool(self._confirmations) and self._confirmations[-1].due >= due
        if merged:
            due, before = self._confirmations.pop()
            position = max(position, before)
        self._confirmations.append(_Confirmation(due, position))
        return merged

    def host_seen(self, now: int) -> int:
        """Record that the host appeared online at this time, and return ``safe``."""
        while self._confirmations and self._confirmations[0].due <= now:
            self.safe = max(self.safe, self._confirmations.popleft().position)
        return self.safe

    def postpone(self, ms: int) -> None:
        """Exclude from the window a period in which the host's state was unknown."""
        self._confirmations = deque(_Confirmation(due + ms, position) for due, position in self._confirmations)

    def clear(self) -> None:
        """Forget all confirmations, because the host may not have received that data."""
        self._confirmations.clear()
        self.safe = 0
