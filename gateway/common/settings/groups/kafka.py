"""The settings of Kafka as the log engine for APPLICATION clients (docs/advanced/nats-or-kafka.md)."""

import re

from gateway.common.settings.entry import group, setting
from gateway.common.settings.groups.engine import servers
from gateway.common.settings.kinds import Boolean, Choice, Integer
from gateway.common.settings.uplink_kinds import Text


@group("Kafka")
class KafkaSettings:
    application_log_kafka_servers: list[str] = setting(
        "application_log.kafka.servers",
        servers("kafka-1:9092"),
        ["127.0.0.1:9092"],
        "Bootstrap servers of the Kafka or Kafka-compatible cluster.",
        foreign_env="TB_KAFKA_SERVERS",
        restart=True,
    )
    application_log_kafka_prefix: str = setting(
        "application_log.kafka.prefix",
        Text("at most 172 letters, digits, -, _ and .", re.compile(r"[A-Za-z0-9._-]{0,172}")),
        "",
        "Prefix of Kafka topic and consumer group names. Must be unique to this gateway.",
        foreign_env="TB_KAFKA_PREFIX",
        restart=True,
    )
    application_log_kafka_pack: int = setting(
        "application_log.kafka.pack",
        Integer(1, 10_000),
        200,
        "Maximum messages delivered to an APPLICATION per offset commit. This many may be redelivered after a crash.",
        restart=True,
    )
    application_log_kafka_replication: int = setting(
        "application_log.kafka.replication",
        Integer(1, 32_767, {"cluster": 0}),
        "cluster",
        'Replication factor of new topics; "cluster" = the cluster\'s default.',
        restart=True,
    )
    application_log_kafka_tls: bool = setting(
        "application_log.kafka.tls",
        Boolean(),
        False,
        "Connect to Kafka over TLS.",
        restart=True,
    )
    application_log_kafka_mechanism: str = setting(
        "application_log.kafka.mechanism",
        Choice("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"),
        "PLAIN",
        "SASL mechanism for application_log.engine_user. Without a user, SASL is off.",
        restart=True,
    )
