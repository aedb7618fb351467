"""Tell which retained messages of another broker's connection are replays. Times are monotonic ms.

A broker sends each of its retained messages again when it connects. mosquitto also queues them at each attempt to
connect, so its first burst can have many copies. After that burst, an equal message is a new reading.
"""

from typing import Final, final

REPLAY_MS: Final = 60_000  # within which each topic is replayed
BURST_MS: Final = 10_000  # within which further copies come, on a connection that never pauses
PAUSE_MS: Final = 500  # ends the first burst
TOPICS_MAX: Final = 100_000


@final
class RetainedReplay:
    def __init__(self, connected_at: int) -> None:
        self._connected_at = connected_at
        self._last_at: int = 0  # of the last retained message
        self._is_in_burst: bool = True
        self._is_due: dict[str, bool] = {}  # by topic: its replay has yet to come

    def is_over(self, now: int) -> bool:
        return now - self._connected_at > REPLAY_MS or len(self._is_due) >= TOPICS_MAX

    def includes(self, topic: str, is_held: bool, is_equal: bool, now: int) -> bool:
        """Take a retained message. ``is_held``: the gateway retains one on that topic, whose payload ``is_equal``."""
        has_paused = now - (self._last_at or self._connected_at) >= PAUSE_MS
        if (has_paused and self._last_at != 0) or now - self._connected_at > BURST_MS:
            self._is_in_burst = False
        is_due = self._is_due.get(topic, is_held)
        if self._last_at == 0 and has_paused and not is_due:  # the broker had nothing to replay
            self._is_in_burst = False
        self._last_at = now
        self._is_due[topic] = is_due and not is_equal
        return is_equal and (is_due or self._is_in_burst)
