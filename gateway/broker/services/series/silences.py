"""The expected machines whose silence has expired, and what their series need. Times are UTC ms.

The series of such a machine end just after its last message, so a buffer that it sends later lies after the end. Its
next messages make them good again by themselves, unless they are dated before the end. The service looks for such
series a few times after the machine's return, since a topic may be rare.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final, NamedTuple

LOOKS_AFTER_MS: Final = (2000, 10_000, 60_000, 600_000, 3_600_000)  # a return
_SAME_MS: Final = 500  # by which two records of one arrival can differ


class Lapse(NamedTuple):
    """A silence, as the machine watch reports it."""

    filters: list[str]
    heard_at: int  # its last message


@dataclass(slots=True)
class Silence:
    filters: list[str]
    heard_at: int
    has_ends: bool = False  # they are written
    end_times: dict[str, int] = field(default_factory=dict)  # of these rows, by topic
    returned_at: int = 0
    looks: int = 0

    def precedes(self, arrived: int) -> bool:
        """Tell whether a message has arrived after this silence."""
        return arrived > self.heard_at + _SAME_MS

    def next_look(self) -> int:
        """Return 0 if the machine is still silent."""
        return self.returned_at and self.returned_at + LOOKS_AFTER_MS[self.looks]


def follow(silences: dict[str, Silence], lapses: Mapping[str, Lapse], now: int) -> list[Silence] | None:
    """Take the machines that are silent now, by name. Return those that have returned, or None if nothing is new."""
    begun = [name for name, lapse in lapses.items() if name not in silences or silences[name].precedes(lapse.heard_at)]
    returned = [one for name, one in silences.items() if name not in lapses and not one.returned_at]
    for name in begun:
        silences[name] = Silence(*lapses[name])
    for silence in returned:
        silence.returned_at = now
    return returned if begun or returned else None
