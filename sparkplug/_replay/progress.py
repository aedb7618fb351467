"""Track how far the replay of a node has come in the stored stream.

The offsets keep the order ``delivered_offset <= sent_offset <= last_offset``. The backlog starts after ``sent_offset``;
a live session also sends newer messages ahead of it. Messages after ``delivered_offset`` must stay stored, because
``rewind`` sends them again.

QoS 0 has no acknowledgement, so delivery takes three calls: ``request_confirmation`` before the broker is pinged,
``confirmed`` when it answers, and ``host_seen`` once the host has stayed online for the replay window. ``clock`` is
monotonic ms, and ``now`` is UTC ms.
"""

from typing import final

from sparkplug._cache.last_values import NodeCache
from sparkplug._cache.stored_message import Record
from sparkplug._replay.host_session import HostSession
from sparkplug._replay.message_count import MessageCount
from sparkplug._replay.unsent import Unsent
from sparkplug._replay.window import ReplayWindow


@final
class Progress:
    def __init__(self, cache: NodeCache, session: HostSession, window: ReplayWindow) -> None:
        self._cache = cache
        self._session = session
        self.window = window
        self.delivered_offset = 0  # the host has received everything up to here
        self.sent_offset = 0  # everything up to here was sent
        self.last_offset = 0  # of the newest message that the host must get
        self.seen_offset = 0  # the last offset that the cache has taken
        self.pinned_offset: int | None = None  # the stream must be kept from after this offset; see ``saved``
        self.counts = MessageCount()
        self.unsent = Unsent()  # the backlog of a live session
        self.awaiting_birth: Record | None = None  # the message at which the backlog waits for a birth
        self.in_order_until = 0  # live values may not overtake the backlog up to this offset
        self.rewinds = 0  # the number of rewinds
        self._requested_offset: int | None = None  # the offset whose confirmation is awaited
        self._requested_count = 0  # ``counts.sent`` at that offset
        self._confirmed_offset = 0  # the broker has read everything up to this offset

    @property
    def backlog_end(self) -> int:
        """The offset at which the backlog ends. The backlog starts after ``sent_offset``."""
        return max(self.unsent.end, self.sent_offset) if self._session.live else self.last_offset

    @property
    def backlog_length(self) -> int:
        """The number of messages that wait to be sent."""
        if self.sent_offset >= self.backlog_end:
            return 0
        counts = self.counts
        end = counts.backlog_end - counts.sent_live_in_backlog if self._session.live else counts.total
        return max(end - counts.sent, 1)

    @property
    def has_sendable_backlog(self) -> bool:
        """Whether the session has history that can be sent now, or an unborn node has data that must be refused."""
        can_proceed = self._session.connected or self.is_unborn
        return can_proceed and self.sent_offset < self.backlog_end and self.awaiting_birth is None

    @property
    def is_unborn(self) -> bool:
        """Whether the node has had no birth. It can have no session, and its backlog only waits for that birth."""
        return None not in self._cache.sources

    def was_sent(self, offset: int) -> bool:
        return offset <= self.sent_offset or (self._session.live and offset not in self.unsent)

    @property
    def stored_count(self) -> int:
        """The number of messages that wait to be sent or are in the replay window."""
        return self.counts.total - self.counts.delivered if self.delivered_offset < self.last_offset else 0

    @property
    def unconfirmed(self) -> bool:
        return self.sent_offset > max(self._confirmed_offset, self.delivered_offset)

    # New messages

    def update_counts(self) -> None:
        """Bring the counts in line with the offsets where nothing is left to send or to confirm."""
        if self.sent_offset >= self.last_offset:
            self.counts.sent = self.counts.total
        if self.delivered_offset >= self.last_offset:
            self.counts.delivered = self.counts.total

    def add_message(self, offset: int) -> bool:
        """Record a message that the host must receive; return True if it can be sent at once."""
        if self.delivered_offset >= self.last_offset:
            self.delivered_offset = offset - 1
        if self.sent_offset >= self.last_offset:
            self.sent_offset = offset if self._session.live else offset - 1
        self.last_offset = offset
        return self._session.live

    def add_to_backlog(self, offset: int) -> None:
        """Record a message that the host must receive as history."""
        sent_offset, previous_offset = self.sent_offset, self.last_offset
        if self.add_message(offset):
            self.return_to_backlog(offset)
            self.counts.extend(after_live=self.unsent.add(offset, previous_offset, sent_offset))

    def return_to_backlog(self, offset: int) -> None:
        """Undo that ``add_message`` has counted the newest message as sent."""
        self.sent_offset = min(self.sent_offset, offset - 1)

    # The backlog

    def take_from_backlog(self, offset: int) -> bool:
        """Advance to a message that the history cursor has read; return whether it has to be sent."""
        if not self._session.is_open or not self.sent_offset < offset <= self.backlog_end:
            return False
        self.sent_offset = offset
        self.counts.sent += 1
        if self._session.live and offset not in self.unsent:  # it was sent live
            self.counts.sent_live_in_backlog = max(self.counts.sent_live_in_backlog - 1, 0)
            return False
        return True

    def skip_dropped(self, offset: int) -> None:
        """Continue after unsent messages that the store has dropped, even without a session."""
        self.passed(offset)
        self.sent_offset = max(self.sent_offset, offset)

    def forget_until(self, offset: int) -> None:
        """Keep rewinds from reaching messages that the store has dropped."""
        self.delivered_offset = offset

    def start_without_backlog(self) -> None:
        self.unsent = Unsent()

    def passed(self, offset: int) -> None:
        """Record that the whole backlog up to an offset has been passed to ``recall``."""
        if self.is_unborn:
            self.sent_offset = self.delivered_offset = max(self.sent_offset, min(offset, self.last_offset))
        if not self._session.is_open:
            return
        self.sent_offset = max(self.sent_offset, min(offset, self.backlog_end))
        if self._session.live and self.sent_offset >= self.unsent.end:
            self.sent_offset = self.last_offset

    def wait_for_birth(self, record: Record) -> None:
        """Stop the backlog before a message, until ``stop_waiting``."""
        self.passed(record.offset - 1)
        self.awaiting_birth = record

    def stop_waiting(self) -> None:
        self.awaiting_birth = None

    def go_live(self) -> None:
        """End the backlog at the newest message."""
        self.unsent = Unsent(self.sent_offset, self.last_offset)
        self.counts.backlog_end, self.counts.sent_live_in_backlog = self.counts.total, 0

    def rewind(self, host_lost: bool) -> None:
        """Go back to what the host is known to have."""
        self.rewinds += 1
        self.stop_waiting()
        self.sent_offset = self._confirmed_offset = self.delivered_offset
        self._requested_offset = None
        self.counts.rewind(host_lost)
        if host_lost:
            self.window.clear()

    # Confirmations

    def request_confirmation(self) -> None:
        """Record the send position before the caller asks the broker for a confirmation."""
        self.update_counts()
        self._requested_offset = self.sent_offset if self.unconfirmed else None
        self._requested_count = self.counts.sent

    def confirmed(self, clock: int) -> None:
        """Record that the broker has read everything that was sent before ``request_confirmation``."""
        if self._requested_offset is not None:
            merged = self.window.confirmed(self._requested_offset, clock)
            self.counts.confirmed(self._requested_offset, self._requested_count, merged)
            self._confirmed_offset, self._requested_offset = self._requested_offset, None

    def host_seen(self, clock: int) -> bool:
        """Record that the host was online at this time. Return whether ``delivered_offset`` has advanced."""
        delivered_offset = min(self.window.host_seen(clock), self.sent_offset)
        if delivered_offset <= self.delivered_offset:
            return False
        self.delivered_offset = delivered_offset
        self.counts.mark_delivered(delivered_offset)
        if delivered_offset == self.sent_offset:
            self.counts.delivered = self.counts.sent
        return True

    def saved(self) -> None:
        """Record that a snapshot was stored. Births that are not in this snapshot must stay in the stream until the
        next snapshot.
        """
        self.pinned_offset = (
            self.delivered_offset if any(source.incomplete for source in self._cache.sources.values()) else None
        )
