"""Outbound delivery settings (docs/reference/delivery.md). The three delivery paths use TBMQ's names and defaults;
priorities and retransmission use EMQX's.
"""

from gateway.common.settings.entry import core_setting, group
from gateway.common.settings.kinds import Boolean, Choice, Duration, Integer, Priorities, Size


@group("Outbound delivery")
class OutboundSettings:
    mqtt_write_and_flush: bool = core_setting(
        "mqtt.write-and-flush",
        Boolean(),
        "write_and_flush",
        "Direct path: flush each message immediately; false = coalesce writes.",
        "MQTT_MSG_WRITE_AND_FLUSH",
    )
    mqtt_buffered_msg_count: int = core_setting(
        "mqtt.buffered-msg-count",
        Integer(0, 2**31 - 1),
        "buffered_msg_count",
        "Direct path: messages to buffer per flush; 0 or 1 = no buffering.",
        "MQTT_BUFFERED_MSG_COUNT",
    )
    mqtt_persistent_session_device_persisted_messages_write_and_flush: bool = core_setting(
        "mqtt.persistent-session.device.persisted-messages.write-and-flush",
        Boolean(),
        "device_write_and_flush",
        "Persistent DEVICE sessions: flush each message immediately, apart from upgraded QoS 0; false = coalesce "
        "writes.",
        "MQTT_PERSISTENT_MSG_WRITE_AND_FLUSH",
    )
    mqtt_persistent_session_device_persisted_messages_buffered_msg_count: int = core_setting(
        "mqtt.persistent-session.device.persisted-messages.buffered-msg-count",
        Integer(0, 2**31 - 1),
        "device_buffered_msg_count",
        "Persistent DEVICE sessions: messages to buffer per flush; 0 or 1 = no buffering.",
        "MQTT_PERSISTENT_BUFFERED_MSG_COUNT",
    )
    mqtt_persistent_session_device_persisted_messages_limit: int = core_setting(
        "mqtt.persistent-session.device.persisted-messages.limit",
        Integer(0, 2**31 - 1, {"unlimited": 0}),
        "device_limit",
        "Deliver only this many of the newest messages queued for a DEVICE. Older ones are dropped at delivery time.",
        "MQTT_PERSISTENT_SESSION_DEVICE_PERSISTED_MESSAGES_LIMIT",
    )
    mqtt_persistent_session_device_persisted_messages_ttl: int = core_setting(
        "mqtt.persistent-session.device.persisted-messages.ttl",
        Duration(0, words={"never": 0}),
        "device_ttl_s",
        "Expiry of messages queued for a DEVICE, unless they have their own.",
        "MQTT_PERSISTENT_SESSION_DEVICE_PERSISTED_MESSAGES_TTL",
    )
    mqtt_persistent_session_app_persisted_messages_write_and_flush: bool = core_setting(
        "mqtt.persistent-session.app.persisted-messages.write-and-flush",
        Boolean(),
        "app_write_and_flush",
        "Persistent sessions: flush upgraded QoS 0, such as Sparkplug data, immediately; false = buffer it for up to "
        "20 ms. Commands never wait.",
        "MQTT_APP_MSG_WRITE_AND_FLUSH",
    )
    mqtt_persistent_session_app_persisted_messages_buffered_msg_count: int = core_setting(
        "mqtt.persistent-session.app.persisted-messages.buffered-msg-count",
        Integer(0, 2**31 - 1),
        "app_buffered_msg_count",
        "Persistent sessions: upgraded QoS 0 messages to buffer per flush.",
        "MQTT_APP_BUFFERED_MSG_COUNT",
    )
    mqtt_buffered_delivery_session_cache_max_size: int = core_setting(
        "mqtt.buffered-delivery.session-cache-max-size",
        Integer(0, 2**31 - 1),
        "flush_cache_max",
        "Maximum connections with buffered writes. Beyond it the least recently written ones are flushed.",
        "MQTT_BUFFERED_CACHE_MAX_SIZE",
    )
    mqtt_buffered_delivery_session_cache_expiration_ms: int = core_setting(
        "mqtt.buffered-delivery.session-cache-expiration-ms",
        Integer(1, 2**31 - 1),
        "flush_cache_expiration_ms",
        "Idle time in ms after which a connection is flushed and leaves the buffered delivery cache.",
        "MQTT_BUFFERED_CACHE_EXPIRY_MS",
    )
    mqtt_buffered_delivery_scheduler_execution_interval_ms: int = core_setting(
        "mqtt.buffered-delivery.scheduler-execution-interval-ms",
        Integer(1, 2**31 - 1),
        "flush_interval_ms",
        "Interval in ms between checks for buffered messages to flush.",
        "MQTT_BUFFERED_SCHEDULER_INTERVAL_MS",
    )
    mqtt_buffered_delivery_idle_session_flush_timeout_ms: int = core_setting(
        "mqtt.buffered-delivery.idle-session-flush-timeout-ms",
        Integer(0, 2**31 - 1),
        "flush_idle_ms",
        "The periodic check flushes a connection whose last flush is older than this, in ms.",
        "MQTT_BUFFERED_IDLE_FLUSH_MS",
    )
    mqtt_mqueue_priorities: list[tuple[str, int]] = core_setting(
        "mqtt.mqueue_priorities",
        Priorities(),
        "mqueue_priorities",
        "Priority queues by topic or filter, highest number first. An exact topic takes precedence, then the first "
        "matching filter.",
    )
    mqtt_mqueue_default_priority: str = core_setting(
        "mqtt.mqueue_default_priority",
        Choice("lowest", "highest"),
        "mqueue_default_priority",
        "Priority of topics that are not in mqtt.mqueue_priorities.",
    )
    mqtt_max_waiting_bytes: int = core_setting(
        "mqtt.max_waiting_bytes",
        Size(words={"unlimited": 0}),
        "waiting_bytes_max",
        "RAM for all slow clients together: in-memory queues, output buffers and inflight messages. Caches and input "
        "buffers are sized from it too.",
    )
    mqtt_max_retained_bytes: int = core_setting(
        "mqtt.max_retained_bytes",
        Size(words={"unlimited": 0}),
        "retained_bytes_max",
        "RAM for retained messages, about 1 KiB per topic plus the payload. Beyond it new topics are refused.",
    )
    mqtt_max_subscriptions: int = core_setting(
        "mqtt.max_subscriptions",
        Integer(1, 2**31 - 1),
        "max_subscriptions",
        "Maximum subscriptions per client. Further ones are refused in the SUBACK.",
    )
    delayed_max_messages: int = core_setting(
        "delayed.max_messages",
        Integer(1, 2**31 - 1, {"unlimited": 0}),
        "delayed_messages_max",
        "Maximum pending $delayed/ messages. Further ones are refused.",
    )
    delayed_max_bytes: int = core_setting(
        "delayed.max_bytes",
        Size(1, words={"unlimited": 0}),
        "delayed_bytes_max",
        "Maximum size of pending $delayed/ messages, on disk and in RAM.",
    )
    mqtt_retry_interval: int = core_setting(
        "mqtt.retry_interval",
        Duration(1, 86400, {"never": 0}, ms=True),
        "retry_ms",
        "Retransmission interval for unacknowledged messages to 3.1 and 3.1.1 clients. MQTT 5.0 forbids this.",
    )
    mqtt_await_rel_timeout: int = core_setting(
        "mqtt.await_rel_timeout",
        Duration(1, 86400, {"never": 0}, ms=True),
        "await_rel_ms",
        "Time to wait for a PUBREL before freeing an incoming QoS 2 packet id. The message may then be duplicated.",
    )
