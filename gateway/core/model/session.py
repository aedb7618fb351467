"""State classes for connections, sessions, shared groups, routes and durable queues.

A delivery is "settled" once it is acknowledged or dropped. A "sid" is the stored id of a session, group or queue.
"""

from typing import Final, final

from mypy_extensions import i64, mypyc_attr

from gateway.core.base.acl import Rights
from gateway.core.base.fifo import Fifo
from gateway.core.base.identity import PASSWORD, UNRECORDED
from gateway.core.base.stamp import NO_STAMP, Stamp
from gateway.core.base.token_bucket import DrainLimit, Meter
from gateway.core.base.topics import Subscription
from gateway.core.base.uplink_config import Uplink
from gateway.core.model.client_history import ClientHistory
from gateway.core.model.inflight import SENT, WAITING, Inflight, QueueInflight
from gateway.core.model.log_row import Part
from gateway.core.model.message import Message, PendingAck, Segment
from gateway.core.model.packet_ids import PacketIds
from gateway.core.model.read_gate import ReadGate
from gateway.core.model.replay_filter import History
from gateway.core.model.retained import Scan
from gateway.core.model.session_queue import SessionQueue
from gateway.core.model.sparkplug_nodes import Node, Source
from gateway.core.model.uplink.peer import Remote
from gateway.mqtt.decode import Decoder
from gateway.mqtt.outgoing import Outgoing
from gateway.mqtt.packets import V5, Connect, Packet, Publish, Will

AHEAD_MAX: Final = 4096  # offsets settled out of order before ``Backlog.ahead`` is pruned

# why a PUBLISH is paused
COMMIT: Final = 1  # only until the next commit or loop iteration
FULL: Final = 2  # the store or a queue is, or the disk fails
RATE: Final = 3

# outbound paths
DIRECT: Final = 0  # the session ends with the connection
DEVICE: Final = 1
APPLICATION: Final = 2
BATCH_MAX: Final = 200  # PUBLISHes and PUBRELs of one batch of an APPLICATION

LANE: Final = 1_099_511_627_776  # a priority queue's sid is its session's sid + LANE * priority
ZERO: Final = 256  # added to the priority for its QoS 0 queue


@final
class Target:
    """A session or shared group that matches a topic, with its subscription options.

    Overlapping subscriptions are one target: highest QoS, all identifiers [MQTT-3.3.4-2..-5].
    """

    def __init__(
        self,
        owner: "Session | None",
        group: "Group | None",
        qos: int,
        no_local: bool,
        retain_as_published: bool,
        identifiers: list[int] | None,
    ) -> None:
        self.owner = owner
        self.group = group
        self.qos: i64 = qos
        self.no_local = no_local
        self.retain_as_published = retain_as_published
        self.identifiers = identifiers
        # frames can be forwarded unchanged if the versions agree
        self.plain: bool = owner is not None and not no_local and identifiers is None
        self.kept: bool = False  # QoS > 0 is queued on disk
        self.backlog: Backlog | None = None
        if owner is not None:
            self.backlog = owner.backlog
        elif group is not None:
            self.backlog = group.backlog


@final
class Route:
    """A topic's targets, cached until a subscription changes."""

    def __init__(self, topic: bytes, name: str, generation: int) -> None:
        self.topic = topic
        self.name = name
        self.generation = generation
        self.targets: list[Target] = []
        self.groups: list[Target] = []
        self.durable: list[Target] = []  # the targets and groups with a durable queue
        self.key: bytes = b""  # the packed target set of ``durable``
        self.no_local: bool = False  # some target must not get its own messages back
        self.source: Source | None = None  # of a Sparkplug topic, when the bridge is on
        self.closed: bool = False  # not routed: reserved, delayed, or denied by the ACL
        self.too_deep: bool = False  # closed, because an uplink's remote sent it with too many levels
        self.delayed: bool = False  # a topic under $delayed/
        self.delay_s: int = 0
        self.onward: str = ""  # the delayed target topic, "" = malformed
        self.special: bool = False  # excluded from the QoS 0 fast path
        self.renamed: bool = False  # the frame has another topic

    def share_targets(self, other: "Route") -> None:
        self.targets = other.targets
        self.groups = other.groups
        self.durable = other.durable
        self.key = other.key
        self.no_local = other.no_local


@mypyc_attr(acyclic=True, free_list_len=1)
@final
class Delivery:
    """One message for one session, either queued or in flight under a packet id."""

    def __init__(
        self, message: Message, qos: i64, retain: bool, identifiers: list[int] | None, backlog: "Backlog | None"
    ) -> None:
        self.message = message
        self.qos = qos
        self.retain = retain
        self.identifiers = identifiers
        self.backlog = backlog  # its durable queue, if any
        self.group: Group | None = None  # the shared group it came through
        self.state: i64 = WAITING
        self.packet_id: i64 = 0
        self.sent_at: i64 = 0  # time of the last PUBLISH or PUBREL
        self.held: bool = False  # is in ``Backlog.held``
        self.counted: bool = False  # holds a slot of the window of this connection

    def is_unsettled(self) -> bool:
        """Tell whether an inflight message still belongs to its queue: until PUBREC, or on an uplink until PUBCOMP."""
        return self.state <= SENT or self.held


@final
class Gap:
    """Rows of the log that a queue has skipped because the disk could not read them (see read_errors.py)."""

    def __init__(self, after: int, last: int, settled: set[int], count: int) -> None:
        self.rows: dict[int, Segment] = {}  # by stored id; each pins its segment
        self.after = after  # the queue needs their messages above this offset
        self.last = last  # up to this one
        self.settled = settled  # except these
        self.count = count  # how many that is
        self.corrupt: bool = False  # a row turned out to be
        self.recovered: list[int] = []  # rows that stay until their ``copies`` are on disk
        self.copies: list[Message] = []


@final
class Backlog:
    """A durable queue: a cursor on the log, with a window of it in RAM.

    ``held`` has the inflight deliveries and ``ram`` the next ones, up to the offset ``loaded``. While ``live``, the
    window reaches the end of the log and new messages join it directly.
    """

    def __init__(self, sid: int, cursor: int, session: "Session | None" = None, group: "Group | None" = None) -> None:
        self.sid = sid
        self.cursor: i64 = cursor
        self.loaded: i64 = cursor
        self.read_to: int = 0  # id of the last segment that was read
        self.segment: Segment | None = None  # the last one read
        self.ahead: set[int] = set()
        self.ahead_max: int = AHEAD_MAX
        self.owed: dict[int, int] = {}  # segment id -> deliveries not settled
        self.held = QueueInflight()
        self.restored: dict[int, Delivery] = {}  # inflight before a restart, to be retransmitted in order
        self.ram: Fifo[Delivery] = Fifo()
        self.ram_bytes: i64 = 0
        self.live: bool = True
        self.ordered: bool = True  # ``held`` is in log order and before all else
        self.reading: int = 0  # token of the pending read
        self.parts: dict[int, Part] = {}  # that were read and are not in the window yet
        self.fetched_bytes: i64 = 0  # their serialized size
        self.fetched: int = 0  # id of the last of them
        self.gaps: dict[int, Gap] = {}  # by stored id; their messages are not in ``count``
        self.part: Part | None = None  # the one that is being taken in
        self.part_at: i64 = 0  # index of its next record
        self.history: History | None = None  # its unfinished replay
        self.revealed: i64 = 0  # the last offset that it may have sent with a provisional time
        self.ended: bool = False
        self.count: i64 = 0
        self.bytes: i64 = 0
        self.dirty: bool = False
        self.external: bool = False  # a placeholder for deliveries from an engine
        self.session = session
        self.group = group

    def at_end(self) -> bool:
        """Return ``live`` through a call, so that mypy does not narrow it across a refill."""
        return self.live

    def rewind(self) -> None:
        """Discard the fetched rows that are not in the window yet."""
        self.parts.clear()
        self.fetched_bytes = 0
        self.fetched = 0
        self.part = None

    def unreadable(self) -> int:
        """Count the messages in the queue's gaps."""
        return sum([gap.count for gap in set(self.gaps.values())]) if self.gaps else 0

    def unsent(self, end: i64) -> i64:
        """Return the first unsent offset, or ``end``."""
        if self.ram:
            return self.ram.head().message.seq
        return end if self.live else self.loaded + 1

    def lowest(self, end: i64) -> i64:
        """Return the first unsettled offset, or ``end``."""
        low: i64 = end if self.live else self.loaded + 1
        if self.ram:
            low = min(low, self.ram.head().message.seq)
        return self.held.lowest(low)


@final
class EngineReader:
    """The state of an APPLICATION-type client that reads from an external log engine; its messages are queued in
    memory.
    """

    def __init__(self, backlog: Backlog) -> None:
        self.backlog = backlog  # a placeholder that marks deliveries from the engine
        self.waiting: i64 = 0  # received and not settled
        self.behind: bool = False  # the local backlog must drain first
        self.caught_up: i64 = 0  # when a read last found the end of the engine's log; 0 = not on this connection
        self.targets: dict[bytes, Target | None] = {}  # by topic, of this generation of subscriptions
        self.generation: int = -1


@final
class PriorityQueue:
    """A session's queues for one priority, on disk or in memory: one for QoS 0, and one for QoS 1 and 2."""

    def __init__(self, priority: int, weight: i64) -> None:
        self.priority = priority
        self.weight = weight  # sort key
        self.credit: i64 = 0  # messages left in this round
        self.backlog: Backlog | None = None
        self.zero: Backlog | None = None
        self.qos12: Fifo[Delivery] = Fifo()
        self.qos0: Fifo[Delivery] = Fifo()


@final
class RetainedCursor:
    """A cursor over the retained messages that a new subscription has yet to receive."""

    def __init__(self, subscription: Subscription, scan: Scan, resend: bool = False) -> None:
        self.subscription = subscription
        self.resend = resend  # for an uplink's remote that has lost them
        self.scan = scan
        self.stored: bool = False  # the subscription's row says that retained messages are to come


@final
class Session:
    def __init__(self, sid: int, client_id: str) -> None:
        self.sid = sid
        self.client_id = client_id
        self.client: Channel | None = None
        self.version: int = 4
        self.expiry_s: int = 0
        self.min_expiry_s: int = 0
        self.deadline: i64 = 0  # monotonic ms at which it ends, 0 while connected or never
        self.left_at: i64 = 0  # when its last connection ended, 0 = unknown
        self.subscriptions: dict[str, Subscription] = {}  # by the filter as the client wrote it
        self.groups: list[Group] = []
        self.backlog: Backlog | None = None  # a durable session has one
        self.queue = SessionQueue()
        self.ranks: list[PriorityQueue] | None = None  # highest first; None = one queue for all topics
        self.stage: int = 0  # number of priority barriers passed
        self.inflight = Inflight()
        self.packet_ids = PacketIds()
        self.awaiting: dict[int, int] = {}  # incoming QoS 2 ids -> number of the commit that holds them
        self.awaiting_since: dict[int, int] = {}  # their arrival times, if the PUBREL timeout is on
        self.awaiting_crcs: dict[int, int] | None = None  # of their messages, as far as they are known
        self.incomplete: bool = False  # its client must subscribe: stored rows were lost, or it has never connected
        self.dirty: bool = False  # its packed state must be written
        self.fresh: list[Subscription] = []  # get retained messages once they are on disk
        self.feeds: Fifo[RetainedCursor] = Fifo()  # retained messages that wait for room
        self.fed_to: i64 = 0  # log offset of the last of them that joined its durable queue
        self.will: Will | None = None
        self.will_at: i64 = 0  # monotonic ms, 0 = not pending
        self.slow: bool = False  # did not acknowledge within the commit window
        self.prompt: i64 = 0  # acknowledgements within it, in a row
        self.rate: i64 = 0  # acknowledgements per second
        self.rate_n: i64 = 0
        self.rate_at: i64 = 0
        self.matched: i64 = 0
        self.settled: i64 = 0
        # set by client_policy.py; 0 = no limit
        self.user: str = ""  # from the last CONNECT; rules also use it while offline
        self.proof: int = UNRECORDED  # how ``user`` was verified
        self.realm: int = 0  # of its last connection
        self.rights: Rights | None = None  # None = unrestricted
        self.max_bytes: i64 = 0
        self.max_age_ms: i64 = 0
        self.full_bytes: i64 = 0  # queued bytes above which new messages are dropped
        self.trimming: bool = False  # a retention read is pending
        self.drain_rate: i64 = 0  # messages per second
        self.drain_limit: DrainLimit | None = None
        self.uplink: Uplink | None = None
        self.acks_since_checkpoint: i64 = 0
        self.checkpoint_at: i64 = 0  # deadline of the last scheduled checkpoint
        self.external: EngineReader | None = None
        self.is_host: bool = False  # the primary host, which gets the messages of edge nodes from the replay
        self.live_first: bool = False  # an uplink's live_first rules are in effect

    @property
    def durable(self) -> bool:
        return self.backlog is not None

    def backlogs(self) -> list[Backlog]:
        """Return the durable queues of all priorities."""
        b = self.backlog
        if b is None:
            return []
        out = [b]
        for r in self.ranks or []:
            out.extend([lane for lane in (r.backlog, r.zero) if lane is not None and lane is not b])
        return out

    def owed(self) -> i64:
        """Count the messages in the session's durable queues, including inflight ones."""
        b = self.backlog
        if b is None:
            return 0
        return b.count if self.ranks is None else sum([one.count for one in self.backlogs()])

    def lags(self) -> bool:
        """Whether the session's client cannot accept another message now."""
        c = self.client
        return c is not None and (c.congested or self.inflight.used >= c.window)


@final
class Group:
    """A shared subscription: $share/name/filter, one receiver for each message."""

    def __init__(self, sid: int, share: str, filter: str) -> None:
        self.sid = sid
        self.share = share  # "$share/name/filter"
        self.filter = filter
        self.members: list[Session] = []
        self.options: dict[int, Subscription] = {}  # by the member's sid
        self.turn: int = 0
        self.sticky: Session | None = None  # the member chosen by the sticky strategy
        self.backlog: Backlog | None = None  # durable as soon as a member is

    def permits(self, s: Session) -> bool:
        """Tell whether the ACL lets this member take messages."""
        return s.rights is None or s.rights.may_read_all(self.filter)

    def suspended(self) -> bool:
        """Tell whether the ACL denies all members. The group then keeps its queue, but gets no new messages."""
        return len(self.members) > 0 and not any(self.permits(s) for s in self.members)


@final
class Paused:
    """A connection's PUBLISHes that are buffered under backpressure, in order (backpressure.py)."""

    def __init__(self) -> None:
        self.packets: Fifo[Publish] = Fifo()
        self.times: Fifo[int] = Fifo()  # monotonic ms at which each was read
        self.bytes: i64 = 0
        self.cause: i64 = 0  # why the first one waits; 0 while it is being tried
        self.moved_at: i64 = 0  # monotonic ms at which one was last taken
        self.due: i64 = 0  # monotonic ms at which the rate limit has room
        self.reads_on: bool = False  # the connection is read meanwhile
        self.shedding: bool = False  # the buffer is full, and further ones are discarded
        self.broken: bool = False  # one of QoS 1 or 2 was: only a new connection makes the client send it again
        self.duplicates: bool = False  # a QoS 2 retransmission is among them
        self.goodbye: Packet | None = None  # a DISCONNECT that waits behind them


@final
class Channel:
    """One network connection. ``link`` belongs to the driver and is opaque to the core."""

    def __init__(self, link: object, peer: str, max_packet_bytes: int, now: int) -> None:
        self.link = link
        self.peer = peer
        self.decoder = Decoder(max_packet_bytes)
        self.version: int = 0
        self.session: Session | None = None
        self.connect: Connect | None = None
        self.proof: int = PASSWORD  # how the driver verified the user name of its CONNECT
        self.realm: int = 0  # of its listener
        self.order: i64 = 0  # sequence number of its CONNECT
        self.seen: ClientHistory | None = None  # set when it is admitted
        self.connected: bool = False  # CONNACK was sent
        self.gate = ReadGate()
        self.paused: Paused | None = None  # while it is under backpressure
        self.read_at: i64 = 0  # of the buffered PUBLISH that is being processed, 0 = none
        self.cut_off: bool = False  # it ended under backpressure: what else arrives is counted as dropped
        self.meter: Meter | None = None  # publish rate limit
        self.slowed: bool = False  # has hit the rate limit before
        self.closing: bool = False
        self.closed: bool = False
        self.aborted: bool = False  # it is closed without waiting for its unsent bytes
        self.out = Outgoing()
        self.unwritten: Fifo[bytes] | None = None  # large pieces that the driver has not given to the socket yet
        self.unsent: i64 = 0  # bytes that the driver could not write yet
        self.in_sends: bool = False  # is in ``Core.sends``
        self.congested: bool = False
        self.qos0_queued: bool = False  # QoS 0 is queued and must not be overtaken
        self.path: i64 = DIRECT
        self.coalesces: bool = False  # the flush policy decides when PUBLISHes are written
        self.buffer: i64 = 0  # PUBLISHes coalesced per write, 0 = write in every loop iteration
        self.waiting: i64 = 0  # unflushed PUBLISHes in ``out``
        self.in_batch: bool = False
        self.batch: i64 = 0  # packets batched in this loop iteration
        self.more: bool = False  # the batch is full: continue after the write
        self.quick: i64 = 0  # 4 or 5: frames of this version may be appended as they are
        self.window: i64 = 0
        self.full_window: i64 = 0  # while large inflight messages narrow ``window`` or it is held shut, else 0
        self.subscribe_by: i64 = 0  # its queue is held back until its first SUBACK or this time, 0 = it is not
        self.max_packet: i64 = 0  # the client's Maximum Packet Size, 0 = none
        self.monitor: bool = False  # the topic browser: what it gets does not count as delivered
        self.simple: bool = True  # PUBLISHes need no size check, alias or topic mapping
        self.stamp: Stamp = NO_STAMP  # how the settings make it get arrival times
        self.asks_time: bool = False  # the peer has asked for them as user properties
        self.stamped: bool = False  # either applies
        self.trusts_time: bool = False  # the arrival times in its PUBLISHes are kept
        self.mark: bytes = b""  # our origin properties, if the peer is another gateway's uplink
        self.remote: Remote | None = None  # set for an uplink's outbound connection
        self.aliases_in: dict[int, bytes] = {}
        self.aliases_out: dict[bytes, int] = {}
        self.alias_out_max: i64 = 0
        self.routes: dict[bytes, Route] = {}
        self.nodes: list[Node] = []  # Sparkplug nodes that were born on it
        self.births: dict[Source, int] = {}  # ingest ids of the Sparkplug births that were sent to it
        self.acks: Fifo[PendingAck] = Fifo()  # PUBACK, in the order of the PUBLISHes
        self.recs: Fifo[PendingAck] = Fifo()  # PUBREC
        self.routed: i64 = 0  # deliveries of its PUBLISHes since it was last paused
        self.unacked: i64 = 0  # inbound QoS 1 without a PUBACK yet
        self.qos0_offset: i64 = 0  # of its last Sparkplug message of QoS 0, whose write may be deferred
        self.qos0_commit: i64 = 0  # number of the commit with its last persisted QoS 0 message
        self.answering: bool = False  # is in ``Core.answering``
        self.keep_alive_ms: i64 = 0
        self.heard: i64 = now
        self.opened: i64 = now
        self.watch: object = None  # the Watch of a device probe

    @property
    def blocked(self) -> bool:
        """Whether the driver must stop decoding packets."""
        return self.gate.reasons != 0

    def take(self) -> bytes:
        self.waiting = 0
        return self.out.take()

    def jammed(self) -> bool:
        """Tell whether sending on this connection must pause. The result can change after every send."""
        return self.congested or self.closing or self.batch >= BATCH_MAX

    def set_quick(self) -> None:
        held = self.congested or self.qos0_queued
        if not self.connected or self.closing or held or not self.simple or self.stamped:
            self.quick = 0
        else:
            self.quick = V5 if self.version == V5 else 4
