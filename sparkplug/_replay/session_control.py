"""Start, rewind and end the sessions of a replayed node, switch them to live values, and answer the host's commands.

``NodeReplay`` passes its calls of the same names here. The backlog is the node's messages after
``progress.sent_offset``. A session may go live, and send new values at once, only if that backlog is empty or the
current births can define it: otherwise the host would give old values the wrong names. Going live sends all births
again, so ``advance`` limits how often it happens.

A ``device`` of None is the node itself, and ``now`` is UTC ms.
"""

from dataclasses import dataclass
from typing import Final, final

from sparkplug._cache.last_values import NodeCache
from sparkplug._cache.stored_message import Record
from sparkplug._codec import compression
from sparkplug._metrics.birth import SESSION, Birth, keep_metrics
from sparkplug._metrics.metric_table import REBIRTH
from sparkplug._replay.birth_selection import BirthSelector
from sparkplug._replay.hold_queues import HoldQueues
from sparkplug._replay.host_session import HostSession
from sparkplug._replay.live_feed import ALL_BIRTHS_INTERVAL_MS, LIVE_MS, LiveFeed
from sparkplug._replay.notices import Notices
from sparkplug._replay.outbound_session import OutboundSession
from sparkplug._replay.progress import Progress
from sparkplug._replay.sender import TOO_LARGE, Sender
from sparkplug.model import PayloadError
from sparkplug.sequence import due
from sparkplug.sparkplug_b_pb2 import Payload as Pb
from sparkplug.topic import NodeId, topic_of

REWINDS_MAX: Final = 3  # for rebirth requests, without progress in between
NEXT_SERVER: Final = "Node Control/Next Server"


@final
@dataclass(eq=False)
class SessionControl:
    """With ``live_first``, live values overtake the backlog, unless the backlog needs different births."""

    _id: NodeId
    live_first: bool
    _cache: NodeCache
    _session: HostSession
    _progress: Progress
    _holds: HoldQueues
    _feed: LiveFeed
    _sender: Sender
    _notices: Notices
    _resumed_at: int = 0  # when the session last went live while its source was lagging
    _rewinds: int = 0  # for rebirth requests, since the last progress
    _sent_before: int = 0  # data messages up to the last rewind or rebirth request

    def start(self, bd_seq: int, now: int, max_bytes: int) -> None:
        """Begin a session. If an NBIRTH was held for it and there is no backlog, it is live from that birth on."""
        outbound = OutboundSession(self._id, bd_seq, max_bytes, self._sender.keep_timestamps)
        selector = BirthSelector(self._cache, outbound, self._birth_too_large)
        if self._holds.awaits_session and self._progress.sent_offset >= self._progress.last_offset:
            self._session.attach(selector)
            selector.expect_live_birth()
            self._progress.start_without_backlog()
            self._holds.stop_awaiting_session(now)
        else:  # what was held joins the backlog
            self._session.detach()
            self._holds.stop_awaiting_session(now)
            self._session.attach(selector)
        if not selector.outbound.announced and None in self._cache.sources:
            self._open(selector, now)

    def advance(self, now: int) -> None:
        """Switch back to live values if the backlog allows it."""
        selector, feed = self._session.selector, self._feed
        if selector is None or self._session.must_report_death:
            return
        # A source whose every message is old would otherwise cause births for each of them.
        just_resumed = feed.lagging and not due(self._resumed_at, LIVE_MS, now)
        may_repeat_births = due(feed.all_births_sent_at, ALL_BIRTHS_INTERVAL_MS, now) and not just_resumed
        if not selector.live and may_repeat_births and self._may_go_live():
            self._resumed_at = now if feed.lagging else 0
            self._go_live(selector, now)
        selector.history_sent(self._progress.sent_offset, now)
        is_paused = self._progress.awaiting_birth is not None and not selector.live
        if is_paused or self._progress.sent_offset >= self._progress.backlog_end:
            self._sender.follow_up(selector, now)

    def end(self) -> bool:
        """End the session, and return whether the host has seen its NBIRTH and so needs an NDEATH."""
        selector = self._session.selector
        self._session.end()
        self._resumed_at = 0
        self._sender.session_ended()
        return selector is not None and selector.outbound.is_born

    def rewind(self, host_lost: bool) -> None:
        """End the session, and return all undelivered messages to the backlog. ``host_lost`` is False if only the link
        to the host's broker has failed.
        """
        self.end()
        self._sent_before = self._sender.sent
        self._progress.rewind(host_lost)

    def allow_rewinds(self) -> None:
        """Let further rebirth requests resend the replay window again, because the cause of the previous requests may
        be gone.
        """
        self._rewinds = 0

    def command(self, device: str | None, payload: bytes, now: int) -> bytes | None:
        """Handle the Rebirth and Next Server metrics of a command. Return the rest of the command for the source node,
        or None.

        Raises PayloadError if the command must not be delivered.
        """
        selector = self._session.selector
        message = compression.read(payload)
        if selector is None or self._session.must_report_death or None not in selector.outbound.announced:
            raise PayloadError("the node has not published a birth")
        if not message.metrics and not message.HasField("body"):
            raise PayloadError("it is empty or too large")
        if device is None:
            if self._take_node_controls(selector, message, now):
                payload = message.SerializeToString()
            if not message.metrics and not message.HasField("body"):
                return None
        if not selector.is_current(device):
            raise PayloadError("its target is offline, or has other metrics than the host knows")
        return payload

    def _take_node_controls(self, selector: BirthSelector, message: Pb, now: int) -> bool:
        """Act on the metrics of an NCMD that concern this session, and remove them. Return whether there were any."""
        birth = selector.outbound.announced[None]
        next_server_index = birth.by_name.get(NEXT_SERVER)
        for_source = []
        for metric in message.metrics:
            index = birth.index(metric)
            is_next_server = metric.name == NEXT_SERVER or index == next_server_index
            if is_next_server and metric.boolean_value:
                self._notices.next_server = True
            for_source.append(not is_next_server and index != SESSION)
        if any(metric.name == REBIRTH and metric.boolean_value for metric in message.metrics):
            self._rebirth(selector, now)
        if all(for_source):
            return False
        keep_metrics(message, for_source)
        return True

    def _rebirth(self, selector: BirthSelector, now: int) -> None:
        """Answer a rebirth request, which means that the host has missed data. A host that keeps asking gets only
        births.
        """
        self._notices.host_missed = True
        if self._rewinds < REWINDS_MAX:
            if self._progress.delivered_offset < self._progress.last_offset:  # something is repeated
                self._rewinds += 1
            self.rewind(host_lost=True)
            self._session.attach(selector)
        else:
            sent = self._sender.sent
            self._notices.unrepeated += sent - self._sent_before
            self._sent_before = sent
        self._open(selector, now)

    def _open(self, selector: BirthSelector, now: int) -> None:
        """Send the first births of a session, or those that answer a rebirth request."""
        selector.forget_sent_births()
        if self._may_go_live():
            self._go_live(selector, now)
        else:
            selector.show_past(self._progress.sent_offset + 1, now)

    def _may_go_live(self) -> bool:
        """Tell whether the node is alive, and its backlog is empty or may be sent under the current births."""
        if not self._cache.alive:
            return False
        unchanged = self._progress.sent_offset >= max(self._cache.changed_at, self._progress.in_order_until)
        return self._progress.sent_offset >= self._progress.last_offset or (self.live_first and unchanged)

    def _go_live(self, selector: BirthSelector, now: int) -> None:
        self._progress.go_live()
        self._sender.went_live()
        selector.show_current(now)

    def _birth_too_large(self, device: str | None, birth: Birth) -> None:
        self._notices.refuse(Record(birth.offset, topic_of(self._id, "BIRTH", device), birth.data), TOO_LARGE)
