"""The replay state machine of one edge node: it presents the node's stored messages as a conforming session.

The caller passes every stored message to ``take``, and later passes the backlog's messages to ``recall``. Live values
are sent unchanged by ``take``. All history is sent by ``recall``, so the caller can limit its rate; it is flagged
``is_historical`` and keeps its timestamps.

Three offsets track the progress, with ``safe <= position <= last``: the host has received everything up to ``safe``,
everything up to ``position`` was sent, and ``last`` is the offset of the newest values.

``now`` is UTC in ms, and ``clock`` is monotonic time in ms.
"""

from collections.abc import Callable
from typing import Final, final

from sparkplug._cache import interpreter
from sparkplug._cache.interpreter import BIRTHS, DATA, DEATHS, Kind
from sparkplug._cache.last_values import NodeCache, SourceCache
from sparkplug._cache.late_messages import AMBIGUOUS
from sparkplug._cache.stored_message import FIRST_BIRTH_MS, UNCERTAIN, Origin, Record
from sparkplug._codec import compression
from sparkplug._metrics.birth import SESSION, Birth, as_data, as_offline, keep_metrics
from sparkplug._metrics.metric_table import REBIRTH
from sparkplug._replay.birth_selection import BirthSelector
from sparkplug._replay.current_values import Overtaken
from sparkplug._replay.downtime import Downtime
from sparkplug._replay.message_count import MessageCount
from sparkplug._replay.outbound_session import OutboundSession, topic_of
from sparkplug._replay.unsent import Unsent
from sparkplug._replay.window import ReplayWindow
from sparkplug.model import PayloadError
from sparkplug.sequence import due
from sparkplug.sparkplug_b_pb2 import Payload as Pb
from sparkplug.topic import MessageType, NodeId

LIVE_MS: Final = 5000  # a message that has waited longer in the gateway is history
HOLD_MS: Final = 3000  # a new node's first messages wait this long for its session
HOLD_BYTES: Final = 262_144
EARLY_BYTES: Final = 1_048_576  # of the messages that wait for a source's first birth
BIRTH_WAIT_MS: Final = 15_000  # data that came before a new birth waits this long for it
REWINDS_MAX: Final = 3  # for rebirth requests, without progress in between
RESTATE_MS: Final = 1000  # between two repeats of the current values, while the node itself sends history
GATHER_MS: Final = 1000  # between two repeats of all births that single devices cause
GATHER_SOURCES: Final = 10  # a smaller node repeats them at once
PROBES_MS: Final = (2000, 8000, 14_000, 40_000)  # after much history
_PROBES_OF_THE_DEAD: Final = 3  # then its session ends
NEXT_SERVER: Final = "Node Control/Next Server"
_REFUSED_MAX: Final = 10_000  # offsets that are remembered, so that a rewind does not refuse them again
TOO_LARGE: Final = "it or its birth exceeds the Maximum Packet Size of the receiver"

Input = tuple[Record, MessageType, str | None]


@final
class NodeReplay:
    """The replay of one edge node. With ``live_first``, live values overtake the backlog, unless the backlog needs
    different births.

    The caller takes the messages to dead-letter from ``refused``, and asks the source for a rebirth on ``needs_birth``.
    ``host_missed`` is set by a rebirth request. ``unrepeated`` counts the data messages that the host may have missed
    and that are not resent. ``next_server`` is set by the Next Server command. ``doubts`` has warnings to log.
    ``delayed`` counts the live messages that had to join the backlog. The caller resets all seven. For ``pinned``, see
    ``saved``. ``with_next_birth`` completes a record that has waited for its source's first birth.
    """

    def __init__(self, id: NodeId, live_first: bool, window_ms: int, cache: NodeCache | None = None) -> None:
        self.id = id
        self.live_first = live_first
        self.cache = cache or NodeCache()
        self.window = ReplayWindow(window_ms)
        self.safe = self.position = self.last = 0
        self.seen = 0  # the last offset that the cache has taken
        self.bd_seq = -1  # of the last session
        self.refused: list[tuple[Record, str]] = []
        self.doubts: list[str] = []
        self.needs_birth = False
        self.host_missed = False
        self.unrepeated = self.delayed = 0
        self.rewound = 0  # how often
        self.next_server = False
        self.keep_timestamps = False
        self.with_next_birth: Callable[[Record], Record] = lambda record: record
        self.pinned: int | None = None
        self.tally = MessageCount()
        self.downtime = Downtime()
        self._unheard: list[str | None] = []  # the sources that only ``source_lost`` has declared dead
        self.sent_live = self.sent_history = 0
        self._session: BirthSelector | None = None
        self._dying = False  # the source died while live, which the host is told at once
        self._unsent = Unsent()  # the backlog of a live session
        self._waits_since: int | None = None  # the arrival of the message at which the backlog waits for a birth
        self._in_order_until = 0
        self._lagging = False  # the last message was too old to be live
        self._resumed_at = 0  # when the session last went live in that state
        self._reborn_at = 0  # when a device last caused all births of a large node
        self._asked: int | None = None  # the position whose confirmation is awaited
        self._confirmed = 0
        self._rewinds = 0
        self._sent_before = 0  # data messages up to the last rewind or rebirth request
        self._held: list[Input] = []
        self._held_bytes = 0
        self._early: list[Input] = []  # data that precedes a source's first birth, and the messages behind it
        self._early_bytes = self._early_at = 0
        self._awaited: set[str | None] = set()  # those sources
        self._asked_count = 0
        self._overtaken = Overtaken()
        self._restate_at = 0
        self._burst_at = 0
        self._probes = len(PROBES_MS)  # sent since then
        self._refused: set[int] = set()

    @property
    def connected(self) -> bool:
        return self._session is not None

    @property
    def live(self) -> bool:
        return self._session is not None and self._session.live

    @property
    def backlog_end(self) -> int:
        """The offset at which the backlog ends. The backlog starts after ``position``."""
        return max(self._unsent.end, self.position) if self.live else self.last

    @property
    def backlog(self) -> int:
        """The number of messages that wait to be sent."""
        if self.position >= self.backlog_end:
            return 0
        tally = self.tally
        return max((tally.end - tally.ahead if self.live else tally.taken) - tally.sent, 1)

    @property
    def behind(self) -> bool:
        """Whether the session has history that can be sent now."""
        return self.connected and self.position < self.backlog_end and self._waits_since is None

    def was_sent(self, offset: int) -> bool:
        return offset <= self.position or (self.live and offset not in self._unsent)

    @property
    def stored(self) -> int:
        """The number of messages that wait to be sent or are in the replay window."""
        return self.tally.taken - self.tally.safe if self.safe < self.last else 0

    @property
    def wanted(self) -> bool:
        """Whether the node needs a session: it is alive, or has history to send."""
        return bool(self._held) or self.cache.alive or (self.position < self.last and None in self.cache.sources)

    @property
    def needed_from(self) -> int | None:
        """The offset after which the node's messages must stay stored; None if no stored message is needed."""
        if self.pinned is not None:
            return self.pinned
        if self.safe < self.last:
            return self.safe
        return (self._held or self._early)[0][0].offset - 1 if self.holding else None

    @property
    def outdated(self) -> bool:
        """Whether the host has births whose metric definitions differ from the current ones."""
        session = self._session
        if session is None or session.live:
            return False
        sources = self.cache.sources
        return any(
            device in sources and birth.shape != sources[device].epoch.shape
            for device, birth in session.announcer.announced.items()
        )

    @property
    def holding(self) -> bool:
        return bool(self._held or self._early)

    def drain(self) -> list[tuple[str, bytes]]:
        """Return the topics and payloads to publish, at QoS 0."""
        if self._session is None or not self._session.announcer.out:
            return []
        out, self._session.announcer.out = self._session.announcer.out, []
        return out

    # The stored stream

    def take(self, record: Record, type: MessageType, device: str | None, now: int, expected: bool = False) -> None:
        """Handle the node's next message. ``expected`` means that a session can start at once, so an NBIRTH can be held
        for that session.
        """
        if record.offset <= self.seen:
            return
        unborn = device not in self.cache.sources and precedes_birth(record, type)
        if self._early or (unborn and not self._held):
            self._hold_early((record, type, device), unborn, now)
        else:
            self._take(record, type, device, now, expected)

    def recall(self, record: Record, type: MessageType, device: str | None, now: int) -> bool:
        """Send a message of the backlog; return False if there was nothing to send."""
        offset = record.offset
        if self._session is None or self._dying or not self.position < offset <= self.backlog_end:
            return False
        self.position, before = offset, self.sent_history
        self.tally.sent += 1
        if self.live and offset not in self._unsent:
            self.tally.ahead = max(self.tally.ahead - 1, 0)
            return False
        if offset in self.downtime.silences:
            self._send_offline(record._replace(offset=offset - 1), None, self.downtime.silences[offset], now)
        if type in DEATHS:
            self._send_death(record, device, now)
        elif (source := self.cache.sources.get(device)) is not None and offset >= source.epochs[0][0]:
            self._recall_values(record, type, device, source, now)
        if offset == self.last and self.downtime.silent_since:
            self._send_offline(record, None, self.downtime.silent_since, now)
        return self.sent_history > before

    def wait_for_birth(self, record: Record) -> None:
        """Stop the backlog before a message, until a birth arrives or ``BIRTH_WAIT_MS`` have passed."""
        self.passed(record.offset - 1)
        self._waits_since = record.received

    def expect_loss(self, now: int) -> None:
        """Record that the broker may have dropped the history sent so far. The host can detect that loss only from
        later messages.
        """
        self._burst_at, self._probes = now, 0

    def passed(self, offset: int) -> None:
        """Record that the whole backlog up to an offset has been passed to ``recall``."""
        if self._session is None or self._dying:
            return
        self.position = max(self.position, min(offset, self.backlog_end))
        if self.live and self.position >= self._unsent.end:
            self.position = self.last

    def dropped(self, offset: int, stored: Callable[[str | None, int], Record | None] | None = None) -> None:
        """Record that the store no longer has the messages up to an offset.

        ``stored`` returns the birth of a source that was in force at an offset, if it is known elsewhere.
        """
        offset = min(offset, self.last)
        if offset > self.position:
            for device, source in self.cache.sources.items():
                if source.incomplete:
                    source.skip(offset, birth_of(stored and stored(device, offset), device))
            self.passed(offset)
            self.position = max(self.position, offset)
        if offset > self.safe:
            self.safe = offset
            self._prune()

    def saved(self) -> None:
        """Record that a snapshot was stored. Births that are not in this snapshot must stay in the stream until the
        next snapshot.
        """
        self.pinned = self.safe if any(source.incomplete for source in self.cache.sources.values()) else None

    def birth_refused(self, device: str | None, offset: int, now: int) -> None:
        """Refuse a source's data from now on, because the birth that defines its metrics could not be accepted."""
        self.stop_holding(now)
        if offset > self.seen and device in self.cache.sources:
            self.seen = offset
            self.cache.undefine(device, offset)
            self._on_death(device, now)

    def source_lost(self, now: int, left: bool = False) -> None:
        """Treat the node as dead, although no NDEATH has arrived. Its next live message revives it.

        ``left`` means that the node has just disconnected, so its offline period begins now.
        """
        if self.cache.alive and not self.holding:
            if left:
                self.downtime.silence_began(now)
            self._unheard = [device for device, source in self.cache.sources.items() if source.alive]
            self.cache.died(None)
            self._on_death(None, now)

    def stop_holding(self, now: int) -> None:
        """Process the messages that were buffered while waiting for a session or a first birth."""
        self._release_held(now)
        self._release_early(now)

    def tick(self, now: int) -> None:
        if self._held and now - self._held[0][0].received > HOLD_MS:
            self._release_held(now)
        if self._early and due(self._early_at, FIRST_BIRTH_MS, now):
            self._release_early(now)
        if self._waits_since is not None and due(self._waits_since, BIRTH_WAIT_MS, now):
            self._waits_since = None

    # The session

    def start(self, bd_seq: int, now: int, max_bytes: int = 0) -> None:
        """Begin a session with an online host. ``bd_seq`` is the bdSeq in the session's will."""
        self.bd_seq = bd_seq
        announcer = OutboundSession(self.id, bd_seq, max_bytes, self.keep_timestamps)
        session = self._session = BirthSelector(self.cache, announcer, self._birth_too_large)
        if self._held and self.position >= self.last:
            session.live, self._unsent = True, Unsent()
            self._release_held(now)
        else:
            self._session = None
            self._release_held(now)
            self._session = session
        if not session.announcer.announced and None in self.cache.sources:
            self._open(session, now)

    def advance(self, now: int) -> None:
        """Switch back to live values if the backlog allows it. Call only when the stream is fully read and the link is
        not congested.
        """
        session = self._session
        if session is None or self._dying:
            return
        # A source whose every message is old would otherwise cause births for each of them.
        rested = due(self._reborn_at, GATHER_MS, now) and (not self._lagging or due(self._resumed_at, LIVE_MS, now))
        if not session.live and rested and self._may_go_live():
            self._resumed_at = now if self._lagging else 0
            self._go_live(session, now)
        session.history_sent(self.position, now)
        if self.position >= self.backlog_end:
            if self._overtaken and session.live and due(self._restate_at, RESTATE_MS, now):
                self._restate(session, now)
            self._probe(session, now)

    def suspend(self) -> None:
        """Treat new messages as backlog until ``advance``, because they cannot be sent in time."""
        if self._session is not None:
            self._session.live = False

    @property
    def finished(self) -> bool:
        """Whether the session should end with an NDEATH: the node has just died, or all its history was sent."""
        sent = not self.cache.alive and self.position >= self.last and self._probes >= _PROBES_OF_THE_DEAD
        return self._session is not None and (self._dying or sent)

    def end(self) -> bool:
        """End the session without scheduling any resend; return whether the host has seen the session's birth."""
        session, self._session = self._session, None
        self._dying, self._probes, self._resumed_at = False, len(PROBES_MS), 0
        self._overtaken.clear()
        return session is not None and session.announcer.is_born

    def rewind(self, host_lost: bool) -> None:
        """End the session, so that the next session resends the messages that the host may have missed.

        If only the link was lost, earlier confirmations still count, so that short sessions make progress.
        """
        self.end()
        self.rewound += 1
        self.position = self._confirmed = self.safe
        self._asked = None
        self._sent_before = self.sent_live + self.sent_history
        self.tally.rewind(host_lost)
        if host_lost:
            self.window.clear()

    def allow_rewinds(self) -> None:
        """Let further rebirth requests resend the replay window again, because the cause of the previous requests may
        be gone.
        """
        self._rewinds = 0

    def ask(self) -> None:
        """Record the send position before the caller asks the broker for a confirmation."""
        self._count()
        self._asked, self._asked_count = self.position if self.unconfirmed else None, self.tally.sent

    @property
    def unconfirmed(self) -> bool:
        return self.position > max(self._confirmed, self.safe)

    def confirmed(self, clock: int) -> None:
        """Record that the broker has read everything that was sent before ``ask``."""
        if self._asked is not None:
            self.tally.confirmed(self._asked, self._asked_count, self.window.confirmed(self._asked, clock))
            self._confirmed, self._asked = self._asked, None

    def host_seen(self, clock: int) -> None:
        """Record that the host was online at this time."""
        safe = min(self.window.host_seen(clock), self.position)
        if safe > self.safe:
            self.safe, self._rewinds = safe, 0
            self.tally.delivered(safe)
            if safe == self.position:
                self.tally.safe = self.tally.sent
            self._prune()

    def command(self, device: str | None, payload: bytes, now: int) -> bytes | None:
        """Handle the Rebirth and Next Server metrics of a command. Return the rest of the command for the source node,
        or None.

        Raises PayloadError if the command must not be delivered.
        """
        session = self._session
        message = compression.read(payload)
        if session is None or self._dying or None not in session.announcer.announced:
            raise PayloadError("the node has not published a birth")
        if not message.metrics and not message.HasField("body"):
            raise PayloadError("it is empty or too large")
        if device is None:
            birth = session.announcer.announced[None]
            index = birth.by_name.get(NEXT_SERVER)
            moves = [one.name == NEXT_SERVER or birth.index(one) == index for one in message.metrics]
            own = [move or birth.index(one) == SESSION for one, move in zip(message.metrics, moves, strict=True)]
            self.next_server |= any(
                move and one.boolean_value for one, move in zip(message.metrics, moves, strict=True)
            )
            if any(metric.name == REBIRTH and metric.boolean_value for metric in message.metrics):
                self._rebirth(session, now)
            if any(own):
                keep_metrics(message, [not one for one in own])
                payload = message.SerializeToString()
            if not message.metrics and not message.HasField("body"):
                return None
        if not session.is_current(device):
            raise PayloadError("its target is offline, or has other metrics than the host knows")
        return payload

    # Inside

    def _hold_early(self, message: Input, unborn: bool, now: int) -> None:
        record, type, device = message
        if not self._early:
            self._early_at = now
        self._early.append(message)
        self._early_bytes += len(record.payload)
        if unborn:
            self._awaited.add(device)
        elif type in BIRTHS and not record.late:
            self._awaited.discard(device)
        if not self._awaited or self._early_bytes > EARLY_BYTES:
            self._release_early(now)

    def _release_early(self, now: int) -> None:
        early, self._early, self._early_bytes, self._awaited = self._early, [], 0, set()
        for record, type, device in early:
            self._take(self.with_next_birth(record), type, device, now, False)
            self.needs_birth |= type in DATA and device not in self.cache.sources

    def _take(self, record: Record, type: MessageType, device: str | None, now: int, expected: bool) -> None:
        fresh = type is MessageType.NBIRTH and not record.late and self.position >= self.last
        if self._held or (expected and fresh and (self._session is None or self._dying)):
            self._held.append((record, type, device))
            self._held_bytes += len(record.payload)
            if self._held_bytes > HOLD_BYTES:
                self._release_held(now)
            return
        self.seen = record.offset
        if type in BIRTHS:
            self._waits_since = None
        if record.origin is Origin.UNKNOWN:  # any other is history, however recent
            self._lagging = record.received > 0 and now - record.received > LIVE_MS
            if self._lagging:
                self.suspend()
        self._count()
        self.tally.taken += 1
        self.cache.cursor = max(self.cache.cursor, record.offset if self.live else self.position)
        if (self._unheard or self.downtime.silent_since) and not record.late:
            self._hear_again(record.offset, type)
        self._interpret(record, type, device, now)

    def _release_held(self, now: int) -> None:
        held, self._held, self._held_bytes = self._held, [], 0
        for record, type, device in held:
            self.take(record, type, device, now)

    def _interpret(self, record: Record, type: MessageType, device: str | None, now: int) -> None:
        alive = [source for source in self.cache.sources.values() if source.alive] if type in DEATHS else []
        taken = interpreter.take(self.cache, record, type, device)
        if taken.doubt:
            self.doubts.append(taken.doubt)
        if taken.fault == AMBIGUOUS and record.origin is Origin.UNSEEN:  # ``recall`` compares it with the next birth
            self.cache.sources[device].last = record.offset
            self._defer(record.offset)
            return
        if taken.fault:
            self._refuse(record, taken.fault)
        if taken.kind in (Kind.NOTHING, Kind.HISTORY) and type not in DEATHS and not record.late:
            self.needs_birth |= bool(taken.fault) or taken.kind is Kind.HISTORY
        if taken.kind is Kind.DEATH:
            self._keep_death(record, [source for source in alive if not source.alive])
            self._on_death(device, now)
        elif taken.message is not None and taken.birth is not None:
            if not record.late:
                self.downtime.heard(record, taken.message)
            self._on_values(record, device, taken.kind, taken.message, taken.birth, now)
        elif type is MessageType.DDEATH and record.late and device in self.cache.sources:
            self.cache.sources[device].last = record.offset
            self._defer(record.offset)

    def _count(self) -> None:
        if self.position >= self.last:
            self.tally.sent = self.tally.taken
        if self.safe >= self.last:
            self.tally.safe = self.tally.taken

    def _prune(self) -> None:
        safe = self.safe
        self.cache.prune(safe)
        self.downtime.prune(safe)
        self._refused = {offset for offset in self._refused if offset > safe}
        if self._session is not None:
            self._session.told = {offset for offset in self._session.told if offset > safe}

    def _hear_again(self, offset: int, type: MessageType) -> None:
        unheard, self._unheard = self._unheard, []
        self.downtime.silence_ended(offset)
        for device in self.cache.sources.keys() & unheard:
            self.cache.sources[device].last = offset
        if type not in (MessageType.NBIRTH, MessageType.NDEATH):
            self.needs_birth = True  # values may have been lost meanwhile
            for device in self.cache.sources.keys() & unheard:
                self.cache.sources[device].alive = True

    def _keep_death(self, record: Record, sources: list[SourceCache]) -> None:
        for source in sources:
            source.last, source.died_at = record.offset, record.received
        if self.cache.sources.get(None) in sources:
            self.downtime.died(record.offset)
        if sources:
            self._extend(record.offset)

    def _extend(self, offset: int) -> bool:
        """Record a message that the host must receive; return True if it can be sent at once."""
        if self.safe >= self.last:
            self.safe = offset - 1
        if self.position >= self.last:
            self.position = offset if self.live else offset - 1
        self.last = offset
        return self.live

    def _defer(self, offset: int) -> None:
        """Record a message that the host must receive as history."""
        position, previous = self.position, self.last
        if self._extend(offset):
            self.position = min(self.position, offset - 1)
            self.tally.extend(self._unsent.add(offset, previous, position))

    def _recall_values(
        self, record: Record, type: MessageType, device: str | None, source: SourceCache, now: int
    ) -> None:
        offset = record.offset
        try:
            message = compression.read(record.payload)
        except PayloadError:
            if type in BIRTHS and not record.late:
                source.skip(offset)
            return  # refused by take()
        if self.live and self._unsent.take_split(offset):
            keep_metrics(message, [metric.is_historical for metric in message.metrics])
        own = None
        if type in BIRTHS and record.payload:
            own = Birth(message, offset, device is None, record.received, interpreter.is_late(record, message))
            source.reread(own)
        birth = source.at_cursor(offset)
        if birth is None:
            self._refuse(record, "its birth was lost")
        elif self._session is not None and offset not in self._session.told:
            if own is None:
                indexes, unknown = interpreter.resolve(birth, birth, message, record, True)
            else:
                indexes, unknown = interpreter.resolve_birth(birth, own, message, record)
            # take() may have known more births, and has left an UNSEEN message undecided
            if unknown and record.late and (record.origin is Origin.UNSEEN or not source.birth_at(offset)):
                self._refuse(record, interpreter.describe(unknown))
            has_values = bool(indexes) or (not unknown and message.HasField("body"))
            self._send_history(record, device, birth, message if has_values else None, now, indexes)

    def _send_death(self, record: Record, device: str | None, now: int) -> None:
        if at := self.downtime.time_of(record, device):
            self._send_offline(record, device, at, now)

    def _send_offline(self, record: Record, device: str | None, at: int, now: int) -> None:
        """Send null values for a device, or for the node and its devices."""
        for name, source in list(self.cache.sources.items()):
            birth = source.at_cursor(record.offset) if device in (None, name) else None
            if birth is not None and (source.last >= record.offset or name in self._unheard):
                message = as_offline(birth, at)
                if message.metrics:
                    self._send_history(record, name, birth, message, now, always=True)

    def _on_values(self, record: Record, device: str | None, kind: Kind, message: Pb, birth: Birth, now: int) -> None:
        session = self._session
        if session is not None and not session.announcer.announced and (kind is not Kind.BIRTH or device is not None):
            session.live = False  # the NBIRTH that the session waited for was refused
        current = self.cache.sources[device].alive if kind is Kind.BIRTH else kind is Kind.LIVE
        if not current:
            self._defer(record.offset)
        elif kind is Kind.LIVE and any(metric.is_historical for metric in message.metrics):
            self._defer(record.offset)
            keep_metrics(message, [not metric.is_historical for metric in message.metrics])
            if message.metrics and session is not None and session.live:
                self._unsent.split(record.offset)
                self._send(session, record, device, message, now)
                self.sent_live += 1
            elif message.metrics:
                self.delayed += session is not None
        elif not self._extend(record.offset) or session is None:
            self.delayed += session is not None
        elif kind is Kind.BIRTH:
            self._on_birth(session, record, device, message, birth, now)
        else:
            self._send(session, record, device, message, now)
            self.sent_live += 1

    def _on_birth(
        self, session: BirthSelector, record: Record, device: str | None, message: Pb, birth: Birth, now: int
    ) -> None:
        if device is None:
            session.add_current(None, now)
        elif session.announcer.knows(device, birth) and not session.is_borrowed(device):
            as_data(message)  # a repeated DBIRTH would need the births of the whole node
            self._send(session, record, device, message, now)
        elif session.announcer.can_add(device, birth) or len(self.cache.sources) < GATHER_SOURCES:
            session.device_born(device, now)
        elif due(self._reborn_at, GATHER_MS, now):
            self._reborn_at = now
            session.device_born(device, now)
        else:  # other devices may follow: they share the births with which ``advance`` ends this backlog
            self.position = min(self.position, record.offset - 1)
            self.suspend()

    def _on_death(self, device: str | None, now: int) -> None:
        session = self._session
        if session is None:
            return
        if device is None:
            self._dying |= session.live
            session.live = False
        elif session.live:
            session.announcer.death(device, now)

    def _send_history(
        self, record: Record, device: str | None, birth: Birth, message: Pb | None, now: int,
        indexes: list[int] | None = None, always: bool = False,
    ) -> None:  # fmt: skip
        """Send a record as historical data.

        With ``always``, send it even if its values were already sent in a birth.
        """
        session = self._session
        assert session is not None
        sources, was_live = self.cache.sources, session.live
        if current := session.adopt(device, birth, message):
            birth, indexes = current, indexes if current is birth else None
        else:
            node = sources[None].at_cursor(record.offset) or sources[None].epoch
            session.prepare(device, birth, node, record.offset, now)
        if was_live and not session.live and not sources[device].alive:
            self._in_order_until = max(self._in_order_until, sources[device].last)
        if message is None or (record.offset in session.told and not always):
            return
        # Eclipse Tahu drops data without datatypes that it decodes before it has processed the birth, and requests no
        # rebirth if an NBIRTH or NDEATH follows.
        birth.add_datatypes(message)
        self._send(session, record, device, message, now)
        self.sent_history += 1
        if session.live:
            self._overtaken.add(device, birth, message, indexes)

    def _send(self, session: BirthSelector, record: Record, device: str | None, message: Pb, now: int) -> None:
        if self.keep_timestamps and not message.timestamp:
            message.timestamp = record.received
        if not session.announcer.data(device, message, now):
            self._refuse(record, TOO_LARGE)

    def _restate(self, session: BirthSelector, now: int) -> None:
        """Resend the current values after historical values of the same metrics."""
        self._restate_at = now
        for device, message in self._overtaken.take(self.cache):
            if not session.is_current(device):
                continue
            self.cache.sources[device].values.birth.add_datatypes(message)
            if self.keep_timestamps or not session.announcer.data(device, message, now):  # or it is too large
                for metric in message.metrics:
                    session.announcer.data(device, Pb(timestamp=metric.timestamp, metrics=[metric]), now)

    def _probe(self, session: BirthSelector, now: int) -> None:
        if self._probes < len(PROBES_MS) and due(self._burst_at, PROBES_MS[self._probes], now):
            self._probes += 1
            if session.announcer.is_born:
                session.announcer.probe(now)

    def _open(self, session: BirthSelector, now: int) -> None:
        """Send the first births of a session, or those that answer a rebirth request."""
        session.told.clear()
        if self._may_go_live():
            self._go_live(session, now)
        else:
            session.show_past(self.position + 1, now)

    def _may_go_live(self) -> bool:
        if not self.cache.alive:
            return False
        unchanged = self.position >= max(self.cache.changed_at, self._in_order_until)
        return self.position >= self.last or (self.live_first and unchanged)

    def _go_live(self, session: BirthSelector, now: int) -> None:
        self._unsent, self._restate_at = Unsent(self.position, self.last), 0
        self.tally.end, self.tally.ahead = self.tally.taken, 0
        self._overtaken.clear()
        session.show_current(now)

    def _rebirth(self, session: BirthSelector, now: int) -> None:
        """Answer a rebirth request, which means that the host has missed data. A host that keeps asking gets only
        births.
        """
        self.host_missed = True
        if self._rewinds < REWINDS_MAX:
            self._rewinds += self.safe < self.last  # only if something is repeated
            self.rewind(True)
            self._session = session
        else:
            sent = self.sent_live + self.sent_history
            self.unrepeated += sent - self._sent_before
            self._sent_before = sent
        self._open(session, now)

    def _birth_too_large(self, device: str | None, birth: Birth) -> None:
        self._refuse(Record(birth.offset, topic_of(self.id, "BIRTH", device), birth.data), TOO_LARGE)

    def _refuse(self, record: Record, why: str) -> None:
        if record.offset not in self._refused:
            if len(self._refused) < _REFUSED_MAX:
                self._refused.add(record.offset)
            self.refused.append((record, why))


def precedes_birth(record: Record, type: MessageType) -> bool:
    """Tell whether a message of a source without a birth could be named by one that follows."""
    return type in DATA and record.origin in UNCERTAIN


def birth_of(record: Record | None, device: str | None) -> Birth | None:
    try:
        return record and Birth(compression.read(record.payload), record.offset, device is None, record.received)
    except PayloadError:
        return None
