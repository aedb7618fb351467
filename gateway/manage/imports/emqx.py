"""Map EMQX's settings, by dotted key, to Forebay's."""

from typing import Final

from gateway.broker.imports.table import Mapped, Row, SourceBroker, Unmapped, ValueParser
from gateway.manage.imports.readings import Bytes, Duration, Factor, Flag, Integer, Priorities, Word

MAPS: Final = frozenset({"mqtt.mqueue_priorities"})
"""Keys whose value is a table of its own, not a group of settings."""

_STANDARD: Final = "Forebay follows the MQTT standard; this is not configurable"
_SHED: Final = "memory is bounded by limits on each queue, connections are not shed"
_UNTIL_ACKNOWLEDGED: Final = "a durable group always keeps each message until a member acknowledges it"
_QUEUES: Final = "use a persistent session or a shared subscription instead of a declared queue or stream"


def _same(key: str, reading: ValueParser, differs: str = "") -> Row:
    """Map a setting that has the same name in EMQX and Forebay."""
    return Mapped(key, key, reading, differs)


_MAPPED: Final[tuple[Row, ...]] = (
    _same("mqtt.max_inflight", Integer(1, 65535)),
    _same(
        "mqtt.max_mqueue_len",
        Integer(0, 2**31 - 1, off="unlimited", words={"infinity": "unlimited"}),
        "applies only to non-persistent sessions; persistent ones queue on disk, bounded by store.max_bytes "
        "(mqtt.persistent-session.device.persisted-messages.limit drops by count)",
    ),
    _same("mqtt.mqueue_store_qos0", Flag()),
    Mapped(
        "mqtt.mqueue_store_qos0",
        "mqtt.mqueue_store_qos0_persistent",
        Flag(),
        "Forebay has a separate setting for persistent sessions, which writes their QoS 0 messages to disk",
    ),
    _same(
        "mqtt.mqueue_priorities",
        Priorities(),
        "Forebay treats a name with + or # as a filter; in EMQX it is a literal topic that never matches",
    ),
    _same("mqtt.mqueue_default_priority", Word("lowest", "highest")),
    _same(
        "mqtt.retry_interval",
        Duration({"infinity": "never"}),
        "only 3.1.1 clients get retransmissions on the same connection; MQTT 5.0 forbids them",
    ),
    Mapped(
        "mqtt.max_awaiting_rel",
        "mqtt.receive_maximum",
        Integer(0, 2**31 - 1, off=65535, words={"infinity": 65535}),
        "it counts incoming QoS 1 as well as QoS 2, and applies backpressure instead of disconnecting",
    ),
    _same(
        "mqtt.await_rel_timeout",
        Duration({"infinity": "never"}),
        "if unset, an incoming QoS 2 packet id is kept until its PUBREL, as exactly-once delivery requires",
    ),
    _same("mqtt.max_subscriptions", Integer(1, 2**31 - 1, words={"infinity": 2**31 - 1})),
    Mapped(
        "delayed.max_delayed_messages",
        "delayed.max_messages",
        Integer(0, 2**31 - 1, off="unlimited"),
        "Forebay rejects excess messages, EMQX acknowledges and drops them; delayed.max_bytes also applies",
    ),
    _same("flapping_detect.enable", Flag()),
    _same(
        "flapping_detect.max_count",
        Integer(1, 10_000),
        "Forebay counts accepted connections, EMQX counts disconnections",
    ),
    _same("flapping_detect.window_time", Duration({"disabled": "1m"})),
    _same("flapping_detect.ban_time", Duration()),
    _same("mqtt.upgrade_qos", Flag()),
    _same("mqtt.session_expiry_interval", Duration()),
    _same("mqtt.max_session_expiry_interval", Duration({"infinity": "never"})),
    _same("mqtt.message_expiry_interval", Duration({"infinity": "never"})),
    _same("mqtt.max_packet_size", Bytes()),
    _same("mqtt.max_topic_levels", Integer(1, 65535)),
    _same("mqtt.max_topic_alias", Integer(0, 65535)),
    _same("mqtt.max_clientid_len", Integer(23, 65535)),
    _same("mqtt.keepalive_multiplier", Factor()),
    _same("mqtt.server_keepalive", Integer(1, 65535, words={"disabled": 0})),
    Mapped("mqtt.idle_timeout", "mqtt.connect_timeout", Duration({"infinity": "never"})),
    Mapped(
        "mqtt.shared_subscription_strategy",
        "mqtt.shared_subscription_strategy",
        Word(
            "random",
            "round_robin",
            "round_robin_per_group",
            "sticky",
            "local",
            "hash",
            "hash_topic",
            "hash_clientid",
        ),
        "the member is chosen per group, not per publisher",
        same=("hash_topic",),
    ),
)

_WITHOUT: Final[tuple[Row, ...]] = (
    Unmapped(
        "mqtt.keepalive_check_interval", "each connection has its own keep alive deadline; there is no periodic check"
    ),
    Unmapped("mqtt.shared_subscription_initial_sticky_pick", "the first member of a sticky group is not configurable"),
    Unmapped("mqtt.shared_dispatch_ack_enabled", _UNTIL_ACKNOWLEDGED),
    Unmapped("broker.shared_dispatch_ack_enabled", _UNTIL_ACKNOWLEDGED),
    Unmapped("mqtt.exclusive_subscription", "$exclusive/ is not supported"),
    Unmapped(
        "mqtt.ignore_loop_deliver",
        "3.1.1 clients receive their own messages, as the standard requires; 5.0 has No Local",
    ),
    Unmapped("mqtt.strict_mode", "packets are always checked in full"),
    Unmapped(
        "mqtt.limiter.*",
        "EMQX has rates without a time span: see mqtt.rate-limits.incoming-publish.client-config and connection_rate",
    ),
    Unmapped("limiter.*", "see mqtt.rate-limits.incoming-publish.client-config and connection_rate"),
    Unmapped("mqtt.*", _STANDARD),
    Unmapped("zones.*", "there is one set of settings for all listeners"),
    Unmapped("force_shutdown.*", _SHED),
    Unmapped("overload_protection.*", _SHED),
    Unmapped("banned.*", "bans are not imported: see forebay user ban"),
    Unmapped("delayed.enable", "$delayed/ topics are always enabled"),
    Unmapped("durable_sessions.*", "every persistent session is durable, within store.max_bytes"),
    Unmapped("durable_storage.*", "every persistent session is durable, within store.max_bytes"),
    Unmapped("conn_congestion.*", "there is no alarm for a congested connection"),
    Unmapped("listeners.*", "listeners are not imported: see listen, listeners.tls and tls.cert"),
    Unmapped("bridges.*", "bridges are not imported"),
    Unmapped("connectors.*", "bridges are not imported"),
    Unmapped("actions.*", "bridges are not imported"),
    Unmapped("sources.*", "bridges are not imported"),
    Unmapped("resource_opts.*", "bridges are not imported"),
    Unmapped("mq.*", _QUEUES),
    Unmapped("queues.*", _QUEUES),
    Unmapped("streams.*", _QUEUES),
    Unmapped("authentication*", "users are not imported: see forebay user, password_file and allow_anonymous"),
    Unmapped("authorization.*", "access rules are not imported: see acl and forebay acl"),
    Unmapped("node.*", "Forebay is one process and has no cluster nodes"),
    Unmapped("cluster.*", "Forebay is one process and has no cluster nodes"),
    Unmapped("log.*", "see log.level"),
    Unmapped("dashboard.*", "see forebay status"),
    Unmapped("sys_topics.*", "see sys_interval"),
    Unmapped("retainer.*", "retained messages are kept on disk, within store.max_bytes"),
)

EMQX: Final = SourceBroker("EMQX", _MAPPED + _WITHOUT)
