"""The clock that dates arriving messages, and the corrections that apply to stored ones.

A message is stored with its UTC time, and is never rewritten. When an unsynchronised clock is stepped or becomes
synchronised, one ``Correction`` covers the log offsets that it has dated.

log/arrival.py detects the steps and adds the corrections, oldest first. ``time_of`` applies them in that order, but not
to a message that the queue may already have sent: a receiver recognises a duplicate by its time. The result of
``pack`` is stored, so its shape must stay.
"""

import json
from collections.abc import Mapping
from typing import Final, final

from mypy_extensions import i64

from gateway.broker.core.model.message import (
    ESTIMATED,
    NO_TIME,
    PROVISIONAL,
    ROW_TIME,
    SYNCHRONISED,
    UNDATED,
    UNSYNCHRONISED,
    Message,
    Segment,
)
from gateway.broker.core.model.unset_clock import UnsetClock

META_KEY: Final = "arrival.clock"
STEP_MS: Final = 50  # a smaller change of an unsynchronised clock is taken for an error of measurement
ENTRIES_MAX: Final = 64  # earlier boots
CORRECTIONS_MAX: Final = 512  # more than a year of daily boots

CLOCK_NAMES: Final[dict[int, str]] = {
    SYNCHRONISED: "synchronised",
    PROVISIONAL: "unsynchronised",
    UNSYNCHRONISED: "unsynchronised",
    ESTIMATED: "estimated",
}
CLOCK_STATES: Final[dict[str, int]] = {
    "synchronised": SYNCHRONISED,
    "unsynchronised": UNSYNCHRONISED,
    "estimated": ESTIMATED,
}


@final
class Correction:
    """A step of the clock, which applies to the log offsets from ``first`` up to, but not including, ``end``."""

    def __init__(self, first: int, end: int, step_ms: int, exact: bool, sent: dict[int, int]) -> None:
        self.first = first
        self.end = end
        self.step_ms = step_ms
        self.exact = exact  # the clock is synchronised afterwards
        self.sent = sent  # sid -> the last offset that the queue may have sent with the former time


_NO_CORRECTIONS: Final[list[Correction]] = []


@final
class ClockStep:
    """A step of the clock, which applies to the UTC times from ``first`` to ``last`` that the clock has given."""

    def __init__(self, first: int, last: int, step_ms: int) -> None:
        self.first = first
        self.last = last
        self.step_ms = step_ms

    def corrected(self, utc_ms: int) -> int:
        """Return a time as it is after the step. 0 stands for no time."""
        return utc_ms + self.step_ms if utc_ms and self.first <= utc_ms <= self.last else utc_ms


@final
class ArrivalClock:
    def __init__(self) -> None:
        self.offset_ms: i64 = 0  # UTC minus monotonic time
        self.state: i64 = SYNCHRONISED  # the clock state that new messages get
        self.is_confirmed: bool = False  # another clock has lately agreed with it, so it may correct devices' clocks
        self.witness_error_ms: int = 0  # otherwise, by how much the nearest other clock has differed; 0 = none
        self.era: str = ""  # identifies the system boot and the database file
        self.first: int = 0  # the log offset from which the unsynchronised clock has dated messages
        self.since: int = 0  # the monotonic time from which it has done so
        self.corrections: list[Correction] = []
        self.boots: list[tuple[int, int]] = []  # (end offset, ``offset_ms``) of earlier boots, for rows without times
        self.sending: dict[int, bool] = {}  # sids of the queues that are sending provisional times
        self.unset = UnsetClock()

    def date(self, message: Message, now: i64) -> None:
        """Give a message the current time."""
        message.arrived_at = now
        message.arrived_utc = now + self.offset_ms
        message.clock_state = self.state

    def time_of(self, message: Message, sid: int) -> tuple[i64, i64]:
        """Return a message's arrival time in UTC ms and its clock state, as the queue ``sid`` must deliver them."""
        if message.clock_state == ROW_TIME:
            return message.arrived_utc + self._offset_at(message.offset), ESTIMATED
        if message.clock_state == NO_TIME:
            return 0, UNDATED
        if message.clock_state != PROVISIONAL:
            return message.arrived_utc, message.clock_state
        if message.offset == 0:
            return self.current_time(message)
        offset: int = message.offset
        utc_ms = message.arrived_utc
        is_newer = len(self.corrections) == 0 or offset >= self.corrections[-1].end
        for correction in _NO_CORRECTIONS if is_newer else self.corrections:
            if correction.first <= offset < correction.end:
                if offset <= correction.sent.get(sid, 0):
                    return utc_ms, UNSYNCHRONISED
                utc_ms += correction.step_ms
                if correction.exact:
                    return utc_ms, SYNCHRONISED
        if self.state == PROVISIONAL and offset >= self.first:
            return utc_ms, PROVISIONAL
        return utc_ms, UNSYNCHRONISED

    def current_time(self, message: Message) -> tuple[i64, i64]:
        """Return a provisional time by the present clock, if the message has arrived since start-up."""
        if message.arrived_at:
            return message.arrived_at + self.offset_ms, self.state
        return message.arrived_utc, message.clock_state

    def range_of(self, segment: Segment) -> tuple[i64, i64]:
        """Return the UTC times of a segment's first and last commit."""
        first: i64 = segment.first_commit_at + self._offset_at(segment.first_offset)
        last: i64 = segment.last_commit_at + self._offset_at(segment.last_offset)
        return min(first, last), max(first, last)

    def _offset_at(self, offset: int) -> i64:
        for end, offset_ms in self.boots:
            if offset < end:
                return offset_ms
        return self.offset_ms

    def pack(self) -> str:
        """Serialize the state. It changes only with a boot, a step or a change of synchronisation."""
        corrections = [
            [correction.first, correction.end, correction.step_ms, correction.exact, list(correction.sent.items())]
            for correction in self.corrections
        ]
        offset_ms: int = self.offset_ms
        unsynchronised = [self.first, offset_ms, self.since] if self.state == PROVISIONAL else None
        return json.dumps([self.era, unsynchronised, corrections, self.boots], separators=(",", ":"))

    def load(self, meta: Mapping[str, int | str]) -> None:
        """Restore the state of the last run. Without a readable one, provisional times stay unsynchronised."""
        self.state = SYNCHRONISED
        wall_ms = meta.get("clock.wall_ms")
        gateway_ms = meta.get("clock.gateway_ms")
        if isinstance(wall_ms, int) and isinstance(gateway_ms, int):
            self.offset_ms = wall_ms - gateway_ms
        try:
            era, unsynchronised, corrections, boots = json.loads(str(meta.get(META_KEY, "")))
            self.corrections = [
                Correction(
                    int(first), int(end), int(step_ms), bool(exact), {int(sid): int(offset) for sid, offset in sent}
                )
                for first, end, step_ms, exact, sent in corrections
            ]
            self.boots = [(int(end), int(offset_ms)) for end, offset_ms in boots]
            if unsynchronised is not None:
                self.first = int(unsynchronised[0])
                self.offset_ms = int(unsynchronised[1])
                self.since = int(unsynchronised[2]) if len(unsynchronised) > 2 else 0
                self.state = PROVISIONAL
            self.era = str(era)
        except ValueError, TypeError, LookupError:
            self.era = ""
