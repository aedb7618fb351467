"""The external log engines NATS and Kafka."""

from typing import Final

from gateway.common.problems.findings import AWAY_TOO_LONG, POWER_CUT
from gateway.common.problems.rows.parts import note, warning

ENGINE_DOWN: Final = warning(
    name="engine_down",
    message="the engine {subject} is not accepting messages: {error}",
    why="{waiting} messages are queued locally; applications receive no new messages on these topics",
    step="application_log, and the servers that it names",
    meaning="NATS or Kafka is unavailable or stalled. The messages are queued on the gateway.",
    loses=(AWAY_TOO_LONG,),
    only_while="the local store has space",
)
ENGINE_SYNC: Final = warning(
    name="engine_sync",
    message="{subject} acknowledges messages before they are on a disk",
    why="{replicas} servers have each message in memory: if all lose power, the newest messages are lost",
    step="sync_interval: always",
    meaning="NATS acknowledges before fsync.",
    loses=(POWER_CUT,),
    only_while="one of its machines has power",
)
ENGINE_SYNC_UNKNOWN: Final = note(
    name="engine_sync_unknown",
    message="whether {subject} syncs each message to the disk is not known",
    why="the servers report this at their monitoring addresses",
    step="application_log.nats.monitors, and sync_interval: always",
    meaning="NATS's fsync setting is unknown.",
)
ENGINE_REPLICAS: Final = warning(
    name="engine_replicas",
    message="{subject} servers are offline or lagging: {servers}",
    why="writes need enough current replicas: if more servers fail, no messages are accepted",
    step="these servers",
    meaning="Replicas are offline or lagging.",
)
ENGINE_APPLICATION: Final = warning(
    name="engine_application",
    message="{client_id} gets no messages from {subject}: {error}",
    why="other applications are not affected",
    step="the cause, on the servers",
    meaning="One application cannot read from or commit to the engine.",
)
ENGINE_DEAD_LETTERS: Final = warning(
    name="engine_dead_letters",
    message="{subject} rejected {dead_letters} messages since the start",
    why="they are kept as refused messages; the log names the cause",
    step="the limit or permission that rejected them, then replay the queue",
    meaning="The engine rejected messages.",
)
ENGINE_LIMITS: Final = warning(
    name="engine_limits",
    message="{fault}",
    why="the gateway cannot change this itself",
    step="that setting or permission",
    meaning="A stream or topic has a risky limit, or cannot be trimmed or deleted.",
)
ENGINE_PURGED: Final = warning(
    name="engine_purged",
    code="engine_fallen_off",
    message="at least {fallen_off} messages were deleted unread",
    why="another program purged the stream or gave it a retention limit",
    step="the programs that manage the stream",
    meaning="Another program has deleted unread messages from NATS.",
)
ENGINE_ONE_REPLICA: Final = warning(
    name="engine_one_replica",
    message="the application topics have only one replica",
    why="Kafka acknowledges messages before they are on disk: if that server loses power, the newest are lost",
    step="application_log.kafka.replication = 3, for new topics",
    meaning="A Kafka topic has one replica.",
    loses=(POWER_CUT,),
    only_while="that machine has power",
)
ENGINE_MIN_INSYNC: Final = warning(
    name="engine_min_insync",
    message="an application topic has min.insync.replicas = 1",
    why="while the other replicas lag, Kafka acknowledges messages that only one server has in memory",
    step="min.insync.replicas = 2 on topics with three replicas",
    meaning="A replicated Kafka topic has `min.insync.replicas = 1`.",
    loses=(POWER_CUT,),
    only_while="the other replicas are in sync",
)
ENGINE_FALLEN_OFF: Final = warning(
    name="engine_fallen_off",
    message="{fallen_off} messages were deleted unread by retention",
    why="Kafka deletes the oldest by age and size, whether they were read or not",
    step="application_log.max_age and max_bytes, or retention.ms and retention.bytes of existing topics",
    meaning="Kafka has deleted unread messages.",
    loses=(AWAY_TOO_LONG,),
    only_while="the application reads within the retention limits",
)
