"""The root of the broker's state (``Core``).

The core is a state machine without I/O or a clock. The driver passes in each event with the monotonic time ``now``, in
ms, and afterwards acts on lists such as ``scheduled_writes``, ``reads`` and ``alarms``. So a method here only records
what is to be done.

No field is stored by itself. A change reaches the disk if it is put into ``open_commit``, and that commit becomes due:
through ``commit_lazily`` or ``commit_by``, or at once through ``send_after_commit`` or ``run_after_commit``. A response
that promises durability must use one of the last two.

Timers are never cancelled: their handlers check whether they still apply. A new kind of timer needs a case in
``sweep_timers``, or it is swept away.
"""

from collections.abc import Callable
from heapq import heappush
from typing import Final, cast, final

from mypy_extensions import i64

from gateway.broker.core.model.arrival_clock import ArrivalClock
from gateway.broker.core.model.backlog import Backlog, Delivery
from gateway.broker.core.model.client_history import ClientHistory
from gateway.broker.core.model.collector_clients import CollectorClients
from gateway.broker.core.model.commit import SEND, Commit, Waiter
from gateway.broker.core.model.connection import Paused
from gateway.broker.core.model.converter import Converter
from gateway.broker.core.model.first_messages import FirstMessages
from gateway.broker.core.model.log_row import LogRow
from gateway.broker.core.model.message import Message, Segment
from gateway.broker.core.model.message_log import MessageLog
from gateway.broker.core.model.node_lives import Lives
from gateway.broker.core.model.outcomes import Outcomes
from gateway.broker.core.model.policy import Policy
from gateway.broker.core.model.presence import Presences
from gateway.broker.core.model.probe_capture import Watch
from gateway.broker.core.model.publishers import Publishers
from gateway.broker.core.model.quota import Quota, row_cost
from gateway.broker.core.model.recent_births import FORWARDED_BYTES_MAX, RecentBirths
from gateway.broker.core.model.recent_publishes import RecentPublishes
from gateway.broker.core.model.refusals import Refusals
from gateway.broker.core.model.refused_logins import RefusedLogins
from gateway.broker.core.model.retained import Retained
from gateway.broker.core.model.session import Connection, Group, Route, Session, session_of
from gateway.broker.core.model.session_queue import Memory
from gateway.broker.core.model.sparkplug_nodes import Nodes
from gateway.broker.core.model.store_health import StoreHealth
from gateway.broker.core.model.write_coalescer import FlushCache
from gateway.common.base.acl import Permissions
from gateway.common.base.counters import Ledger
from gateway.common.base.fifo import Fifo
from gateway.common.base.limits import Limits
from gateway.common.base.loop_prevention import Origin
from gateway.common.base.owners import Claim
from gateway.common.base.store_batch import ReadRow, Snapshot
from gateway.common.base.token_bucket import Meter
from gateway.common.base.topic_priority import Priorities
from gateway.common.base.topics import Trie
from gateway.mqtt.packets import PUBCOMP, PUBLISH

# After a crash, an uplink or engine gets the messages since its last checkpoint again, so it has frequent ones.
CHECKPOINT_ACKS: Final = 16
CHECKPOINT_MS: Final = 5  # minimum interval between checkpoints

# timers
SESSION_END: Final = 0
WILL: Final = 1
SEGMENT_EXPIRED: Final = 2
PACED: Final = 3  # a rate-limited client may publish again


@final
class SegmentRead:
    """A pending read of segments. When its ``rows`` have arrived, ``done`` is called; it returns the queues that may
    now have something to send. A read without ``done`` is polled by a service.
    """

    def __init__(
        self, backlog: Backlog | None, segments: list[Segment], done: ReadHandler | None, first: int = 0
    ) -> None:
        """Plan a read of these segments, skipping the row ids below ``first``."""
        self.backlog = backlog
        self.sharing_backlogs: list[Backlog] = []  # queues that share this read
        self.segments = segments
        self.ids: list[int] = [
            id for segment in segments for id in range(max(segment.id, first), segment.last_row_id + 1)
        ]
        self.done = done
        self.token: int = 0
        self.rows: list[ReadRow] | None = None
        self.size: i64 = 0  # bytes to evict from each queue in ``sharing_backlogs``


type ReadHandler = Callable[[Core, SegmentRead, int], list[Backlog]]


@final
class ReadRetry:
    """The backoff of a queue whose next row cannot be read; times in monotonic ms."""

    def __init__(self, now: i64) -> None:
        self.since = now
        self.failed_at = now
        self.due: i64 = 0  # 0 while a read is in progress
        self.is_bad_sector: bool = False  # the fault has lasted, and the disk can read newer rows


@final
class ReadErrors:
    def __init__(self) -> None:
        self.retries: dict[Backlog, ReadRetry] = {}
        self.backlogs_with_gaps: dict[Backlog, bool] = {}  # queues with gaps, the next to be retried first
        self.closing: bool = False  # a recovered gap waits for the commit of its copies
        self.recovering: bool = False  # a gap is being read
        self.failed_at: i64 = 0  # monotonic ms of the last error, 0 = the alarm is off


DIVIDED_ROW_SHARE: Final = 16  # so the cache can have 16 MiB of such rows
DIVIDED_ROW_BYTES: Final = 1500  # the objects around such a row


@final
class RowCache:
    """A FIFO cache of the log rows that several queues need, by stored id.

    A row that its queues decode together weighs its stored size. A divided row stays encoded, and weighs far less.
    """

    def __init__(self) -> None:
        self.rows: dict[int, LogRow] = {}
        self.bytes: i64 = 0  # the weight of the rows

    def add(self, id: int, row: LogRow, limit: i64) -> None:
        row.keeps_entries = not row.is_divided
        self.rows[id] = row
        self.bytes += _weight_of(row)
        while self.bytes > limit and len(self.rows) > 1:
            self.forget(next(iter(self.rows)))

    def forget(self, id: int) -> None:
        if id in self.rows:
            self.bytes -= _weight_of(self.rows.pop(id))


def _weight_of(row: LogRow) -> i64:
    return (row.size + DIVIDED_ROW_BYTES) // DIVIDED_ROW_SHARE if row.is_divided else row.size


@final
class Drain:
    """Moving averages of a queue's drain, in messages per second."""

    def __init__(self, now: i64, settled: i64, count: i64) -> None:
        self.at = now
        self.settled = settled
        self.count = count
        self.rate: float = -1.0  # consumed; negative = not measured yet
        self.shrinks: float = 0.0  # messages consumed minus messages that arrived


@final
class PeriodicWork:
    """The sessions that need periodic work."""

    def __init__(self) -> None:
        self.with_retention: dict[Session, bool] = {}  # sessions with a size or age limit
        self.resume_at: dict[
            Session, int
        ] = {}  # when a session that waits for its drain rate, a conversion or a birth sends again
        self.converting_at: int = 0  # when a conversion or one of ``after_read`` goes on; 0 = none does
        self.after_read: Fifo[Backlog] = Fifo()  # have got their rows from a read that many queues have shared
        self.drains: dict[Session, Drain] = {}  # connected, with messages waiting
        self.lagging: dict[Session, int] = {}  # lagged at the last memory audit, with their acknowledgement counts
        self.reading_prior_messages: dict[Backlog, bool] = {}  # queues that read messages from before their session


@final
class RouteCache:
    def __init__(self) -> None:
        self.by_topic: dict[bytes, Route] = {}
        self.by_match: dict[tuple[int, ...], Route] = {}  # the first route with these targets
        self.generation: int = -1  # the trie generation for which ``by_match`` is valid
        self.bytes: i64 = 0  # estimated, with the connections' own caches


@final
class Delayed:
    """The in-memory copy of the stored delayed messages."""

    def __init__(self) -> None:
        self.rows: dict[int, bytes] = {}  # serialized messages, by id
        self.order: list[tuple[int, int]] = []  # heap of (monotonic ms, id)
        self.bytes: i64 = 0  # total size of ``rows``
        self.next_id: int = 1
        self.since: dict[int, int] = {}  # by id: monotonic arrival times of those with a provisional time


@final
class Takeover:
    """An authenticated connection that waits for the previous connection of its session (session/takeover.py)."""

    def __init__(self, previous: Connection, connection: Connection, deadline: i64) -> None:
        self.previous = previous
        self.connection = connection
        self.deadline = deadline


@final
class Admission:
    """Pending authentications, the broker-wide publish rate limit, and session counts."""

    def __init__(self) -> None:
        self.pending: list[Connection] = []  # waiting for authentication
        self.is_crowded: bool = False  # senders wait for the processor (floods.py)
        self.takeovers: list[Takeover] = []
        self.connect_count: i64 = 0  # total number of requests
        self.rate_limit: Meter | None = None
        self.sessions_max: int = 0  # highest number of sessions since the start
        self.sessions_expired: int = 0


@final
class DeadLetter:
    """A refused message; it stays queued until its dead-letter copy is durable."""

    def __init__(self, session: Session, delivery: Delivery, reason: str, why: str) -> None:
        self.session = session
        self.delivery = delivery
        self.reason = reason  # the drop reason
        self.why = why  # stored with the copy, such as "0x87" or "closed"
        self.copy: Message | None = None


@final
class DeadLetters:
    def __init__(self) -> None:
        self.new: list[DeadLetter] = []  # messages without a copy yet
        self.copying: list[DeadLetter] = []  # the copy awaits its commit


@final
class StoredInflight:
    """A message that was sent, but not acknowledged, when the last run ended. ``offset`` is its log offset."""

    def __init__(self, session: Session, packet_id: int, queue_sid: int, offset: int, qos: int) -> None:
        self.session = session
        self.packet_id = packet_id
        self.queue_sid = queue_sid  # of one of the session's own queues, or of a shared group
        self.offset = offset
        self.qos = qos


class SessionKind:
    """A kind of session. It owns one client id, or all with its prefix if ``name`` ends with a slash or is empty.

    The store records no kind, so the client id decides, once, when a session is created or restored.
    """

    def __init__(self, name: str, reserved: bool = True) -> None:
        self.name = name
        self.reserved = reserved  # clients cannot connect with these ids

    def owns(self, client_id: str) -> bool:
        return client_id.startswith(self.name) if self.name[-1:] in ("", "/") else client_id == self.name

    def policy(self, core: Core, session: Session) -> Policy:
        """Make the policy of a new or restored session."""
        return Policy()

    def refusal(self, core: Core, client_id: str, permissions: Permissions | None) -> str:
        """Return why a client with these permissions may not connect with this id, "" if it may."""
        return ""

    def restore(self, core: Core, snapshot: Snapshot) -> None:
        """Load the state that the sessions of this kind share, at start-up."""

    def check(self, core: Core, now: i64) -> None:
        """Do the periodic work, once a second."""

    def keep(self, core: Core, client_id: str, sender_id: str, claim: Claim, message: Message, now: i64) -> None:
        """Add a message that a claim has refused to the queue with this id. Only the kind of such queues does that."""
        raise NotImplementedError

    def has_events(self, core: Core) -> bool:
        """Tell whether the kind's service has something to collect. The driver asks in each iteration of its loop."""
        return False

    def dials_as(self, core: Core, client_id: str) -> bool:
        """Tell whether a connection that the gateway has opened awaits its CONNACK under this client id."""
        return False


@final
class Features:
    """What the core calls, but does not import. ``gateway.broker.features`` supplies it.

    Several cores can share the kinds, so a kind keeps its state in ``Core.state``.
    """

    def __init__(self, kinds: list[SessionKind], make_converter: Callable[[Core], Converter]) -> None:
        self.kinds = kinds  # the first that owns a client id applies, and the last owns all ids
        self.make_converter = make_converter


@final
class Core:
    """All state of the broker. A dict with bool values is an ordered set."""

    def __init__(self, limits: Limits, now: int, seed: int, features: Features) -> None:
        self.limits = limits
        self.kinds = features.kinds
        self._parts: dict[object, object] = {}  # what ``state`` and ``port`` have created, by class
        self.subscriptions = Trie()  # the subscriptions; raising its ``generation`` invalidates the cached routes
        self.collectors: dict[Session, bool] = {}  # the sessions of the declared collectors
        self.declared_filters = Trie()  # queued for collectors that keep their queue, with or without a subscription
        self.priorities = Priorities(limits.mqueue_priorities, limits.mqueue_default_priority == "highest")
        self.priority_change_offsets: list[int] = []  # log offsets at which the priorities changed
        self.retained = Retained()
        self.counters = Ledger()  # counters of packets and drops
        self.outcomes = Outcomes()
        self.sessions: dict[str, Session] = {}
        self.by_sid: dict[int, Session] = {}
        self.groups: dict[str, Group] = {}
        self.group_by_sid: dict[int, Group] = {}
        self.connections: dict[Connection, bool] = {}
        self.client_records: dict[str, ClientHistory] = {}  # by client id, most recently connected last
        self.refused_logins = RefusedLogins()
        self.refusals = Refusals()
        self.publishers = Publishers()
        self.first_messages = FirstMessages([])
        self.recent_publishes = RecentPublishes()
        self.collector_clients = CollectorClients()
        self.routes = RouteCache()
        self.stored_wills: dict[str, int] = {}  # client id -> disk space
        self.scheduled_writes: list[Connection] = []  # connections that the driver must write or close
        self.buffering: list[Connection] = []  # connections with messages that wait for more
        # Grows with each packet, each subscriber of a message, and the size of a message. It measures a turn's slices.
        self.work: i64 = 0
        self.waited_ms: i64 = 0  # how long the present packet may have waited in its socket
        self.buffering_until: i64 = 0  # none of them is due before; 0 = the list is empty
        self.flush: FlushCache | None = None  # set while writes are coalesced
        self.admission = Admission()
        self.resumed: list[Connection] = []  # connections that the driver may read again
        self.paused_connections: dict[Connection, bool] = {}  # connections under backpressure
        self.reads: list[tuple[int, list[int]]] = []  # for the driver to start: token and row ids
        self.log_lines: list[str] = []
        self.alarms: list[str] = []
        self.log = MessageLog()
        self.arrivals = ArrivalClock()
        self.presences = Presences()
        self.next_sid: int = 1
        self.first_new_sid: int = 1  # the sessions below it were restored at the start
        self.next_token: int = 1
        self.open_commit = Commit(1)  # the open commit, which collects changes
        self.committing: Commit | None = None  # the commit in progress
        self.commit_ms: i64 = 0  # about the median time of a commit
        self.advanced_cursors: dict[Session, bool] = {}  # cursors that advanced since their last checkpoint
        self.first_advance_at: i64 = 0  # time of the first such advance
        self.row_cache = RowCache()
        self.read_errors = ReadErrors()
        self.reads_by_token: dict[int, SegmentRead] = {}  # unfinished reads, by token
        self.pending_reads: dict[int, SegmentRead] = {}  # pending read-aheads by first row id
        self.rows_to_read_at_start: dict[int, Segment] = {}  # stored ids to be read at the start
        self.periodic = PeriodicWork()
        self.nodes = Nodes()
        self.lives = Lives()
        self.forwarded_births = RecentBirths(FORWARDED_BYTES_MAX, earlier_max=0)  # in force at other gateways
        self.origin = Origin()  # this gateway's identity, by which uplinks detect loops
        self.dead_letters = DeadLetters()
        self.delayed = Delayed()
        self.awaiting_retained: dict[Session, bool] = {}  # sessions with retained messages to come
        self.quota = Quota()
        self.memory = Memory()
        self.alarmed: dict[str, int] = {}  # subject -> monotonic ms of its last alarm
        self.health = StoreHealth()
        self.inflight_to_restore: list[StoredInflight] = []  # only during the start
        # at the start: (queue, stored id) where the cursor stands inside the row -> its messages for that queue
        self.partial_rows: dict[tuple[Backlog, int], int] = {}
        self.wake_at: i64 = 0  # a deadline earlier than the last tick returned; 0 = none
        self.tick_at: i64 = 0  # time of the driver's next tick, 0 = unknown
        self.timers: list[tuple[int, int, int]] = []  # (monotonic ms, kind, sid or segment id)
        self.timers_max: int = 64  # stale timers are swept above this count
        self.started: i64 = now
        self.checked_at: i64 = now
        self.sys_at: i64 = now  # when the $SYS topics are due
        self.counters_at: i64 = now  # when the counters were last added to a commit
        self.seed = seed  # the random state from which client ids are assigned
        self.has_streams: bool = False  # a service reads the log, and must hear of each commit
        self.has_engine: bool = False  # APPLICATION-type clients read from NATS or Kafka, not from the local store
        self.must_wake_services: bool = False  # the services must be woken
        self.is_winding_down: bool = False  # the first step of a stop (wind_down.py)
        self.stopping: bool = False
        self.may_resume_publishers: bool = False  # paused publishers may be able to continue
        self.watches: list[Watch] = []  # active device probes
        self.acks_to_send: list[Connection] = []  # connections with acknowledgements to send in this loop iteration
        self.converter = features.make_converter(self)

    def state[Part](self, make: Callable[[], Part]) -> Part:
        """Return the state of a feature, which is this core's only instance of the class ``make``."""
        found = self._parts.get(make)
        if found is None:
            found = self._parts[make] = make()
        return cast(Part, found)

    def port[Part](self, make: Callable[[Core], Part]) -> Part:
        """Return this core's only instance of the class ``make``, through which services use the core."""
        found = self._parts.get(make)
        if found is None:
            found = self._parts[make] = make(self)
        return cast(Part, found)

    def kind_of(self, client_id: str) -> SessionKind:
        for kind in self.kinds:
            if kind.owns(client_id):
                return kind
        raise KeyError(client_id)

    def add_session(self, sid: int, client_id: str) -> Session:
        session = Session(sid, client_id)
        session.policy = self.kind_of(client_id).policy(self, session)
        self.sessions[client_id] = session
        self.by_sid[sid] = session
        return session

    def schedule_write(self, connection: Connection) -> None:
        """Schedule the connection for writing or closing."""
        if not connection.is_write_scheduled:
            connection.is_write_scheduled = True
            self.scheduled_writes.append(connection)

    def send(self, connection: Connection, data: bytes) -> None:
        connection.out.write(data)
        if not PUBLISH <= data[0] >> 4 <= PUBCOMP:  # PUBLISH to PUBCOMP have counters of their own
            self.counters.control_sent += 1
        if not connection.is_write_scheduled:
            connection.is_write_scheduled = True
            self.scheduled_writes.append(connection)

    def unblock(self, connection: Connection, reason: i64) -> None:
        """Clear one reason for not reading a connection, and resume reading if it was the last."""
        if connection.gate.open(reason):
            self.resumed.append(connection)

    def pause(self, connection: Connection, cause: i64) -> Paused:
        """Pause the current PUBLISH; backpressure.py buffers it."""
        paused = connection.paused
        if paused is None:
            paused = Paused()
            connection.paused = paused
            self.paused_connections[connection] = True
        paused.cause = cause
        connection.routed_since_pause = 0
        return paused

    def send_after_commit(self, connection: Connection, data: bytes) -> None:
        """Send a response after the open commit. Too many pending responses pause reads."""
        self.open_commit.make_urgent()
        self.open_commit.add_waiter(Waiter(SEND, connection, None, 0, data))
        connection.gate.response_deferred()

    def response_sent(self, connection: Connection) -> None:
        if connection.gate.response_sent():
            self.resumed.append(connection)

    def high_watermark(self) -> i64:
        """Return the high watermark for unsent bytes, which is lower under memory pressure."""
        limit: i64 = self.limits.waiting_bytes_max
        high: i64 = self.limits.out_high_bytes
        return high // 16 if limit and (self.memory.queued_bytes + self.memory.inflight_bytes) * 2 > limit else high

    def add_timer(self, at: i64, kind: int, id: int) -> None:
        when: int = at
        heappush(self.timers, (when, kind, id))
        if len(self.timers) > self.timers_max:
            self.sweep_timers()
        self.wake(at)

    def sweep_timers(self) -> None:
        """Remove the timers that were rescheduled, or that belong to something that has ended."""
        alive: set[tuple[int, int, int]] = set()
        for entry in self.timers:
            at, kind, id = entry
            session = self.by_sid.get(id)
            if kind == SEGMENT_EXPIRED:
                segment = self.log.segments.get(id)
                if segment is not None and at == segment.expires_at:
                    alive.add(entry)
            elif kind == PACED:
                if session is not None and session.connection is not None and session.connection.paused is not None:
                    alive.add(entry)
            elif session is not None and at == (session.expires_at if kind == SESSION_END else session.will_at):
                alive.add(entry)
        self.timers = sorted(alive)
        self.timers_max = 2 * len(alive) + 64

    def wake(self, at: i64) -> None:
        """Ask the driver for a tick at this time, unless one is due by then."""
        if self.tick_at and at >= self.tick_at:
            return
        if self.wake_at == 0 or at < self.wake_at:
            self.wake_at = at

    def resume_soon(self, session: Session, now: i64) -> None:
        """Let a session whose next message waits for its conversion go on in a millisecond."""
        self.periodic.resume_at[session] = now + 1
        self.periodic.converting_at = now + 1
        self.wake(now + 1)

    def store_timed_out(self, now: i64) -> bool:
        """Tell whether the store has been failing for longer than publishers are made to wait."""
        return self.health.error_since != 0 and now - self.health.error_since >= self.limits.error_hold_ms

    def utc_at(self, now: i64) -> int:
        """Convert a monotonic time of this run to UTC ms."""
        return int(now + self.arrivals.offset_ms)

    def utc_range(self, segment: Segment) -> tuple[int, int]:
        """Return the UTC times of a segment's first and last commit."""
        first, last = self.arrivals.range_of(segment)
        return int(first), int(last)

    def commit_lazily(self, now: i64) -> None:
        """Schedule a commit within ``lazy_commit_ms``; no acknowledgement depends on it."""
        if not self.open_commit.lazy_at:
            self.open_commit.schedule(now + self.limits.lazy_commit_ms)
            self.wake(self.open_commit.lazy_at)

    def commit_by(self, due: i64) -> None:
        """Schedule a commit that no acknowledgement depends on, for this time at the latest."""
        if not self.open_commit.lazy_at or self.open_commit.lazy_at > due:
            self.open_commit.schedule(due)
            self.wake(due)

    def commit_unless_idle_by(self, due: i64) -> None:
        """Make the open commit urgent at this time; 0 = at once."""
        commit = self.open_commit
        if due == 0:
            commit.make_urgent()
        elif commit.due_at == 0 or due < commit.due_at:
            commit.make_urgent_at(due)
            self.wake(due)

    def qos0_due(self, now: i64) -> i64:
        """Return when a QoS 0 message that arrives now must be committed; 0 = at once."""
        return self.due_after(self.limits.qos0_delay_ms, now)

    def due_after(self, delay_ms: i64, now: i64) -> i64:
        """Return the end of a commit delay, which includes the time that the message has waited in its socket."""
        return now + delay_ms - self.waited_ms if delay_ms > self.waited_ms else 0

    def dirty_session(self, session: Session) -> None:
        """Have the next commit store the session's cursor and QoS 2 state. This does not make that commit due."""
        if not session.dirty:
            session.dirty = True
            self.open_commit.save_session(session)

    def dirty_backlog(self, backlog: Backlog) -> None:
        """Mark the row that holds this queue's cursor to be written in the next commit."""
        session = session_of(backlog)
        if session is not None and session.backlog is backlog:
            self.dirty_session(session)
        elif not backlog.dirty:
            backlog.dirty = True
            self.open_commit.save_cursor(backlog)

    def cursor_advanced(self, backlog: Backlog, now: i64) -> None:
        """Record that a cursor advanced. Storing a session's cursor can wait, since a crash only causes duplicates.

        A queue with its own row is marked at once, to be written together with its session's QoS 2 state.
        """
        session = session_of(backlog)
        if session is None or session.backlog is not backlog:
            self.dirty_backlog(backlog)
            return
        if session.policy.checkpoint_acks:
            checkpoint = session.checkpoint
            checkpoint.advanced += 1
            if checkpoint.advanced - checkpoint.scheduled >= session.policy.checkpoint_acks:
                checkpoint.scheduled = checkpoint.advanced
                if checkpoint.due <= now:  # otherwise the checkpoint that is scheduled takes these too
                    checkpoint.due = max(now, checkpoint.due + CHECKPOINT_MS)
                self.dirty_session(session)
                self.commit_by(checkpoint.due)
                return
        if not self.advanced_cursors:
            self.first_advance_at = now
        self.advanced_cursors[session] = True

    def alarm_once(self, subject: str, line: str) -> None:
        """Raise an alarm, at most once a minute for each subject."""
        if subject not in self.alarmed:
            self.alarmed[subject] = self.checked_at
            self.alarms.append(line)

    def count_will(self, client_id: str, packed: bytes | None) -> None:
        self.quota.wills.used -= self.stored_wills.pop(client_id, 0)
        if packed is not None:
            cost = row_cost(len(client_id) + len(packed))
            self.stored_wills[client_id] = cost
            self.quota.wills.used += cost

    def store_will(self, client_id: str, packed: bytes | None) -> None:
        """Store or delete a will. Deleting a will that was never stored writes nothing."""
        if packed is None and client_id not in self.stored_wills:
            return
        self.count_will(client_id, packed)
        self.open_commit.put_will(client_id, packed)
        self.open_commit.make_urgent()

    def store_session(self, session: Session, deadline: i64) -> None:
        """Store a persistent session with the time at which it expires; 0 while it is connected, or never."""
        if session.durable:
            when: int = deadline
            self.open_commit.put_session((session.sid, session.client_id, 0, session.expiry_s, when))

    def run_after_commit(
        self, kind: int, connection: Connection | None, session: Session | None, value: int, data: bytes
    ) -> None:
        """Commit at once, and then run an action of this ``kind`` (see commit.py)."""
        self.open_commit.add_waiter(Waiter(kind, connection, session, value, data))
        self.open_commit.make_urgent()
