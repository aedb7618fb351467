"""The replay state machine of one edge node: it presents the node's stored messages as a conforming session.

The caller passes every stored message to ``take``, and later passes the backlog's messages to ``recall``. Live values
are sent unchanged by ``take``. All history is sent by ``recall``, so the caller can limit its rate; it is flagged
``is_historical`` and keeps its timestamps.

``NodeReplay`` is the caller's interface. New messages go through ``HoldQueues`` to ``LiveFeed``, and the backlog goes
to ``HistoryFeed``. Both send with ``Sender``. ``SessionControl`` starts and ends sessions, and ``Progress`` has the
offsets.

``now`` is UTC in ms, and ``clock`` is monotonic time in ms.

A ``device`` of None is the node itself. A sent message stays stored until the broker has confirmed it (``ask``, then
``confirmed``) and the host has stayed online for the replay window (``host_seen``), because QoS 0 has no
acknowledgement.
"""

from collections.abc import Callable
from typing import final

from sparkplug._cache.last_values import NodeCache
from sparkplug._cache.stored_message import Record
from sparkplug._codec import compression
from sparkplug._metrics.birth import Birth
from sparkplug._replay.downtime import Downtime
from sparkplug._replay.history_feed import HistoryFeed
from sparkplug._replay.hold_queues import HoldQueues
from sparkplug._replay.host_session import HostSession
from sparkplug._replay.live_feed import LiveFeed
from sparkplug._replay.notices import Notices
from sparkplug._replay.progress import Progress
from sparkplug._replay.sender import Sender
from sparkplug._replay.session_control import SessionControl
from sparkplug._replay.window import ReplayWindow
from sparkplug.model import PayloadError
from sparkplug.topic import MessageType, NodeId


@final
class NodeReplay:
    """The replay of one edge node. With ``live_first``, live values overtake the backlog, unless the backlog needs
    different births. After each call, the caller takes the output from ``drain`` and acts on ``notices``.
    """

    def __init__(self, id: NodeId, live_first: bool, window_ms: int, cache: NodeCache | None = None) -> None:
        self.id = id
        self.cache = cache = cache or NodeCache()
        self.window = ReplayWindow(window_ms)
        self.bd_seq = -1  # of the last session
        # The caller may set these two. A returning node is connected again, and its births are still to come.
        self.is_returning = False
        self.awaits_birth: Callable[[Record], bool] = lambda record: False
        self.downtime = Downtime()
        self.notices = notices = Notices()
        self._session = session = HostSession()
        self.progress = progress = Progress(cache, session, self.window)
        self.sender = sender = Sender(cache, notices)
        self._feed = feed = LiveFeed(cache, session, progress, self.downtime, sender, notices)
        self._history = HistoryFeed(cache, session, progress, self.downtime, sender, notices)
        self.holds = HoldQueues(cache, session, progress, notices, feed)
        self.control = SessionControl(id, live_first, cache, session, progress, self.holds, feed, sender, notices)

    @property
    def connected(self) -> bool:
        return self._session.connected

    @property
    def live(self) -> bool:
        return self._session.live

    @property
    def backlog_end(self) -> int:
        """The offset at which the backlog ends. The backlog starts after ``progress.sent_offset``."""
        return self.progress.backlog_end

    @property
    def wanted(self) -> bool:
        """Whether the node needs a session: it is alive, or has history to send."""
        if self.holds.awaits_session or self.cache.alive:
            return True
        return self._has_history_to_send() and None in self.cache.sources

    def _has_history_to_send(self) -> bool:
        return self.progress.sent_offset < self.progress.last_offset and self.progress.awaiting_birth is None

    @property
    def needed_from(self) -> int | None:
        """The offset after which the node's messages must stay stored; None if no stored message is needed."""
        progress = self.progress
        # The stored snapshot lacks some births, which a restart would have to read from the stream.
        if progress.pinned_offset is not None:
            return progress.pinned_offset
        if progress.delivered_offset < progress.last_offset:
            return progress.delivered_offset
        first_held = self.holds.first_offset
        return None if first_held is None else first_held - 1

    @property
    def outdated(self) -> bool:
        """Whether the host has births whose metric definitions differ from the current ones."""
        selector = self._session.selector
        if selector is None or selector.live:
            return False
        sources = self.cache.sources
        return any(
            device in sources and birth.shape != sources[device].epoch.shape
            for device, birth in selector.outbound.announced.items()
        )

    @property
    def holding(self) -> bool:
        """Whether new messages wait for a session or a first birth, and so are not in the cache yet."""
        return self.holds.first_offset is not None

    def drain(self) -> list[tuple[str, bytes]]:
        """Return the topics and payloads to publish, at QoS 0."""
        selector = self._session.selector
        return [] if selector is None else selector.outbound.take_output()

    # The stored stream

    def take(self, record: Record, type: MessageType, device: str | None, now: int, expected: bool = False) -> None:
        """Handle the node's next message. ``expected`` means that a session can start at once, so an NBIRTH can be held
        for that session.
        """
        self.holds.take(record, type, device, now, expected)

    def recall(self, record: Record, type: MessageType, device: str | None, now: int) -> bool:
        """Send a message of the backlog; return False if there was nothing to send."""
        return self._history.recall(record, type, device, now)

    def passed(self, offset: int) -> None:
        """Record that the whole backlog up to an offset has been passed to ``recall``."""
        self.progress.passed(offset)

    def dropped(self, offset: int, stored: Callable[[str | None, int], Record | None] | None = None) -> None:
        """Record that the store no longer has the messages up to an offset.

        ``stored`` returns the birth of a source that was in force at an offset, if it is known elsewhere.
        """
        offset = min(offset, self.progress.last_offset)
        if offset > self.progress.sent_offset:  # some were never sent: continue after them
            for device, source in self.cache.sources.items():
                if source.incomplete:  # the births among them can no longer be read again
                    source.skip(offset, birth_of(stored and stored(device, offset), device))
            self.progress.skip_dropped(offset)
        if offset > self.progress.delivered_offset:  # no rewind can reach them any more
            self.progress.forget_until(offset)
            self._prune()

    def birth_refused(self, device: str | None, offset: int, now: int) -> None:
        """Refuse a source's data from now on, because the birth that defines its metrics could not be accepted."""
        self.stop_holding(now)
        self._feed.birth_refused(device, offset, now)

    def source_lost(self, now: int, left: bool = False) -> None:
        """Treat the node as dead, although no NDEATH has arrived. Its next live message revives it.

        ``left`` means that the node has just disconnected, so its offline period begins now. While messages are held,
        this does nothing: they precede the loss, and the caller repeats the call.
        """
        if not self.holding:
            self._feed.source_lost(now, left)

    def stop_holding(self, now: int) -> None:
        """Process the messages that were buffered while waiting for a session or a first birth."""
        self.holds.stop_awaiting_session(now)
        self.holds.stop_awaiting_births(now)

    def tick(self, now: int) -> None:
        self.holds.tick(now)
        waiting = self.progress.awaiting_birth
        if waiting is not None and not self.awaits_birth(waiting):
            self.progress.stop_waiting()

    # The session

    def start(self, bd_seq: int, now: int, max_bytes: int = 0) -> None:
        """Begin a session with an online host. ``bd_seq`` is the bdSeq in the session's will."""
        self.bd_seq = bd_seq
        self.control.start(bd_seq, now, max_bytes)

    def advance(self, now: int) -> None:
        """Switch back to live values if the backlog allows it. Call only when the stream is fully read and the link is
        not congested.
        """
        self.control.advance(now)

    def suspend(self) -> None:
        """Treat new messages as backlog until ``advance``, because they cannot be sent in time."""
        self._session.suspend()

    @property
    def finished(self) -> bool:
        """Whether the session should end with an NDEATH: the node has just died, or is gone with nothing to send."""
        # After much history, a dead node's session stays until its probes have let the host notice a loss at the end.
        is_gone = not self.cache.alive and not self.is_returning
        all_sent = is_gone and not self._has_history_to_send() and self.sender.has_probed
        return self._session.connected and (self._session.must_report_death or all_sent)

    def end(self) -> bool:
        """End the session without scheduling any resend; return whether the host has seen the session's birth."""
        return self.control.end()

    def rewind(self, host_lost: bool) -> None:
        """End the session, so that the next session resends the messages that the host may have missed.

        If only the link was lost, earlier confirmations still count, so that short sessions make progress.
        """
        self.control.rewind(host_lost)

    def ask(self) -> None:
        """Record the send position before the caller asks the broker for a confirmation."""
        self.progress.request_confirmation()

    @property
    def unconfirmed(self) -> bool:
        """Whether anything was sent that the broker has not confirmed."""
        return self.progress.unconfirmed

    def confirmed(self, clock: int) -> None:
        """Record that the broker has read everything that was sent before ``ask``."""
        self.progress.confirmed(clock)

    def host_seen(self, clock: int) -> None:
        """Record that the host was online at this time."""
        if self.progress.host_seen(clock):
            self.control.allow_rewinds()
            self._prune()

    def command(self, device: str | None, payload: bytes, now: int) -> bytes | None:
        """Handle the Rebirth and Next Server metrics of a command. Return the rest of the command for the source node,
        or None.

        Raises PayloadError if the command must not be delivered.
        """
        return self.control.command(device, payload, now)

    def _prune(self) -> None:
        """Forget what only the messages up to ``delivered_offset`` needed."""
        delivered_offset = self.progress.delivered_offset
        self.cache.prune(delivered_offset)
        self.downtime.prune(delivered_offset)
        self.notices.prune(delivered_offset)
        if (selector := self._session.selector) is not None:
            selector.prune(delivered_offset)


def birth_of(record: Record | None, device: str | None) -> Birth | None:
    """Decode a stored birth; return None if there is none, or it is invalid."""
    try:
        return record and Birth(compression.read(record.payload), record.offset, device is None, record.received)
    except PayloadError:
        return None
