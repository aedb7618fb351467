"""What the gateway tracks while its clock is not set: how long it waits, and which queues have used the clock anyway.

A board without a battery boots with an old time, and is usually synchronised within a minute. An "undated" value has
no time of its own, so its row gets the arrival time. Times are monotonic ms, which no step of the clock changes.
"""

import json
from collections.abc import Mapping
from typing import Final, NamedTuple, final

from mypy_extensions import i64

UNSET_KEY: Final = "arrival.unset"
# After a power failure of the whole plant, the time server boots too, and more slowly than the gateway.
WAIT_MS: Final = 600_000  # after the start; shorter than the default delay of the alarms about delivery
ERROR_MIN_MS: Final = 2000  # a smaller step neither ends the wait nor counts as a wrong date


class Misdated(NamedTuple):
    """A destination got values of this period, in corrected UTC ms, before the clock was stepped by ``step_ms``."""

    sid: int
    first: int
    last: int
    step_ms: int


@final
class UnsetClock:
    def __init__(self) -> None:
        self.has_source: bool = False  # the clock has been synchronised, and no wait has failed since
        self.waits_until: i64 = 0  # 0 = undated values do not wait
        self.waiting: set[int] = set()  # the offsets of the messages at which queues have stopped
        self.first_sent: dict[int, int] = {}  # by sid: the arrival of the first undated value since the last step
        self.last_sent: dict[int, int] = {}
        self.misdated: list[Misdated] = []  # until the report takes them
        self.correcting: list[int] = []  # the sids to which the latest resend gives corrected times

    def follow(self, step_ms: int, exact: bool, offset_ms: int) -> None:
        """Take note of a step or of synchronisation. ``offset_ms`` is UTC minus monotonic time after it."""
        was_wrong = abs(step_ms) >= ERROR_MIN_MS
        if was_wrong:
            for sid, first in self.first_sent.items():
                self.misdated.append(Misdated(sid, first + offset_ms, self.last_sent[sid] + offset_ms, step_ms))
        if was_wrong or exact:
            self.reset()

    def reset(self) -> None:
        self.waits_until = 0
        self.first_sent = {}
        self.last_sent = {}

    def pack(self) -> str:
        return json.dumps([self.has_source, int(self.waits_until), list(self.first_sent.items()), self.correcting])

    def load(self, meta: Mapping[str, int | str], now: int) -> None:
        """Restore the state of the last run, whose queues may have gone on sending until now."""
        try:
            has_source, waits_until, first_sent, correcting = json.loads(str(meta.get(UNSET_KEY, "")))
            self.has_source = bool(has_source)
            self.waits_until = min(int(waits_until), now + WAIT_MS)
            self.first_sent = {int(sid): int(first) for sid, first in first_sent}
            self.last_sent = {int(sid): now for sid, _ in first_sent}
            self.correcting = [int(sid) for sid in correcting]
        except ValueError, TypeError:  # the store has no such row yet
            self.has_source = meta.get("clock.synced") == 1
