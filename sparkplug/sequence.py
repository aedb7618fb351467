"""Reorder one edge node's messages by seq, with a timeout for missing ones.

seq wraps at 255 and is shared by a node and its devices, so it is ambiguous on its own. A hash of the last message with
each seq detects duplicates, and the timestamp detects messages from before the current birth. Otherwise, a seq counts
as ahead or behind, whichever is nearer modulo 256.
"""

from dataclasses import dataclass
from enum import IntEnum
from typing import Final, final

SEQ_COUNT: Final = 256
_HALF: Final = SEQ_COUNT // 2


class Verdict(IntEnum):
    """What to do with a message."""

    NOW = 0  # the next in sequence: handle it, then those from ready()
    HELD = 1  # buffered behind a gap; ready() returns it later
    LATE = 2  # from an earlier period: history, which does not change the current state
    DUPLICATE = 3  # came before: drop it
    FULL = 4  # another message with this seq is buffered: skip the gap, then retry


def due(since: int, delay_ms: int, now: int) -> bool:
    """Tell whether the delay has passed.

    Also true if the clock was set back, since the wait might otherwise never end.
    """
    return not since <= now < since + delay_ms


@final
@dataclass(slots=True, eq=False)
class _Held[T]:
    at: int
    timestamp: int | None
    digest: int
    item: T


@final
class Reorder[T]:
    """The reorder buffer of one node. ``timeout_ms``: how long a sequence gap may stay open ('Reorder Timeout')."""

    def __init__(self, timeout_ms: int = 2000) -> None:
        self.timeout_ms = timeout_ms
        self.expected = 0
        self.since: int | None = None  # when the oldest gap was seen; None without a gap
        self.lost = 0  # messages that never came, as far as seq can tell
        self._born_at = 0  # timestamp of the birth in force
        self._last_at = 0  # and of the last message taken
        self._held: dict[int, _Held[T]] = {}
        self._digests: list[int | None] = [None] * SEQ_COUNT

    def begin(self, seq: int, timestamp: int | None, digest: int) -> list[T]:
        """Restart the sequence at a birth's seq. Return the buffered messages in order."""
        first = self.expected
        left = [self._held[at].item for at in sorted(self._held, key=lambda at: (at - first) % SEQ_COUNT)]
        self._held.clear()
        self.since = None
        self._born_at = self._last_at = timestamp or 0
        self._digests[seq] = digest
        self.expected = (seq + 1) % SEQ_COUNT
        return left

    def judge(self, seq: int, timestamp: int | None, digest: int, item: T, now: int) -> Verdict:
        """Classify a message by its position in the sequence. ``timestamp`` is None if it has no usable one."""
        if seq == self.expected:
            if timestamp is None or (timestamp >= self._born_at and timestamp + self.timeout_ms >= self._last_at):
                self._take(seq, timestamp, digest)
                return Verdict.NOW
            # A repetition of an earlier session, or of 256 messages ago, that fits by chance. Or the node's clock was
            # set back: then nothing will fit any more, and the timer must find out.
            if self._digests[seq] == digest:
                return Verdict.DUPLICATE
            if self.since is None:
                self.since = now
            return Verdict.LATE
        if self._digests[seq] == digest:
            return Verdict.DUPLICATE
        if timestamp is not None and timestamp < self._born_at:
            return Verdict.LATE
        if (seq - self.expected) % SEQ_COUNT >= _HALF and (timestamp is None or timestamp < self._last_at):
            return Verdict.LATE
        waiting = self._held.get(seq)
        if waiting is not None:
            return Verdict.DUPLICATE if waiting.digest == digest else Verdict.FULL
        self._held[seq] = _Held(now, timestamp, digest, item)
        if self.since is None:
            self.since = now
        return Verdict.HELD

    def ready(self) -> T | None:
        """Return the next buffered message, unless an earlier one is missing."""
        held = self._held.pop(self.expected, None)
        if held is None:
            return None
        self._take(self.expected, held.timestamp, held.digest)
        return held.item

    def expired(self, now: int) -> bool:
        """Tell whether a message has been missing for longer than the timeout."""
        return self.since is not None and due(self.since, self.timeout_ms, now)

    def give_up(self) -> int:
        """Skip the gap before the next buffered message, and return its length."""
        self.since = None
        if not self._held:
            return 0
        missing = min((seq - self.expected) % SEQ_COUNT for seq in self._held)
        self.expected = (self.expected + missing) % SEQ_COUNT
        self.lost += missing
        self.since = min(held.at for held in self._held.values())
        return missing

    def _take(self, seq: int, timestamp: int | None, digest: int) -> None:
        self._digests[seq] = digest
        if timestamp is not None:
            self._last_at = timestamp
        self.expected = (seq + 1) % SEQ_COUNT
        if self.since is not None:
            self.since = min((held.at for held in self._held.values()), default=None)
