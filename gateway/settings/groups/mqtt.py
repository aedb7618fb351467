"""The protocol limits, and the settings of sessions and their queues."""

from gateway.core.base.limits import (
    DROP_NEWEST,
    DROP_OLDEST,
    HASH_TOPIC,
    LEAST_INFLIGHT,
    NEVER,
    PUSH_BACK,
    ROUND_ROBIN,
    STICKY,
    ClientRule,
)
from gateway.settings.client_types import ClientTypes
from gateway.settings.entry import group, setting
from gateway.settings.kinds import (
    Boolean,
    Choice,
    Duration,
    Expiries,
    Integer,
    Ratio,
    Size,
)

POLICIES = {"drop_oldest": DROP_OLDEST, "drop_newest": DROP_NEWEST, "push_back": PUSH_BACK}
STRATEGIES = {
    "round_robin": ROUND_ROBIN,
    "least_inflight": LEAST_INFLIGHT,
    "hash_topic": HASH_TOPIC,
    "sticky": STICKY,
}
_UNLIMITED = {"unlimited": 0}
_FOREVER = {"never": NEVER}


@group("MQTT limits and sessions")
class MqttSettings:
    mqtt_max_inflight: int = setting(
        "mqtt.max_inflight",
        Integer(1, 65535),
        32,
        "Maximum unacknowledged outgoing QoS 1 and 2 messages per client. The client's Receive Maximum can lower it.",
        "max_inflight",
    )
    mqtt_receive_maximum: int = setting(
        "mqtt.receive_maximum",
        Integer(1, 65535),
        1000,
        "Maximum unacknowledged incoming QoS 1 and 2 messages per client.",
        "receive_maximum",
    )
    mqtt_max_packet_size: int = setting(
        "mqtt.max_packet_size",
        Size(128, 268_435_460),
        "1MiB",
        "Largest packet that a client may send.",
        "max_packet_bytes",
    )
    mqtt_max_topic_levels: int = setting(
        "mqtt.max_topic_levels", Integer(1, 65535), 128, "Maximum levels in a topic or filter.", "max_topic_levels"
    )
    mqtt_max_clientid_len: int = setting(
        "mqtt.max_clientid_len",
        Integer(23, 65535),
        65535,
        "Maximum length of a client id, in characters.",
        "max_clientid_chars",
    )
    mqtt_max_topic_alias: int = setting(
        "mqtt.max_topic_alias",
        Integer(0, 65535),
        10,
        "Topic aliases that a client may set, 0 = none.",
        "max_topic_alias",
    )
    mqtt_max_mqueue_len: int = setting(
        "mqtt.max_mqueue_len",
        Integer(0, 2**31, _UNLIMITED),
        1000,
        "Maximum messages queued for a non-persistent session. Persistent sessions queue on disk.",
        "max_mqueue_len",
    )
    mqtt_max_mqueue_bytes: int = setting(
        "mqtt.max_mqueue_bytes",
        Size(words=_UNLIMITED),
        "64MiB",
        "Maximum bytes queued for a non-persistent session.",
        "max_mqueue_bytes",
    )
    mqtt_mqueue_store_qos0: bool = setting(
        "mqtt.mqueue_store_qos0",
        Boolean(),
        True,
        "Queue QoS 0 messages for slow clients with non-persistent sessions.",
        "mqueue_store_qos0",
    )
    mqtt_mqueue_store_qos0_persistent: bool = setting(
        "mqtt.mqueue_store_qos0_persistent",
        Boolean(),
        False,
        "Queue QoS 0 messages for persistent sessions too.",
        "mqueue_store_qos0_persistent",
    )
    mqtt_mqueue_policy: str = setting(
        "mqtt.mqueue_policy",
        Choice(*POLICIES),
        "drop_oldest",
        'Policy for a full queue: "drop_oldest" (QoS 0 first), "drop_newest" or "push_back" (backpressure).',
        "mqueue_policy",
    )
    mqtt_upgrade_qos: bool = setting(
        "mqtt.upgrade_qos",
        Boolean(),
        False,
        "Deliver at the higher of publish and subscription QoS instead of the lower.",
        "upgrade_qos",
    )
    mqtt_session_expiry_interval: int = setting(
        "mqtt.session_expiry_interval",
        Duration(1, words=_FOREVER),
        "never",
        "Session expiry interval for persistent sessions of 3.1 and 3.1.1 clients.",
        "session_expiry_s",
    )
    mqtt_max_session_expiry_interval: int = setting(
        "mqtt.max_session_expiry_interval",
        Duration(1, words=_FOREVER),
        "never",
        "Maximum session expiry interval granted to 5.0 clients.",
        "max_session_expiry_s",
    )
    mqtt_message_expiry_interval: int = setting(
        "mqtt.message_expiry_interval",
        Duration(words={"never": 0}),
        "never",
        "Default expiry for messages without their own.",
        "message_expiry_s",
    )
    mqtt_server_keepalive: int = setting(
        "mqtt.server_keepalive",
        Duration(0, 65535),
        0,
        "Keep alive forced on 5.0 clients; 0 = the client's own.",
        "server_keep_alive_s",
    )
    mqtt_max_keepalive: int = setting(
        "mqtt.max_keepalive",
        Duration(1, 65535, _UNLIMITED),
        "unlimited",
        "Longest keep alive. A 5.0 client that asks for more, or for none, gets this value; older clients are refused.",
        "max_keep_alive_s",
    )
    mqtt_keepalive_multiplier: int = setting(
        "mqtt.keepalive_multiplier",
        Ratio(1, 10),
        1.5,
        "Close a connection after this many keep alive intervals without a packet.",
        "keepalive_percent",
    )
    mqtt_connect_timeout: int = setting(
        "mqtt.connect_timeout",
        Duration(0.1, 3600, ms=True),
        "10s",
        "Time allowed for a new connection to send CONNECT. The TLS and WebSocket handshakes each get as long, and at "
        "least 10 s.",
        "connect_timeout_ms",
    )
    mqtt_max_connections: int = setting(
        "mqtt.max_connections",
        Integer(0, 2**31, _UNLIMITED),
        "unlimited",
        "Maximum concurrent connections.",
        "max_connections",
    )
    min_session_expiry: list[tuple[str, int]] = setting(
        "min_session_expiry",
        Expiries(),
        [],
        "Minimum session expiry by client id pattern, for collectors that cannot request one. The first match applies.",
        "min_session_expiry",
    )
    mqtt_shared_subscription_strategy: str = setting(
        "mqtt.shared_subscription_strategy",
        Choice(*STRATEGIES),
        "round_robin",
        "How a shared subscription picks a member: in turn, fewest inflight messages, by topic hash, or the same one "
        "while it is connected.",
        "shared_strategy",
    )
    client_type: list[ClientRule] = setting(
        "client_type",
        ClientTypes(),
        [],
        "Rules that assign clients the type APPLICATION or DEVICE (default). The first match applies "
        "(docs/reference/delivery.md).",
        "client_types",
    )
