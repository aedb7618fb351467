"""A queue whose members are served in equal shares (weighted fair queueing).

A member joins with the cost of its next step. The member that will have used least after its step goes first. So a
member that asks for little is served almost at once, and members that always ask for more take turns.
"""

from heapq import heappop, heappush
from typing import final


@final
class Share:
    """What a member has used. It outlasts the member's place in the queue, so leaving and joining gains nothing."""

    def __init__(self) -> None:
        self.used: int = 0


@final
class FairQueue[T]:
    def __init__(self) -> None:
        # Each entry has: the member's use after its step, its number in the order of joining, the cost, the member
        self._heap: list[tuple[int, int, int, T]] = []
        self._joined: int = 0
        self._level: int = 0  # what the members have used by now. An idle member saves up nothing below that.

    def is_empty(self) -> bool:
        return len(self._heap) == 0

    def join(self, member: T, share: Share, cost: int) -> None:
        share.used = max(share.used, self._level) + cost
        self._joined += 1
        heappush(self._heap, (share.used, self._joined, cost, member))

    def take_next(self) -> T:
        used_after, _number, cost, member = heappop(self._heap)
        self._level = max(self._level, used_after - cost)
        return member
