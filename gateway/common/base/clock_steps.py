"""The correction of one clock, as a message's hints carry it. An *offset* is the ms that are added to a device's time.

Each step is a time of the device, and the offset from then on. The first offset also applies to all earlier times.
"""

from typing import Final

type Steps = tuple[tuple[int, int], ...]

NO_STEPS: Final[Steps] = ()
_SLEW: Final = 20  # ms of the device's time, in which the offset changes by one


def corrected(time: int, steps: Steps) -> int:
    """The offset glides to each next step, so that a clock's drift keeps the order of its samples."""
    if len(steps) == 0:
        return time
    offset = steps[0][1]
    for since, next_offset in steps:
        reach = max(time - since, 0) // _SLEW
        offset += max(-reach, min(next_offset - offset, reach))
    return time + offset
