"""The settings of Kafka as the log engine for APPLICATION clients (docs/how-to/use-nats-or-kafka.md)."""

import dataclasses
import re

from gateway.settings.engine import EngineSettings, Servers
from gateway.settings.entry import setting
from gateway.settings.kinds import Boolean, Choice, Integer
from gateway.settings.uplink_kinds import Text


@dataclasses.dataclass(kw_only=True, slots=True, init=False, repr=False, eq=False)
class KafkaSettings(EngineSettings):
    application_log_kafka_servers: list[str] = setting(
        "application_log.kafka.servers",
        Servers("kafka-1:9092"),
        ["127.0.0.1:9092"],
        "Bootstrap servers of the Kafka or Kafka-compatible cluster.",
        foreign_env="TB_KAFKA_SERVERS",
    )
    application_log_kafka_prefix: str = setting(
        "application_log.kafka.prefix",
        Text("at most 172 letters, digits, -, _ and .", re.compile(r"[A-Za-z0-9._-]{0,172}")),
        "",
        "Prefix of Kafka topic and consumer group names. Must be unique to this gateway.",
        foreign_env="TB_KAFKA_PREFIX",
    )
    application_log_kafka_pack: int = setting(
        "application_log.kafka.pack",
        Integer(1, 10_000),
        200,
        "Maximum messages delivered to an APPLICATION per offset commit. This many may be redelivered after a crash.",
    )
    application_log_kafka_replication: int = setting(
        "application_log.kafka.replication",
        Integer(1, 32_767, {"cluster": 0}),
        "cluster",
        'Replication factor of new topics; "cluster" = the cluster\'s default.',
    )
    application_log_kafka_tls: bool = setting(
        "application_log.kafka.tls",
        Boolean(),
        False,
        "Connect to Kafka over TLS.",
    )
    application_log_kafka_mechanism: str = setting(
        "application_log.kafka.mechanism",
        Choice("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"),
        "PLAIN",
        "SASL mechanism for application_log.engine_user. Without a user, SASL is off.",
    )
