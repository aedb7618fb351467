"""Sessions, shared groups, their connections, and the routes that lead to them.

A session belongs to a client id and can outlive its connection, so ``session.connection`` may be None at any event. It
is persistent (``durable``) if it has a backlog, which is a queue on disk. ``sid`` is its id in the store. A field that
is added here is not stored unless a commit writes it.

Routes are cached until ``core.subscriptions.generation`` changes. Topics with equal subscribers share their lists of
targets, so those must not change once the route is built, and ``share_targets`` must copy every field that is derived
from them.
"""

from typing import cast, final
from zlib import crc32

from mypy_extensions import i64

from gateway.broker.core.model.backlog import Backlog, Owner, PriorityQueue
from gateway.broker.core.model.birth_queue import BirthQueue
from gateway.broker.core.model.client_history import ClientHistory
from gateway.broker.core.model.connection import BaseConnection
from gateway.broker.core.model.inflight import Awaiting, Inflight, PacketIds
from gateway.broker.core.model.message import Message
from gateway.broker.core.model.policy import UNASSIGNED
from gateway.broker.core.model.presence import Carrier, Presence
from gateway.broker.core.model.publishers import TopicCounts
from gateway.broker.core.model.recent_publishes import Publishing
from gateway.broker.core.model.record_format import TargetSet
from gateway.broker.core.model.retained_replay import RetainedReplay
from gateway.broker.core.model.session_parts import AckPace, Checkpoint, PendingRetained, QueueLimits
from gateway.broker.core.model.session_queue import SessionQueue
from gateway.broker.core.model.sparkplug_nodes import COMMAND, Node, NodeTopic
from gateway.broker.core.model.traffic import UNRESOLVED, SourceTally
from gateway.common.base.acl import Permissions
from gateway.common.base.identity import UNRECORDED
from gateway.common.base.owners import Claim
from gateway.common.base.topics import Subscription
from gateway.common.base.value_options import Options
from gateway.mqtt.packets import Will


@final
class Target:
    """A session or shared group that matches a topic, with its subscription options.

    Overlapping subscriptions are one target: highest QoS, all identifiers [MQTT-3.3.4-2..-5].
    """

    def __init__(
        self,
        session: Session | None,
        group: Group | None,
        qos: int,
        no_local: bool,
        retain_as_published: bool,
        identifiers: list[int] | None,
    ) -> None:
        self.session = session
        self.group = group
        self.qos: i64 = qos
        self.no_local = no_local
        self.retain_as_published = retain_as_published
        self.identifiers = identifiers
        # frames can be forwarded unchanged if the versions agree
        self.allows_passthrough: bool = session is not None and not no_local and identifiers is None
        self.is_durable: bool = False  # QoS > 0 is queued on disk
        self.upgrades_qos0: bool = False  # QoS 0 is queued there too, as a copy of QoS 1
        self.backlog: Backlog | None = None
        if session is not None:
            self.backlog = session.backlog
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
        self.durable_targets: list[Target] = []  # the targets and groups with a durable queue
        self.packed_targets: bytes = b""  # the packed target set of ``durable_targets``
        self.no_local: bool = False  # some target must not get its own messages back
        self.source: NodeTopic | None = None  # set for a Sparkplug topic while the Sparkplug ingest is on
        self.upgraded: Route | None = None  # has the targets that upgrade QoS 0, if there are any
        self.tie_options: Options | None = None  # with which messages are read at arrival, to decide their ties
        self.reading_options: Options | None = None  # likewise for their hints, which any destination of values needs
        self.is_line_state: bool = False  # a gateway's heartbeat or status, which is no machine's data
        self.is_prefixed_sparkplug: bool = False  # such as line-1/spBv1.0/plant/NDATA/press
        self.is_node_data: bool = False  # from a Sparkplug node: all durable targets get QoS 0 at QoS 1
        self.is_command: bool = False  # a Sparkplug command, which is not data
        self.is_blocked: bool = False  # not routed: reserved, delayed, or denied by the ACL
        self.claim: Claim | None = None  # blocked, because the topic is another machine's; its messages are kept
        self.is_cacheable: bool = True  # False if its targets depend on which login has a Sparkplug node
        self.too_deep: bool = False  # blocked, because an uplink's remote sent it with too many levels
        self.delayed: bool = False  # a topic under $delayed/
        self.delay_s: int = 0
        self.delayed_topic: str = ""  # the delayed target topic, "" = malformed
        self.needs_slow_path: bool = False  # excluded from the QoS 0 fast path
        self.renamed: bool = False  # the frame has another topic
        self.tally: SourceTally = UNRESOLVED  # counts the messages of the topic's source
        self.presence: Presence | None = None  # of that source, from its first message
        self._topic_checksum: int = 0

    def topic_checksum(self) -> int:
        if not self._topic_checksum:
            self._topic_checksum = crc32(self.topic)
        return self._topic_checksum

    def share_targets(self, other: Route) -> None:
        self.targets = other.targets
        self.groups = other.groups
        self.durable_targets = other.durable_targets
        self.packed_targets = other.packed_targets
        self.upgraded = other.upgraded
        self.tie_options = other.tie_options
        self.reading_options = other.reading_options
        self.no_local = other.no_local

    def set_source(self, source: NodeTopic | None) -> None:
        self.source = source
        self.is_node_data = source is not None and source.kind < COMMAND
        self.is_command = source is not None and not self.is_node_data


@final
class Session(Owner):
    def __init__(self, sid: int, client_id: str) -> None:
        super().__init__(sid)
        self.client_id = client_id
        self.policy = UNASSIGNED
        self.connection: Connection | None = None
        self.version: int = 4  # the MQTT protocol level; 4 is 3.1.1
        self.expiry_s: int = 0
        self.min_expiry_s: int = 0  # granted even if its client asks for less
        self.expires_at: i64 = 0  # monotonic ms at which it ends, 0 while connected or never
        self.left_at: i64 = 0  # when its last connection ended, 0 = unknown
        self.subscriptions: dict[str, Subscription] = {}  # by the filter as the client wrote it
        self.groups: list[Group] = []
        self.queue = SessionQueue()
        self.priority_queues: list[PriorityQueue] | None = None  # highest first; None = one queue for all topics
        # messages that were set aside to wait for a subscription; needs ``priority_queues``
        self.unsubscribed_backlog: Backlog | None = None
        # end of a pass over ``unsubscribed_backlog`` that has begun to reorder it, 0 = none
        self.unsubscribed_pass_end: int = 0
        self.birth_queue: BirthQueue | None = None  # Sparkplug data that was set aside to wait for a birth
        # it has queued messages without an ACL, which therefore applies at delivery
        self.checks_acl_at_delivery: bool = False
        self.barriers_passed: int = 0  # number of priority barriers passed
        self.inflight = Inflight()
        self.packet_ids = PacketIds()
        self.awaiting_pubrel = Awaiting()
        # its client must subscribe: stored rows were lost, or it has never connected
        self.must_resubscribe: bool = False
        self.dirty: bool = False  # its packed state must be written
        self.retained = PendingRetained()
        self.will: Will | None = None
        self.will_at: i64 = 0  # monotonic ms, 0 = not pending
        self.ack_pace = AckPace()
        # The messages that were routed to it, and those of them that were acknowledged or sent at QoS 0. The rest of
        # ``routed_count`` is queued, inflight or dropped.
        self.routed_count: i64 = 0
        self.delivered_count: i64 = 0
        # identity and permissions (permissions.py)
        self.user: str = ""  # from the last CONNECT; rules also use it while offline
        self.auth_method: int = UNRECORDED  # how ``user`` was verified
        self.realm: int = 0  # authentication realm of the last connection
        self.permissions: Permissions | None = None  # None = unrestricted
        self.state_topics: tuple[str, ...] = ()  # of an admitted line: its heartbeat's and its status's, if unusual
        self.is_added_source: bool = False  # the history keeps all that it publishes
        self.topic_counts: TopicCounts | None = None  # of such a source
        self.unread_in: i64 = -1  # the generation of the subscriptions in which one of its topics was uncollected
        self.limits = QueueLimits()
        self.trimming: bool = False  # a retention read is pending
        self.checkpoint = Checkpoint()

    def attach(self, connection: Connection) -> None:
        self.connection = connection
        connection.session = self
        connection.policy = self.policy

    @property
    def durable(self) -> bool:
        return self.backlog is not None

    def has_several_queues(self) -> bool:
        """Tell cheaply whether ``backlogs`` may return more than ``backlog``."""
        return self.priority_queues is not None or self.birth_queue is not None

    def backlogs(self) -> list[Backlog]:
        """Return all durable queues."""
        backlogs = self.priority_backlogs()
        if self.unsubscribed_backlog is not None:
            backlogs.append(self.unsubscribed_backlog)
        if self.birth_queue is not None:
            backlogs.append(self.birth_queue.backlog)
        return backlogs

    def priority_backlogs(self) -> list[Backlog]:
        """Return the durable queues of all priorities."""
        backlog = self.backlog
        if backlog is None:
            return []
        out = [backlog]
        for priority_queue in self.priority_queues or []:
            pair = (priority_queue.backlog, priority_queue.qos0_backlog)
            out.extend([other for other in pair if other is not None and other is not backlog])
        return out

    def only_views(self) -> bool:
        """Tell whether its user has the role viewer."""
        permissions = self.permissions
        return permissions is not None and permissions.only_views

    def backlog_length(self) -> i64:
        """Count the messages in the session's durable queues, including inflight ones."""
        main_backlog = self.backlog
        if main_backlog is None:
            return 0
        if not self.has_several_queues():
            return main_backlog.count
        return sum([backlog.count for backlog in self.backlogs()])

    def lags(self) -> bool:
        """Whether the session's client cannot accept another message now."""
        connection = self.connection
        return connection is not None and (connection.congested or self.inflight.is_full(connection.window))


@final
class Group(Owner):
    """A shared subscription: $share/name/filter, one receiver for each message."""

    def __init__(self, sid: int, share: str, filter: str) -> None:
        super().__init__(sid)
        self.share = share  # "$share/name/filter"
        self.filter = filter
        self.members: list[Session] = []
        self.options: dict[int, Subscription] = {}  # by the member's sid
        self.next_member: int = 0  # index of the member that is tried next
        self.sticky: Session | None = None  # the member chosen by the sticky strategy

    def permits(self, session: Session) -> bool:
        """Tell whether the ACL lets this member take messages."""
        return session.permissions is None or session.permissions.may_read_all(self.filter)

    def suspended(self) -> bool:
        """Tell whether the ACL denies all members. The group then keeps its queue, but gets no new messages."""
        return len(self.members) > 0 and not any(self.permits(session) for session in self.members)


@final
class Connection(BaseConnection):
    """A connection, with its session and the state that it caches for routing."""

    def __init__(self, link: object, peer: str, max_packet_bytes: int, now: int) -> None:
        super().__init__(link, peer, max_packet_bytes, now)
        self.session: Session | None = None
        self.policy = UNASSIGNED  # the session's; an outbound connection has it from the start
        self.client_record: ClientHistory | None = None  # set at admission
        self.routes: dict[bytes, Route] = {}
        self.carrier: Carrier | None = None  # from its first message of a source
        self.publishing: Publishing | None = None  # from its first message of QoS 1 or 2
        self.has_ignored_publish: bool = False  # during a stop; later ones must not overtake it
        self.is_encrypted: bool = False
        self.peer_is_broker: bool = False  # it is a bridge, or the uplink of another gateway
        self.retained_replay: RetainedReplay | None = None  # while another broker may send its retained messages again
        self.remote: object = None  # the Remote of an uplink's connection
        self.nodes: list[Node] = []  # Sparkplug nodes that were born on this connection
        self.births: dict[NodeTopic, int] = {}  # ingest ids of the Sparkplug births that were sent to the peer
        self.watch: object = None  # the Watch of a device probe


# Modules that this one imports cannot name its classes. These functions give their references the full types.


def full_connection(connection: BaseConnection) -> Connection:
    return cast(Connection, connection)


def targets_of(message: Message) -> list[Target]:
    return cast(list[Target], message.targets)


def targets_in(packed: TargetSet) -> list[Target]:
    return cast(list[Target], packed.targets)


def session_of(backlog: Backlog) -> Session | None:
    owner = backlog.owner
    return owner if isinstance(owner, Session) else None


def group_of(backlog: Backlog) -> Group | None:
    return cast(Group | None, backlog.group)
