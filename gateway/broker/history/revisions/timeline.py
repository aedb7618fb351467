"""What one setting was at each log offset, and at each time."""

from bisect import bisect_right
from collections.abc import Callable
from operator import attrgetter
from typing import Final, NamedTuple, final

from gateway.broker.features.conversion.rules_in_force import BY_TIME
from gateway.common.base.output_notes import LogPosition

UNSET: Final = ""  # in place of a digest: the setting was not given
BEGINNING: Final = LogPosition(0, 0)


class TimelineStep(NamedTuple):
    start: int  # a log offset, or UTC ms
    digest: str  # of the setting's text


_START: Final = attrgetter("start")


@final
class Timeline:
    """Each list begins at 0, and has no two equal neighbours. It is replaced as a whole, since threads read it."""

    def __init__(self, digest: str = UNSET) -> None:
        self.by_offset = [TimelineStep(0, digest)]
        self.by_time = [TimelineStep(0, digest)]

    @property
    def latest(self) -> str:
        return self.by_offset[-1].digest

    @property
    def last_change(self) -> LogPosition:
        return LogPosition(self.by_offset[-1].start, self.by_time[-1].start)

    @property
    def changes(self) -> int:
        return max(len(self.by_offset), len(self.by_time)) - 1

    def digests(self) -> set[str]:
        return {step.digest for step in (*self.by_offset, *self.by_time)} - {UNSET}

    def at(self, offset: int, arrived: int) -> str:
        if offset != BY_TIME:
            return _digest_at(self.by_offset, offset)
        return _digest_at(self.by_time, arrived) if arrived > 0 else self.latest

    def assign(self, digest: str, first: LogPosition, end: LogPosition | None = None) -> bool:
        """Set the digest from ``first`` up to, but not including, ``end``. Tell whether that has changed anything."""
        by_offset = _assigned(self.by_offset, digest, first.offset, end and end.offset)
        by_time = _assigned(self.by_time, digest, max(first.utc, 0), end and end.utc)
        has_changed = by_offset != self.by_offset or by_time != self.by_time
        self.by_offset, self.by_time = by_offset, by_time
        return has_changed

    def replace_each(self, replacement: Callable[[str], str]) -> None:
        """Give each revision another digest."""
        self.by_offset, self.by_time = (
            _merged([TimelineStep(step.start, replacement(step.digest)) for step in steps]) for steps in self.packed()
        )

    def end_at(self, offset: int) -> None:
        """Move the changes beyond an offset back to it."""
        self.by_offset = _assigned(self.by_offset, self.latest, offset, None)

    def first_change_utc(self) -> int:
        return self.by_time[1].start if len(self.by_time) > 1 else 0

    def forget_oldest(self) -> None:
        """Let the second revision stand in for the first."""
        self.by_offset, self.by_time = _without_first(self.by_offset), _without_first(self.by_time)

    def packed(self) -> list[list[TimelineStep]]:
        return [self.by_offset, self.by_time]


def unpack_timeline(packed: list[list[TimelineStep]]) -> Timeline:
    """Raises ValueError, TypeError and LookupError."""
    timeline = Timeline()
    timeline.by_offset, timeline.by_time = (
        [TimelineStep(int(at), str(digest)) for at, digest in steps] for steps in packed
    )
    if timeline.by_offset[0].start or timeline.by_time[0].start:
        raise ValueError("a timeline begins at 0")
    return timeline


def _digest_at(steps: list[TimelineStep], point: int) -> str:
    return steps[bisect_right(steps, point, key=_START) - 1].digest


def _assigned(steps: list[TimelineStep], digest: str, first: int, end: int | None) -> list[TimelineStep]:
    if end is not None and end <= first:
        return steps
    pieces = [*(step for step in steps if step.start < first), TimelineStep(first, digest)]
    if end is not None:
        pieces += [TimelineStep(end, _digest_at(steps, end)), *(step for step in steps if step.start > end)]
    return _merged(pieces)


def _merged(steps: list[TimelineStep]) -> list[TimelineStep]:
    return [step for at, step in enumerate(steps) if at == 0 or step.digest != steps[at - 1].digest]


def _without_first(steps: list[TimelineStep]) -> list[TimelineStep]:
    return [TimelineStep(0, steps[1].digest), *steps[2:]] if len(steps) > 1 else steps
