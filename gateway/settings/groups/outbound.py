"""Outbound delivery settings (docs/reference/delivery.md). The three delivery paths use TBMQ's names and defaults;
priorities and retransmission use EMQX's.
"""

from gateway.settings.entry import group, setting
from gateway.settings.kinds import Boolean, Choice, Duration, Integer, Priorities, Size


@group("Outbound delivery")
class OutboundSettings:
    mqtt_write_and_flush: bool = setting(
        "mqtt.write-and-flush",
        Boolean(),
        True,
        "Direct path: flush each message immediately; false = coalesce writes.",
        "write_and_flush",
        "MQTT_MSG_WRITE_AND_FLUSH",
    )
    mqtt_buffered_msg_count: int = setting(
        "mqtt.buffered-msg-count",
        Integer(0, 2**31 - 1),
        5,
        "Direct path: messages to buffer per flush; 0 or 1 = no buffering.",
        "buffered_msg_count",
        "MQTT_BUFFERED_MSG_COUNT",
    )
    mqtt_persistent_session_device_persisted_messages_write_and_flush: bool = setting(
        "mqtt.persistent-session.device.persisted-messages.write-and-flush",
        Boolean(),
        True,
        "Persistent DEVICE sessions: flush each message immediately; false = coalesce writes.",
        "device_write_and_flush",
        "MQTT_PERSISTENT_MSG_WRITE_AND_FLUSH",
    )
    mqtt_persistent_session_device_persisted_messages_buffered_msg_count: int = setting(
        "mqtt.persistent-session.device.persisted-messages.buffered-msg-count",
        Integer(0, 2**31 - 1),
        5,
        "Persistent DEVICE sessions: messages to buffer per flush; 0 or 1 = no buffering.",
        "device_buffered_msg_count",
        "MQTT_PERSISTENT_BUFFERED_MSG_COUNT",
    )
    mqtt_persistent_session_device_persisted_messages_limit: int = setting(
        "mqtt.persistent-session.device.persisted-messages.limit",
        Integer(0, 2**31 - 1, {"unlimited": 0}),
        "unlimited",
        "Deliver only this many of the newest messages queued for a DEVICE. Older ones are dropped at delivery time.",
        "device_limit",
        "MQTT_PERSISTENT_SESSION_DEVICE_PERSISTED_MESSAGES_LIMIT",
    )
    mqtt_persistent_session_device_persisted_messages_ttl: int = setting(
        "mqtt.persistent-session.device.persisted-messages.ttl",
        Duration(0, words={"never": 0}),
        "never",
        "Expiry of messages queued for a DEVICE, unless they have their own.",
        "device_ttl_s",
        "MQTT_PERSISTENT_SESSION_DEVICE_PERSISTED_MESSAGES_TTL",
    )
    mqtt_persistent_session_app_persisted_messages_write_and_flush: bool = setting(
        "mqtt.persistent-session.app.persisted-messages.write-and-flush",
        Boolean(),
        False,
        "No effect; accepted for TBMQ compatibility. APPLICATION sessions are flushed once per batch.",
        "app_write_and_flush",
        "MQTT_APP_MSG_WRITE_AND_FLUSH",
    )
    mqtt_persistent_session_app_persisted_messages_buffered_msg_count: int = setting(
        "mqtt.persistent-session.app.persisted-messages.buffered-msg-count",
        Integer(0, 2**31 - 1),
        10,
        "No effect; accepted for TBMQ compatibility.",
        "app_buffered_msg_count",
        "MQTT_APP_BUFFERED_MSG_COUNT",
    )
    mqtt_buffered_delivery_session_cache_max_size: int = setting(
        "mqtt.buffered-delivery.session-cache-max-size",
        Integer(0, 2**31 - 1),
        10_000,
        "Maximum connections with buffered writes. Beyond it the least recently written ones are flushed.",
        "flush_cache_max",
        "MQTT_BUFFERED_CACHE_MAX_SIZE",
    )
    mqtt_buffered_delivery_session_cache_expiration_ms: int = setting(
        "mqtt.buffered-delivery.session-cache-expiration-ms",
        Integer(1, 2**31 - 1),
        300_000,
        "Idle time in ms after which a connection is flushed and leaves the buffered delivery cache.",
        "flush_cache_expiration_ms",
        "MQTT_BUFFERED_CACHE_EXPIRY_MS",
    )
    mqtt_buffered_delivery_scheduler_execution_interval_ms: int = setting(
        "mqtt.buffered-delivery.scheduler-execution-interval-ms",
        Integer(1, 2**31 - 1),
        100,
        "Interval in ms between checks for buffered messages to flush.",
        "flush_interval_ms",
        "MQTT_BUFFERED_SCHEDULER_INTERVAL_MS",
    )
    mqtt_buffered_delivery_idle_session_flush_timeout_ms: int = setting(
        "mqtt.buffered-delivery.idle-session-flush-timeout-ms",
        Integer(0, 2**31 - 1),
        200,
        "The periodic check flushes a connection whose last flush is older than this, in ms.",
        "flush_idle_ms",
        "MQTT_BUFFERED_IDLE_FLUSH_MS",
    )
    mqtt_mqueue_priorities: list[tuple[str, int]] = setting(
        "mqtt.mqueue_priorities",
        Priorities(),
        {},
        "Priority queues by topic or filter, highest number first. An exact topic takes precedence, then the first "
        "matching filter.",
        "mqueue_priorities",
    )
    mqtt_mqueue_default_priority: str = setting(
        "mqtt.mqueue_default_priority",
        Choice("lowest", "highest"),
        "lowest",
        "Priority of topics that are not in mqtt.mqueue_priorities.",
        "mqueue_default_priority",
    )
    mqtt_max_waiting_bytes: int = setting(
        "mqtt.max_waiting_bytes",
        Size(words={"unlimited": 0}),
        "256MiB",
        "RAM for all slow clients together: in-memory queues, output buffers and inflight messages. Caches and input "
        "buffers are sized from it too.",
        "waiting_bytes_max",
    )
    mqtt_max_retained_bytes: int = setting(
        "mqtt.max_retained_bytes",
        Size(words={"unlimited": 0}),
        "512MiB",
        "RAM for retained messages, about 1 KiB per topic plus the payload. Beyond it new topics are refused.",
        "retained_bytes_max",
    )
    mqtt_max_subscriptions: int = setting(
        "mqtt.max_subscriptions",
        Integer(1, 2**31 - 1),
        50_000,
        "Maximum subscriptions per client. Further ones are refused in the SUBACK.",
        "max_subscriptions",
    )
    delayed_max_messages: int = setting(
        "delayed.max_messages",
        Integer(1, 2**31 - 1, {"unlimited": 0}),
        100_000,
        "Maximum pending $delayed/ messages. Further ones are refused.",
        "delayed_messages_max",
    )
    delayed_max_bytes: int = setting(
        "delayed.max_bytes",
        Size(1, words={"unlimited": 0}),
        "64MiB",
        "Maximum size of pending $delayed/ messages, on disk and in RAM.",
        "delayed_bytes_max",
    )
    mqtt_retry_interval: int = setting(
        "mqtt.retry_interval",
        Duration(1, 86400, {"never": 0}, ms=True),
        "never",
        "Retransmission interval for unacknowledged messages to 3.1 and 3.1.1 clients. MQTT 5.0 forbids this.",
        "retry_ms",
    )
    mqtt_await_rel_timeout: int = setting(
        "mqtt.await_rel_timeout",
        Duration(1, 86400, {"never": 0}, ms=True),
        "never",
        "Time to wait for a PUBREL before freeing an incoming QoS 2 packet id. The message may then be duplicated.",
        "await_rel_ms",
    )
