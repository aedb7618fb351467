"""Map TBMQ's settings, by key and environment variable, to Forebay's."""

import dataclasses
from typing import Final

from gateway.broker.imports.table import Mapped, Row, SourceBroker, Unmapped, ValueParser
from gateway.manage.imports.readings import Flag, Hosts, Integer, Literal, Property, RateList, Rates, Word

_COUNT: Final = 2**31 - 1  # the largest Java int
_DEVICE: Final = "mqtt.persistent-session.device.persisted-messages."
_APP: Final = "mqtt.persistent-session.app.persisted-messages."
_PACE: Final = "mqtt.rate-limits.application-persisted-messages."
_TOPIC: Final = "queue.kafka.application-persisted-msg.topic-properties"
_PAYLOAD: Final = "one limit for all listeners, on the whole packet; TBMQ's largest limit is used"
_RATES: Final = "Forebay applies backpressure above the limit; TBMQ drops messages or disconnects"
_CONSUMER: Final = "queue.kafka.application-persisted-msg.additional-consumer-config"
_PACKS: Final = "messages are acknowledged individually, not by pack, and redelivered when the client reconnects"
_KAFKA: Final = "messages are in Forebay's own store, bounded by store.max_bytes; APPLICATIONs may have theirs in Kafka"
_ENGINE: Final = 'applies only with application_log.engine = "kafka": Forebay needs no Kafka'
_SHARED: Final = "shared subscriptions are queued in the store, so their filters never become Kafka topic names"
_NAMES: Final = "a client id that is not a valid Kafka topic name is always hashed"


def _same(key: str, env: str, reading: ValueParser, differs: str = "") -> Row:
    """Map a setting that has the same name in TBMQ and Forebay."""
    return Mapped(key, key, reading, differs, env)


def _with_variable(row: Row) -> Row:
    """Unless a row names another, its environment variable is its key in capitals."""
    return dataclasses.replace(row, env=row.env or row.key.upper().replace(".", "_").replace("-", "_"))


def _of_topic(target: str, reading: Property, differs: str) -> Row:
    return Mapped(_TOPIC, target, reading, differs, "TB_KAFKA_APP_PERSISTED_MSG_TOPIC_PROPERTIES")


def _payload(transport: str) -> Row:
    key, env = f"listener.{transport}.netty.max_payload_size", f"{transport.upper()}_NETTY_MAX_PAYLOAD_SIZE"
    return Mapped(key, "mqtt.max_packet_size", Integer(1, _COUNT), _PAYLOAD, env, largest=True)


_DELIVERY: Final[tuple[Row, ...]] = (
    _same("mqtt.write-and-flush", "MQTT_MSG_WRITE_AND_FLUSH", Flag()),
    _same("mqtt.buffered-msg-count", "MQTT_BUFFERED_MSG_COUNT", Integer(0, _COUNT)),
    _same(_DEVICE + "write-and-flush", "MQTT_PERSISTENT_MSG_WRITE_AND_FLUSH", Flag()),
    _same(_DEVICE + "buffered-msg-count", "MQTT_PERSISTENT_BUFFERED_MSG_COUNT", Integer(0, _COUNT)),
    _same(_APP + "write-and-flush", "MQTT_APP_MSG_WRITE_AND_FLUSH", Flag()),
    _same(_APP + "buffered-msg-count", "MQTT_APP_BUFFERED_MSG_COUNT", Integer(0, _COUNT)),
    _same("mqtt.buffered-delivery.session-cache-max-size", "MQTT_BUFFERED_CACHE_MAX_SIZE", Integer(0, _COUNT)),
    _same("mqtt.buffered-delivery.session-cache-expiration-ms", "MQTT_BUFFERED_CACHE_EXPIRY_MS", Integer(0, _COUNT)),
    _same(
        "mqtt.buffered-delivery.scheduler-execution-interval-ms",
        "MQTT_BUFFERED_SCHEDULER_INTERVAL_MS",
        Integer(1, _COUNT),
    ),
    _same("mqtt.buffered-delivery.idle-session-flush-timeout-ms", "MQTT_BUFFERED_IDLE_FLUSH_MS", Integer(0, _COUNT)),
    _same(
        _DEVICE + "limit",
        "MQTT_PERSISTENT_SESSION_DEVICE_PERSISTED_MESSAGES_LIMIT",
        Integer(0, 65535, off="unlimited"),
        "if set, the oldest messages are dropped as in TBMQ; otherwise nothing is dropped by count, but by default a "
        "full store (store.max_bytes) evicts the oldest messages of its largest queues (store.when_full)",
    ),
    _same(
        _DEVICE + "ttl",
        "MQTT_PERSISTENT_SESSION_DEVICE_PERSISTED_MESSAGES_TTL",
        Integer(None, off="never"),
        "if set, messages are dropped by age as in TBMQ; otherwise they stay until delivered",
    ),
)

_MQTT: Final[tuple[Row, ...]] = (
    Mapped(
        "mqtt.max-in-flight-msgs",
        "mqtt.receive_maximum",
        Integer(1, _COUNT),
        "TBMQ disconnects above it; Forebay announces it to 5.0 clients and pauses reads from 3.1.1 clients",
    ),
    Mapped(
        "mqtt.flow-control.mqtt3x-receive-max",
        "mqtt.max_inflight",
        Integer(1, 65535),
        "it bounds 5.0 clients too, when their Receive Maximum is higher",
        "MQTT_FLOW_CONTROL_MQTT_3X_RECEIVE_MAX",
    ),
    Mapped(
        "mqtt.flow-control.delayed-queue-max-size",
        "mqtt.max_mqueue_len",
        Integer(0, _COUNT),
        'a full queue drops the oldest, QoS 0 first, TBMQ the newest (mqtt.mqueue_policy = "drop_newest" does that)',
    ),
    Mapped("mqtt.client-session-expiry.max-expiry-interval", "mqtt.max_session_expiry_interval", Integer(0, 2**32 - 1)),
    Mapped(
        "mqtt.client-session-expiry.ttl",
        "mqtt.session_expiry_interval",
        Integer(None, off="never"),
        "only for 3.1 and 3.1.1 clients: the session of a 5.0 client without an expiry ends with its connection",
    ),
    Mapped("mqtt.topic.max-segments-count", "mqtt.max_topic_levels", Integer(0, 65535, off=65535)),
    Mapped("mqtt.topic.alias-max", "mqtt.max_topic_alias", Integer(0, 65535)),
    Mapped(
        "mqtt.shared-subscriptions.processing-type",
        "mqtt.shared_subscription_strategy",
        Word("ROUND_ROBIN", small=True),
    ),
    Mapped(
        "mqtt.sessions-limit",
        "mqtt.max_connections",
        Integer(0, _COUNT, off="unlimited"),
        "Forebay counts connections; TBMQ counts the cluster's sessions, including offline ones",
    ),
    _payload("tcp"),
    _payload("ssl"),
    _payload("ws"),
    _payload("wss"),
)

_INCOMING: Final[tuple[Row, ...]] = (
    _same("mqtt.rate-limits.total.enabled", "MQTT_TOTAL_RATE_LIMITS_ENABLED", Flag()),
    _same(
        "mqtt.rate-limits.total.config",
        "MQTT_TOTAL_RATE_LIMITS_CONFIG",
        RateList(),
        "Forebay counts incoming messages; TBMQ also counts outgoing ones",
    ),
    _same("mqtt.rate-limits.incoming-publish.enabled", "MQTT_INCOMING_RATE_LIMITS_ENABLED", Flag()),
    _same(
        "mqtt.rate-limits.incoming-publish.client-config", "MQTT_INCOMING_RATE_LIMITS_CLIENT_CONFIG", RateList(), _RATES
    ),
)

_LOG: Final[tuple[Row, ...]] = (
    _of_topic(
        "application_log.max_bytes",
        Property("retention.bytes", "", "unlimited"),
        "it limits unread messages; read ones are deleted unless application_log.keep_bytes retains them",
    ),
    _of_topic(
        "application_log.max_age",
        Property("retention.ms", "ms", "never"),
        "it limits unread messages only, except in Kafka",
    ),
    _of_topic("application_log.kafka.replication", Property("replication.factor", "", "cluster"), _ENGINE),
    Mapped(
        _CONSUMER,
        "application_log.kafka.pack",
        Property("max.poll.records", "", 200),
        _ENGINE,
        "TB_KAFKA_APP_PERSISTED_MSG_ADDITIONAL_CONSUMER_CONFIG",
    ),
    Mapped("queue.kafka.bootstrap.servers", "application_log.kafka.servers", Hosts(), _ENGINE, "TB_KAFKA_SERVERS"),
    Mapped("queue.kafka.kafka-prefix", "application_log.kafka.prefix", Literal(), _ENGINE, "TB_KAFKA_PREFIX"),
    Unmapped(
        "queue.kafka.enable-topic-deletion",
        "the topic of an APPLICATION is deleted when its session ends",
        "TB_KAFKA_ENABLE_TOPIC_DELETION",
    ),
    Unmapped(
        _PACE + "enabled",
        "setting a rate enables the limit: see application_log.drain_rate",
        "MQTT_APPLICATION_PERSISTED_MSGS_RATE_LIMITS_ENABLED",
    ),
    Mapped(
        _PACE + "client-config",
        "application_log.drain_rate",
        Rates(),
        "one rate, the lowest of TBMQ's limits; it applies only while a backlog drains",
        "MQTT_APPLICATION_PERSISTED_MSGS_RATE_LIMITS_CLIENT_CONFIG",
        switch=(_PACE + "enabled", "MQTT_APPLICATION_PERSISTED_MSGS_RATE_LIMITS_ENABLED"),
    ),
)

_WITHOUT: Final[tuple[Row, ...]] = (
    Unmapped("mqtt.flow-control.enabled", "the inflight window always applies (mqtt.max_inflight)"),
    Unmapped(
        "mqtt.flow-control.timeout",
        "no thread sleeps between deliveries: an acknowledgement releases the next message at once",
    ),
    Unmapped("mqtt.flow-control.ttl", "messages behind a full window are bounded by number and bytes, not by age"),
    Unmapped(
        "mqtt.pre-connect-queue.max-size",
        "nothing is queued before CONNACK: reads from the connection are paused until then",
    ),
    Unmapped(
        "mqtt.keep-alive.max-keep-alive",
        "there is no upper bound; mqtt.server_keepalive would force one value on all 5.0 clients, lower ones too",
        "MQTT_KEEP_ALIVE_MAX_KEEP_ALIVE_SEC",
    ),
    Unmapped(
        "mqtt.keep-alive.monitoring-delay-ms",
        "each connection has its own keep alive deadline; there is no periodic check",
    ),
    Unmapped("mqtt.client-session-expiry.cron", "each session expires at its own deadline; there is no periodic sweep"),
    Unmapped(
        "mqtt.topic.min-length-for-alias-replacement", "topics of any length get an alias if the client accepts aliases"
    ),
    Unmapped("mqtt.application-clients-limit", "the number of APPLICATION clients has no limit of its own"),
    Unmapped("mqtt.retransmission.*", "messages are redelivered on reconnect, not on the same connection"),
    Unmapped(
        "mqtt.version-3-1.max-client-id-length",
        "mqtt.max_clientid_len applies to every MQTT version",
        "MQTT_3_1_MAX_CLIENT_ID_LENGTH",
    ),
    Unmapped("mqtt.*", "Forebay has no such feature"),
    Unmapped("mqtt.rate-limits.total.*", "the limit has no schedule of its own", "MQTT_TOTAL_RATE_LIMITS_*"),
    Unmapped("mqtt.rate-limits.*", "Forebay has no such rate limit"),
    Unmapped(
        "mqtt.rate-limits.outgoing-publish.*",
        "outgoing messages have no rate limit: the inflight window and queue bound a slow subscriber",
        "MQTT_OUTGOING_RATE_LIMITS_*",
    ),
    Unmapped(
        "mqtt.rate-limits.device-persisted-messages.*",
        "TBMQ drops messages above this rate; Forebay stores them within store.max_bytes",
        "MQTT_DEVICE_PERSISTED_MSGS_RATE_LIMITS_*",
    ),
    Unmapped(
        "listener.write_buffer_high_water_mark",
        "the congestion thresholds are not configurable",
        "NETTY_WRITE_BUFFER_HIGH_WATER_MARK",
    ),
    Unmapped(
        "listener.write_buffer_low_water_mark",
        "the congestion thresholds are not configurable",
        "NETTY_WRITE_BUFFER_LOW_WATER_MARK",
    ),
    Unmapped("listener.*", "listeners are not imported: see listen, listeners.tls and tls.cert"),
    Unmapped("queue.application-persisted-msg.*", _PACKS, "TB_APP_PERSISTED_MSG_*"),
    Unmapped(
        "queue.application-persisted-msg.client-id-validation", _NAMES, "TB_APP_PERSISTED_MSG_CLIENT_ID_VALIDATION"
    ),
    Unmapped(
        "queue.application-persisted-msg.shared-topic-validation",
        _SHARED,
        "TB_APP_PERSISTED_MSG_SHARED_TOPIC_VALIDATION",
    ),
    Unmapped("queue.device-persisted-msg.*", _PACKS, "TB_DEVICE_PERSISTED_MSG_*"),
    Unmapped("queue.msg-all.*", _KAFKA, "TB_MSG_ALL_*"),
    Unmapped("queue.kafka.*", _KAFKA, "TB_KAFKA_*"),
    Unmapped("queue.*", _KAFKA),
    Unmapped("lettuce.*", "Forebay needs no Redis: messages are in its own store", "REDIS_*"),
    Unmapped("actors.*", "Forebay has no actors: one event loop and one writer"),
    Unmapped("security.*", "users are not imported: see forebay user, password_file and allow_anonymous"),
    Unmapped("sql.*", "Forebay needs no PostgreSQL"),
    Unmapped("spring.*", "Forebay needs no PostgreSQL"),
    Unmapped("blocked-client.*", "bans are not imported: see forebay user ban"),
    Unmapped("stats.*", "statistics are in forebay status and under $SYS (sys_interval)"),
    Unmapped("management.*", "statistics are in forebay status and under $SYS (sys_interval)", "METRICS_*"),
    Unmapped("historical-data-report.*", "Forebay stores no historical statistics", "HISTORICAL_DATA_*"),
)

TBMQ: Final = SourceBroker("TBMQ", [_with_variable(row) for row in _DELIVERY + _MQTT + _INCOMING + _LOG + _WITHOUT])
