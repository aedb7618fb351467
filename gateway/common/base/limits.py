"""The core's limits. A name ends with its unit; 0 = no limit unless noted.

The initial values are also the defaults of the settings that fill them.
"""

from typing import Final, NamedTuple, final

from gateway.common.base.acl import Acl, Realm
from gateway.common.base.identity import Users
from gateway.common.base.owners import NO_OWNERS, Owners
from gateway.common.base.stamp import NO_STAMP, Stamp
from gateway.common.base.value_options import NO_SOURCES, SourceOptions

GATEWAY_ID: Final = "\0"  # stands for the id of this gateway in ``uplink_status_topics``
HISTORY_AUTO: Final = -1  # the default: on, unless the log keeps delivered messages
HISTORY_ON: Final = -2
NEVER: Final = 0xFFFFFFFF  # a session expiry interval that never ends, seconds

MIB: Final = 1_048_576
DROP_OLDEST: Final = 0  # the oldest QoS 0 first, else the oldest
DROP_NEWEST: Final = 1
PUSH_BACK: Final = 2  # apply backpressure to the publisher

# shared subscription strategies
ROUND_ROBIN: Final = 0
LEAST_INFLIGHT: Final = 1
WINDOW_MAX: Final = 20_000  # the most messages to which a collector's inflight window grows
HASH_TOPIC: Final = 2
STICKY: Final = 3

UNSET: Final = -1  # in a rule: use the default of the client type


class ClientRule(NamedTuple):
    """Assigns a client type and queue options by name patterns (with * and ?; "" = any)."""

    client_id: str
    username: str
    application: bool
    earliest: int = UNSET  # 1 = a new session starts at the log's earliest message, 0 = at its end
    max_bytes: int = UNSET  # the oldest unread messages are dropped above this size; 0 = no limit
    max_age_s: int = UNSET  # older unread messages are dropped; 0 = no limit
    drain_rate: int = UNSET  # messages/s from the queue; 0 = no limit
    max_inflight: int = UNSET  # overrides ``Limits.max_inflight``


class ClientQueueLimits(NamedTuple):
    """The limits beyond which a client's queue loses its oldest messages; 0 = no limit."""

    max_bytes: int = 0
    max_age_s: int = 0
    max_messages: int = 0  # applied at delivery
    ttl_s: int = 0  # applied at delivery, to messages without an expiry of their own


class Collector(NamedTuple):
    """A collector that the settings declare."""

    client_id: str  # a pattern with * and ?
    user: str
    filters: tuple[str, ...]
    failover: str = ""  # the client id pattern of a second client that takes turns on the session
    stamp: Stamp = NO_STAMP
    queue_qos0: bool = False  # queue QoS 0 messages on disk, and deliver them at QoS 1
    keep_queue: bool = False  # queue the filters whatever the client subscribes to, and across clean starts
    default_window: int = UNSET  # the ``max_inflight`` of its client type, if that is only its product's default
    widest_window: int = 0  # the most that its product can hold; 0 = unknown
    is_output: bool = False  # the gateway's own process, which writes to a database
    by_login: bool = False  # its user gets its session under any client id
    generates_id: bool = False  # its product does not let the operator choose the client id
    is_paced: bool = False  # its backlog is sent only a little faster than the live traffic


@final
class Limits:
    """All that the core is told of the settings. "app" is the client type application, and "device" the other."""

    def __init__(self) -> None:
        self.acl: Acl | None = None  # None = unrestricted
        self.users = Users()
        self.owners: Owners = NO_OWNERS
        self.realms: dict[int, Realm] = {}  # by id; ``acl`` and ``users`` apply to all other ids
        self.former_users: dict[int, Users] = {}  # of each removed realm that had a password file of its own
        self.acl_wide_subscriptions: bool = False  # grant any filter, and check each delivery
        self.uplink_status_topics: list[str] = []  # closed to clients where they are under $SYS
        self.log_connections: bool = False  # report each connect and disconnect
        self.max_packet_bytes: int = MIB
        self.max_topic_levels: int = 128
        self.max_clientid_chars: int = 65_535
        self.max_topic_alias: int = 10  # what CONNACK offers to clients (inbound)
        self.max_connections: int = 0
        # publish rate limits as (messages, seconds), per client and in total
        self.client_rate_on: bool = False
        self.client_rate: list[tuple[int, int]] = [(10, 1), (300, 60)]
        self.total_rate_on: bool = False
        self.total_rate: list[tuple[int, int]] = [(1000, 1), (50_000, 60)]
        self.max_inflight: int = 32  # outgoing; min with the client's Receive Maximum
        self.receive_maximum: int = 1000  # inbound, announced in CONNACK
        # sessions
        self.server_keep_alive_s: int = 0  # 0 = use the client's value
        self.max_keep_alive_s: int = 0
        self.retry_ms: int = 0  # retransmission interval for 3.1 and 3.1.1, 0 = never
        self.await_rel_ms: int = 0  # PUBREL timeout of an inbound QoS 2 id, 0 = never
        self.keepalive_percent: int = 150
        self.connect_timeout_ms: int = 10_000  # from accept to CONNECT
        self.max_session_expiry_s: int = NEVER
        self.session_expiry_s: int = NEVER  # applies to persistent sessions of 3.1 and 3.1.1
        self.min_session_expiry: list[tuple[str, int]] = []  # (client-id pattern with * and ?, seconds), first match
        self.message_expiry_s: int = 0  # applies to messages without an expiry of their own
        self.upgrade_qos: bool = False
        self.max_mqueue_len: int = 1000  # messages queued for a non-persistent session
        self.max_mqueue_bytes: int = 64 * MIB  # bytes queued for a non-persistent session
        self.waiting_bytes_max: int = 256 * MIB  # RAM for slow clients: in-memory queues and unsent bytes
        self.max_subscriptions: int = 50_000  # per session
        self.mqueue_policy: int = DROP_OLDEST
        self.mqueue_priorities: list[tuple[str, int]] = []  # (topic filter, 1 to 255), first match
        self.mqueue_default_priority: str = "lowest"  # or "highest"; applies to all other topics
        self.mqueue_store_qos0: bool = True  # applies to non-persistent sessions
        self.mqueue_store_qos0_persistent: bool = False
        self.window_messages: int = 1000  # the part of a durable queue that each session keeps in RAM
        self.window_bytes: int = MIB
        self.out_high_bytes: int = MIB  # high watermark of unsent bytes; the low one is half of it
        self.pending_bytes_max: int = 64 * MIB  # uncommitted bytes above which publishers are paused
        self.delayed_messages_max: int = 100_000
        self.delayed_bytes_max: int = 64 * MIB
        # Sparkplug
        self.bridge: bool = True  # store Sparkplug messages, and deliver them to persistent sessions at QoS 1
        self.own_topics: list[str] = []  # only the gateway itself may publish on these
        self.withheld: dict[str, list[str]] = {}  # by uplink session: filters that only its Sparkplug replay forwards
        self.inbound_only: dict[str, list[str]] = {}  # by uplink session: filters that it does not send
        self.host_topics: list[str] = []  # the STATE topics of the primary host that connects to this gateway
        self.stands_in: bool = False  # only that host receives what it publishes on them
        self.mirrored_topics: list[str] = []  # the STATE topics of the primary hosts behind uplinks
        self.repeat_births: bool = True  # on each connection, send a persistent session its births first
        self.decoded_prefix: str = ""  # the first level of the decoded topics; "" = decoding is off
        # The decoded topics that identify Sparkplug values in line protocol and in the ACL, also if decoding is off.
        self.series_prefix: str = "uns"
        self.series_per_metric: bool = True
        self.source_options: SourceOptions = NO_SOURCES
        self.bridge_elide: bool = False  # QoS 0 may reach persistent sessions before the disk
        self.bridge_elide_single: bool = True  # QoS 0 for a single session may reach it before the disk
        self.bridge_death_time: bool = False  # date an NDEATH will by its publication
        self.command_expiry_ms: int = 30_000  # NCMD and DCMD wait this long for their node; 0 = no limit
        self.store_bytes_max: int = 0  # the owner's; pressure/full_store.py replaces it with the limit in force
        self.store_min_free_bytes: int = 64 * MIB
        self.when_full: str = "drop_oldest"  # or "block"
        self.declared: list[Collector] = []
        self.collectors: list[str] = []  # client id patterns of the declared collectors
        self.trusted_time_users: list[str] = []  # their forebay-received property becomes the arrival time
        self.retained_bytes_max: int = 512 * MIB  # RAM for retained messages
        self.push_back_ms: int = 30_000  # how long a full store applies backpressure before it evicts
        self.error_hold_ms: int = 30_000  # how long a publish waits for a failing disk
        self.commit_window_ms: int = 20  # how long a write is deferred for acknowledgements; 0 = never
        self.shares_commits: bool = False  # PUBACKs are held while that slows no publisher
        self.tag_topics: dict[str, str] = {}  # the topic of a single tag -> that of its input
        self.mappings: list[tuple[str, str]] = []  # the filters of each one's plain topics and of its nodes
        self.poll_intervals_ms: dict[str, int] = {}  # of the polled inputs, by client id
        self.qos0_delay_ms: int = 70  # how long the commit of a QoS 0 message may wait; 0 = not at all
        self.plain_qos0_delay_ms: int = 70  # the same for plain QoS 0 messages that a declaration upgrades
        self.hold_bytes_max: int = 8 * MIB  # total size of the deferred writes
        self.retained_interval_ms: int = 0  # time between saves of retained values; 0 = before each PUBACK
        self.row_bytes_max: int = 131_072  # size of a stored row; one damaged page loses the whole row
        self.lazy_commit_ms: int = 1000  # longest delay of a commit that no acknowledgement depends on
        self.counter_commit_ms: int = 10_000
        self.sys_interval_ms: int = 10_000
        # outbound paths
        self.client_types: list[ClientRule] = []  # first match
        self.write_and_flush: bool = True  # applies to the direct path
        self.buffered_msg_count: int = 5
        self.device_write_and_flush: bool = True
        self.device_buffered_msg_count: int = 5
        self.device_limit: int = 0  # messages that a device's queue keeps, the newest; 0 = all
        self.device_ttl_s: int = 0  # applies to messages without an expiry of their own
        self.app_write_and_flush: bool = False
        self.app_buffered_msg_count: int = 10
        self.app_start: int = 0  # 1 = earliest; this and the next three are defaults for ClientRule
        self.app_max_bytes: int = 0
        self.app_max_age_s: int = 0
        self.app_drain_rate: int = 0
        self.log_keep_bytes: int = 0  # size of the retained log of delivered messages; 0 = none
        self.log_keep_age_s: int = 0
        self.history_bytes: int = HISTORY_AUTO  # limit of the history on disk; 0 = off
        self.shared_strategy: int = ROUND_ROBIN
        self.flush_cache_max: int = 10_000  # connections
        self.flush_cache_expiration_ms: int = 300_000
        self.flush_interval_ms: int = 100
        self.flush_idle_ms: int = 200


def queue_limits_of(limits: Limits, rule: ClientRule | None) -> ClientQueueLimits:
    """Return the limits of a client's queue, given the first rule that matches the client.

    The core applies them, and manage/editing/backlog_guard.py compares them before the settings are changed.
    """
    if rule is None or not rule.application:
        return ClientQueueLimits(0, 0, limits.device_limit, limits.device_ttl_s)
    max_bytes = limits.app_max_bytes if rule.max_bytes == UNSET else rule.max_bytes
    max_age_s = limits.app_max_age_s if rule.max_age_s == UNSET else rule.max_age_s
    return ClientQueueLimits(max_bytes, max_age_s, 0, 0)


def has_logins(limits: Limits) -> bool:
    """Tell whether the gateway can verify any user name."""
    return limits.users.passwords is not None or limits.users.certificates or len(limits.realms) > 0


def is_client_id_enough(limits: Limits) -> bool:
    """Tell whether a client with a collector's client id counts as that collector: no login or rule says otherwise."""
    return not has_logins(limits) and limits.acl is None


def users_of(limits: Limits, realm: int) -> Users:
    found = limits.realms.get(realm)
    return limits.former_users.get(realm, limits.users) if found is None else found.users
