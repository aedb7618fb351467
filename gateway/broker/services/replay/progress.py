"""Track how far a replay has come, for the completeness report and the status.

Each pump registers a ``Progress`` with the report's recorder, and feeds a ``Forecast`` on each tick. Both only read the
replay. Nodes are named "GROUP/NODE", and ``available`` tells whether the host can receive messages.
"""

from collections import deque
from collections.abc import Callable
from typing import Final, final

from gateway.broker.core.model.outcomes import DELIVERED, LOST, UNCONFIRMED
from sparkplug._replay.node_replay import NodeReplay
from sparkplug._replay.stream_replay import Replay
from sparkplug.topic import NodeId

SPAN_MS: Final = 10_000  # the period from which a forecast extrapolates
SPAN_MS_MIN: Final = 1000


@final
class Progress:
    """Implements ``ReplayProgress``. ``is_caught_up`` tells whether the live cursor is at the end of the stream."""

    def __init__(self, replay: Replay, available: Callable[[], bool], is_caught_up: Callable[[], bool]) -> None:
        self.available = available
        self._replay = replay
        self._is_caught_up = is_caught_up

    def _node(self, key: str) -> NodeReplay | None:
        group, _, edge = key.partition("/")
        return self._replay.nodes.get(NodeId(group, edge))

    def fate(self, node: str, offset: int) -> int:
        """Tell whether the host has a message: DELIVERED, UNCONFIRMED if it is on its way, or else LOST."""
        replay = self._node(node)
        if replay is None or offset > replay.progress.seen_offset:
            return LOST
        if offset <= replay.progress.delivered_offset:
            return DELIVERED
        return UNCONFIRMED if replay.progress.was_sent(offset) and self.available() else LOST

    def rewinds(self, node: str) -> int | None:
        """Count how often the node went back to repeat messages; None if it is unknown or the host is unavailable."""
        replay = self._node(node)
        return replay.progress.rewinds if replay is not None and self.available() else None

    def window_ms(self, node: str) -> int:
        replay = self._node(node)
        return 0 if replay is None else replay.window.length_ms

    def unsent(self) -> tuple[int, int | None]:
        """Return the offset up to which all was sent, and the length of the backlog, or None if that is unknown yet."""
        behind = [node for node in self._replay.nodes.values() if node.progress.sent_offset < node.backlog_end]
        offset = min([self._replay.head, *(node.progress.sent_offset for node in behind)])
        return offset, sum(node.progress.backlog_length for node in behind) if self._is_caught_up() else None


@final
class Forecast:
    """Extrapolates the backlog's recent rate of decrease, which also accounts for newly arriving messages."""

    def __init__(self) -> None:
        self._samples: deque[tuple[int, int]] = deque()

    def note(self, backlog: int, now: int) -> None:
        """Record a sample of the backlog. ``backlog`` is 0 while nothing is being replayed."""
        while self._samples and (not backlog or now - self._samples[0][0] > SPAN_MS):
            self._samples.popleft()
        if backlog:
            self._samples.append((now, backlog))

    def seconds_left(self) -> int | None:
        """Estimate the seconds until the backlog is empty; None if there are too few samples or it is not shrinking."""
        if not self._samples:
            return None
        (began, before), (now, backlog) = self._samples[0], self._samples[-1]
        if now - began < SPAN_MS_MIN or backlog >= before:
            return None
        return -(-backlog * (now - began) // (1000 * (before - backlog)))


@final
class StallWatch:
    """Measures for how long a backlog has not moved, although the host could receive it. Times are monotonic ms."""

    def __init__(self) -> None:
        self._position: object = None
        self._moved_at = 0

    def note(self, position: object, now: int) -> None:
        """``position`` changes with any progress. It is None while there is no backlog, or no host."""
        if position != self._position:
            self._position, self._moved_at = position, now

    def seconds(self, now: int) -> int:
        return 0 if self._position is None else (now - self._moved_at) // 1000
