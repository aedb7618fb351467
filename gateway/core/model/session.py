"""The state of the core: connections, sessions, shared groups, durable queues and what is on its way between them.

Plain objects that know each other; what happens to them is in the modules named after the verbs.
"""

from typing import Final, final

from mypy_extensions import i64, mypyc_attr

from gateway.core.base.acl import Rights
from gateway.core.base.fifo import Fifo
from gateway.core.base.identity import PASSWORD, UNRECORDED
from gateway.core.base.token_bucket import DrainLimit, Meter
from gateway.core.base.topics import Subscription
from gateway.core.base.uplink_config import Uplink
from gateway.core.model.client_history import Seen
from gateway.core.model.inflight import WAITING, Held, Inflight
from gateway.core.model.log_row import Part
from gateway.core.model.message import Message, PendingAck, Segment
from gateway.core.model.packet_ids import PacketIds
from gateway.core.model.read_gate import ReadGate
from gateway.core.model.replay_filter import History
from gateway.core.model.retained import Scan
from gateway.core.model.session_queue import SessionQueue
from gateway.core.model.sparkplug_nodes import Node, Source
from gateway.core.model.uplink_peer import Remote
from gateway.mqtt.decode import Decoder
from gateway.mqtt.outgoing import Outgoing
from gateway.mqtt.packets import V5, Connect, Packet, Publish, Will

AHEAD_MAX: Final = 4096  # positions settled out of order before those that say nothing any more are looked for

# why a PUBLISH is paused
COMMIT: Final = 1  # the next commit will make room
FULL: Final = 2  # the store or a queue is, or the disk fails
RATE: Final = 3

# outbound paths
DIRECT: Final = 0  # the session ends with the connection
DEVICE: Final = 1
APPLICATION: Final = 2
BATCH_MAX: Final = 200  # PUBLISHes and PUBRELs of one batch of an APPLICATION

LANE: Final = 1_099_511_627_776  # a durable queue of a rank has the sid of its session and so many times its number
ZERO: Final = 256  # added to that number for its QoS 0


@final
class Target:
    """A session or shared group that a topic leads to, with what its subscriptions ask for.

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
        # a frame may be passed on as it came, if the versions agree
        self.plain: bool = owner is not None and not no_local and identifiers is None
        self.kept: bool = False  # QoS > 0 is queued on disk
        self.backlog: Backlog | None = None  # there
        if owner is not None:
            self.backlog = owner.backlog
        elif group is not None:
            self.backlog = group.backlog


@final
class Route:
    """Where a topic leads; kept until a subscription changes."""

    def __init__(self, topic: bytes, name: str, generation: int) -> None:
        self.topic = topic
        self.name = name
        self.generation = generation
        self.targets: list[Target] = []
        self.groups: list[Target] = []
        self.durable: list[Target] = []  # those of both lists that are kept
        self.key: bytes = b""  # the packed target set of ``durable``
        self.no_local: bool = False  # some target must not get its own messages back
        self.source: Source | None = None  # of a Sparkplug topic, when the bridge is on
        self.closed: bool = False  # to clients: the broker's own, what is published later, and what this one may not
        self.delayed: bool = False  # a topic under $delayed/
        self.delay_s: int = 0
        self.onward: str = ""  # where its messages go then, "" = it is malformed
        self.special: bool = False  # at QoS 0 too the frame cannot simply be passed on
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
    """One message for one session: waiting, or in flight under a packet id."""

    def __init__(
        self, message: Message, qos: i64, retain: bool, identifiers: list[int] | None, backlog: "Backlog | None"
    ) -> None:
        self.message = message
        self.qos = qos
        self.retain = retain
        self.identifiers = identifiers
        self.backlog = backlog  # where it is settled, None in memory
        self.group: Group | None = None  # the shared group it came through
        self.state: i64 = WAITING
        self.packet_id: i64 = 0
        self.sent_at: i64 = 0  # gateway ms of the sending on this connection, or of the PUBREL
        self.held: bool = False  # in flight, of a durable queue
        self.counted: bool = False  # holds a slot of the window of this connection


@final
class Gap:
    """Rows of the log that a queue has passed over because the disk could not read them (see read_errors.py)."""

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
    """A durable queue: a cursor on the log. Disk holds all of it, RAM a window.

    ``ram`` continues what is ``held`` (in flight); both end at position ``loaded``.
    When ``live`` the window reaches the end of the log and a new message joins it.
    """

    def __init__(self, sid: int, cursor: int) -> None:
        self.sid = sid
        self.cursor: i64 = cursor
        self.loaded: i64 = cursor
        self.read_to: int = 0  # id of the last segment that was read
        self.segment: Segment | None = None  # in which it read last
        self.ahead: set[int] = set()
        self.ahead_max: int = AHEAD_MAX
        self.owed: dict[int, int] = {}  # segment id -> deliveries not settled
        self.held = Held()
        self.restored: dict[int, Delivery] = {}  # QoS 2 in flight before a crash, to go out again in their place
        self.ram: Fifo[Delivery] = Fifo()
        self.ram_bytes: i64 = 0
        self.live: bool = True
        self.ordered: bool = True  # ``held`` is in log order and before all else
        self.reading: int = 0  # token of the read under way
        self.parts: dict[int, Part] = {}  # that were read and are not in the window yet
        self.at_hand: i64 = 0  # their bytes, packed
        self.fetched: int = 0  # id of the last of them
        self.gaps: dict[int, Gap] = {}  # by stored id; their messages are not in ``count``
        self.part: Part | None = None  # the one that is being taken in
        self.part_at: i64 = 0  # and how much of it was
        self.history: History | None = None  # it began with the earliest and is not through with it
        self.ended: bool = False
        self.count: i64 = 0
        self.bytes: i64 = 0
        self.dirty: bool = False
        self.outer: bool = False  # what it holds came from an engine, and is settled there
        self.session: Session | None = None
        self.group: Group | None = None

    def at_end(self) -> bool:
        """A call, since a refill may change it."""
        return self.live

    def rewind(self) -> None:
        """What was read and is not in the window is read again."""
        self.parts.clear()
        self.at_hand = 0
        self.fetched = 0
        self.part = None

    def unreadable(self) -> int:
        """Count the messages that wait in its gaps."""
        return sum([gap.count for gap in set(self.gaps.values())]) if self.gaps else 0

    def unsent(self, end: i64) -> i64:
        """The first position that has not left yet; ``end`` when all have."""
        if self.ram:
            return self.ram.head().message.seq
        return end if self.live else self.loaded + 1

    def lowest(self, end: i64) -> i64:
        """The first position that is not settled; ``end`` when all is."""
        low: i64 = end if self.live else self.loaded + 1
        if self.ram:
            low = min(low, self.ram.head().message.seq)
        return self.held.lowest(low)


@final
class Outer:
    """What an APPLICATION gets from an engine in place of the log; it waits in memory."""

    def __init__(self, backlog: Backlog) -> None:
        self.backlog = backlog  # ended as far as the log goes; its deliveries know by it where they are settled
        self.waiting: i64 = 0  # brought and not settled
        self.behind: bool = False  # what waits in the log goes first
        self.targets: dict[bytes, Target | None] = {}  # by topic, of this generation of subscriptions
        self.generation: int = -1


@final
class Rank:
    """What waits for a session under one priority, a FIFO for QoS 0 and one for the others: on disk, or in memory."""

    def __init__(self, priority: int, weight: i64) -> None:
        self.priority = priority
        self.weight = weight  # orders the ranks
        self.credit: i64 = 0  # messages left of its turn in this round
        self.backlog: Backlog | None = None
        self.zero: Backlog | None = None
        self.qos12: Fifo[Delivery] = Fifo()
        self.qos0: Fifo[Delivery] = Fifo()


@final
class Feed:
    """What a new subscription still has to get of the retained messages; they cost no queue while they wait."""

    def __init__(self, subscription: Subscription, scan: Scan) -> None:
        self.subscription = subscription
        self.scan = scan
        self.stored: bool = False  # the subscription's row says that retained messages are to come


@final
class Session:
    def __init__(self, sid: int, client_id: str) -> None:
        self.sid = sid
        self.client_id = client_id
        self.client: Client | None = None
        self.version: int = 4
        self.expiry_s: int = 0
        self.min_expiry_s: int = 0
        self.deadline: i64 = 0  # gateway ms at which it ends, 0 while connected or never
        self.subscriptions: dict[str, Subscription] = {}  # by the filter as the client wrote it
        self.groups: list[Group] = []
        self.backlog: Backlog | None = None  # a durable session has one
        self.queue = SessionQueue()
        self.ranks: list[Rank] | None = None  # the highest first, in place of one queue for all topics
        self.stage: int = 0  # changes of the priorities that it has behind it
        self.inflight = Inflight()
        self.packet_ids = PacketIds()
        self.awaiting: dict[int, int] = {}  # incoming QoS 2 ids -> number of the commit that holds them
        self.awaiting_since: dict[int, int] = {}  # gateway ms; only while such ids are given up after a time
        self.incomplete: bool = False  # stored rows of it were lost: its client must subscribe again
        self.dirty: bool = False  # its packed state must be written
        self.fresh: list[Subscription] = []  # get retained messages once they are on disk
        self.feeds: Fifo[Feed] = Fifo()  # retained messages that wait for room
        self.fed_to: i64 = 0  # log offset of the last of them that joined its durable queue
        self.will: Will | None = None
        self.will_at: i64 = 0  # gateway ms, 0 = not pending
        self.slow: bool = False  # did not answer within the commit window
        self.prompt: i64 = 0  # acknowledgements within it, in a row
        self.rate: i64 = 0  # acknowledgements per second
        self.rate_n: i64 = 0
        self.rate_at: i64 = 0
        self.matched: i64 = 0
        self.settled: i64 = 0
        # what its client rule says while it is an APPLICATION's (client_policy.py); 0 = nothing
        self.user: str = ""  # name of the last CONNECT: rules go by it while nobody is connected, too
        self.proof: int = UNRECORDED  # how ``user`` was verified
        self.rights: Rights | None = None  # None = it may do everything
        self.max_bytes: i64 = 0
        self.max_age_ms: i64 = 0
        self.full_bytes: i64 = 0  # that wait; above it what comes is dropped
        self.trimming: bool = False  # a read is under way for what falls off
        self.drain_rate: i64 = 0  # messages per second
        self.drain_limit: DrainLimit | None = None
        self.uplink: Uplink | None = None  # whose session it is
        self.loose: i64 = 0  # settled on disk, which its row does not say yet
        self.fastened_at: i64 = 0  # gateway ms at which that was last to be written
        self.outer: Outer | None = None  # it reads from an engine
        self.overtakes: bool = False  # what comes now goes before what waits, where a rule of the uplink says so

    @property
    def durable(self) -> bool:
        return self.backlog is not None

    def backlogs(self) -> list[Backlog]:
        """All that it has on disk: one queue, or one for each rank."""
        b = self.backlog
        if b is None:
            return []
        out = [b]
        for r in self.ranks or []:
            out.extend([lane for lane in (r.backlog, r.zero) if lane is not None and lane is not b])
        return out

    def owed(self) -> i64:
        """Messages of its queues on disk, those in flight included."""
        b = self.backlog
        if b is None:
            return 0
        return b.count if self.ranks is None else sum([one.count for one in self.backlogs()])

    def lags(self) -> bool:
        """Whether its client can take no further message now."""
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
        self.sticky: Session | None = None  # who gets everything under that strategy
        self.backlog: Backlog | None = None  # durable as soon as a member is

    def permits(self, s: Session) -> bool:
        """Tell whether the ACL lets this member take messages."""
        return s.rights is None or s.rights.may_read_all(self.filter)

    def suspended(self) -> bool:
        """Tell whether the ACL denies all members: the queue stays, but gets nothing new."""
        return len(self.members) > 0 and not any(self.permits(s) for s in self.members)


@final
class Paused:
    """The PUBLISHes of a connection that cannot be taken yet, in their order (backpressure.py)."""

    def __init__(self) -> None:
        self.packets: Fifo[Publish] = Fifo()
        self.bytes: i64 = 0
        self.cause: i64 = 0  # why the first one waits; 0 while it is being tried
        self.moved_at: i64 = 0  # gateway ms at which one was last taken
        self.due: i64 = 0  # gateway ms at which the rate limit has room
        self.reads_on: bool = False  # the connection is read meanwhile
        self.shedding: bool = False  # the buffer is full, and further ones are discarded
        self.broken: bool = False  # one of QoS 1 or 2 was: only a new connection makes the client send it again
        self.duplicates: bool = False  # a QoS 2 retransmission is among them
        self.goodbye: Packet | None = None  # a DISCONNECT that waits behind them


@final
class Client:
    """One network connection. ``link`` is the driver's; the core never looks into it."""

    def __init__(self, link: object, peer: str, max_packet_bytes: int, now: int) -> None:
        self.link = link
        self.peer = peer
        self.decoder = Decoder(max_packet_bytes)
        self.version: int = 0
        self.session: Session | None = None
        self.connect: Connect | None = None
        self.proof: int = PASSWORD  # how the driver verified the user name of its CONNECT
        self.order: i64 = 0  # of its CONNECT among all of them
        self.seen: Seen | None = None  # what is remembered of it, from its CONNACK on
        self.connected: bool = False  # CONNACK is out
        self.gate = ReadGate()
        self.paused: Paused | None = None  # while it is under backpressure
        self.cut_off: bool = False  # it ended under backpressure: what else arrives is counted as dropped
        self.meter: Meter | None = None  # of its PUBLISHes, where they have a rate limit
        self.slowed: bool = False  # it was blocked by it once
        self.closing: bool = False
        self.closed: bool = False
        self.aborted: bool = False  # it is closed without waiting for its unsent bytes
        self.out = Outgoing()
        self.unwritten: Fifo[bytes] | None = None  # large pieces that the driver has not given to the socket yet
        self.unsent: i64 = 0  # bytes that the driver could not write yet
        self.in_sends: bool = False  # already in the list of those with something to send
        self.congested: bool = False
        self.behind0: bool = False  # QoS 0 waits that no other may overtake
        self.path: i64 = DIRECT
        self.gathers: bool = False  # its path has a say in when a PUBLISH leaves; else with the loop turn
        self.buffer: i64 = 0  # direct and device: so many PUBLISHes leave together, 0 = each with its turn
        self.waiting: i64 = 0  # PUBLISHes in ``out`` for which no flush was asked yet
        self.in_batch: bool = False
        self.batch: i64 = 0  # what this turn of the loop has written in batches
        self.more: bool = False  # that is all it may
        self.quick: i64 = 0  # 4 or 5: frames of this version may be appended as they are
        self.window: i64 = 0
        self.full_window: i64 = 0  # while large inflight messages narrow ``window``, else 0
        self.max_packet: i64 = 0  # the client's Maximum Packet Size, 0 = none
        self.simple: bool = True  # no PUBLISH needs a look at size, alias or topic
        self.mark: bytes = b""  # it is the uplink of another gateway: what it gets bears our name
        self.remote: Remote | None = None  # the connection was dialled: what is at its other end
        self.aliases_in: dict[int, bytes] = {}
        self.aliases_out: dict[bytes, int] = {}
        self.alias_out_max: i64 = 0
        self.routes: dict[bytes, Route] = {}
        self.nodes: list[Node] = []  # Sparkplug nodes that were born on it
        self.acks: Fifo[PendingAck] = Fifo()  # PUBACK, in the order of the PUBLISHes
        self.recs: Fifo[PendingAck] = Fifo()  # PUBREC
        self.unacked: i64 = 0  # incoming QoS 1 not answered yet
        self.kept0: i64 = 0  # the commit that has what it sent last at QoS 0 and the disk is to have
        self.answering: bool = False  # some of ``acks`` may leave at the end of the turn
        self.keep_alive_ms: i64 = 0
        self.heard: i64 = now
        self.opened: i64 = now
        self.watch: object = None  # the Watch of who probes this client

    @property
    def blocked(self) -> bool:
        """Whether the driver must stop decoding packets."""
        return self.gate.reasons != 0

    def take(self) -> bytes:
        """All bytes to write, once."""
        self.waiting = 0
        return self.out.take()

    def jammed(self) -> bool:
        """Congested, gone, or its batch full; a call, since every sending may change it."""
        return self.congested or self.closing or self.batch >= BATCH_MAX

    def set_quick(self) -> None:
        held = self.congested or self.behind0
        if not self.connected or self.closing or held or not self.simple:
            self.quick = 0
        else:
            self.quick = V5 if self.version == V5 else 4
