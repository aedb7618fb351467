"""The expected machines whose silence has expired, and what their series need. Times are UTC ms.

The series of such a machine end just after its last message, so a buffer that it sends later lies after the end. Its
next messages make them good again by themselves, unless they are dated before the end. The service looks for such
series a few times after the machine's return, since a topic may be rare.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from gateway.broker.services.series.first_rows import FirstRow
    from gateway.broker.services.series.last_rows import LastRows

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


def awaits_messages(rows: "LastRows", silence: Silence) -> bool:
    """Tell whether any series that the silence has ended has had no message since."""
    ended = (series for series, last in rows.found.items() if last.topic in silence.end_times)
    return not all(silence.precedes(rows.heard_at.get(series, 0)) for series in ended)


def rows_after_return(rows: "LastRows", silence: Silence) -> "Iterator[FirstRow]":
    """Yield the newest value of each series that has had a message since its end, but no later row."""
    from gateway.broker.services.series.end_messages import time_after  # these load protobuf
    from gateway.broker.services.series.first_rows import FirstRow

    for topic, end_time in silence.end_times.items():
        for last in rows.sent.get(topic, {}).values():
            if last.series is None or last.series not in rows.found or last.read.value is None:
                continue
            heard_at = rows.heard_at.get(last.series, 0)
            if silence.precedes(heard_at) and rows.found[last.series].time <= end_time:
                yield FirstRow(topic, last, time_after(rows, topic, end_time, heard_at))
