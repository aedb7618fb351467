"""Limit the copies in a destination's queue, so that a resend neither stores its period nor delays live values."""

from collections import deque
from typing import Final, NamedTuple, final

from gateway.broker.core.model.message import Message
from gateway.broker.features.resend_port import ResendPort

UNSENT_MAX: Final = 64  # copies that a live message can find ahead of it
IDLE_MS: Final = 15_000  # a destination that takes nothing for longer is treated like one that is offline
UNSENT_BYTES_MAX: Final = 1 << 20  # for such a destination, so that a short resend need not wait for it
BYTES_MAX: Final = 8 << 20  # with those that await their acknowledgement
QUOTA_PARTS: Final = 20  # nor do they take more than this part of the quota
LOOK_BYTES: Final = 16 << 10  # after so many copies, it looks at the queue although there seems to be room
LOOK_MS: Final = 100  # the same after this time
_COPY_BYTES: Final = 200  # RAM of a copy, without its content


class _Copy(NamedTuple):
    offset: int
    bytes_before: int  # the total of all earlier copies


@final
class Window:
    def __init__(self, port: ResendPort, queue: str, now: int) -> None:
        self._port, self._queue = port, queue
        self._unsent: deque[_Copy] = deque()
        self._unacknowledged: deque[_Copy] = deque()
        self._total = 0
        self._moved_at = now
        self._progress = port.progress_of(queue)
        self._total_at_look, self._looked_at = 0, now

    def add(self, copy: Message) -> None:
        self._unsent.append(_Copy(copy.offset, self._total))
        self._unacknowledged.append(self._unsent[-1])
        self._total += _COPY_BYTES + copy.size

    def is_full(self, now: int) -> bool:
        """A look at the queue walks all its messages in flight, so the last look serves while it shows room."""
        is_look_recent = self._total - self._total_at_look < LOOK_BYTES and now - self._looked_at < LOOK_MS
        if is_look_recent and not self._is_at_limit(now):
            return False
        self._look(now)
        return self._is_at_limit(now)

    def _look(self, now: int) -> None:
        """Forget the copies that the destination has taken."""
        progress = self._progress = self._port.progress_of(self._queue)
        self._total_at_look, self._looked_at = self._total, now
        while self._unsent and self._unsent[0].offset < progress.unsent_from:
            self._unsent.popleft()
            self._moved_at = now
        # One message that is never acknowledged holds back the offset, but not the count.
        while len(self._unacknowledged) > progress.count:
            self._unacknowledged.popleft()
        while self._unacknowledged and self._unacknowledged[0].offset < progress.unsettled_from:
            self._unacknowledged.popleft()
        while len(self._unsent) > len(self._unacknowledged):
            self._unsent.popleft()

    def _is_at_limit(self, now: int) -> bool:
        progress = self._progress
        bytes_max = min(self._port.quota_bytes() // QUOTA_PARTS or BYTES_MAX, BYTES_MAX)
        if self._bytes_of(self._unacknowledged) >= bytes_max:
            return True
        if progress.is_half_full and len(self._unacknowledged) > progress.count // 4:
            return True  # leave room for live values to pass
        if progress.is_stream:  # the replay to a Sparkplug host sends live values first by itself
            return False
        if progress.is_online and now - self._moved_at < IDLE_MS:
            return len(self._unsent) >= UNSENT_MAX
        return self._bytes_of(self._unsent) >= UNSENT_BYTES_MAX

    def _bytes_of(self, copies: deque[_Copy]) -> int:
        return self._total - copies[0].bytes_before if copies else 0
