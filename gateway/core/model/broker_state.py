"""Everything the core holds, in one object that the verbs work on; and what the next commit will carry."""

from heapq import heappush
from typing import Final, final

from mypy_extensions import i64

from gateway.core.base.counters import Ledger
from gateway.core.base.limits import Limits
from gateway.core.base.token_bucket import Meter
from gateway.core.base.topic_priority import Priorities
from gateway.core.base.topics import Trie
from gateway.core.model.client_history import Seen
from gateway.core.model.engine_state import EngineState
from gateway.core.model.log_row import Part
from gateway.core.model.message import Message, PendingAck, Segment
from gateway.core.model.message_log import MessageLog
from gateway.core.model.probe_capture import Watch
from gateway.core.model.quota import Quota, row_cost
from gateway.core.model.record_format import TargetSet
from gateway.core.model.retained import Retained
from gateway.core.model.session import Backlog, Client, Group, Paused, Route, Session
from gateway.core.model.sparkplug_nodes import Nodes
from gateway.core.model.store_health import StoreHealth
from gateway.core.model.uplink_state import Uplinks
from gateway.core.model.write_coalescer import FlushCache
from gateway.mqtt.packets import PUBCOMP, PUBLISH

# what is done when a commit is on disk
SEND: Final = 0  # bytes to a client
CONNACKED: Final = 1  # the CONNACK of a client may leave
STAGED_SEND: Final = 2  # the first sending of a QoS 2 delivery
RELEASE: Final = 3  # PUBREL of a QoS 2 delivery
IDS: Final = 4  # packet ids up to ``value`` may be used
RETAINED: Final = 5  # retained messages for the new subscriptions of a session
HISTORY: Final = 6  # all of the time before a session that begins with the earliest is on disk
REPLAYED: Final = 7  # the retained messages for the filter in ``data`` are in the session's queue

# a crash sends over an uplink again what its row does not say: that is written after so many messages, or in a second
LOOSE_MAX: Final = 16
LOOSE_MS: Final = 5  # but not more often

# timers
SESSION_END: Final = 0
WILL: Final = 1
SEGMENT_EXPIRED: Final = 2
PACED: Final = 3  # a client has room under its rate limit again


@final
class Waiter:
    def __init__(self, kind: int, client: Client | None, session: Session | None, value: int, data: bytes) -> None:
        self.kind = kind
        self.client = client
        self.session = session
        self.value = value
        self.data = data


@final
class Commit:
    """What gathers for one transaction."""

    def __init__(self, number: int) -> None:
        self.number = number
        self.segment: Segment | None = None  # made when the commit is closed
        self.messages: list[Message] = []
        self.records: list[bytes] = []
        self.sets: dict[bytes, TargetSet] = {}
        self.bytes: i64 = 0
        self.acks: list[PendingAck] = []
        self.waiters: list[Waiter] = []
        self.staged: list[Message] = []  # may leave when it is on disk
        self.ids_end: int = 0  # ingest ids below it may then be given
        self.sessions: dict[int, tuple[int, str, int, int, int]] = {}
        self.gone: list[int] = []
        self.dirty_sessions: list[Session] = []
        self.dirty_backlogs: list[Backlog] = []
        self.cursors: dict[int, bytes] = {}
        self.subscriptions: dict[tuple[int, str], tuple[int, str, int, int]] = {}
        self.unsubscribed: dict[tuple[int, str], bool] = {}
        self.retained: dict[str, bytes | None] = {}
        self.bridge: dict[str, bytes | None] = {}
        self.wills: dict[str, bytes | None] = {}
        self.delayed: dict[int, bytes | None] = {}
        self.dead: list[int] = []
        self.compacted: list[tuple[int, int, bytes, bytes]] = []
        self.shrunk: list[tuple[Segment, int, int]] = []  # for each of those rows: messages and bytes removed
        self.freed: i64 = 0  # bytes of the log that it gives up
        self.counts_drops: bool = False  # a PUBACK waits for its drop counts
        self.measure: bool = False
        self.counters: list[tuple[int, str, int]] = []
        self.meta: dict[str, int | str] = {}
        self.waits_since: i64 = 0  # gateway ms since when acknowledgements wait for a store in trouble
        self.retry_at: i64 = 0
        self.submitted: bool = False  # in the store's hands
        self.since: i64 = 0  # gateway ms, last since when
        self.hangs: bool = False  # it has been for long
        self.whole: bool = True  # not without its messages
        self.urgent: bool = False
        self.drained: i64 = 0  # what its row of the engine's writer says of ``EngineState.drained``, 0 = it has none
        self.lazy_at: i64 = 0  # gateway ms by which it is due though nobody waits, 0 = nothing in it

    def idle(self) -> bool:
        """Nobody waits for it: no message, and no acknowledgement that is not done already."""
        if self.segment is not None or self.waiters or self.wills or self.delayed or self.sessions or self.gone:
            return False
        for a in self.acks:
            if not a.done:
                return False
        return True


@final
class Reading:
    """A read of segments on behalf of a queue, or to give up what is in them."""

    def __init__(self, backlog: Backlog | None, segments: list[Segment], first: int, reason: str) -> None:
        """Parts below ``first`` are left out."""
        self.backlog = backlog
        self.others: list[Backlog] = []  # that wait for the same
        self.segments = segments
        self.ids: list[int] = [id for s in segments for id in range(max(s.id, first), s.upto + 1)]
        self.reason = reason  # of the drops, when it is to give up
        self.token: int = 0
        self.size: i64 = 0  # bytes to evict from each queue in ``others``


@final
class ReadRetry:
    """The backoff of a queue whose next row cannot be read; times in gateway ms."""

    def __init__(self, now: i64) -> None:
        self.since = now
        self.failed_at = now
        self.due: i64 = 0  # 0 while a read is in progress
        self.local: bool = False  # the fault has lasted, and the disk can read newer rows


@final
class ReadErrors:
    def __init__(self) -> None:
        self.retries: dict[Backlog, ReadRetry] = {}
        self.gapped: dict[Backlog, bool] = {}  # queues with gaps, the next to be retried first
        self.closing: bool = False  # a recovered gap waits for the commit of its copies
        self.recovering: bool = False  # a gap is being read
        self.failed_at: i64 = 0  # gateway ms of the last error, 0 = the alarm is off


@final
class Unpacked:
    """Parts of the log that several queues are about to need, by stored id, the oldest first."""

    def __init__(self) -> None:
        self.found: dict[int, Part] = {}
        self.bytes: i64 = 0  # packed

    def add(self, id: int, part: Part, most: i64) -> None:
        self.found[id] = part
        self.bytes += part.size
        while self.bytes > most:
            self.forget(next(iter(self.found)))

    def forget(self, id: int) -> None:
        if id in self.found:
            self.bytes -= self.found.pop(id).size


@final
class Drain:
    """How fast a queue gets shorter; messages per second, averaged over some seconds."""

    def __init__(self, now: i64, settled: i64, count: i64) -> None:
        self.at = now
        self.settled = settled
        self.count = count
        self.rate: float = -1.0  # taken by the client; below 0 = not measured yet
        self.shrinks: float = 0.0  # the same less what came meanwhile


@final
class Applications:
    """Sessions that their client rules, or their queues, ask to look at from time to time."""

    def __init__(self) -> None:
        self.bounded: dict[Session, bool] = {}  # whose unread messages may fall off
        self.paced: dict[Session, int] = {}  # throttled by their drain rate until this time
        self.drains: dict[Session, Drain] = {}  # connected, with messages waiting
        self.histories: dict[Backlog, bool] = {}  # that began with the earliest and are not through with it


@final
class Memory:
    """RAM that clients hold, beyond ``Core.waiting``; in bytes."""

    def __init__(self) -> None:
        self.held: i64 = 0  # inflight messages and queue windows, at the last audit (memory_limit.py)
        self.tight: bool = False  # more than half of the limit was in use lately
        self.tight_at: i64 = 0  # gateway ms
        self.traffic: i64 = 0  # received and read since that audit
        self.progress: dict[Session, int] = {}  # acknowledgements so far of the sessions that lagged then
        self.unflushed: i64 = 0  # put into output buffers since the driver last wrote them
        self.paused: i64 = 0  # PUBLISHes under backpressure


@final
class RouteCache:
    def __init__(self) -> None:
        self.by_topic: dict[bytes, Route] = {}
        self.by_match: dict[tuple[int, ...], Route] = {}  # the first route with these targets
        self.generation: int = -1  # of the subscriptions behind ``by_match``
        self.bytes: i64 = 0  # estimated, with the connections' own caches


@final
class Delayed:
    """Messages that are published later; the disk has the same."""

    def __init__(self) -> None:
        self.rows: dict[int, bytes] = {}  # packed, by id
        self.order: list[tuple[int, int]] = []  # heap of (gateway ms, id)
        self.bytes: i64 = 0  # packed
        self.next_id: int = 1


@final
class Door:
    """Who comes in, and how fast it may go on."""

    def __init__(self) -> None:
        self.asking: list[Client] = []  # whether they may come in
        self.asked: i64 = 0  # so many have, ever
        self.meter: Meter | None = None  # of what all clients publish


@final
class Core:
    def __init__(self, limits: Limits, now: int, seed: int) -> None:
        self.limits = limits
        self.trie = Trie()
        self.priorities = Priorities(limits.mqueue_priorities, limits.mqueue_default_priority == "highest")
        self.tables: list[int] = []  # positions in the log at which the priorities changed
        self.retained = Retained()
        self.ledger = Ledger()
        self.sessions: dict[str, Session] = {}
        self.by_sid: dict[int, Session] = {}
        self.groups: dict[str, Group] = {}
        self.group_by_sid: dict[int, Group] = {}
        self.clients: dict[Client, bool] = {}
        self.seen: dict[str, Seen] = {}  # by client id, who came last at the end
        self.routes = RouteCache()
        self.stored_wills: dict[str, int] = {}  # client id -> disk space
        self.sends: list[Client] = []  # this and the next four are for the driver
        self.flush: FlushCache | None = None  # while the direct or the device path gathers
        self.door = Door()
        self.resumed: list[Client] = []
        self.parked: dict[Client, bool] = {}  # whose PUBLISHes are paused
        self.waiting: i64 = 0  # bytes in RAM for slow clients: queues of memory sessions, what sockets did not take
        self.reads: list[tuple[int, list[int]]] = []
        self.log_lines: list[str] = []
        self.alarms: list[str] = []
        self.log = MessageLog()
        self.next_sid: int = 1
        self.next_token: int = 1
        self.commit = Commit(1)
        self.flying: Commit | None = None  # handed to the store
        self.moved: dict[Session, bool] = {}  # something was settled there that no commit has written yet
        self.moved_at: i64 = 0  # gateway ms since when
        self.unpacked = Unpacked()
        self.read_errors = ReadErrors()
        self.readings: dict[int, Reading] = {}
        self.coming: dict[int, Reading] = {}  # by the first id, those of queues that read ahead
        self.needed: dict[int, Segment] = {}  # stored ids to be read at the start
        self.apps = Applications()
        self.nodes = Nodes()
        self.uplinks = Uplinks()
        self.delayed = Delayed()
        self.engine = EngineState()
        self.feeding: dict[Session, bool] = {}  # that have retained messages to come
        self.quota = Quota()
        self.memory = Memory()
        self.alarmed: dict[str, int] = {}  # subject -> gateway ms of its last alarm
        self.health = StoreHealth()
        self.sent_loads: list[tuple[Session, int, int, int]] = []  # QoS 2 in flight, to be read at the start
        # at the start: (queue, stored id) where the cursor stands inside the row -> its messages for that queue
        self.half: dict[tuple[Backlog, int], int] = {}
        self.wake_at: i64 = 0  # something is due earlier than the last tick said; 0 = not
        self.told: i64 = 0  # gateway ms at which the driver will look again, 0 = it has not been told
        self.timers: list[tuple[int, int, int]] = []  # (gateway ms, kind, sid or segment id)
        self.timers_max: int = 64  # above it those that no longer mean anything are dropped
        self.started: i64 = now
        self.checked_at: i64 = now
        self.sys_at: i64 = now
        self.counters_at: i64 = now
        self.seed = seed
        self.stopping: bool = False
        self.retry: bool = False  # parked clients may be able to go on
        self.watches: list[Watch] = []  # of who probes a client
        self.answering: list[Client] = []  # whose acknowledgements leave at the end of the turn

    def touch(self, c: Client) -> None:
        """This client has something to send or is to be closed."""
        if not c.in_sends:
            c.in_sends = True
            self.sends.append(c)

    def send(self, c: Client, data: bytes) -> None:
        c.out.write(data)
        if not PUBLISH <= data[0] >> 4 <= PUBCOMP:  # those are counted by type
            self.ledger.control_sent += 1
        if not c.in_sends:
            c.in_sends = True
            self.sends.append(c)

    def unblock(self, c: Client, reason: i64) -> None:
        if c.gate.open(reason):
            self.resumed.append(c)

    def pause(self, c: Client, cause: i64) -> Paused:
        """The PUBLISH at hand cannot be taken yet; backpressure.py keeps it."""
        paused = c.paused
        if paused is None:
            paused = Paused()
            c.paused = paused
            self.parked[c] = True
        paused.cause = cause
        return paused

    def answer_later(self, c: Client, data: bytes) -> None:
        """With the open commit; who has too many answers to come is read no further."""
        self.commit.urgent = True
        self.answer_with(self.commit, c, data)

    def answer_with(self, commit: Commit, c: Client, data: bytes) -> None:
        """With one that may be on its way already."""
        commit.waiters.append(Waiter(SEND, c, None, 0, data))
        c.gate.response_deferred()

    def answered(self, c: Client) -> None:
        """One of these is done."""
        if c.gate.response_sent():
            self.resumed.append(c)

    def high(self) -> i64:
        """Unsent bytes above which a connection is congested; less for each where too many wait for all."""
        most: i64 = self.limits.waiting_bytes_max
        high: i64 = self.limits.out_high_bytes
        return high // 16 if most and (self.waiting + self.memory.held) * 2 > most else high

    def timer(self, at: i64, kind: int, id: int) -> None:
        when: int = at
        heappush(self.timers, (when, kind, id))
        if len(self.timers) > self.timers_max:
            self.sweep_timers()
        self.wake(at)

    def sweep_timers(self) -> None:
        """Drop those that no longer mean anything: what they were for has ended or was put off."""
        alive: set[tuple[int, int, int]] = set()
        for entry in self.timers:
            at, kind, id = entry
            s = self.by_sid.get(id)
            if kind == SEGMENT_EXPIRED:
                segment = self.log.segments.get(id)
                if segment is not None and at == segment.expires:
                    alive.add(entry)
            elif kind == PACED:
                if s is not None and s.client is not None and s.client.paused is not None:
                    alive.add(entry)
            elif s is not None and at == (s.deadline if kind == SESSION_END else s.will_at):
                alive.add(entry)
        self.timers = sorted(alive)
        self.timers_max = 2 * len(alive) + 64

    def wake(self, at: i64) -> None:
        if self.told and at >= self.told:
            return
        if self.wake_at == 0 or at < self.wake_at:
            self.wake_at = at

    def in_trouble(self, now: i64) -> bool:
        """The store has failed for longer than publishers are held."""
        return self.health.error_since != 0 and now - self.health.error_since >= self.limits.error_hold_ms

    def lazy(self, now: i64) -> None:
        """Something waits that nobody waits for."""
        if not self.commit.lazy_at:
            self.commit.lazy_at = now + self.limits.lazy_commit_ms
            self.wake(self.commit.lazy_at)

    def dirty_session(self, s: Session) -> None:
        if not s.dirty:
            s.dirty = True
            self.commit.dirty_sessions.append(s)

    def dirty_backlog(self, b: Backlog) -> None:
        """Its row is the row of its session or group, or its own."""
        s = b.session
        if s is not None and s.backlog is b:
            self.dirty_session(s)
        elif not b.dirty:
            b.dirty = True
            self.commit.dirty_backlogs.append(b)

    def moved_on(self, b: Backlog, now: i64) -> None:
        """Something was settled there. The row of a session can wait: a crash before that costs a repetition.

        QoS 2 makes the session dirty as well. Where the two have rows of their own they must be written together.
        """
        s = b.session
        if s is None or s.backlog is not b:
            self.dirty_backlog(b)
            return
        if s.uplink is not None or s is self.engine.writer:
            if s.uplink is None:
                self.engine.drained += 1
            s.loose += 1
            if s.loose >= LOOSE_MAX:
                self.fasten(s, now)
                return
        if not self.moved:
            self.moved_at = now
        self.moved[s] = True

    def fasten(self, s: Session, now: i64) -> None:
        """The session's row is to be on disk soon, though nobody waits for it."""
        due = max(now, s.fastened_at + LOOSE_MS)
        s.loose = 0
        s.fastened_at = due
        self.dirty_session(s)
        if not self.commit.lazy_at or self.commit.lazy_at > due:
            self.commit.lazy_at = due
            self.wake(due)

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

    def will_row(self, client_id: str, packed: bytes | None) -> None:
        """A stored will; removing one that was never stored writes nothing."""
        if packed is None and client_id not in self.stored_wills:
            return
        self.count_will(client_id, packed)
        self.commit.wills[client_id] = packed
        self.commit.urgent = True

    def session_row(self, s: Session, deadline: i64) -> None:
        if s.durable:
            when: int = deadline
            self.commit.sessions[s.sid] = (s.sid, s.client_id, 0, s.expiry_s, when)

    def wait(self, kind: int, client: Client | None, session: Session | None, value: int, data: bytes) -> None:
        self.commit.waiters.append(Waiter(kind, client, session, value, data))
        self.commit.urgent = True
