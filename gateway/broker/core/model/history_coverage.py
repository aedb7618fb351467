"""Which times the history covers.

A resend takes the history for complete from ``begins`` on, except in the ``holes``. So a hole may be widened or joined
with another, but is removed only once it lies before ``begins``. The result of ``pack`` is stored.
"""

import json
from typing import Final, final

from gateway.broker.core.model.arrival_clock import ClockStep
from gateway.common.status.history import NEW

HOLES_MAX: Final = 50  # beyond it, the first two become one
HOLE_JOIN_MS: Final = 60_000  # holes of one cause that are this close together become one
UNWRITTEN_MS: Final = 65_000  # no message waits longer for its write


@final
class HistoryHole:
    """A period of which the history may lack messages, in UTC ms."""

    def __init__(self, first: int, last: int, cause: str) -> None:
        self.first = first
        self.last = last
        self.cause = cause


@final
class Coverage:
    def __init__(self) -> None:
        self.begins: int = 0  # UTC ms; earlier messages were deleted or never kept
        self.limited_by: str = NEW
        self.holes: list[HistoryHole] = []  # in order of addition, not of time; they may overlap

    def lacks(self, since: int, until: int) -> list[HistoryHole]:
        """Return the parts of a period that are not covered."""
        holes = [HistoryHole(0, self.begins, self.limited_by), *self.holes] if self.begins else self.holes
        return [
            HistoryHole(max(hole.first, since), min(hole.last, until), hole.cause)
            for hole in holes
            if hole.first <= until and hole.last >= since
        ]

    def begin_at(self, utc_ms: int, cause: str) -> None:
        self.begins = max(self.begins, utc_ms)
        self.limited_by = cause
        self.holes = [hole for hole in self.holes if hole.last > self.begins]

    def add_hole(self, first: int, last: int, cause: str) -> None:
        if last <= self.begins:
            return
        if self.holes:
            latest = self.holes[-1]
            if latest.cause == cause and first <= latest.last + HOLE_JOIN_MS and last >= latest.first - HOLE_JOIN_MS:
                latest.first = min(latest.first, first)
                latest.last = max(latest.last, last)
                return
        self.holes.append(HistoryHole(first, last, cause))
        if len(self.holes) > HOLES_MAX:
            oldest = self.holes.pop(0)
            following = self.holes[0]
            following.first = min(following.first, oldest.first)
            following.last = max(following.last, oldest.last)

    def follow(self, step: ClockStep) -> None:
        """Correct the beginning and the holes as the arrival times are, when an unsynchronised clock is stepped."""
        self.begins = step.corrected(self.begins)
        for hole in list(self.holes):
            first = step.corrected(hole.first)
            last = step.corrected(hole.last)
            # A clock that is behind repeats the times of an earlier boot, so a hole also stays where it was.
            if step.step_ms > HOLE_JOIN_MS and first != hole.first:
                self.add_hole(first, hole.last + step.step_ms, hole.cause)
            elif step.step_ms > 0:
                hole.last = last
            else:
                hole.first = min(first, last)
                hole.last = max(first, last)

    def pack(self) -> str:
        holes = [[hole.first, hole.last, hole.cause] for hole in self.holes]
        return json.dumps({"begins": self.begins, "limited_by": self.limited_by, "holes": holes})

    def unpack(self, text: str) -> bool:
        """Restore what pack() returned. Return False if the text is not that."""
        try:
            stored = json.loads(text)
            self.holes = [HistoryHole(int(hole[0]), int(hole[1]), str(hole[2])) for hole in stored["holes"]]
            self.begins = int(stored["begins"])
            self.limited_by = str(stored["limited_by"])
        except ValueError, TypeError, LookupError, OverflowError, RecursionError:
            return False
        return True
